//! Keeps a broken tie from lifting a quarantine.
//!
//! A proxy closes the session of a tied caller that has died, and a close frees all locks. The proxy cannot know that a
//! lock has asked for quarantine: it may be of an older release, and the claim may have gone through another proxy. The
//! leader therefore refuses every proxy's close while the session holds such a lock. If the caller itself asks for the
//! close, the proxy releases the tickets that the refusal names, and tries again.

use palisade_types::{ClusterVersion, Refusal};
use palisade_wire::Request;

use crate::group::Group;

const NOT_SERVING: Refusal = Refusal::Busy { retry_after_ms: 10 };

/// Why the request must not reach the shard.
#[inline]
pub(super) fn refusal(request: &Request, group: &Group) -> Option<Refusal> {
    let Request::WithToken { token, request: inner } = request else { return None };
    let closed = match **inner {
        Request::CloseSession { session } => Some(session),
        _ if request.is_proxy_quarantine() => None,
        _ => return None,
    };
    let shard = group.shard().filter(|shard| shard.is_leading())?;
    // Only a serving leader has applied every grant that a caller has heard of.
    if !shard.is_serving() {
        return Some(NOT_SERVING);
    }
    match closed {
        Some(session) => {
            let mut tickets = shard.machine().held_with_quarantine(session, *token).peekable();
            tickets.peek().is_some().then(|| Refusal::holds_quarantine(tickets))
        }
        // Every node that can lead later must make the check above.
        None => shard.requires(ClusterVersion::PROXY_QUARANTINE).err(),
    }
}
