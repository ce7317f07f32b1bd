//! A registration: an ephemeral key that the client puts again whenever the key has disappeared.
//!
//! Each registration has its own sessions, and removes its key by closing them. That never touches a key that another
//! instance has taken.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use palisade_client_core::WriteSpec;
use palisade_types::{ClusterIdentity, Happened, Key, Refusal, Selector, SessionId, Value};
use tokio::sync::{mpsc, oneshot, watch};

use super::successor::{is_permanent, successor};
use crate::cluster::client::Client;
use crate::errors::error::{self, CallError, LostReason, name};
use crate::sessions::session::{Session, SessionBuilder};
use crate::sessions::shared::Shared;
use crate::state::command::Answer;
use crate::system::random::random;
use crate::watch::{Watch, WatchItem, WatchRequest};

impl Client {
    /// Publishes an ephemeral key, such as a service's address, and keeps the key there until you release it.
    ///
    /// The key replaces any other session's ephemeral key, so a restarted instance is listed immediately. If the key
    /// disappears, for example after a long outage, the client puts the key again. If another instance replaces the key,
    /// the client logs a warning, and puts the key again once it is free.
    ///
    /// ```no_run
    /// # async fn example(client: palisade_client::Client) -> Result<(), palisade_client::CallError> {
    /// # async fn serve() {}
    /// let registration = client.register("services/web/3", "10.0.0.7:8080").await?;
    /// serve().await;
    /// registration.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The first put needs the cluster, and fails for the same reasons as [`Session::put`].
    pub async fn register(&self, key: &str, value: impl AsRef<[u8]>) -> Result<Registration, CallError> {
        self.session().register(key, value).await
    }
}

impl SessionBuilder {
    /// Registers a key as [`Client::register`] does, in sessions that have this builder's settings.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::register`].
    pub async fn register(self, key: &str, value: impl AsRef<[u8]>) -> Result<Registration, CallError> {
        let (key, value) = (name("key", key)?, error::value(value.as_ref())?);
        let drawn = u64::from_le_bytes(random().map_err(|_| CallError::Stopped)?);
        let number = NonZeroU64::new(drawn >> 1).unwrap_or(NonZeroU64::MIN);
        let (shared, builder) = (Arc::clone(&self.shared), self.near(&*key));
        let mut entry = Entry { builder, key, value, number, sessions: Vec::new() };
        let session = entry.session().await?;
        entry.put(&session, true).await?;
        let (tell, state) = watch::channel(State { session, is_away: false, lost: None });
        let ((updates, inbox), (release, released)) = (mpsc::unbounded_channel(), oneshot::channel());
        shared.runtime.spawn(entry.run(tell, inbox, released));
        Ok(Registration { shared, state, updates, release })
    }
}

/// An ephemeral key that the client keeps in the cluster. Dropping this value removes the key. Created by
/// [`Client::register`].
#[must_use = "a registration removes its key when it is dropped"]
pub struct Registration {
    shared: Arc<Shared>,
    state: watch::Receiver<State>,
    updates: mpsc::UnboundedSender<(Value, Answer<()>)>,
    release: oneshot::Sender<Answer<()>>,
}

struct State {
    /// The session of the last put that succeeded.
    session: Session,
    is_away: bool,
    lost: Option<LostReason>,
}

impl std::fmt::Debug for Registration {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Registration").field("session", &self.session()).finish_non_exhaustive()
    }
}

impl Registration {
    /// Returns the ID of the session that has put the key last.
    pub fn session(&self) -> SessionId {
        self.state.borrow().session.id()
    }

    /// Returns the ID of the cluster in which the key was put last.
    pub fn cluster(&self) -> ClusterIdentity {
        self.state.borrow().session.cluster()
    }

    /// Returns how long the key stays without another renewal, or zero while the key may be missing.
    pub fn remaining(&self) -> Duration {
        let state = self.state.borrow();
        if state.is_away { Duration::ZERO } else { state.session.remaining() }
    }

