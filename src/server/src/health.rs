//! Adds what only the server knows to the health of a shard, and logs changes. `admin/readiness.rs` has the whole way.

use std::path::Path;

use palisade_datadir::config::TlsMode;
use palisade_shard::Shard;
use palisade_types::health::{Health, Reason, Trouble};
use palisade_types::{NodeId, Time, doubt};

use crate::tls::Guard;
use crate::warnings::Seldom;

/// What a shard cannot know.
pub(crate) struct Facts {
    /// Why clients could not use this node as their leader.
    pub(crate) unfit: Option<Trouble>,
    pub(crate) requires_tls: bool,
    /// What is wrong with its credentials, although it serves.
    pub(crate) flaws: Vec<Trouble>,
    /// What the start still waits for.
    pub(crate) pending: Option<String>,
    /// The founders that have not been met.
    pub(crate) missing: Vec<NodeId>,
}

/// The health status of a node whose core runs. It has no shard until its cluster is formed.
pub(crate) fn assess(shard: Option<&Shard>, facts: Facts) -> Health {
    let Facts { unfit, requires_tls, flaws, pending, missing } = facts;
    let forming =
        || Reason::Forming.because(format!("forming: waiting to connect to initial members {missing:?}"));
    let mut health = shard.map_or_else(|| unready(forming()), Shard::health);
    health.node = pending.map(|why| Reason::Starting.because(why)).or(health.node);
    match unfit {
        // It serves, though slowly, or only clients without TLS.
        Some(unfit) if unfit.reason == Reason::Starved || !requires_tls => health.warning = Some(unfit),
        Some(unfit) => {
            if let Some(leader) = shard.filter(|shard| shard.is_leading()).and_then(Shard::leader) {
                let text = format!("clients cannot use the leader, node {leader}: {unfit}");
                health.cluster = Some(unfit.reason.because(text));
            }
            health.node = Some(unfit);
        }
        None => {}
    }
    flaws.into_iter().for_each(|flaw| health.warn(flaw));
    health
}

/// The health status of a node that takes no part in its cluster, and knows nothing of it.
pub(crate) fn unready(trouble: Trouble) -> Health {
    let mut health = Health::default();
    (health.node, health.cluster) = (Some(trouble.clone()), Some(trouble));
    health
}

/// That nobody can connect, because TLS is required and no client accepts the node's certificate.
pub(crate) fn unusable(guard: &Guard) -> Option<Trouble> {
    let why = guard.unusable().or_else(|| guard.incomplete_chain());
    why.filter(|_| guard.mode() == TlsMode::Require).map(|why| Reason::Certificate.because(why))
}

/// Logs the changes of the health status.
#[derive(Default)]
pub(crate) struct Journal {
    /// The reasons last logged: of the node, of the cluster, and of the warning. `None` until the node is first ready.
    said: Option<[Option<Reason>; 3]>,
    /// Whom a tail in doubt was waiting for at the last two looks, the older look first.
    awaited: [Vec<NodeId>; 2],
    looked: Seldom,
}

impl Journal {
    /// Whether to call [`Journal::note`] now. Once a second bounds the lines.
    pub(crate) fn is_due(&mut self, now: Time) -> bool {
        self.looked.is_time(now)
    }

    /// Logs the awaited nodes at the second look that finds them, because no peer has answered right after a start.
    fn note_awaited(&mut self, health: &Health, node: NodeId) {
        let awaited = health.node.as_ref().and_then(|it| doubt::awaited(&it.text)).unwrap_or_default();
        let [older, last] = std::mem::take(&mut self.awaited);
        if !awaited.is_empty() && awaited == last && awaited != older {
            let nodes = doubt::named(awaited.clone());
            tracing::warn!(
                %node,
                "waiting for {nodes}, which may have the only copy of this node's last log write; hint: start \
                 or reconnect {nodes}. If that is impossible, see `palisade log drop-tail --help`"
            );
        }
        self.awaited = [last, awaited];
    }

    pub(crate) fn note(&mut self, health: &Health, node: NodeId, dir: &Path) {
        self.note_awaited(health, node);
        // Every start is without a leader and behind, and has lines of its own for that.
        let is_start = |it: &Trouble| {
            matches!(it.reason, Reason::Starting | Reason::Forming | Reason::NoLeader | Reason::Repair)
        };
        if self.said.is_none() && health.node.as_ref().is_some_and(is_start) {
            return;
        }
        let parts = [
            (&health.node, "this node is not ready", "this node is ready again"),
            (&health.cluster, "nothing can be locked", "the cluster is available again"),
            (&health.warning, "health warning", "the health warning has cleared"),
        ];
        for (said, (trouble, bad, well)) in self.said.get_or_insert_default().iter_mut().zip(parts) {
            match (std::mem::replace(said, trouble.as_ref().map(|it| it.reason)), trouble) {
                (before, Some(it)) if before != Some(it.reason) => {
                    tracing::warn!(%node, reason = it.reason.word(), dir = %dir.display(), "{bad}: {it}");
                }
                (Some(before), None) => tracing::info!(%node, was = before.word(), "{well}"),
                _ => {}
            }
        }
    }
}
