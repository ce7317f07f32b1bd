//! Whether a node is ready. `/readyz`, `/status`, `/metrics` and the service manager all ask here.
//!
//! The health of a node is put together in three steps:
//!
//! 1. `Node::host_problems` lists what only the server knows: the progress of the start, credentials, connections,
//!    settings, and the problems of the workload.
//! 2. `src/shard/src/health.rs` adds the problems of the shard and its cluster, and summarizes the list.
//! 3. This module asks all shards concurrently, and reports the least healthy one.

use axum::http::StatusCode;
use palisade_types::ShardId;
use palisade_types::health::{Health, Reason, Trouble};
use palisade_types::overview::Overview;
use palisade_types::problem::{Problem, Severity};
use palisade_types::report::{self, Sight};

use super::evictions::blocks_evictions;
use super::request;
use crate::health;
use crate::inbox::{Event, Report};
use crate::views::{CoreView, Cores};

/// The health of one shard.
pub(super) struct ShardHealth {
    pub(super) core: CoreView,
    /// The HTTP status that reports its trouble.
    pub(super) status: StatusCode,
    pub(super) health: Health,
    /// Present if its core has answered.
    pub(super) report: Option<Report>,
}

impl ShardHealth {
    /// The leader's overview, if this node has a current one.
    pub(super) fn overview(&self) -> Option<&Overview> {
        self.report.as_ref()?.overview.as_ref().filter(|it| it.is_from_leader())
    }

    /// The whole cluster, or only the problems that this node sees if it may be cut off.
    fn sight(&self) -> Sight<'_> {
        self.overview().map_or(Sight::Partial(String::new(), &self.health.problems), Sight::Whole)
    }

    async fn of(core: CoreView) -> ShardHealth {
        match request(&core, Event::Status).await {
            Ok(report) => {
                let health = report.health.clone();
                ShardHealth { core, status: StatusCode::SERVICE_UNAVAILABLE, health, report: Some(report) }
            }
            Err((status, why)) => {
                let health = health::unready(core.node, health::unusable(&core.guard()).unwrap_or(why));
                ShardHealth { core, status, health, report: None }
            }
        }
    }
}

/// The health of all shards of a node.
pub(crate) struct NodeHealth {
    /// One for each running shard.
    pub(super) each: Vec<ShardHealth>,
}

impl NodeHealth {
    pub(crate) async fn gather(cores: &Cores) -> NodeHealth {
        let asked: Vec<_> = cores.running().map(|core| tokio::spawn(ShardHealth::of(core.clone()))).collect();
        let mut each = Vec::new();
        for answer in asked {
            // A panic there has ended the process.
            each.extend(answer.await.ok());
        }
        NodeHealth { each }
    }

    /// The trouble of the lowest shard that has one of this kind. Its text names all that have.
    pub(super) fn first(&self, part: fn(&Health) -> Option<&Trouble>) -> Option<(StatusCode, Trouble)> {
        let mut troubled = self.each.iter().filter_map(|shard| Some((shard, part(&shard.health)?)));
        let (shard, trouble) = troubled.next()?;
        let others: Vec<String> = troubled.map(|(other, _)| other.core.shard.to_string()).collect();
        let also = match others.len() {
            0 => String::new(),
            1 => format!(" (shard {} also has a problem)", others[0]),
            _ => format!(" (shards {} also have problems)", others.join(", ")),
        };
        Some((shard.status, trouble.map_cause(|cause| named(&shard.core, cause) + &also)))
    }

    /// Why clients should go to another node. A shard without a leader has none at any node, so it keeps no client from
    /// the shards that serve.
    pub(super) fn against_traffic(&self) -> Option<(StatusCode, Trouble)> {
        let serves_some = self.each.iter().any(|shard| shard.health.node.is_none());
        match serves_some {
            true => self.first(|health| health.node.as_ref().filter(|it| it.reason != Reason::NoLeader)),
            false => self.first(|health| health.node.as_ref()),
        }
    }

    /// Why this node gives up its readiness to keep another node from being evicted.
    pub(super) fn against_evictions(&self) -> Option<(StatusCode, Trouble)> {
        let shards: Vec<_> = self.each.iter().map(ShardHealth::overview).collect();
        let why = blocks_evictions(self.each.first()?.core.node?, &shards)?;
        let text = format!("this node works, but is unready to block evictions, because {why}");
        Some((StatusCode::SERVICE_UNAVAILABLE, Reason::Members.because(text)))
    }

    /// The problems that `/readyz` mentions although the node is ready. Every rolling change of a setting passes through a
    /// difference, and holders need their nodes while new clients are refused.
    pub(super) fn notices(&self) -> Vec<&Problem> {
        let all = self.report().problems().into_iter().map(|(problem, _)| problem);
        all.filter(|it| it.reason == Reason::Settings || it.severity == Severity::Refusing).collect()
    }

    pub(super) fn report(&self) -> report::Report<'_> {
        let (shards, host) = self.each.first().map_or((1, None), |it| (it.core.shards, it.core.node));
        report::Report {
            shards,
            sights: self.each.iter().map(|it| (it.core.shard, it.sight())).collect(),
            host,
        }
    }

    /// The shards whose state is current. An old state could show a deadlock or a missed run that never was.
    pub(super) fn current(&self) -> Vec<&CoreView> {
        self.each
            .iter()
            .filter(|it| it.report.is_some() && it.health.node.is_none())
            .map(|it| &it.core)
            .collect()
    }

    /// The node is as well as the worst of its shards.
    pub(crate) fn whole(&self) -> Health {
        let first = |part| self.first(part).map(|(_, trouble)| trouble);
        let mut whole = Health::default();
        whole.node = first(|health| health.node.as_ref());
        whole.cluster = first(|health| health.cluster.as_ref());
        whole.warning = first(|health| health.warning.as_ref());
        whole
    }

    /// The health of each shard, unless there is only one.
    pub(super) fn of_several(&self) -> Vec<(ShardId, &Health)> {
        let several = self.each.iter().filter(|shard| shard.core.shards > 1);
        several.map(|shard| (shard.core.shard, &shard.health)).collect()
    }
}

/// A text with the shard that it is about, if there are several.
pub(super) fn named(core: &CoreView, text: &str) -> String {
    if core.shards > 1 { format!("shard {}: {text}", core.shard) } else { text.to_owned() }
}
