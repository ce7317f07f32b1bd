//! The files of one shard's history. Nothing here is synced: the log has what a power loss takes away, or else it is a gap.

mod damage;

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::PathBuf;
use std::sync::Arc;

use palisade_datadir::config::NodeConfig;
use palisade_datadir::directory::{HISTORY_DIR, PRIVATE};
use palisade_os::bulk::{LogTraffic, PIECE, Pace};
use palisade_shard::history::file::{HEADER_BYTES, Header, Piece, SUFFIXES, Span, rows_after};
use palisade_shard::history::{Catalog, DAY_MS, FILE_BYTES, Lack, Sieve, Slice, Stream};
use palisade_types::history::HistoryStop;
use palisade_types::{ClusterIdentity, Explain, Revision, ShardId};

/// Smaller chunks are left to the kernel's writeback. They come about once a second, and never add up to a burst.
const WRITE_OUT_BYTES: usize = 16 << 10;
/// A nearly full disk leaves the history so many bytes. They would hardly help the log, and hold the rarest grants.
const SPARED_BYTES: u64 = 16 << 20;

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

    pub(super) fn is_on(&self) -> bool {
        self.bytes_max > 0 && self.age_max_ms > 0
    }

    fn path(&self, file: &Header) -> PathBuf {
        self.dir().join(file.name())
    }

    fn is_gone(&self, file: &Header) -> bool {
        let is_absent =
            |error: io::Error| matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory);
        self.path(file).metadata().is_err_and(is_absent)
    }

    /// The bytes of a file, or as many as can be read. `None` if the file has been deleted.
    pub(super) fn load(&self, file: &Header) -> Option<Vec<u8>> {
        let (bytes, _) = self.read(file);
        (bytes.len() as u64 == file.size() || !self.is_gone(file)).then_some(bytes)
    }

    fn read(&self, file: &Header) -> (Vec<u8>, io::Result<()>) {
        let mut bytes = Vec::with_capacity(file.size().min(2 * FILE_BYTES) as usize);
        let read = |handle| Pace::beside(&self.log).read(&handle, file.size() as usize, &mut bytes);
        let result = File::open(self.path(file)).and_then(read);
        (bytes, result.map(drop))
    }

    /// Finds the files of this cluster. Those of another cluster or format are deleted: nothing else would bound them.
    fn find_files(&self, cluster: ClusterIdentity) -> Vec<Header> {
        let mut found = Vec::new();
        let paths = fs::read_dir(self.dir()).into_iter().flatten().flatten().map(|entry| entry.path());
        for path in paths.filter(|path| SUFFIXES.iter().any(|it| path.to_string_lossy().ends_with(it))) {
            let mut bytes = Vec::with_capacity(HEADER_BYTES);
            let read =
                File::open(&path).and_then(|file| file.take(HEADER_BYTES as u64).read_to_end(&mut bytes));
            let is_ours =
                |it: &Header| it.cluster == cluster && it.shard == self.shard && self.path(it) == path;
            match read.map(|_| Header::decode(&bytes).filter(is_ours)) {
                Ok(Some(header)) => found.push(header),
                Ok(None) => {
                    tracing::warn!(
                        file = %path.display(),
                        "deleting a history file that is damaged or belongs to another cluster or shard"
                    );
                    let _ = fs::remove_file(&path);
                }
                // The next start may be able to read it.
                Err(error) => tracing::warn!(file = %path.display(), %error, "cannot read a history file"),
            }
        }
        found
    }
}

pub(super) struct Store {
    settings: Settings,
    pace: Pace,
    cluster: ClusterIdentity,
    pub(super) catalog: Catalog,
    sieve: Sieve,
    /// The selections end before the stream of all grants does, as after a crash or an upgrade.
    pub(super) has_unsifted_files: bool,
    /// The peers should be asked again.
    pub(super) has_new_gap: bool,
    /// Damage that a power loss does not explain, until the writer has reported it.
    pub(super) disk_damage: Option<String>,
    /// The end of the last slice that came, whether it was written or not.
    pub(super) end: Revision,
    has_room: bool,
    /// For each stream, whether its last write has failed.
    is_failing: [bool; Stream::COUNT],
}

