//! Watches, which stream changes. This is the application's side, and `watch_task.rs` has the connections.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FusedStream, Stream};
pub use palisade_client_core::{Listing, NoteItem, WatchItem};
use palisade_client_core::{WatchFrom, WatchId};
use palisade_types::{Actor, Cursor, Selector, ShardId};
use tokio::sync::mpsc;

use crate::errors::error::CallError;
use crate::sessions::shared::Shared;
use crate::transport::watch_task::queue::{self, End};
use crate::transport::watch_task::{NewWatch, Order, Purpose, Task};
pub use crate::transport::watch_task::{WatchError, Watched};

/// A builder that chooses where a watch starts. Created by [`crate::Client::watch`].
#[must_use = "this does nothing until `start` is called"]
pub struct WatchRequest {
    shared: Arc<Shared>,
    shard: Option<ShardId>,
    selector: Selector,
    from: WatchFrom,
    purpose: Purpose,
}

impl WatchRequest {
    pub(crate) fn new(shared: Arc<Shared>, shard: Option<ShardId>, selector: Selector) -> WatchRequest {
        WatchRequest { shared, shard, selector, from: WatchFrom::Present, purpose: Purpose::Common }
    }

    /// Makes the watch stop, instead of waiting, if the nodes are at capacity.
    pub(crate) fn unless_full(self) -> WatchRequest {
        WatchRequest { purpose: Purpose::List, ..self }
    }

    /// Skips the listing of the current state. Use it when only future changes matter.
    pub fn from_now(self) -> WatchRequest {
        WatchRequest { from: WatchFrom::Now, ..self }
    }

    /// Resumes after a cursor saved from a [`WatchItem`] instead of listing the current state. Use it to continue
    /// after a restart.
    pub fn after(self, cursor: Cursor) -> WatchRequest {
        WatchRequest { from: WatchFrom::Cursor(cursor), ..self }
    }

    /// Starts the watch, and returns without waiting for the cluster. Write `start().await?` to also wait until the
    /// watch has [started](Watch::started).
    pub fn start(self) -> Watch {
        let subscription = self.subscribe(self.purpose, self.from.clone(), None);
        let cursor = match &self.from {
            WatchFrom::Cursor(cursor) if !cursor.revisions.is_empty() => Some(cursor.clone()),
            _ => None,
        };
        Watch { request: self, subscription, cursor, relisting: None, actor: None, is_terminated: false }
    }

    fn subscribe(&self, purpose: Purpose, from: WatchFrom, floor: Option<Cursor>) -> Subscription {
        static IDS: AtomicU64 = AtomicU64::new(1);
        let (shared, is_forked) = (&self.shared, self.shared.runtime.is_missing());
        let spawn = || {
            let (orders, inbox) = mpsc::unbounded_channel();
            let task = Task {
                purpose,
                config: shared.given.clone(),
                side_links: shared.side_links,
                dialer: shared.dialer.clone(),
                diagnosis: shared.diagnosis.clone(),
            };
            if !is_forked {
                shared.runtime.spawn(task.run(inbox));
            }
            orders
        };
        let task =
            if purpose == Purpose::Common && !is_forked { shared.watches.get_or(spawn) } else { spawn() };
        let (id, (queue, reader)) = (WatchId(IDS.fetch_add(1, Ordering::Relaxed)), queue::new());
        if let Err(why) = shared.check_fixtures() {
            queue.fail(WatchError::Config(why));
        } else {
            let watch =
                NewWatch { id, shard: self.shard, selector: self.selector.clone(), from, floor, queue };
            // If the task is gone, the dropped queue tells the reader.
            let _ = task.send(Order::Add(watch));
        }
        Subscription { id, task, queue: reader }
    }
}

impl fmt::Debug for WatchRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WatchRequest")
            .field("selector", &self.selector)
            .field("from", &self.from)
            .finish_non_exhaustive()
    }
}

/// A watch's membership in a task.
struct Subscription {
    id: WatchId,
    task: mpsc::UnboundedSender<Order>,
    queue: queue::Reader,
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let _ = self.task.send(Order::Remove(self.id));
    }
}

/// A stream of changes ([`WatchItem`]), for keeping a local view up to date without polling.
///
/// If a connection breaks, the watch resumes on another node without gaps or duplicates. If that is not possible, the
/// watch lists the current state again and gives the reason. Dropping the watch stops it.
///
/// The watches of a client share connections. A watch that you read slowly buffers about 1 MiB, and delays no other
/// watch. As a [`Stream`], a watch ends after its first error.
///
/// A watch over several shards is one stream with one cursor, but order and revisions are meaningful only within a
/// shard.
///
/// A write of several keys arrives as several changes with the same revision. To keep a view that never shows part of
/// a write, apply a change only when an item's cursor has reached the change's revision in the key's shard.
///
/// ```no_run
/// # async fn example(client: palisade_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// use palisade_client::{Selector, WatchItem};
///
/// let mut watch = client.watch(Selector::prefix("jobs/")?).start();
/// loop {
///     match watch.next().await? {
///         WatchItem::Row(event) | WatchItem::Change { event, .. } => println!("{event:?}"),
///         WatchItem::Listing(why) => println!("a new listing starts: {why:?}"),
///         WatchItem::Listed { cursor } => println!("the listing is complete at {cursor}"),
///         WatchItem::Progress { .. } => {}
///     }
/// }
/// # }
/// ```
pub struct Watch {
    request: WatchRequest,
    subscription: Subscription,
    /// The newest cursor that the application knows.
    cursor: Option<Cursor>,
    /// The reason for the next listing, if the application has not asked for that listing.
    relisting: Option<Listing>,
    actor: Option<Actor>,
    /// The `Stream` has yielded an error.
    is_terminated: bool,
}

