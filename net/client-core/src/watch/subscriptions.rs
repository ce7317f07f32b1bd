//! The streams of all watches, on few connections.
//!
//! A *subscription* is the stream of one watch in one shard. A new one takes a connection that has room, and a connection
//! without any is closed. A refusal that concerns one subscription leaves the connection and the others alone.

use ::core::time::Duration;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use palisade_types::{Actor, LimitKind, Mutant, NodeId, Refusal, Reply, ShardId, Time};
use palisade_wire::{Push, Request};

use super::merge::Cue;
use super::stream::{Flow, Stream, watch_of};
use super::types::{Listing, WatchError, WatchEvent, WatchId, WatchNews};
use crate::channel::ConnectionId;
use crate::io::LinkError;

/// A node that says nothing of a watch for so long is left. It marks progress every 5 s.
const SILENCE: Duration = Duration::from_secs(12);
/// Subscriptions on a connection, until a node says that it takes fewer.
const PER_CONNECTION: usize = 1_000;

/// A request is about this watch, or is an unwatch.
pub(super) type Channel = crate::channel::Channel<Option<WatchId>, WatchEvent>;

/// What one connection carries.
#[derive(Debug, Default)]
struct Load {
    /// The node that the connection was opened for.
    aim: Option<NodeId>,
    watches: BTreeSet<WatchId>,
    to_ask: BTreeSet<WatchId>,
    to_unwatch: Vec<WatchId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The present link knows nothing of it.
    Unasked,
    Asked,
    Accepted,
}

#[derive(Debug)]
struct Subscription {
    stream: Stream,
    /// `None` while it is held back until it is to list.
    connection: Option<ConnectionId>,
    stage: Stage,
    was_accepted: bool,
}

#[derive(Debug)]
pub(super) struct Subscriptions {
    all: BTreeMap<(WatchId, ShardId), Subscription>,
    loads: BTreeMap<ConnectionId, Load>,
    /// The connections that may have room.
    roomy: BTreeSet<ConnectionId>,
    last_connection: u64,
    per_connection: usize,
    pub(super) waits_for_capacity: bool,
    /// Why a subscription last had to wait for capacity.
    pub(super) delay: Option<(ShardId, Refusal)>,
    /// Those that were told to ask again later.
    paused: BTreeSet<(Time, WatchId, ShardId)>,
    /// What the streams have told, with their shards. It has yet to be merged.
    pub(super) news: VecDeque<(ShardId, WatchEvent)>,
}

impl Subscriptions {
    pub(super) fn new() -> Subscriptions {
        let (all, loads, roomy, paused, news) = Default::default();
        Subscriptions {
            all,
            loads,
            roomy,
            last_connection: 0,
            per_connection: PER_CONNECTION,
            waits_for_capacity: false,
            delay: None,
            paused,
            news,
        }
    }

    fn stream(&self, id: WatchId, shard: ShardId) -> Option<&Stream> {
        self.all.get(&(id, shard)).map(|subscription| &subscription.stream)
    }

    pub(super) fn uses(&self, connection: ConnectionId) -> bool {
        self.loads.get(&connection).is_some_and(|load| !load.watches.is_empty())
    }

    pub(super) fn is_listing(&self, connection: ConnectionId) -> bool {
        let mut watches = self.loads.get(&connection).into_iter().flat_map(|load| &load.watches);
        watches.any(|id| self.stream(*id, connection.shard).is_some_and(Stream::is_listing))
    }

    pub(super) fn deadline(&self) -> Time {
        self.paused.first().map_or(Time::FAR, |(at, ..)| *at)
    }

    /// Makes a connection, on which streams can begin later.
    pub(super) fn open(
        &mut self,
        channel: &mut Channel,
        shard: ShardId,
        aim: Option<NodeId>,
    ) -> ConnectionId {
        self.last_connection += 1;
        let connection = ConnectionId { shard, number: self.last_connection };
        self.loads.insert(connection, Load { aim, ..Load::default() });
        self.roomy.insert(connection);
        channel.touch(connection);
        aim.into_iter().for_each(|node| channel.open_at(connection, node));
        connection
    }

    pub(super) fn add(&mut self, channel: &mut Channel, id: WatchId, shard: ShardId, stream: Stream) {
        self.all.insert(
            (id, shard),
            Subscription { stream, connection: None, stage: Stage::Unasked, was_accepted: false },
        );
        self.assign(channel, id, shard);
    }

    pub(super) fn remove(&mut self, channel: &mut Channel, id: WatchId, shard: ShardId) {
        self.unassign(channel, id, shard);
        self.all.remove(&(id, shard));
    }

    pub(super) fn follow(&mut self, channel: &mut Channel, id: WatchId, shard: ShardId, cue: Cue) {
        self.unassign(channel, id, shard);
        if let (Cue::List(why), Some(subscription)) = (cue, self.all.get_mut(&(id, shard))) {
            subscription.stream.relist(why);
            self.assign(channel, id, shard);
        }
    }

