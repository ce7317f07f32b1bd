//! What waits for a confirmation of the leadership: reads, renewals, attachments, tokens in doubt, claims to resources
//! that are on record, and sessions that are due. One round serves all that had arrived when it started; at most
//! one is under way and the next gathers meanwhile.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::{IntoIter, Vec};
use core::mem::take;

use palisade_raft::{AskId, RoundError, RoundId};
use palisade_types::{
    ConnId, Key, LogIndex, Mutant, Name, NodeId, Refusal, Reply, RequestId, SessionId, SessionToken, Ticket,
    Time,
};

use crate::action::Actions;
use crate::lead::Lead;
use crate::lead::sessions::expiry::Suspect;
use crate::lead::sessions::tokens::{Renewals, WithToken};
use crate::replica::Replica;
use crate::replica::queries::Read;

/// Items served in a turn, each session of a renewal counted: all others wait for the next.
const SERVED_PER_TURN: usize = 4_000;

/// What only the leader that a round confirmed may serve.
#[derive(Clone, Debug)]
pub(crate) enum Item {
    /// Renewals of sessions attached to the connection.
    Renew {
        /// Who asks.
        conn: ConnId,
        /// Its number there.
        id: RequestId,
        /// Those whose clocks wait for the answer.
        sessions: Vec<SessionId>,
        /// Those already refused.
        refused: Vec<Refusal>,
        /// When it arrived; the clocks go on from there.
        arrived: Time,
    },
    /// Renewals of sessions whose tokens were shown.
    RenewWithTokens(Box<Renewals>),
    /// A request whose token the applied state did not accept.
    WithToken(Box<WithToken>),
    /// A connection presents a session's token.
    Attach {
        /// Who asks.
        conn: ConnId,
        /// Its number there.
        id: RequestId,
        /// What it shows.
        token: SessionToken,
        session: SessionId,
    },
    /// A connection waits for these claims of a session.
    Await { conn: ConnId, id: RequestId, session: SessionId, tickets: Vec<Ticket> },
    /// A member of a pool asks what it should do.
    Share { conn: ConnId, id: RequestId, session: SessionId, ticket: Ticket, key: Key },
    /// A key claims a resource, as it did not long ago.
    Claim {
        /// Who asks.
        conn: ConnId,
        /// Its number there.
        id: RequestId,
        /// What is protected.
        resource: Name,
        /// By which lock.
        key: Key,
    },
    /// Sessions are due: does this node still lead?
    Expire(Vec<Suspect>),
}

impl Item {
    /// Sends the client that waits for this to the leader.
    pub(crate) fn redirect(&self, leader: Option<NodeId>, out: &mut Actions) {
        let (conn, id): (ConnId, RequestId) = match self {
            Item::Renew { conn, id, .. }
            | Item::Attach { conn, id, .. }
            | Item::Await { conn, id, .. }
            | Item::Share { conn, id, .. }
            | Item::Claim { conn, id, .. } => (*conn, *id),
            Item::RenewWithTokens(renewals) => (renewals.conn, renewals.id),
            Item::WithToken(command) => (command.conn, command.id),
            Item::Expire(_) => return,
        };
        out.replies.push((conn, id, Reply::Refused(Refusal::NotLeader { leader })));
    }
}

/// A round under way.
#[derive(Debug)]
struct Flight {
    id: RoundId,
    read_index: LogIndex,
    items: Vec<Item>,
    reads: Vec<Read>,
    asks: Vec<(NodeId, AskId)>,
}

/// The part of a confirmed round that needs the leader no longer.
pub(crate) struct Confirmed {
    pub(crate) read_index: LogIndex,
    pub(crate) reads: Vec<Read>,
    /// Followers that asked for the index.
    pub(crate) asks: Vec<(NodeId, AskId)>,
}

/// The rounds of a leader.
#[derive(Debug, Default)]
pub(crate) struct Rounds {
    gathering: Vec<Item>,
    /// Reads that wait for the next round.
    reads: Vec<Read>,
    /// Followers that ask for a read index, each with its newest question.
    asks: Vec<(NodeId, AskId)>,
    flight: Option<Flight>,
    /// Confirmed, by rising read indexes: served once that much is applied.
    confirmed: VecDeque<(LogIndex, IntoIter<Item>)>,
    served_in_turn: usize,
}

impl Rounds {
    /// Joins the next round to start.
    pub(crate) fn join(&mut self, item: Item) {
        self.gathering.push(item);
    }

    /// The same for reads.
    pub(crate) fn join_reads(&mut self, reads: impl IntoIterator<Item = Read>) {
        self.reads.extend(reads);
    }

    /// These need no round: an entry that this leader proposed after they arrived has just been applied. Every later
    /// leadership begins after that entry in the log, even if a successor committed it. So none served when they arrived.
    pub(crate) fn confirmed_by_commit(&mut self, applied: LogIndex, items: Vec<Item>) {
        if !items.is_empty() {
            let at = self.confirmed.partition_point(|(index, _)| *index <= applied);
            self.confirmed.insert(at, (applied, items.into_iter()));
        }
    }

