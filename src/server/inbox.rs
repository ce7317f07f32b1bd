//! Events that wait for the next turn of a core's loop: finished disk operations and messages of other threads.
//! An eventfd in the core's epoll set ends its sleep at once.
//!
//! Writes on the ring finish on the core's own thread, but wait here too: they are reaped during the sleep, and the
//! shard must not see them before the turn has read its clocks.

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::sync::{Mutex, MutexGuard, PoisonError};

use palisade_types::NodeId;
use palisade_types::reply::{HostStatus, NodeStatus};
use palisade_wal::{DiskResult, OpId};
use rustix::event::{EventfdFlags, eventfd};

use super::tls::Finished;

/// For whom a disk operation was done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    /// The shard's log.
    Shard,
    /// The BOOT record.
    Boot,
}

/// The end of a disk operation.
#[derive(Debug)]
pub(crate) struct Done {
    pub(crate) owner: Owner,
    pub(crate) id: OpId,
    pub(crate) result: DiskResult,
}

/// What happened.
#[derive(Debug)]
pub(crate) enum Event {
    /// A disk operation ended.
    Disk(Done),
    /// The administration asks how the node is.
    Status(tokio::sync::oneshot::Sender<Report>),
    /// The name of a peer was looked up.
    Resolved {
        /// Whose.
        node: NodeId,
        /// Its addresses, or why there are none.
        result: Result<Vec<SocketAddr>, String>,
    },
    /// Connections come back from their handshakes.
    Handshakes(Vec<Finished>),
    /// A token or an authority may have been taken out.
    Withdrawn,
    /// The node is to end.
    Stop,
}

/// How a node is, for the administration.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    /// What it says of itself.
    pub(crate) status: NodeStatus,
    pub(crate) host: HostStatus,
    /// Members it has not met; empty once the cluster is formed.
    pub(crate) missing: Vec<NodeId>,
    /// The cluster is formed.
    pub(crate) formed: bool,
    /// It leads and has applied an entry of its own term.
    pub(crate) serving: bool,
    /// Peers with a working connection from here.
    pub(crate) linked: Vec<NodeId>,
}

/// The inbox of one core.
#[derive(Debug)]
pub(crate) struct Inbox {
    events: Mutex<Vec<Event>>,
    /// Watched edge-triggered and never read: every write is an edge, and the count has 64 bits.
    bell: OwnedFd,
}

impl Inbox {
    pub(crate) fn new() -> io::Result<Inbox> {
        let bell = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        Ok(Inbox { events: Mutex::default(), bell })
    }

    fn events(&self) -> MutexGuard<'_, Vec<Event>> {
        self.events.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Puts an event in and wakes the core.
    pub(crate) fn send(&self, event: Event) {
        // The core does not sleep while anything is in, so only the first event has to wake it.
        if self.put(event) == 1 {
            // Only a count that overflows could be refused.
            let _ = rustix::io::write(&self.bell, &1_u64.to_ne_bytes());
        }
    }

    /// Puts an event in from the core's own thread. Returns how many are in.
    pub(crate) fn put(&self, event: Event) -> usize {
        let mut events = self.events();
        events.push(event);
        events.len()
    }

    /// Takes all that is in.
    pub(crate) fn take(&self) -> Vec<Event> {
        std::mem::take(&mut *self.events())
    }

    pub(crate) fn len(&self) -> usize {
        self.events().len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl AsRawFd for Inbox {
    fn as_raw_fd(&self) -> RawFd {
        self.bell.as_raw_fd()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::server::sys::{self, Epoll};

    #[test]
    fn every_first_event_ends_a_sleep_and_an_empty_inbox_ends_none() {
        let (inbox, set) = (Inbox::new().unwrap(), Epoll::new().unwrap());
        set.add(&inbox, sys::READ | sys::EDGE, 0).unwrap();
        let wakes = || set.wait(&mut [sys::NO_EVENT], Duration::ZERO).unwrap();
        for count in 1..4 {
            assert_eq!(wakes(), 0);
            (0..count).for_each(|_| inbox.send(Event::Stop));
            assert_eq!((wakes(), inbox.take().len()), (1, count));
        }
    }
}
