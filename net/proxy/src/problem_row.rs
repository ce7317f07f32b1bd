//! A problem of the cluster's health as JSON, for the overview, a node's `/status` and `palisade status`.

use palisade_types::ShardId;
use palisade_types::problem::Problem;

use crate::objects::objects;

objects! {
    /// Something that is wrong with the cluster, a node, a link, or the clients' locks and jobs.
    pub struct ProblemRow(shard: Option<ShardId>, it: &Problem) {
        /// The kind of problem. The on-call page lists the reasons, and a later release can add more.
        reason: &'static str = it.reason.word(),
        /// What the problem means for clients.
        #[schemars(extend("enum" = ["warning", "degraded", "not_ready", "refusing", "down"]))]
        severity: &'static str = it.severity.word(),
        /// The shard, if the problem concerns only some of several shards.
        shard: Option<u32> = shard.map(|shard| shard.0),
        /// The node, or the near end of the link. Absent for a problem of the whole cluster.
        node: Option<u32> = it.subject.node().map(|node| node.0),
        /// The far end of the link.
        peer: Option<u32> = it.subject.peer().map(|node| node.0),
        /// The node that sees the problem.
        seen_by: Option<u32> = it.seen_by.map(|node| node.0),
        /// For how long that node has seen the problem, in milliseconds.
        for_ms: u64 = it.for_ms,
        /// The cause, for people.
        text: String = it.cause(),
        /// The next step, for people.
        hint: Option<String> = Some(it.text.hints().join("; ")).filter(|hint| !hint.is_empty()),
    }
}
