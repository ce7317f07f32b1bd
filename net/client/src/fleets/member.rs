//! A member of a pool, which holds as many places as the cluster tells it to. The rule of balance is in the server.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use palisade_client_core::AcquireSpec;
use palisade_types::pool::{MAX_PLACES_DEFAULT, Share};
use palisade_types::{Class, Outcome, Refusal, Reply};
use palisade_wire::Wait;

use super::places::{Ended, Places};
use super::successor::{is_permanent, successor};
use crate::cluster::client::{Client, unexpected};
use crate::elections::candidate::Canceller;
use crate::errors::error::{AcquireError, CallError, LostReason, bad};
use crate::locks::guard::Guard;
use crate::locks::lock::{Claimed, Request};
use crate::locks::pool::size;
use crate::locks::take_over::fence_at_method;
use crate::sessions::session::{Session, SessionBuilder};
use crate::state::command::{ClaimSpec, Work};
use crate::takeover::fence_at::FenceAt;

/// How many places are requested concurrently.
const REQUESTS_MAX: usize = 16;

/// One of several processes that share the places of a pool equally. Created by [`Client::share`].
///
/// ```no_run
/// # async fn example(client: palisade_client::Client) -> Result<(), palisade_client::CallError> {
/// # async fn consume(_: &palisade_client::Guard) -> String { String::new() }
/// let member = client.share("orders", 3000, Some("db://orders"));
/// member.run(async |place| {
///     while place.is_valid() {
///         place.set_note(consume(place).await).await?;
///     }
///     Ok::<_, palisade_client::CallError>(())
/// }).await
/// # }
/// ```
#[must_use = "this does nothing until `run` is awaited"]
#[derive(Debug)]
pub struct Member {
    pub(super) sessions: SessionBuilder,
    key: String,
    of: u16,
    /// The size that the cluster has last reported.
    present: u16,
    resource: Option<String>,
    max_places: u16,
    pub(super) stop_timeout: Duration,
    fence_at: Vec<FenceAt>,
    canceller: Canceller,
}

impl Client {
    /// Prepares a [`Member`] of the pool `key`, which has `of` places. The places are fenced locks that protect
    /// `resource`, or advisory locks if `resource` is `None`.
    pub fn share(&self, key: impl Into<String>, of: u16, resource: Option<&str>) -> Member {
        self.session().share(key, of, resource)
    }
}

impl SessionBuilder {
    /// Prepares a [`Member`] as [`Client::share`] does. Its sessions have this builder's settings.
    pub fn share(self, key: impl Into<String>, of: u16, resource: Option<&str>) -> Member {
        let key = key.into();
        Member {
            sessions: self.near(&key),
            key,
            of,
            present: of,
            resource: resource.map(str::to_owned),
            max_places: MAX_PLACES_DEFAULT.get(),
            stop_timeout: Duration::from_secs(30),
            fence_at: Vec::new(),
            canceller: Canceller::new(),
        }
    }
}

fence_at_method!(Member: fence_at);

/// What a member remembers between two rounds.
#[derive(Default)]
struct Standing {
    membership: Option<Guard>,
    session: Option<Session>,
    has_unassigned: bool,
}

impl Member {
    /// Sets the most places that this member takes, from 1 to 10,000. The default is 256.
    pub fn max_places(self, max_places: u16) -> Member {
        Member { max_places, ..self }
    }

    /// Sets how long work may take to return after it was told to stop. The default is 30 s. The place is then released
    /// as after [`max_hold`](crate::FencedRequest::max_hold).
    pub fn stop_timeout(self, stop_timeout: Duration) -> Member {
        Member { stop_timeout, ..self }
    }

    /// Returns a handle that makes the member leave gracefully.
    pub fn canceller(&self) -> Canceller {
        self.canceller.clone()
    }

    /// The loop behind [`Member::run`], for work that does its own stopping. `start` returns the work of a place, and a
    /// value that is dropped when that work must stop. The work releases its place by dropping the guard.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Member::run`].
    #[doc(hidden)]
    pub async fn run_places<S, F: Future<Output = Result<(), String>>>(
        mut self,
        start: impl Fn(Guard) -> (S, F),
    ) -> Result<(), CallError> {
        let (shared, canceller) = (Arc::clone(&self.sessions.shared), self.canceller());
        if shared.runtime.is_missing() {
            return Err(CallError::Stopped);
        }
        self.fence_at.iter().try_for_each(FenceAt::check)?;
        let start = |place, guard: Guard| {
            let (fence, hold) = (guard.fence().clone(), guard.hold());
            let (stop, work) = start(guard);
            (stop, work.map(move |result| (place, fence, hold, result)))
        };
        // The membership ends before the places, also if this future is dropped.
        let mut places = Places::new();
        let mut standing = Standing::default();
        let end = tokio::select! {
            biased;
            _ = shared.signal.wait() => Ok(()),
            () = canceller.ended() => Ok(()),
            Err(error) = self.serve(&mut standing, &mut places, &start) => Err(error),
        };
        standing.membership = None;
        places.stop().await;
        if let Some(session) = standing.session {
            // A session that cannot be closed expires.
            let _ = session.close().await;
        }
        end
    }

