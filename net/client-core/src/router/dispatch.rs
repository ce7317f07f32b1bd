//! The router as the owner of its channel: what it needs of each shard's connection, and who gets each timer and answer.

use ::core::time::Duration;
use palisade_types::limits::TTL_DEFAULT;
use palisade_types::time::millis;
use palisade_types::{Outcome, Refusal, Reply, ShardId, Signature, Time};
use palisade_wire::{Errand, Push};

use super::Router;
use super::outbox::{Item, Subject};
use super::part::{Change, Part};
use super::sessions::Sessions;
use crate::api::{Event, LostReason};
use crate::channel::{
    Channel, ClusterEvent, ConnectionEvent, ConnectionId, Demand, Need, Owner, Pending, Readiness,
};
use crate::io::LinkError;
use crate::timeouts::up_to;

/// A client that waits for nothing reattaches to a new leader within this …
const REATTACH_MAX: Duration = Duration::from_millis(500);
/// … and within this part of what is left of its shortest lease.
const REATTACH_SHARE: u32 = 8;

impl Owner for Router {
    type Subject = Subject;
    type Event = Event;

    fn channel(&self) -> &Channel<Subject, Event> {
        &self.out.channel
    }

    fn channel_mut(&mut self) -> &mut Channel<Subject, Event> {
        &mut self.out.channel
    }

    fn need(&self, ConnectionId { shard, .. }: ConnectionId) -> Need {
        let (leader, has_opened) = (self.has_work_for_leader(shard), self.sessions.parts.has_opened(shard));
        let mut calls = self.calls.in_shard(shard).peekable();
        Need {
            link: leader || calls.peek().is_some(),
            leader,
            // A lease cannot wait for a follower, which may be far behind.
            is_pinned: !has_opened && self.seeks_leader(shard) && calls.any(|(_, call)| call.keeps_follower),
            standbys: if has_opened { usize::MAX } else { 0 },
            is_hurried: false,
        }
    }

    fn demand(&self, ConnectionId { shard, .. }: ConnectionId) -> Demand {
        let left = self.sessions.parts.time_left(shard, self.out.now());
        let errand = match left {
            Duration::MAX if self.calls.in_shard(shard).any(|(_, call)| call.request.is_of_operator()) => {
                Errand::Operate
            }
            // A deletion makes room, so it comes in like a holder that has just renewed.
            Duration::MAX if self.sessions.cleans_up(shard) => {
                Errand::Keep { within_ms: millis(TTL_DEFAULT) as u32 }
            }
            Duration::MAX => Errand::Visit,
            left => Errand::Keep { within_ms: u32::try_from(millis(left)).unwrap_or(u32::MAX) },
        };
        let any_node = self.calls.in_shard(shard).any(|(_, call)| !call.needs_leader);
        Demand {
            left,
            leader: self.has_work_for_leader(shard),
            any_node,
            is_awaited: !self.only_holds(shard),
            waits_in_line: true,
            errand,
        }
    }

    fn needs_leader(subject: &Subject) -> bool {
        !matches!(subject, Subject::Call { needs_leader: false, .. })
    }

    /// The retry of an operator's call might be refused.
    fn keeps_link(&self, id: ConnectionId) -> bool {
        self.calls
            .in_shard(id.shard)
            .any(|(_, call)| call.attempts.in_flight.is_some() && call.request.is_of_operator())
    }

    fn next_timer(&self) -> Time {
        self.out.timers.next()
    }

    fn run_timers(&mut self, _is_tick: bool) {
        while let Some(item) = self.out.timers.due(self.out.now()) {
            let Router { out, sessions, calls } = self;
            match item {
                Item::Part(name) => {
                    if let Some(change) =
                        sessions.parts.update(out, name, |part, out| part.overdue(out.now())).flatten()
                    {
                        sessions.apply(out, name, change);
                    }
                }
                Item::Claim(claim) => sessions.claims.due(out, &mut sessions.parts, claim),
                Item::Call(shard, call) => calls.schedule(out, shard, call),
                Item::Write(write) => sessions.writes.due(out, write),
                Item::Registration(id) => sessions.claims.registry.schedule(out, id),
                Item::Session(handle) => sessions.review(out, handle),
                Item::Reattach(shard) => self.queue_all(shard),
            }
        }
    }

