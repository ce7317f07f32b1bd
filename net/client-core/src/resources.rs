//! Claims to resources: beside the first acquire of a key that names its resource, the client puts the pair
//! on record, once, and hears whether another key is there. No acquire waits for it.
//!
//! What is asked lives as long as a claim (a lock asked for) wants to know it. What was answered is
//! remembered for the whole client, up to a bound, and not asked again: so a conflict that is mended stays
//! a warning to a client that has met it.

mod answers;

use alloc::collections::{BTreeMap, BTreeSet};
use palisade_types::{Key, Name, Refusal, Reply, RequestId, ShardId, Time, shard_of};
use palisade_wire::Request;

use crate::api::{ClaimId, Conflict, Event};
use crate::core::{Core, What};
use crate::part::Handoff;
use crate::session::{cluster_is_full, is_hopeless, retry_after};
use crate::timers::Item;
use answers::{Answers, Pair};

/// A question to the registry. Never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PostId(u64);

/// What a claim knows of its resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Told {
    /// It has not asked.
    Nothing,
    /// It waits for the answer.
    Asked(PostId),
    /// It waits for the answer of another shard, whose core has it as a guest.
    Elsewhere(ShardId),
    /// It has been told all there is to tell, or does not want to know.
    All,
}

/// A question that is not answered yet.
#[derive(Debug)]
struct Post {
    pair: Pair,
    resource: Name,
    key: Key,
    /// The claims that want to know.
    waiting: BTreeSet<ClaimId>,
    /// On its way on the present connection.
    request: Option<RequestId>,
    retry_at: Time,
    attempts: u32,
    timer: Time,
}

/// The pairs of resources and keys that this client has met.
#[derive(Debug)]
pub(crate) struct Registry {
    asked: BTreeMap<Pair, PostId>,
    posts: BTreeMap<PostId, Post>,
    answers: Answers,
    /// Claims of other shards that wait.
    guests: BTreeMap<ClaimId, PostId>,
}

impl Registry {
    pub(crate) fn new(seed: u64) -> Registry {
        let (asked, posts, guests) = Default::default();
        Registry { asked, posts, answers: Answers::new(seed), guests }
    }

    pub(crate) fn has_guests(&self) -> bool {
        !self.guests.is_empty()
    }

    pub(crate) fn has_guest(&self, claim: ClaimId) -> bool {
        self.guests.contains_key(&claim)
    }

    /// All questions that are not answered.
    pub(crate) fn posts(&self) -> impl Iterator<Item = PostId> {
        self.posts.keys().copied()
    }

    /// Another cluster has another registry.
    pub(crate) fn forget_answers(&mut self) {
        self.answers.clear();
    }
}

impl Core {
    /// The acquire of this claim has been sent: the claim to its resource follows, unless it was made before.
    pub(crate) fn claim_resource(&mut self, id: ClaimId) {
        let Some(claim) = self.claims.get_mut(&id).filter(|claim| claim.told == Told::Nothing) else {
            return;
        };
        let Some(resource) = claim.spec.resource.clone() else { return };
        let (key, shard) = (claim.spec.key.clone(), shard_of(&resource, self.routing.shards.unwrap_or(1)));
        if shard != self.config.shard {
            claim.told = Told::Elsewhere(shard);
            return self.routing.handoffs.push(Handoff::Ask { shard, claim: id, resource, key });
        }
        let told = self.ask_registry(id, resource, key).map_or(Told::All, Told::Asked);
        if let Some(claim) = self.claims.get_mut(&id) {
            claim.told = told;
        }
    }

    /// The same for a claim of another shard.
    pub(crate) fn add_guest(&mut self, now: Time, claim: ClaimId, resource: Name, key: Key) {
        if let Some(post) = self.ask_registry(claim, resource, key) {
            self.registry.guests.insert(claim, post);
            self.settle(now);
        }
    }

    pub(crate) fn remove_guest(&mut self, claim: ClaimId) {
        if let Some(post) = self.registry.guests.remove(&claim) {
            self.leave_post(claim, Told::Asked(post));
        }
    }

    /// Tells a claim what is known, or returns the question for which it waits.
    fn ask_registry(&mut self, claim: ClaimId, resource: Name, key: Key) -> Option<PostId> {
        let pair = self.registry.answers.pair(&resource, &key);
        if self.registry.answers.contains(pair) {
            if let Some(conflict) = self.registry.answers.conflict(pair, &resource) {
                self.event(Event::ClaimConflict { claim, conflict });
            }
            return None;
        }
        let post = self.registry.asked.get(&pair).copied().unwrap_or_else(|| self.post(pair, resource, key));
        self.registry.posts.get_mut(&post)?.waiting.insert(claim);
        Some(post)
    }

