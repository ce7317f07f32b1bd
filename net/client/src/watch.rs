//! Watches, which stream changes.
//!
//! Each watch has its own task, and a connection to some node of each shard that it covers. A short queue separates
//! these connections from the application. While the queue is full, the watch stops reading. The rest of the client is
//! not affected, because sessions are renewed over other connections.
//!
//! The server keeps a slow watch's position in the history. If the watch falls far behind, the server sends only the
//! newest change of each key, and eventually starts again with a new listing. The stream reports when this happens.

use std::sync::Arc;

use palisade_client_core::{self as core, WatchEvent, WatchFrom, WatchNews};
pub use palisade_client_core::{Listing, NoteItem, WatchItem};
use palisade_types::{Actor, Cursor, Refusal, Selector, ShardId, Time};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use crate::clock;
use crate::links::{Links, Notice};
use crate::random::random;
use crate::rejections::AuthenticationError;
use crate::shared::Shared;

/// Items that may wait for the application.
const QUEUE: usize = 256;

/// The reason why a watch has ended. Match on it to decide whether to watch again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WatchError {
    /// The cursor belongs to another cluster, or to this cluster before a restore. Your view of the state may no longer
    /// be valid, so start a new watch from the current state.
    #[error("the cluster was restored or replaced; hint: start a new watch without a cursor")]
    ClusterReset,
    /// The cluster has permanently rejected the watch.
    #[error(transparent)]
    Refused(Refusal),
    /// The watch's task has stopped, because its runtime has shut down or the operating system could not provide a
    /// timer.
    #[error("the watch has stopped")]
    Stopped,
    /// The nodes rejected this client's credentials, or this client rejected the nodes' certificates.
    #[error("authentication failed: {0}")]
    Authentication(AuthenticationError),
}

impl WatchError {
    /// Returns `true` if the client lacks a permission. See [`crate::CallError::is_not_allowed`].
    pub fn is_not_allowed(&self) -> bool {
        matches!(self, WatchError::Refused(refusal) if refusal.is_not_allowed())
    }

    /// Returns `true` if restarting the same watch cannot succeed. After a cluster reset, start a watch without a
    /// cursor.
    pub fn is_final(&self) -> bool {
        match self {
            WatchError::Refused(refusal) => refusal.is_final(),
            WatchError::ClusterReset | WatchError::Stopped | WatchError::Authentication(_) => true,
        }
    }
}

/// A builder that chooses where a watch starts. Created by [`crate::Client::watch`].
#[must_use = "this does nothing until `start` is called"]
pub struct WatchRequest {
    shared: Arc<Shared>,
    shard: Option<ShardId>,
    selector: Selector,
    from: WatchFrom,
    waits_for_capacity: bool,
}

impl WatchRequest {
    pub(crate) fn new(shared: Arc<Shared>, shard: Option<ShardId>, selector: Selector) -> WatchRequest {
        WatchRequest { shared, shard, selector, from: WatchFrom::Present, waits_for_capacity: true }
    }

    /// Makes the watch stop, instead of waiting, if the nodes are at capacity.
    pub(crate) fn unless_full(self) -> WatchRequest {
        WatchRequest { waits_for_capacity: false, ..self }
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

    /// Starts the watch on the current tokio runtime. This returns without waiting for the cluster.
    ///
    /// # Panics
    /// Panics if called outside a tokio runtime.
    pub fn start(self) -> Watch {
        let (items, queue) = mpsc::channel(QUEUE);
        let shared = Arc::clone(&self.shared);
        let task = tokio::spawn(run(self, items)).abort_handle();
        Watch { queue, task, over: None, actor: None, _shared: shared }
    }
}

/// A stream of changes ([`WatchItem`]), for keeping a local view up to date without polling.
///
/// If a connection breaks, the watch resumes on another node without gaps or duplicates. If that is not possible, the
/// watch lists the current state again and gives the reason. Dropping the watch stops it.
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
    queue: mpsc::Receiver<Result<(Watched, Option<Actor>), WatchError>>,
    task: AbortHandle,
    over: Option<WatchError>,
    actor: Option<Actor>,
    /// The client's task must live as long: the blocking front runs both on one thread.
    _shared: Arc<Shared>,
}

