//! The problems of the clients' locks and jobs.

use alloc::format;

use crate::base::diagnostic::Explain;
use crate::cluster::health::Reason;
use crate::cluster::problem::{Problem, Severity, Subject};

/// What needs attention among the keys of one shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Workload {
    /// Certain deadlocks.
    pub deadlocks: u64,
    /// Possible deadlocks that do not look like callers taking turns.
    pub suspected_deadlocks: u64,
    /// Grants in quarantine.
    pub quarantined: u64,
    /// Resources that several keys protect.
    pub conflicts: u64,
    pub failed_jobs: u64,
    pub missed_jobs: u64,
    /// Jobs whose schedule cannot be checked.
    pub unmonitored_jobs: u64,
}

impl Workload {
    /// A warning for each kind that occurs. It names no key, because not every reader may see every key.
    pub fn problems(self) -> impl Iterator<Item = Problem> {
        let (cycles, jobs) = (
            "`palisade status` shows the holders, if you may read all their keys",
            "`palisade jobs` lists the jobs",
        );
        let kinds = [
            (
                Reason::Deadlock,
                self.deadlocks,
                ["cycle of holders is", "cycles of holders are"],
                "deadlocked",
                cycles,
            ),
            (
                Reason::PossibleDeadlock,
                self.suspected_deadlocks,
                ["cycle of waits has", "cycles of waits have"],
                "stalled, which may be a deadlock",
                cycles,
            ),
            (
                Reason::Quarantine,
                self.quarantined,
                ["lock is", "locks are"],
                "in quarantine",
                "`palisade locks --held` lists the locks",
            ),
            (
                Reason::Conflict,
                self.conflicts,
                ["resource is", "resources are"],
                "protected by several keys, whose holders do not exclude each other",
                "`palisade resources --conflicts` lists the keys",
            ),
            (Reason::JobFailed, self.failed_jobs, ["job has", "jobs have"], "failed", jobs),
            (Reason::JobMissed, self.missed_jobs, ["job has", "jobs have"], "missed a run", jobs),
            (
                Reason::JobNotMonitored,
                self.unmonitored_jobs,
                ["job has", "jobs have"],
                "a schedule that cannot be checked",
                jobs,
            ),
        ];
        kinds.into_iter().filter(|(_, count, ..)| *count > 0).map(|(reason, count, nouns, rest, hint)| {
            let text = format!("{count} {} {rest}", nouns[usize::from(count > 1)]);
            Problem::new(reason, Severity::Warning, Subject::Cluster, text.hint(hint))
        })
    }
}
