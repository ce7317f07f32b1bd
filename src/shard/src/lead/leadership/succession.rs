//! A leader that clients cannot use hands over by itself, if another voter would do better.
//!
//! Most reasons are the node's own (`replica/fitness`). One needs the cluster: followers count the clients that say that
//! they do not reach the leader, and the leader compares them with those that it hears. Both counts begin with the
//! first such word and grow as clients renew, so idle clients weigh the same on both sides.
//!
//! A client that a follower relays stops saying so. A single client that goes on has no relay, and may be a proxy with any
//! number of callers. It moves the leadership only if nobody else uses this leader, so two such clients cannot take turns.

use alloc::collections::{BTreeMap, BTreeSet};
use core::time::Duration;

use palisade_types::continuity::Step;
use palisade_types::{ConnId, NodeId, Time};

use crate::action::Actions;
use crate::lead::Lead;
use crate::replica::Replica;
use crate::replica::continuity::Facts;
use crate::replica::fitness::Unfit;
use crate::replica::hold_off::HoldOff;

/// So many clients move the leadership after [`GRACE`].
const STRANDED_MIN: u32 = 2;
/// A single one does after this. The word of a client that has found a relay has lapsed by then.
const GRACE_OF_ONE: Duration = Duration::from_secs(5);
/// For so long a reason must have held. By then the followers have said whether it holds for them too.
const GRACE: Duration = Duration::from_secs(1);
/// A client was heard lately if that was no longer ago. With the default TTL it renews so often.
const LATELY: Duration = Duration::from_secs(10);
/// For so many more election timeouts a hand-over waits for the commit of its last block.
const COMMIT_TIMEOUTS: u32 = 10;
/// How often a leader looks for a reason to go.
const LOOK_EVERY: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(crate) struct Succession {
    next_look: Time,
    /// Until when each connection that has used this node counts. It is kept only while some client is stranded.
    heard: Option<BTreeMap<ConnId, Time>>,
    /// Connections that come through a follower. Their clients do not reach this node, so they never count as heard.
    relayed: BTreeSet<ConnId>,
    /// Since when enough clients are stranded.
    stranded_since: Option<Time>,
    /// Since when any client is.
    missed_since: Option<Time>,
    /// When a client last used this node directly.
    last_heard: Time,
    /// `last_heard` as of the last look, and how many clients were stranded at that time.
    when_heard: (Time, u32),
    /// Since when many more are stranded than that.
    deserted_since: Option<Time>,
    /// Since when this node is unfit.
    unfit_since: Option<Time>,
}

/// Notes whether something holds now. Returns whether it has for so long.
fn lasts(since: &mut Option<Time>, now: Time, holds: bool, grace: Duration) -> bool {
    *since = holds.then(|| since.unwrap_or(now));
    since.is_some_and(|since| now >= since + grace)
}

impl Succession {
    /// A client's request has arrived.
    #[inline]
    pub(crate) fn hear(&mut self, now: Time, conn: ConnId) {
        if self.relayed.contains(&conn) {
            return;
        }
        self.last_heard = now;
        if let Some(heard) = &mut self.heard {
            heard.insert(conn, now + LATELY);
        }
    }

    /// A client has said that a follower relays this connection.
    pub(crate) fn on_relayed(&mut self, conn: ConnId) {
        self.relayed.insert(conn);
    }

    /// A client may have left because it was served, or because no answer reached it. So it soon ceases to count.
    pub(crate) fn on_closed(&mut self, now: Time, conn: ConnId) {
        self.relayed.remove(&conn);
        if let Some(until) = self.heard.as_mut().and_then(|heard| heard.get_mut(&conn)) {
            *until = (*until).min(now + GRACE);
        }
    }

    /// Whether more clients miss this leader than use it.
    fn is_unreached(&mut self, now: Time, stranded: u32) -> bool {
        let are_enough = lasts(&mut self.stranded_since, now, stranded >= STRANDED_MIN, GRACE);
        let is_missed = lasts(&mut self.missed_since, now, stranded > 0, GRACE_OF_ONE);
        let is_deserted = self.is_deserted(now, stranded);
        if stranded == 0 {
            self.heard = None;
            return false;
        }
        let heard = self.heard.get_or_insert_default();
        heard.retain(|_, until| now < *until);
        is_deserted
            || (are_enough && stranded as usize > heard.len())
            || (is_missed && now >= self.last_heard + LATELY)
    }

