//! Decides how many threads a node runs with `cores = "auto"`, and on which CPUs (docs/deploy/sizing.md).

use std::cmp::Reverse;

use crate::host::{Core, Host};

/// Serving sockets takes about three times the CPU of consensus, so more threads would only wait for consensus.
const SOCKETS_PER_SHARD_MAX: usize = 4;
/// Each HTTP thread has its own connections to the nodes for each token, so idle threads are not free.
const HTTP_PER_SHARD_MAX: usize = 8;
const HTTP_MAX: usize = 16;
/// With this many physical cores for each shard, the SMT siblings of the consensus threads stay idle.
const CORES_TO_SPARE_SIBLINGS: usize = 4;

/// The threads of a node. Each thread has a CPU, or `None` if the kernel places it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Layout {
    pub shards: Vec<ShardLayout>,
    pub http: Vec<Option<usize>>,
    /// The CPUs for all other threads. Empty if nothing is pinned.
    pub background: Vec<usize>,
    /// Why the threads are pinned or not, for the log.
    pub why: &'static str,
}

/// The threads of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShardLayout {
    pub consensus: Option<usize>,
    pub sockets: Vec<Option<usize>>,
    /// The background CPUs on the shard's NUMA node. Empty if nothing is pinned.
    pub background: Vec<usize>,
}

impl Host {
    /// Places the threads of a node with this many shards.
    #[must_use]
    pub fn layout(&self, shards: usize, serves_http: bool) -> Layout {
        let shards = shards.max(1);
        let Some(why) = self.reason_not_to_pin(shards) else { return self.pinned(shards, serves_http) };
        // One CPU is left for the kernel and the background threads.
        let (sockets, http) = divide(self.usable_cpus().saturating_sub(shards + 1), shards, serves_http);
        let shard = ShardLayout { sockets: vec![None; sockets], ..ShardLayout::default() };
        Layout { shards: vec![shard; shards], http: vec![None; http], background: Vec::new(), why }
    }

    /// How many threads a separate proxy should run.
    #[must_use]
    pub fn proxy_threads(&self) -> usize {
        self.usable_cpus().min(HTTP_MAX)
    }

    /// A thread that is pinned to a busy CPU waits for a scheduler tick at every wakeup.
    fn reason_not_to_pin(&self, shards: usize) -> Option<&'static str> {
        if self.cpus() <= 2 {
            Some("not pinned, because there are fewer than three CPUs")
        } else if self.usable_cpus() < self.cpus() {
            Some("not pinned, because a CPU quota means that other processes use the same CPUs")
        } else if self.cores.len() < 2 * shards {
            Some("not pinned, because there are fewer than two physical cores for each shard")
        } else {
            None
        }
    }

    fn pinned(&self, shards: usize, serves_http: bool) -> Layout {
        let mut free = FreeCpus::new(&self.cores);
        let homes: Vec<&Core> = (0..shards).map(|_| free.take_core()).collect();
        let (sockets, http) = divide(free.count(), shards, serves_http);
        let reserved = if self.cores.len() >= CORES_TO_SPARE_SIBLINGS * shards { usize::MAX } else { 1 };
        let reserved: Vec<_> = homes.iter().flat_map(|home| home.cpus.iter().take(reserved)).collect();
        let background = |node: Option<usize>| {
            let cores = self.cores.iter().filter(|core| node.is_none_or(|node| node == core.numa_node));
            let mut cpus: Vec<usize> =
                cores.flat_map(|core| &core.cpus).filter(|cpu| !reserved.contains(cpu)).copied().collect();
            cpus.sort_unstable();
            cpus
        };
        let shard = |home: &&Core| {
            // A socket thread shares memory with its consensus thread, so the NUMA node matters most.
            let rank = |core: &Core, threads: usize| (core.numa_node != home.numa_node, threads);
            let near = background(Some(home.numa_node));
            ShardLayout {
                consensus: Some(home.cpus[0]),
                sockets: (0..sockets).map(|_| free.take_cpu(rank)).collect(),
                background: if near.is_empty() { background(None) } else { near },
            }
        };
        let shards = homes.iter().map(shard).collect();
        // An HTTP thread reaches the shards through sockets, so a core of its own matters most.
        let rank = |core: &Core, threads: usize| (threads, core.numa_node != homes[0].numa_node);
        let http = (0..http).map(|_| free.take_cpu(rank)).collect();
        let why = "pinned, with a physical core for each consensus thread";
        Layout { shards, http, background: background(None), why }
    }
}

/// Divides spare CPUs into the socket threads of each shard, and the HTTP threads. HTTP costs more, and gets two thirds.
fn divide(spare: usize, shards: usize, serves_http: bool) -> (usize, usize) {
    let for_sockets = if serves_http { (spare + 1) / 3 } else { spare };
    let sockets = (for_sockets / shards).min(SOCKETS_PER_SHARD_MAX);
    let http = (spare - sockets * shards).clamp(1, HTTP_MAX.min(HTTP_PER_SHARD_MAX * shards));
    (sockets, if serves_http { http } else { 0 })
}

/// Each physical core, with the number of its CPUs that are taken.
struct FreeCpus<'a>(Vec<(&'a Core, usize)>);

impl<'a> FreeCpus<'a> {
    /// The first CPU counts as taken, because the kernel does much of its own work there.
    fn new(cores: &'a [Core]) -> FreeCpus<'a> {
        FreeCpus(cores.iter().enumerate().map(|(at, core)| (core, usize::from(at == 0))).collect())
    }

    fn count(&self) -> usize {
        self.0.iter().map(|(core, taken)| core.cpus.len() - taken).sum()
    }

    /// Removes a whole core from the NUMA node that has the most cores left, which spreads the shards over the nodes.
    fn take_core(&mut self) -> &'a Core {
        let left = |node| self.0.iter().filter(|(core, _)| core.numa_node == node).count();
        let best = (1..self.0.len()).min_by_key(|at| Reverse(left(self.0[*at].0.numa_node)));
        self.0.remove(best.expect("there are two cores for each shard")).0
    }

    /// Takes a CPU of the core with the lowest rank. `rank` gets a core and the number of threads that it has.
    fn take_cpu<R: Ord>(&mut self, rank: impl Fn(&Core, usize) -> R) -> Option<usize> {
        let open = self.0.iter_mut().filter(|(core, taken)| *taken < core.cpus.len());
        let (core, taken) = open.min_by_key(|(core, taken)| rank(core, *taken))?;
        *taken += 1;
        Some(core.cpus[*taken - 1])
    }
}

#[cfg(test)]
mod tests;
