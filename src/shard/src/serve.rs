//! What a confirmed round serves: reads of the applied state, renewals, attachments, expiries.

use palisade_types::reply::Consistency;
use palisade_types::{ConnId, Mutant, Outcome, Refusal, Reply, RequestId, SessionId, SessionToken, Time};
use palisade_wire::Push;

use crate::action::Actions;
use crate::rounds::Item;
use crate::shard::Shard;

impl Shard {
    /// Serves the rounds that are confirmed and whose read index is applied, as much as a turn may.
    pub(crate) fn serve_rounds(&mut self, now: Time, out: &mut Actions) {
        while let Some(item) = self.rounds.next_served(self.applied) {
            self.serve(now, item, out);
        }
    }

    fn serve(&mut self, now: Time, item: Item, out: &mut Actions) {
        match item {
            Item::Read(read) => self.answer_read(now, Consistency::Linearizable, &read, out),
            Item::Renew { conn, id, sessions, mut refused, arrived } => {
                let undead = self.config.mutants.has(Mutant::RenewEndingSession);
                for session in sessions {
                    if self.clocks.renew(session, arrived, undead) {
                        self.counters.renewals += 1;
                    } else if let Some(cause) = self.machine.ended(session) {
                        refused.push(Refusal::SessionEnded { session, cause });
                    } else {
                        // Its end is in the log: attaching again will tell.
                        refused.push(Refusal::NotAttached { session });
                    }
                }
                out.replies.push((conn, id, Reply::Renewed { refused }));
            }
            Item::Attach { conn, id, token, session } => self.attach(conn, id, token, session, out),
            Item::Claim { conn, id, resource, key } => self.serve_claim(conn, id, resource, key, out),
            Item::Expire(suspects) => {
                self.ends.confirmed(suspects);
                self.end_silent(now);
            }
        }
    }

    /// A connection that shows the session's token may use it. This is no renewal.
    fn attach(
        &mut self,
        conn: ConnId,
        id: RequestId,
        token: SessionToken,
        session: SessionId,
        out: &mut Actions,
    ) {
        let reply = match self.machine.session(session) {
            Some(view) if view.token == token => {
                self.links.attach(conn, session);
                // It was said when it happened, on a connection that may have been gone.
                let outcome = Outcome::Forced;
                let missed = self.machine.forced(session);
                let news = missed.map(|ticket| (conn, Push::Finished { session, ticket, outcome }));
                out.pushes.extend(news);
                Reply::Attached { session, ttl_ms: view.ttl_ms }
            }
            Some(_) => {
                Reply::Refused(Refusal::BadRequest { reason: "the token is not that session's".into() })
            }
            None => Reply::Refused(self.machine.gone(session)),
        };
        out.replies.push((conn, id, reply));
    }
}
