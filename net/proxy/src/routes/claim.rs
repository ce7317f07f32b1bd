//! Sends a claim to the cluster. A wait is a long poll: the claim keeps its place in the queue between requests.
//!
//! Every call allocates and copies the whole future of its handler, and a batch has hundreds of calls. So the steps that
//! a batch of acquires does not take are boxed.

use std::num::NonZeroU16;
use std::time::Duration;

use palisade_client::upstream::Answer;
use palisade_types::pool::place_of;
use palisade_types::reply::Consistency;
use palisade_types::{
    Class, Explain, Key, Mode, OnDeath, PoolSize, Reply, SessionId, SessionToken, Ticket, Value,
};
use palisade_wire::{Query, Request, Wait};

use super::claimed::{Claimed, State};
use super::sessions::{Open, Untold};
use super::tickets::ask_for_key;
use crate::call::Call;
use crate::fields::{self, Name, Object, Session, Whole};
use crate::problem::{Code, Problem};

/// How long the answer to a claim waits for the size of a pool that has only just been created.
const SIZE_WAIT: Duration = Duration::from_secs(1);

pub(super) type WaitMs = Whole<0, 60_000>;

pub(super) enum Owner {
    Known(Session, Ticket),
    New(Box<Open>),
}

impl Owner {
    pub(super) fn of(
        session: Option<Session>,
        ticket: Option<fields::Ticket>,
        open: Option<Object<Open>>,
        key: &Name,
    ) -> Result<Owner, Problem> {
        match (session, ticket, open) {
            (Some(session), Some(ticket), None) => Ok(Owner::Known(session, Ticket(ticket.0))),
            (None, None, open) => {
                let open = open.map(|open| open.0).unwrap_or_default();
                Ok(Owner::New(Box::new(Open { key: Some(key.clone()), ..open })))
            }
            (_, _, Some(_)) => {
                Err(Problem::bad_field("open", "send either `open`, or `session` and `ticket`"))
            }
            (Some(_), None, None) => Err(Problem::bad_field(
                "ticket",
                "this field is missing".hint("number the claims of a session 1, 2, 3 and so on"),
            )),
            (None, Some(_), None) => Err(Problem::bad_field(
                "session",
                "this field is missing".hint("add `session`, or remove `ticket`"),
            )),
        }
    }
}

pub(super) enum Wanted {
    Lock {
        class: Class,
        resource: Option<palisade_types::Name>,
        mode: Mode,
        on_death: OnDeath,
        step: Option<palisade_types::Name>,
    },
    Place {
        class: Class,
        resource: Option<palisade_types::Name>,
        size: PoolSize,
        on_death: OnDeath,
    },
    Membership {
        class: Class,
        resource: Option<palisade_types::Name>,
        size: PoolSize,
        max_places: PoolSize,
    },
    Leadership {
        value: Value,
    },
    Run {
        slot: palisade_types::Name,
        tries: NonZeroU16,
    },
}

impl Wanted {
    fn can_be_offered(&self) -> bool {
        match *self {
            Wanted::Lock { class, on_death, .. } | Wanted::Place { class, on_death, .. } => {
                class.gets_offer(on_death)
            }
            Wanted::Leadership { .. } => Class::Election.gets_offer(OnDeath::Release),
            Wanted::Run { .. } | Wanted::Membership { .. } => false,
        }
    }
}

pub(super) struct Claim {
    owner: Owner,
    key: Key,
    wanted: Wanted,
    wait: Duration,
    /// The caller asks again immediately, so a turn between two requests can be an offer.
    wants_offer: bool,
}

impl Claim {
    pub(super) fn new(owner: Owner, Name(key): Name, wanted: Wanted, wait_ms: Option<WaitMs>) -> Claim {
        let wait = Duration::from_millis(wait_ms.map_or(0, |ms| ms.0));
        Claim { owner, key, wanted, wait, wants_offer: false }
    }

    /// Applies the request's field `offer`.
    pub(super) fn with_offer(self, offer: Option<bool>) -> Result<Claim, Problem> {
        let wants_offer = offer == Some(true);
        if wants_offer && !self.wanted.can_be_offered() {
            return Err(Problem::bad_field(
                "offer",
                "only a lock with quarantine can be offered".hint("remove `offer`, or add `quarantine`"),
            ));
        }
        Ok(Claim { wants_offer, ..self })
    }

