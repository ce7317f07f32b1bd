//! Performs the log's operations, in one of two forms:
//!
//! | | Writes of the log | Making, cutting, renaming and removing [`files`] |
//! |---|---|---|
//! | `io_uring` | [`ring`], from the core's own thread | glommio's [`executor`], or the pool if glommio cannot start |
//! | `threads` | one of the [`threads`] | a pool of [`threads`] |
//!
//! In both forms, snapshots are written and read in the [`background`].
//!
//! Whoever makes the operations decides which may run side by side. A failed write or sync ends the process: what the
//! disk holds is then unknown, and a second sync would only claim success. A lack of space for a snapshot and a failed
//! read are told to the log, which goes on. If files are lost, the writes [`halt`].

mod background;
mod batch;
mod earlier;
mod examination;
mod executor;
mod files;
mod halt;
pub(crate) mod probe;
mod progress;
mod ring;
mod room;
mod shortage;
mod sys;
mod threads;

use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use palisade_os::bulk::LogTraffic;
use palisade_os::clock;
use palisade_types::reply::HostStatus;
use palisade_wal::{DiskFault, DiskOp, Part};

pub(crate) use self::room::free as free_bytes;
use crate::inbox::{Done, Event, Inbox, Owner};
use crate::metrics::Metrics;
use background::Lane;
use batch::{Batch, OpenFiles};
pub(crate) use earlier::await_earlier_writes;
use executor::Executor;
use files::Files;
use halt::Halt;
use ring::RingWriter;
use threads::{Pool, ThreadWriter};

pub(crate) use room::Shortage;

/// Threads for operations on files. A segment that is made ahead of its use keeps one for seconds.
const FILE_THREADS: usize = 4;

/// Which form to take.
#[derive(Clone, Debug)]
pub(crate) enum Plan {
    Ring {
        /// Whether to fail if io_uring does not work, instead of using threads.
        is_required: bool,
        /// Whether the locked memory is enough for glommio's rings in addition to the rings of all logs.
        glommio_fits: bool,
    },
    /// Threads, for this reason.
    Threads(String),
}

/// Writes the log.
enum Writer {
    Ring(Box<RingWriter>),
    Threads(ThreadWriter),
}

/// Runs all other file operations.
enum Workers {
    Executor(Executor),
    Pool(Pool),
}

impl Workers {
    fn start(prefers_glommio: bool) -> io::Result<Workers> {
        if prefers_glommio {
            match Executor::start(FILE_THREADS) {
                Ok(executor) => return Ok(Workers::Executor(executor)),
                Err(error) => {
                    tracing::info!(%error, "glommio cannot start, so file operations use plain threads")
                }
            }
        }
        Pool::start(FILE_THREADS).map(Workers::Pool)
    }
}

/// The files of a node's directory.
pub(crate) struct Disk {
    writer: Writer,
    workers: Workers,
    snapshot_writes: Lane,
    snapshot_reads: Lane,
    /// Why this kind of writer was chosen.
    why: String,
    open: OpenFiles,
    halt: Halt,
    files: Arc<Files>,
    inbox: Arc<Inbox>,
    metrics: Arc<Metrics>,
    in_flight: usize,
}

/// Why a node cannot use its disk.
#[derive(Debug)]
pub(crate) enum OpenError {
    /// The directory cannot be written.
    Disk(DiskFault),
    /// io_uring was demanded, and does not work.
    Ring(io::Error),
    /// The system gives no threads.
    Threads(io::Error),
}

impl Disk {
    /// Starts the threads of a form. They inherit the CPUs of the calling thread.
    pub(crate) fn open(
        dir: &Path,
        plan: Plan,
        inbox: Arc<Inbox>,
        metrics: Arc<Metrics>,
    ) -> Result<Disk, OpenError> {
        let traffic = Arc::default();
        let lane = |name| Lane::start(name, &traffic).map_err(OpenError::Threads);
        let (snapshot_writes, snapshot_reads) = (lane("disk-snapshot")?, lane("disk-read")?);
        let files = Files::open(dir, Arc::clone(&metrics), Arc::clone(&traffic), lane("disk-free")?);
        let files = Arc::new(files.map_err(OpenError::Disk)?);
        let ring = || match files.is_direct() {
            true => Ok(Writer::Ring(Box::new(RingWriter::new(crate::sys::honours_dsync(dir)?)?))),
            false => Err(io::Error::other("the file system does not support O_DIRECT")),
        };
        let threads =
            || ThreadWriter::start(&inbox, &metrics).map(Writer::Threads).map_err(OpenError::Threads);
        let (writer, why) = match &plan {
            Plan::Threads(why) => (threads()?, why.clone()),
            Plan::Ring { is_required: true, .. } => {
                (ring().map_err(OpenError::Ring)?, "as configured".to_owned())
            }
            Plan::Ring { is_required: false, .. } => match ring() {
                Ok(ring) => (ring, "the host allows it".to_owned()),
                Err(error) => (threads()?, format!("io_uring is not usable: {error}")),
            },
        };
        let prefers_glommio =
            matches!((&writer, plan), (Writer::Ring(_), Plan::Ring { glommio_fits: true, .. }));
        let workers = Workers::start(prefers_glommio).map_err(OpenError::Threads)?;
        Ok(Disk {
            writer,
            workers,
            snapshot_writes,
            snapshot_reads,
            why,
            open: OpenFiles::default(),
            halt: Halt::default(),
            files,
            inbox,
            metrics,
            in_flight: 0,
        })
    }

