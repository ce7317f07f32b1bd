//! Watches. A watch is one stream of one cluster, served by any node of each of its shards. When a connection changes it
//! goes on after what it knows, so that nothing is missed and nothing is told twice. Where that is impossible, it says so.
//!
//! A push goes through three steps. `subscriptions` finds its watch on the connection, `stream` makes items of it, and
//! `merge` gives those the cursor of all shards.

mod merge;
mod stream;
mod subscriptions;
mod types;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use palisade_types::{Cursor, Mutants, Refusal, Selector, ShardId, Time};

use crate::channel::{
    ClusterEvent, ConnectionEvent, ConnectionId, Demand, Need, Owner, Peer, Scope, drive, driven,
};
use crate::config::{CoreConfig, NoEndpoints};
use crate::io::LinkError;
use merge::Merge;
pub use merge::watched_shards;
use subscriptions::{Channel, Subscriptions};
pub use types::{Listing, NoteItem, WatchError, WatchEvent, WatchFrom, WatchId, WatchItem, WatchNews};

#[derive(Debug)]
struct Entry {
    selector: Selector,
    from: WatchFrom,
    /// No listing may be older than this.
    floor: Option<Cursor>,
    /// The only shard that is watched, if the caller has named one.
    only: Option<ShardId>,
    /// `None` until the layout is known.
    merge: Option<Merge>,
}

/// Any number of watches on few connections, without I/O. See [`crate::Driven`] for how to drive it.
#[derive(Debug)]
pub struct Watches {
    channel: Channel,
    entries: BTreeMap<WatchId, Entry>,
    subscriptions: Subscriptions,
    /// The connection that waits for the layout.
    greeter: Option<ConnectionId>,
}

driven!(Watches => WatchEvent);

impl Watches {
    /// No watches, and no connection. The seed is for jitter, and for which nodes are asked first.
    ///
    /// # Errors
    /// [`NoEndpoints`] when the configuration names no server.
    pub fn new(config: CoreConfig, seed: u64) -> Result<Watches, NoEndpoints> {
        let channel = Channel::new(config, Scope::Cluster, seed, Time::ZERO)?;
        let (entries, subscriptions) = (BTreeMap::new(), Subscriptions::new());
        Ok(Watches { channel, entries, subscriptions, greeter: None })
    }

    /// For the simulator. Call it before the first input.
    #[doc(hidden)]
    pub fn set_mutants(&mut self, mutants: Mutants) {
        self.channel.mutants = mutants;
    }

    /// Begins a watch.
    pub fn add(&mut self, now: Time, id: WatchId, selector: Selector, from: WatchFrom) {
        self.add_in(now, id, None, selector, from, None);
    }

    /// Begins a watch with a present state that is not older than `floor`. A node that is behind catches up first.
    pub fn add_listing(&mut self, now: Time, id: WatchId, selector: Selector, floor: Cursor) {
        self.add_in(now, id, None, selector, WatchFrom::Present, Some(floor));
    }

    /// Begins a watch that is confined to the shard `only`, if that is given. See [`Watches::add_listing`] for `floor`.
    pub fn add_in(
        &mut self,
        now: Time,
        id: WatchId,
        only: Option<ShardId>,
        selector: Selector,
        from: WatchFrom,
        floor: Option<Cursor>,
    ) {
        self.channel.now = now;
        self.begin(id, Entry { selector, from, floor, only, merge: None });
    }

    /// Makes watches wait, instead of failing, while the nodes are at capacity.
    pub fn wait_for_capacity(&mut self) {
        self.subscriptions.waits_for_capacity = true;
    }

    /// Returns why a watch has had to wait for capacity since the last call.
    pub fn take_delay(&mut self) -> Option<(ShardId, Refusal)> {
        self.subscriptions.delay.take()
    }

    /// Ends a watch, unless it is over. Its events that have not been polled yet still come.
    pub fn remove(&mut self, now: Time, id: WatchId) {
        self.channel.now = now;
        self.take(id);
    }

    /// Ends all watches, and returns which they were.
    pub fn clear(&mut self, now: Time) -> Vec<WatchId> {
        let all: Vec<WatchId> = self.entries.keys().copied().collect();
        all.iter().for_each(|id| self.remove(now, *id));
        all
    }

    /// Subscribes a watch in its shards, or lets it wait for the layout.
    fn begin(&mut self, id: WatchId, mut entry: Entry) {
        let Watches { channel, subscriptions, greeter, .. } = self;
        if let Some(shards) = channel.cluster.shards() {
            let shards = match entry.only.map(|only| channel.cluster.check(only)) {
                None => watched_shards(&entry.selector, shards),
                Some(Ok(only)) => alloc::vec![only],
                Some(Err(refusal)) => return self.fail(id, WatchError::Refused(refusal)),
            };
            let (merge, streams) = Merge::new(&entry.selector, &entry.from, shards);
            entry.merge.insert(merge).mutants = channel.mutants;
            for (shard, mut stream) in streams {
                if let Some(floor) = &entry.floor {
                    stream.known = Some((floor.cluster, shard, floor.revision(shard).unwrap_or_default()));
                }
                subscriptions.add(channel, id, shard, stream);
            }
        } else {
            let home = channel.cluster.home();
            greeter.get_or_insert_with(|| subscriptions.open(channel, home, None));
        }
        self.entries.insert(id, entry);
    }

