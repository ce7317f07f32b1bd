//! The blocking front of what goes on by itself, watches and observers: to be iterated over.

use std::time::Duration;

use palisade_types::{Actor, Cursor, NameError};

use super::{Client, Thread};
use crate::{ObserveError, Observed, Selector, WatchError, WatchItem, Watched};

/// A request and the stream that it begins, of the same names as the async ones.
macro_rules! stream {
    ($(#[$of_request:meta])* $request:ident, $(#[$of_stream:meta])* $stream:ident, $item:ty, $error:ty) => {
        $(#[$of_request])*
        pub struct $request {
            inner: crate::$request,
            thread: Thread,
        }

        impl $request {
            /// Resumes after a saved cursor instead of starting with the current state. Use it to continue after a
            /// restart.
            pub fn after(self, cursor: Cursor) -> $request {
                $request { inner: self.inner.after(cursor), ..self }
            }

            /// Starts the stream on the client's thread. It does not wait for the cluster.
            pub fn start(self) -> $stream {
                let inside = self.thread.enter();
                let inner = self.inner.start();
                drop(inside);
                $stream { inner, thread: self.thread, is_over: false }
            }
        }

        $(#[$of_stream])*
        pub struct $stream {
            inner: crate::$stream,
            thread: Thread,
            is_over: bool,
        }

        impl $stream {
            /// Waits up to `time` for the next item; `None` on timeout. Use it instead of iterating when the
            /// thread has other work.
            ///
            /// # Errors
            /// When the stream has ended. Every later call fails too.
            pub fn next_within(&mut self, time: Duration) -> Result<Option<$item>, $error> {
                if self.thread.is_missing() {
                    return Err(WatchError::Stopped.into());
                }
                let next = self.thread.block_on(async { tokio::time::timeout(time, self.inner.next()).await });
                next.map_or(Ok(None), |told| told.map(Some))
            }
        }

        impl Iterator for $stream {
            type Item = Result<$item, $error>;

            fn next(&mut self) -> Option<Self::Item> {
                if self.is_over {
                    return None;
                }
                let next = match self.thread.is_missing() {
                    true => Err(WatchError::Stopped.into()),
                    false => self.thread.block_on(self.inner.next()),
                };
                self.is_over = next.is_err();
                Some(next)
            }
        }
    };
}

stream! {
    /// Chooses where a watch starts. Made by [`Client::watch`]; see [`crate::WatchRequest`].
    #[must_use = "nothing is watched before `start` is called"]
    WatchRequest,
    /// A stream of what changes: see [`crate::Watch`]. The iteration waits for each item, and ends after the first
    /// error.
    Watch, WatchItem, WatchError
}

stream! {
    /// Chooses where an observer starts. Made by [`Client::observe`]; see [`crate::ObserveRequest`].
    #[must_use = "nothing is observed before `start` is called"]
    ObserveRequest,
    /// A stream of who leads an election: see [`crate::Observer`]. The iteration waits for each change, and ends
    /// after the first error.
    Observer, Observed, ObserveError
}

impl WatchRequest {
    /// Skips the listing of the current state. Use it when only future changes matter.
    pub fn from_now(self) -> WatchRequest {
        WatchRequest { inner: self.inner.from_now(), ..self }
    }
}

impl Watch {
    /// The proved name of the session in the item that was returned last. See [`crate::Watch::actor`].
    pub fn actor(&self) -> Option<&Actor> {
        self.inner.actor()
    }

    /// Waits for the next item or note. Use it instead of iterating to follow a holder's progress.
    ///
    /// # Errors
    /// As [`crate::Watch::next_with_notes`].
    pub fn next_with_notes(&mut self) -> Result<Watched, WatchError> {
        if self.thread.is_missing() {
            return Err(WatchError::Stopped);
        }
        self.thread.block_on(self.inner.next_with_notes())
    }
}

impl Observer {
    /// The position to save for [`ObserveRequest::after`]. See [`crate::Observer::cursor`].
    pub fn cursor(&self) -> Option<&Cursor> {
        self.inner.cursor()
    }
}

impl Client {
    /// Prepares a [`Watch`] of keys or sessions. Use it to react to changes without polling.
    pub fn watch(&self, selector: Selector) -> WatchRequest {
        WatchRequest { inner: self.inner.watch(selector), thread: self.thread.clone() }
    }

    /// Prepares an [`Observer`]. Use it to follow an election's leader without campaigning.
    ///
    /// # Errors
    /// As [`crate::Client::observe`].
    pub fn observe(&self, election: &str) -> Result<ObserveRequest, NameError> {
        Ok(ObserveRequest { inner: self.inner.observe(election)?, thread: self.thread.clone() })
    }
}
