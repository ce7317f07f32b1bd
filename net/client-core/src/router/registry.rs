//! Registrations of keys for resources. Mostly an acquire registers its own resource, and nothing is kept here. That does
//! not hold for a place in a pool, or for a resource in another shard. Beside the first such acquire,
//! the client puts the pair on record in the resource's shard, and hears whether another key is there. No acquire waits
//! for that.
//!
//! A registration is retried as long as a claim wants to know the answer. Answers are remembered for the whole client, up to
//! a bound, and not asked for again. So a conflict that is fixed stays a warning to a client that has met it.

mod answers;
mod pairs;

use ::core::time::Duration;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use palisade_types::{Key, Mutant, Name, Reply, ShardId, Time};
use palisade_wire::Request;

use super::outbox::{Item, Outbox, RegistrationId, Subject};
use crate::api::{ClaimId, Conflict, Event};
use crate::io::LinkError;
use crate::retry::{Attempts, cluster_is_full, is_hopeless};
use answers::Answers;

/// A lock may be released before the shard of its resource is reached. That shard has so much longer to hear of the pair.
const LINGER: Duration = Duration::from_secs(5);

/// A registration that is not answered yet.
#[derive(Debug)]
struct Registration {
    resource: Name,
    key: Key,
    /// The claims that want to know the answer.
    waiting: BTreeSet<ClaimId>,
    /// Until when it is retried although no claim waits.
    lingers_until: Option<Time>,
    attempts: Attempts,
    timer: Time,
}

impl Registration {
    fn is_wanted(&self) -> bool {
        !self.waiting.is_empty() || self.lingers_until.is_some()
    }
}

#[derive(Debug)]
pub(super) struct Registry {
    unanswered: BTreeMap<RegistrationId, Registration>,
    answers: Answers,
}

impl Registry {
    pub(super) fn new(seed: u64) -> Registry {
        Registry { unanswered: BTreeMap::new(), answers: Answers::new(seed) }
    }

    pub(super) fn in_shard(&self, shard: ShardId) -> impl Iterator<Item = RegistrationId> {
        self.unanswered.range((shard, 0)..=(shard, u64::MAX)).map(|(id, _)| *id)
    }

    /// Whether the leader of a shard is needed for a registration.
    pub(super) fn has_work(&self, shard: ShardId) -> bool {
        self.unanswered.range((shard, 0)..=(shard, u64::MAX)).any(|(_, it)| it.is_wanted())
    }

    /// Tells a claim what is known of its resource, or lets it wait for the answer. Does nothing if the resource belongs
    /// to `registering`, the shard in which the acquire registers it.
    pub(super) fn join(
        &mut self,
        out: &mut Outbox,
        claim: ClaimId,
        resource: &Name,
        key: &Key,
        registering: Option<ShardId>,
    ) -> Option<RegistrationId> {
        let is_misled = out.channel.mutants.has(Mutant::ResourceClaimedInKeysShard);
        let shard = out.channel.cluster.shard_of(if is_misled { key } else { resource });
        if registering == Some(shard) {
            return None;
        }
        let id @ (_, pair) = (shard, self.answers.pair(resource, key));
        if !self.answers.contains(pair) {
            let new = || {
                out.queue(shard, Item::Registration(id));
                let (resource, key) = (resource.clone(), key.clone());
                let (waiting, attempts) = Default::default();
                Registration { resource, key, waiting, lingers_until: None, attempts, timer: Time::FAR }
            };
            self.unanswered.entry(id).or_insert_with(new).waiting.insert(claim);
        } else if let Some(conflict) = self.answers.conflict(pair, resource) {
            out.emit(Event::ClaimConflict { claim, conflict });
        }
        Some(id)
    }

    /// Reports a conflict for the log, once for each pair.
    pub(super) fn report(&mut self, out: &mut Outbox, key: Key, conflict: &Conflict) {
        if self.answers.note_report(&conflict.resource, &key) {
            out.emit(Event::ResourceConflict { key, conflict: conflict.clone() });
        }
    }

