//! What a channel knows of its cluster: the addresses of each shard, and the *layout*, which says how many shards there are.
//!
//! The first hello from any shard tells the layout. From then on all shards take only that cluster. Its ID covers the
//! number of shards, so that number changes only when the cluster is replaced.

use ::core::time::Duration;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use palisade_types::{ClusterId, ClusterIdentity, Refusal, SHARDS_MAX, ShardId, shard_of};
use palisade_wire::Member;

use super::endpoints::Endpoints;
use crate::config::{CoreConfig, Layout, NoEndpoints, members_at};
use crate::members::{Learned, Sender};

/// Which shards a channel uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Cluster,
    /// Only the shard of its configuration.
    Shard,
}

#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) config: CoreConfig,
    pub(crate) scope: Scope,
    endpoints: BTreeMap<ShardId, Box<Endpoints>>,
    /// The number of shards, once the layout is known.
    count: Option<u32>,
    /// The cluster ID in the last hello. A node shows none before its cluster is formed.
    pub(crate) identity: Option<ClusterIdentity>,
    /// See [`crate::Driven::learned_version`].
    pub(crate) learned_version: u64,
}

impl Cluster {
    pub(super) fn new(config: CoreConfig, scope: Scope) -> Result<Cluster, NoEndpoints> {
        if config.endpoints.is_empty() {
            return Err(NoEndpoints);
        }
        let endpoints = BTreeMap::from([(config.shard, Box::new(Endpoints::new(&config)))]);
        Ok(Cluster { config, scope, endpoints, count: None, identity: None, learned_version: 0 })
    }

    /// The shard that listens at the configured endpoints. Work waits there until the layout is known.
    pub(crate) fn home(&self) -> ShardId {
        self.config.shard
    }

    pub(crate) fn is_known(&self) -> bool {
        self.count.is_some()
    }

    /// The number of shards among which work is routed. `None` while all of it goes to the home shard.
    pub(crate) fn shards(&self) -> Option<u32> {
        self.count.filter(|_| self.scope == Scope::Cluster)
    }

    pub(crate) fn shard_of(&self, key: &str) -> ShardId {
        self.shards().map_or(self.home(), |shards| shard_of(key, shards))
    }

    /// Refuses a shard that the cluster is known not to have.
    pub(crate) fn check(&self, shard: ShardId) -> Result<ShardId, Refusal> {
        let reason = match self.shards() {
            _ if shard.0 < self.shards().unwrap_or(SHARDS_MAX) => return Ok(shard),
            Some(1) => format!("there is no shard {shard}: the cluster has only shard 0"),
            Some(shards) => format!("there is no shard {shard}: the cluster has shards 0 to {}", shards - 1),
            None => format!("there is no shard {shard}: the number is too high for any cluster"),
        };
        Err(Refusal::BadRequest { reason: reason.into() })
    }

    /// The layout, with the members at their ports in the home shard.
    pub(crate) fn layout(&self) -> Option<Layout> {
        let (shard, layout) = self.endpoints.iter().find_map(|(shard, it)| Some((*shard, it.layout()?)))?;
        if shard == self.home() {
            return Some(layout);
        }
        Some(Layout { members: self.config_of(shard).for_shard(self.home(), &layout).hints, ..layout })
    }

    pub(crate) fn members(&self, shard: ShardId) -> &[Member] {
        self.endpoints.get(&shard).map_or(&[], |endpoints| &endpoints.list.members)
    }

    /// Whether a node of this shard lives, although it does not let the client in.
    pub(super) fn is_refusing(&self, shard: ShardId) -> bool {
        self.endpoints.get(&shard).is_some_and(|endpoints| !endpoints.refusing.is_empty())
    }

    /// The shortest time in which the nodes of a shard notice that their leader is gone.
    pub(crate) fn election_timeout(&mut self, shard: ShardId) -> Duration {
        self.endpoints(shard).election
    }

    /// The ID of the only cluster that is taken, if there is one yet.
    pub(crate) fn id(&self) -> Option<ClusterId> {
        self.endpoints.values().find_map(|endpoints| endpoints.cluster)
    }

