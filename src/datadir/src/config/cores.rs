//! The keys that say how many threads a node runs, and how they wait.

use std::time::Duration;

use palisade_tuning::{Host, Layout, ShardLayout};
use palisade_types::Explain;

use super::keys::{AUTO, Cpus, Refusal};
use super::settings::Settings;

/// One CPU for consensus, and one for each socket core.
const CPUS_MAX: usize = 64;

/// Gives `cores` a value if no other source does. Unlike `PALISADE_CORES`, it does not override an operator's file.
pub(super) const DEFAULT_VARIABLE: &str = "PALISADE_DEFAULT_CORES";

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
    pub(super) fn of(settings: &Settings) -> Result<Cores, Refusal> {
        let refuse = |why| Err(("cores", why));
        let is_auto = match &settings.cores {
            Cpus::Listed(_) => false,
            Cpus::Word(word) if word.eq_ignore_ascii_case(AUTO) => true,
            Cpus::Word(word) => {
                return refuse(
                    format!("is {word:?}, but must be \"auto\" or a list of CPU numbers, such as [1, 2]")
                        .into(),
                );
            }
        };
        let cpus = settings.cores.listed();
        if cpus.len() > CPUS_MAX {
            return refuse(format!("lists more than {CPUS_MAX} CPUs").into());
        }
        if let Some(at) = (1..cpus.len()).find(|at| cpus[..*at].contains(&cpus[*at])) {
            return refuse(format!("lists CPU {} twice", cpus[at]).hint("give each thread its own CPU"));
        }
        let unplaced = Cores {
            is_auto,
            sockets_min: settings.socket_cores as usize,
            http_threads: Some(settings.http_threads as usize).filter(|count| *count > 0),
            spin: Duration::from_micros(settings.spin_us),
            ..Cores::default()
        };
        Ok(unplaced.with_listed(cpus.iter().copied()))
    }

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
