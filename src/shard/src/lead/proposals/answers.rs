//! What a leader does with the effects of applied commands. Only from here does a client learn that something
//! took effect.

use alloc::boxed::Box;
use alloc::vec::Vec;

use palisade_machine::Effect;
use palisade_types::{
    Block, ConnId, Fence, Mutant, NotedGrant, Outcome, Refusal, Reply, SessionId, Ticket, Time,
};
use palisade_wire::Push;

use crate::action::Actions;
use crate::lead::Lead;
use crate::lead::claims::resources::push_conflict;
use crate::lead::intake::precheck::hide_other_key;
use crate::lead::proposals::pending::{Origin, Proof};
use crate::lead::proposals::upkeep::DATE_EVERY;
use crate::lead::sessions::session_clocks::{bound, span};
use crate::replica::Replica;

impl Lead {
    /// The origins of a committed block's commands, if this leader proposed it. Commands that it replaced are refused.
    pub(crate) fn origins_of(
        &mut self,
        replica: &Replica,
        block: &Block,
        out: &mut Actions,
    ) -> Option<Vec<Origin>> {
        let by_index_only = replica.config.mutants.has(Mutant::ReplyByIndexOnly);
        let lost = |origin: Origin| origin.refuse(Refusal::NotLeader { leader: replica.leader_hint() }, out);
        self.pending.committed(block.term(), block.first(), block.last(), by_index_only, lost)
    }

    /// A command of this leader is applied, with all its effects.
    pub(crate) fn on_applied(&mut self, replica: &mut Replica, now: Time, origin: Origin, out: &mut Actions) {
        match origin {
            Origin::Sweep => self.sweeping = false,
            Origin::Date => self.date_due = now + DATE_EVERY,
            Origin::Pin => self.pins_proposed -= 1,
            Origin::Withdrawal => self.offers.withdrawn(replica, out),
            Origin::Ages => self.ages_logged(),
            Origin::Roll { is_last: true } => self.roll_called(replica),
            _ => {}
        }
    }

    pub(crate) fn act_on_effect(
        &mut self,
        replica: &mut Replica,
        now: Time,
        origin: Option<Origin>,
        effect: Effect,
        out: &mut Actions,
    ) {
        match effect {
            Effect::Reply(reply) => self.answer(replica, now, origin, reply, out),
            Effect::Granted { session, ticket, fence } => {
                self.end_wait(session, ticket, || grant_push(replica, session, ticket, fence), out)
            }
            Effect::Offered { session, ticket } => {
                self.end_wait(session, ticket, || Push::Offered { session, ticket }, out);
                if replica.machine.has_offer(session, ticket) {
                    self.offers.start(now, session, ticket);
                }
            }
            Effect::SlotOver { session, ticket, run } => {
                self.end_wait(session, ticket, || Push::SlotOver { session, ticket, run }, out)
            }
            Effect::Forced { session, ticket } => {
                if let Some(conn) = self.attachments.conn_of(session) {
                    out.pushes.push((conn, Push::Finished { session, ticket, outcome: Outcome::Forced }));
                }
            }
            Effect::Dismissed { session, ticket } => {
                let push = || Push::Finished { session, ticket, outcome: Outcome::Refused };
                self.end_wait(session, ticket, push, out)
            }
            Effect::SessionOpened { session, ttl_ms } => {
                if self.serving {
                    self.clocks.start(now, session, span(ttl_ms, replica.config.expiry_slack));
                }
                if let Some(Origin::Client { proof: Proof::Token, .. }) = origin {
                    self.clocks.mark_roaming(session);
                }
            }
            // Every replica acts on this one, in `apply.rs`.
            Effect::Leaderships => {}
            Effect::SessionEnded { session, cause } => {
                self.clocks.remove(session);
                self.waits.stop_session(session);
                self.offers.end_session(session);
                let (waiter_conns, attached) =
                    (self.waiter_conns.take_session(session), self.attachments.conn_of(session));
                let conns = waiter_conns.into_iter().filter(|conn| Some(*conn) != attached).chain(attached);
                out.pushes.extend(conns.map(|conn| (conn, Push::SessionEnded { session, cause })));
                self.attachments.detach(session);
            }
        }
    }

    /// A claim waits no longer. The connection that last asked for it is told.
    fn end_wait(
        &mut self,
        session: SessionId,
        ticket: Ticket,
        push: impl FnOnce() -> Push,
        out: &mut Actions,
    ) {
        self.waits.stop(session, ticket);
        let asker = self.waiter_conns.take(session, ticket).or_else(|| self.attachments.conn_of(session));
        self.tell(asker, session, push, out);
    }

    /// Pushes the end of a wait to its asker, and to the connection that awaits all claims of the session.
    fn tell(
        &self,
        asker: Option<ConnId>,
        session: SessionId,
        push: impl FnOnce() -> Push,
        out: &mut Actions,
    ) {
        let awaiter = self.waiter_conns.awaiter(session);
        let Some(first) = asker.or(awaiter) else { return };
        let push = push();
        out.pushes.extend(awaiter.filter(|conn| *conn != first).map(|conn| (conn, push.clone())));
        out.pushes.push((first, push));
    }

