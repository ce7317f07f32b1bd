//! Finds a disk that the node could not write to or start from, before the log's next write or the next start does.
//! Otherwise the advice on restarts would count on that disk. The probe only reports, so holders keep renewing.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use palisade_os::clock;
use palisade_shard::{LAG_MAX, Shard};
use palisade_types::health::{Reason, Trouble};
use palisade_types::problem::{Problem, Severity, Subject};
use palisade_types::{Explain, NodeId, Time};
use palisade_wal::Wal;

use super::examination::{Defect, Directory, Needs};
use super::room;
use crate::health;
use crate::views::{CoreView, Fate};

const EVERY: Duration = Duration::from_secs(2);
/// Writing wears the disk, so only one in this many probes of a working disk writes.
const PROBES_PER_WRITE: u64 = 5;
/// A probe that takes this long is reported, as a write of the log is.
const SLOW: Duration = Duration::from_secs(1);

#[derive(Default)]
struct State {
    /// When the probe that is under way began.
    began: Option<Time>,
    /// How long the last probe took. Zero if the log has been written since.
    took: Duration,
    needs: Needs,
    defect: Option<Defect>,
}

#[derive(Clone, Default)]
pub(crate) struct DiskProbe {
    state: Arc<Mutex<State>>,
    /// The shards of this process. They usually share a disk, and each begins a start with a new segment.
    shards: u64,
}

impl DiskProbe {
    /// Starts a thread that probes this directory, until the shard ends.
    pub(crate) fn start(dir: &Path, shards: usize, view: CoreView) -> io::Result<DiskProbe> {
        let (dir, probe) =
            (Directory::open(dir)?, DiskProbe { shards: shards as u64, ..DiskProbe::default() });
        let (name, shared) = (view.thread_name("probe"), probe.clone());
        std::thread::Builder::new().name(name).spawn(move || shared.run(dir, &view))?;
        Ok(probe)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Tells the probe what a start would need. Call it more often than the probe runs.
    pub(crate) fn follow(&self, wal: &Wal) {
        let (segment, freed) = wal.room_for_start();
        let free_bytes =
            (room::needed(segment) + (self.shards - 1) * segment).saturating_sub(self.shards * freed);
        self.state().needs = Needs { files: wal.needed_files(), free_bytes };
    }

    fn run(&self, mut dir: Directory, view: &CoreView) {
        let (mut last, mut took) = (None, Duration::ZERO);
        for number in (1_u64..).take_while(|_| view.fate() == Fate::Runs) {
            let batches = view.metrics.log_batches.get();
            std::thread::sleep(EVERY);
            // A log that is being written tests the disk itself.
            let began = (view.metrics.log_batches.get() == batches).then(clock::now);
            self.state().began = began;
            let writes = number % PROBES_PER_WRITE == 0 || last.is_some() || took >= SLOW;
            let of_io = began.and_then(|_| dir.exercise(writes).err());
            let needs = self.state().needs.clone();
            let found = of_io.or(dir.check(&needs).err());
            took = began.map_or(Duration::ZERO, |at| clock::now().since(at));
            // The log may just have replaced a file or taken room, so those defects count when they are seen twice.
            let defect = found.clone().filter(|it| matches!(it, Defect::Failed(_)) || found == last);
            let mut state = self.state();
            (state.began, state.took, state.defect, last) = (None, took, defect, found);
        }
    }

    /// The problems that the shard does not see itself.
    pub(crate) fn problems(&self, now: Time, node: NodeId, shard: Option<&Shard>) -> Vec<Problem> {
        let delay = self.delay(now).filter(|_| shard.is_none_or(|it| it.wal().is_idle()));
        let is_news = |it: &Defect| *it != Defect::NoRoom || !shard.is_some_and(Shard::is_disk_full);
        let defect = self.state().defect.clone().filter(is_news).map(|it| problem(node, it));
        defect.into_iter().chain(delay.map(|(severity, it)| health::own(node, severity, it))).collect()
    }

    /// A disk that was slow before gets more time, so that it does not seem to stall with each probe.
    fn delay(&self, now: Time) -> Option<(Severity, Trouble)> {
        let State { began, took, .. } = *self.state();
        let waited = began.map_or(Duration::ZERO, |at| now.since(at));
        if waited >= (3 * took).clamp(LAG_MAX, 6 * LAG_MAX) {
            let text = format!("this node's disk has not answered for {} s", waited.as_secs())
                .hint("check or replace the disk");
            return Some((Severity::Degraded, Reason::DiskStalled.because(text)));
        }
        let text = || "this node's disk takes more than 1 s to answer".hint("check what else uses the disk");
        (waited.max(took) >= SLOW).then(|| (Severity::Warning, Reason::DiskSlow.because(text())))
    }
}

fn problem(node: NodeId, defect: Defect) -> Problem {
    let (reason, cause, hint) = match defect {
        Defect::Failed(error) => (
            Reason::DiskFailed,
            format!("this node's disk has failed ({error}), so its next write will end the process"),
            "repair the disk, or replace the node",
        ),
        Defect::Lost(path, what) => (
            Reason::Files,
            format!("{} {what}, so this node could not start again with its data", path.display()),
            "take a backup now, because the node can exit when its log file is full. Then replace the \
             affected nodes one at a time",
        ),
        Defect::Forbidden(path) => (
            Reason::Files,
            format!("this node's user lacks permissions for {}", path.display()),
            "restore the owner and the mode, and do not restart the node until then",
        ),
        Defect::NoRoom => (
            Reason::DiskFull,
            "this node's disk has no room for the next log file".to_owned(),
            "free space or inodes outside the data directory, and do not restart the node until then",
        ),
    };
    Problem::new(reason, Severity::Degraded, Subject::Node(node), cause.hint(hint))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_is_slow_after_a_second_and_has_stalled_when_it_takes_much_longer_than_the_last() {
        let (slow, stalled) = (Some(Reason::DiskSlow), Some(Reason::DiskStalled));
        for (took, waited, reason) in
            [(0, 0, None), (0, 1, slow), (2, 0, slow), (0, 5, stalled), (6, 6, slow), (60, 30, stalled)]
        {
            let probe = DiskProbe::default();
            *probe.state() =
                State { began: Some(Time::ZERO), took: Duration::from_secs(took), ..State::default() };
            assert_eq!(probe.delay(Time::from_millis(waited * 1_000)).map(|(_, it)| it.reason), reason);
        }
    }
}
