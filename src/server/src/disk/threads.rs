//! The disk without io_uring: threads that make ordinary system calls.

use std::io;
use std::sync::Arc;

use async_channel::{Receiver, Sender};
use palisade_wal::DiskFault;
use palisade_wal::op::Part;

use super::batch::Batch;
use super::files::{fault, write_pages};
use super::sys::Pages;
use super::{Job, is_snapshot};
use crate::inbox::Inbox;
use crate::metrics::Metrics;

const LIVES: &str = "a thread of the disk ends only when its channel is dropped";

/// Starts a thread that works until all senders are gone.
fn spawn<T: Send + 'static>(
    name: &str,
    queue: Receiver<T>,
    mut work: impl FnMut(T) + Send + 'static,
) -> io::Result<()> {
    let run = move || {
        while let Ok(item) = queue.recv_blocking() {
            work(item);
        }
    };
    std::thread::Builder::new().name(name.to_owned()).spawn(run).map(drop)
}

/// Writes and syncs batches. Snapshots have a thread of their own, so that the log never waits behind one.
pub(super) struct ThreadWriter {
    log: Sender<(Batch, Vec<Part>)>,
    snapshots: Sender<(Batch, Vec<Part>)>,
}

impl ThreadWriter {
    pub(super) fn start(inbox: &Arc<Inbox>, metrics: &Arc<Metrics>) -> io::Result<ThreadWriter> {
        let start = |name| {
            let (sender, queue) = async_channel::unbounded();
            let (inbox, metrics, mut pages) = (Arc::clone(inbox), Arc::clone(metrics), Pages::new());
            let work = move |(batch, parts): (Batch, Vec<Part>)| {
                let result = write(&batch, &parts, &mut pages);
                inbox.send(batch.end(result, &metrics));
            };
            spawn(name, queue, work).map(|()| sender)
        };
        Ok(ThreadWriter { log: start("disk-log")?, snapshots: start("disk-snapshot")? })
    }

    pub(super) fn write(&self, batch: Batch, parts: Vec<Part>) {
        let thread = if is_snapshot(&batch.name) { &self.snapshots } else { &self.log };
        thread.try_send((batch, parts)).expect(LIVES);
    }
}

fn write(batch: &Batch, parts: &[Part], pages: &mut Pages) -> Result<(), DiskFault> {
    for (at, buffers) in parts {
        pages.fill(buffers);
        write_pages(&batch.name, &batch.file, *at, pages.as_bytes())?;
    }
    if batch.sync {
        batch.file.sync_data().map_err(fault(&batch.name, "fdatasync"))?;
    }
    Ok(())
}

/// Threads that run jobs side by side.
pub(super) struct Pool(Sender<Job>);

impl Pool {
    pub(super) fn start(threads: usize) -> io::Result<Pool> {
        let (sender, queue) = async_channel::unbounded::<Job>();
        (0..threads).try_for_each(|_| spawn("disk-files", queue.clone(), |job| job()))?;
        Ok(Pool(sender))
    }

    pub(super) fn run(&self, job: Job) {
        self.0.try_send(job).expect(LIVES);
    }
}
