//! Lets one connection wait for all queued claims of a session, whichever connections have asked for them.

use alloc::vec::Vec;

use palisade_machine::ClaimView;
use palisade_types::{ConnId, Reply, SessionId, Ticket, Time};
use palisade_wire::Push;

use crate::action::Actions;
use crate::lead::Lead;
use crate::lead::proposals::answers::grant_push;
use crate::replica::Replica;

/// The most grants that one request has pushed again. Each may need a signature, and carry a note.
const GRANTS_MAX: usize = 128;

impl Lead {
    /// The round of an await is confirmed, so the state has every grant and release that was acknowledged before it came.
    pub(crate) fn serve_await(
        &mut self,
        replica: &Replica,
        now: Time,
        conn: ConnId,
        session: SessionId,
        mut tickets: Vec<Ticket>,
        out: &mut Actions,
    ) -> Reply {
        let machine = &replica.machine;
        if machine.session(session).is_none() {
            return Reply::Refused(machine.gone(session));
        }
        let replaced = self.waiter_conns.await_all(conn, session).filter(|before| *before != conn);
        out.pushes.extend(replaced.map(|before| (before, Push::AwaitedElsewhere { session })));
        let mut grants = 0;
        tickets.retain(|&ticket| match machine.claim(session, ticket) {
            Some(ClaimView::Queued) => {
                self.expect_offer(replica, now, session, ticket);
                false
            }
            Some(ClaimView::Held(fence))
                if !machine.is_job(session, ticket) && !machine.has_offer(session, ticket) =>
            {
                grants += 1;
                if grants <= GRANTS_MAX {
                    out.pushes.push((conn, grant_push(replica, session, ticket, fence)));
                }
                false
            }
            _ => true,
        });
        Reply::Awaiting { ask_again: tickets }
    }
}
