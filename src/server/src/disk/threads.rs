//! The disk without io_uring: threads that make ordinary system calls.

use std::io;
use std::sync::Arc;

use async_channel::{Receiver, Sender};
use palisade_wal::op::Part;

use super::Job;
use super::batch::Batch;
use super::sys::Pages;
use crate::inbox::Inbox;
use crate::metrics::Metrics;

pub(super) const LIVES: &str = "a thread of the disk ends only when its channel is dropped";

/// Starts a thread that works until all senders are gone.
pub(super) fn spawn<T: Send + 'static>(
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

/// Writes and syncs the log's batches.
pub(super) struct ThreadWriter(Sender<(Batch, Vec<Part>)>);

impl ThreadWriter {
    pub(super) fn start(inbox: &Arc<Inbox>, metrics: &Arc<Metrics>) -> io::Result<ThreadWriter> {
        let (sender, queue) = async_channel::unbounded();
        let (inbox, metrics, mut pages) = (Arc::clone(inbox), Arc::clone(metrics), Pages::new());
        let work = move |(batch, parts): (Batch, Vec<Part>)| {
            let written = parts.iter().try_for_each(|part| batch.write(part, &mut pages));
            let result = written.and_then(|()| batch.sync_if_wanted());
            inbox.send(batch.end(result, &metrics));
        };
        spawn("disk-log", queue, work).map(|()| ThreadWriter(sender))
    }

    pub(super) fn write(&self, batch: Batch, parts: Vec<Part>) {
        self.0.try_send((batch, parts)).expect(LIVES);
    }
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
