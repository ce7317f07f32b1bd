//! T2: the end of a claim that was queued by its token is pushed to the connection that last asked for it, unless that
//! is closed or the leadership is over.

use std::collections::BTreeMap;

use palisade_machine::ClaimView;
use palisade_shard::Shard;
use palisade_types::{ConnId, Reply, RequestId, SessionId, Term, Ticket};
use palisade_wire::Push;

use super::witness::Grant;
use super::{Checked, demand};

/// Who has asked for a claim under one leadership.
#[derive(Debug)]
struct Askers {
    first: ConnId,
    last: ConnId,
}

/// The claims that wait, by the terms of the leaders that said so.
#[derive(Debug, Default)]
pub struct AskersCheck {
    waiting: BTreeMap<Term, BTreeMap<(SessionId, Ticket), Askers>>,
    /// Ends that were due at another connection than the first that asked.
    pub moved: u64,
}

fn ends(push: &Push, session: SessionId, ticket: Ticket) -> bool {
    match *push {
        Push::SessionEnded { session: ended, .. } => ended == session,
        Push::Finished { session: of, ticket: finished, .. }
        | Push::Offered { session: of, ticket: finished }
        | Push::SlotOver { session: of, ticket: finished, .. } => (of, finished) == (session, ticket),
        _ => Grant::of_push(push).is_some_and(|grant| (grant.session, grant.ticket) == (session, ticket)),
    }
}

impl AskersCheck {
    /// A node has taken a turn. `is_proxy` says whose a connection is, and `is_open` whether the node still has it.
    ///
    /// # Errors
    /// T2.
    pub fn on_turn(
        &mut self,
        shard: &Shard,
        replies: &[(ConnId, RequestId, Reply)],
        pushes: &[(ConnId, Push)],
        is_proxy: impl Fn(ConnId) -> bool,
        is_open: impl Fn(ConnId) -> bool,
    ) -> Checked {
        if !shard.is_serving() {
            return Ok(());
        }
        let waiting = self.waiting.entry(shard.raft().term()).or_default();
        for &(conn, _, ref reply) in replies.iter().filter(|(conn, ..)| is_proxy(*conn)) {
            if let Reply::Queued { session, ticket, .. } = *reply {
                waiting.entry((session, ticket)).or_insert(Askers { first: conn, last: conn }).last = conn;
            }
        }
        let waits = |&(session, ticket): &_| {
            matches!(shard.machine().claim(session, ticket), Some(ClaimView::Queued))
        };
        let over =
            waiting.extract_if(.., |claim, _| !waits(claim)).filter(|(_, askers)| is_open(askers.last));
        for ((session, ticket), Askers { first, last }) in over {
            self.moved += u64::from(first != last);
            demand(pushes.iter().any(|(to, push)| *to == last && ends(push, session, ticket)), "T2", || {
                format!(
                    "{session}/{ticket} waits no more, and {last}, which last asked, is not told: {pushes:?}"
                )
            })?;
        }
        Ok(())
    }
}
