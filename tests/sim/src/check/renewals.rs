//! S8 for renewals and attachments: no load makes a leader refuse them.

use palisade_types::{Refusal, Reply};
use palisade_wire::Request;

use super::{Checked, demand};

/// A node answers a request. The node `awaits_raise` if its state is below the lowest version that it serves.
pub(crate) fn on_reply(awaits_raise: bool, request: &Request, reply: &Reply) -> Checked {
    let refusals = match (request, reply) {
        (
            Request::Renew { .. } | Request::RenewWithTokens { .. } | Request::Attach { .. },
            Reply::Refused(refusal),
        ) => core::slice::from_ref(refusal),
        (_, Reply::Renewed { refused }) => refused,
        _ => return Ok(()),
    };
    let is_busy = refusals.iter().any(|refusal| matches!(refusal, Refusal::Busy { .. }));
    demand(!is_busy || awaits_raise, "S8", || {
        format!("{request:?} got {reply:?} at a version that is served")
    })
}
