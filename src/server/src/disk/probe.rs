//! Finds a disk that the node could not write to or start from, before the log's next write or the next start does.
//! Otherwise the advice on restarts would count on that disk. The probe only reports, so holders keep renewing.
//! If it finds that files are lost, the core stops writing (`halt.rs`).

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use palisade_os::clock;
use palisade_shard::{LAG_MAX, Shard};
use palisade_types::health::{Reason, Trouble};
use palisade_types::problem::{Problem, Severity, Subject};
use palisade_types::{Explain, NodeId, Time};
use palisade_wal::{BOOT_FILE, IDENTITY_FILE, Wal};

use super::examination::{Defect, Directory, Loss, Needs};
use super::{is_snapshot, room};
use crate::health;
use crate::views::{CoreView, Fate};

/// How often the probe looks for lost files. That takes one system call for each file.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// The disk itself is probed every 2 s.
const LOOKS_PER_PROBE: u32 = 10;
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
    /// When the last look began, and what it found. The log itself may just have removed some of these files.
    seen: (Time, Vec<(String, Loss)>),
    /// Those of them that are certainly lost.
    lost: Vec<(String, Loss)>,
}

impl State {
    /// The log removes no file while it needs the file, and never uses a name again. So a file that was needed before a
    /// look, and is still needed after it, was not removed by this node.
    fn confirm(&mut self, needs: Needs) {
        let is_needed = |file: &str| needs.files.iter().any(|(needed, _)| needed == file);
        let is_fixed = |file: &str| file == BOOT_FILE || file.ends_with(IDENTITY_FILE);
        self.seen.1.retain(|(file, _)| is_needed(file) || is_fixed(file));
        self.lost.clone_from(&self.seen.1);
        self.needs = needs;
    }
}

/// The node replaces a damaged snapshot with a new one from memory, for which it must write.
fn is_mended((file, loss): &(String, Loss)) -> bool {
    is_snapshot(file) && *loss == Loss::Truncated
}

/// What the core must do about lost files.
pub(crate) struct Findings {
    /// When the last look began. `None` if files are lost, so that nothing may be written.
    pub(crate) intact_at: Option<Time>,
    /// The newest snapshot, if it is truncated.
    pub(crate) truncated: Option<String>,
}

#[derive(Clone, Default)]
pub(crate) struct DiskProbe {
    state: Arc<Mutex<State>>,
    /// The shards of this process. They usually share a disk, and each begins a start with a new segment.
    shards: u64,
    dir: PathBuf,
}

impl DiskProbe {
    /// Starts a thread that probes this directory, until the shard ends.
    ///
    /// `of_node` is the identity file of the whole node, if that is in another directory.
    pub(crate) fn start(
        dir: &Path,
        of_node: Option<PathBuf>,
        shards: usize,
        view: CoreView,
    ) -> io::Result<DiskProbe> {
        let probe = DiskProbe { shards: shards as u64, dir: dir.to_owned(), ..DiskProbe::default() };
        let dir = Directory::open(dir, of_node)?;
        let (name, shared) = (view.thread_name("probe"), probe.clone());
        std::thread::Builder::new().name(name).spawn(move || shared.run(dir, &view))?;
        Ok(probe)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Tells the probe what a start would need, and takes what it has found. A shard that has not started has no log yet.
    pub(crate) fn follow(&self, wal: Option<&Wal>) -> Findings {
        let needs = wal.map_or_else(Needs::default, |wal| {
            let (segment, freed) = wal.room_for_start();
            let free_bytes =
                (room::needed(segment) + (self.shards - 1) * segment).saturating_sub(self.shards * freed);
            Needs { files: wal.needed_files(), free_bytes }
        });
        let mut state = self.state();
        state.confirm(needs);
        Findings {
            intact_at: state.lost.iter().all(is_mended).then_some(state.seen.0),
            truncated: state.lost.iter().find(|it| is_mended(it)).map(|(file, _)| file.clone()),
        }
    }

    /// Whether the process may have the last copy of some data, and so must not end.
    pub(crate) fn has_lost_files(&self) -> bool {
        !self.state().lost.is_empty()
    }

    fn look(&self, dir: &mut Directory) {
        let (at, needs) = (clock::now(), self.state().needs.clone());
        let losses = dir.losses(&needs);
        self.state().seen = (at, losses);
    }

    fn run(&self, mut dir: Directory, view: &CoreView) {
        let (mut last, mut took) = (None, Duration::ZERO);
        for number in (1_u64..).take_while(|_| view.fate() == Fate::Runs) {
            let batches = view.metrics.log_batches.get();
            for _ in 0..LOOKS_PER_PROBE {
                std::thread::sleep(LOOK_EVERY);
                self.look(&mut dir);
            }
            // A log that is being written tests the disk itself.
            let began = (view.metrics.log_batches.get() == batches).then(clock::now);
            self.state().began = began;
            let writes = number % PROBES_PER_WRITE == 0 || last.is_some() || took >= SLOW;
            let of_io = began.and_then(|_| dir.exercise(writes).err());
            let needs = self.state().needs.clone();
            let found = of_io.or(dir.check(&needs).err());
            took = began.map_or(Duration::ZERO, |at| clock::now().since(at));
            // The log may just have taken room, so only a failure counts when it is first seen.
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
        let delay = delay.map(|(severity, it)| health::own(node, severity, it));
        self.loss(node).into_iter().chain(defect).chain(delay).collect()
    }

    fn loss(&self, node: NodeId) -> Option<Problem> {
        let lost = self.state().lost.iter().min_by_key(|it| is_mended(it))?.clone();
        let what = match lost.1 {
            Loss::Missing => "is missing",
            Loss::Replaced => "was replaced",
            Loss::Truncated => "was truncated",
        };
        let cause = format!("{} {what}", self.dir.join(&lost.0).display());
        let text = if is_mended(&lost) {
            format!("{cause}, so this node is taking a new snapshot")
                .hint("do not restart the node until then")
        } else {
            format!("{cause}, so this node has stopped writing, and may have the last copy of its data in memory")
                .hint(
                    "move the files back if they were moved. Otherwise run `palisade backup` before you stop any \
                     node, with --salvage if there is no leader. Then replace this node, or restore that backup if \
                     a majority has lost files",
                )
        };
        Some(Problem::new(Reason::Files, Severity::Degraded, Subject::Node(node), text))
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
    fn a_file_is_lost_only_if_the_log_still_needs_it_after_the_look() {
        let seen =
            ["s/wal-1", "s/wal-2", BOOT_FILE, "/node/IDENTITY"].map(|it| (it.to_owned(), Loss::Missing));
        let mut state = State { seen: (Time::ZERO, seen.to_vec()), ..State::default() };
        state.confirm(Needs { files: vec![("s/wal-2".into(), 1), ("s/wal-3".into(), 1)], free_bytes: 0 });
        assert_eq!(state.lost, seen[1..]);
    }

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
