//! Whether a request that a node has refused is sent again, and when.
//!
//! A request that got no answer, or that a follower refused, needs no decision. `channel/drive.rs` hands it back to its
//! owner, which sends it on the next link.

use ::core::time::Duration;
use palisade_types::{LimitKind, Refusal, RequestId, Rng, Time};

use crate::config::CoreConfig;
use crate::timeouts::{backoff, growing, jittered};

/// A server that asks for a longer pause is asked again after this.
const BUSY_MAX: Duration = Duration::from_secs(60);
/// The pause before a cluster at its limit is asked again grows to so many times the longest other one. Each refusal is an
/// entry in its log, and others must make room first.
const FULL_FACTOR: u32 = 20;

/// The attempts at one request.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    /// The attempt that is on its way on the present link.
    pub(crate) in_flight: Option<RequestId>,
    /// The next attempt is not made before this time.
    pub(crate) not_before: Time,
    /// How many attempts were refused in a row, not counting those for which the node has set the pause.
    pub(crate) refused: u32,
}

impl Attempts {
    pub(crate) fn is_due(&self, now: Time) -> bool {
        self.in_flight.is_none() && self.not_before <= now
    }

    /// When the present pause ends. `FAR` if there is none.
    pub(crate) fn pause_end(&self, now: Time) -> Time {
        if self.not_before > now { self.not_before } else { Time::FAR }
    }

    /// An answer has come. Returns whether it belongs to the attempt that counts, and not to an earlier one.
    pub(crate) fn answered(&mut self, request: RequestId) -> bool {
        self.in_flight.take_if(|own| *own == request).is_some()
    }
}

/// How long to wait before a refused request is sent again.
pub(crate) fn pause_after(refusal: &Refusal, refused: u32, config: &CoreConfig, rng: &mut Rng) -> Duration {
    match refusal {
        Refusal::Busy { retry_after_ms } => {
            let asked = Duration::from_millis(u64::from(*retry_after_ms)).min(BUSY_MAX);
            jittered(asked.max(config.backoff_min), rng)
        }
        Refusal::QuotaExceeded { .. } if refusal.limit_kind() != Some(LimitKind::Log) => {
            growing(config, config.backoff_max * FULL_FACTOR, refused, rng)
        }
        _ => backoff(config, refused, rng),
    }
}

/// Whether a limit is in the way that only others can make room under. Only a caller that waits anyway retries this.
pub(crate) fn cluster_is_full(refusal: &Refusal) -> bool {
    matches!(refusal, Refusal::QuotaExceeded { .. } | Refusal::DiskFull { .. })
}

/// Whether a limit of the access policy is reached. A client that asked again would be a waiter that no limit counts.
pub(crate) fn is_access_limit(refusal: &Refusal) -> bool {
    refusal.limit_kind() == Some(LimitKind::AccessDocument)
}

/// Whether the request is never retried: it is refused permanently, its own session is full, or it has reached a limit of
/// the access policy.
pub(crate) fn is_hopeless(refusal: &Refusal) -> bool {
    match refusal {
        Refusal::SessionFull { .. } => true,
        Refusal::NotYet { .. } => !is_transient(refusal),
        _ => refusal.is_final() || is_access_limit(refusal),
    }
}

/// Whether the same request is likely to succeed in a moment. A proxy retries only these, and leaves the rest to its callers.
pub(crate) fn is_transient(refusal: &Refusal) -> bool {
    match refusal {
        Refusal::Busy { .. } => true,
        // If nobody holds the version back, its raise is on the way.
        Refusal::NotYet { held_by, .. } => held_by.is_empty(),
        _ => false,
    }
}

/// Whether this refusal of a write also holds for its earlier attempts. That is so if the state machine has looked the
/// ticket up and left it finished, or if no attempt can be valid. A missing permission may be found before the log.
pub(crate) fn covers_earlier_attempts(refusal: &Refusal) -> bool {
    match refusal {
        Refusal::TicketFinished { .. }
        | Refusal::TicketMismatch { .. }
        | Refusal::OwnedByOther { .. }
        | Refusal::ClassMismatch { .. } => true,
        Refusal::BadRequest { .. } => !refusal.is_not_allowed(),
        _ => !matches!(
            refusal.limit_kind(),
            None | Some(LimitKind::Log | LimitKind::TicketsPerSession | LimitKind::Other)
        ),
    }
}
