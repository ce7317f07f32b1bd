//! Facts about the cluster that the client tracks only for logging.

use std::collections::BTreeMap;
use std::time::Duration;

use palisade_client_core::Router;
use palisade_types::{NodeId, ShardId};
use tokio::task::JoinSet;

use crate::settings::config::ClientConfig;
use crate::transport::diagnosis::Diagnosis;
use crate::transport::link::Dialer;

/// How long an endpoint may take to name its cluster.
const ANSWER_TIME: Duration = Duration::from_secs(10);

pub(super) struct Notices {
    /// The last leader of each shard.
    leaders: BTreeMap<ShardId, NodeId>,
    /// Endpoints that may lead to another cluster, until they are asked.
    unchecked: Vec<String>,
    checks: JoinSet<()>,
    dialer: Dialer,
}

impl Notices {
    pub(super) fn new(config: &ClientConfig, dialer: Dialer) -> Notices {
        let has_choice = config.checks_endpoints && !config.names_cluster() && config.endpoints.len() > 1;
        let unchecked = if has_choice { config.endpoints.clone() } else { Vec::new() };
        Notices { leaders: BTreeMap::new(), unchecked, checks: JoinSet::new(), dialer }
    }

    pub(super) fn follow_leaders(&mut self, router: &Router) {
        for (shard, leader) in router.leaders() {
            if let Some(before) = self.leaders.insert(shard, leader).filter(|before| *before != leader) {
                tracing::warn!(%shard, %before, %leader, "the leader has changed");
            }
        }
    }

    /// Asks the endpoints that are not members' addresses for their cluster, at the first call. Otherwise a client would
    /// meet a wrong endpoint only in a failover, while other processes take their locks there.
    pub(super) fn check_endpoints(&mut self, router: &Router, diagnosis: &Diagnosis) {
        let Some(layout) = (!self.unchecked.is_empty()).then(|| router.layout()).flatten() else { return };
        let is_unknown = |endpoint: &String| layout.members.iter().all(|member| member.address != *endpoint);
        for endpoint in self.unchecked.drain(..).filter(is_unknown) {
            let (dialer, diagnosis, own) = (self.dialer.clone(), diagnosis.clone(), layout.cluster);
            self.checks.spawn(async move {
                let named = tokio::time::timeout(ANSWER_TIME, dialer.cluster_at(&endpoint)).await;
                if matches!(named, Ok(Ok(cluster)) if cluster != own) {
                    diagnosis.note_stranger(&endpoint);
                }
            });
        }
    }
}
