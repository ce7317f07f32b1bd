//! Keeps each thread on its CPUs.
//!
//! A new thread inherits the CPUs of the thread that starts it. So a core starts its helpers before it is pinned, and a
//! thread that is started later calls [`unpin`] first.

use std::sync::{LazyLock, OnceLock};

use palisade_datadir::config::{Cores, NodeConfig};
use palisade_tuning::{Topology, confine_all_threads, confine_current_thread, pin_current_thread};
use palisade_types::{Diagnostic, Explain};

/// The CPUs of the threads that are not pinned. It is set only if some thread is pinned.
static BACKGROUND: OnceLock<Vec<usize>> = OnceLock::new();

/// How many CPUs the process could use at its start, within its quota.
pub(crate) static CPUS: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));

/// Call it with the configurations of all shards, before any thread is pinned.
pub(crate) fn begin(shards: &[NodeConfig]) {
    LazyLock::force(&CPUS);
    let Some(NodeConfig { cores, .. }) = shards.first() else { return };
    if let Some(layout) = &cores.layout {
        tracing::info!(threads = layout.why, "placed the threads for this host");
    }
    match &cores.layout {
        _ if cores.consensus.is_none() => {}
        Some(layout) => confine_all_threads(BACKGROUND.get_or_init(|| layout.background.clone())),
        None => drop(BACKGROUND.set(Topology::of_host().unwrap_or_default().cores)),
    }
}

/// Moves the calling thread to the shard's NUMA node, so that the state is loaded there and the helpers run there.
pub(crate) fn move_near(shard: &Cores) {
    if !shard.background.is_empty() {
        confine_current_thread(&shard.background);
    }
}

/// Pins the calling thread, or unpins it if no CPU is named.
pub(crate) fn pin(cpu: Option<usize>) {
    if let Some(cpu) = cpu {
        if pin_current_thread(cpu) {
            return;
        }
        tracing::warn!(cpu, "cannot pin a core: `cores` lists a CPU that this process is not allowed to use");
    }
    unpin();
}

/// A warning for each CPU that [`pin`] would fail on. The kernel is asked in the same way, from a temporary thread.
pub(crate) fn warnings(cpus: &[usize]) -> Vec<Diagnostic> {
    let cpus = cpus.to_vec();
    let attempt = move || {
        let unusable = cpus.into_iter().filter(|cpu| !pin_current_thread(*cpu));
        let warning = |cpu| {
            format!(
                "`cores` lists CPU {cpu}, which does not exist or which this process may not use, so a \
                 thread will not be pinned"
            )
            .hint("correct the list, or set `cores = \"auto\"`")
        };
        unusable.map(warning).collect()
    };
    std::thread::Builder::new().spawn(attempt).ok().and_then(|thread| thread.join().ok()).unwrap_or_default()
}

/// Moves the calling thread to the background CPUs.
pub(crate) fn unpin() {
    if let Some(cpus) = BACKGROUND.get() {
        confine_current_thread(cpus);
    }
}