impl Watch {
    /// Waits until the watch is certain to reflect every later change. Call it before a write that the watch must not
    /// miss. This method consumes no items, and is cancel safe.
    ///
    /// # Errors
    /// Returns [`WatchError::Unavailable`] with the cause after [`crate::ClientConfig::call_timeout`]. The watch then
    /// keeps trying. Also fails for the same reasons as [`Watch::next`].
    pub async fn started(&mut self) -> Result<(), WatchError> {
        let started = poll_fn(|context| self.subscription.queue.poll_started(context).map(Ok));
        self.request.shared.limit(Duration::MAX, started).await.map_err(|error| match error {
            CallError::Unavailable { waited, last } => WatchError::Unavailable { waited, last },
            CallError::Authentication(error) => WatchError::Authentication(error),
            CallError::Config(why) => WatchError::Config(why),
            _ => WatchError::Stopped,
        })?
    }

    /// Waits for the next item. An idle watch yields a progress item about every five seconds. This method is cancel
    /// safe: dropping the future loses no items.
    ///
    /// # Errors
    /// Returns a [`WatchError`] when the watch has ended. Every later call returns the same error.
    pub async fn next(&mut self) -> Result<WatchItem, WatchError> {
        poll_fn(|context| self.poll_item(context)).await
    }

    /// Waits for the next item, or for the next note of a selected key. Use it instead of [`Watch::next`] to follow a
    /// holder's progress.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Watch::next`].
    pub async fn next_with_notes(&mut self) -> Result<Watched, WatchError> {
        poll_fn(|context| self.poll_watched(context)).await
    }

    /// Returns the authenticated name of the session in the most recent row, change or note. Returns `None` if the
    /// session is anonymous.
    pub fn actor(&self) -> Option<&Actor> {
        self.actor.as_ref()
    }

    pub(crate) fn poll_item(&mut self, context: &mut Context<'_>) -> Poll<Result<WatchItem, WatchError>> {
        loop {
            match ready!(self.poll_watched(context))? {
                Watched::Item(item) => return Poll::Ready(Ok(item)),
                // The server sends no progress while it sends notes, and a saved cursor must keep up.
                Watched::Note(NoteItem { cursor: Some(cursor), .. }) => {
                    self.actor = None;
                    return Poll::Ready(Ok(WatchItem::Progress { cursor }));
                }
                Watched::Note(_) => {}
            }
        }
    }

    fn poll_watched(&mut self, context: &mut Context<'_>) -> Poll<Result<Watched, WatchError>> {
        // A watch that always has an item must not starve the caller's other tasks.
        let budget = ready!(tokio::task::coop::poll_proceed(context));
        let (mut watched, actor) = loop {
            match ready!(self.subscription.queue.poll_next(context)) {
                Ok(entry) => break entry,
                Err(End::Resume) => self.resume(),
                Err(End::Relist(why)) => self.relist(why, Purpose::LongListing),
                Err(End::Fail(error)) => return Poll::Ready(Err(error)),
            }
        };
        budget.made_progress();
        self.actor = actor;
        if let Watched::Item(WatchItem::Listing(why)) = &mut watched {
            *why = self.relisting.take().unwrap_or(*why);
        } else if let Some(cursor) = queue::cursor_of(&watched) {
            self.cursor = Some(cursor.clone());
        }
        Poll::Ready(Ok(watched))
    }

    /// Lists the current state again if the queue is full, because newer changes are then waiting outside it.
    pub(crate) fn skip_backlog(&mut self) {
        if self.subscription.queue.is_full() {
            self.relist(Listing::Lagged, Purpose::Common);
        }
    }

    fn resume(&mut self) {
        // A watch from now has no cursor until every shard has answered.
        let Some(cursor) = self.cursor.clone() else {
            return self.relist(Listing::Lagged, Purpose::LongListing);
        };
        self.subscription = self.request.subscribe(Purpose::Common, WatchFrom::Cursor(cursor), None);
    }

    fn relist(&mut self, why: Listing, purpose: Purpose) {
        self.relisting = Some(why);
        self.subscription = self.request.subscribe(purpose, WatchFrom::Present, self.cursor.clone());
    }
}

impl Stream for Watch {
    type Item = Result<WatchItem, WatchError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.is_terminated {
            return Poll::Ready(None);
        }
        let next = ready!(self.poll_item(context));
        self.is_terminated = next.is_err();
        Poll::Ready(Some(next))
    }
}

impl FusedStream for Watch {
    fn is_terminated(&self) -> bool {
        self.is_terminated
    }
}

/// Waits for [`Watch::started`], and returns the watch.
impl IntoFuture for Watch {
    type Output = Result<Watch, WatchError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(mut self) -> Self::IntoFuture {
        Box::pin(async move { self.started().await.map(|()| self) })
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch")
            .field("selector", &self.request.selector)
            .field("cursor", &self.cursor)
            .finish_non_exhaustive()
    }
}