    /// Returns a future that completes when the client stops putting the key: an operator has evicted the session or
    /// reported it dead, a permission was refused, or the client was closed. An outage is not a loss.
    pub fn lost(&self) -> impl Future<Output = LostReason> + Send + use<> {
        lost(self.state.clone())
    }

    /// Changes the value, and waits for the next put.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Session::put`]. Unless the value is too long or the registration is lost, the
    /// client still puts this value as soon as it can.
    pub async fn set(&self, value: impl AsRef<[u8]>) -> Result<(), CallError> {
        let (reply, answer) = oneshot::channel();
        let _ = self.updates.send((error::value(value.as_ref())?, reply));
        outcome(&self.shared, &self.state, answer).await
    }

    /// Removes the key, unless another instance has taken it, and waits for the cluster to confirm.
    ///
    /// # Errors
    /// - [`CallError::SessionLost`] if the registration was [lost](Registration::lost).
    /// - [`CallError::Unavailable`] during an outage. The client keeps trying, and otherwise the key expires.
    pub async fn release(self) -> Result<(), CallError> {
        let (reply, answer) = oneshot::channel();
        drop(self.release.send(reply));
        outcome(&self.shared, &self.state, answer).await
    }
}

async fn lost(mut state: watch::Receiver<State>) -> LostReason {
    let lost = state.wait_for(|it| it.lost.is_some()).await.ok().and_then(|it| it.lost.clone());
    lost.unwrap_or(LostReason::Stopped)
}

async fn outcome(
    shared: &Shared,
    state: &watch::Receiver<State>,
    answer: oneshot::Receiver<Result<(), CallError>>,
) -> Result<(), CallError> {
    if shared.runtime.was_missing() {
        return Err(CallError::Stopped);
    }
    match shared.answer(answer).await {
        Err(CallError::Stopped) => Err(CallError::SessionLost(lost(state.clone()).await)),
        answered => answered,
    }
}

/// Returns when the watched key is absent, and never without a watch or after its failure.
async fn vacancy(watch: &mut Option<Watch>) {
    let mut is_listed = false;
    while let Some(watch) = watch
        && let Ok(item) = watch.next().await
    {
        match item {
            WatchItem::Listing(_) => is_listed = false,
            WatchItem::Row(event) => is_listed |= event.what.is_of_value() && !event.is_lasting(),
            WatchItem::Listed { .. } if !is_listed => return,
            WatchItem::Change { event, .. }
                if matches!(event.what, Happened::Deleted | Happened::Vanished { .. })
                    && !event.is_lasting() =>
            {
                return;
            }
            _ => {}
        }
    }
    std::future::pending().await
}

/// The task behind a registration. It makes one put at a time, so that none overtakes another.
struct Entry {
    builder: SessionBuilder,
    key: Key,
    value: Value,
    number: NonZeroU64,
    /// The newest is last. Dropping a lost session deletes its key, so it is kept until a successor has the key.
    sessions: Vec<Session>,
}

impl Entry {
    async fn session(&mut self) -> Result<Session, CallError> {
        let session = successor(&self.builder, self.sessions.last()).await?;
        self.sessions.push(session.clone());
        self.sessions.dedup_by(|a, b| Arc::ptr_eq(&a.handle, &b.handle));
        Ok(session)
    }

    async fn put(&self, session: &Session, replace: bool) -> Result<(), CallError> {
        let (key, value) = (self.key.clone(), self.value.clone());
        session.write_ephemeral(WriteSpec::Register { key, value, registration: self.number, replace }).await
    }

