//! What [`super::Watch`] and [`super::Watches`] share to keep connections in several shards. Each has a *part* for the
//! shard that it was configured with, whose first hello tells how many there are, and one for each other shard in use.

use palisade_types::{Rng, ShardId};

use crate::api::{Input, LinkId};
use crate::config::{CoreConfig, Layout};
use crate::endpoints::Endpoints;

/// After so many links in a row to one shard have failed, the first shard is asked for a hello. A cluster with fewer
/// shards may stand in this one's place, and nothing else would tell.
const FAILURES_BEFORE_SCOUT: u32 = 16;

/// The bits of a link's number from here on count resets, up to those of its shard.
const RESETS_BIT: u32 = 40;

pub(super) fn link_of(input: &Input<'_>) -> Option<LinkId> {
    match *input {
        Input::Tick => None,
        Input::Connected { link } | Input::Disconnected { link } | Input::Received { link, .. } => Some(link),
    }
}

/// Makes what the parts beside the first begin with.
#[derive(Debug)]
pub(super) struct Origin {
    pub(super) config: CoreConfig,
    /// Apart from that of the first part.
    rng: Rng,
    /// So that no part of a new cluster takes a link of the old one for its own.
    pub(super) resets: u16,
}

impl Origin {
    pub(super) fn new(config: CoreConfig, seed: u64) -> Origin {
        Origin { config, rng: Rng::new(!seed), resets: 0 }
    }

    pub(super) fn part(&mut self, shard: ShardId, layout: &Layout) -> (CoreConfig, Endpoints, Rng) {
        let config = self.config.for_shard(shard, layout);
        let mut endpoints = Endpoints::new(&config);
        endpoints.skip_links(u64::from(self.resets) << RESETS_BIT);
        (config, endpoints, self.rng.fork())
    }
}

/// The links to a shard that have failed since one was greeted.
#[derive(Debug, Default)]
pub(super) struct Failures(u32);

impl Failures {
    /// Counts one more. Returns whether it is time to ask the first shard.
    pub(super) fn calls_for_scout(&mut self) -> bool {
        self.0 = (self.0 + 1) % FAILURES_BEFORE_SCOUT;
        self.0 == 0
    }
}
