//! What else happened in a second: snapshots, and pauses of the whole machine. Neither needs the nodes' help, so both
//! work with any build.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use crate::measure::Monitor;
use crate::sys;

const LIST_EVERY: Duration = Duration::from_millis(200);
/// A pause can be up to this much longer than it is measured.
const WAKE_EVERY: Duration = Duration::from_millis(4);
/// A node keeps so many snapshots, and one more while it checks the newest.
const SNAPSHOTS_KEPT: usize = 2;

#[derive(Clone, Copy, Default)]
pub(super) struct Marks {
    /// A node was writing or checking a snapshot.
    pub(super) snapshot: bool,
    /// The longest delay of a real-time thread, which no ordinary thread can hold up. Unknown without the right to have one.
    pub(super) pause_us: Option<u64>,
}

#[derive(Default)]
struct Seen {
    snapshot: AtomicBool,
    is_real_time: AtomicBool,
    pause_us: AtomicU64,
}

/// Dropping it ends the threads.
pub(super) struct Marker {
    seen: Arc<Seen>,
    _threads: [Monitor<()>; 2],
}

impl Marker {
    pub(super) fn start(nodes: Vec<PathBuf>) -> Marker {
        let seen = Arc::<Seen>::default();
        let (of_snapshots, of_pauses) = (Arc::clone(&seen), Arc::clone(&seen));
        let snapshots = Monitor::spawn(move |sleep_until| {
            let mut before = vec![BTreeSet::new(); nodes.len()];
            loop {
                for (node, before) in nodes.iter().zip(&mut before) {
                    let files = snapshot_files(node);
                    let is_at_work =
                        files.len() > SNAPSHOTS_KEPT || files.iter().any(|it| it.ends_with(".tmp"));
                    of_snapshots.snapshot.fetch_or(is_at_work || files != *before, Relaxed);
                    *before = files;
                }
                sleep_until(Instant::now() + LIST_EVERY)?;
            }
        });
        let pauses = Monitor::spawn(move |sleep_until| {
            of_pauses.is_real_time.store(sys::run_in_real_time(), Relaxed);
            while of_pauses.is_real_time.load(Relaxed) {
                let due = Instant::now() + WAKE_EVERY;
                sleep_until(due)?;
                of_pauses.pause_us.fetch_max(due.elapsed().as_micros() as u64, Relaxed);
            }
            Ok(())
        });
        Marker { seen, _threads: [snapshots, pauses] }
    }

    /// What happened since the last call.
    pub(super) fn take(&self) -> Marks {
        let Seen { snapshot, is_real_time, pause_us } = &*self.seen;
        Marks {
            snapshot: snapshot.swap(false, Relaxed),
            pause_us: is_real_time.load(Relaxed).then(|| pause_us.swap(0, Relaxed)),
        }
    }
}

fn snapshot_files(node: &Path) -> BTreeSet<String> {
    let entries = node.join("shard-0000").read_dir().into_iter().flatten().flatten();
    entries
        .filter_map(|entry| entry.file_name().into_string().ok())
        .filter(|it| it.starts_with("snap-"))
        .collect()
}