    async fn serve<S, F: Future<Output = Ended>>(
        &mut self,
        standing: &mut Standing,
        places: &mut Places<S, F>,
        start: &impl Fn(u16, Guard) -> (S, F),
    ) -> Result<Infallible, CallError> {
        let (shared, mut has_warned) = (Arc::clone(&self.sessions.shared), false);
        loop {
            let mut pause = shared.given.backoff_max;
            let round = async {
                let (session, share) = places.during(self.ask(standing)).await?;
                (self.present, pause) = (share.of, Duration::from_millis(share.next_ms.into()));
                share.give_back.iter().for_each(|place| drop(places.stops.remove(place)));
                let wanted = usize::from(share.take).saturating_sub(places.own()).min(share.free.into());
                self.take(&session, wanted, places, start).await
            };
            match round.await {
                Ok(()) => has_warned = false,
                Err(error) if ends_member(&error) => return Err(error),
                Err(error) if !std::mem::replace(&mut has_warned, true) => {
                    tracing::warn!(pool = self.key, %error, "cannot take this member's share; retrying");
                }
                Err(_) => {}
            }
            places.during(shared.runtime.sleep(pause)).await;
        }
    }

    /// Asks for this member's share, and joins the pool first if necessary.
    async fn ask(&self, standing: &mut Standing) -> Result<(Session, Box<Share>), CallError> {
        // The pool may have shrunk meanwhile, or a restore may have undone its growth.
        let of = size(self.of.min(self.present))?;
        let max_places = size(self.max_places).map_err(|_| bad("max_places must be from 1 to 10,000"))?;
        standing.membership.take_if(|membership| !membership.is_valid());
        let session = successor(&self.sessions, standing.session.as_ref()).await?;
        standing.session = Some(session.clone());
        if standing.membership.is_none() {
            // A join that is given up and repeated could meet its own membership, so it has no time limit.
            let join = |spec| ClaimSpec::Member(spec, of, max_places);
            standing.membership = self.claim(&session, Wait::Forever, join).await?;
        }
        let revoked = CallError::SessionLost(LostReason::Finished(Outcome::Forced));
        let member = standing.membership.as_ref().ok_or(revoked)?.report();
        // A lost session is never attached again, so its question would wait for the whole timeout.
        let answer = tokio::select! {
            answer = self.sessions.shared.ask(|reply| Work::Share { member, reply }) => answer,
            reason = session.lost() => Err(CallError::SessionLost(reason)),
        };
        match answer {
            Ok(Reply::Share { share, .. }) => {
                let (pool, places) = (&self.key, share.unassigned);
                if !std::mem::replace(&mut standing.has_unassigned, places > 0) && places > 0 {
                    tracing::warn!(
                        pool,
                        places,
                        "places have no owner, because all members are at max_places"
                    );
                }
                Ok((session, share))
            }
            Ok(other) => Err(unexpected(&other)),
            Err(error) => {
                standing
                    .membership
                    .take_if(|_| matches!(error, CallError::Refused(Refusal::TicketFinished { .. })));
                Err(error)
            }
        }
    }

    /// Acquires up to `wanted` places, and starts their work. It stops asking at the first denial or failure.
    async fn take<S, F: Future<Output = Ended>>(
        &self,
        session: &Session,
        mut wanted: usize,
        places: &mut Places<S, F>,
        start: &impl Fn(u16, Guard) -> (S, F),
    ) -> Result<(), CallError> {
        let (of, mut requests, mut end) = (size(self.present)?, FuturesUnordered::new(), Ok(()));
        loop {
            while wanted > 0 && requests.len() < REQUESTS_MAX {
                wanted -= 1;
                requests.push(async {
                    let Some(guard) = self.claim(session, Wait::No, |it| ClaimSpec::Place(it, of)).await?
                    else {
                        return Ok(None);
                    };
                    guard.take_over_at(&self.fence_at).await?;
                    Ok(guard.place().map(|place| (place, guard)))
                });
            }
            match places.during(requests.next()).await {
                None => return end,
                Some(Ok(None)) => wanted = 0,
                Some(Ok(Some((place, guard)))) => {
                    let fence = guard.fence().clone();
                    let (stop, work) = start(place, guard);
                    places.stops.insert(place, (fence, stop));
                    places.running.push(work);
                }
                Some(Err(error)) => {
                    if let CallError::TakeOver(_) = error {
                        places.pause();
                    }
                    (wanted, end) = (0, Err(error));
                }
            }
        }
    }

    /// Returns `None` for a denial.
    async fn claim(
        &self,
        session: &Session,
        wait: Wait,
        kind: impl FnOnce(AcquireSpec) -> ClaimSpec,
    ) -> Result<Option<Guard>, CallError> {
        let class = if self.resource.is_some() { Class::Fenced } else { Class::Advisory };
        let mut request = Request::new(session.source(), self.key.clone(), class);
        (request.resource, request.wait) = (self.resource.clone(), wait);
        (request.has_closure, request.delays_signal) = (true, false);
        match request.claim(kind(request.spec()?)).await {
            Ok(Claimed::Granted(guard)) => Ok(Some(guard)),
            Err(AcquireError::Call(error)) => Err(error),
            _ => Ok(None),
        }
    }
}

/// Whether neither a new session nor a new membership would help.
fn ends_member(error: &CallError) -> bool {
    match error {
        CallError::SessionLost(reason) => is_permanent(reason),
        CallError::Refused(
            Refusal::TicketFinished { .. } | Refusal::SessionEnded { .. } | Refusal::ClusterReset,
        ) => false,
        other => other.is_final(),
    }
}
