//! The keys that say how many threads a node runs, and how they wait.

use std::path::Path;
use std::time::Duration;

use serde::Deserialize;

use super::ConfigError;

const SOCKET_CORES_MAX: u64 = 63;
const SPIN_US_MAX: u64 = 10_000;

/// These keys in the file that `format` writes.
pub(super) const TEMPLATE: &str = "\
# The CPUs to pin threads to. The first CPU runs consensus, and the others serve
# client sockets. If the list is empty, the kernel places the threads.
# cores = []
# The minimum number of socket threads. Threads beyond `cores` are not pinned.
# socket_cores = 0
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
    /// The socket cores that each shard has, pinned or not.
    sockets_min: usize,
}

impl Cores {
    fn new(cpus: &[usize], sockets_min: usize, spin: Duration) -> Cores {
        let sockets = (1..cpus.len().max(sockets_min + 1)).map(|at| cpus.get(at).copied()).collect();
        Cores { consensus: cpus.first().copied(), sockets, spin, sockets_min }
    }

    /// Those of the shard in this place among so many. The CPUs are dealt in turn, and shared if they are too few.
    pub(super) fn share(&self, place: usize, among: usize) -> Cores {
        let all: Vec<usize> = self.consensus.iter().chain(self.sockets.iter().flatten()).copied().collect();
        let own: Vec<usize> = all.iter().copied().skip(place % all.len().max(1)).step_by(among).collect();
        Cores::new(&own, self.sockets_min, self.spin)
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Raw {
    cores: Vec<usize>,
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
        if self.cores.len() as u64 > SOCKET_CORES_MAX + 1 {
            return refuse(format!("lists more than {} CPUs", SOCKET_CORES_MAX + 1));
        }
        if let Some(at) = (1..self.cores.len()).find(|at| self.cores[..*at].contains(&self.cores[*at])) {
            return refuse(format!("lists CPU {} twice; hint: give each thread its own CPU", self.cores[at]));
        }
        let count = number("socket_cores", self.socket_cores, SOCKET_CORES_MAX)? as usize;
        Ok(Cores::new(
            &self.cores,
            count,
            Duration::from_micros(number("spin_us", self.spin_us, SPIN_US_MAX)?),
        ))
    }
}
