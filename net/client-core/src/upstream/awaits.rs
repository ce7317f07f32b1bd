//! Calls that wait for several queued claims of one session.
//!
//! An await ends by its timer, which news moves to the present. So it gathers all news that has arrived together. News that
//! comes before the leader's answer or after the end is dropped, because each answer makes up for what was missed.

use palisade_types::{Reply, SessionId, Ticket, Time};

use super::{Answer, CallId, Upstream};

/// An await is filed among the calls of its session under this ticket, which no claim has.
pub(super) const ALL: Ticket = Ticket(0);

impl Upstream {
    pub(super) fn await_answered(&mut self, now: Time, id: CallId, session: SessionId, ask_again: &[Ticket]) {
        for ticket in ask_again {
            self.wait_ended(now, session, *ticket, None);
        }
        self.replace_awaits(now, session, Some(id));
    }

    /// Ends the awaits of a session that a later one has replaced.
    pub(super) fn replace_awaits(&mut self, now: Time, session: SessionId, later: Option<CallId>) {
        self.calls.each_await(session, |id, _, _| {
            if Some(id) != later {
                self.timers.set(id, now);
            }
        });
    }

    /// A claim waits no longer. `end` is the answer that a repeat of it would get, if that is known.
    pub(super) fn wait_ended(&mut self, now: Time, session: SessionId, ticket: Ticket, end: Option<&Answer>) {
        let grant = end.filter(|end| matches!(end.reply, Reply::Granted { .. } | Reply::GrantedWithNote(_)));
        self.calls.each_await(session, |id, tickets, awaited| {
            if tickets.binary_search(&ticket).is_err() {
                return;
            }
            if let Some(grant) = grant {
                awaited.ask_again.remove(&ticket);
                awaited.granted.insert(ticket, grant.clone());
            } else {
                awaited.granted.remove(&ticket);
                awaited.ask_again.insert(ticket);
            }
            self.timers.set(id, now);
        });
    }
}
