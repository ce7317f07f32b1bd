//! The requests for locks, leaderships and runs of jobs.

use std::num::NonZeroU16;

use palisade_types::pool::MAX_PLACES_DEFAULT;
use palisade_types::{Class, Explain, Mode, OnDeath, PoolSize};
use schemars::JsonSchema;
use serde::Deserialize;

use super::claim::{Claim, Owner, WaitMs, Wanted};
use super::claimed::Claimed;
use super::sessions::Open;
use super::slots;
use crate::call::Call;
use crate::fields::{Hex, Name, Object, Session, Text, Ticket, Whole, given};
use crate::operation::Operation;
use crate::problem::{Code, Problem};
use crate::rules;

const TRIES_DEFAULT: NonZeroU16 = NonZeroU16::new(2).expect("not zero");
/// Those of all claims.
pub(super) const REFUSALS: &[Code] = JOB_REFUSALS.split_at(1).1;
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
        Operation::checked(
            "/v1/locks/acquire",
            "Acquire a lock or a place in a pool, or join a pool.",
            acquire,
        )
        .ignores_headers()
        .refuses(REFUSALS)
        .refuses(&[Code::NotHeld]),
        Operation::checked(
            "/v1/elections/campaign",
            "Campaign to become the leader of an election.",
            campaign,
        )
        .refuses(REFUSALS),
        Operation::checked("/v1/jobs/once", "Claim a slot of a job, so that the slot runs once.", once)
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
            wait_ms: Option<WaitMs>,
            /// The key of the lock, pool, election or job.
            key: Name,
            $($fields)*
        }

        impl $name {
            fn owner(&mut self) -> Result<Owner, Problem> {
                Owner::of(self.session.take(), self.ticket, self.open.take(), &self.key)
            }
        }
    };
}
pub(super) use claim_request;

claim_request! {
    #[schemars(transform = rules::resource_or_advisory, transform = rules::shared_or_place)]
    #[schemars(transform = rules::offer_needs_quarantine, transform = rules::member_of_pool)]
    #[schemars(transform = rules::step_or_place)]
    struct Acquire {
        /// The resource that the lock protects. Send the fence to this resource with every write.
        /// Required unless `advisory` is true.
        resource: Option<Name>,
        /// Set to true, instead of `resource`, if the lock only prevents duplicate work.
        advisory: Option<bool>,
        /// Acquire the lock in shared mode. Several sessions can hold a shared lock at the same time.
        shared: Option<bool>,
        /// Treat the key as a pool with this many places, and acquire any free place. An existing pool keeps its size,
        /// and refuses a number below the smallest size that it has had.
        of: Option<Whole<1, { PoolSize::MAX.get() as u64 }>>,
        /// With `of`, join the pool as a member instead of taking a place. The claim is granted immediately. Then call
        /// `/v1/pools/share` to learn how many places to hold.
        member: Option<bool>,
        /// With `member`, the most places that this member is asked to hold. The default is 256.
        max_places: Option<Whole<1, { PoolSize::MAX.get() as u64 }>>,
        /// Acquire the lock as a step of the key's reservation with this ID. A step waits only for other steps.
        reservation: Option<Name>,
        /// Keep the key locked if the session expires, is evicted or loses its tie, until an operator releases the key.
        quarantine: Option<bool>,
        /// With `quarantine`, skip this claim if its turn comes between two requests, and you do not ask again within a
        /// second.
        offer: Option<bool>,
    }
}

claim_request! {
    #[schemars(transform = rules::at_most_one_value)]
    struct Campaign {
        /// The value that other clients see while you are the leader.
        value: Option<Text>,
        /// The value in hexadecimal, instead of `value`.
        value_hex: Option<Hex>,
        /// Skip this candidate if its turn comes between two requests, and you do not ask again within a second.
        offer: Option<bool>,
    }
}

claim_request! {
    struct Once {
        /// The name of the slot to run, such as a date. A name that was probably meant to change, such as `daily` or
        /// `$DATE`, is rejected.
        slot: Name,
        /// The maximum number of attempts for the slot. The default is 2.
        tries: Option<Whole<1, { u16::MAX as u64 }>>,
        /// The cron expression that has named the slot. The cluster stores it with the run, and a slot that is done
        /// under another schedule is an error. Send it together with `zone`.
        schedule: Option<Name>,
        /// The `zone` that `/v1/jobs/slot` has returned.
        zone: Option<Name>,
    }
}

