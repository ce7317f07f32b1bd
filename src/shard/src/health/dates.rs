//! The problems with leaps to the date, and the signs of a rollback (`docs/internals/leaps.md`).

use alloc::format;
use core::time::Duration;

use palisade_types::health::Reason;
use palisade_types::problem::{Problem, Severity, Subject};
use palisade_types::time::Span;
use palisade_types::{ClusterVersion, Diagnostic, Explain};

use crate::replica::Replica;
use crate::shard::Shard;

/// A rollback is listed for this long after its last sign, which is long enough for an alert.
const ROLLBACK_LISTED: Duration = Duration::from_secs(15 * 60);

impl Shard {
    pub(super) fn date_problems(&self) -> impl Iterator<Item = Problem> {
        self.replica.ahead_problem().into_iter().chain(self.rollback_problem())
    }

    fn rollback_problem(&self) -> Option<Problem> {
        self.watches.saw_rollback_at.filter(|at| self.replica.seen < *at + ROLLBACK_LISTED)?;
        let text = "a watch has resumed from a revision that this cluster never had, so the nodes' data was \
                    probably rolled back"
            .hint("find out who restored the volumes. The changes after their snapshot are lost");
        Some(Problem::new(Reason::RolledBack, Severity::Warning, Subject::Cluster, text))
    }
}

impl Replica {
    /// Only the leader has the readings of the clocks that led to its leap. A follower's readings may be older.
    fn ahead_problem(&self) -> Option<Problem> {
        // A voter that is missing may have the right date, so one slow clock is never enough.
        let date_ms = self.raft.leads().then(|| self.majority_date_or(u64::MAX, self.seen))?;
        let ahead = self.machine.ahead_of(date_ms)?;
        let text = format!(
            "revisions and epochs are {} ahead of the clocks of most voters. Until the date catches up, a \
             rollback of the nodes' data would repeat fences",
            Span::from(ahead)
        )
        .hint(
            "check the clocks. If they are right now, they were ahead earlier: wait, or run `palisade backup` \
             and restore that backup",
        );
        Some(Problem::new(Reason::AheadOfDate, Severity::Warning, Subject::Cluster, text))
    }

    /// What keeps a leader that has committed its first entry from its first leap.
    pub(super) fn awaited_dates(&self) -> Option<Diagnostic> {
        let version = self.next_version().unwrap_or(self.machine.version());
        if self.applied_term != self.raft.status().term || version < ClusterVersion::LEAPS {
            return None;
        }
        if let Some(node) = self.awaited_for_birth(self.seen) {
            let why =
                format!("a new or restored cluster starts only with all voters, and waits for node {node}");
            return Some(why.hint(format!("start node {node}, or read its log")));
        }
        self.majority_date_ms(self.seen).is_none().then(|| {
            "a majority of the voters has not reported the date".hint("check the links between the nodes")
        })
    }
}
