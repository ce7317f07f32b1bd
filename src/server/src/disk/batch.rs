//! A write of the log or of a snapshot, whichever form carries it out.

use std::collections::BTreeMap;
use std::fs::File;
use std::sync::Arc;

use bytes::Bytes;
use palisade_os::clock;
use palisade_types::Time;
use palisade_types::time::nanos;
use palisade_wal::{DiskFault, OpId, Part};

use super::earlier::announce_writes;
use super::files::{Files, fault, write_pages};
use super::sys::Pages;
use super::{failed, is_segment, is_snapshot};
use crate::inbox::{Done, Event, Owner};
use crate::metrics::Metrics;

/// A write under way.
pub(super) struct Batch {
    pub(super) owner: Owner,
    pub(super) id: OpId,
    pub(super) name: String,
    pub(super) file: Arc<File>,
    pub(super) bytes: u64,
    /// It ends with one fdatasync for all its parts.
    pub(super) sync: bool,
    pub(super) since: Time,
}

impl Batch {
    /// Writes one part with a call that blocks.
    pub(super) fn write(&self, (at, buffers): &Part, pages: &mut Pages) -> Result<(), DiskFault> {
        pages.fill(buffers);
        write_pages(&self.name, &self.file, *at, pages.as_bytes())
    }

    /// Follows the last [`Batch::write`].
    pub(super) fn sync_if_wanted(&self) -> Result<(), DiskFault> {
        if self.sync { self.file.sync_data().map_err(fault(&self.name, "fdatasync")) } else { Ok(()) }
    }

    /// Counts the write and makes its report. A failure ends the process, unless a snapshot found no room.
    pub(super) fn end(self, result: Result<(), DiskFault>, metrics: &Metrics) -> Event {
        match &result {
            Err(DiskFault::NoSpace { .. }) if is_snapshot(&self.name) => {}
            Err(fault) => failed(fault),
            Ok(()) => metrics.syncs.add(u64::from(self.sync)),
        }
        if !is_snapshot(&self.name) {
            metrics.log_batches.add(u64::from(is_segment(&self.name)));
            metrics.sync_ns.add(nanos(clock::now().since(self.since)));
        }
        metrics.synced_bytes.add(self.bytes);
        Event::Disk(Done { owner: self.owner, id: self.id, result: result.map(|()| Bytes::new()) })
    }
}

/// The files that are being written.
#[derive(Default)]
pub(super) struct OpenFiles(BTreeMap<String, Arc<File>>);

impl OpenFiles {
    /// The file of this name is another from now on, or none.
    pub(super) fn forget(&mut self, name: &str) {
        self.0.remove(name);
    }

    /// The open file of a name; opened at its first use. Only the newest segments are written: older ones are closed.
    pub(super) fn get(&mut self, files: &Files, name: &str) -> Result<Arc<File>, DiskFault> {
        const SEGMENTS_KEPT: usize = 3;
        if let Some(open) = self.0.get(name) {
            return Ok(Arc::clone(open));
        }
        let open = Arc::new(files.open_to_write(name)?);
        announce_writes(&open);
        self.0.insert(name.to_owned(), Arc::clone(&open));
        // Their numbers are padded: the order of the names is that of the numbers.
        let segments: Vec<String> = self.0.keys().filter(|f| is_segment(f)).cloned().collect();
        for old in &segments[..segments.len().saturating_sub(SEGMENTS_KEPT)] {
            self.0.remove(old);
        }
        Ok(open)
    }
}
