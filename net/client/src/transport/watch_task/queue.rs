//! The items that a watch's task has received and the application has not yet read.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use palisade_client_core::{Listing, NoteItem, WatchItem};
use palisade_types::{Actor, Cursor};

use super::types::{WatchError, Watched};

/// A queue is full at this size. It can exceed the size by what its task receives in one turn.
const FULL_BYTES: usize = 1 << 20;
/// An empty queue keeps memory for at most this many items.
const IDLE_ITEMS: usize = 16;

pub(crate) type Entry = (Watched, Option<Actor>);

/// What the reader must do after the last item of a queue.
#[derive(Clone, Debug)]
pub(crate) enum End {
    /// Subscribe again after the last cursor.
    Resume,
    /// List again for this reason, on connections that can wait for the reader.
    Relist(Listing),
    Fail(WatchError),
}

#[derive(Default)]
struct State {
    entries: VecDeque<Entry>,
    bytes: usize,
    /// The newest item belongs to an unfinished listing.
    is_listing: bool,
    /// An item with a cursor has arrived, so every shard has a starting point.
    has_cursor: bool,
    end: Option<End>,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

/// The task's side of a queue.
pub(crate) struct Writer(Arc<Mutex<State>>);

/// The application's side of a queue.
pub(crate) struct Reader(Arc<Mutex<State>>);

pub(crate) fn new() -> (Writer, Reader) {
    let state = Arc::default();
    (Writer(Arc::clone(&state)), Reader(state))
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn cursor_of(watched: &Watched) -> Option<&Cursor> {
    match watched {
        Watched::Item(WatchItem::Listed { cursor } | WatchItem::Progress { cursor }) => Some(cursor),
        Watched::Item(WatchItem::Change { cursor, .. }) | Watched::Note(NoteItem { cursor, .. }) => {
            cursor.as_ref()
        }
        Watched::Item(WatchItem::Listing(_) | WatchItem::Row(_)) => None,
    }
}

/// Estimates the memory of an entry.
fn size((watched, _): &Entry) -> usize {
    let content = match watched {
        Watched::Item(WatchItem::Row(event) | WatchItem::Change { event, .. }) => event.size_max(),
        Watched::Note(NoteItem { event, .. }) => event.key.len() + event.note.value.len(),
        Watched::Item(_) => 0,
    };
    size_of::<Entry>() + content
}

impl Writer {
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = lock(&self.0);
        let (result, reader) = (change(&mut state), state.reader.take());
        drop(state);
        reader.into_iter().for_each(Waker::wake);
        result
    }

    /// Appends an entry, and returns whether the queue is full.
    pub(super) fn push(&self, entry: Entry) -> bool {
        let is_progress = |entry: &Entry| matches!(entry.0, Watched::Item(WatchItem::Progress { .. }));
        self.change(|state| {
            match entry.0 {
                Watched::Item(WatchItem::Listing(_)) => state.is_listing = true,
                Watched::Item(WatchItem::Listed { .. }) => state.is_listing = false,
                _ => {}
            }
            state.has_cursor |= cursor_of(&entry.0).is_some();
            match state.entries.back_mut() {
                // An idle watch that nobody reads must not grow.
                Some(last) if is_progress(last) && is_progress(&entry) => *last = entry,
                _ => {
                    state.bytes += size(&entry);
                    state.entries.push_back(entry);
                }
            }
            state.bytes >= FULL_BYTES
        })
    }

    /// Whether the reader has read a complete state and everything after it.
    pub(super) fn is_caught_up(&self) -> bool {
        let state = lock(&self.0);
        state.entries.is_empty() && state.has_cursor && !state.is_listing
    }

    pub(super) fn poll_room(&self, context: &Context<'_>) -> Poll<()> {
        let mut state = lock(&self.0);
        if state.bytes < FULL_BYTES {
            return Poll::Ready(());
        }
        state.writer = Some(context.waker().clone());
        Poll::Pending
    }

    /// Tells the reader to subscribe again when it has read the queue.
    pub(super) fn detach(self) {
        self.change(|state| {
            state.end =
                Some(if state.is_listing { End::Relist(state.discard_listing()) } else { End::Resume });
        });
    }

    pub(crate) fn fail(self, error: WatchError) {
        self.change(|state| state.end = Some(End::Fail(error)));
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.change(|state| _ = state.end.get_or_insert(End::Fail(WatchError::Stopped)));
    }
}

impl State {
    /// Removes the unread part of an unfinished listing, and returns the reason to give for the next listing.
    fn discard_listing(&mut self) -> Listing {
        let mut why = Listing::Interrupted;
        while let Some(entry) = self.entries.pop_back() {
            self.bytes -= size(&entry);
            if let Watched::Item(WatchItem::Listing(unread)) = entry.0 {
                why = unread;
                break;
            }
        }
        self.entries.shrink_to_fit();
        why
    }
}

impl Reader {
    pub(crate) fn is_full(&self) -> bool {
        lock(&self.0).bytes >= FULL_BYTES
    }

    pub(crate) fn poll_next(&self, context: &Context<'_>) -> Poll<Result<Entry, End>> {
        let mut state = lock(&self.0);
        let Some(entry) = state.entries.pop_front() else {
            state.entries.shrink_to(IDLE_ITEMS);
            state.reader = Some(context.waker().clone());
            return state.end.clone().map_or(Poll::Pending, |end| Poll::Ready(Err(end)));
        };
        state.bytes -= size(&entry);
        // Waking the task for each item would cost a thread switch for each item.
        if state.bytes < FULL_BYTES / 2
            && let Some(writer) = state.writer.take()
        {
            writer.wake();
        }
        Poll::Ready(Ok(entry))
    }

    /// Ready when the watch will reflect every later change. A long listing cannot end before it is read.
    pub(crate) fn poll_started(&self, context: &Context<'_>) -> Poll<Result<(), WatchError>> {
        let mut state = lock(&self.0);
        match &state.end {
            Some(End::Fail(error)) => Poll::Ready(Err(error.clone())),
            Some(End::Resume | End::Relist(_)) => Poll::Ready(Ok(())),
            None if state.has_cursor || (state.is_listing && state.bytes >= FULL_BYTES / 2) => {
                Poll::Ready(Ok(()))
            }
            None => {
                state.reader = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }
}
