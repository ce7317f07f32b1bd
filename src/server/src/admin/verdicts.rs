//! The verdict of a node, made of those of its shards. Each shard judges only itself, and is asked beside the others.

use axum::http::StatusCode;
use palisade_types::ShardId;
use palisade_types::health::{Health, Reason, Trouble};

use super::request;
use crate::health;
use crate::inbox::{Event, Report};
use crate::views::{CoreView, Cores, Fate};

/// That of one shard.
pub(super) struct Verdict {
    pub(super) core: CoreView,
    /// With which to tell of trouble.
    pub(super) status: StatusCode,
    pub(super) health: Health,
    /// If its core has answered.
    pub(super) report: Option<Report>,
}

impl Verdict {
    async fn of(core: CoreView) -> Verdict {
        match request(&core, Event::Status).await {
            Ok(report) => {
                let health = report.health.clone();
                Verdict { core, status: StatusCode::SERVICE_UNAVAILABLE, health, report: Some(report) }
            }
            Err((status, why)) => {
                let health = health::unready(health::unusable(&core.guard()).unwrap_or(why));
                Verdict { core, status, health, report: None }
            }
        }
    }
}

pub(crate) struct Verdicts {
    /// Of the shards that run.
    pub(super) each: Vec<Verdict>,
    /// That one has ended, and its directory is still there.
    ended: Option<Trouble>,
}

impl Verdicts {
    pub(crate) async fn gather(cores: &Cores) -> Verdicts {
        let asked: Vec<_> = cores.running().map(|core| tokio::spawn(Verdict::of(core.clone()))).collect();
        let mut each = Vec::new();
        for answer in asked {
            // A panic there has ended the process.
            each.extend(answer.await.ok());
        }
        let ended = cores.iter().find_map(|core| match core.fate() {
            Fate::Rejected(why) => Some(Reason::Degraded.because(named(core, &why))),
            Fate::Runs | Fate::Gone => None,
        });
        Verdicts { each, ended }
    }

    /// The trouble of the lowest shard that has one of this kind. Its text names all that have.
    pub(super) fn first(&self, part: fn(&Health) -> Option<&Trouble>) -> Option<(StatusCode, Trouble)> {
        let mut troubled = self.each.iter().filter_map(|verdict| Some((verdict, part(&verdict.health)?)));
        let (verdict, trouble) = troubled.next()?;
        let others: Vec<String> = troubled.map(|(other, _)| other.core.shard.to_string()).collect();
        let also = match others.len() {
            0 => String::new(),
            1 => format!(" (shard {} has trouble too)", others[0]),
            _ => format!(" (shards {} have trouble too)", others.join(", ")),
        };
        Some((verdict.status, trouble.reason.because(named(&verdict.core, &trouble.text) + &also)))
    }

    /// Why clients should go to another node. A shard without a leader has none at any node, so it keeps no client from
    /// the shards that serve.
    pub(super) fn against_traffic(&self) -> Option<(StatusCode, Trouble)> {
        let serves_some = self.each.iter().any(|verdict| verdict.health.node.is_none());
        match serves_some {
            true => self.first(|health| health.node.as_ref().filter(|it| it.reason != Reason::NoLeader)),
            false => self.first(|health| health.node.as_ref()),
        }
    }

    /// The node is as well as the worst of its shards.
    pub(crate) fn whole(&self) -> Health {
        let first = |part| self.first(part).map(|(_, trouble)| trouble);
        let mut whole = Health::default();
        whole.node = first(|health| health.node.as_ref());
        whole.cluster = first(|health| health.cluster.as_ref());
        whole.warning = first(|health| health.warning.as_ref()).or_else(|| self.ended.clone());
        whole
    }

    /// The verdict of each shard, unless there is only one.
    pub(super) fn of_several(&self) -> Vec<(ShardId, &Health)> {
        let several = self.each.iter().filter(|verdict| verdict.core.shards > 1);
        several.map(|verdict| (verdict.core.shard, &verdict.health)).collect()
    }
}

/// A text with the shard that it is about, if there are several.
pub(super) fn named(core: &CoreView, text: &str) -> String {
    if core.shards > 1 { format!("shard {}: {text}", core.shard) } else { text.to_owned() }
}