    /// Gives a subscription to the oldest connection with room, at a node that has not turned it away.
    fn assign(&mut self, channel: &mut Channel, id: WatchId, shard: ShardId) {
        let Some(Subscription { stream, .. }) = self.all.get(&(id, shard)) else { return };
        let suits = |connection: &ConnectionId| {
            let Some(load) = self.loads.get(connection) else { return false };
            let node = channel.peer(*connection).map(|peer| peer.node).or(load.aim);
            load.watches.len() < self.per_connection && !node.is_some_and(|node| stream.avoids(node))
        };
        let found = self
            .roomy
            .range(ConnectionId::first(shard)..)
            .take_while(|it| it.shard == shard)
            .copied()
            .find(suits);
        let nodes = || channel.cluster.members(shard).iter().map(|member| member.node);
        let aim =
            nodes().find(|node| !stream.avoids(*node)).filter(|_| nodes().any(|node| stream.avoids(node)));
        let connection = found.unwrap_or_else(|| self.open(channel, shard, aim));
        let watches = &mut self.loads.entry(connection).or_default().watches;
        watches.insert(id);
        if watches.len() >= self.per_connection {
            self.roomy.remove(&connection);
        }
        self.all.entry((id, shard)).and_modify(|subscription| subscription.connection = Some(connection));
        self.ask_again(channel, id, shard);
    }

    /// Takes a subscription off its connection.
    fn unassign(&mut self, channel: &mut Channel, id: WatchId, shard: ShardId) -> Option<()> {
        let subscription = self.all.get_mut(&(id, shard))?;
        let connection = subscription.connection.take()?;
        self.roomy.insert(connection);
        let (load, connection) = (self.loads.get_mut(&connection)?, channel.touch(connection));
        load.watches.remove(&id);
        load.to_ask.remove(&id);
        // The next request has the same number, and must not get the answer to the last.
        if subscription.stage == Stage::Asked {
            connection.disown(|subject| *subject == Some(id));
        }
        if ::core::mem::replace(&mut subscription.stage, Stage::Unasked) != Stage::Unasked {
            load.to_unwatch.push(id);
        }
        Some(())
    }

    fn ask_again(&mut self, channel: &mut Channel, id: WatchId, shard: ShardId) -> Option<()> {
        let subscription = self.all.get_mut(&(id, shard))?;
        let connection = subscription.connection?;
        if ::core::mem::replace(&mut subscription.stage, Stage::Unasked) == Stage::Accepted {
            tell(&mut self.news, id, shard)(WatchNews::Broken, None);
        }
        self.loads.get_mut(&connection)?.to_ask.insert(id);
        channel.touch(connection);
        Some(())
    }

    pub(super) fn tick(&mut self, channel: &mut Channel) {
        while self.deadline() <= channel.now
            && let Some((_, id, shard)) = self.paused.pop_first()
        {
            if self.all.get(&(id, shard)).is_some_and(|subscription| subscription.stage == Stage::Unasked) {
                self.ask_again(channel, id, shard);
            }
        }
    }

    /// The next link of a connection asks for all its watches.
    pub(super) fn link_down(&mut self, channel: &mut Channel, connection: ConnectionId) {
        let Some(load) = self.loads.get_mut(&connection) else { return };
        load.to_unwatch.clear();
        // A dial that fails must cost nothing for each watch.
        if load.to_ask.len() == load.watches.len() {
            return;
        }
        let most = if channel.mutants.has(Mutant::OneWatchAskedAgain) { 1 } else { usize::MAX };
        for id in load.watches.difference(&load.to_ask).copied().take(most).collect::<Vec<_>>() {
            self.all.entry((id, connection.shard)).and_modify(|it| it.stream.broke(channel.mutants));
            self.ask_again(channel, id, connection.shard);
        }
    }

    /// Sends the requests of a connection, or closes it if it carries nothing.
    pub(super) fn send(&mut self, channel: &mut Channel, connection: ConnectionId) {
        let Some(load) = self.loads.get_mut(&connection).filter(|load| !load.watches.is_empty()) else {
            self.loads.remove(&connection);
            self.roomy.remove(&connection);
            return channel.close(connection);
        };
        while channel.peer_with_room(connection).is_some() {
            // These go first, because they make room at the node.
            if let Some(id) = load.to_unwatch.pop() {
                channel.send(connection, None, &Request::Unwatch { watch: id.0 });
                continue;
            }
            let Some(id) = load.to_ask.pop_first() else { break };
            if let Some(subscription) = self.all.get_mut(&(id, connection.shard)) {
                channel.send(connection, Some(id), &subscription.stream.request(id.0));
                subscription.stage = Stage::Asked;
            }
        }
    }

