//! The scrub: a thread that reads, slowly and again and again, what the log does not write any more, so that
//! damage is found while the other replicas can still make it good. It repairs nothing itself. What it finds a
//! start finds as well: so it ends the process, and the start that follows begins the repair.

use std::fs::File;
use std::io::{ErrorKind, Seek, SeekFrom};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use palisade_datadir::directory::DirectorySource;
use palisade_os::bulk::{LogTraffic, Pace};
use palisade_types::Explain;
use palisade_wal::{Identity, Scrub, ScrubFile, Source, SourceError, is_alone, scrub_files};
use rustix::fs::{Advice, fadvise};

use crate::disk::probe::DiskProbe;
use crate::exit::start_again;
use crate::repair::report_damage;
use crate::views::{CoreView, Fate};

/// Bytes of one read, and the pause after each: 1 MiB a second at most.
const READ: usize = 64 << 10;
const PAUSE: Duration = Duration::from_micros(62_500);

/// What a scrub looks through.
pub(super) struct Scrubbed {
    pub(super) dir: PathBuf,
    pub(super) identity: Identity,
    /// From the end of a pass to the beginning of the next.
    pub(super) interval: Duration,
    pub(super) view: CoreView,
    pub(super) log: Arc<LogTraffic>,
    pub(super) probe: DiskProbe,
}

/// Starts the thread; it ends with its shard.
///
/// # Errors
/// When the thread cannot be had.
pub(super) fn start(scrubbed: Scrubbed) -> std::io::Result<()> {
    std::thread::Builder::new()
        .name(scrubbed.view.thread_name("scrub"))
        .spawn(move || scrubbed.run())
        .map(drop)
}

impl Scrubbed {
    fn run(&self) {
        // Nodes that are started together do not read together, nor do the shards of one.
        let among_shards = self.view.shard.0 * 256 / self.view.shards;
        let share = (u32::from(self.identity.incarnation.0 as u8) + among_shards) % 256 + 1;
        sleep(self.interval * share / 256);
        while self.view.fate() == Fate::Runs {
            self.pass();
            self.view.metrics.scrub_passes.one();
            sleep(self.interval);
        }
    }

    fn pass(&self) {
        let source = Slowly(self);
        let files = match scrub_files(&source, self.view.shard) {
            Ok(files) => files,
            Err(error) => return tracing::error!(%error, "the scrub cannot list the shard's files"),
        };
        let mut scrub = Scrub::new(&self.identity, self.view.shard);
        for (at, file) in files.iter().enumerate() {
            let Err(fault) = scrub.look(&source, file) else { continue };
            // A second look, in case the fault was transient. The file before says where this one must begin.
            let mut again = Scrub::new(&self.identity, self.view.shard);
            let looks = files[at.saturating_sub(1)..=at].iter().map(|file| again.look(&source, file));
            // The directory of a shard that has ended may be taken away at any time.
            if looks.last().is_none_or(|look| look.is_ok()) || self.view.fate() != Fate::Runs {
                continue;
            }
            self.view.metrics.scrub_damage.one();
            report_damage(&self.dir, &self.view.metrics, &fault.to_string());
            let alone = is_alone(&DirectorySource::new(&self.dir), &self.identity);
            if alone || self.probe.has_lost_files() || matches!(file, ScrubFile::Snapshot(_, false)) {
                let text = "the scrub has found damage that will not be repaired from another node"
                    .hint("take a backup now, and check the disk");
                tracing::error!(
                    %fault,
                    alone,
                    "{text}"
                );
                continue;
            }
            start_again(
                fault
                    .context("the scrub has found damage")
                    .hint("restart the node, which will then repair itself from the other nodes"),
            );
        }
    }
}

/// The directory, read from the disk and not from the page cache, a little at a time.
struct Slowly<'a>(&'a Scrubbed);

impl Source for Slowly<'_> {
    fn list(&self, dir: &str) -> Result<Vec<String>, SourceError> {
        DirectorySource::new(&self.0.dir).list(dir)
    }

    fn read(&self, file: &str) -> Result<Vec<u8>, SourceError> {
        self.read_part(file, 0, usize::MAX)
    }

    fn read_start(&self, file: &str, len: usize) -> Result<Vec<u8>, SourceError> {
        self.read_part(file, 0, len)
    }

    fn read_part(&self, file: &str, offset: u64, len: usize) -> Result<Vec<u8>, SourceError> {
        let explain = |error: std::io::Error| match error.kind() {
            ErrorKind::NotFound => SourceError::NotFound { file: file.to_owned() },
            _ => SourceError::Io { file: file.to_owned(), reason: error.to_string() },
        };
        let mut handle = File::open(self.0.dir.join(file)).map_err(explain)?;
        // What of it is cached and clean is dropped; that this works is not needed for anything.
        let _ = fadvise(&handle, 0, None, Advice::DontNeed);
        handle.seek(SeekFrom::Start(offset)).map_err(explain)?;
        let (mut bytes, mut pace) = (Vec::new(), Pace::beside(&self.0.log));
        while let read @ 1.. = pace.read(&handle, READ.min(len - bytes.len()), &mut bytes).map_err(explain)? {
            self.0.view.metrics.scrub_bytes.add(read as u64);
            sleep(PAUSE);
        }
        Ok(bytes)
    }
}
