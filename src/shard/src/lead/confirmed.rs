//! Starts confirmation rounds, and serves what they confirm: renewals, attachments, expiries.

use palisade_raft::RoundError;
use palisade_types::{Mutant, Refusal, Reply, Time};

use crate::action::Actions;
use crate::lead::Lead;
use crate::lead::confirmation::Item;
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
            Item::Attach { conn, id, token, session } => {
                self.attach(replica, (conn, id), token, session, out)
            }
            Item::AttachMany { conn, id, sessions } => {
                let reply = self.attach_many(replica, conn, &sessions, out);
                out.replies.push((conn, id, reply));
            }
            Item::Claim { conn, id, resource, key } => {
                self.serve_claim(replica, conn, id, resource, key, out)
            }
            Item::Expire(suspects) => {
                self.ends.confirmed(suspects);
                self.end_silent(replica, now);
            }
        }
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
                core::mem::take(&mut self.rounds).redirect_all(leader, out);
            }
        }
    }
}
