//! The files of one shard's history. Nothing here is synced: the log has what a power loss takes away, or else it is a gap.

use std::collections::VecDeque;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::PathBuf;
use std::sync::Arc;

use palisade_datadir::config::NodeConfig;
use palisade_datadir::directory::{HISTORY_DIR, PRIVATE};
use palisade_os::bulk::{LogTraffic, Pace};
use palisade_shard::history::file::{HEADER_BYTES, Header, Span, rows_after};
use palisade_shard::history::{Search, Slice};
use palisade_types::{ClusterIdentity, LogIndex, Reply, ShardId};

const DAY_MS: u64 = 86_400_000;
/// A file takes no more slices once it has so many bytes, or a sixteenth of the limit, or covers a day.
const FILE_BYTES: u64 = 4 << 20;
/// Each gap begins a new file, so small files are limited by their number.
const FILES_MAX: usize = 20_000;
/// Smaller chunks are left to the kernel's writeback. They come about once a second, and never add up to a burst.
const WRITE_OUT_BYTES: usize = 16 << 10;
const SUFFIX: &str = ".grants";

/// Where a history is kept, and how much of it.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(super) shard_dir: PathBuf,
    pub(super) shard: ShardId,
    pub(super) bytes_max: u64,
    pub(super) age_max_ms: u64,
    /// The history gives way to the log until so many bytes of the disk are free.
    pub(super) free_min: u64,
    pub(super) log: Arc<LogTraffic>,
}

impl Settings {
    pub(crate) fn new(
        shard_dir: PathBuf,
        shard: ShardId,
        config: &NodeConfig,
        log: Arc<LogTraffic>,
    ) -> Settings {
        Settings {
            shard_dir,
            shard,
            bytes_max: config.history.bytes,
            age_max_ms: config.history.days * DAY_MS,
            free_min: 4 * (config.base.segment_bytes + config.base.snapshot_bytes),
            log,
        }
    }

    fn dir(&self) -> PathBuf {
        self.shard_dir.join(HISTORY_DIR)
    }

    fn path(&self, file: &Header) -> PathBuf {
        self.dir().join(format!("{:020}{SUFFIX}", file.span.after.0))
    }

    /// The bytes of a file, or as many as can be read. The checksums say how far they are good.
    fn load(&self, file: &Header) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(size(file).min(2 * FILE_BYTES) as usize);
        let read = |handle| Pace::beside(&self.log).read(&handle, size(file) as usize, &mut bytes);
        let _ = File::open(self.path(file)).and_then(read);
        bytes
    }
}

fn size(file: &Header) -> u64 {
    HEADER_BYTES as u64 + u64::from(file.len)
}

pub(super) struct Store {
    settings: Settings,
    pace: Pace,
    cluster: ClusterIdentity,
    /// Oldest first. Their stretches do not overlap.
    files: VecDeque<Header>,
    /// The sum of their sizes.
    bytes: u64,
    /// Grants that ended up to this revision are not written again.
    written: LogIndex,
    /// The last slice that came, whether it was written or not.
    end: Span,
    has_room: bool,
    /// The last write has failed, and that is in the log.
    is_failing: bool,
}

impl Store {
    /// Finds the files of this cluster. Those of another cluster or format are deleted: nothing else would bound them.
    pub(super) fn open(settings: Settings, cluster: ClusterIdentity) -> Store {
        let mut found = Vec::new();
        let paths = fs::read_dir(settings.dir()).into_iter().flatten().flatten().map(|entry| entry.path());
        for path in paths.filter(|path| path.to_string_lossy().ends_with(SUFFIX)) {
            let mut bytes = [0; HEADER_BYTES];
            let header = match File::open(&path).and_then(|file| file.read_exact_at(&mut bytes, 0)) {
                Ok(()) => Header::decode(&bytes),
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => None,
                // The next start may be able to read it.
                Err(error) => {
                    tracing::warn!(file = %path.display(), %error, "cannot read a history file");
                    continue;
                }
            };
            let is_ours = |it: &Header| {
                it.cluster == cluster && it.shard == settings.shard && settings.path(it) == path
            };
            match header.filter(is_ours) {
                Some(header) => found.push(header),
                None => {
                    tracing::warn!(
                        file = %path.display(),
                        "deleting a history file that is damaged or belongs to another cluster or shard"
                    );
                    let _ = fs::remove_file(&path);
                }
            }
        }
        found.sort_unstable_by_key(|file| file.span.after);
        found.dedup_by(|later, earlier| {
            let overlaps = later.span.after < earlier.span.upto;
            if overlaps {
                let _ = fs::remove_file(settings.path(later));
            }
            overlaps
        });
        // A power loss may have cut the newest file. The replay of the log then writes its end again.
        if let Some(newest) = found.last_mut() {
            *newest = newest.read(&settings.load(newest), |_| ());
        }
        Store {
            pace: Pace::beside(&settings.log),
            settings,
            cluster,
            bytes: found.iter().map(size).sum(),
            written: found.last().map_or(LogIndex(0), |file| file.span.upto),
            end: Span::empty(LogIndex(0)),
            files: found.into(),
            has_room: true,
            is_failing: false,
        }
    }