    /// Whether most of the stranded clients came after the last request of any client. Those that were heard before
    /// may be among them, and must not count for this leader until they lapse.
    fn is_deserted(&mut self, now: Time, stranded: u32) -> bool {
        if self.when_heard.0 != self.last_heard {
            self.when_heard = (self.last_heard, stranded);
        }
        let before = self.when_heard.1;
        lasts(&mut self.deserted_since, now, stranded >= before + before.max(STRANDED_MIN), GRACE)
    }
}

/// The voter that would serve clients better than a leader that is unfit for this reason.
fn successor(replica: &Replica, why: Unfit) -> Option<NodeId> {
    let best = |step: fn(NodeId) -> Step| {
        let is_allowed = |node| replica.check_transfer(step(node), Facts::Reported).is_ok();
        match why {
            // Even a voter that is not fit serves more clients than a leader that cannot write.
            Unfit::DiskFull | Unfit::DiskStalled => replica.raft.voter_with_room_among(is_allowed),
            _ => replica.raft.successor_among(is_allowed),
        }
    };
    let still_serves_all = matches!(why, Unfit::CertificateEnds | Unfit::Unsigned)
        || why == Unfit::DiskStalled && !replica.is_log_full();
    best(Step::Transfer).or_else(|| if still_serves_all { None } else { best(Step::Rescue) })
}

impl Lead {
    /// Begins a hand-over if there is a reason, a successor, and no hold-off.
    pub(crate) fn leave_if_unfit(&mut self, replica: &mut Replica, now: Time, out: &mut Actions) {
        if !self.serving || now < self.succession.next_look || self.is_handing_over() {
            return;
        }
        self.succession.next_look = now + LOOK_EVERY;
        let is_unfit = lasts(&mut self.succession.unfit_since, now, replica.fitness.unfit.is_some(), GRACE);
        let reasons = [
            replica.space.is_full.then_some(Unfit::DiskFull),
            replica.is_outrun().then_some(Unfit::DiskStalled),
            replica.fitness.unfit.filter(|_| is_unfit),
            self.succession.is_unreached(now, replica.raft.stranded()).then_some(Unfit::Unreached),
        ];
        let is_due = |why: &Unfit| replica.hold_offs[*why as usize].is_over(now);
        let with_successor = |why| Some((why, successor(replica, why)?));
        let Some((why, to)) = reasons.into_iter().flatten().filter(is_due).find_map(with_successor) else {
            return;
        };
        // An idle disk that hangs looks healthy. The successor is invited only when it has stored this command.
        if !replica.space.is_full {
            self.push_no_op(replica);
        }
        if self.begin_hand_over(replica, now, Some(to), Some(why), out).is_ok() {
            let mut timeouts = if replica.space.is_full { 0 } else { COMMIT_TIMEOUTS };
            if why == Unfit::DiskStalled {
                // A commit that is unusually late may have come between two stalls of all disks.
                timeouts = timeouts
                    .min(replica.expected_commit().div_duration_f32(replica.config.raft.election_min) as u32);
                // Unwritten entries pile up in memory, so this pause must not grow.
                replica.hold_offs[why as usize] = HoldOff::default();
            }
            replica.raft.let_transfer_await_commits(timeouts);
            replica.hold_offs[why as usize].begin(now);
            replica.counters.unfit_hand_overs[why as usize] += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_that_were_heard_before_they_were_stranded_do_not_keep_the_leader() {
        for (before, after, is_deaf, leaves) in
            [(1, 9, true, true), (4, 9, true, true), (1, 9, false, false), (4, 6, true, false)]
        {
            let mut succession = Succession::default();
            let left_at = (0..5_000).step_by(100).find(|&ms| {
                if ms < 2_000 || !is_deaf {
                    (0..10).for_each(|conn| succession.hear(Time::from_millis(ms), ConnId(conn)));
                }
                succession.is_unreached(Time::from_millis(ms), if ms < 3_000 { before } else { after })
            });
            assert_eq!(left_at, leaves.then_some(4_000), "{before}, then {after}");
        }
    }
}
