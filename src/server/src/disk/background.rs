//! The threads that move snapshots and free deleted files, each at the [`Pace`] of bulk I/O.

use std::fs::File;
use std::io;
use std::sync::Arc;

use async_channel::Sender;
use palisade_os::bulk::{LogTraffic, Pace};

use super::sys::Pages;
use super::threads::{LIVES, spawn};

/// So many deleted files may wait to be freed. Each of them takes a descriptor.
const DELETED_MAX: usize = 8;

type Job = Box<dyn FnOnce(&mut Pace, &mut Pages) + Send>;

/// A thread that runs jobs in order, and lends them its pace and its buffer.
pub(super) struct Lane(Sender<Job>);

impl Lane {
    pub(super) fn start(name: &str, log: &Arc<LogTraffic>) -> io::Result<Lane> {
        let (sender, queue) = async_channel::unbounded::<Job>();
        let (mut pace, mut pages) = (Pace::beside(log), Pages::new());
        spawn(name, queue, move |job| job(&mut pace, &mut pages)).map(|()| Lane(sender))
    }

    pub(super) fn run(&self, job: impl FnOnce(&mut Pace, &mut Pages) + Send + 'static) {
        self.0.try_send(Box::new(job)).expect(LIVES);
    }

    /// Frees the space of a deleted file. If too many files wait, closing this file frees its space immediately.
    pub(super) fn free(&self, file: File) {
        if self.0.len() < DELETED_MAX {
            self.run(|pace, _| pace.free(file));
        }
    }
}
