//! What a client needs the leader for, how it waits for one, and what it does when there is another.

use ::core::time::Duration;
use palisade_types::time::millis;
use palisade_types::{NodeId, RequestId, Time};
use palisade_wire::{Errand, RefusedReason};

use crate::api::LinkError;
use crate::call::Call;
use crate::core::Core;
use crate::net::{Up, What};

impl Core {
    /// What is left until the first session must be given up; without end if there is none to lose.
    pub(crate) fn time_left(&self, now: Time) -> Duration {
        let first = self.sessions.keys().filter_map(|handle| self.deadline(*handle)).min();
        first.map_or(Duration::MAX, |first| first.since(now))
    }

    /// Remembers by when a renewal that was just sent must be answered: when half of what is left is over, but not
    /// before there can be another leader.
    pub(crate) fn watch_renewal(&mut self, now: Time, renewal: RequestId) {
        let by = now + (self.time_left(now) / 2).max(self.net.election);
        if let Some(up) = self.net.link.as_mut().and_then(|l| l.up_mut()) {
            up.renewal = Some((renewal, by));
        }
    }

    /// What a server is told that this client comes for.
    pub(crate) fn errand(&self, now: Time) -> Errand {
        let left = self.time_left(now);
        if left < Duration::MAX {
            return Errand::Keep { within_ms: u32::try_from(millis(left)).unwrap_or(u32::MAX) };
        }
        let operates = self.calls.values().any(Call::is_operators);
        if operates { Errand::Operate } else { Errand::Visit }
    }

    pub(crate) fn needs_leader(&self) -> bool {
        !self.sessions.is_empty() || self.calls.values().any(Call::needs_leader)
    }

    /// Whether the connection is to a node that does not lead, though somebody needs the leader.
    pub(crate) fn on_the_way_to_leader(&self) -> bool {
        let up = self.net.link.as_ref().and_then(|l| l.up());
        up.is_some_and(|up| !up.leads()) && self.needs_leader()
    }

    /// Whether requests of sessions can be sent.
    pub(crate) fn leader_link(&self) -> bool {
        self.net.link.as_ref().and_then(|l| l.up()).is_some_and(Up::leads)
    }

    /// Leaves a node that does not lead, unless it is the place to wait for news of a leader.
    pub(crate) fn seek_leader(&mut self, now: Time) {
        let Some(up) = self.net.link.as_ref().and_then(|l| l.up()) else { return };
        let (leader, until) = (up.leader, up.waits_until);
        if until != Time::FAR {
            if now < until {
                return;
            }
            self.net.forgive(leader);
        } else if up.announces_leaders() {
            let left = self.time_left(now);
            let until = self.net.wait_for_news(now, leader, &self.config, left, &mut self.rng);
            if let (Some(until), Some(up)) = (until, self.net.link.as_mut().and_then(|l| l.up_mut())) {
                up.waits_until = until;
                return;
            }
        }
        self.leave(now, leader);
    }

    /// Leaves a server that does not lead.
    pub(crate) fn leave(&mut self, now: Time, leader: Option<NodeId>) {
        let from = self.net.link.as_ref().and_then(|l| l.up()).map(|up| up.node);
        if self.hang_up(LinkError::NotLeader { leader }).is_some() {
            self.net.hinted(now, from, leader, &self.config, &mut self.rng);
            self.hurry(now);
        }
    }

    /// Gives up the connection because it failed.
    pub(crate) fn drop_link(&mut self, now: Time, error: LinkError) {
        let is_cut = error == LinkError::Closed && self.is_worth_coming_back();
        let is_full = matches!(error, LinkError::Refused { reason: RefusedReason::Full, .. });
        if error == LinkError::Timeout {
            self.net.timed_out();
        }
        let Some(link) = self.hang_up(error) else { return };
        // Where some other node has something to answer too, it is asked meanwhile.
        let awaits_room =
            is_full && self.calls.values().all(Call::needs_leader) && self.net.await_room(&link);
        if is_cut {
            self.net.come_back(now, &link, &self.config, &mut self.rng);
        } else if !awaits_room {
            self.net.failed(now, &link, &self.config, &mut self.rng);
        }
        self.hurry(now);
    }

    /// Whether to try the same server first when its connection breaks: so if it leads, did what it was asked,
    /// and would have told us of another leader.
    fn is_worth_coming_back(&self) -> bool {
        let up = self.net.link.as_ref().and_then(|l| l.up());
        self.net.failures == 0
            && up.is_some_and(|up| up.leads() && up.announces_leaders())
            && self.needs_leader()
    }

    /// Who has not much time left cannot make long pauses.
    fn hurry(&mut self, now: Time) {
        let left = self.time_left(now);
        self.net.hurry(now, left, &self.config);
    }

    /// Whether a node that led, as it said, and tells of leaders, says by refusing this that it leads no more.
    pub(crate) fn is_deposed(&self, what: &What, leader: Option<NodeId>) -> bool {
        let up = self.net.link.as_ref().and_then(|l| l.up());
        let led = up.is_some_and(|up| up.announces_leaders() && up.leads() && leader != Some(up.node));
        // Of what any node can answer it says only that another should be asked.
        led && !self.is_for_any_node(what)
    }

    fn is_for_any_node(&self, what: &What) -> bool {
        match what {
            What::Call(call) => self.calls.get(call).is_some_and(|call| !call.needs_leader()),
            _ => false,
        }
    }

    /// The node connected says who leads.
    pub(crate) fn leader_changed(&mut self, now: Time, leader: Option<NodeId>) {
        let needs_leader = self.needs_leader();
        let Some(up) = self.net.link.as_mut().and_then(|l| l.up_mut()) else { return };
        let (led, announces) = (up.leads(), up.announces_leaders());
        up.leader = leader;
        (up.waits_until, up.yields_until) = (Time::FAR, Time::FAR);
        let leads = up.leads();
        self.net.hear_of(leader);
        if announces {
            // It is news, so whoever is named has been elected since it failed us.
            self.net.forgive(leader);
            if led {
                self.detach();
                // There was a leader until this moment, and an election is due.
                self.net.failures = self.net.failures.max(1);
            }
        }
        match (leads, led) {
            (true, true) if !announces => self.renew_all(now),
            (true, _) if announces => self.join_crowd(now),
            (true, _) => self.everybody_wants(),
            // Whether to wait here is decided when all that has arrived is looked at.
            (false, _) if announces || !needs_leader => {}
            (false, _) => self.leave(now, leader),
        }
    }

    /// The node has been deposed, if only to lead anew: nothing is attached to it any more, and what it was asked as
    /// the leader will be asked again. Its answers to that are under way, and count no more.
    fn detach(&mut self) {
        self.detach_all(|call| call.needs_leader());
        let Some(mut link) = self.net.link.take() else { return };
        if let Some(up) = link.up_mut() {
            up.renewal = None;
            for pending in up.pending.values_mut().filter(|pending| !self.is_for_any_node(&pending.what)) {
                pending.what = What::Void;
            }
        }
        self.net.link = Some(link);
    }

    /// Forgets what is on its way, and of calls so much.
    pub(crate) fn detach_all(&mut self, calls: impl Fn(&Call) -> bool) {
        self.renewals_due = false;
        self.detach_sessions();
        self.detach_claims();
        self.detach_writes();
        self.detach_posts();
        self.calls.values_mut().filter(|call| calls(call)).for_each(|call| call.request = None);
    }
}
