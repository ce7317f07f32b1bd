//! How silence ends sessions, however many fall silent at once.
//!
//! A session whose deadline has passed is a *suspect*. On its way from its clock to the log it waits for
//! drains of all cores that own sockets ([`crate::lead::sessions::socket_drains`]), then for a round of confirmation that begins
//! after them ([`crate::lead::leadership::confirmation`]), then in a queue of its own here for its place in a block. Each step is
//! taken once. Only some thousands are on this way at a time; all others that are due stay with their
//! clocks, in the order of their deadlines, so that no turn has to do with more than some thousands.
//! Ends join the log at a steady rate and fill no more than a share of a block: the rest is for clients.
//!
//! A suspect may wait here for seconds, behind others or while the disk hangs. What holds when its end
//! is proposed all the same:
//!
//! - *It has not been renewed since, and no renewal of it has arrived.* Its clock is asked at the very
//!   moment its end joins the open block, and from that moment refuses renewals. What had arrived
//!   before the deadline has been read since the drains, so the clock knows of it.
//! - *Drains and confirmation are of this deadline.* A suspect carries it. A renewal moves the deadline on
//!   and puts the session back under watch; if it falls silent again while the old suspect waits still,
//!   that one no longer fits the clock and is passed over, and the new one goes the whole way.
//! - *The leadership was confirmed in a round that began after the session was due.* That stays true
//!   however long it waits. If this node is deposed meanwhile and does not know, the end is appended in a
//!   term that is over, and never committed: a later leader that has acknowledged a renewal had a quorum's
//!   log before.
//! - *Nothing decided in one leadership is proposed in another.* Who leads no more forgets all suspects,
//!   and the next leadership's clocks suspect nobody whom they have not given a full span.
//! - *Stalls are credited.* Session time stands still during a stall: who was not due before it is no
//!   nearer to it after it, and who was due was so by silence in which this node could hear.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use palisade_machine::CommandRef;
use palisade_types::block::COMMANDS_MAX;
use palisade_types::time::millis;
use palisade_types::{Cause, Mutant, SessionId, Time};

use crate::action::Actions;
use crate::input::{CoreId, DrainId};
use crate::lead::Lead;
use crate::lead::leadership::confirmation::Item;
use crate::lead::proposals::pending::Origin;
use crate::replica::Replica;
use crate::replica::budget::Budget;

/// Of the commands of a block, the most that a leader fills by itself with ends of sessions; and as many
/// with ends of waits.
const OWN_PER_BLOCK: usize = COMMANDS_MAX / 4;

/// So many join the log together rather than a few in each of many blocks.
const TOGETHER: usize = 250;

/// Clocks looked at in a turn because they may be due.
const LOOKS_PER_TURN: usize = 1_000;
/// Suspects on their way at a time: what ends within the time that drains and a round take on a busy node.
const SUSPECTS_MAX: usize = 8_000;

/// A session that was due, and its deadline then, on session time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Suspect {
    pub(crate) session: SessionId,
    /// What drains and confirmation are of.
    pub(crate) deadline: Time,
}

/// The suspects of a leader.
#[derive(Debug, Default)]
pub(crate) struct Ends {
    /// On their way, in all stages. Those set aside for a late core do not count, or they could take all places.
    suspects: usize,
    /// The leadership was confirmed since they were due: they wait for their place in a block.
    queue: VecDeque<Suspect>,
}

impl Ends {
    /// Whether more may set out.
    fn takes_more(&self) -> bool {
        self.suspects + LOOKS_PER_TURN <= SUSPECTS_MAX
    }

    /// The leadership was confirmed after these were due and all sockets read.
    pub(crate) fn confirmed(&mut self, suspects: Vec<Suspect>) {
        self.queue.extend(suspects);
    }

    /// When the rate allows the next ends.
    fn next(&self, rate: &Budget) -> Time {
        rate.reaches(self.queue.len().min(TOGETHER) as u64)
    }

    /// The next one, if the rate allows it.
    fn take(&mut self, rate: &mut Budget, now: Time) -> Option<Suspect> {
        if self.queue.is_empty() || rate.take(now, 1) == 0 {
            return None;
        }
        self.suspects -= 1;
        self.queue.pop_front()
    }

    /// Whether nobody is on the way.
    pub(crate) fn is_empty(&self) -> bool {
        self.suspects == 0 && self.queue.is_empty()
    }
}

/// What a leader has put into the open block by itself.
#[derive(Debug, Default)]
pub(crate) struct Own {
    /// Ends of silent sessions.
    pub(crate) ends: u32,
    /// Ends of claims whose time to wait is over.
    pub(crate) waits: u32,
}

