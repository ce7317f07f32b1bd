//! Makes, cuts, renames, removes and reads files, by calls that block. glommio has files of its own that are written
//! past the page cache, but looks up their device in /sys and panics where it is not as expected: on partitions of md,
//! loop, nbd and others.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use palisade_datadir::directory::sync_opened;
use palisade_os::bulk::{FREED_PIECE, LogTraffic, PIECE, Pace};
use palisade_wal::{BOOT_FILE, DiskFault, DiskOp, DiskResult, PAGE};
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::{Errno, retry_on_intr};

use super::background::Lane;
use super::progress::{Next, Progress};
use super::room::{Refused, Shortage, has_room, has_room_beside};
use super::sys::Pages;
use super::{io_fault, is_segment};
use crate::metrics::Metrics;

/// A deleted file is freed gradually only if the disk has room for so many more files of its size.
const AMPLE_FILES: u64 = 16;
/// A file that shows whether the directory can be written.
const PROBE_FILE: &str = "probe.tmp";

/// The files of a node's directory.
pub(super) struct Files {
    dir: PathBuf,
    /// Files are opened with O_DIRECT.
    is_direct: bool,
    metrics: Arc<Metrics>,
    pub(super) traffic: Arc<LogTraffic>,
    deleted: Lane,
    refused: Refused,
}

impl Files {
    /// Finds out whether the directory can be written, and whether past the page cache.
    ///
    /// # Errors
    /// It cannot be written.
    pub(super) fn open(
        dir: &Path,
        metrics: Arc<Metrics>,
        traffic: Arc<LogTraffic>,
        deleted: Lane,
    ) -> Result<Files, DiskFault> {
        let refused = Refused::default();
        let mut files = Files { dir: dir.to_owned(), is_direct: true, metrics, traffic, deleted, refused };
        match files.probe() {
            // open(2) and write(2) both say so of a file system that lacks O_DIRECT, or wants larger blocks.
            Err(DiskFault::Io { errno: libc::EINVAL, .. }) => {
                files.is_direct = false;
                files.probe()?;
            }
            probed => probed?,
        }
        files.remove(PROBE_FILE)?;
        Ok(files)
    }

    fn probe(&self) -> Result<(), DiskFault> {
        let page = Pages::zeros(1);
        match self
            .create_empty(PROBE_FILE)
            .and_then(|open| write_pages(PROBE_FILE, &open, 0, page.as_bytes()))
        {
            // A node starts on a full disk too. There a file that exists has to tell.
            Err(DiskFault::NoSpace { .. }) => self.open_to_write(BOOT_FILE).map(drop),
            probed => probed,
        }
    }

    pub(super) fn is_direct(&self) -> bool {
        self.is_direct
    }

    /// What is lacking, if the log has found no room.
    pub(super) fn shortage(&self) -> Shortage {
        self.refused.shortage(&self.dir)
    }

    /// Carries out an operation that is neither a write nor a read.
    pub(super) fn perform(&self, op: &DiskOp) -> DiskResult {
        let file = op.file();
        match op {
            DiskOp::Create { size, header, ahead, .. } => {
                self.create(file, *size, header, *ahead)?;
                self.metrics.segments.add(u64::from(is_segment(file)));
            }
            DiskOp::Reuse { to, size, header, .. } => {
                self.reuse(file, to, *size, header)?;
                self.metrics.segments.add(u64::from(is_segment(to)));
            }
            DiskOp::Rename { to, .. } => self.rename(file, to)?,
            DiskOp::Remove { .. } => self.delete(file)?,
            DiskOp::Truncate { len, .. } => {
                let open = self.open_to_write(file)?;
                Pace::beside(&self.traffic).shrink(&open, *len).map_err(fault(file, "ftruncate"))?;
                open.set_len(*len).map_err(fault(file, "ftruncate"))?;
                self.sync(file, &open)?;
            }
            DiskOp::Write { .. } | DiskOp::Fill { .. } | DiskOp::Read { .. } => {
                unreachable!("writes and reads have their own threads")
            }
        }
        self.metrics.synced_bytes.add(op.bytes());
        Ok(Bytes::new())
    }

    pub(super) fn open_to_read(&self, file: &str) -> Result<File, DiskFault> {
        self.options().read(true).open(self.dir.join(file)).map_err(fault(file, "open"))
    }

    /// Opens the file, unless it is `open` already.
    pub(super) fn read(
        &self,
        file: &str,
        open: Option<Arc<File>>,
        offset: u64,
        len: usize,
        pages: &mut Pages,
    ) -> DiskResult {
        let open = open.map_or_else(|| self.open_to_read(file).map(Arc::new), Ok)?;
        read(&open, offset, len, pages).map_err(fault(file, "read"))
    }

    /// Removes a file's name durably. Freeing a large file can take a second, and the log makes no segment until this
    /// returns, so the space is freed afterwards.
    fn delete(&self, file: &str) -> Result<(), DiskFault> {
        let can_wait = |len: u64| len > FREED_PIECE && has_room(&self.dir, len * AMPLE_FILES);
        let is_gradual = self.dir.join(file).metadata().is_ok_and(|seen| can_wait(seen.len()));
        let open = is_gradual.then(|| self.open_to_write(file));
        self.remove(file)?;
        self.sync_directory(file)?;
        if let Some(Ok(open)) = open {
            self.deleted.free(open);
        }
        Ok(())
    }

    fn options(&self) -> OpenOptions {
        OpenOptions::new().custom_flags(if self.is_direct { libc::O_DIRECT } else { 0 }).clone()
    }

