//! Writes of the log on a ring of their own: all parts of a batch at once, and when the last has
//! arrived, one fdatasync. A ring apart because its descriptor can be waited for beside the sockets,
//! and a step costs one system call; through the executor's rings the same took two to three times
//! the CPU.
//!
//! Where the file system is known to honour it, the log's parts carry `RWF_DSYNC` and no fdatasync follows. The disk then
//! needs no second step from a core that may be busy, and no worker thread of the ring.
//!
//! A kill cancels the writes that wait for a worker thread, but not those that the device has. So a mark must not reach the
//! device before its batch. Linking the two would ensure that, but the mark would wait for the batch to end. Instead the
//! batch is issued inline before the mark is submitted. If the kernel cannot do that, both go through the only worker.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsRawFd, RawFd};

use palisade_wal::op::Part;
use palisade_wal::{DiskFault, PAGE};

use super::batch::Batch;
use super::progress::{Next, Progress};
use super::shortage::{Shortage, is_passing};
use super::sys::{Completion, Issue, Mode, Pages, Ring, Tag};
use super::{io_fault, is_segment};

/// Operations in flight at most; each batch has one or two parts, and few are under way at once.
const ENTRIES: u32 = 64;

/// The writes under way.
pub(super) struct RingWriter {
    ring: Ring,
    /// Each with the progress of its parts.
    batches: BTreeMap<u64, (Batch, Vec<Progress>)>,
    started: u64,
    /// Buffers to use again.
    pool: Vec<Pages>,
    has_dsync: bool,
}

impl RingWriter {
    /// # Errors
    /// When the kernel gives no ring that works.
    pub(super) fn new(has_dsync: bool) -> io::Result<RingWriter> {
        Ok(RingWriter {
            ring: Ring::new(ENTRIES)?,
            batches: BTreeMap::new(),
            started: 0,
            pool: Vec::new(),
            has_dsync,
        })
    }

    /// Starts a batch. It ends in [`RingWriter::reap`].
    ///
    /// # Errors
    /// When it could not be started. Some of it may be under way: the process must end.
    pub(super) fn write(&mut self, batch: Batch, parts: &[Part]) -> Result<(), DiskFault> {
        assert!(matches!(parts.len(), 1 | 2), "a write has one part, or a batch and its mark");
        // Only ext4 and XFS are known to say immediately whether they can take a write inline.
        let mut issue = if self.has_dsync || parts.len() == 1 { Issue::Inline } else { Issue::Worker };
        loop {
            let started = self.start(&batch, parts, issue);
            match started.map_err(|e| io_fault(&batch.name, "io_uring_enter", e.raw_os_error()))? {
                Some(progress) => {
                    self.batches.insert(self.started, (batch, progress));
                    return Ok(());
                }
                None => issue = Issue::Worker,
            }
        }
    }

    /// Submits the parts under a new number. `None` if the first could not be issued inline, so nothing is under way.
    fn start(&mut self, batch: &Batch, parts: &[Part], issue: Issue) -> io::Result<Option<Vec<Progress>>> {
        self.started += 1;
        let syncs = parts_sync(self.has_dsync, batch);
        let mut progress = Vec::with_capacity(parts.len());
        for (part, (at, buffers)) in parts.iter().enumerate() {
            assert!(at.is_multiple_of(PAGE as u64), "parts begin at pages");
            let mut pages = self.pool.pop().unwrap_or_else(Pages::new);
            pages.fill(buffers);
            progress.push(Progress::new(*at, pages.len()));
            assert!(self.ring.has_room(), "the log has few batches under way");
            let tag = Tag { batch: self.started, part: Some(part) };
            // Nothing can overtake the last part.
            let issue = if issue == Issue::Inline && part + 1 == parts.len() { Issue::Any } else { issue };
            self.ring.write(tag, &batch.file, *at, 0, pages, Mode { syncs, issue });
            if issue == Issue::Inline {
                self.submit()?;
                if self.ring.would_block(tag) {
                    return Ok(None);
                }
            }
        }
        self.submit()?;
        Ok(Some(progress))
    }

    fn submit(&mut self) -> io::Result<()> {
        let mut shortage = Shortage::default();
        loop {
            match self.ring.submit() {
                Err(error) if is_passing(&error) => shortage.wait(&error),
                done => return done,
            }
        }
    }