    pub(super) fn reply(
        &mut self,
        channel: &mut Channel,
        connection: ConnectionId,
        id: WatchId,
        reply: Reply,
    ) -> Result<(), LinkError> {
        let Some(subscription) = self.all.get_mut(&(id, connection.shard)) else { return Ok(()) };
        let outcome = match reply {
            Reply::Watching { watch, cluster, shard, revision } if watch == id.0 => {
                expect_progress(channel, connection);
                (subscription.stage, subscription.was_accepted) = (Stage::Accepted, true);
                let tell = &mut tell(&mut self.news, id, connection.shard);
                subscription.stream.accepted((cluster, shard, revision), tell)
            }
            Reply::Refused(refusal) => self.refused(channel, connection, id, refusal)?,
            _ => return Err(LinkError::wrong_answer()),
        };
        if let Err(error) = outcome {
            tell(&mut self.news, id, connection.shard)(WatchNews::Failed(error), None);
        }
        Ok(())
    }

    /// Decides where and when a refused watch is asked for again. The outer error leaves the node, and the inner one ends
    /// the watch.
    fn refused(
        &mut self,
        channel: &mut Channel,
        connection @ ConnectionId { shard, .. }: ConnectionId,
        id: WatchId,
        refusal: Refusal,
    ) -> Result<Result<(), WatchError>, LinkError> {
        let (node, members) =
            (channel.peer(connection).map(|peer| peer.node), channel.cluster.members(shard).len());
        let Some(Subscription { stream, stage, was_accepted, .. }) = self.all.get_mut(&(id, shard)) else {
            return Ok(Ok(()));
        };
        *stage = Stage::Unasked;
        match (refusal.limit_kind(), refusal) {
            (_, Refusal::ClusterReset) => return Ok(Err(WatchError::ClusterReset)),
            (_, Refusal::Compacted { .. }) => {
                if !stream.tries_elsewhere(node, members) {
                    stream.relist(Listing::Compacted);
                }
            }
            // As for a lock, a quota is reported at once. Only a watch that has already run may wait.
            (Some(LimitKind::AccessDocument), refusal) if !*was_accepted => {
                return Ok(Err(WatchError::Refused(refusal)));
            }
            (Some(LimitKind::WatchesPerConnection), Refusal::QuotaExceeded { limit, .. }) => {
                self.per_connection =
                    usize::try_from(limit).unwrap_or(usize::MAX).clamp(1, self.per_connection);
            }
            (Some(LimitKind::WatchesPerNode), _) if stream.tries_elsewhere(node, members) => {}
            (_, Refusal::Busy { retry_after_ms }) if *was_accepted => {
                let pause =
                    Duration::from_millis(retry_after_ms.into()).max(channel.cluster.config.backoff_min);
                self.paused.insert((channel.now + pause, id, shard));
                return Ok(Ok(()));
            }
            (_, refusal @ (Refusal::Busy { .. } | Refusal::QuotaExceeded { .. }))
                if self.waits_for_capacity =>
            {
                self.paused.insert((channel.now + channel.cluster.config.backoff_max, id, shard));
                self.delay = Some((shard, refusal));
                return Ok(Ok(()));
            }
            (_, refusal)
                if refusal.is_final()
                    || matches!(refusal, Refusal::Busy { .. } | Refusal::QuotaExceeded { .. }) =>
            {
                return Ok(Err(WatchError::Refused(refusal)));
            }
            (_, refusal) => return Err(LinkError::Refusing(refusal)),
        }
        stream.known.take_if(|_| channel.mutants.has(Mutant::MovedWatchForgetsCursor));
        self.unassign(channel, id, shard);
        self.assign(channel, id, shard);
        Ok(Ok(()))
    }

    pub(super) fn push(
        &mut self,
        channel: &mut Channel,
        connection: ConnectionId,
        push: Push,
    ) -> Result<(), LinkError> {
        let Some(id) = watch_of(&push).map(WatchId) else { return Ok(()) };
        expect_progress(channel, connection);
        let is_served =
            |it: &&mut Subscription| it.connection == Some(connection) && it.stage == Stage::Accepted;
        let Some(subscription) = self.all.get_mut(&(id, connection.shard)).filter(is_served) else {
            return Ok(());
        };
        let flow = subscription.stream.push(push, &mut tell(&mut self.news, id, connection.shard))?;
        if flow == Flow::Ended {
            self.ask_again(channel, id, connection.shard);
        }
        Ok(())
    }
}

fn expect_progress(channel: &mut Channel, connection: ConnectionId) {
    let due = channel.now + SILENCE;
    channel.touch(connection).set_due(due);
}

fn tell(
    all: &mut VecDeque<(ShardId, WatchEvent)>,
    id: WatchId,
    shard: ShardId,
) -> impl FnMut(WatchNews, Option<Actor>) {
    move |news, actor| all.push_back((shard, WatchEvent { id, news, actor }))
}