    async fn run(
        mut self,
        state: watch::Sender<State>,
        updates: mpsc::UnboundedReceiver<(Value, Answer<()>)>,
        released: oneshot::Receiver<Answer<()>>,
    ) {
        let shared = Arc::clone(&self.builder.shared);
        let (reason, reply) = tokio::select! {
            biased;
            _ = shared.signal.wait() => (LostReason::Closed, None),
            reply = released => (LostReason::Released, reply.ok()),
            reason = self.keep(&state, updates) => (reason, None),
        };
        state.send_modify(|it| (it.is_away, it.lost) = (true, Some(reason)));
        let mut ordered = Ok(());
        // A put of a lost session may still arrive, but not after a later write.
        if reply.is_some() && !self.sessions.iter().all(Session::is_valid) {
            ordered = async { self.session().await?.delete(&self.key).await }.await;
        }
        let closed = join_all(self.sessions.into_iter().map(Session::close)).await;
        let is_done = |error: &CallError| matches!(error, CallError::Refused(_));
        let failure = closed.into_iter().chain([ordered]).filter_map(Result::err).find(|it| !is_done(it));
        let _ = reply.map(|reply| reply.send(failure.map_or(Ok(()), Err)));
    }

    /// Puts the key whenever it is away or has a new value, until the registration is lost.
    async fn keep(
        &mut self,
        state: &watch::Sender<State>,
        mut updates: mpsc::UnboundedReceiver<(Value, Answer<()>)>,
    ) -> LostReason {
        let (shared, key) = (Arc::clone(&self.builder.shared), self.key.clone());
        let (mut session, mut retry_in, mut has_warned) = (state.borrow().session.clone(), None, false);
        // It exists while another client has the key.
        let mut watch = None;
        loop {
            let (mut callers, is_away) = (Vec::new(), state.borrow().is_away);
            let missing = tokio::select! {
                biased;
                reason = session.lost(), if !is_away || session.is_valid() => match reason {
                    reason if is_permanent(&reason) => return reason,
                    reason => Some(reason.to_string()),
                },
                () = session.handle.lease.displaced.notified(), if !is_away => {
                    Some("another client has replaced or deleted the key".to_owned())
                }
                Some(update) = updates.recv() => {
                    callers.push(update);
                    None
                }
                () = vacancy(&mut watch) => None,
                () = shared.runtime.sleep(retry_in.unwrap_or_default()), if retry_in.is_some() => None,
            };
            if let Some(reason) = missing.filter(|_| !is_away) {
                state.send_modify(|it| it.is_away = true);
                tracing::warn!(%key, reason, "a registered key is away; putting it again when possible");
            }
            let opened = self.session().await;
            callers.extend(std::iter::from_fn(|| updates.try_recv().ok()));
            callers.last().inspect(|(value, _)| self.value = value.clone());
            let result = async {
                session = opened?;
                self.put(&session, false).await
            }
            .await;
            callers.into_iter().for_each(|(_, reply)| _ = reply.send(result.clone()));
            let is_taken = matches!(result, Err(CallError::Refused(Refusal::OwnedByOther { .. })));
            // Its listing shows a deletion that has come since the refusal.
            let start = || WatchRequest::new(shared.clone(), None, Selector::Key(key.clone())).start();
            watch = is_taken.then(|| watch.take().unwrap_or_else(start));
            retry_in = match result {
                Ok(()) => {
                    if state
                        .send_replace(State { session: session.clone(), is_away: false, lost: None })
                        .is_away
                    {
                        tracing::warn!(%key, "a registered key is back");
                    }
                    (self.sessions, has_warned) = (vec![session.clone()], false);
                    None
                }
                Err(CallError::SessionLost(reason)) if is_permanent(&reason) => return reason,
                Err(CallError::Refused(refusal)) if refusal.is_not_allowed() => {
                    return LostReason::Refused(refusal);
                }
                Err(CallError::Stopped) => return LostReason::Stopped,
                Err(CallError::Refused(Refusal::OwnedByOther { .. })) => Some(session.ttl() / 3),
                Err(CallError::Unavailable { .. } | CallError::SessionLost(_)) => {
                    Some(shared.given.backoff_max)
                }
                // This may need a person, for example to raise a limit or to renew a certificate.
                Err(error) => {
                    if !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!(%key, %error, "cannot put a registered key; retrying");
                    }
                    Some(session.ttl() / 3)
                }
            };
        }
    }
}