    fn cluster_event(&mut self, event: ClusterEvent) {
        let Router { out, sessions, calls } = self;
        match event {
            ClusterEvent::Known => {
                out.shards().for_each(|shard| out.clear_queue(shard));
                sessions.route(out);
                calls.route(out);
                // A client that has asked its home shard only for the layout keeps no connection there.
                let (home, has_work) =
                    (out.channel.cluster.home(), |shard| self.need(ConnectionId::first(shard)).link);
                if !has_work(home) && self.out.shards().any(has_work) {
                    self.out.channel.close(ConnectionId::first(home));
                }
            }
            ClusterEvent::Confirmed => {}
            ClusterEvent::Replaced => {
                sessions.cluster_replaced(out);
                calls.cluster_replaced(out);
            }
        }
    }

    fn event(&mut self, id: ConnectionId, event: ConnectionEvent<Subject>) -> Result<(), LinkError> {
        let (Router { out, sessions, calls }, shard) = (&mut *self, id.shard);
        match event {
            ConnectionEvent::Ready(Readiness::Connected) => self.queue_all(shard),
            ConnectionEvent::Ready(Readiness::Failover) => self.reattach(shard),
            ConnectionEvent::Reply(request, reply, signature) => {
                return self.reply(shard, request, reply, signature);
            }
            ConnectionEvent::Push(Push::SessionEnded { session, cause }, _) => {
                if let Some(name) = sessions.parts.by_id(shard, session).map(|part| part.name) {
                    sessions.apply(out, name, Change::Ended(LostReason::Ended(cause)));
                }
            }
            ConnectionEvent::Push(Push::Finished { session, ticket, outcome: Outcome::Forced }, _)
                if let Some(part) = sessions.parts.by_id(shard, session)
                    && part.has_registered
                    && !part.tickets.contains_key(&ticket) =>
            {
                let name = part.name;
                sessions.writes.displaced(out, &mut sessions.parts, name, ticket);
            }
            ConnectionEvent::Push(push, signature) => {
                sessions.claims.push(out, &mut sessions.parts, shard, push, signature);
            }
            // What belongs to a session is sent again when that has attached.
            ConnectionEvent::Unanswered(subjects) => subjects.into_iter().for_each(|subject| match subject {
                Subject::Call { call, .. } => calls.unanswered(shard, call),
                Subject::Registration(id) => sessions.claims.registry.unanswered(out, id),
                _ => {}
            }),
            ConnectionEvent::Deposed => {
                out.channel.touch(id).set_due(Time::FAR);
                out.set_reattach(shard, Time::FAR);
                self.detach(shard);
            }
            ConnectionEvent::Down => {
                out.clear_queue(shard);
                self.detach(shard);
            }
        }
        Ok(())
    }

    /// Renewals go first, and the rest as far as the node takes it.
    fn send(&mut self, ConnectionId { shard, .. }: ConnectionId) {
        if self.out.is_reattach_due(shard) {
            self.queue_all(shard);
        }
        let Router { out, sessions, calls } = self;
        if out.peer(shard).is_some() {
            sessions.parts.send_renewals(out, shard);
        }
        while let Some((item, peer)) = out.next_item(shard) {
            match item {
                Item::Call(shard, call) => calls.send(out, shard, call, peer),
                // All is queued again when there is a leader.
                _ if !peer.leads() => {}
                Item::Part(name) => sessions.send(out, name),
                Item::Claim(claim) => _ = sessions.claims.send(out, &mut sessions.parts, claim),
                Item::Write(write) => _ = sessions.writes.send(out, &mut sessions.parts, write),
                Item::Registration(id) => sessions.claims.registry.send(out, id),
                Item::Session(_) | Item::Reattach(_) => {}
            }
        }
    }
}

