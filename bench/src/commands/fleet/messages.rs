//! What the process that kills leaders and its processes of clients tell each other: a job as an argument,
//! then lines of JSON. Times are nanoseconds of CLOCK_BOOTTIME.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// What a process of clients does.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Job {
    Holders(HolderJob),
    Workers(WorkerJob),
}

impl FromStr for Job {
    type Err = serde_json::Error;

    fn from_str(text: &str) -> Result<Job, serde_json::Error> {
        serde_json::from_str(text)
    }
}

/// Clients whose sessions hold a lock each.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct HolderJob {
    pub(super) endpoints: Vec<String>,
    /// The number of the first client.
    pub(super) first: u32,
    pub(super) clients: u32,
    pub(super) sessions_per_client: u32,
    pub(super) ttl: Duration,
    /// How many of the clients begin in a second, at most.
    pub(super) begin_per_s: f64,
}

/// Sessions that acquire and release, with a client each.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct WorkerJob {
    pub(super) endpoints: Vec<String>,
    pub(super) sessions: u32,
    pub(super) ttl: Duration,
    /// Acquires a second, all together.
    pub(super) rate: u32,
}

/// What happened when: sent to the clients at the end.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Timeline {
    /// What counts as before the kill begins here.
    pub(super) begin: u64,
    /// The leader was killed.
    pub(super) killed: u64,
    /// Its process was no more: whatever is answered from here on, another node answers.
    pub(super) gone: u64,
    /// Another node led.
    pub(super) led: u64,
    /// The last session was renewed again. It is known only once the holders have reported.
    pub(super) back: u64,
    /// What counts ends here.
    pub(super) end: u64,
}

/// What became of sessions that held locks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct HolderOutcome {
    /// Microseconds from the kill to the first renewal since, of each session that had one.
    pub(super) renewed_us: Vec<u64>,
    /// The least that was left of any of their leases at that moment, in microseconds.
    pub(super) least_left_us: Option<u64>,
    /// Sessions lost, by the reason that their client gave.
    pub(super) sessions_lost: BTreeMap<String, u64>,
    /// Locks lost, likewise.
    pub(super) locks_lost: BTreeMap<String, u64>,
    /// How many of the sessions were lost before the kill.
    pub(super) lost_before: u64,
}

impl HolderOutcome {
    /// Adds what became of others.
    pub(super) fn add(&mut self, other: HolderOutcome) {
        self.renewed_us.extend(other.renewed_us);
        self.least_left_us = self.least_left_us.into_iter().chain(other.least_left_us).min();
        for (all, more) in
            [(&mut self.sessions_lost, other.sessions_lost), (&mut self.locks_lost, other.locks_lost)]
        {
            for (reason, lost) in more {
                *all.entry(reason).or_default() += lost;
            }
        }
        self.lost_before += other.lost_before;
    }
}

/// The latencies of the workers' acquires in microseconds, by when they were due.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct WorkerOutcome {
    /// Before the kill.
    pub(super) before: Vec<u64>,
    /// Between the kill and the next leader.
    pub(super) between: Vec<u64>,
    /// From then on.
    pub(super) after: Vec<u64>,
    /// Those that were due while holders were still coming back, of clients that were connected again by then.
    pub(super) meanwhile: Vec<u64>,
    /// Those that were never granted; they count with how long they had waited at the end.
    pub(super) unanswered: u64,
    /// Sessions of theirs that were lost.
    pub(super) sessions_lost: u64,
}

impl WorkerOutcome {
    /// Counts an acquire that was due at a time.
    pub(super) fn count(&mut self, due: u64, us: u64, timeline: &Timeline) {
        let latencies = match due {
            _ if due < timeline.begin || due >= timeline.end => return,
            _ if due < timeline.killed => &mut self.before,
            _ if due < timeline.led => &mut self.between,
            _ => &mut self.after,
        };
        latencies.push(us);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lost(reasons: &[(&str, u64)]) -> BTreeMap<String, u64> {
        reasons.iter().map(|(reason, n)| ((*reason).to_owned(), *n)).collect()
    }

    #[test]
    fn what_processes_report_is_added_up() {
        let mut all = HolderOutcome::default();
        all.add(HolderOutcome { renewed_us: vec![5], least_left_us: Some(70), ..HolderOutcome::default() });
        all.add(HolderOutcome {
            renewed_us: vec![3, 9],
            least_left_us: Some(60),
            sessions_lost: lost(&[("silence", 2)]),
            locks_lost: lost(&[("silence", 2), ("an operator", 1)]),
            lost_before: 1,
        });
        all.add(HolderOutcome {
            sessions_lost: lost(&[("silence", 3), ("expired", 1)]),
            ..HolderOutcome::default()
        });
        let expected = HolderOutcome {
            renewed_us: vec![5, 3, 9],
            least_left_us: Some(60),
            sessions_lost: lost(&[("silence", 5), ("expired", 1)]),
            locks_lost: lost(&[("silence", 2), ("an operator", 1)]),
            lost_before: 1,
        };
        assert_eq!(all, expected);
    }

    #[test]
    fn an_acquire_belongs_to_when_it_was_due_and_not_to_when_it_was_granted() {
        let timeline = Timeline { begin: 10, killed: 20, gone: 21, led: 30, back: 35, end: 40 };
        let mut outcome = WorkerOutcome::default();
        for (due, us) in [(9, 1), (10, 2), (19, 3_000), (20, 4), (29, 5), (30, 6), (39, 7), (40, 8)] {
            outcome.count(due, us, &timeline);
        }
        assert_eq!(outcome.before, [2, 3_000]);
        assert_eq!(outcome.between, [4, 5]);
        assert_eq!(outcome.after, [6, 7]);
    }

    #[test]
    fn a_job_survives_the_command_line() {
        let endpoints = vec!["127.0.0.1:7901".to_owned()];
        let job = Job::Workers(WorkerJob { endpoints, sessions: 3, ttl: Duration::from_secs(9), rate: 200 });
        let read: Job = serde_json::to_string(&job).unwrap().parse().unwrap();
        assert_eq!(format!("{read:?}"), format!("{job:?}"));
        assert!("hold".parse::<Job>().is_err());
    }
}