    /// A bug for the simulator: this is served without a round.
    pub(crate) fn skip(&mut self, item: Item) {
        self.confirmed.push_front((LogIndex(0), alloc::vec![item].into_iter()));
    }

    /// A follower asks: its question joins the next round, in the place of an older one of its own.
    pub(crate) fn ask(&mut self, from: NodeId, ask: AskId) {
        self.asks.retain(|(node, _)| *node != from);
        self.asks.push((from, ask));
    }

    /// How many items wait, in all stages.
    pub(crate) fn len(&self) -> usize {
        let flight = self.flight.as_ref().map_or(0, |flight| flight.items.len() + flight.reads.len());
        self.gathering.len()
            + self.reads.len()
            + flight
            + self.confirmed.iter().map(|(_, items)| items.len()).sum::<usize>()
    }

    /// Whether a round should start now.
    pub(crate) fn wants_start(&self) -> bool {
        self.flight.is_none() && !(self.gathering.is_empty() && self.reads.is_empty() && self.asks.is_empty())
    }

    /// A round started: it serves all that has gathered.
    pub(crate) fn started(&mut self, id: RoundId, read_index: LogIndex) {
        assert!(self.flight.is_none(), "one round at a time");
        let (items, asks) = (take(&mut self.gathering), take(&mut self.asks));
        self.flight = Some(Flight { id, read_index, items, reads: take(&mut self.reads), asks });
    }

    /// A quorum confirmed this round and all before it.
    pub(crate) fn confirmed(&mut self, id: RoundId) -> Option<Confirmed> {
        let covers = |flight: &Flight| flight.id.term == id.term && flight.id.counter <= id.counter;
        let Flight { read_index, items, reads, asks, .. } = self.flight.take_if(|flight| covers(flight))?;
        if !items.is_empty() {
            self.confirmed.push_back((read_index, items.into_iter()));
        }
        Some(Confirmed { read_index, reads, asks })
    }

    pub(crate) fn begin_turn(&mut self) {
        self.served_in_turn = 0;
    }

    /// Whether something waits for nothing but its turn, the state being applied up to this index.
    pub(crate) fn is_ready(&self, applied: LogIndex) -> bool {
        self.confirmed.front().is_some_and(|(index, _)| *index <= applied)
    }

    /// What may be served next in this turn, the state being applied up to this index.
    pub(crate) fn next_served(&mut self, applied: LogIndex) -> Option<Item> {
        if self.served_in_turn >= SERVED_PER_TURN || !self.is_ready(applied) {
            return None;
        }
        let (_, items) = self.confirmed.front_mut()?;
        let item = items.next();
        if items.len() == 0 {
            self.confirmed.pop_front();
        }
        self.served_in_turn += match &item {
            Some(Item::Renew { sessions, .. }) => sessions.len().max(1),
            Some(Item::Await { tickets, .. }) => tickets.len().max(1),
            Some(Item::RenewWithTokens(renewals)) => renewals.len().max(1),
            _ => 1,
        };
        item
    }

    /// Leadership was lost: sends all clients to the next leader. Followers that asked learn of it by themselves.
    pub(crate) fn redirect_all(self, leader: Option<NodeId>, out: &mut Actions) {
        let (items, reads) = self.flight.map(|flight| (flight.items, flight.reads)).unwrap_or_default();
        let confirmed = self.confirmed.into_iter().flat_map(|(_, items)| items);
        confirmed.chain(items).chain(self.gathering).for_each(|item| item.redirect(leader, out));
        reads.iter().chain(&self.reads).for_each(|read| read.redirect(leader, out));
    }
}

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
            Item::RenewWithTokens(renewals) => self.serve_renewals(replica, renewals, out),
            Item::WithToken(command) => self.serve_doubted(replica, now, *command, out),
            Item::Attach { conn, id, token, session } => {
                self.attach(replica, (conn, id), token, session, out)
            }
            Item::Await { conn, id, session, tickets } => {
                let reply = self.serve_await(replica, now, conn, session, tickets, out);
                out.replies.push((conn, id, reply));
            }
            Item::Share { conn, id, session, ticket, key } => {
                out.replies.push((conn, id, self.serve_share(replica, now, session, ticket, &key)));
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

#[cfg(test)]
mod tests {
    use palisade_types::Term;

    use super::*;

    #[test]
    fn what_a_round_has_confirmed_is_served_once_all_that_was_committed_before_it_is_applied() {
        let mut rounds = Rounds::default();
        rounds.join(Item::Expire(Vec::new()));
        let id = RoundId { term: Term(1), counter: 1 };
        rounds.started(id, LogIndex(7));
        assert!(rounds.next_served(LogIndex(9)).is_none(), "nothing is confirmed yet");
        assert!(rounds.confirmed(id).is_some());
        assert!(!rounds.is_ready(LogIndex(6)) && rounds.next_served(LogIndex(6)).is_none());
        assert!(rounds.is_ready(LogIndex(7)) && rounds.next_served(LogIndex(7)).is_some());
        assert_eq!(rounds.len(), 0);
    }
}
