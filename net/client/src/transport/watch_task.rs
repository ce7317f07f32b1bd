//! The task that serves a client's watches over shared connections.
//!
//! The protocol cannot pause one watch of a connection. So when a watch's queue is full, the task *detaches* the watch,
//! and the watch subscribes again once the application has read the queue. A task with only one watch stops reading
//! instead. A listing cannot be resumed, so a watch that was detached during a listing gets a task of its own.

pub(crate) mod queue;
mod types;

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::io;
use std::sync::{Mutex, PoisonError};

use palisade_client_core::{self as core, Driven, SideLinks, WatchEvent, WatchFrom, WatchId, WatchNews};
use palisade_types::{Cursor, Explain, Selector, ShardId, Time};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, WeakUnboundedSender};

use crate::settings::config::ClientConfig;
use crate::system::clock;
use crate::system::random::random;
use crate::transport::diagnosis::Diagnosis;
use crate::transport::link::Dialer;
use crate::transport::links::{Links, Notice};
use queue::Writer;
pub use types::{WatchError, Watched};

const ORDERS_PER_TURN: usize = 256;

pub(crate) enum Order {
    Add(NewWatch),
    Remove(WatchId),
}

pub(crate) struct NewWatch {
    pub(crate) id: WatchId,
    pub(crate) shard: Option<ShardId>,
    pub(crate) selector: Selector,
    pub(crate) from: WatchFrom,
    /// A listing must not be older than this.
    pub(crate) floor: Option<Cursor>,
    pub(crate) queue: Writer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Any number of watches.
    Common,
    /// One watch, until the application has caught up with it.
    LongListing,
    /// One watch that reads a list from a random node, and fails if the nodes are at capacity.
    List,
}

/// The task that a client's new watches join. The task ends when its last watch is dropped.
#[derive(Default)]
pub(crate) struct CommonTask(Mutex<Option<WeakUnboundedSender<Order>>>);

impl CommonTask {
    pub(crate) fn get_or(&self, spawn: impl FnOnce() -> UnboundedSender<Order>) -> UnboundedSender<Order> {
        let mut task = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let running = task.as_ref().and_then(WeakUnboundedSender::upgrade).filter(|it| !it.is_closed());
        let orders = running.unwrap_or_else(spawn);
        *task = Some(orders.downgrade());
        orders
    }

    /// Keeps new watches off the connections that are open now.
    pub(crate) fn retire(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

pub(crate) struct Task {
    pub(crate) purpose: Purpose,
    pub(crate) config: ClientConfig,
    pub(crate) side_links: SideLinks,
    pub(crate) dialer: Dialer,
    pub(crate) diagnosis: Diagnosis,
}

impl Task {
    /// Keeps nothing while there is no watch, because the cluster could be replaced unnoticed during that time.
    pub(crate) async fn run(self, mut inbox: UnboundedReceiver<Order>) {
        while let Some(order) = inbox.recv().await {
            let Order::Add(first) = order else { continue };
            match self.connect() {
                Ok(connected) => connected.serve(first, &mut inbox).await,
                Err(error) => first.queue.fail(WatchError::System(error.to_string())),
            }
        }
    }

    fn connect(&self) -> io::Result<Connected<'_>> {
        let seed = u64::from_le_bytes(random()?);
        let mut watches = core::Watches::new(self.config.for_core(), seed).map_err(io::Error::other)?;
        watches.allow_side_links(self.side_links);
        if self.purpose != Purpose::List {
            watches.wait_for_capacity();
        }
        let links = Links::new(&self.config, self.dialer.clone(), self.diagnosis.clone())?;
        Ok(Connected { task: self, watches, links, queues: BTreeMap::new() })
    }
}

struct Connected<'a> {
    task: &'a Task,
    watches: core::Watches,
    links: Links,
    queues: BTreeMap<WatchId, Writer>,
}

impl Connected<'_> {
    /// Returns when no watch is left.
    async fn serve(mut self, first: NewWatch, inbox: &mut UnboundedReceiver<Order>) {
        let mut orders = vec![Order::Add(first)];
        let error = loop {
            let now = clock::now();
            orders.drain(..).for_each(|order| self.obey(order, now));
            if let Err(error) = self.deliver(now) {
                break error;
            }
            if self.queues.is_empty() {
                return;
            }
            // Renewals run on the same thread.
            tokio::task::yield_now().await;
            tokio::select! {
                received = self.receive() => if let Err(error) = received {
                    break WatchError::System(error.to_string());
                },
                count = inbox.recv_many(&mut orders, ORDERS_PER_TURN) => if count == 0 {
                    return;
                },
            }
        };
        self.queues.into_values().for_each(|queue| queue.fail(error.clone()));
    }

    fn obey(&mut self, order: Order, now: Time) {
        match order {
            Order::Add(NewWatch { id, shard, selector, from, floor, queue }) => {
                self.queues.insert(id, queue);
                self.watches.add_in(now, id, shard, selector, from, floor);
            }
            Order::Remove(id) => drop(self.remove(id, now)),
        }
    }

    fn remove(&mut self, id: WatchId, now: Time) -> Option<Writer> {
        self.watches.remove(now, id);
        self.queues.remove(&id)
    }

    async fn receive(&mut self) -> io::Result<()> {
        if let (1, Some(only)) = (self.queues.len(), self.queues.values().next()) {
            poll_fn(|context| only.poll_room(context)).await;
        }
        self.links.wait(&mut self.watches, Time::FAR, Time::FAR).await
    }

    /// Moves all received items into their queues. An error ends every watch.
    fn deliver(&mut self, now: Time) -> Result<(), WatchError> {
        let mut leaving = BTreeSet::new();
        loop {
            match self.links.poll(&mut self.watches, now) {
                Some(Notice::Event(event)) => leaving.extend(self.enqueue(event)),
                Some(Notice::Rejected(_, error)) => return Err(WatchError::Authentication(error)),
                Some(Notice::Mixed(mixture)) => return Err(WatchError::Config(mixture)),
                Some(Notice::Up(..)) => {}
                None if leaving.is_empty() => break,
                // Only now does each queue end with a complete revision, after which its watch can resume.
                None => {
                    let queues =
                        std::mem::take(&mut leaving).into_iter().filter_map(|id| self.remove(id, now));
                    queues.for_each(Writer::detach);
                }
            }
        }
        let Task { purpose, config, diagnosis, .. } = self.task;
        if let Some((shard, refusal)) = self.watches.take_delay() {
            diagnosis.note(Some(shard), refusal.explain());
        }
        let gives_up = *purpose == Purpose::List && self.links.limits_met > config.endpoints.len();
        if gives_up { Err(WatchError::Stopped) } else { Ok(()) }
    }

    /// Returns the event's watch if the watch must be detached.
    fn enqueue(&mut self, WatchEvent { id, news, actor }: WatchEvent) -> Option<WatchId> {
        let watched = match news {
            WatchNews::Item(item) => Watched::Item(item),
            WatchNews::Note(note) => Watched::Note(note),
            WatchNews::Broken => return None,
            WatchNews::Failed(error) => {
                self.queues.remove(&id)?.fail(match error {
                    core::WatchError::ClusterReset => WatchError::ClusterReset,
                    core::WatchError::Refused(refusal) => WatchError::Refused(refusal),
                });
                return None;
            }
        };
        let queue = self.queues.get(&id)?;
        let can_share_again = self.task.purpose == Purpose::LongListing && queue.is_caught_up();
        let is_full = queue.push((watched, actor));
        (can_share_again || (is_full && self.queues.len() > 1)).then_some(id)
    }
}
