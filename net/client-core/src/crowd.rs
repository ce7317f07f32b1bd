//! When a leader is elected, all its clients learn of it at once. Those that only hold something let the others go
//! first.

use ::core::time::Duration;
use palisade_types::Time;

use crate::core::Core;
use crate::search::up_to;
use crate::session::Session;

/// A client that waits for nothing comes to a new leader within this …
const YIELD_MAX: Duration = Duration::from_millis(500);
/// … and within this part of what is left of its shortest lease.
const YIELD_SHARE: u32 = 8;

impl Core {
    /// The node connected has just become the leader.
    pub(crate) fn join_crowd(&mut self, now: Time) {
        if !self.only_holds() {
            return self.everybody_wants();
        }
        let until = now + up_to((self.time_left(now) / YIELD_SHARE).min(YIELD_MAX), &mut self.rng);
        if let Some(up) = self.net.link.as_mut().and_then(|link| link.up_mut()) {
            up.yields_until = until;
        }
    }

    /// Stops yielding when the time is over, or as soon as there is something to send.
    pub(crate) fn end_yield(&mut self, now: Time) {
        let Some(up) = self.net.link.as_mut().and_then(|link| link.up_mut()) else { return };
        if up.yields_until != Time::FAR && (now >= up.yields_until || !self.wanting.is_empty()) {
            up.yields_until = Time::FAR;
            self.everybody_wants();
        }
    }

    /// Whether it has sessions, and nobody waits for an answer.
    fn only_holds(&self) -> bool {
        !self.sessions.is_empty()
            && self.calls.is_empty()
            && self.writes.is_empty()
            && self.registry.posts().next().is_none()
            && self.sessions.values().all(Session::is_open)
            && self.claims.values().all(|claim| claim.held().is_some())
    }
}