    /// Begins a question for which nobody waits yet.
    fn post(&mut self, pair: Pair, resource: Name, key: Key) -> PostId {
        let id = PostId(self.new_handle());
        let post = Post {
            pair,
            resource,
            key,
            waiting: BTreeSet::new(),
            request: None,
            retry_at: Time::ZERO,
            attempts: 0,
            timer: Time::FAR,
        };
        self.registry.asked.insert(pair, id);
        self.registry.posts.insert(id, post);
        self.wanting.push_back(Item::Post(id));
        id
    }

    /// A claim does not want to know any more. A question that is on its way is still heard of, lest it is
    /// asked again with the next acquire.
    pub(crate) fn leave_post(&mut self, claim: ClaimId, told: Told) {
        if let Told::Asked(_) | Told::Elsewhere(_) = told
            && let Some(claim) = self.claims.get_mut(&claim)
        {
            claim.told = Told::All;
        }
        let id = match told {
            Told::Asked(id) => id,
            Told::Elsewhere(shard) => return self.routing.handoffs.push(Handoff::Leave { shard, claim }),
            Told::Nothing | Told::All => return,
        };
        let Some(post) = self.registry.posts.get_mut(&id) else { return };
        post.waiting.remove(&claim);
        if post.waiting.is_empty() && post.request.is_none() {
            self.remove_post(id);
        }
    }

    fn remove_post(&mut self, id: PostId) -> Option<Post> {
        let mut post = self.registry.posts.remove(&id)?;
        self.timers.set(Item::Post(id), &mut post.timer, Time::FAR);
        self.registry.asked.remove(&post.pair);
        for claim in &post.waiting {
            self.registry.guests.remove(claim);
        }
        Some(post)
    }

    /// Without a connection nothing is on its way, and what nobody wants to know is asked no more.
    pub(crate) fn detach_posts(&mut self) {
        self.registry.posts.values_mut().for_each(|post| post.request = None);
        let unwanted = |(id, post): (&PostId, &Post)| post.waiting.is_empty().then_some(*id);
        let unwanted: alloc::vec::Vec<PostId> = self.registry.posts.iter().filter_map(unwanted).collect();
        for id in unwanted {
            self.remove_post(id);
        }
    }

    pub(crate) fn post_due(&mut self, id: PostId) {
        let Some(post) = self.registry.posts.get_mut(&id) else { return };
        self.timers.set(Item::Post(id), &mut post.timer, Time::FAR);
        self.wanting.push_back(Item::Post(id));
    }

    pub(crate) fn post_send(&mut self, now: Time, id: PostId) {
        let leader = self.leader_link();
        let Some(post) = self.registry.posts.get(&id) else { return };
        if !leader || post.request.is_some() || post.retry_at > now {
            return;
        }
        let request = Request::ClaimResource { resource: post.resource.clone(), key: post.key.clone() };
        let sent = self.connection.send(now, What::Post(id), &request);
        if let Some(post) = self.registry.posts.get_mut(&id) {
            post.request = Some(sent);
        }
    }

    /// Takes the registry's answer. False when it is another.
    pub(crate) fn post_reply(&mut self, id: PostId, reply: Reply) -> bool {
        let Reply::ResourceClaimed { keys, other, .. } = reply else { return false };
        let Some(Post { pair, resource, key, waiting, .. }) = self.remove_post(id) else { return true };
        let conflict = other.map(|other| Conflict { resource, other, keys });
        self.registry.answers.insert(pair, conflict.as_ref());
        for claim in &waiting {
            if let Some(claim) = self.claims.get_mut(claim) {
                claim.told = Told::All;
            }
        }
        if let Some(conflict) = conflict {
            self.event(Event::ResourceConflict { key, conflict: conflict.clone() });
            for claim in waiting {
                self.event(Event::ClaimConflict { claim, conflict: conflict.clone() });
            }
        }
        true
    }

    pub(crate) fn post_refused(&mut self, now: Time, id: PostId, refusal: &Refusal) {
        let Some(post) = self.registry.posts.get_mut(&id) else { return };
        post.request = None;
        // Where there is no room for a claim nobody is warned: the next acquire asks again.
        if is_hopeless(refusal) || cluster_is_full(refusal) || post.waiting.is_empty() {
            self.remove_post(id);
            return;
        }
        post.retry_at = now + retry_after(refusal, post.attempts, &self.config, &mut self.rng);
        post.attempts += 1;
        self.timers.set(Item::Post(id), &mut post.timer, post.retry_at);
    }
}