    /// Writes what is new in a slice. What cannot be written becomes a gap.
    pub(super) fn append(&mut self, slice: &Slice) {
        if slice.span.upto > self.end.upto {
            self.end = slice.span;
        }
        // A replayed slice may begin in what is written.
        let after_ms = self.files.back().map_or(0, |file| file.span.upto_ms).max(slice.span.after_ms);
        let span = Span { after: slice.span.after.max(self.written), after_ms, ..slice.span };
        if span.is_empty() || !self.has_room {
            return;
        }
        let written = self.write(span, rows_after(&slice.rows, self.written));
        if let Err(error) = &written
            && !self.is_failing
        {
            let dir = self.settings.dir();
            tracing::warn!(dir = %dir.display(), %error, "cannot write the history, so it will have a gap");
        }
        self.is_failing = written.is_err();
        while self.bytes > self.settings.bytes_max || self.files.len() > FILES_MAX {
            // After the limit was lowered, a gradual deletion would keep the next slices waiting for minutes.
            self.delete_oldest(self.bytes > self.settings.bytes_max + 16 * FILE_BYTES);
        }
    }

    fn write(&mut self, span: Span, rows: &[u8]) -> io::Result<()> {
        let is_open = |file: &&Header| {
            file.span.upto == span.after
                && size(file) < FILE_BYTES.min(self.settings.bytes_max / 16)
                && span.upto_ms.saturating_sub(file.span.after_ms) < DAY_MS
        };
        let before = self.files.back().filter(is_open).copied();
        let mut header =
            before.unwrap_or(Header { cluster: self.cluster, shard: self.settings.shard, span, len: 0 });
        let (offset, path) = (size(&header), self.settings.path(&header));
        let chunk = header.extend(span, rows);
        let mut write = || {
            if before.is_none() {
                match DirBuilder::new().mode(0o700).create(self.settings.dir()) {
                    Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
                    _ => {}
                }
            }
            let is_new = before.is_none();
            let file =
                OpenOptions::new().write(true).create(is_new).truncate(is_new).mode(PRIVATE).open(&path)?;
            file.write_all_at(&chunk, offset)?;
            file.write_all_at(&header.encode(), 0)?;
            if chunk.len() < WRITE_OUT_BYTES { Ok(()) } else { self.pace.write_out(&file, chunk.len()) }
        };
        if let Err(error) = write() {
            if before.is_none() {
                let _ = fs::remove_file(&path);
            }
            return Err(error);
        }
        if let Some(before) = before {
            self.files.pop_back();
            self.bytes -= size(&before);
        }
        self.files.push_back(header);
        (self.bytes, self.written) = (self.bytes + size(&header), span.upto);
        Ok(())
    }

    /// Deletes what is too old, and what the log may need of a disk that has `free` bytes.
    pub(super) fn tidy(&mut self, now_ms: u64, free: Option<u64>) {
        let oldest_ms = now_ms.saturating_sub(self.settings.age_max_ms);
        while self.files.front().is_some_and(|file| file.span.upto_ms < oldest_ms) {
            self.delete_oldest(false);
        }
        let mut lacking = free.map_or(0, |free| self.settings.free_min.saturating_sub(free));
        while lacking > 0 && !self.files.is_empty() {
            lacking = lacking.saturating_sub(self.delete_oldest(true));
        }
        if lacking > 0 && self.has_room {
            let needed = self.settings.free_min;
            tracing::warn!(
                free,
                needed,
                "the disk is nearly full, so no history is recorded; hint: free disk space"
            );
        }
        self.has_room = lacking == 0;
    }

    /// Returns the size of the file.
    fn delete_oldest(&mut self, is_urgent: bool) -> u64 {
        let Some(file) = self.files.pop_front() else { return 0 };
        let path = self.settings.path(&file);
        let open = OpenOptions::new().write(true).open(&path);
        // A file that stays is found again by the next start.
        if let (Ok(()), Ok(open)) = (fs::remove_file(&path), open)
            && !is_urgent
        {
            self.pace.free(open);
        }
        self.bytes -= size(&file);
        size(&file)
    }

    pub(super) fn search(&mut self, search: Search) -> Reply {
        let Store { files, end, settings, .. } = self;
        search.run(files.make_contiguous(), *end, |file| settings.load(file))
    }
}

#[cfg(test)]
mod tests;
