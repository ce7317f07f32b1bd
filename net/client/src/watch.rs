//! Watches: streams of what changes.
//!
//! A watch has a task of its own, and a connection to any node of each of its shards. Between them and the application
//! lies a short queue; while that is full no connection is read, and nothing else of the client is held up: sessions
//! are renewed over other connections. The server then keeps its place in the history, leaves out all but the newest
//! change of each key when it is far behind, and in the end begins anew; the stream says so.

use std::sync::Arc;

use palisade_client_core::{self as core, WatchEvent, WatchFrom, WatchNews};
pub use palisade_client_core::{Listing, NoteItem, WatchItem};
use palisade_types::{Actor, Cursor, Refusal, Selector, ShardId, Time};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use crate::client::Shared;
use crate::clock;
use crate::driver::random;
use crate::links::{Links, Notice};
use crate::rejections::AuthenticationError;

/// Items that may wait for the application.
const QUEUE: usize = 256;

/// Why a watch is over. Match on it to decide whether to watch again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WatchError {
    /// The cursor belongs to another cluster, or to this one before it was restored from a backup. What
    /// was known may not hold there: watch anew from the present state.
    #[error("the cluster is another one, or was restored: watch anew from the present state")]
    ClusterReset,
    /// The cluster refuses for good.
    #[error(transparent)]
    Refused(Refusal),
    /// The watch's task no longer runs: its runtime has shut down, or the system gives no timer.
    #[error("the watch has stopped")]
    Stopped,
    /// The nodes refuse this client's credentials, or it refuses theirs.
    #[error("authentication failed: {0}")]
    Authentication(AuthenticationError),
}

impl WatchError {
    /// As [`crate::CallError::is_not_allowed`].
    pub fn is_not_allowed(&self) -> bool {
        matches!(self, WatchError::Refused(refusal) if refusal.is_not_allowed())
    }

    /// Whether restarting the same watch is pointless. After a cluster reset, start one without a cursor.
    pub fn is_final(&self) -> bool {
        match self {
            WatchError::Refused(refusal) => refusal.is_final(),
            WatchError::ClusterReset | WatchError::Stopped | WatchError::Authentication(_) => true,
        }
    }
}

/// Chooses where a watch starts. Made by [`crate::Client::watch`].
#[must_use = "nothing is watched before `start` is called"]
pub struct WatchRequest {
    shared: Arc<Shared>,
    shard: Option<ShardId>,
    selector: Selector,
    from: WatchFrom,
}

impl WatchRequest {
    pub(crate) fn new(shared: Arc<Shared>, shard: Option<ShardId>, selector: Selector) -> WatchRequest {
        WatchRequest { shared, shard, selector, from: WatchFrom::Present }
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

    /// Begins the watch, on the current tokio runtime. It does not wait for the cluster.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn start(self) -> Watch {
        let (items, queue) = mpsc::channel(QUEUE);
        let shared = Arc::clone(&self.shared);
        let task = tokio::spawn(run(self, items)).abort_handle();
        Watch { queue, task, over: None, actor: None, _shared: shared }
    }
}

/// A stream of changes ([`WatchItem`]), for keeping a local view current without polling.
///
/// When its connection breaks, it resumes at another node with no gap or repetition. If it cannot, it lists
/// the current state again and says why. Dropping it ends it.
///
/// Over several shards it is one stream with one cursor, but order and revisions hold only within a shard.
///
/// ```no_run
/// # async fn example(client: palisade_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// use palisade_client::{Selector, WatchItem};
///
/// let mut watch = client.watch(Selector::prefix("jobs/")?).start();
/// loop {
///     match watch.next().await? {
///         WatchItem::Row(event) | WatchItem::Change { event, .. } => println!("{event:?}"),
///         WatchItem::Listing(why) => println!("from the beginning: {why:?}"),
///         WatchItem::Listed { cursor } => println!("all is known, up to {cursor}"),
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

/// What [`Watch::next_with_notes`] yields. Match on it to keep a view of keys and their notes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Watched {
    /// What [`Watch::next`] yields too. A [`WatchItem::Listing`] also voids the notes that were known.
    Item(WatchItem),
    /// A note that exists, was written, or was removed.
    Note(NoteItem),
}

impl Watch {
    /// Waits for the next item. An idle watch yields a progress mark about every five seconds. Dropping the
    /// future loses nothing.
    ///
    /// # Errors
    /// [`WatchError`]. Every later call returns the same error.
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

    /// Like [`Watch::next`], but also yields the notes of the selected keys. Use it to follow a holder's progress.
    ///
    /// # Errors
    /// As [`Watch::next`].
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

    /// The proved name of the session in the row, change or note that was returned last. An anonymous session has none,
    /// and a node of an older release sends none.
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
    WatchRequest { shared, shard, selector, from }: WatchRequest,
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
        links.wait(&mut watch, Time::FAR, Time::FAR).await.ok()?;
    };
    drop(links);
    items.send(Err(error)).await.ok()
}
