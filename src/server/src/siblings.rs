//! The problems that one shard sees in the other shards of its process.

use std::sync::Arc;
use std::time::Duration;

use palisade_shard::Shard;
use palisade_types::health::Reason;
use palisade_types::problem::{Problem, Severity};
use palisade_types::shard_differences::{differing_limits, differing_policies};
use palisade_types::{Explain, NodeId, ShardId, Time};

use crate::health;
use crate::views::{Cores, Fate, SharedSettings};

/// A command changes one shard after the other, so a shorter difference is normal.
const CHANGE_TIME: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct Siblings {
    differences: Vec<Problem>,
    agreed_at: Option<Time>,
}

impl Siblings {
    /// Publishes the policy and limits of the shard `own`, and compares those of all shards. A replica that is not
    /// `current` may only be late, so it takes no part.
    pub(crate) fn compare(&mut self, now: Time, own: ShardId, current: Option<&Shard>, cores: &Cores) {
        let Some(core) = cores.iter().find(|core| core.shard == own && core.shards > 1) else { return };
        core.publish(current.map(Shard::machine).map(|machine| SharedSettings {
            policy: machine.access().map(|it| Arc::clone(&it.document)),
            limits: machine.limits(),
        }));
        let all = cores.running().filter_map(|core| Some((core.shard, core.published()?)));
        let (policies, limits): (Vec<_>, Vec<_>) =
            all.map(|(id, it)| ((id, it.policy), (id, it.limits))).unzip();
        self.differences = differing_limits(&limits);
        self.differences.extend(differing_policies(policies));
        if self.differences.is_empty() || self.agreed_at.is_none() {
            self.agreed_at = Some(now);
        }
    }

    pub(crate) fn problems(&self, now: Time, node: NodeId, cores: &Cores) -> Vec<Problem> {
        let stopped = cores.iter().filter_map(|core| match core.fate() {
            Fate::Rejected(why) => {
                Some(Reason::Degraded.because(why.context(format!("shard {}", core.shard))))
            }
            Fate::Runs | Fate::Gone => None,
        });
        let has_lasted = self.agreed_at.is_some_and(|at| now >= at + CHANGE_TIME);
        let differences = self.differences.iter().filter(|_| has_lasted).cloned();
        stopped.map(|it| health::own(node, Severity::Warning, it)).chain(differences).collect()
    }
}
