//! The keys that say how many threads a node runs, and how they wait.

use std::path::Path;
use std::time::Duration;

use palisade_tuning::{Host, Layout, ShardLayout};
use serde::Deserialize;

use super::ConfigError;

const SOCKET_CORES_MAX: u64 = 63;
const HTTP_THREADS_MAX: u64 = 64;
const SPIN_US_MAX: u64 = 10_000;

/// The value of `cores` that places the threads by the host's topology.
pub(super) const AUTO: &str = "auto";
/// Gives `cores` a value if no other source does. Unlike `PALISADE_CORES`, it does not override an operator's file.
pub(super) const DEFAULT_VARIABLE: &str = "PALISADE_DEFAULT_CORES";

/// These keys in the file that `format` writes.
pub(super) const TEMPLATE: &str = "\
# The CPUs to pin threads to. The first CPU runs consensus, and the others serve
# client sockets. If the list is empty, the kernel places the threads.
# On a dedicated host, \"auto\" chooses the threads and their CPUs. A new install
# of the Debian package makes \"auto\" the default.
# cores = []
# The minimum number of socket threads. Threads beyond `cores` are not pinned.
# socket_cores = 0
# The number of threads for the HTTP API. 0 means one, or what \"auto\" chooses.
# http_threads = 0
# How long each thread polls before it sleeps. Use this only on dedicated CPUs.
# spin_us = 0";

/// The cores of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cores {
    /// The CPU of the consensus core, if it is pinned.
    pub consensus: Option<usize>,
    /// The same for each socket core.
    pub sockets: Vec<Option<usize>>,
    /// How long a core polls before it sleeps.
    pub spin: Duration,
    /// The CPU of each thread of the node's HTTP API, if the thread is pinned.
    pub http: Vec<Option<usize>>,
    /// The CPUs of the shard's other threads. Empty if they are not restricted.
    pub background: Vec<usize>,
    /// What `"auto"` has chosen for the whole node. Only the configuration of a shard has it.
    #[doc(hidden)]
    pub layout: Option<Layout>,
    is_auto: bool,
    /// The socket cores that each shard has, pinned or not.
    sockets_min: usize,
    /// The key `http_threads`, unless it is 0.
    http_threads: Option<usize>,
}

impl Cores {
    /// The cores of each of so many shards on this host.
    pub(super) fn of_shards(&self, shards: usize, serves_http: bool) -> Vec<Cores> {
        if !self.is_auto {
            return (0..shards).map(|place| self.share(place, shards)).collect();
        }
        let layout = Host::current().layout(shards, serves_http);
        let of_shard = |shard: &ShardLayout| Cores {
            background: shard.background.clone(),
            layout: Some(layout.clone()),
            ..self.with(shard.consensus, shard.sockets.clone(), layout.http.clone())
        };
        layout.shards.iter().map(of_shard).collect()
    }

    /// Those of the shard in this place among so many. The CPUs are dealt in turn, and shared if they are too few.
    fn share(&self, place: usize, among: usize) -> Cores {
        let all: Vec<usize> = self.consensus.iter().chain(self.sockets.iter().flatten()).copied().collect();
        self.with_listed(all.iter().copied().skip(place % all.len().max(1)).step_by(among))
    }

    fn with_listed(&self, mut cpus: impl Iterator<Item = usize>) -> Cores {
        self.with(cpus.next(), cpus.map(Some).collect(), vec![None])
    }

    /// These threads, adjusted to `socket_cores` and `http_threads`.
    fn with(
        &self,
        consensus: Option<usize>,
        mut sockets: Vec<Option<usize>>,
        mut http: Vec<Option<usize>>,
    ) -> Cores {
        sockets.resize(sockets.len().max(self.sockets_min), None);
        http.resize(self.http_threads.unwrap_or(http.len()), None);
        Cores { consensus, sockets, http, ..self.clone() }
    }
}

/// The value of the key `cores`.
#[derive(Deserialize)]
#[serde(untagged, expecting = "expected \"auto\" or a list of CPU numbers, such as [1, 2]")]
pub(super) enum Cpus {
    Listed(Vec<usize>),
    Word(String),
}

impl Default for Cpus {
    fn default() -> Cpus {
        Cpus::Listed(Vec::new())
    }
}

impl Cpus {
    pub(super) fn listed(&self) -> &[usize] {
        if let Cpus::Listed(cpus) = self { cpus } else { &[] }
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Raw {
    cores: Cpus,
    http_threads: u64,
    socket_cores: u64,
    spin_us: u64,
}

impl Raw {
    pub(super) fn check(self, file: &Path) -> Result<Cores, ConfigError> {
        let number = |key: &'static str, value: u64, most: u64| {
            let why = format!("must be a number from 0 to {most}");
            (value <= most).then_some(value).ok_or(ConfigError::Value { file: file.to_owned(), key, why })
        };
        let refuse = |why| Err(ConfigError::Value { file: file.to_owned(), key: "cores", why });
        let is_auto = match &self.cores {
            Cpus::Listed(_) => false,
            Cpus::Word(word) if word.eq_ignore_ascii_case(AUTO) => true,
            Cpus::Word(word) => {
                return refuse(format!(
                    "is {word:?}, but must be \"auto\" or a list of CPU numbers, such as [1, 2]"
                ));
            }
        };
        let cpus = self.cores.listed();
        if cpus.len() as u64 > SOCKET_CORES_MAX + 1 {
            return refuse(format!("lists more than {} CPUs", SOCKET_CORES_MAX + 1));
        }
        if let Some(at) = (1..cpus.len()).find(|at| cpus[..*at].contains(&cpus[*at])) {
            return refuse(format!("lists CPU {} twice; hint: give each thread its own CPU", cpus[at]));
        }
        let http_threads = number("http_threads", self.http_threads, HTTP_THREADS_MAX)? as usize;
        let unplaced = Cores {
            is_auto,
            sockets_min: number("socket_cores", self.socket_cores, SOCKET_CORES_MAX)? as usize,
            http_threads: Some(http_threads).filter(|count| *count > 0),
            spin: Duration::from_micros(number("spin_us", self.spin_us, SPIN_US_MAX)?),
            ..Cores::default()
        };
        Ok(unplaced.with_listed(cpus.iter().copied()))
    }
}