    /// What the log writes, for other bulk jobs on this disk.
    pub(crate) fn traffic(&self) -> Arc<LogTraffic> {
        Arc::clone(&self.files.traffic)
    }

    /// Which form this is, and why.
    pub(crate) fn status(&self) -> HostStatus {
        let io = if self.ring().is_some() { "io_uring" } else { "threads" };
        HostStatus::new(io.to_owned(), self.why.clone())
    }

    /// A descriptor that is readable when [`Disk::reap`] has something to take.
    pub(crate) fn ring(&self) -> Option<RawFd> {
        match &self.writer {
            Writer::Ring(ring) => Some(ring.as_raw_fd()),
            Writer::Threads(_) => None,
        }
    }

    /// Starts an operation. Its end is reported to the inbox.
    pub(crate) fn start(&mut self, owner: Owner, op: DiskOp) {
        let Some(op) = self.halt.admit(owner, op) else { return };
        self.in_flight += 1;
        let (bytes, sync) = (op.bytes(), matches!(op, DiskOp::Write { .. }));
        let (DiskOp::Write { id, file: name, parts } | DiskOp::Fill { id, file: name, parts }) = op else {
            return self.start_on_file(owner, op);
        };
        let file = match self.open.get(&self.files, &name) {
            Ok(file) => file,
            Err(fault) if halt::is_missing(&fault) => {
                return self.inbox.send(Event::Disk(Done { owner, id, result: Err(fault) }));
            }
            Err(fault) => failed(&fault),
        };
        let batch = Batch { owner, id, name, file, bytes, sync, since: clock::now() };
        if is_snapshot(&batch.name) {
            return self.write_snapshot(batch, parts);
        }
        self.files.traffic.add(batch.since, bytes);
        match &mut self.writer {
            Writer::Ring(ring) => ring.write(batch, &parts).unwrap_or_else(|fault| failed(&fault)),
            Writer::Threads(writer) => writer.write(batch, parts),
        }
    }

    fn write_snapshot(&self, batch: Batch, parts: Vec<Part>) {
        let (inbox, metrics) = (Arc::clone(&self.inbox), Arc::clone(&self.metrics));
        self.snapshot_writes.run(move |pace, pages| {
            let write =
                |part: &Part| pace.step(part.1.iter().map(Bytes::len).sum(), || batch.write(part, pages));
            let result = parts.iter().try_for_each(write).and_then(|()| batch.sync_if_wanted());
            inbox.send(batch.end(result, &metrics));
        });
    }

    fn start_on_file(&mut self, owner: Owner, op: DiskOp) {
        if let DiskOp::Reuse { file, .. } | DiskOp::Rename { file, .. } | DiskOp::Remove { file, .. } = &op {
            self.open.forget(file);
        }
        let (files, inbox) = (Arc::clone(&self.files), Arc::clone(&self.inbox));
        if let DiskOp::Read { id, file, offset, len } = op {
            let open = self.halt.open_snapshot(&file);
            return self.snapshot_reads.run(move |pace, pages| {
                let result = pace.step(len, || files.read(&file, open.clone(), offset, len, pages));
                inbox.send(Event::Disk(Done { owner, id, result }));
            });
        }
        let job = Box::new(move || {
            inbox.send(Event::Disk(Done { owner, id: op.id(), result: files.perform(&op) }))
        });
        match &mut self.workers {
            Workers::Executor(executor) => executor.run(job),
            Workers::Pool(pool) => pool.run(job),
        }
    }

    /// Moves what the ring has finished to the inbox. Call it after every sleep.
    pub(crate) fn reap(&mut self) {
        let Writer::Ring(ring) = &mut self.writer else { return };
        ring.reap(|batch, result| {
            self.inbox.send(batch.end(result, &self.metrics));
        });
        if let Workers::Executor(executor) = &mut self.workers
            && executor.rescue()
        {
            self.metrics.rescues.one();
        }
    }

    /// The end of an operation was taken from the inbox.
    pub(crate) fn ended(&mut self) {
        self.in_flight -= 1;
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.in_flight == 0
    }

    /// What is lacking, if the log has found no room.
    pub(crate) fn shortage(&self) -> Shortage {
        self.files.shortage()
    }
}

/// Work for a thread that may block.
type Job = Box<dyn FnOnce() + Send>;

fn failed(fault: &DiskFault) -> ! {
    crate::exit::fatal(crate::error::disk_failure(fault))
}

/// Whether a file is a segment of a log, and no slots file.
fn is_segment(file: &str) -> bool {
    file.contains("/wal-")
}

/// Whether a file is a snapshot, finished or not.
fn is_snapshot(file: &str) -> bool {
    file.contains("/snap-")
}

fn io_fault(file: &str, op: &'static str, errno: Option<i32>) -> DiskFault {
    match errno {
        Some(libc::ENOSPC | libc::EDQUOT) => DiskFault::NoSpace { file: file.to_owned() },
        errno => DiskFault::Io { file: file.to_owned(), op, errno: errno.unwrap_or(libc::EIO) },
    }
}

#[cfg(test)]
mod tests;
