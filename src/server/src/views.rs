//! What other threads see of the consensus cores: there is one for each shard that the node has.

use std::io;
use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use palisade_types::access::Document;
use palisade_types::workload::Workload;
use palisade_types::{Diagnostic, Key, LimitsReport, NodeId, ShardId};

use crate::heartbeat::{Heartbeat, PULSE, SocketHeartbeats};
use crate::inbox::{Event, Inbox};
use crate::metrics::Metrics;
use crate::startup::Pending;
use crate::tls::Guard;

/// A core with so many events in its inbox is stalled, or still reads its log.
const BACKLOG: usize = 256;

/// What can be seen of one core.
#[derive(Clone)]
pub(crate) struct CoreView {
    /// Known once the directory is.
    pub(crate) node: Option<NodeId>,
    pub(crate) shard: ShardId,
    /// How many the cluster has. This node may have fewer.
    pub(crate) shards: u32,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) heartbeat: Arc<Heartbeat>,
    pub(crate) socket_heartbeats: SocketHeartbeats,
    fate: Arc<Mutex<Fate>>,
    settings: Arc<Mutex<Option<SharedSettings>>>,
    findings: Arc<Mutex<Findings>>,
    /// The same for all cores, as the guard is.
    pub(crate) pending: Pending,
    /// Set once the configuration is known.
    pub(crate) guard: Arc<OnceLock<Arc<Guard>>>,
}

/// The replicated settings that should be the same in all shards.
#[derive(Clone)]
pub(crate) struct SharedSettings {
    pub(crate) policy: Option<Arc<Document>>,
    pub(crate) limits: LimitsReport,
}

/// What the last searches of `admin/survey.rs` have found in one shard.
#[derive(Clone, Default)]
pub(crate) struct Findings {
    pub(crate) deadlocks: Deadlocks,
    pub(crate) misses: Misses,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Deadlocks {
    pub(crate) certain: u64,
    pub(crate) possible: u64,
    /// The possible deadlocks that do not look like callers taking turns.
    pub(crate) suspected: u64,
}

#[derive(Clone, Default)]
pub(crate) struct Misses {
    pub(crate) missed: u64,
    pub(crate) not_monitored: u64,
    /// The jobs with a missed run that get series.
    pub(crate) keys: Arc<[Key]>,
}

impl Findings {
    pub(crate) fn complete(&self, counted: Workload) -> Workload {
        Workload {
            deadlocks: self.deadlocks.certain,
            suspected_deadlocks: self.deadlocks.suspected,
            missed_jobs: self.misses.missed,
            unmonitored_jobs: self.misses.not_monitored,
            ..counted
        }
    }
}

/// Whether a shard goes on at this node. The last one to end takes the process with it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Fate {
    #[default]
    Runs,
    /// Its peers have turned it away for good. The text says why, and what to do.
    Rejected(Diagnostic),
    /// And its directory was taken away since.
    Gone,
}

impl CoreView {
    /// That of a core to come.
    pub(crate) fn new() -> io::Result<CoreView> {
        Ok(CoreView {
            node: None,
            shard: ShardId(0),
            shards: 1,
            inbox: Arc::new(Inbox::new()?),
            metrics: Arc::default(),
            heartbeat: Arc::new(Heartbeat::every(PULSE)),
            socket_heartbeats: Arc::default(),
            fate: Arc::default(),
            settings: Arc::default(),
            findings: Arc::default(),
            pending: Pending::default(),
            guard: Arc::default(),
        })
    }

    /// Its own heartbeat, then those of its socket cores, each with the name of its core.
    pub(crate) fn heartbeats(&self) -> impl Iterator<Item = (String, &Arc<Heartbeat>)> {
        let all = std::iter::once(&self.heartbeat).chain(self.socket_heartbeats.get().into_iter().flatten());
        all.zip(0..).map(|(beat, number)| (self.core_name(number), beat))
    }

    /// The cores of the only shard are counted from 0. Those of shard 2 are `2`, `2.1` and so on.
    pub(crate) fn core_name(&self, number: u16) -> String {
        match (self.shards, number) {
            (1, _) => number.to_string(),
            (_, 0) => self.shard.to_string(),
            _ => format!("{}.{number}", self.shard),
        }
    }

    /// The name of a thread that works for it. Each line of the log has that of its thread.
    pub(crate) fn thread_name(&self, job: &str) -> String {
        if self.shards > 1 { format!("{job}-{}", self.shard) } else { job.to_owned() }
    }

    pub(crate) fn guard(&self) -> Arc<Guard> {
        self.guard.get().cloned().unwrap_or_default()
    }

    pub(crate) fn publish(&self, settings: Option<SharedSettings>) {
        *self.settings.lock().unwrap_or_else(PoisonError::into_inner) = settings;
    }

    pub(crate) fn published(&self) -> Option<SharedSettings> {
        self.settings.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn findings(&self) -> MutexGuard<'_, Findings> {
        self.findings.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn fate(&self) -> Fate {
        self.fate.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_fate(&self, fate: Fate) {
        *self.fate.lock().unwrap_or_else(PoisonError::into_inner) = fate;
    }
}

/// The cores of the node, by rising shard: at least one. Until the directory is known, one stands for all to come.
#[derive(Clone)]
pub(crate) struct Cores {
    to_come: Arc<[CoreView; 1]>,
    known: Arc<OnceLock<Vec<CoreView>>>,
}

impl Cores {
    pub(crate) fn new() -> io::Result<Cores> {
        Ok(Cores { to_come: Arc::new([CoreView::new()?]), known: Arc::default() })
    }

    /// The node has these shards, of so many. Only the first call counts.
    pub(crate) fn deal(
        &self,
        node: NodeId,
        own: impl Iterator<Item = ShardId>,
        shards: u32,
    ) -> io::Result<()> {
        let CoreView { pending, guard, .. } = &self.to_come[0];
        let view = |shard| {
            Ok(CoreView {
                node: Some(node),
                shard,
                shards,
                pending: pending.clone(),
                guard: Arc::clone(guard),
                ..CoreView::new()?
            })
        };
        let all = own.map(view).collect::<io::Result<_>>()?;
        self.known.get_or_init(|| all);
        Ok(())
    }

    /// Leaves an event for a shard's next turn, without waking the shard. Drops the event if the shard takes no turns here.
    pub(crate) fn offer(&self, shard: ShardId, event: Event) {
        if let Some(core) = self.iter().find(|core| core.shard == shard && core.inbox.len() < BACKLOG) {
            core.inbox.send_weighed(event, 0);
        }
    }

    /// Those that have not ended.
    pub(crate) fn running(&self) -> impl Iterator<Item = &CoreView> {
        self.iter().filter(|core| core.fate() == Fate::Runs)
    }
}

impl Deref for Cores {
    type Target = [CoreView];

    fn deref(&self) -> &[CoreView] {
        self.known.get().map_or(&*self.to_come, Vec::as_slice)
    }
}
