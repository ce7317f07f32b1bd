//! Refusals that several parts of the shard give.

use palisade_types::Refusal;

/// This node has too much in hand, and the client should ask again soon.
pub(crate) const BUSY: Refusal = Refusal::Busy { retry_after_ms: 20 };

/// The request can never succeed.
pub(crate) fn bad(reason: &str) -> Refusal {
    Refusal::BadRequest { reason: reason.into() }
}
