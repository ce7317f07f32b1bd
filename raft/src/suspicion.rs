//! Suspicion: followers replace a leader long before their election timeouts, when its connection has ended or it has
//! been silent for [`crate::Config::suspect_after`].
//!
//! A suspicion proves nothing and need not. It does two things: the follower asks for pre-votes, and no longer refuses
//! them. So only a quorum that has lost the leader elects another. Until then the follower goes on naming its leader,
//! and the next Append ends the suspicion without a trace. Promises for leases are kept all the same (`lease.rs`).
//!
//! All followers suspect at the same moment, so chance cannot keep them from splitting the vote. Three rules do:
//! - They take turns, a tenth of a heartbeat apart, beginning with the next id behind the leader. Clients try that node
//!   first, too. Who would make a poor leader comes after all others.
//! - A node that grants a pre-vote *yields*: it asks for none itself for half a heartbeat.
//! - Of two that ask each other with equal logs, the one whose turn came first *insists*. It does so for a heartbeat,
//!   because it may be unable to win.
//!
//! Both times quadruple with each term that brings no leader, because the network or the other's disk may be slower.
//!
//! A candidate that has written its vote expects the voters to take as long, and waits for the outcome before it stands
//! again. That wait is at most one election timeout. `election.rs` says what happens on slower disks.

use core::time::Duration;

use palisade_types::{LogIndex, Mutant, NodeId, Term, Time};

use crate::impasse::Advance;
use crate::node::{Raft, State};

/// The turns of a heartbeat.
const TURNS: u32 = 10;
/// How often the times of yielding and insisting can quadruple.
const GROWTHS_MAX: u64 = 2;
/// For so many shortest election timeouts a delay makes a follower more patient.
const PATIENT_FOR: u32 = 30;

/// What a follower thinks of its leader's health.
#[derive(Clone, Debug, Default)]
pub(crate) struct Vigil {
    /// When the leader of the present term was last heard, moved on by this node's own pauses since.
    pub(crate) heard_at: Option<Time>,
    /// When to look again. Only a node that wakes now and then can tell a silence from a pause of its own.
    look_at: Time,
    /// The silence that is borne because of a recent delay, and until when.
    patience: (Duration, Time),
    /// It lasts until a leader is heard or the election timeout takes over, also into later terms.
    suspicion: Option<Suspicion>,
    /// The node to which this node yielded last in this term, and until when.
    yielded: Option<(NodeId, Time)>,
    /// The end of what a leader has sent, as its Appends tell. Some of that may have been lost.
    pub(crate) sent: (Term, LogIndex),
    pub(crate) advance: Advance,
}

#[derive(Clone, Copy, Debug)]
struct Suspicion {
    leader: NodeId,
    /// The term of that leader.
    term: Term,
    /// The turns begin then, at the earliest.
    from: Time,
}

impl Vigil {
    pub(crate) fn suspects(&self) -> bool {
        self.suspicion.is_some()
    }

    pub(crate) fn yields_until(&self) -> Time {
        self.yielded.map_or(Time::ZERO, |(_, until)| until)
    }

    pub(crate) fn end_suspicion(&mut self) {
        (self.suspicion, self.yielded) = (None, None);
    }

    pub(crate) fn on_new_term(&mut self) {
        (self.heard_at, self.yielded) = (None, None);
    }
}

impl Raft {
    /// The connection on which this node spoke has ended, behind all that it said.
    pub fn on_unlinked(&mut self, now: Time, peer: NodeId) {
        self.advance(now);
        if self.trusted().is_some_and(|(leader, _)| leader == peer) {
            self.vigil.suspicion = Some(Suspicion { leader: peer, term: self.term, from: self.now });
        }
    }

    /// The leader that this node believes to be gone.
    pub fn suspect(&self) -> Option<NodeId> {
        self.vigil.suspicion.map(|suspicion| suspicion.leader)
    }

    /// The leader that this node follows without suspicion, and when it was heard.
    fn trusted(&self) -> Option<(NodeId, Time)> {
        self.leader.zip(self.vigil.heard_at).filter(|_| !self.vigil.suspects())
    }

    pub(crate) fn hear_leader(&mut self) {
        if self.now >= self.vigil.patience.1 {
            self.vigil.patience.0 = Duration::ZERO;
        }
        if let Some(before) = self.vigil.heard_at.replace(self.now) {
            self.note_delay(self.now.since(before));
        }
        self.vigil.look_at = self.now + self.config.heartbeat * 3 / 2;
        self.vigil.end_suspicion();
    }

