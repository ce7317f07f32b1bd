//! What a client needs the leader for, how it waits for one, and what it does when there is another.

use ::core::time::Duration;
use alloc::collections::BTreeMap;
use palisade_types::time::millis;
use palisade_types::{NodeId, RequestId, Time};
use palisade_wire::Errand;

use crate::api::{CallId, LinkError};
use crate::call::Call;
use crate::connection::{Demand, Need};
use crate::core::{Core, What};
use crate::link::Peer;
use crate::session::Session;
use crate::timeouts::up_to;
use crate::timers::Item;

/// A client that waits for nothing reattaches to a new leader within this …
const REATTACH_MAX: Duration = Duration::from_millis(500);
/// … and within this part of what is left of its shortest lease.
const REATTACH_SHARE: u32 = 8;

impl Core {
    /// What is left until the first session must be given up; without end if there is none to lose.
    pub(crate) fn time_left(&self, now: Time) -> Duration {
        match self.next_expiry() {
            Time::FAR => Duration::MAX,
            first => first.since(now),
        }
    }

    pub(crate) fn demand(&self, now: Time) -> Demand {
        let any_node = !self.calls.values().all(Call::needs_leader);
        Demand {
            left: self.time_left(now),
            leader: self.needs_leader(),
            any_node,
            is_awaited: !self.only_holds(),
        }
    }

    pub(crate) fn need(&self) -> Need {
        Need {
            link: !self.is_idle(),
            leader: self.needs_leader(),
            // A lease cannot wait for a follower, which may be far behind.
            is_pinned: self.by_id.is_empty()
                && self.seeks_leader()
                && self.calls.values().any(Call::keeps_link),
            standbys: if self.by_id.is_empty() { 0 } else { usize::MAX },
        }
    }

    /// Whether the last who wanted to send something is a caller, and not the timer of a session.
    pub(crate) fn is_newly_awaited(&self) -> bool {
        self.wanting.back().is_some_and(|item| match item {
            Item::Session(handle) => self.sessions.get(handle).is_some_and(|session| !session.is_open()),
            _ => true,
        })
    }

    /// A renewal that was just sent must be answered when half of what is left is over, so that another leader can still
    /// answer in its place; but not before there can be one.
    pub(crate) fn watch_renewal(&mut self, now: Time, renewal: RequestId) {
        self.renewal = renewal;
        self.connection.set_due(now + (self.time_left(now) / 2).max(self.endpoints.election));
    }

    /// What a node is told that this client comes for.
    pub(crate) fn purpose(&self, left: Duration) -> Errand {
        if left < Duration::MAX {
            return Errand::Keep { within_ms: u32::try_from(millis(left)).unwrap_or(u32::MAX) };
        }
        let operates = self.calls.values().any(Call::is_operators);
        if operates { Errand::Operate } else { Errand::Visit }
    }

    fn needs_leader(&self) -> bool {
        !self.sessions.is_empty() || self.registry.has_guests() || self.calls.values().any(Call::needs_leader)
    }

    /// Whether the link is to a node that does not lead, though somebody needs the leader.
    pub(crate) fn seeks_leader(&self) -> bool {
        self.connection.peer().is_some_and(|peer| !peer.leads()) && self.needs_leader()
    }

    /// Whether requests of sessions can be sent.
    pub(crate) fn leader_link(&self) -> bool {
        self.connection.peer().is_some_and(Peer::leads)
    }

    /// The node has refused a request because it does not lead.
    pub(crate) fn refused_as_follower(&mut self, now: Time, what: &What, leader: Option<NodeId>) {
        let has_led = |peer: Peer| peer.announces_leaders() && peer.leads() && leader != Some(peer.node);
        // Of what any node can answer it says only that another should be asked.
        match self.connection.peer().is_some_and(has_led) && !is_for_any_node(what, &self.calls) {
            true => {
                if let Some(before) = self.connection.leader_changed(leader, None, &mut self.endpoints) {
                    self.leader_changed(now, before);
                }
            }
            false => self.close_link(now, LinkError::NotLeader { leader }),
        }
    }

    /// The node connected has said who leads.
    pub(crate) fn leader_changed(&mut self, now: Time, before: Peer) {
        let (announces, leader) =
            (before.announces_leaders(), self.connection.peer().and_then(|peer| peer.leader));
        self.reattach_at = Time::FAR;
        if announces && before.leads() {
            self.deposed();
        }
        match self.leader_link() {
            true if announces => self.reattach(now),
            true if before.leads() => self.renew_all(now),
            true => self.everybody_wants(),
            false if !announces && self.needs_leader() => {
                self.close_link(now, LinkError::NotLeader { leader })
            }
            // Whether to wait here is decided when all that has arrived is looked at.
            false => {}
        }
    }

    /// Asks everything again on a link that stood before. All clients learn of a new leader at once, so those that only
    /// hold something let the others go first.
    pub(crate) fn reattach(&mut self, now: Time) {
        if !self.leader_link() || !self.only_holds() {
            return self.everybody_wants();
        }
        let within = (self.time_left(now) / REATTACH_SHARE).min(REATTACH_MAX);
        self.reattach_at = now + up_to(within, &mut self.rng);
    }

    /// Whether it has sessions, and nobody waits for an answer.
    fn only_holds(&self) -> bool {
        !self.sessions.is_empty()
            && self.calls.is_empty()
            && self.writes.is_empty()
            && self.registry.posts().next().is_none()
            && self.sessions.values().all(Session::is_open)
            && self.claims.values().all(|claim| claim.held().is_some())
    }

    /// Reattaches when the others have had their time, or as soon as there is something to send.
    pub(crate) fn reattach_if_due(&mut self, now: Time) {
        if self.reattach_at != Time::FAR && (now >= self.reattach_at || !self.wanting.is_empty()) {
            self.reattach_at = Time::FAR;
            self.everybody_wants();
        }
    }

    /// The node has been deposed, if only to lead anew: nothing is attached to it any more, and what it was asked as
    /// the leader will be asked again. Its answers to that are under way, and count no more.
    fn deposed(&mut self) {
        self.detach_all(Call::needs_leader);
        self.connection.set_due(Time::FAR);
        self.connection.disown(|what| !is_for_any_node(what, &self.calls));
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

fn is_for_any_node(what: &What, calls: &BTreeMap<CallId, Call>) -> bool {
    matches!(what, What::Call(call) if calls.get(call).is_some_and(|call| !call.needs_leader()))
}