impl Lead {
    /// Whether one more of so many commands that the leader has proposed by itself may join the open block.
    pub(crate) fn has_share(&self, replica: &Replica, own: u32) -> bool {
        let most = OWN_PER_BLOCK.min(replica.config.in_hand_max / 4).max(1);
        (own as usize) < most && self.has_room()
    }

    /// Whoever is due is suspected, and no more: what has arrived from it may not have been read.
    pub(crate) fn suspect_due(&mut self, replica: &mut Replica, now: Time, out: &mut Actions) {
        if self.drains.has_freed() && self.ends.takes_more() {
            self.take_freed(now);
        }
        if self.ends.takes_more() {
            let due = self.clocks.take_due(now, LOOKS_PER_TURN);
            self.ends.suspects += due.len();
            if replica.config.mutants.has(Mutant::ExpireWithoutDrain) && !due.is_empty() {
                self.rounds.join(Item::Expire(due));
                return;
            }
            let is_credited = !replica.config.mutants.has(Mutant::StalledCoreNotCredited);
            for suspect in due {
                if self.clocks.roams(suspect.session)
                    && !replica.config.mutants.has(Mutant::RoamingIgnoresCores)
                {
                    self.drains.suspect_roaming(now, suspect);
                    continue;
                }
                let conn = self.attachments.conn_of(suspect.session).filter(|_| is_credited);
                self.drains.suspect(now, suspect, conn);
            }
        }
        if now >= self.drain_deadline(replica) {
            let (others, aside) = self.drains.give_up();
            self.ends.suspects -= aside;
            self.confirm(others);
        }
        if let Some(drain) = self.drains.start(&mut replica.last_drain) {
            out.drain = Some(drain);
        }
    }

    /// Takes back sessions that were set aside. Most have been renewed by now, and must not use up the rate of ends.
    fn take_freed(&mut self, now: Time) {
        let freed = core::iter::from_fn(|| self.drains.next_freed()).take(LOOKS_PER_TURN);
        let silent: Vec<_> =
            freed.filter(|suspect| self.clocks.silence(now, *suspect, false).is_some()).collect();
        self.ends.suspects += silent.len();
        self.confirm(silent);
    }

    fn drain_deadline(&self, replica: &Replica) -> Time {
        if replica.config.mutants.has(Mutant::StalledCoreHoldsAll) {
            Time::FAR
        } else {
            self.drains.deadline()
        }
    }

    /// Proposes ends of those who wait for nothing else, as many as their share and their rate allow.
    pub(crate) fn end_silent(&mut self, replica: &mut Replica, now: Time) {
        if now < self.ends.next(&replica.expiry_budget) {
            return;
        }
        while self.has_share(replica, self.own.ends)
            && let Some(suspect) = self.ends.take(&mut replica.expiry_budget, now)
        {
            let deaf = replica.config.mutants.has(Mutant::ExpireRenewedSession);
            let Some(silent) = self.clocks.silence(now, suspect, deaf) else { continue };
            let session = suspect.session;
            let release_now = self.releases_of(replica, now, session);
            let cause = Cause::Expired { silent_ms: millis(silent) };
            let outage = self.outage_of(replica, suspect);
            self.push(
                replica,
                CommandRef::EndSession { session, cause, release_now, outage },
                Origin::Expiry,
            );
            self.mark_ending(replica, session);
            self.own.ends += 1;
            replica.counters.expiries += 1;
        }
    }

    /// When there is something to do about silent sessions that no other event brings.
    pub(crate) fn next_end(&self, replica: &Replica) -> Time {
        let next = if self.drains.has_freed() { replica.seen } else { self.clocks.next() };
        let due = if self.ends.takes_more() { next } else { Time::FAR };
        let waits = !self.ends.queue.is_empty() && self.has_share(replica, self.own.ends);
        due.min(self.drain_deadline(replica)).min(if waits {
            self.ends.next(&replica.expiry_budget)
        } else {
            Time::FAR
        })
    }

    /// A core has read all that had arrived when this drain was asked for.
    pub(crate) fn drained(&mut self, replica: &Replica, core: CoreId, drain: DrainId) {
        let mut suspects = self.drains.drained(core, drain);
        if replica.config.mutants.has(Mutant::FirstCoreEndsDrain) {
            suspects.append(&mut self.drains.end_mark());
        }
        self.confirm(suspects);
    }

    /// All that had arrived from these is read: they wait for a round.
    fn confirm(&mut self, suspects: Vec<Suspect>) {
        if !suspects.is_empty() {
            self.rounds.join(Item::Expire(suspects));
        }
    }
}
