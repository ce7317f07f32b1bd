//! Finds a disk that hangs while the log is idle. Otherwise the advice on restarts would count on that disk until the next
//! write. The probe writes nothing, and it decides nothing about leadership.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use palisade_os::clock;
use palisade_shard::LAG_MAX;
use palisade_types::Time;
use palisade_types::health::{Reason, Trouble};
use palisade_types::problem::Severity;
use rustix::fs::{Advice, fadvise};

use crate::views::{CoreView, Fate};

const EVERY: Duration = Duration::from_secs(2);
/// A probe that takes this long is reported, as a write of the log is.
const SLOW: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Default)]
struct Times {
    /// When the probe that is under way began.
    began: Option<Time>,
    /// How long the last probe took. Zero if the log has been written since.
    took: Duration,
}

#[derive(Clone, Default)]
pub(crate) struct DiskProbe(Arc<Mutex<Times>>);

impl DiskProbe {
    /// Starts a thread that probes the disk of this file, until the shard ends.
    pub(crate) fn start(file: &Path, view: CoreView) -> io::Result<DiskProbe> {
        let (file, probe) = (File::open(file)?, DiskProbe::default());
        let (name, shared) = (view.thread_name("probe"), probe.clone());
        std::thread::Builder::new().name(name).spawn(move || shared.run(&file, &view))?;
        Ok(probe)
    }

    fn times(&self) -> MutexGuard<'_, Times> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run(&self, file: &File, view: &CoreView) {
        while view.fate() == Fate::Runs {
            let batches = view.metrics.log_batches.get();
            std::thread::sleep(EVERY);
            let began = clock::now();
            if view.metrics.log_batches.get() == batches {
                self.times().began = Some(began);
                // A sync need not reach a device that has no write cache, so the probe also reads past the page cache.
                // Errors are left to the log's next write, which ends the process.
                let _ = fadvise(file, 0, None, Advice::DontNeed);
                let _ = file.read_at(&mut [0], 0).and_then(|_| file.sync_data());
            }
            *self.times() = Times { began: None, took: clock::now().since(began) };
        }
    }

    /// A disk that was slow before gets more time, so that it does not seem to stall with each probe.
    pub(crate) fn trouble(&self, now: Time) -> Option<(Severity, Trouble)> {
        let Times { began, took } = *self.times();
        let waited = began.map_or(Duration::ZERO, |at| now.since(at));
        if waited >= (3 * took).clamp(LAG_MAX, 6 * LAG_MAX) {
            let text = format!(
                "this node's disk has not answered for {} s; hint: check or replace the disk",
                waited.as_secs()
            );
            return Some((Severity::Degraded, Reason::DiskStalled.because(text)));
        }
        let text = "this node's disk takes more than 1 s to answer; hint: check what else uses the disk";
        (waited.max(took) >= SLOW).then(|| (Severity::Warning, Reason::DiskSlow.because(text)))
    }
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
            *probe.times() = Times { began: Some(Time::ZERO), took: Duration::from_secs(took) };
            assert_eq!(probe.trouble(Time::from_millis(waited * 1_000)).map(|(_, it)| it.reason), reason);
        }
    }
}
