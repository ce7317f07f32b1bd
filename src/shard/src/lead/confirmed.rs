//! Starts confirmation rounds, and serves what they confirm: reads of the applied state, renewals, attachments, expiries.

use alloc::vec::Vec;

use palisade_raft::{AskId, RoundError, RoundId};
use palisade_types::reply::Consistency;
use palisade_types::{
    ConnId, Mutant, NodeId, Outcome, Refusal, Reply, RequestId, SessionId, SessionToken, Time,
};
use palisade_wire::Push;

use crate::action::Actions;
use crate::lead::Lead;
use crate::lead::confirmation::Item;
use crate::refusals::BUSY;
use crate::replica::Replica;

impl Lead {
    /// Serves the rounds that are confirmed and whose read index is applied, as much as a turn may.
    pub(crate) fn serve_rounds(&mut self, replica: &mut Replica, now: Time, out: &mut Actions) {
        while let Some(item) = self.rounds.next_served(replica.applied) {
            self.serve(replica, now, item, out);
        }
    }

    fn serve(&mut self, replica: &mut Replica, now: Time, item: Item, out: &mut Actions) {
        match item {
            Item::Read(read) => replica.answer_read(now, Consistency::Linearizable, &read, out),
            Item::Renew { conn, id, sessions, mut refused, arrived } => {
                let undead = replica.config.mutants.has(Mutant::RenewEndingSession);
                for session in sessions {
                    if self.clocks.renew(session, arrived, undead) {
                        replica.counters.renewals += 1;
                    } else if let Some(cause) = replica.machine.ended(session) {
                        refused.push(Refusal::SessionEnded { session, cause });
                    } else {
                        // Its end is in the log: attaching again will tell.
                        refused.push(Refusal::NotAttached { session });
                    }
                }
                out.replies.push((conn, id, Reply::Renewed { refused }));
            }
            Item::Attach { conn, id, token, session } => self.attach(replica, conn, id, token, session, out),
            Item::Claim { conn, id, resource, key } => {
                self.serve_claim(replica, conn, id, resource, key, out)
            }
            Item::Expire(suspects) => {
                self.ends.confirmed(suspects);
                self.end_silent(replica, now);
            }
        }
    }

    /// A connection that shows the session's token may use it. This is no renewal.
    fn attach(
        &mut self,
        replica: &Replica,
        conn: ConnId,
        id: RequestId,
        token: SessionToken,
        session: SessionId,
        out: &mut Actions,
    ) {
        let reply = match replica.machine.session(session) {
            Some(view) if view.token == token => {
                self.attachments.attach(conn, session);
                // It was said when it happened, on a connection that may have been gone.
                let outcome = Outcome::Forced;
                let missed = replica.machine.forced(session);
                let news = missed.map(|ticket| (conn, Push::Finished { session, ticket, outcome }));
                out.pushes.extend(news);
                Reply::Attached { session, ttl_ms: view.ttl_ms }
            }
            Some(_) => {
                Reply::Refused(Refusal::BadRequest { reason: "the token is not that session's".into() })
            }
            None => Reply::Refused(replica.machine.gone(session)),
        };
        out.replies.push((conn, id, reply));
    }

    /// Joins the next confirmation round.
    pub(crate) fn join(&mut self, replica: &Replica, item: Item) -> Result<(), Refusal> {
        if self.rounds.len() >= replica.config.in_hand_max {
            return Err(BUSY);
        }
        self.rounds.join(item);
        Ok(())
    }

    pub(crate) fn start_round(&mut self, replica: &mut Replica, now: Time, out: &mut Actions) {
        if !self.serving || !self.rounds.wants_start() {
            return;
        }
        match replica.raft.start_round(now) {
            Ok(round) => {
                replica.counters.rounds += 1;
                self.rounds.started(round.id, round.read_index);
            }
            Err(RoundError::NotReady) => {}
            Err(RoundError::NotLeader { leader }) => {
                for item in self.rounds.take_all() {
                    item.redirect(leader, out);
                }
            }
        }
    }

    /// Raft has news of rounds: one is confirmed, or followers ask for a read index.
    pub(crate) fn on_rounds(
        &mut self,
        replica: &mut Replica,
        confirmed: Option<RoundId>,
        questions: Vec<(NodeId, AskId)>,
    ) {
        if let Some((index, asks)) = confirmed.and_then(|id| self.rounds.confirmed(id)) {
            asks.into_iter().for_each(|(node, ask)| replica.raft.answer_read_index(node, ask, index));
        }
        questions.into_iter().for_each(|(node, ask)| self.rounds.ask(node, ask));
    }
}
