//! Asks for locks, leaderships and runs of jobs. A wait is a long poll: the claim keeps its place between requests.

use std::num::NonZeroU16;
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::Response;
use palisade_client::upstream;
use palisade_types::pool::place_of;
use palisade_types::reply::Consistency;
use palisade_types::{Class, Fence, Key, Mode, OnDeath, PoolSize, Reply, RunState, SessionId};
use palisade_wire::{Query, Request, Wait};
use schemars::{JsonSchema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use super::sessions::{Open, Opened, Untold};
use super::tickets::ask_for_key;
use crate::answer::{self, Answer, JSON, Part, Shape};
use crate::call::Call;
use crate::fields::{Digits, Hex, Name, Object, Session, Text, Ticket, Whole, given};
use crate::operation::Operation;
use crate::problem::{Code, Problem};
use crate::resources::Conflict;
use crate::rows::{Holder, Note, Run};
use crate::rules;

const TRIES_DEFAULT: NonZeroU16 = NonZeroU16::new(2).expect("not zero");
/// How long the answer to a claim waits for the size of a pool that has only just been created.
const SIZE_WAIT: Duration = Duration::from_secs(1);
/// Those of all claims.
const REFUSALS: &[Code] = JOB_REFUSALS.split_at(1).1;
const JOB_REFUSALS: &[Code] = &[
    Code::Paused,
    Code::Held,
    Code::TicketFinished,
    Code::TicketMismatch,
    Code::ClassMismatch,
    Code::OtherShard,
    Code::LimitReached,
    Code::SessionEnded,
];

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::post("/v1/locks/acquire", "Acquire a lock, or a place in a pool.", acquire)
            .ignores_headers()
            .refuses(REFUSALS),
        Operation::post("/v1/elections/campaign", "Campaign to become the leader of an election.", campaign)
            .refuses(REFUSALS),
        Operation::post("/v1/jobs/once", "Claim a slot of a job, so that the slot runs once.", once)
            .refuses(JOB_REFUSALS),
    ]
}

