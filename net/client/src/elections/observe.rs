//! Election observers. An observer watches one key and reports its leader and the leader's value.

use std::fmt;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use futures_util::stream::{FusedStream, Stream};
use palisade_client_core as core;
pub use palisade_client_core::{NotAnElection, Observed};
use palisade_types::{Cursor, Diagnostic, Explain, NameError, Selector};
use tokio::task::coop::unconstrained;

use crate::cluster::client::Client;
use crate::watch::{Watch, WatchError, WatchRequest};

/// The reason why an observer's stream has ended. Match on it to decide whether to observe again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ObserveError {
    /// The underlying watch has ended.
    #[error(transparent)]
    Watch(#[from] WatchError),
    /// The key is held as a lock, so it is not an election.
    #[error(transparent)]
    NotAnElection(#[from] NotAnElection),
}

impl Explain for ObserveError {
    fn explain(&self) -> Diagnostic {
        match self {
            Self::Watch(error) => error.explain(),
            Self::NotAnElection(error) => error.to_string().into(),
        }
    }
}

impl ObserveError {
    /// Returns `true` if the client lacks a permission. See [`crate::CallError::is_not_allowed`].
    pub fn is_not_allowed(&self) -> bool {
        matches!(self, ObserveError::Watch(error) if error.is_not_allowed())
    }

    /// Returns `true` if restarting the same observer cannot succeed. See [`WatchError::is_final`].
    pub fn is_final(&self) -> bool {
        match self {
            ObserveError::Watch(error) => error.is_final(),
            ObserveError::NotAnElection(_) => true,
        }
    }
}

impl Client {
    /// Prepares an [`Observer`]. Use it to follow an election's leader without campaigning.
    ///
    /// # Errors
    /// Returns a [`NameError`] if `election` is not a valid name.
    pub fn observe(&self, election: &str) -> Result<ObserveRequest, NameError> {
        Ok(ObserveRequest { watch: self.watch(Selector::key(election)?), skips_changes: true })
    }
}

/// A builder that chooses where an observer starts. Created by [`Client::observe`].
#[must_use = "this does nothing until `start` is called"]
#[derive(Debug)]
pub struct ObserveRequest {
    watch: WatchRequest,
    skips_changes: bool,
}

impl ObserveRequest {
    /// Reports every change in order, even to a slow reader. Use it to record the history of an election.
    pub fn every_change(self) -> ObserveRequest {
        ObserveRequest { skips_changes: false, ..self }
    }

    /// Reports [every change](ObserveRequest::every_change) after a saved [`Observer::cursor`], instead of starting
    /// with the current state. Use it to continue after a restart.
    pub fn after(self, cursor: Cursor) -> ObserveRequest {
        ObserveRequest { watch: self.watch.after(cursor), skips_changes: false }
    }

    /// Starts the observer, and returns without waiting for the cluster. Write `start().await?` to also wait until the
    /// observer has [started](Observer::started).
    pub fn start(self) -> Observer {
        let ObserveRequest { watch, skips_changes } = self;
        Observer {
            watch: watch.start(),
            skips_changes,
            seen: core::Observer::new(),
            over: None,
            is_terminated: false,
        }
    }
}

/// A stream of an election's leaders, for clients that need to know where to send work.
///
/// The stream yields the current leader or vacancy, and then each new state, with the leader's fence and value. If you
/// read more slowly than the election changes, you get the newest state, unless you have asked for
/// [every change](ObserveRequest::every_change).
///
/// The election is vacant until the next candidate has accepted its turn. Like a [`Watch`], an observer
/// reconnects automatically, and reports when changes were skipped or may have been missed. Dropping the observer stops
/// it. As a [`Stream`], an observer ends after its first error.
///
/// A leadership may have ended by the time you read about it. Compare fences before you act on what a leader wrote.
///
/// ```no_run
/// # async fn example(client: palisade_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// let mut observer = client.observe("scheduler")?.start();
/// loop {
///     match observer.next().await?.leader {
///         Some(leader) => println!("{}: {}", leader.fence, String::from_utf8_lossy(&leader.value)),
///         None => println!("vacant"),
///     }
/// }
/// # }
/// ```
pub struct Observer {
    watch: Watch,
    skips_changes: bool,
    seen: core::Observer,
    over: Option<ObserveError>,
    /// The `Stream` has yielded an error.
    is_terminated: bool,
}

impl Observer {
    /// Waits until the observer is certain to report every later change. This method consumes no items.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Watch::started`].
    pub async fn started(&mut self) -> Result<(), ObserveError> {
        Ok(self.watch.started().await?)
    }

    /// Waits for the next item: first the current state, then a newer one. This method is cancel safe: dropping the
    /// future loses no items.
    ///
    /// # Errors
    /// Returns an [`ObserveError`] when the stream has ended. Every later call returns the same error.
    pub async fn next(&mut self) -> Result<Observed, ObserveError> {
        poll_fn(|context| self.poll_observed(context)).await
    }

    fn poll_observed(&mut self, context: &mut Context<'_>) -> Poll<Result<Observed, ObserveError>> {
        if !self.skips_changes {
            return self.poll_change(context);
        }
        self.watch.skip_backlog();
        let mut newest = None::<Observed>;
        loop {
            // If the task's budget ended this loop, the result would be an old state.
            match pin!(unconstrained(poll_fn(|context| self.poll_change(context)))).poll(context) {
                Poll::Ready(Ok(told)) => {
                    newest = Some(match newest {
                        Some(skipped) => {
                            Observed { coalesced: true, present: told.present.or(skipped.present), ..told }
                        }
                        None => told,
                    });
                }
                end => return newest.map_or(end, |newest| Poll::Ready(Ok(newest))),
            }
        }
    }

    fn poll_change(&mut self, context: &mut Context<'_>) -> Poll<Result<Observed, ObserveError>> {
        loop {
            if let Some(told) = self.seen.poll() {
                return Poll::Ready(Ok(told));
            }
            if let Some(error) = &self.over {
                return Poll::Ready(Err(error.clone()));
            }
            let taken = match ready!(self.watch.poll_item(context)) {
                Ok(item) => self.seen.take(item).map_err(ObserveError::from),
                Err(error) => Err(ObserveError::from(error)),
            };
            self.over = taken.err();
        }
    }

    /// Returns the position after the most recent item. Save it to resume with [`ObserveRequest::after`]. The position
    /// also advances while [`Observer::next`] waits on an idle election.
    pub fn cursor(&self) -> Option<&Cursor> {
        self.seen.cursor()
    }
}

impl Stream for Observer {
    type Item = Result<Observed, ObserveError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.is_terminated {
            return Poll::Ready(None);
        }
        let next = ready!(self.poll_observed(context));
        self.is_terminated = next.is_err();
        Poll::Ready(Some(next))
    }
}

impl FusedStream for Observer {
    fn is_terminated(&self) -> bool {
        self.is_terminated
    }
}

/// Waits for [`Observer::started`], and returns the observer.
impl IntoFuture for Observer {
    type Output = Result<Observer, ObserveError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(mut self) -> Self::IntoFuture {
        Box::pin(async move { self.started().await.map(|()| self) })
    }
}

impl fmt::Debug for Observer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Observer").field("watch", &self.watch).finish_non_exhaustive()
    }
}
