//! The health of a shard: can this node, and this cluster, serve a client now?
//! `src/server/src/admin/readiness.rs` shows the way from here to `/readyz`.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use palisade_raft::Status;
use palisade_types::NodeId;
use palisade_types::doubt::waiting_for;
use palisade_types::health::{Health, Reason, Trouble};

use crate::replica::Replica;
use crate::replica::lag::{LAG_MAX, SLOW_WRITE};
use crate::shard::Shard;

const LAG_MAX_S: u64 = LAG_MAX.as_secs();
/// Above this share of a limit, the health status has a warning. The alert rules have the same threshold.
const NEAR_LIMIT_PERCENT: u64 = 80;
const MAKE_ROOM: &str =
    "free disk space on that node, enlarge the disk, or delete keys with `palisade delete`";

impl Shard {
    /// The health status, by all that a shard knows. A server adds what it knows of its host.
    pub fn health(&self) -> Health {
        let (replica, raft) = (&self.replica, self.replica.raft.status());
        let absent = replica.absent_voters(&raft);
        let mut health = Health::default();
        health.node = replica.node_trouble();
        health.cluster = replica.cluster_trouble(&raft, &absent);
        health.warning = replica.disk_trouble().filter(|_| !replica.is_left_behind()).or_else(|| {
            let is_degraded = !absent.is_empty() && health.cluster.is_none() && replica.is_term_settled();
            let text =
                || format!("the cluster is available, but tolerates fewer failures: {}", listed(&absent));
            is_degraded.then(|| Reason::Degraded.because(text()))
        });
        health
    }

    /// A warning for each limit on stored data that is nearly reached.
    pub fn limit_warnings(&self) -> impl Iterator<Item = Trouble> + use<> {
        let machine = &self.replica.machine;
        let (lasting, most) = (machine.lasting_counts(), machine.lasting_limits());
        let all = [
            ("the size of the state", machine.live_bytes(), machine.state_bytes_max(), "state-bytes"),
            ("the size of the lasting keys", lasting.bytes, most.bytes, "state-bytes"),
            ("the number of lasting keys", lasting.keys, most.keys, "lasting-keys"),
        ];
        let mut near = all
            .into_iter()
            .filter(|(_, used, limit, _)| *used > limit.saturating_mul(NEAR_LIMIT_PERCENT) / 100)
            .peekable();
        core::iter::from_fn(move || {
            let (what, used, limit, name) = near.next()?;
            let text = format!("{what} is at {}% of its limit", used * 100 / limit.max(1));
            let shares_next_hint = near.peek().is_some_and(|next| next.3 == name);
            let hint = format!("; hint: delete unused keys, or raise `{name}` with `palisade limits set`");
            Some(Reason::Limit.because(if shares_next_hint { text } else { format!("{text}{hint}") }))
        })
    }

    /// Whether a write has lately been slow, or is now. The health status may show something else first.
    pub fn is_disk_slow(&self) -> bool {
        self.replica.is_disk_slow()
    }
}

impl Replica {
    /// What this node may have lost, and whom it waits for.
    pub(crate) fn describe_repair(&self) -> Option<String> {
        Some(format!("{}{}", self.repair.as_ref()?, waiting_for(self.raft.awaited_witnesses())))
    }

    fn node_trouble(&self) -> Option<Trouble> {
        let (applied, commit) = (self.applied, self.raft.leader_commit());
        if let Some(repair) = self.describe_repair() {
            return Some(Reason::Repair.because(format!("in repair: {repair}")));
        }
        if self.is_left_behind() && self.is_disk_stalled() {
            return self.disk_trouble();
        }
        if self.misses_leader() {
            return Some(self.no_leader());
        }
        if !self.has_caught_up() {
            return Some(
                Reason::Starting
                    .because(format!("catching up: applied {applied} of {commit} committed entries")),
            );
        }
        let is_behind = self.is_left_behind() || self.has_old_rights();
        if !is_behind && self.awaits_first_commit() {
            return Some(
                Reason::Starting.because("catching up: the new leader's first entry is not applied yet"),
            );
        }
        is_behind.then(|| {
            Reason::Behind.because(format!(
                "more than {LAG_MAX_S} s behind the leader: applied {applied} of {commit} committed entries; \
                 hint: if this node does not catch up, check its disk, CPU and network"
            ))
        })
    }

    fn no_leader(&self) -> Trouble {
        Reason::NoLeader.because(match self.raft.leads() {
            true => {
                "this node was elected leader, but is not serving yet: no quorum has written its first \
                 entry; hint: check the nodes' disks"
            }
            false => "no leader is known; hint: run `palisade status` to see which nodes are missing",
        })
    }

    fn disk_trouble(&self) -> Option<Trouble> {
        if self.wal.is_out_of_space() {
            return Some(Reason::DiskFull.because("this node's disk is full; hint: free disk space"));
        }
        if self.lacks_room_for_snapshot() {
            let text = format!("this node's disk has no room for a snapshot; hint: {MAKE_ROOM}");
            return Some(Reason::DiskFull.because(text));
        }
        if self.is_disk_stalled() {
            let seconds = self.raft.disk_wait().as_secs();
            let text = format!(
                "this node's disk has not finished a write for {seconds} s; hint: check or replace the disk"
            );
            return Some(Reason::DiskStalled.because(text));
        }
        self.is_disk_slow().then(|| {
            let seconds = SLOW_WRITE.as_secs();
            Reason::DiskSlow.because(format!(
                "a recent write to this node's disk took more than {seconds} s; hint: check what else uses \
                 the disk"
            ))
        })
    }

    /// Only the leader sees the voters. A follower sees that what it was sent stays uncommitted.
    fn cluster_trouble(&self, raft: &Status, absent: &[(NodeId, String)]) -> Option<Trouble> {
        if self.misses_leader() {
            return Some(self.no_leader());
        }
        if !self.raft.leads() {
            let is_stuck = self.raft.leader_commit() < self.overdue_index().min(raft.last);
            return (is_stuck && !self.is_left_behind()).then(|| {
                Reason::NoQuorum.because(format!(
                    "no quorum has written an entry to disk within {} s; hint: run `palisade status` to see \
                     which nodes are failing",
                    self.commit_patience().as_secs()
                ))
            });
        }
        if !self.raft.membership().reached(|voter| absent.iter().all(|(node, _)| *node != voter)) {
            let text = format!(
                "no quorum can write entries to disk: {}; hint: bring those nodes back into service",
                listed(absent)
            );
            return Some(Reason::NoQuorum.because(text));
        }
        let keeps_log_full = self.lacks_room_for_snapshot() && self.is_log_full();
        if let Some(node) = self.space.short_at.or(keeps_log_full.then_some(self.config.node)) {
            return Some(Reason::DiskFull.because(format!(
                "the disk of node {node} is full, and a majority of the voters needs free space; \
                 hint: {MAKE_ROOM}"
            )));
        }
        let text = "the leader's log has reached `log_bytes_max`; hint: wait for the next snapshot, or raise \
                    the limit";
        self.is_log_full().then(|| Reason::LogFull.because(text))
    }
}

fn listed(absent: &[(NodeId, String)]) -> String {
    absent.iter().map(|(_, why)| why.as_str()).collect::<Vec<_>>().join(", ")
}
