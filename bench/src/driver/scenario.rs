//! What the driver's sessions do, as data.

use std::ops::Range;
use std::time::Duration;

use palisade_types::limits::TTL_MAX_DEFAULT;
use palisade_wire::RENEW_SESSIONS_MAX;

use crate::wire::Part;

/// The operation that workers repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Mix {
    /// Every session acquires a key nobody else uses, releases it, and takes the next.
    Cycle,
    /// All sessions wait in line for the same few keys: fair hand-over.
    Contend,
    /// Linearizable reads of one key each.
    Read,
    /// Renewals of the own session.
    Renew,
    /// Sessions are opened and closed.
    Session,
    /// Every session sets a lasting key of its own, guarded by the revision of its last write. Needs --client.
    Write,
}

/// What [`Mix::Write`] stores, in every system.
pub(crate) const WRITTEN_VALUE: [u8; 64] = [b'v'; 64];

/// Workers, which are measured, beside holders, which give the cluster a state and renewals to serve.
#[derive(Clone, Debug)]
pub(crate) struct Scenario {
    /// Each has one operation under way at most.
    pub(crate) workers: Cohort,
    pub(crate) mix: Mix,
    /// Of all workers together.
    pub(crate) keys: u32,
    /// Each cycle takes a key that was never used. A number of a key then stands for its latest name.
    pub(crate) new_keys: bool,
    /// The exponent by which a worker picks among its keys; with 0 all are alike.
    pub(crate) zipf: f64,
    pub(crate) key_bytes: usize,
    /// All locks are fenced, and each key protects a resource of its own.
    pub(crate) fenced: bool,
    /// How long a worker holds a lock.
    pub(crate) hold: Duration,
    /// They acquire their locks while they are opened, and keep them.
    pub(crate) holders: Cohort,
    /// Of all holders together. Without holders, the workers keep these locks beside their cycles.
    pub(crate) locks: u32,
    /// Goes on when the leader, a connection or a worker's session is lost.
    pub(crate) survive: bool,
    /// The shard that has all its sessions and keys.
    pub(crate) part: Part,
    /// Protects a cluster that others use. Opens, kept locks, watches and closes are limited to so many a second, and
    /// the workers do not catch up after a stall.
    pub(crate) setup_rate: Option<u64>,
}

/// No sessions at all.
impl Default for Scenario {
    fn default() -> Scenario {
        Scenario {
            workers: Cohort::new(0, 0..1),
            mix: Mix::Cycle,
            keys: 0,
            new_keys: false,
            zipf: 0.0,
            key_bytes: 24,
            fenced: false,
            hold: Duration::ZERO,
            holders: Cohort::new(0, 0..1),
            locks: 0,
            survive: false,
            part: Part::WHOLE,
            setup_rate: None,
        }
    }
}

impl Scenario {
    pub(super) fn connections(&self) -> u32 {
        self.workers.connections.end.max(self.holders.connections.end)
    }
}

/// Sessions that are alike.
#[derive(Clone, Debug)]
pub(crate) struct Cohort {
    pub(crate) sessions: u32,
    /// The sessions take these in turn. Two cohorts may share theirs.
    pub(crate) connections: Range<u32>,
    pub(crate) ttl: Duration,
    pub(crate) renewal: Option<RenewalPlan>,
    pub(crate) owner: Option<&'static str>,
}

impl Cohort {
    /// Sessions that a new cluster accepts, and that a short run never renews.
    pub(crate) fn new(sessions: u32, connections: Range<u32>) -> Cohort {
        let renewal = Some(RenewalPlan { spread: false, ..RenewalPlan::every(TTL_MAX_DEFAULT / 3) });
        Cohort { sessions, connections, ttl: TTL_MAX_DEFAULT, renewal, owner: None }
    }
}

/// How a cohort is renewed in the background.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RenewalPlan {
    pub(crate) every: Duration,
    /// The most sessions in one request.
    pub(crate) batch: usize,
    /// The requests are spread over the period, so that they do not hold up the workers; else all leave at once.
    pub(crate) spread: bool,
}

impl RenewalPlan {
    pub(crate) fn every(every: Duration) -> RenewalPlan {
        RenewalPlan { every, batch: RENEW_SESSIONS_MAX, spread: true }
    }
}