    pub(super) fn config_of(&self, shard: ShardId) -> CoreConfig {
        if shard == self.home() { self.config.clone() } else { self.config.at_shard(shard) }
    }

    pub(super) fn endpoints(&mut self, shard: ShardId) -> &mut Endpoints {
        if !self.endpoints.contains_key(&shard) {
            self.endpoints.insert(shard, Box::new(Endpoints::new(&self.config_of(shard))));
            self.spread();
            if let Some(newest) = self.newest() {
                self.hint(newest, |other| other == shard);
            }
        }
        self.endpoints.get_mut(&shard).expect("it has just been inserted")
    }

    /// Takes the layout from a hello in this shard, if that is the first. Returns whether it is. Also passes a new list of
    /// members on to the other shards.
    pub(super) fn learn(&mut self, shard: ShardId) -> bool {
        let was_known = self.is_known();
        if !was_known {
            self.count = self.endpoints(shard).shards;
            self.spread();
        }
        if self.endpoints.get_mut(&shard).is_some_and(|it| ::core::mem::take(&mut it.has_news)) {
            self.learned_version += 1;
            self.hint(shard, |other| other != shard);
        }
        self.is_known() && !was_known
    }

    pub(crate) fn learned(&self) -> Learned {
        let heard = self.endpoints.iter().filter(|(_, it)| it.list.cluster.is_some());
        Learned {
            lists: heard.map(|(shard, it)| (*shard, it.list.clone())).collect(),
            reach: self.endpoints.values().map(|it| it.reach).max().unwrap_or_default(),
        }
    }

    /// Takes only addresses. Which cluster this channel uses is still decided by its first hello.
    pub(crate) fn take_learned(&mut self, learned: &Learned) {
        let own = self.id();
        for (&shard, list) in learned.lists.iter().filter(|(_, list)| own.is_none() || own == list.cluster) {
            let endpoints = self.endpoints(shard);
            endpoints.reach = endpoints.reach.max(learned.reach);
            endpoints.merge(list.clone(), Sender::Informed);
        }
        if let Some(newest) = self.newest() {
            self.hint(newest, |other| other != newest);
        }
    }

    /// The shard whose list has the most recently added node.
    fn newest(&self) -> Option<ShardId> {
        let heard = self.endpoints.iter().filter(|(_, it)| it.list.cluster.is_some());
        heard.max_by_key(|(_, it)| it.list.highest).map(|(shard, _)| *shard)
    }

    /// Lets other shards be sought at the members of this shard.
    fn hint(&mut self, from: ShardId, is_meant: impl Fn(ShardId) -> bool) {
        let Some(source) = self.endpoints.get(&from).filter(|_| self.config.takes_hints) else { return };
        let (members, reach) = (source.list.members.clone(), source.reach);
        for (&shard, endpoints) in self.endpoints.iter_mut().filter(|(shard, _)| is_meant(**shard)) {
            endpoints.reach = endpoints.reach.max(reach);
            endpoints.hint(members_at(&members, from, shard));
        }
    }

    /// Takes a layout as if a hello in the home shard had told it.
    pub(super) fn adopt(&mut self, layout: &Layout) {
        let home = self.endpoints(self.home());
        home.pin(layout.cluster);
        home.shards = Some(layout.shards);
        home.hint(layout.members.clone());
    }

    /// The shards that have had no hello take only the known cluster, and are also sought at its members.
    fn spread(&mut self) {
        let Some(layout) = self.layout() else { return };
        for (shard, endpoints) in self.endpoints.iter_mut().filter(|(_, it)| it.shards.is_none()) {
            endpoints.pin(layout.cluster);
            if self.config.takes_hints {
                endpoints.hint(members_at(&layout.members, self.config.shard, *shard));
            }
        }
    }

    /// The cluster is gone. Whichever answers next is ours, unless a certain one is configured.
    pub(super) fn forget(&mut self) {
        if !self.config.names_cluster() {
            self.endpoints.values_mut().for_each(|endpoints| endpoints.forget_cluster());
            (self.count, self.identity) = (None, None);
        }
    }
}