pub(super) fn class_of(has_resource: bool, advisory: Option<bool>) -> Result<Class, Problem> {
    match (has_resource, advisory == Some(true)) {
        (true, false) => Ok(Class::Fenced),
        (false, true) => Ok(Class::Advisory),
        (true, true) => Err(Problem::bad_field("advisory", "send either `advisory` or `resource`, not both")),
        (false, false) => Err(Problem::bad_field(
            "resource",
            "this field is missing"
                .hint(r#"name the resource that the lock protects, or set "advisory": true"#),
        )),
    }
}

fn acquire(
    call: Call,
    mut request: Acquire,
) -> Result<impl Future<Output = Result<Claimed, Problem>>, Problem> {
    let owner = request.owner()?;
    let resource = request.resource.map(|name| name.0);
    let class = class_of(resource.is_some(), request.advisory)?;
    let mode = if request.shared == Some(true) { Mode::Shared } else { Mode::Exclusive };
    let size = request.of.and_then(|of| PoolSize::new(of.0 as u16));
    if size.is_some() && mode == Mode::Shared {
        return Err(Problem::bad_field(
            "shared",
            "a place in a pool cannot be shared".hint("remove `shared` or `of`"),
        ));
    }
    let on_death = if request.quarantine == Some(true) { OnDeath::Quarantine } else { OnDeath::Release };
    let step = request.reservation.map(|id| id.0);
    if size.is_some() && step.is_some() {
        let why = "a pool cannot be reserved".hint("remove `reservation` or `of`");
        return Err(Problem::bad_field("reservation", why));
    }
    let max_places = request.max_places.and_then(|most| PoolSize::new(most.0 as u16));
    let wanted = match (size, request.member == Some(true)) {
        (_, false) if max_places.is_some() => {
            let why = "only a member has a ceiling".hint("remove `max_places`, or add `member`");
            return Err(Problem::bad_field("max_places", why));
        }
        (None, false) => Wanted::Lock { class, resource, mode, on_death, step },
        (Some(size), false) => Wanted::Place { class, resource, size, on_death },
        (Some(size), true) if on_death == OnDeath::Release && request.wait_ms.is_none() => {
            Wanted::Membership { class, resource, size, max_places: max_places.unwrap_or(MAX_PLACES_DEFAULT) }
        }
        (_, true) => {
            return Err(Problem::bad_field(
                "member",
                "a member needs `of`, and takes no `wait_ms` or `quarantine`",
            ));
        }
    };
    Ok(Claim::new(owner, request.key, wanted, request.wait_ms).with_offer(request.offer)?.answer(call))
}

fn campaign(
    call: Call,
    mut request: Campaign,
) -> Result<impl Future<Output = Result<Claimed, Problem>>, Problem> {
    let owner = request.owner()?;
    let value = given(request.value, request.value_hex)?.unwrap_or_default();
    let claim = Claim::new(owner, request.key, Wanted::Leadership { value }, request.wait_ms);
    Ok(claim.with_offer(request.offer)?.answer(call))
}

fn once(call: Call, mut request: Once) -> Result<impl Future<Output = Result<Claimed, Problem>>, Problem> {
    let owner = request.owner()?;
    let tries = request.tries.and_then(|tries| NonZeroU16::new(tries.0 as u16)).unwrap_or(TRIES_DEFAULT);
    let scheduled = match (request.schedule, request.zone) {
        (Some(schedule), Some(zone)) => Some((schedule, zone)),
        (None, None) => None,
        _ => return Err(Problem::bad_field("zone", "send both `schedule` and `zone`, or neither")),
    };
    let (key, slot) = (request.key.0.clone(), request.slot.0);
    palisade_client::check_slot(&slot).map_err(|why| Problem::bad_field("slot", why))?;
    let claim = Claim::new(owner, request.key, Wanted::Run { slot: slot.clone(), tries }, request.wait_ms);
    Ok(async move {
        let Some((schedule, zone)) = scheduled else { return claim.send(&call).await };
        let schedule = slots::load(schedule, zone).await?;
        let claimed = claim.send(&call).await?;
        slots::follow_up(&call, (key, &slot), &schedule, &claimed.state).await?;
        Ok(claimed)
    })
}