    /// Whatever time has passed beyond the last deadline, this node did not run. The leader may have stood still with
    /// it, so that is no silence.
    pub(crate) fn credit_pause(&mut self) {
        let Some((_, heard_at)) = self.trusted() else { return };
        let pause = self.now.since(self.silence_deadline());
        self.vigil.heard_at = Some(heard_at + pause);
        self.vigil.look_at = self.vigil.look_at + pause;
        self.election_at = self.election_at + pause;
        self.note_delay(pause);
    }

    /// The leader or this node was merely late. On a busy machine it will be again, so twice as much is borne for a
    /// while. What outlasts an election timeout was an outage, and says nothing of the next.
    fn note_delay(&mut self, delay: Duration) {
        let shortest = self.config.election_min;
        let borne = (delay * 2).min(shortest);
        if delay < shortest && borne > self.config.suspect_after {
            self.vigil.patience = (borne.max(self.vigil.patience.0), self.now + shortest * PATIENT_FOR);
        }
    }

    fn suspects_at(&self, heard_at: Time) -> Time {
        heard_at + self.config.suspect_after.max(self.vigil.patience.0)
    }

    pub(crate) fn silence_deadline(&self) -> Time {
        self.trusted().map_or(Time::FAR, |(_, heard_at)| self.suspects_at(heard_at).min(self.vigil.look_at))
    }

    pub(crate) fn tick_silence(&mut self) {
        let Some((leader, heard_at)) = self.trusted() else { return };
        if self.now >= self.suspects_at(heard_at) {
            self.vigil.suspicion = Some(Suspicion { leader, term: self.term, from: self.now });
        } else if self.now >= self.vigil.look_at {
            self.vigil.look_at = self.now + self.config.heartbeat;
        }
    }

    /// When this node asks for pre-votes out of suspicion.
    pub(crate) fn turn_at(&self) -> Time {
        let Some(Suspicion { leader, from, .. }) = self.vigil.suspicion else { return Time::FAR };
        if self.pre_vote.as_ref().is_some_and(|ballot| !ballot.is_for_impasse) || !self.is_able_to_stand() {
            return Time::FAR;
        }
        let voters = self.membership.voters();
        let ahead = voters.iter().filter(|&&voter| comes_before(voter, self.config.id, leader)).count();
        let place = ahead + if self.condition().could_lead() { 0 } else { voters.len() };
        from.max(self.free_at()).max(self.vigil.yields_until()) + self.config.heartbeat / TURNS * place as u32
    }

    /// Whether this node refuses a pre-vote because its own turn came first.
    pub(crate) fn insists(&self, asker: NodeId, last: (Term, LogIndex)) -> bool {
        let (Some(suspicion), Some(ballot)) = (self.vigil.suspicion, &self.pre_vote) else { return false };
        let own = self.log.last();
        self.now < ballot.began + self.round_time(suspicion)
            && last == (own.term, own.index)
            && comes_before(self.config.id, asker, suspicion.leader)
            && self.condition().could_lead()
    }

    /// This node has granted a pre-vote.
    pub(crate) fn give_way(&mut self, to: NodeId) {
        let Some(suspicion) = self.vigil.suspicion else { return };
        self.pre_vote = None;
        // One that asks again and again without winning must not hold this node for ever.
        if self.vigil.yielded.is_none_or(|(node, _)| node != to) {
            self.vigil.yielded = Some((to, self.now + self.round_time(suspicion) / 2));
        }
    }

    /// The time that a round of pre-votes is given.
    fn round_time(&self, suspicion: Suspicion) -> Duration {
        let failed_terms = (self.term.0 - suspicion.term.0).min(GROWTHS_MAX) as u32;
        self.config.heartbeat * 4_u32.pow(failed_terms)
    }

    /// Term and vote have become durable after so long, and only now do the others hear of them; or the candidacy is
    /// lost. The next election gets its time from here.
    pub(crate) fn await_outcome(&mut self, took: Duration) {
        let mut wait = self.config.heartbeat;
        if self.vote.is_some() && self.leader.is_none() {
            let expected = took * 3 / 2;
            let allowance = match &mut self.state {
                _ if self.config.mutants.has(Mutant::WaitOutlivesStall) => expected,
                State::Candidate(candidacy) => {
                    candidacy.votes_due = self.now + expected;
                    expected.min(self.config.election_min)
                }
                State::Follower(_) | State::Leader(_) => Duration::ZERO,
            };
            self.draw_election_at();
            self.election_at = self.election_at + allowance;
            self.vigil.yielded = Some((self.config.id, self.now + self.config.heartbeat / 2 + allowance));
            wait = self.config.suspect_after;
        }
        if let Some(suspicion) = &mut self.vigil.suspicion {
            suspicion.from = self.now + wait;
        }
    }
}

/// The order of turns: the ids behind the leader's, then those before it.
fn comes_before(one: NodeId, other: NodeId, leader: NodeId) -> bool {
    (one <= leader, one) < (other <= leader, other)
}
