//! The parts of all sessions, by shard, with their timers and their renewals.

use ::core::time::Duration;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use palisade_types::{Refusal, Reply, RequestId, SessionId, ShardId, Time};
use palisade_wire::{RENEW_SESSIONS_MAX, Request};

use super::outbox::{Item, Outbox, PartId, Subject, Table, of_shard};
use super::part::{Change, Part};
use crate::api::{LostReason, SessionHandle};
use crate::channel::{ConnectionId, Pending};
use crate::io::LinkError;
use crate::timeouts::up_to;
use crate::timers::Timers;

#[derive(Debug, Default)]
struct Shard {
    parts: Table<SessionHandle, Part>,
    by_id: BTreeMap<SessionId, SessionHandle>,
    /// The deadlines of the open parts.
    expiries: Timers<SessionHandle>,
    /// Some part is due for a renewal.
    must_renew: bool,
    last_renewal: Option<RequestId>,
}

#[derive(Debug, Default)]
pub(super) struct Parts(Vec<Shard>);

impl Parts {
    fn shard(&self, shard: ShardId) -> Option<&Shard> {
        self.0.get(shard.0 as usize)
    }

    pub(super) fn get(&self, name: PartId) -> Option<&Part> {
        self.shard(name.shard)?.parts.get(&name.session)
    }

    /// For its claims, writes and tickets. What can move its timers goes through [`Parts::update`].
    pub(super) fn get_mut(&mut self, name: PartId) -> Option<&mut Part> {
        self.0.get_mut(name.shard.0 as usize)?.parts.get_mut(&name.session)
    }

    pub(super) fn by_id(&self, shard: ShardId, id: SessionId) -> Option<&Part> {
        self.get(PartId { shard, session: *self.shard(shard)?.by_id.get(&id)? })
    }

    pub(super) fn in_shard(&self, shard: ShardId) -> impl Iterator<Item = &Part> {
        self.shard(shard).into_iter().flat_map(|shard| shard.parts.values())
    }

    pub(super) fn of_session(&self, session: SessionHandle) -> impl Iterator<Item = &Part> {
        self.0.iter().filter_map(move |shard| shard.parts.get(&session))
    }

    pub(super) fn names(&self, session: SessionHandle) -> Vec<PartId> {
        self.of_session(session).map(|part| part.name).collect()
    }

    /// Whether the shard has opened any part.
    pub(super) fn has_opened(&self, shard: ShardId) -> bool {
        self.shard(shard).is_some_and(|shard| !shard.by_id.is_empty())
    }

    /// When the first open part is lost unless it is renewed.
    pub(super) fn next_expiry(&self) -> Time {
        self.0.iter().map(|shard| shard.expiries.next()).fold(Time::FAR, Time::min)
    }

    /// What is left of the shortest lease in a shard. Without end if there is none.
    pub(super) fn time_left(&self, shard: ShardId, now: Time) -> Duration {
        match self.shard(shard).map(|shard| shard.expiries.next()) {
            None | Some(Time::FAR) => Duration::MAX,
            Some(first) => first.since(now),
        }
    }

    pub(super) fn insert(&mut self, out: &mut Outbox, part: Part) {
        part.queue(out);
        of_shard(&mut self.0, part.name.shard).parts.insert(part.name.session, part);
    }

    pub(super) fn remove(&mut self, out: &mut Outbox, name: PartId) -> Option<Part> {
        let shard = self.0.get_mut(name.shard.0 as usize)?;
        let mut part = shard.parts.swap_remove(&name.session)?;
        out.timers.set(Item::Part(name), &mut part.timer, Time::FAR);
        shard.expiries.set(name.session, &mut part.expiry, Time::FAR);
        part.id.and_then(|id| shard.by_id.remove(&id));
        out.touch(name.shard);
        Some(part)
    }

    /// Changes a part, and then sets its timers.
    pub(super) fn update<T>(
        &mut self,
        out: &mut Outbox,
        name: PartId,
        change: impl FnOnce(&mut Part, &mut Outbox) -> T,
    ) -> Option<T> {
        let shard = self.0.get_mut(name.shard.0 as usize)?;
        let part = shard.parts.get_mut(&name.session)?;
        let (result, now) = (change(part, out), out.now());
        if part.timer <= now {
            part.queue(out);
        }
        let (next, expiry) = (part.next_time(now), part.deadline().unwrap_or(Time::FAR));
        out.timers.set(Item::Part(name), &mut part.timer, next);
        shard.expiries.set(name.session, &mut part.expiry, expiry);
        if part.renew_at <= now && part.renews && !part.is_closing {
            shard.must_renew = true;
            out.touch(name.shard);
        }
        Some(result)
    }

    /// The node of a shard has forgotten all parts.
    pub(super) fn detach(&mut self, shard: ShardId) {
        let shard = of_shard(&mut self.0, shard);
        shard.must_renew = false;
        shard.parts.values_mut().for_each(Part::detach);
    }

