//! Watches and election observers as blocking iterators.

use std::fmt;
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
            setters! { $request: fn after(cursor: Cursor); }

            /// Starts the stream on the client's background thread. This returns without waiting for the cluster.
            pub fn start(self) -> $stream {
                $stream { inner: self.inner.start(), thread: self.thread, is_over: false }
            }
        }

        $(#[$of_stream])*
        pub struct $stream {
            inner: crate::$stream,
            thread: Thread,
            is_over: bool,
        }

        impl fmt::Debug for $request {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.inner.fmt(f)
            }
        }

        impl fmt::Debug for $stream {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.inner.fmt(f)
            }
        }

        impl $stream {
            /// Waits until the stream is certain to reflect every later change.
            ///
            /// # Errors
            /// Fails for the same reasons as [`crate::Watch::started`].
            pub fn started(&mut self) -> Result<(), $error> {
                if self.thread.is_missing() {
                    return Err(WatchError::Stopped.into());
                }
                self.thread.block_on(self.inner.started())
            }

            /// Waits up to `time` for the next item, and returns `None` on timeout. Use it instead of iterating when
            /// the thread has other work.
            ///
            /// # Errors
            /// Returns an error when the stream has ended. Every later call fails too.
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
    /// A builder that chooses where a watch starts. Created by [`Client::watch`]. See [`crate::WatchRequest`].
    #[must_use = "this does nothing until `start` is called"]
    WatchRequest,
    /// An iterator over changes. It blocks for each item, and ends after the first error. See [`crate::Watch`].
    Watch, WatchItem, WatchError
}

stream! {
    /// A builder that chooses where an observer starts. Created by [`Client::observe`]. See [`crate::ObserveRequest`].
    #[must_use = "this does nothing until `start` is called"]
    ObserveRequest,
    /// An iterator over the leaders of an election. It blocks for each change, and ends after the first error. See
    /// [`crate::Observer`].
    Observer, Observed, ObserveError
}

impl WatchRequest {
    setters! { WatchRequest: fn from_now(); }
}

impl Watch {
    getters! { Watch: fn actor(&Self) -> Option<&Actor>; }

    /// Waits for the next item or note. Use it instead of iterating to follow a holder's progress.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::Watch::next_with_notes`].
    pub fn next_with_notes(&mut self) -> Result<Watched, WatchError> {
        if self.thread.is_missing() {
            return Err(WatchError::Stopped);
        }
        self.thread.block_on(self.inner.next_with_notes())
    }
}

impl ObserveRequest {
    setters! { ObserveRequest: fn every_change(); }
}

impl Observer {
    getters! { Observer: fn cursor(&Self) -> Option<&Cursor>; }
}

impl Client {
    builders! { Client: fn watch(&Self, selector: Selector) -> WatchRequest; }

    /// Prepares an [`Observer`]. Use it to follow an election's leader without campaigning.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::Client::observe`].
    pub fn observe(&self, election: &str) -> Result<ObserveRequest, NameError> {
        Ok(ObserveRequest { inner: self.inner.observe(election)?, thread: self.thread.clone() })
    }
}