impl Store {
    pub(super) fn open(settings: Settings, cluster: ClusterIdentity) -> Store {
        let mut store = Store {
            pace: Pace::beside(&settings.log),
            catalog: Catalog::new(settings.find_files(cluster), settings.bytes_max),
            sieve: Sieve::new(Revision(0), settings.bytes_max),
            has_unsifted_files: false,
            settings,
            cluster,
            disk_damage: None,
            has_new_gap: false,
            end: Revision(0),
            has_room: true,
            is_failing: Default::default(),
        };
        // A power loss may have cut the newest files. The replay of the log then writes their ends again.
        let newest = Vec::from_iter(Stream::each().filter_map(|it| store.catalog.of(it).back().copied()));
        newest.iter().for_each(|file| store.verify(file));
        let sifted = store.catalog.sifted();
        store.sieve = Sieve::new(sifted, store.settings.bytes_max);
        store.has_unsifted_files =
            store.catalog.of(Stream::ALL).back().is_some_and(|it| it.span.upto > sifted);
        store
    }

    /// Writes what is new in a slice. What cannot be written becomes a gap.
    pub(super) fn append(&mut self, Slice { span, rows, .. }: Slice) {
        self.has_new_gap |= span.after > self.end;
        self.end = self.end.max(span.upto);
        if !self.has_unsifted_files {
            self.sift(span, &rows);
        }
        self.record(Piece::new(Stream::ALL, span, rows));
        self.shrink();
    }

    /// Brings the selections one file closer to the stream of all grants.
    pub(super) fn sift_next_file(&mut self) {
        if !self.has_unsifted_files {
            return;
        }
        let sifted = self.sieve.waiting().upto;
        let next = self.catalog.of(Stream::ALL).iter().find(|file| file.span.upto > sifted).copied();
        if let Some(file) = next {
            let (intact, rows) = file.rows(&self.settings.load(&file).unwrap_or_default());
            self.sift(intact, &rows);
            if intact != file.span {
                self.verify(&file);
            }
        }
        // Passes over what is damaged or was never written.
        self.sift(Span::empty(next.map_or(self.end, |file| file.span.upto)), &[]);
        self.write_selections();
        self.has_unsifted_files = next.is_some();
    }

    fn sift(&mut self, span: Span, rows: &[u8]) {
        self.sieve.sift(span, rows).into_iter().for_each(|piece| self.record(piece));
        if self.sieve.waiting_bytes() >= PIECE {
            self.write_selections();
        }
    }

    fn write_selections(&mut self) {
        self.sieve.take().into_iter().for_each(|piece| self.record(piece));
    }

    /// Writes a piece at the end of its stream. A replayed piece may begin in what is written.
    fn record(&mut self, mut piece: Piece) {
        if let Some(newest) = self.catalog.of(piece.stream).back() {
            piece.span.after = piece.span.after.max(newest.span.upto);
            piece.span.after_ms = piece.span.after_ms.max(newest.span.upto_ms.min(piece.span.upto_ms));
            piece.rows.drain(..piece.rows.len() - rows_after(&piece.rows, piece.span.after).len());
        }
        self.write(&piece);
    }

    /// Up to this revision, the node has written all that it will write by itself.
    pub(super) fn settled(&self) -> Revision {
        self.end.min(self.sieve.waiting().after)
    }

    pub(super) fn lacks(&self) -> Vec<Lack> {
        if self.has_room { self.catalog.lacks(self.settled()) } else { Vec::new() }
    }

    /// Writes a peer's piece if all of it is still lacking. Returns whether it was written.
    pub(super) fn fill(&mut self, piece: &Piece) -> bool {
        let Piece { stream, span, .. } = *piece;
        let fits = |lack: &Lack| lack.stream == stream && lack.after <= span.after && span.upto <= lack.upto;
        let is_written = self.lacks().iter().any(fits) && self.write(piece);
        self.shrink();
        is_written
    }

    pub(super) fn stop(&self) -> Option<HistoryStop> {
        let failing = self.is_failing.contains(&true).then_some(HistoryStop::WriteFailed);
        (!self.has_room).then_some(HistoryStop::DiskFull).or(failing)
    }