    #[expect(
        clippy::manual_async_fn,
        reason = "the future of an `async fn` has room for each argument twice"
    )]
    pub(super) fn answer(self, call: Call) -> impl Future<Output = Result<Claimed, Problem>> {
        async move {
            // Captures all of the claim and the call, which keeps its permit until the answer.
            let (claim, call) = (&self, &call);
            match claim.wanted {
                Wanted::Place { size, .. } => Box::pin(claim.send_for_place(call, size)).await,
                _ => claim.send(call).await,
            }
        }
    }

    /// Adds the place and the actual size of the pool to the answer.
    async fn send_for_place(&self, call: &Call, size: PoolSize) -> Result<Claimed, Problem> {
        let mut has = None;
        // A stale read needs no quorum, so its answer comes before that of the claim.
        let compare = async {
            has = size_of_pool(call, self.key.clone(), Consistency::Stale).await;
            std::future::pending().await
        };
        let mut claimed = tokio::select! {
            biased;
            never = compare => never,
            claimed = self.send(call) => claimed?,
        };
        if has.is_none() {
            // There was no pool. Another caller may have created it just before this claim arrived. This thread's
            // upstream may be at a follower, which has not yet applied the claim.
            let read = size_of_pool(call, self.key.clone(), Consistency::Linearizable);
            has = tokio::time::timeout(SIZE_WAIT, read).await.ok().flatten();
        }
        if let State::Granted { key, place, .. } = &mut claimed.state {
            *place = place_of(&key.0).map(|(_, place)| place);
        }
        claimed.of = has.filter(|has| *has != size.get());
        Ok(claimed)
    }

    pub(super) async fn send(&self, call: &Call) -> Result<Claimed, Problem> {
        match &self.owner {
            Owner::Known(session, ticket) => self.send_in(call, session, *ticket, self.wait).await,
            Owner::New(open) => Box::pin(self.open_and_send(call, open)).await,
        }
    }

    async fn open_and_send(&self, call: &Call, open: &Open) -> Result<Claimed, Problem> {
        let opened = open.send(call).await?;
        let untold = open.secret.is_none().then(|| Untold::new(&call.entry, opened.session.clone()));
        // The caller cannot renew before it has the answer.
        let wait = self.wait.min(Duration::from_millis(opened.ttl_ms.into()) / 3);
        let mut claimed = self.send_in(call, &opened.session, Ticket(1), wait).await?;
        untold.into_iter().for_each(Untold::told);
        claimed.opened = Some(Box::new(opened));
        Ok(claimed)
    }

    async fn send_in(
        &self,
        call: &Call,
        session: &Session,
        ticket: Ticket,
        wait: Duration,
    ) -> Result<Claimed, Problem> {
        let answer = if !wait.is_zero() && !call.is_batched {
            Box::pin(self.ask_and_wait(call, session, ticket, wait)).await
        } else if self.wants_offer {
            Box::pin(self.poll(call, session, ticket, Duration::ZERO)).await
        } else {
            self.ask(call, session, ticket, Duration::ZERO).await
        };
        match answer {
            Err(problem) if matches!(self.wanted, Wanted::Run { .. }) && problem.is_done(ticket) => {
                Ok(Claimed::new(ticket, State::Done { run: None }))
            }
            answer => {
                let answer = answer?;
                let cluster = crate::pin::of_answer(&call.entry, &call.shared.pool.layout).await;
                Claimed::of(call.entry.upstreams.of_session(session.token())?, ticket, answer, cluster)
            }
        }
    }

    async fn ask_and_wait(
        &self,
        call: &Call,
        session: &Session,
        ticket: Ticket,
        wait: Duration,
    ) -> Result<Answer, Problem> {
        tokio::select! {
            biased;
            answer = self.poll(call, session, ticket, wait) => answer,
            () = async { Box::pin(call.stopping()).await } => Err(Problem::stopping()),
            // The caller has probably gone, so the wait ends. One that has only closed its sending side gets an answer.
            () = async { Box::pin(call.serving.link.stopped_sending()).await } => {
                Box::pin(self.stop_waiting(call, session, ticket)).await
            }
        }
    }

    /// With `offer`, a caller that dies between two polls is skipped. During a poll the caller expects a grant, so the
    /// proxy accepts the offer.
    async fn poll(
        &self,
        call: &Call,
        session: &Session,
        ticket: Ticket,
        wait: Duration,
    ) -> Result<Answer, Problem> {
        let answer = self.ask(call, session, ticket, wait).await?;
        if let Reply::Queued { session: part, .. } = answer.reply
            && self.wants_offer
            && Box::pin(ask_for_offer(call, (session.token(), part), ticket)).await
        {
            return Box::pin(self.ask(call, session, ticket, Duration::ZERO)).await;
        }
        Ok(answer)
    }

    async fn stop_waiting(&self, call: &Call, session: &Session, ticket: Ticket) -> Result<Answer, Problem> {
        let answer = self.ask(call, session, ticket, Duration::ZERO).await?;
        let Reply::Queued { session: part, .. } = answer.reply else { return Ok(answer) };
        if matches!(&self.owner, Owner::New(open) if open.secret.is_none()) {
            let why = "cannot wait for the key on a half-closed connection"
                .hint("keep the connection open in both directions, or set `open.secret`");
            return Err(Problem::new(Code::BadRequest, why));
        }
        if self.wanted.can_be_offered() {
            ask_for_offer(call, (session.token(), part), ticket).await;
        }
        Ok(answer)
    }

    /// Sends the claim once. If the claim is queued, the answer takes up to `wait`.
    fn ask(
        &self,
        call: &Call,
        session: &Session,
        ticket: Ticket,
        wait: Duration,
    ) -> impl Future<Output = Result<Answer, Problem>> {
        ask_for_key(&call.entry, session, ticket, &self.key, move |part| self.request(part, ticket), wait)
    }

    fn request(&self, session: SessionId, ticket: Ticket) -> Request {
        let (key, wait) = (self.key.clone(), if self.wait.is_zero() { Wait::No } else { Wait::Forever });
        match self.wanted {
            Wanted::Lock { class, ref resource, mode, on_death, step: Some(ref id) } => {
                let (resource, reservation) = (resource.clone(), Box::new(id.clone()));
                Request::AcquireStep {
                    session,
                    ticket,
                    key,
                    class,
                    resource,
                    mode,
                    wait,
                    on_death,
                    reservation,
                }
            }
            Wanted::Lock { class, ref resource, mode, on_death, step: None } => Request::Acquire {
                session,
                ticket,
                key,
                class,
                resource: resource.clone(),
                mode,
                wait,
                on_death,
            },
            Wanted::Place { class, ref resource, size, on_death } => {
                let resource = resource.clone();
                Request::AcquirePlace { session, ticket, key, class, resource, size, wait, on_death }
            }
            Wanted::Membership { class, ref resource, size, max_places } => Request::JoinPool {
                session,
                ticket,
                key,
                class,
                resource: resource.clone(),
                size,
                max_places,
            },
            Wanted::Leadership { ref value } => {
                Request::Campaign { session, ticket, key, value: value.clone(), wait }
            }
            Wanted::Run { ref slot, tries } => {
                Request::OnceOnOffer { session, ticket, key, slot: slot.clone(), tries, wait }
            }
        }
    }
}

async fn size_of_pool(call: &Call, key: Key, consistency: Consistency) -> Option<u16> {
    let read = Request::Read { consistency, query: Query::Pool { key } };
    let Reply::Pools { rows, .. } = call.entry.call(read).await.ok()?.reply else { return None };
    rows.first().map(|pool| pool.size)
}

/// Keeps the key from going to a waiter that has gone. If this fails, the claim is granted as usual.
///
/// Returns whether the claim has already stopped waiting.
async fn ask_for_offer(call: &Call, handle: (SessionToken, SessionId), ticket: Ticket) -> bool {
    let Ok(upstream) = call.entry.upstreams.of_session(handle.0) else { return false };
    let upstream = upstream.for_caller(call.entry.caller);
    let awaited = upstream.await_any(handle.1.shard, handle, vec![ticket], Duration::ZERO).await;
    awaited.is_ok_and(|it| it.ask_again.contains(&ticket) || it.granted.contains_key(&ticket))
}
