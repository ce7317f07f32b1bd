//! Where a request gets its session: from the application, or from the client, which replaces a lost session.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use palisade_types::Cause;
use tokio::sync::watch;

use crate::errors::error::{CallError, LostReason};
use crate::sessions::session::{Handle, Session, SessionBuilder};
use crate::sessions::shared::Shared;

/// However short a request's wait is, opening its session may take this long.
const OPEN_TIME_MIN: Duration = Duration::from_secs(3);

/// One attempt to open a session, which has no value while it is under way.
type Opening = watch::Receiver<Option<Result<Session, CallError>>>;

/// The session of the requests that are made directly on a client.
pub(crate) struct DefaultSession {
    shared: Arc<Shared>,
    latest: Mutex<Option<Opening>>,
}

impl DefaultSession {
    pub(crate) fn new(shared: Arc<Shared>) -> DefaultSession {
        DefaultSession { shared, latest: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Opening>> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn opened(&self) -> Option<Session> {
        self.lock().as_ref()?.borrow().as_ref()?.as_ref().ok().cloned()
    }

    /// Returns the session, and opens one first if there is no valid one. Concurrent callers share one attempt.
    pub(crate) async fn get(&self) -> Result<Session, CallError> {
        let mut opening = {
            let mut latest = self.lock();
            match latest.as_ref().map(|opening| (opening, opening.borrow().clone())) {
                Some((_, Some(Ok(session)))) if self.keeps(&session.handle) => return Ok(session),
                _ if self.shared.runtime.is_missing() => return Err(CallError::Stopped),
                Some((opening, None)) => opening.clone(),
                _ => latest.insert(self.open()).clone(),
            }
        };
        let opened = opening.wait_for(Option::is_some).await.ok().and_then(|opened| opened.clone());
        opened.unwrap_or(Err(CallError::Stopped))
    }

    /// Blocks can still write after the signal of a close. After a shutdown, a new session would let the workers go on.
    fn keeps(&self, session: &Handle) -> bool {
        self.shared.signal.initialized()
            || match session.lost_now() {
                Some(reason) => reason == LostReason::ShuttingDown,
                None => !session.lease.remaining().is_zero(),
            }
    }

    /// A task does this, so that no caller depends on another caller being polled.
    fn open(&self) -> Opening {
        let ((tell, opening), builder) =
            (watch::channel(None), SessionBuilder::new(self.shared.clone(), None));
        self.shared.runtime.spawn(async move { drop(tell.send(Some(builder.open().await))) });
        opening
    }

    /// Returns the session for a request that may wait this long. A wait without a limit outlasts an outage, unless the
    /// cluster has never answered.
    pub(crate) async fn get_within(&self, wait: Duration) -> Result<Session, CallError> {
        let (Shared { runtime, diagnosis, given, .. }, limit) = (&*self.shared, wait.max(OPEN_TIME_MIN));
        let attempts = async {
            loop {
                match self.get().await {
                    Err(CallError::Unavailable { .. }) if diagnosis.cluster().is_some() => {
                        runtime.sleep(given.backoff_min).await;
                    }
                    result => return result,
                }
            }
        };
        runtime.timeout(limit, attempts).await.unwrap_or_else(|| Err(diagnosis.unavailable(limit)))
    }
}

#[derive(Clone)]
pub(crate) enum Source {
    Session(Arc<Handle>),
    Client(Arc<DefaultSession>),
}

impl Source {
    pub(crate) fn shared(&self) -> &Arc<Shared> {
        match self {
            Source::Session(handle) => &handle.shared,
            Source::Client(default) => &default.shared,
        }
    }

    pub(crate) fn is(&self, session: &Arc<Handle>) -> bool {
        match self {
            Source::Session(handle) => Arc::ptr_eq(handle, session),
            Source::Client(default) => default.opened().is_some_and(|it| Arc::ptr_eq(&it.handle, session)),
        }
    }

    /// Whether a wait continues in a new session after this loss. An operator who ends a session also ends its waits.
    pub(crate) fn outlasts(&self, reason: &LostReason) -> bool {
        matches!(self, Source::Client(default) if !default.shared.signal.initialized())
            && (reason.is_expiry()
                || matches!(reason, LostReason::ClusterReset | LostReason::Ended(Cause::Forgotten)))
    }

    /// Sleeps, unless it becomes certain that no further request can be made.
    pub(crate) async fn rest(&self, time: Duration) -> Result<(), CallError> {
        let shared = self.shared();
        let ended = match self {
            Source::Session(handle) => shared.runtime.timeout(time, handle.lost()).await,
            Source::Client(_) => {
                shared.runtime.timeout(time, shared.signal.wait()).await.map(|_| LostReason::Closed)
            }
        };
        ended.map_or(Ok(()), |reason| Err(CallError::SessionLost(reason)))
    }
}

impl Session {
    pub(crate) fn source(&self) -> Source {
        Source::Session(Arc::clone(&self.handle))
    }
}