/// A request with the fields of all claims. Flattening them in would let unknown fields pass.
macro_rules! claim_request {
    ($(#[$meta:meta])* struct $name:ident { $($fields:tt)* }) => {
        #[derive(Deserialize, JsonSchema)]
        #[serde(deny_unknown_fields)]
        #[schemars(transform = rules::session_or_open)]
        $(#[$meta])*
        struct $name {
            /// The session that makes the claim. Send it together with `ticket`.
            session: Option<Session>,
            /// The number of this claim within the session. Use the same ticket when you retry.
            ticket: Option<Ticket>,
            /// Opens a new session for the claim, instead of `session` and `ticket`. The claim gets ticket 1. The
            /// session can use only keys in the same shard as `key`. If all three fields are absent, a session is
            /// opened with the default settings.
            open: Option<Object<Open>>,
            /// How long to wait for the key, in milliseconds. If absent or 0, the claim does not join the queue.
            /// Otherwise, the claim stays queued after this time.
            wait_ms: Option<Whole<0, 60_000>>,
            /// The key of the lock, pool, election or job.
            key: Name,
            $($fields)*
        }

        impl $name {
            fn claim(&mut self) -> Result<Claim, Problem> {
                let wait = Duration::from_millis(self.wait_ms.map_or(0, |ms| ms.0));
                let owner = Owner::of(self.session.take(), self.ticket, self.open.take(), &self.key)?;
                Ok(Claim { owner, key: self.key.0.clone(), wait })
            }
        }
    };
}

claim_request! {
    #[schemars(transform = rules::resource_or_advisory, transform = rules::shared_or_place)]
    struct Acquire {
        /// The resource that the lock protects. Send the fence to this resource with every write.
        /// Required unless `advisory` is true.
        resource: Option<Name>,
        /// Set to true, instead of `resource`, if the lock only prevents duplicate work.
        advisory: Option<bool>,
        /// Acquire the lock in shared mode. Several sessions can hold a shared lock at the same time.
        shared: Option<bool>,
        /// Treat the key as a pool with this many places, and acquire any free place. An existing pool keeps its size.
        of: Option<Whole<1, { PoolSize::MAX.get() as u64 }>>,
        /// Keep the key locked if the session expires, is evicted or loses its tie, until an operator releases the key.
        quarantine: Option<bool>,
    }
}

claim_request! {
    #[schemars(transform = rules::at_most_one_value)]
    struct Campaign {
        /// The value that other clients see while you are the leader.
        value: Option<Text>,
        /// The value in hexadecimal, instead of `value`.
        value_hex: Option<Hex>,
    }
}

claim_request! {
    struct Once {
        /// The name of the slot to run, such as a date.
        slot: Name,
        /// The maximum number of attempts for the slot. The default is 2.
        tries: Option<Whole<1, { u16::MAX as u64 }>>,
    }
}

async fn acquire(call: Call, mut request: Acquire) -> Result<Claimed, Problem> {
    let claim = request.claim()?;
    let (key, resource) = (request.key.0, request.resource.map(|name| name.0));
    let class = match (&resource, request.advisory == Some(true)) {
        (Some(_), false) => Class::Fenced,
        (None, true) => Class::Advisory,
        (Some(_), true) => {
            return Err(Problem::bad_field("advisory", "send either `advisory` or `resource`, not both"));
        }
        (None, false) => {
            return Err(Problem::bad_field(
                "resource",
                r#"this field is missing; hint: name the resource that the lock protects, or set "advisory": true"#,
            ));
        }
    };
    let mode = if request.shared == Some(true) { Mode::Shared } else { Mode::Exclusive };
    let size = request.of.and_then(|of| PoolSize::new(of.0 as u16));
    if size.is_some() && mode == Mode::Shared {
        return Err(Problem::bad_field(
            "shared",
            "a place in a pool cannot be shared; hint: remove `shared` or `of`",
        ));
    }
    let on_death = if request.quarantine == Some(true) { OnDeath::Quarantine } else { OnDeath::Release };
    let Some(size) = size else {
        let request = move |session, ticket, wait| Request::Acquire {
            session,
            ticket,
            key,
            class,
            resource,
            mode,
            wait,
            on_death,
        };
        return claim.send(&call, request).await.map_err(|problem| name_quarantine(problem, on_death));
    };
    let pool = key.clone();
    let request = move |session, ticket, wait| Request::AcquirePlace {
        session,
        ticket,
        key,
        class,
        resource,
        size,
        wait,
        on_death,
    };
    // Rare paths are boxed, because every request allocates and copies the whole future of its handler.
    let placed = Box::pin(acquire_place(&call, pool, size, claim.send(&call, request)));
    placed.await.map_err(|problem| name_quarantine(problem, on_death))
}

/// The cluster's refusal does not say which part of a claim is too new.
fn name_quarantine(mut problem: Problem, on_death: OnDeath) -> Problem {
    if problem.code == Code::NotYet && on_death == OnDeath::Quarantine {
        problem.detail = format!("cannot use `quarantine` before all nodes are upgraded: {}", problem.detail);
    }
    problem
}

/// Completes the claim `asked`, and adds the place and the actual size of the pool to its answer.
async fn acquire_place(
    call: &Call,
    pool: Key,
    size: PoolSize,
    asked: impl Future<Output = Result<Claimed, Problem>>,
) -> Result<Claimed, Problem> {
    let mut has = None;
    // A stale read needs no quorum, so its answer comes before that of the claim.
    let compare = async {
        has = size_of_pool(call, pool.clone(), Consistency::Stale).await;
        std::future::pending().await
    };
    let mut claimed = tokio::select! {
        biased;
        never = compare => never,
        claimed = asked => claimed?,
    };
    if has.is_none() {
        // There was no pool. Another caller may have created it just before this claim arrived. This thread's
        // upstream may be at a follower, which has not yet applied the claim.
        let read = size_of_pool(call, pool, Consistency::Linearizable);
        has = tokio::time::timeout(SIZE_WAIT, read).await.ok().flatten();
    }
    if let State::Granted { key, place, .. } = &mut claimed.state {
        *place = place_of(&key.0).map(|(_, place)| place);
    }
    Ok(Claimed { of: has.filter(|has| *has != size.get()), ..claimed })
}

async fn size_of_pool(call: &Call, key: Key, consistency: Consistency) -> Option<u16> {
    let read = Request::Read { consistency, query: Query::Pool { key } };
    let Reply::Pools { rows, .. } = call.entry.call(read).await.ok()?.reply else { return None };
    rows.first().map(|pool| pool.size)
}

async fn campaign(call: Call, mut request: Campaign) -> Result<Claimed, Problem> {
    let claim = request.claim()?;
    let (key, value) = (request.key.0, given(request.value, request.value_hex)?.unwrap_or_default());
    claim.send(&call, |session, ticket, wait| Request::Campaign { session, ticket, key, value, wait }).await
}

async fn once(call: Call, mut request: Once) -> Result<Claimed, Problem> {
    let claim = request.claim()?;
    let (key, slot) = (request.key.0, request.slot.0);
    let tries = request.tries.and_then(|tries| NonZeroU16::new(tries.0 as u16)).unwrap_or(TRIES_DEFAULT);
    claim
        .send(&call, |session, ticket, wait| Request::OnceOnOffer { session, ticket, key, slot, tries, wait })
        .await
}

enum Owner {
    Known(Session, palisade_types::Ticket),
    New(Open),
}

impl Owner {
    fn of(
        session: Option<Session>,
        ticket: Option<Ticket>,
        open: Option<Object<Open>>,
        key: &Name,
    ) -> Result<Owner, Problem> {
        match (session, ticket, open) {
            (Some(session), Some(ticket), None) => {
                Ok(Owner::Known(session, palisade_types::Ticket(ticket.0)))
            }
            (None, None, open) => {
                Ok(Owner::New(Open { key: Some(key.clone()), ..open.map(|open| open.0).unwrap_or_default() }))
            }
            (_, _, Some(_)) => {
                Err(Problem::bad_field("open", "send either `open`, or `session` and `ticket`"))
            }
            (Some(_), None, None) => Err(Problem::bad_field(
                "ticket",
                "this field is missing; hint: number the claims of a session 1, 2, 3 and so on",
            )),
            (None, Some(_), None) => Err(Problem::bad_field(
                "session",
                "this field is missing; hint: add `session`, or remove `ticket`",
            )),
        }
    }
}

fn can_be_offered(request: &Request) -> bool {
    matches!(
        request,
        Request::Campaign { .. }
            | Request::Acquire { on_death: OnDeath::Quarantine, .. }
            | Request::AcquirePlace { on_death: OnDeath::Quarantine, .. }
    )
}

/// Keeps the key from going to a waiter that has gone. If this fails, the claim is granted as usual.
async fn ask_for_offer(
    call: &Call,
    handle: (palisade_types::SessionToken, SessionId),
    ticket: palisade_types::Ticket,
) {
    if let Ok(upstream) = call.entry.upstreams.of_session(handle.0) {
        let upstream = upstream.for_caller(call.entry.caller);
        let _ = upstream.await_any(handle.1.shard, handle, vec![ticket], Duration::ZERO).await;
    }
}

struct Claim {
    owner: Owner,
    key: Key,
    wait: Duration,
}

impl Claim {
    async fn send(
        self,
        call: &Call,
        request: impl FnOnce(SessionId, palisade_types::Ticket, Wait) -> Request + Clone,
    ) -> Result<Claimed, Problem> {
        let (mut wait, mut untold) = (self.wait, None);
        let (session, ticket, opened) = match self.owner {
            Owner::Known(session, ticket) => (session, ticket, None),
            Owner::New(open) => {
                let has_secret = open.secret.is_some();
                let opened = Box::pin(open.send(call)).await?;
                untold = (!has_secret).then(|| Untold::new(&call.entry, opened.session.clone()));
                // The caller cannot renew before it has the answer.
                wait = wait.min(Duration::from_millis(opened.ttl_ms.into()) / 3);
                (opened.session.clone(), palisade_types::Ticket(1), Some(opened))
            }
        };
        let queues = if wait.is_zero() { Wait::No } else { Wait::Forever };
        let wait = if call.is_batched { Duration::ZERO } else { wait };
        let again = (!wait.is_zero()).then(|| request.clone());
        let mut is_job = false;
        let request = |part| {
            let request = request(part, ticket, queues);
            is_job = matches!(request, Request::OnceOnOffer { .. });
            request
        };
        let answer = tokio::select! {
            biased;
            answer = ask_for_key(&call.entry, &session, ticket, &self.key, request, wait) => answer,
            () = async { Box::pin(call.stopping()).await }, if !wait.is_zero() => return Err(Problem::stopping()),
            // The caller has probably gone, so the wait ends. One that has only closed its sending side gets an answer.
            Some(again) = async { Box::pin(call.serving.link.stopped_sending()).await; again }, if !wait.is_zero() => {
                let mut wants_offer = false;
                let request = |part| {
                    let request = again(part, ticket, Wait::Forever);
                    wants_offer = can_be_offered(&request);
                    request
                };
                let asked = ask_for_key(&call.entry, &session, ticket, &self.key, request, Duration::ZERO);
                let answer = Box::pin(asked).await;
                if untold.is_some() && matches!(answer, Ok(upstream::Answer { reply: Reply::Queued { .. }, .. })) {
                    let why = "cannot wait for the key on a half-closed connection; hint: keep the \
                               connection open in both directions, or set `open.secret`";
                    return Err(Problem::new(Code::BadRequest, why));
                }
                if wants_offer && let Ok(upstream::Answer { reply: Reply::Queued { session: part, .. }, .. }) = answer {
                    Box::pin(ask_for_offer(call, (session.token(), part), ticket)).await;
                }
                answer
            }
        };
        let upstream = call.entry.upstreams.of_session(session.token());
        let conflict = answer.as_ref().ok().and_then(|answer| Conflict::of(upstream.ok()?, &answer.reply));
        let state = match answer {
            Err(problem) if is_job && problem.is_done(ticket) => State::Done { run: None },
            answer => State::of(answer?)?,
        };
        untold.into_iter().for_each(Untold::told);
        Ok(Claimed { state, opened, ticket: ticket.0, of: None, conflict })
    }
}

/// The result of a claim. The session fields are present only if this request opened the session.
#[derive(Serialize, JsonSchema)]
pub(super) struct Claimed {
    #[serde(flatten)]
    state: State,
    /// The ticket of the claim.
    ticket: u64,
    /// The actual size of the pool, if it differs from the requested size.
    #[serde(skip_serializing_if = "Option::is_none")]
    of: Option<u16>,
    /// Present if the proxy knows that another key protects the same resource.
    #[serde(skip_serializing_if = "Option::is_none")]
    conflict: Option<Box<Conflict>>,
    #[serde(flatten)]
    opened: Option<Opened>,
}

#[derive(Serialize, JsonSchema)]
#[serde(tag = "state", rename_all = "snake_case")]
enum State {
    /// You hold the key. The grant is valid only while the session is alive.
    Granted {
        /// The fencing token, in ASCII. Send it to the resource with every write.
        fence: String,
        /// The key.
        key: Name,
        /// The epoch of the grant.
        epoch: Digits,
        /// Every grant of the key with an epoch below this number has ended.
        barrier: Digits,
        /// The place that you hold in the pool, starting at 0.
        #[serde(skip_serializing_if = "Option::is_none")]
        place: Option<u16>,
        /// The signature of the fence, if the cluster signs fences.
        #[serde(skip_serializing_if = "Option::is_none")]
        signature: Option<String>,
        /// The note that an earlier holder left.
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<Note>,
    },
    /// The claim is waiting in the queue.
    Queued {
        /// The number of waiters ahead of this claim.
        place: u32,
        holder: Holder,
    },
    /// The slot has already succeeded.
    Done {
        #[serde(skip_serializing_if = "Option::is_none")]
        run: Option<Run>,
    },
    /// The slot has used all its attempts.
    GivenUp { run: Run },
}

impl State {
    fn of(upstream::Answer { reply, signature }: upstream::Answer) -> Result<State, Problem> {
        let granted = |fence: Fence, note| State::Granted {
            fence: fence.to_ascii(),
            key: Name(fence.key().clone()),
            epoch: Digits(fence.epoch().0),
            barrier: Digits(fence.barrier().0),
            place: None,
            signature: signature.map(|signature| signature.to_string()),
            note,
        };
        match reply {
            Reply::Granted { fence, .. } => Ok(granted(fence, None)),
            Reply::GrantedWithNote(grant) => Ok(granted(grant.fence, Some(grant.note.into()))),
            Reply::Queued { place, holder, .. } => Ok(State::Queued { place, holder: (*holder).into() }),
            Reply::SlotOver { run, .. } if run.state == RunState::Done => {
                Ok(State::Done { run: Some((*run).into()) })
            }
            Reply::SlotOver { run, .. } => Ok(State::GivenUp { run: (*run).into() }),
            Reply::Denied { holder, waiting, .. } => Err(Problem::held(*holder, waiting)),
            _ => Err(Problem::unexpected()),
        }
    }
}

impl Claimed {
    /// For a claim of a session that was open before.
    pub(super) fn of(
        upstream: &upstream::Upstream,
        ticket: palisade_types::Ticket,
        answer: upstream::Answer,
    ) -> Result<Claimed, Problem> {
        let conflict = Conflict::of(upstream, &answer.reply);
        Ok(Claimed { state: State::of(answer)?, ticket: ticket.0, of: None, conflict, opened: None })
    }

    fn status(&self) -> StatusCode {
        if matches!(self.state, State::Queued { .. }) { StatusCode::ACCEPTED } else { StatusCode::OK }
    }
}

impl Answer for Claimed {
    const PART: Option<fn(Self) -> Part> = Some(|claimed| Part::new(claimed.status(), &claimed));

    fn respond(self) -> Response {
        answer::json(self.status(), JSON, &self)
    }

    fn shapes(generator: &mut SchemaGenerator) -> Vec<Shape> {
        let queued = "The claim is `queued`. To keep waiting, repeat the request with the same session and \
                      ticket. To leave the queue, release the ticket.";
        vec![
            Shape::json::<Claimed>(
                StatusCode::OK,
                "The claim is `granted`, or the job's slot is `done` or `given_up`.",
                generator,
            ),
            Shape::json::<Claimed>(StatusCode::ACCEPTED, queued, generator),
        ]
    }
}