impl Router {
    fn has_work_for_leader(&self, shard: ShardId) -> bool {
        self.sessions.parts.in_shard(shard).next().is_some()
            || self.sessions.claims.registry.has_work(shard)
            || self.calls.in_shard(shard).any(|(_, call)| call.needs_leader)
    }

    /// Whether the connection is at a follower, although some work needs the leader.
    pub(super) fn seeks_leader(&self, shard: ShardId) -> bool {
        self.out.peer(shard).is_some_and(|peer| !peer.leads()) && self.has_work_for_leader(shard)
    }

    /// Whether the shard has sessions, and nobody waits for an answer.
    fn only_holds(&self, shard: ShardId) -> bool {
        let Sessions { parts, claims, .. } = &self.sessions;
        let is_held = |id| claims.get(id).is_some_and(|claim| claim.held().is_some());
        let is_at_rest = |part: &Part| {
            part.is_open() && part.writes.is_empty() && part.claims.iter().copied().all(is_held)
        };
        parts.in_shard(shard).next().is_some()
            && self.calls.in_shard(shard).next().is_none()
            && claims.registry.in_shard(shard).next().is_none()
            && parts.in_shard(shard).all(is_at_rest)
    }

    /// All clients learn of a new leader at once, so those that only hold something let the others go first. They
    /// never put off a renewal that is due, because this leader may not last.
    fn reattach(&mut self, shard: ShardId) {
        if !self.out.peer(shard).is_some_and(|peer| peer.leads()) || !self.only_holds(shard) {
            return self.queue_all(shard);
        }
        let now = self.out.now();
        let parts = &self.sessions.parts;
        let longest = (parts.time_left(shard, now) / REATTACH_SHARE).min(REATTACH_MAX);
        let within = parts.in_shard(shard).map(|part| part.until_renewal(now)).fold(longest, Duration::min);
        let at = now + up_to(within, &mut self.out.channel.rng);
        self.out.set_reattach(shard, at);
    }

    /// On a new link, and on one whose node has become the leader, everything asks again.
    fn queue_all(&mut self, shard: ShardId) {
        let Router { out, sessions, calls } = self;
        out.set_reattach(shard, Time::FAR);
        let parts = sessions.parts.in_shard(shard).map(|part| Item::Part(part.name));
        let calls = calls.in_shard(shard).map(|(call, _)| Item::Call(shard, call));
        let registrations = sessions.claims.registry.in_shard(shard).map(Item::Registration);
        parts.chain(calls).chain(registrations).for_each(|item| out.queue_upkeep(shard, item));
    }

    fn detach(&mut self, shard: ShardId) {
        let Sessions { parts, claims, writes, .. } = &mut self.sessions;
        parts.detach(shard);
        parts.in_shard(shard).for_each(|part| claims.detach(part));
        writes.detach(parts, shard);
    }

    fn reply(
        &mut self,
        shard: ShardId,
        Pending { id, what, sent }: Pending<Subject>,
        reply: Reply,
        signature: Option<Signature>,
    ) -> Result<(), LinkError> {
        let Router { out, sessions, calls } = self;
        if let Reply::Refused(Refusal::SessionEnded { session, cause }) = reply
            && let Some(name) = sessions.parts.by_id(shard, session).map(|part| part.name)
        {
            sessions.apply(out, name, Change::Ended(LostReason::Ended(cause)));
        }
        let Sessions { parts, claims, writes, .. } = sessions;
        match what {
            Subject::Claim(claim) => claims.reply(out, parts, (claim, id), reply, signature)?,
            Subject::Write(write) => writes.reply(out, (parts, claims), (write, id), reply)?,
            Subject::Call { call, .. } => calls.reply(out, shard, call, reply)?,
            Subject::Registration(id) => claims.registry.reply(out, id, reply)?,
            Subject::Part(name) => {
                if let Some(change) = parts.reply(out, name, id, reply)? {
                    sessions.apply(out, name, change);
                }
            }
            Subject::Renewal(what) => {
                for (name, change) in parts.renewal_reply(out, shard, Pending { id, what, sent }, reply)? {
                    sessions.apply(out, name, change);
                }
            }
        }
        Ok(())
    }
}
