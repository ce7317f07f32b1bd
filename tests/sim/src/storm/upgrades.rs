//! Upgrades: some runs begin with nodes of an older build, which are replaced while the storm goes on. Nodes tell each
//! other what they support when they start, and are gone when they end.
//!
//! If all nodes are replaced at once, the new build finds data of a version that it does not serve, and raises it. If
//! they are replaced one by one, the new build also serves the older version, as every next release will have to.

use core::time::Duration;

use palisade_types::{ClusterVersion, Rng, Time};

use crate::check::{Checked, demand};
use crate::world::{Event, NodeInput, World};

/// How long an introduction takes, and the news that a connection is closed.
const HELLO: Duration = Duration::from_millis(2);

/// When each node gets the newest build; in most runs from the beginning, as where nothing is said.
pub(crate) fn draw(seed: u64, nodes: usize, storm: Duration) -> Vec<Duration> {
    let mut rng = Rng::new(seed ^ 0x0ffe_12ed);
    if !rng.per_mille(300) {
        return Vec::new();
    }
    let until = storm.as_millis() as u64 * 3 / 4;
    if rng.per_mille(400) {
        return vec![Duration::from_millis(rng.between(1, until)); nodes];
    }
    (0..nodes)
        .map(|_| Duration::from_millis(if rng.per_mille(200) { 0 } else { rng.between(1, until) }))
        .collect()
}

/// What the older build supports. Both versions are from before leaps.
pub(crate) fn draw_old_build(seed: u64) -> ClusterVersion {
    if Rng::new(seed ^ 0x01d_b11d).per_mille(500) {
        ClusterVersion::OFFERS
    } else {
        ClusterVersion::SCHEDULES
    }
}

impl World {
    /// The version at which the cluster is formed: by the older build, if the run has one.
    pub(crate) fn begins_at(&self) -> ClusterVersion {
        if self.options.upgrades.is_empty() { ClusterVersion::LEAPS } else { self.options.old_build }
    }

    /// What the build of a node supports.
    pub(crate) fn supported(&self, node: usize) -> ClusterVersion {
        let upgraded = self.options.upgrades.get(node).copied().unwrap_or_default();
        let is_new = self.now >= Time::ZERO + upgraded;
        if is_new { ClusterVersion::NEWEST } else { self.options.old_build }
    }

    /// The lowest version at which the build of a node serves.
    pub(crate) fn serves_from(&self, node: usize) -> ClusterVersion {
        let upgrades = &self.options.upgrades;
        let is_rolling = upgrades.iter().any(|after| *after != upgrades[0]);
        if is_rolling {
            self.options.old_build
        } else {
            self.supported(node).min(ClusterVersion::OLDEST_SERVED)
        }
    }

    pub(crate) fn schedule_upgrades(&mut self) {
        for (node, after) in self.options.upgrades.iter().enumerate().filter(|(_, after)| !after.is_zero()) {
            self.queue.push(Time::ZERO + *after, Event::Upgrade { node });
        }
    }

    /// The build of a node is replaced: it is stopped for that, if it runs.
    pub(crate) fn upgrade(&mut self, node: usize) -> Checked {
        self.trace.line(|| format!("n{} gets the newest build", node + 1));
        match self.nodes[node].is_running() {
            true => self.crash_node(node, Some(Duration::from_millis(50))),
            false => Ok(()),
        }
    }

    /// A node that starts and those who are there introduce themselves to each other.
    pub(crate) fn introduce(&mut self, node: usize) {
        for other in (0..self.nodes.len()).filter(|n| *n != node) {
            let Some(shard) = &self.nodes[other].shard else { continue };
            let (of_other, own) = (shard.supports(), self.supported(node));
            self.say(other, node, Some(of_other));
            self.say(node, other, Some(own));
        }
    }

    /// A node has ended: the others see their connections to it closed.
    pub(crate) fn take_leave(&mut self, node: usize) {
        for other in (0..self.nodes.len()).filter(|n| *n != node) {
            self.say(node, other, None);
        }
    }

    fn say(&mut self, from: usize, to: usize, version: Option<ClusterVersion>) {
        let input = NodeInput::Supports { from, version };
        self.queue.push(self.now + HELLO, Event::Node { node: to, life: 0, input });
    }

    /// With the newest build on all nodes the cluster has come to the newest version by itself.
    pub(crate) fn all_risen(&self) -> Checked {
        for node in &self.nodes {
            let Some(shard) = &node.shard else { continue };
            let version = shard.machine().version();
            demand(version == ClusterVersion::NEWEST, "U1", || {
                format!("node {} is at version {version} although all support the newest", node.id)
            })?;
        }
        Ok(())
    }
}
