//! Meetings with the clusters from before and after a restore. [`palisade_shard::kin`] has the rules.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use palisade_datadir::superseded;
use palisade_shard::kin::{QUIET, SERVING_FOR, is_successor};
use palisade_types::health::Reason;
use palisade_types::problem::{Problem, Severity, Subject};
use palisade_types::{ClusterIdentity, Diagnostic, Explain, NodeId, Revision, Time};
use palisade_wire::{PeerExtras, PeerHello};

use super::{Cluster, Verdict};
use crate::group::Group;

/// An old node exits at once, so the meeting must stay in the list of problems until somebody can have seen it.
const LISTED_FOR: Duration = Duration::from_secs(15 * 60);

fn still_serves() -> Diagnostic {
    "the old cluster still has a leader, and has a member at this node's address, so the restored \
     cluster does not start"
        .hint(
            "stop all old nodes. For a drill, restore with other addresses. To repair only this node, \
             replace it instead of restoring it",
        )
}

fn other_restore() -> Diagnostic {
    "the node at this address belongs to a cluster from before or after a restore".hint(
        "check which data directory that node was started with. Restored nodes form one cluster only if \
         they all used the same backup, shard count, --epoch-floor and --peers, and a restore that is \
         repeated must be repeated on every host",
    )
}

/// A hello with all its fields.
type Said<'a> = (&'a PeerHello, &'a PeerExtras);

/// When serving kin has last dialed any shard of this node.
pub(crate) type LastDialed = Arc<Mutex<Option<Time>>>;

pub(crate) struct Kin {
    began: Time,
    last_dialed: LastDialed,
    /// The cluster ID of the successor that an operator has told this node to ignore.
    ignored: Option<String>,
    /// When this shard last had a leader.
    led_at: Option<Time>,
    /// The last meeting, the other cluster, and whether that is the earlier one, if the hellos have shown it.
    met: Option<(Time, Option<ClusterIdentity>, Option<bool>)>,
}

impl Kin {
    pub(crate) fn new(now: Time, last_dialed: LastDialed, ignored: Option<String>) -> Kin {
        Kin { began: now, last_dialed, ignored, led_at: None, met: None }
    }

    /// Call this in each turn.
    pub(crate) fn follow_leader(&mut self, now: Time, leader: Option<NodeId>) {
        if leader.is_some() {
            self.led_at = Some(now);
        }
    }

    /// See [`PeerExtras::serving`].
    pub(super) fn serving(&self, now: Time, group: &Group) -> Option<Revision> {
        self.led_at.filter(|at| now.since(*at) < SERVING_FOR).and(group.birth())
    }

    fn is_dialed(&self, now: Time) -> bool {
        self.last_dialed.lock().unwrap_or_else(PoisonError::into_inner).is_some_and(|at| now < at + QUIET)
    }

    /// Why a restored cluster must not begin now.
    pub(super) fn objection(&self, now: Time) -> Option<Diagnostic> {
        let is_early =
            || (now < self.began + QUIET).then(|| "checking that the old cluster has stopped".into());
        self.is_dialed(now).then(still_serves).or_else(is_early)
    }

    pub(super) fn problem(&self, now: Time) -> Option<Problem> {
        let (_, cluster, is_earlier) = self.met.filter(|(at, ..)| now.since(*at) < LISTED_FOR)?;
        let (which, hint) = match is_earlier {
            None => {
                ("from before or after a restore", "stop the nodes of the cluster that you no longer use")
            }
            Some(true) => ("from before a restore", "make sure that the old nodes are stopped and stay so"),
            Some(false) => (
                "that was restored later",
                "if that is a drill, stop it, because it can replace this cluster if it has a member's address. \
                 Otherwise stop this cluster",
            ),
        };
        let cluster = cluster.map_or("still forming".to_owned(), |id| format!("cluster ID {id}"));
        let minutes = LISTED_FOR.as_secs() / 60;
        let text = format!("in the last {minutes} minutes, a node has met a cluster {which} ({cluster})")
            .hint(format!("{hint}. The log has the other node's address"));
        Some(Problem::new(Reason::OtherCluster, Severity::Warning, Subject::Cluster, text))
    }
}

impl Cluster {
    pub(super) fn is_kin(&self, (said, extras): Said<'_>, group: &Group) -> bool {
        self.members.is_kin(said, extras, group.is_unborn())
    }

    fn note_kin(&mut self, (said, extras): Said<'_>, address: &str, now: Time, group: &Group) {
        let is_earlier = match (group.birth(), extras.serving) {
            (Some(own), Some(other)) => Some(other < own),
            _ if group.is_unborn() != extras.is_unborn => Some(group.is_unborn()),
            _ => self.kin.met.filter(|(_, cluster, _)| *cluster == extras.identity).and_then(|(.., it)| it),
        };
        let before = self.kin.met.replace((now, extras.identity, is_earlier));
        if before.is_none_or(|(at, ..)| now.since(at) >= LISTED_FOR) {
            tracing::warn!(peer = %said.node, address, "met a node of a cluster from before or after a restore");
        }
    }

    /// Kin has dialed this node from this address. That never stops a node, or a drill could stop production.
    pub(super) fn on_dialed_by_kin(
        &mut self,
        (said, extras): Said<'_>,
        from: &str,
        now: Time,
        group: &Group,
    ) {
        self.note_kin((said, extras), from, now, group);
        if extras.serving.is_some() && group.is_unborn() {
            if !self.kin.is_dialed(now) {
                tracing::warn!(peer = %said.node, address = from, "{}", still_serves());
            }
            *self.kin.last_dialed.lock().unwrap_or_else(PoisonError::into_inner) = Some(now);
        }
    }

    /// Kin has answered where this node has dialed the member `node`.
    pub(super) fn on_answered_by_kin(
        &mut self,
        node: NodeId,
        (said, extras): Said<'_>,
        now: Time,
        group: &Group,
    ) {
        self.note_kin((said, extras), &extras.address, now, group);
        // The next attempt must come soon, because a restored node takes silence for permission to begin.
        self.peers.on_busy(node, other_restore(), now);
        // A drill may run on the host of a removed member, or of one that was added but never started.
        let member = self.logged.iter().find(|member| member.node == node && self.members.has_admitted(node));
        let Some((member, successor)) = member.zip(extras.identity) else { return };
        let is_ignored = self.kin.ignored == Some(successor.to_string());
        if is_successor(extras, &member.address, group.birth()) && !is_ignored {
            let why = format!(
                "a restore has replaced this cluster: the address of node {node}, {}, belongs to the later \
                 cluster {successor}, which has a leader",
                member.address
            )
            .hint(superseded::HINT);
            self.rejection = Some((Verdict::Superseded(successor), why));
        }
    }
}