    fn write(&mut self, piece: &Piece) -> bool {
        if piece.span.is_empty() || !self.has_room {
            return false;
        }
        let written = self.write_file(piece);
        if let (Err(error), None) = (&written, self.stop()) {
            let dir = self.settings.dir();
            tracing::warn!(dir = %dir.display(), %error, "cannot write the history, so it will have a gap");
            let gone = Vec::from_iter(self.catalog.files().filter(|it| self.settings.is_gone(it)).copied());
            gone.iter().for_each(|file| self.catalog.remove(file));
        }
        let was_failing = std::mem::replace(&mut self.is_failing[piece.stream.index()], written.is_err());
        self.has_new_gap |= was_failing != written.is_err();
        written.is_ok()
    }

    fn write_file(&mut self, piece: &Piece) -> io::Result<()> {
        let before = self.catalog.open_file(piece);
        let mut header = before.unwrap_or_else(|| Header::new(self.cluster, self.settings.shard, piece));
        let (offset, path, is_new) = (header.size(), self.settings.path(&header), before.is_none());
        let chunk = header.extend(piece);
        let mut write = || {
            if is_new {
                match DirBuilder::new().mode(0o700).create(self.settings.dir()) {
                    Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
                    _ => {}
                }
            }
            let file =
                OpenOptions::new().write(true).create(is_new).truncate(is_new).mode(PRIVATE).open(&path)?;
            file.write_all_at(&chunk, offset)?;
            file.write_all_at(&header.encode(), 0)?;
            if chunk.len() < WRITE_OUT_BYTES { Ok(()) } else { self.pace.write_out(&file, chunk.len()) }
        };
        if let Err(error) = write() {
            if is_new {
                let _ = fs::remove_file(&path);
            }
            return Err(error);
        }
        before.iter().for_each(|file| self.catalog.remove(file));
        self.catalog.insert(header);
        Ok(())
    }

    /// Deletes files until the history is within its limit. No file is deleted before its selections are written.
    fn shrink(&mut self) {
        let bytes_max = self.settings.bytes_max;
        while let Some(file) = self.catalog.excess(bytes_max) {
            let waiting = self.sieve.waiting();
            let is_needed = file.stream == Stream::ALL && file.span.upto > waiting.after;
            if is_needed && self.has_unsifted_files {
                self.sift_next_file();
            } else if is_needed && !waiting.is_empty() {
                self.write_selections();
            } else {
                // After the limit was lowered, a gradual deletion would keep the next slices waiting for minutes.
                self.delete(&file, self.catalog.bytes() > bytes_max + 16 * FILE_BYTES);
            }
        }
    }

    /// Writes the selections. Deletes what is too old, and what the log may need of a disk that has `free` bytes.
    pub(super) fn tidy(&mut self, now_ms: u64, free: Option<u64>) {
        self.write_selections();
        self.shrink();
        while let Some(file) = self.catalog.older_than(now_ms.saturating_sub(self.settings.age_max_ms)) {
            self.delete(&file, false);
        }
        let mut lacking = free.map_or(0, |free| self.settings.free_min.saturating_sub(free));
        while let Some(file) = self.catalog.excess(SPARED_BYTES).filter(|_| lacking > 0) {
            self.delete(&file, true);
            lacking = lacking.saturating_sub(file.size());
        }
        if lacking > 0 && self.has_room {
            let needed = self.settings.free_min;
            let text = "the disk is nearly full, so no history is recorded".hint("free disk space");
            tracing::warn!(free, needed, "{text}");
        } else if lacking == 0 && !self.has_room {
            self.catalog.forget_floors();
            self.has_new_gap = true;
        }
        self.has_room = lacking == 0;
    }

    fn delete(&mut self, file: &Header, is_urgent: bool) {
        let path = self.settings.path(file);
        let open = OpenOptions::new().write(true).open(&path);
        // A file that stays is found again by the next start.
        if let (Ok(()), Ok(open)) = (fs::remove_file(&path), open)
            && !is_urgent
        {
            self.pace.free(open);
        }
        self.catalog.retire(file);
    }
}

#[cfg(test)]
pub(super) mod tests;