    fn take(&mut self, id: WatchId) -> Option<Entry> {
        let mut entry = self.entries.remove(&id)?;
        for shard in entry.merge.take().iter().flat_map(Merge::shards) {
            self.subscriptions.remove(&mut self.channel, id, shard);
        }
        if let Some(greeter) = self.greeter.take_if(|_| self.entries.is_empty()) {
            self.channel.touch(greeter);
        }
        Some(entry)
    }

    fn fail(&mut self, id: WatchId, error: WatchError) {
        self.take(id);
        self.channel.emit(WatchEvent { id, news: WatchNews::Failed(error), actor: None });
    }

    /// Passes on what the streams have told, as their watches' merges make it.
    fn merge_news(&mut self) {
        while let Some((shard, WatchEvent { id, news, actor })) = self.subscriptions.news.pop_front() {
            let Some(merge) = self.entries.get_mut(&id).and_then(|entry| entry.merge.as_mut()) else {
                continue;
            };
            let news = merge.take(shard, news);
            while let Some((shard, cue)) = merge.poll_cue() {
                self.subscriptions.follow(&mut self.channel, id, shard, cue);
            }
            match news {
                Some(WatchNews::Failed(error)) => self.fail(id, error),
                Some(news) => self.channel.emit(WatchEvent { id, news, actor }),
                None => {}
            }
        }
    }
}

impl Owner for Watches {
    type Subject = Option<WatchId>;
    type Event = WatchEvent;

    fn channel(&self) -> &Channel {
        &self.channel
    }

    fn channel_mut(&mut self) -> &mut Channel {
        &mut self.channel
    }

    /// A follower goes on with a watch under the next leader. At the leader, one standby tells when that is replaced.
    fn need(&self, id: ConnectionId) -> Need {
        let standbys = self.channel.peer(id).is_some_and(Peer::leads).into();
        Need { link: self.greeter == Some(id) || self.subscriptions.uses(id), standbys, ..Need::default() }
    }

    fn demand(&self, _: ConnectionId) -> Demand {
        Demand::ANY_NODE
    }

    fn needs_leader(_: &Option<WatchId>) -> bool {
        false
    }

    /// A listing would have to begin again.
    fn keeps_link(&self, id: ConnectionId) -> bool {
        self.subscriptions.is_listing(id)
    }

    fn next_timer(&self) -> Time {
        self.subscriptions.deadline()
    }

    fn run_timers(&mut self, _is_tick: bool) {
        self.subscriptions.tick(&mut self.channel);
    }

    /// A watch that knows nothing of a cluster that is gone goes on with the next, unless a certain one is configured.
    fn cluster_event(&mut self, event: ClusterEvent) {
        if event == ClusterEvent::Confirmed {
            return;
        }
        if let Some(greeter) = self.greeter.take() {
            self.channel.touch(greeter);
        }
        for (id, knows_cluster) in
            self.entries.iter().map(|(id, it)| (*id, it.knows_cluster())).collect::<Vec<_>>()
        {
            if event == ClusterEvent::Replaced
                && (knows_cluster || self.channel.cluster.config.names_cluster())
            {
                self.fail(id, WatchError::ClusterReset);
            } else if let Some(entry) = self.take(id) {
                self.begin(id, entry);
            }
        }
    }

    fn event(&mut self, id: ConnectionId, event: ConnectionEvent<Option<WatchId>>) -> Result<(), LinkError> {
        let Watches { channel, subscriptions, .. } = self;
        let result = match event {
            ConnectionEvent::Reply(request, reply, _) => {
                request.what.map_or(Ok(()), |watch| subscriptions.reply(channel, id, watch, reply))
            }
            ConnectionEvent::Push(push, _) => subscriptions.push(channel, id, push),
            ConnectionEvent::Down => {
                subscriptions.link_down(channel, id);
                Ok(())
            }
            ConnectionEvent::Ready(_) | ConnectionEvent::Unanswered(_) | ConnectionEvent::Deposed => Ok(()),
        };
        self.merge_news();
        result
    }

    fn send(&mut self, id: ConnectionId) {
        if self.greeter != Some(id) {
            self.subscriptions.send(&mut self.channel, id);
        }
    }
}

impl Entry {
    fn knows_cluster(&self) -> bool {
        self.from.cursor().is_some() || self.merge.as_ref().is_some_and(Merge::has_begun)
    }
}