    /// Takes what the kernel has done, starts what follows from it, and hands the batches that have ended to `ended`.
    pub(super) fn reap(&mut self, mut ended: impl FnMut(Batch, Result<(), DiskFault>)) {
        let mut follows = false;
        while let Some(completion) = self.ring.next() {
            let number = completion.tag.batch;
            let Some((batch, parts)) = self.batches.get_mut(&number) else {
                // A part of a batch that has already failed, or was started again.
                self.pool.extend(completion.pages);
                continue;
            };
            let syncs = parts_sync(self.has_dsync, batch);
            let result = step(&mut self.ring, &mut self.pool, batch, parts, syncs, completion);
            if result == Ok(false) {
                follows = true;
            } else if let Some((batch, _)) = self.batches.remove(&number) {
                ended(batch, result.map(drop));
            }
        }
        if follows && let Err(error) = self.submit() {
            for (batch, _) in std::mem::take(&mut self.batches).into_values() {
                let fault = io_fault(&batch.name, "io_uring_enter", error.raw_os_error());
                ended(batch, Err(fault));
            }
        }
    }
}

impl AsRawFd for RingWriter {
    fn as_raw_fd(&self) -> RawFd {
        self.ring.as_raw_fd()
    }
}

/// Whether each part syncs itself. That covers only its own pages, which is enough for a segment.
fn parts_sync(has_dsync: bool, batch: &Batch) -> bool {
    has_dsync && batch.sync && is_segment(&batch.name)
}

/// One completion of a batch. Returns whether the batch is durable, or written where no sync is asked for: this is
/// the line.
fn step(
    ring: &mut Ring,
    pool: &mut Vec<Pages>,
    batch: &Batch,
    parts: &mut [Progress],
    parts_sync: bool,
    completion: Completion,
) -> Result<bool, DiskFault> {
    let Completion { tag, result, pages } = completion;
    let call = if tag.part.is_some() { "write" } else { "fdatasync" };
    let n = match (result, tag.part) {
        // The same bytes go to the same place. A sync is never repeated: the second could succeed for what was lost.
        (Err(error), Some(part)) if is_passing(&error) => {
            parts[part].shortage.wait(&error);
            None
        }
        (result, _) => Some(result.map_err(|e| io_fault(&batch.name, call, e.raw_os_error()))?),
    };
    let (Some(part), Some(pages)) = (tag.part, pages) else { return Ok(true) };
    let progress = &mut parts[part];
    match n.map_or(Ok(progress.again()), |n| progress.advance(&batch.name, n))? {
        Next::Done => pool.push(pages),
        Next::Again(from) => ring.write(
            tag,
            &batch.file,
            progress.at(),
            from,
            pages,
            Mode { syncs: parts_sync, issue: Issue::Any },
        ),
    }
    if parts.iter().all(Progress::is_done) {
        if !batch.sync || parts_sync {
            return Ok(true);
        }
        ring.sync(Tag { part: None, ..tag }, &batch.file);
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::Write;
    use std::os::fd::OwnedFd;
    use std::os::unix::net::UnixStream;

    use palisade_types::Time;
    use palisade_wal::OpId;

    use super::*;
    use crate::disk::Owner;

    #[test]
    fn a_batch_that_cannot_be_issued_inline_goes_through_the_worker_before_its_mark() {
        for has_dsync in [true, false] {
            let Ok(mut writer) = RingWriter::new(has_dsync) else {
                return writeln!(io::stderr(), "SKIPPED: this host has no io_uring").unwrap();
            };
            // A full socket refuses an inline write on every kernel. For a file, that depends on the file system.
            let (mut full, _reader) = UnixStream::pair().unwrap();
            full.set_nonblocking(true).unwrap();
            while full.write(&[0; PAGE]).is_ok() {}
            let file = File::from(OwnedFd::from(full)).into();
            let batch = Batch {
                owner: Owner::Shard,
                id: OpId(1),
                name: String::new(),
                file,
                bytes: 0,
                sync: true,
                since: Time::ZERO,
            };
            let mark = PAGE as u64;
            writer.write(batch, &[0, mark].map(|at| (at, vec![vec![1; PAGE].into()]))).unwrap();
            let expected = [(0, Issue::Inline), (0, Issue::Worker), (mark, Issue::Worker)];
            assert_eq!(writer.ring.issued, expected[usize::from(!has_dsync)..]);
        }
    }
}