    pub(super) fn open_to_write(&self, file: &str) -> Result<File, DiskFault> {
        self.options().read(true).write(true).open(self.dir.join(file)).map_err(fault(file, "open"))
    }

    fn create_empty(&self, file: &str) -> Result<File, DiskFault> {
        let path = self.dir.join(file);
        self.options().write(true).create(true).truncate(true).open(path).map_err(fault(file, "create"))
    }

    /// Removes a file, if it is there.
    fn remove(&self, file: &str) -> Result<(), DiskFault> {
        match std::fs::remove_file(self.dir.join(file)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(fault(file, "unlink")),
        }
    }

    fn rename(&self, file: &str, to: &str) -> Result<(), DiskFault> {
        std::fs::rename(self.dir.join(file), self.dir.join(to)).map_err(fault(file, "rename"))?;
        self.sync_directory(to)
    }

    fn reuse(&self, file: &str, to: &str, size: u64, header: &Bytes) -> Result<(), DiskFault> {
        if !has_room_beside(&self.dir, size) {
            return Err(DiskFault::NoSpace { file: to.to_owned() });
        }
        // An operator may have deleted the file, or kept a hard link to it as a copy.
        if self.dir.join(file).metadata().is_ok_and(|seen| seen.nlink() == 1) {
            self.write_header(file, &self.open_to_write(file)?, header)?;
        } else {
            self.remove(file)?;
            self.create(file, size, header, true)?;
        }
        self.rename(file, to)
    }

    fn create(&self, file: &str, size: u64, header: &Bytes, ahead: bool) -> Result<(), DiskFault> {
        let open = self.create_empty(file)?;
        let filled = match has_room(&self.dir, size) {
            true => self.fill(file, &open, size, header, ahead),
            false => Err(DiskFault::NoSpace { file: file.to_owned() }),
        };
        if matches!(filled, Err(DiskFault::NoSpace { .. })) {
            self.refused.note(size);
            // What was allocated is the last room there was.
            open.set_len(0).map_err(fault(file, "ftruncate"))?;
        }
        filled
    }

    fn fill(&self, file: &str, open: &File, size: u64, header: &Bytes, ahead: bool) -> Result<(), DiskFault> {
        // The allocation first: a full disk is met before a byte is written.
        allocate(open, size).map_err(fault(file, "fallocate"))?;
        let (zeros, mut pace) = (Pages::zeros(PIECE / PAGE), Pace::at_leisure(&self.traffic));
        for at in (0..size).step_by(PIECE) {
            let piece = (size - at).min(PIECE as u64) as usize;
            let write = || write_pages(file, open, at, &zeros.as_bytes()[..piece]);
            if ahead { pace.step(piece, write) } else { write() }?;
        }
        self.write_header(file, open, header)?;
        self.sync_directory(file)
    }

    /// Writes the first bytes of a file, and syncs all of it.
    fn write_header(&self, file: &str, open: &File, header: &Bytes) -> Result<(), DiskFault> {
        let mut pages = Pages::new();
        pages.fill(std::slice::from_ref(header));
        write_pages(file, open, 0, pages.as_bytes())?;
        self.sync(file, open)
    }

    fn sync(&self, file: &str, open: &File) -> Result<(), DiskFault> {
        open.sync_data().map_err(fault(file, "fdatasync"))?;
        self.metrics.syncs.one();
        Ok(())
    }

    fn sync_directory(&self, file: &str) -> Result<(), DiskFault> {
        let parent = File::open(self.dir.join(file).parent().unwrap_or(&self.dir));
        parent.and_then(|open| sync_opened(&open)).map_err(fault(file, "fsync of the parent directory"))?;
        self.metrics.syncs.one();
        Ok(())
    }
}

/// Names the file and the call in an error.
pub(super) fn fault(file: &str, call: &'static str) -> impl Fn(io::Error) -> DiskFault {
    move |error| io_fault(file, call, error.raw_os_error())
}

/// Writes bytes of [`Pages`], to the last one.
pub(super) fn write_pages(file: &str, open: &File, at: u64, bytes: &[u8]) -> Result<(), DiskFault> {
    let (mut progress, mut from) = (Progress::new(at, bytes.len() / PAGE), 0);
    loop {
        let written = uninterrupted(|| open.write_at(&bytes[from..], at + from as u64));
        match progress.advance(file, written.map_err(fault(file, "write"))?)? {
            Next::Done => return Ok(()),
            Next::Again(page) => from = page * PAGE,
        }
    }
}

/// Reads whole pages, as far as the file goes.
fn read(open: &File, offset: u64, len: usize, pages: &mut Pages) -> io::Result<Bytes> {
    pages.resize(len.div_ceil(PAGE));
    let mut done = 0;
    while done < len {
        let n = uninterrupted(|| open.read_at(&mut pages.bytes()[done..], offset + done as u64))?;
        done += n;
        if n == 0 || !n.is_multiple_of(PAGE) {
            break;
        }
    }
    Ok(Bytes::copy_from_slice(&pages.as_bytes()[..done.min(len)]))
}

fn allocate(open: &File, size: u64) -> io::Result<()> {
    match retry_on_intr(|| fallocate(open, FallocateFlags::empty(), 0, size)) {
        // Not every file system can. There the zeros take the room.
        Err(Errno::OPNOTSUPP) => Ok(()),
        allocated => Ok(allocated?),
    }
}

fn uninterrupted<T>(mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match call() {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            done => return done,
        }
    }
}