    /// A claim in this shard no longer wants to know.
    pub(super) fn leave(
        &mut self,
        out: &mut Outbox,
        id: Option<RegistrationId>,
        claim: ClaimId,
        shard: ShardId,
    ) {
        if let Some(id) = id
            && let Some(registration) = self.unanswered.get_mut(&id)
            && registration.waiting.remove(&claim)
        {
            registration.lingers_until = (shard != id.0).then(|| out.now() + LINGER);
            self.schedule(out, id);
        }
    }

    /// Sets the timer of a registration and queues it, or forgets it if nobody wants it. The answer to one that is on its
    /// way is still taken, so that the next acquire need not ask again.
    pub(super) fn schedule(&mut self, out: &mut Outbox, id: RegistrationId) {
        let (now, Some(it)) = (out.now(), self.unanswered.get_mut(&id)) else { return };
        it.lingers_until.take_if(|until| now >= *until);
        let next = it.attempts.pause_end(now).min(it.lingers_until.unwrap_or(Time::FAR));
        out.timers.set(Item::Registration(id), &mut it.timer, next);
        if it.is_wanted() || it.attempts.in_flight.is_some() {
            out.queue_upkeep(id.0, Item::Registration(id));
        } else {
            self.remove(out, id);
        }
    }

    fn remove(&mut self, out: &mut Outbox, id: RegistrationId) -> Option<Registration> {
        let mut registration = self.unanswered.remove(&id)?;
        out.timers.set(Item::Registration(id), &mut registration.timer, Time::FAR);
        out.touch(id.0);
        Some(registration)
    }

    /// Another cluster has another registry.
    pub(super) fn clear(&mut self, out: &mut Outbox) {
        self.unanswered
            .keys()
            .copied()
            .collect::<Vec<_>>()
            .into_iter()
            .for_each(|id| drop(self.remove(out, id)));
        self.answers.clear();
    }

    pub(super) fn unanswered(&mut self, out: &mut Outbox, id: RegistrationId) {
        self.unanswered.entry(id).and_modify(|it| it.attempts.in_flight = None);
        self.schedule(out, id);
    }

    pub(super) fn send(&mut self, out: &mut Outbox, id: RegistrationId) {
        if let Some(it) = self.unanswered.get_mut(&id).filter(|it| it.attempts.is_due(out.now())) {
            let request = Request::ClaimResource { resource: it.resource.clone(), key: it.key.clone() };
            it.attempts.in_flight = Some(out.send(id.0, Subject::Registration(id), &request));
        }
    }

    pub(super) fn reply(
        &mut self,
        out: &mut Outbox,
        id: RegistrationId,
        reply: Reply,
    ) -> Result<(), LinkError> {
        match reply {
            Reply::ResourceClaimed { keys, other, .. } => {
                let Some(Registration { resource, key, waiting, .. }) = self.remove(out, id) else {
                    return Ok(());
                };
                let conflict = other.map(|other| Conflict { resource, other, keys });
                self.answers.insert(id.1, conflict.as_ref());
                if let Some(conflict) = conflict {
                    self.report(out, key, &conflict);
                    for claim in waiting {
                        out.emit(Event::ClaimConflict { claim, conflict: conflict.clone() });
                    }
                }
            }
            // Where there is no room for a registration nobody is warned, and the next acquire asks again.
            Reply::Refused(refusal) if is_hopeless(&refusal) || cluster_is_full(&refusal) => {
                _ = self.remove(out, id)
            }
            Reply::Refused(refusal) => {
                self.unanswered.entry(id).and_modify(|it| out.postpone(&mut it.attempts, Some(&refusal)));
                self.schedule(out, id);
            }
            _ => {
                self.unanswered(out, id);
                return Err(LinkError::wrong_answer());
            }
        }
        Ok(())
    }
}