/// An item from [`Watch::next_with_notes`]. Match on it to maintain a view of keys and their notes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Watched {
    /// An item that [`Watch::next`] also yields. On a [`WatchItem::Listing`], discard the notes that you have stored
    /// too.
    Item(WatchItem),
    /// A note that exists, was written, or was removed.
    Note(NoteItem),
}

impl Watch {
    /// Waits for the next item. An idle watch yields a progress item about every five seconds. This method is cancel
    /// safe: dropping the future loses no items.
    ///
    /// # Errors
    /// Returns a [`WatchError`] when the watch has ended. Every later call returns the same error.
    pub async fn next(&mut self) -> Result<WatchItem, WatchError> {
        loop {
            match self.next_with_notes().await? {
                Watched::Item(item) => return Ok(item),
                // The server sends no marks while it sends notes, and a saved cursor must keep up.
                Watched::Note(NoteItem { cursor: Some(cursor), .. }) => {
                    self.actor = None;
                    return Ok(WatchItem::Progress { cursor });
                }
                Watched::Note(_) => {}
            }
        }
    }

    /// Waits for the next item, or for the next note of a selected key. Use it instead of [`Watch::next`] to follow a
    /// holder's progress.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Watch::next`].
    pub async fn next_with_notes(&mut self) -> Result<Watched, WatchError> {
        if let Some(error) = &self.over {
            return Err(error.clone());
        }
        let next = self.queue.recv().await.unwrap_or(Err(WatchError::Stopped));
        if let Err(error) = &next {
            self.over = Some(error.clone());
        }
        let (watched, actor) = next?;
        self.actor = actor;
        Ok(watched)
    }

    /// Returns the authenticated name of the session in the most recent row, change or note. Returns `None` if the
    /// session is anonymous, or if the node runs an older release.
    pub fn actor(&self) -> Option<&Actor> {
        self.actor.as_ref()
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The task of a watch. When it ends without a word, the watch has stopped.
async fn run(
    WatchRequest { shared, shard, selector, from, waits_for_capacity }: WatchRequest,
    items: mpsc::Sender<Result<(Watched, Option<Actor>), WatchError>>,
) -> Option<()> {
    let seed = u64::from_le_bytes(random().ok()?);
    let mut watch = core::Watch::new(shared.given.for_core(), selector, from, seed, clock::now()).ok()?;
    watch.allow_side_links(shared.side_links);
    shard.into_iter().for_each(|shard| watch.confine_to(shard));
    let mut links = Links::new(&shared.given, shared.dialer.clone(), shared.diagnosis.clone()).ok()?;
    let error = 'watching: loop {
        let now = clock::now();
        while let Some(notice) = links.poll(&mut watch, now) {
            let WatchEvent { news, actor, .. } = match notice {
                Notice::Event(event) => event,
                Notice::Rejected(_, error) => break 'watching WatchError::Authentication(error),
                Notice::Up(..) => continue,
            };
            let watched = match news {
                WatchNews::Item(item) => Watched::Item(item),
                WatchNews::Note(note) => Watched::Note(note),
                WatchNews::Broken => continue,
                WatchNews::Failed(core::WatchError::ClusterReset) => {
                    break 'watching WatchError::ClusterReset;
                }
                WatchNews::Failed(core::WatchError::Refused(why)) => {
                    break 'watching WatchError::Refused(why);
                }
            };
            // Nothing is read while the application does not read either.
            items.send(Ok((watched, actor))).await.ok()?;
        }
        if !waits_for_capacity && links.limits_met > shared.given.endpoints.len() {
            break WatchError::Stopped;
        }
        links.wait(&mut watch, Time::FAR, Time::FAR).await.ok()?;
    };
    drop(links);
    items.send(Err(error)).await.ok()
}
