//! What a shard counts for metrics.

use crate::replica::fitness::Unfit;

/// Counts since the start, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Blocks this node sealed as a leader.
    pub blocks_sealed: u64,
    pub commands_applied: u64,
    pub blocks_applied: u64,
    /// Renewals acknowledged, sessions counted.
    pub renewals: u64,
    /// Reads answered, of any consistency and by any role.
    pub reads: u64,
    /// Those of them that a leader told this node the index for.
    pub follower_reads: u64,
    /// Those of them that asked for no more than what this node had applied.
    pub stale_reads: u64,
    /// Those of them that this node answered by its lease.
    pub lease_reads: u64,
    /// Confirmation rounds started.
    pub rounds: u64,
    /// Sessions this node decided to expire.
    pub expiries: u64,
    /// Changes of leadership seen by this node.
    pub leader_changes: u64,
    /// Requests answered `Busy`, `QuotaExceeded` or `DiskFull`.
    pub turned_away: u64,
    /// Requests that had to wait for room in the log.
    pub deferred: u64,
    /// Milliseconds of stalls credited to sessions.
    pub stalled_ms: u64,
    /// Operators' actions answered as done by this node.
    pub operator_acts: u64,
    /// Offers that this node withdrew as the leader.
    pub waiters_skipped: u64,
    /// Snapshots of the own state that became durable.
    pub snapshots_taken: u64,
    /// Snapshots of a leader that took the place of the own state.
    pub snapshots_installed: u64,
    /// Comparisons of the own state with that of the others in which a quorum had the same.
    pub states_agreed: u64,
    /// Chunks of snapshots read for other nodes and sent.
    pub snapshot_chunks_sent: u64,
    /// Backups that this node said the pieces of.
    pub backups: u64,
    /// Steps of making a snapshot, or of taking one in.
    pub snapshot_slices: u64,
    /// Leaderships this node began to hand over.
    pub hand_overs: u64,
    /// Those of them that nobody took in time.
    pub hand_overs_given_up: u64,
    /// Those of them that it began because it was unfit, in the order of [`Unfit::ALL`].
    pub unfit_hand_overs: [u64; Unfit::ALL.len()],
}
