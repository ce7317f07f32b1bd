//! Finds a disk that hangs while the log is idle. Otherwise the advice on restarts would count on that disk until the next
//! write. The probe writes nothing, and it decides nothing about leadership.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use palisade_os::clock;
use palisade_types::Time;
use palisade_types::health::{Reason, Trouble};
use rustix::fs::{Advice, fadvise};

use crate::views::{CoreView, Fate};

const EVERY: Duration = Duration::from_secs(2);
/// With the pause between probes, this is about the time after which a write counts as stalled.
const STALLED_AFTER: Duration = Duration::from_secs(3);

/// When the probe that is under way began.
#[derive(Clone, Default)]
pub(crate) struct DiskProbe(Arc<Mutex<Option<Time>>>);

impl DiskProbe {
    /// Starts a thread that probes the disk of this file, until the shard ends.
    pub(crate) fn start(file: &Path, view: CoreView) -> io::Result<DiskProbe> {
        let (file, probe) = (File::open(file)?, DiskProbe::default());
        let (name, shared) = (view.thread_name("probe"), probe.clone());
        std::thread::Builder::new().name(name).spawn(move || shared.run(&file, &view))?;
        Ok(probe)
    }

    fn run(&self, file: &File, view: &CoreView) {
        let set = |began| *self.0.lock().unwrap_or_else(PoisonError::into_inner) = began;
        while view.fate() == Fate::Runs {
            let batches = view.metrics.log_batches.get();
            std::thread::sleep(EVERY);
            if view.metrics.log_batches.get() == batches {
                set(Some(clock::now()));
                // A sync need not reach a device that has no write cache, so the probe also reads past the page cache.
                // Errors are left to the log's next write, which ends the process.
                let _ = fadvise(file, 0, None, Advice::DontNeed);
                let _ = file.read_at(&mut [0], 0).and_then(|_| file.sync_data());
                set(None);
            }
        }
    }

    pub(crate) fn trouble(&self, now: Time) -> Option<Trouble> {
        let waited = now.since((*self.0.lock().unwrap_or_else(PoisonError::into_inner))?);
        (waited >= STALLED_AFTER).then(|| {
            let seconds = waited.as_secs();
            Reason::DiskStalled.because(format!(
                "this node's disk has not answered for {seconds} s; hint: check or replace the disk"
            ))
        })
    }
}