    /// A claim is withdrawn, and whoever last asked for it may still wait. An attached connection that has withdrawn its own
    /// claim needs only its answer.
    fn push_withdrawn(&mut self, session: SessionId, ticket: Ticket, proof: Proof, out: &mut Actions) {
        let attached = || self.attachments.conn_of(session).filter(|_| proof == Proof::Token);
        let asker = self.waiter_conns.take(session, ticket).or_else(attached);
        self.tell(asker, session, || Push::Finished { session, ticket, outcome: Outcome::Cancelled }, out);
    }

    fn answer(
        &mut self,
        replica: &mut Replica,
        now: Time,
        origin: Option<Origin>,
        mut reply: Reply,
        out: &mut Actions,
    ) {
        match origin {
            Some(Origin::Client { conn, id, wait_until, proof }) => {
                if let Reply::Granted { session, ticket, .. } | Reply::Queued { session, ticket, .. } = reply
                {
                    push_conflict(replica, conn, session, ticket, out);
                }
                complete(replica, &mut reply);
                match &reply {
                    Reply::Opened { session, .. } | Reply::Attached { session, .. }
                        if proof == Proof::Attachment =>
                    {
                        self.attached(replica, conn, *session, out)
                    }
                    Reply::ResourceClaimed { .. } => hide_other_key(replica, conn, &mut reply),
                    Reply::Queued { session, ticket, .. } => {
                        if let Some(deadline) = wait_until {
                            self.waits.start(*session, *ticket, deadline);
                        }
                        let first = self
                            .waiter_conns
                            .take(*session, *ticket)
                            .filter(|_| replica.config.mutants.has(Mutant::PushToFirstAsker));
                        if proof == Proof::Token {
                            self.waiter_conns.asked(first.unwrap_or(conn), *session, *ticket);
                        }
                    }
                    Reply::Finished { session, ticket, outcome } => {
                        self.waits.stop(*session, *ticket);
                        if *outcome == Outcome::Cancelled {
                            self.push_withdrawn(*session, *ticket, proof, out);
                        }
                    }
                    Reply::Refused(refusal) => {
                        replica.counters.turned_away +=
                            u64::from(matches!(refusal, Refusal::QuotaExceeded { .. }));
                        replica.meter_refusal(conn, refusal, out);
                    }
                    Reply::OperatorDone { .. } => replica.counters.operator_acts += 1,
                    _ => {}
                }
                out.replies.push((conn, id, reply));
            }
            Some(Origin::Transfer { conn, id, term, to, facts }) => {
                self.transfer_recorded(replica, now, (conn, id), (term, to, facts), reply, out);
            }
            Some(Origin::Members { conn, id, facts }) => {
                self.members_recorded(replica, now, (conn, id), facts, reply, out)
            }
            Some(Origin::WaitOver { session, ticket }) => {
                self.push_wait_over(replica, session, ticket, reply, out)
            }
            Some(Origin::TakeOver { asker: Some(asker) }) => self.taken_over(replica, now, asker, reply, out),
            Some(
                Origin::TakeOver { asker: None }
                | Origin::Expiry
                | Origin::Sweep
                | Origin::Raise
                | Origin::Date
                | Origin::Pin
                | Origin::Offer
                | Origin::Withdrawal
                | Origin::Ages
                | Origin::Roll { .. },
            )
            | None => {}
        }
    }

    /// A claim's time to wait ran out: it gets what apply decided, be it that the grant came first.
    fn push_wait_over(
        &mut self,
        replica: &Replica,
        session: SessionId,
        ticket: Ticket,
        reply: Reply,
        out: &mut Actions,
    ) {
        match reply {
            Reply::Finished { outcome, .. } => {
                self.end_wait(session, ticket, || Push::Finished { session, ticket, outcome }, out)
            }
            Reply::Granted { fence, .. } => {
                self.end_wait(session, ticket, || grant_push(replica, session, ticket, fence), out)
            }
            _ => {
                self.waits.stop(session, ticket);
                self.waiter_conns.take(session, ticket);
            }
        }
    }
}

/// A grant with the note of its key, if there is one. The state is still that of the command that caused it.
#[inline]
fn with_note(
    replica: &Replica,
    session: SessionId,
    ticket: Ticket,
    fence: &Fence,
) -> Option<Box<NotedGrant>> {
    let note = replica.machine.note(fence.key())?.clone();
    Some(Box::new(NotedGrant { session, ticket, fence: fence.clone(), note }))
}

pub(in crate::lead) fn grant_push(
    replica: &Replica,
    session: SessionId,
    ticket: Ticket,
    fence: Fence,
) -> Push {
    match with_note(replica, session, ticket, &fence) {
        Some(grant) if !replica.config.mutants.has(Mutant::PushedGrantLacksNote) => {
            Push::GrantedWithNote(grant)
        }
        _ => Push::Granted { session, ticket, fence },
    }
}

/// Adds to an answer of the state machine what only the leader knows or needs.
fn complete(replica: &Replica, reply: &mut Reply) {
    match reply {
        Reply::Opened { ttl_ms, gone_within_ms, short_ttl, .. } => {
            *gone_within_ms = bound(*ttl_ms, replica.config.expiry_slack).as_millis() as u64;
            let three_elections = replica.config.raft.election_max.as_millis() as u64 * 3;
            *short_ttl = u64::from(*ttl_ms) < three_elections;
        }
        Reply::Granted { session, ticket, fence } => {
            if let Some(grant) = with_note(replica, *session, *ticket, fence) {
                *reply = Reply::GrantedWithNote(grant);
            }
        }
        _ => {}
    }
}
