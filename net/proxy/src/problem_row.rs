//! A problem of the cluster's health as JSON, for the overview, a node's `/status` and `palisade status`.

use palisade_types::ShardId;
use palisade_types::problem::Problem;
use schemars::JsonSchema;
use serde::Serialize;

/// Something that is wrong with the cluster, a node or a link.
#[derive(Serialize, JsonSchema)]
pub struct ProblemRow {
    /// The kind of problem. The on-call page lists the reasons, and a later release can add more.
    reason: &'static str,
    /// What the problem means for clients.
    #[schemars(extend("enum" = ["warning", "degraded", "not_ready", "refusing", "down"]))]
    severity: &'static str,
    /// The shard, if the problem concerns only some of several shards.
    #[serde(skip_serializing_if = "Option::is_none")]
    shard: Option<u32>,
    /// The node, or the near end of the link. Absent for a problem of the whole cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<u32>,
    /// The far end of the link.
    #[serde(skip_serializing_if = "Option::is_none")]
    peer: Option<u32>,
    /// The node that sees the problem.
    #[serde(skip_serializing_if = "Option::is_none")]
    seen_by: Option<u32>,
    /// For how long that node has seen the problem, in milliseconds.
    for_ms: u64,
    /// The cause, for people.
    text: String,
    /// The next step, for people.
    #[serde(skip_serializing_if = "Option::is_none")]
    hint: Option<String>,
}

impl ProblemRow {
    /// Describes a problem of one shard, or of all shards.
    pub fn new(shard: Option<ShardId>, it: &Problem) -> ProblemRow {
        ProblemRow {
            reason: it.reason.word(),
            severity: it.severity.word(),
            shard: shard.map(|shard| shard.0),
            node: it.subject.node().map(|node| node.0),
            peer: it.subject.peer().map(|node| node.0),
            seen_by: it.seen_by.map(|node| node.0),
            for_ms: it.for_ms,
            text: it.cause(),
            hint: Some(it.text.hints().join("; ")).filter(|hint| !hint.is_empty()),
        }
    }
}