    /// Takes the answer to open, attach or close.
    pub(super) fn reply(
        &mut self,
        out: &mut Outbox,
        name: PartId,
        request: RequestId,
        reply: Reply,
    ) -> Result<Option<Change>, LinkError> {
        if let Reply::Opened { session, ttl_ms: 1.., .. } = reply
            && self.get(name).is_some()
        {
            if self.by_id(name.shard, session).is_some() {
                let reason = "the token belongs to another session of this client".into();
                return Ok(Some(Change::Ended(LostReason::Refused(Refusal::BadRequest { reason }))));
            }
            of_shard(&mut self.0, name.shard).by_id.insert(session, name.session);
        }
        self.update(out, name, |part, out| part.reply(out, request, reply)).unwrap_or(Ok(None))
    }

    /// One frame renews all open parts of a shard that are due, or nearly.
    pub(super) fn send_renewals(&mut self, out: &mut Outbox, shard: ShardId) {
        if !self.0.get_mut(shard.0 as usize).is_some_and(|it| ::core::mem::take(&mut it.must_renew)) {
            return;
        }
        let now = out.now();
        let is_due =
            |it: &&Part| it.is_attached && !it.is_closing && it.renews && it.renew_at <= now + it.ttl / 6;
        let due = || self.in_shard(shard).filter(is_due);
        // Clients that came back together would otherwise renew together for ever.
        let shortest = due().map(|part| part.ttl).min().filter(|_| due().any(|part| part.is_back));
        let early = shortest.map_or(Duration::ZERO, |ttl| up_to(ttl / 6, &mut out.channel.rng));
        // The renewal that confirms a part may wait for a commit, and must not hold up the parts that have locks.
        let groups = [false, true].map(|is_open| -> Vec<_> {
            let parts = due().filter(|part| part.is_open() == is_open);
            parts.filter_map(|part| Some((part.name.session, part.id?))).collect()
        });
        for chunk in groups.iter().flat_map(|group| group.chunks(RENEW_SESSIONS_MAX)) {
            let (handles, sessions) = chunk.iter().copied().unzip();
            let request = out.send(shard, Subject::Renewal(handles), &Request::Renew { sessions });
            of_shard(&mut self.0, shard).last_renewal = Some(request);
            // The answer must come when half of what is left is over, so that another leader can still answer in its
            // place. But there is no use in leaving before another can be elected.
            let patience = (self.time_left(shard, now) / 2).max(out.channel.cluster.election_timeout(shard));
            out.channel.touch(ConnectionId::first(shard)).set_due(now + patience);
            for &(session, _) in chunk {
                self.update(out, PartId { shard, session }, |part, _| {
                    (part.renew_at, part.is_back) = (now + (part.ttl / 3 - early), false);
                });
            }
        }
    }

    /// Takes the answer to a renewal, and returns what it has changed.
    pub(super) fn renewal_reply(
        &mut self,
        out: &mut Outbox,
        shard: ShardId,
        Pending { id, what: sessions, sent }: Pending<Vec<SessionHandle>>,
        reply: Reply,
    ) -> Result<Vec<(PartId, Change)>, LinkError> {
        if of_shard(&mut self.0, shard).last_renewal == Some(id) {
            out.channel.touch(ConnectionId::first(shard)).set_due(Time::FAR);
        }
        let (refused, mut failure) = match reply {
            Reply::Renewed { refused } => (refused, None),
            Reply::Refused(refusal) => (Vec::new(), Some(refusal)),
            _ => return Err(LinkError::wrong_answer()),
        };
        let (mut changes, mut not_renewed) = (Vec::new(), BTreeSet::new());
        for refusal in refused {
            let (Refusal::SessionEnded { session, .. } | Refusal::NotAttached { session }) = refusal else {
                // It does not say which session it means, so none may count on the renewal.
                failure = Some(refusal);
                break;
            };
            let Some(name) = self.by_id(shard, session).map(|part| part.name) else { continue };
            not_renewed.insert(name.session);
            match refusal {
                Refusal::SessionEnded { cause, .. } => {
                    changes.push((name, Change::Ended(LostReason::Ended(cause))))
                }
                _ => _ = self.update(out, name, Part::not_attached),
            }
        }
        let least = out.channel.cluster.config.backoff_min;
        let again = failure.map(|refusal| out.now() + out.pause(Some(&refusal), 0).max(least));
        for session in sessions.into_iter().filter(|session| !not_renewed.contains(session)) {
            let name = PartId { shard, session };
            let change = self.update(out, name, |part, out| {
                let Some(again) = again else { return part.renewed(out, sent) };
                if part.is_attached {
                    part.renew_at = part.renew_at.min(again);
                }
                None
            });
            changes.extend(change.flatten().map(|change| (name, change)));
        }
        Ok(changes)
    }
}
