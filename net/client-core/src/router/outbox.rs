//! What the router's work shares: the channel, a queue for each shard of all that wants to be sent, and the timers.

use ::core::time::Duration;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use foldhash::fast::FixedState;
use indexmap::IndexMap;
use palisade_types::{Refusal, RequestId, ShardId, Time};
use palisade_wire::Request;

use crate::api::{CallId, ClaimId, Event, SessionHandle, WriteId};
use crate::channel::{Channel, ConnectionId, Peer};
use crate::retry::{Attempts, pause_after};
use crate::timeouts::backoff;
use crate::timers::Timers;

/// A map for the handles that the router gives out, which every request and answer looks up several times. Its order depends
/// only on what was inserted and removed. Nobody outside chooses the keys, so the hash needs no secret.
pub(super) type Table<K, V> = IndexMap<K, V, FixedState>;

/// Names the part of a session that lies in one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PartId {
    pub(super) shard: ShardId,
    pub(super) session: SessionHandle,
}

/// Names the registration of a key for a resource: the resource's shard, and a hash of the two names.
pub(super) type RegistrationId = (ShardId, u64);

/// Something that has a timer, or wants to send a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Item {
    Part(PartId),
    Claim(ClaimId),
    Call(ShardId, CallId),
    Write(WriteId),
    Registration(RegistrationId),
    /// The parts of this session are to be reviewed.
    Session(SessionHandle),
    /// The sessions in this shard are to attach to a new leader.
    Reattach(ShardId),
}

/// What a request on its way is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Subject {
    /// Open, attach or close.
    Part(PartId),
    Renewal(Vec<SessionHandle>),
    /// Acquire, cancel, downgrade or release.
    Claim(ClaimId),
    Call {
        call: CallId,
        needs_leader: bool,
    },
    /// A write, or the release that gives one up.
    Write(WriteId),
    Registration(RegistrationId),
}

#[derive(Debug, Default)]
struct Queue {
    /// Whether an item still has something to send is looked up when its turn comes.
    items: VecDeque<Item>,
    /// When the sessions attach to a node that has just become the leader.
    reattach_at: Option<Time>,
}

#[derive(Debug)]
pub(super) struct Outbox {
    pub(super) channel: Channel<Subject, Event>,
    pub(super) timers: Timers<Item>,
    /// By shard.
    queues: Vec<Queue>,
    last_handle: u64,
}

/// The entry of a shard in a list that grows as shards come into use.
pub(super) fn of_shard<T: Default>(all: &mut Vec<T>, shard: ShardId) -> &mut T {
    let at = shard.0 as usize;
    if at >= all.len() {
        all.resize_with(at + 1, T::default);
    }
    &mut all[at]
}

impl Outbox {
    pub(super) fn new(channel: Channel<Subject, Event>) -> Outbox {
        let last_handle = channel.cluster.config.first_number();
        Outbox { channel, timers: Timers::default(), queues: Vec::new(), last_handle }
    }

    pub(super) fn now(&self) -> Time {
        self.channel.now
    }

    pub(super) fn emit(&mut self, event: Event) {
        self.channel.emit(event);
    }

    pub(super) fn new_handle(&mut self) -> u64 {
        self.last_handle += 1;
        self.last_handle
    }

    /// The shards that may have work.
    pub(super) fn shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..self.queues.len() as u32).map(ShardId)
    }

    /// The work in a shard has changed.
    pub(super) fn touch(&mut self, shard: ShardId) {
        self.channel.touch(ConnectionId::first(shard));
    }

    /// An item may have something to send, and a caller waits for the answer.
    pub(super) fn queue(&mut self, shard: ShardId, item: Item) {
        self.channel.touch(ConnectionId::first(shard)).hurry();
        of_shard(&mut self.queues, shard).items.push_back(item);
    }

    /// The same if nobody waits.
    pub(super) fn queue_upkeep(&mut self, shard: ShardId, item: Item) {
        self.touch(shard);
        of_shard(&mut self.queues, shard).items.push_back(item);
    }

    /// Lets a queued item go first, if the node takes no more requests at present. Otherwise items keep their order.
    pub(super) fn overtake(&mut self, shard: ShardId, item: Item) {
        if self.peer(shard).is_some() && self.channel.peer_with_room(ConnectionId::first(shard)).is_none() {
            of_shard(&mut self.queues, shard).items.push_front(item);
        }
    }

    /// The next item of a shard, and its node, if that has room.
    pub(super) fn next_item(&mut self, shard: ShardId) -> Option<(Item, Peer)> {
        let items = &mut self.queues.get_mut(shard.0 as usize).filter(|queue| !queue.items.is_empty())?.items;
        let peer = self.channel.peer_with_room(ConnectionId::first(shard))?;
        Some((items.pop_front()?, peer))
    }

    pub(super) fn clear_queue(&mut self, shard: ShardId) {
        of_shard(&mut self.queues, shard).items.clear();
        self.set_reattach(shard, Time::FAR);
    }

    /// Whether sessions wait to reattach although there is something to send.
    pub(super) fn is_reattach_due(&self, shard: ShardId) -> bool {
        self.queues.get(shard.0 as usize).is_some_and(|it| it.reattach_at.is_some() && !it.items.is_empty())
    }

    pub(super) fn set_reattach(&mut self, shard: ShardId, at: Time) {
        let queue = of_shard(&mut self.queues, shard);
        self.timers.set(Item::Reattach(shard), &mut queue.reattach_at.unwrap_or(Time::FAR), at);
        queue.reattach_at = Some(at).filter(|at| *at != Time::FAR);
    }

    pub(super) fn peer(&self, shard: ShardId) -> Option<Peer> {
        self.channel.peer(ConnectionId::first(shard))
    }

    pub(super) fn send(&mut self, shard: ShardId, subject: Subject, request: &Request) -> RequestId {
        self.channel.send(ConnectionId::first(shard), subject, request)
    }

    /// How long to wait after so many refusals in a row, of which this was the last if it is known.
    pub(super) fn pause(&mut self, refusal: Option<&Refusal>, refused: u32) -> Duration {
        let Channel { cluster, rng, .. } = &mut self.channel;
        match refusal {
            Some(refusal) => pause_after(refusal, refused, &cluster.config, rng),
            None => backoff(&cluster.config, refused, rng),
        }
    }

    /// Plans the next attempt after a refusal.
    pub(super) fn postpone(&mut self, attempts: &mut Attempts, refusal: Option<&Refusal>) {
        let not_before = self.now() + self.pause(refusal, attempts.refused);
        // Many short pauses at a busy node must not make the first pause at a limit the longest one.
        let grows = !matches!(refusal, Some(Refusal::Busy { .. }));
        *attempts =
            Attempts { in_flight: None, not_before, refused: attempts.refused.saturating_add(grows.into()) };
    }
}
