//! The metrics of each shard. The shard's threads write them, and the admin thread reads them without locks.
//! `admin/scrape.rs` declares the metrics that a node works out during a scrape.

mod timings;

use std::fmt::Display;
use std::sync::Arc;

use palisade_listener::families;
use palisade_listener::metrics::{Family, Metric, Reading, Series, each};
use palisade_shard::timings::Phase;
use palisade_shard::{Shard, Unfit};
use palisade_types::overview::Overview;
use palisade_types::{ShardId, Time};

use self::timings::{TimingMetrics, durations, grants};
use crate::turns::{BOUNDS_US, CAUSES, TurnMetrics};

/// The running shards of a node. The number of a shard is the label `core`.
pub(crate) type Shards = [(ShardId, Arc<Metrics>)];

/// Declares a field of [`Metrics`] and a row of [`STORED`] for each metric. See [`families!`] for the parts of a row.
///
/// A row that ends in `= value` is copied from the shard, and can use the variables of `copy_from`. Other fields are
/// updated where the event happens. `field / 1e3` divides the stored number for the scrape.
macro_rules! stored {
    (
        fn copy_from($($argument:ident: $type:ty),+) { $($variables:tt)+ }
        $(
            $(#[doc = $doc:literal])+
            $field:ident $(/ $divisor:literal)?: $kind:ident $name:literal in $section:ident $(= $value:expr)?;
        )+
    ) => {
        /// The counters and gauges of one shard.
        #[derive(Debug, Default)]
        pub(crate) struct Metrics {
            $($(#[doc = $doc])+ pub(crate) $field: Metric,)+
            /// Where an operation spends its time.
            pub(crate) stages: [StageMetrics; STAGES.len()],
            pub(crate) turn_times: TurnMetrics,
            pub(crate) timings: TimingMetrics,
            /// In the order of [`Unfit::ALL`].
            pub(crate) unfit_hand_overs: [Metric; Unfit::ALL.len()],
        }

        impl Metrics {
            /// Copies the values that the shard keeps itself, which other threads cannot read.
            pub(crate) fn copy_from(&self, $($argument: $type),+) {
                $($variables)+
                $($(self.$field.set(u64::from($value));)?)+
            }
        }

        /// The metrics that show one field each.
        pub(crate) const STORED: &[Family<Shards>] = families! {$(
            $(#[doc = $doc])+
            $kind $name {core} in $section = |shards| per_shard(shards, |it| it.$field.get() $(as f64 / $divisor)?);
        )+};
    };
}

stored! {
    fn copy_from(shard: &Shard, now: Time) {
        let (counters, watches, status) = (shard.counters(), shard.watch_counters(), shard.status());
        let (machine, load, service) = (shard.machine(), shard.load(now), shard.service_counts(now));
        let (counts, kept) = (machine.counts(), machine.note_and_job_counts());
        let (lasting, lasting_limits) = (machine.lasting_counts(), machine.lasting_limits());
        let (voters_up, voters) = shard.overview().map_or((0, 0), Overview::voters);
    }

    /// Iterations of the event loop.
    turns: counter "palisade_turns_total" in development;
    /// Log batches written and synced.
    log_batches: counter "palisade_log_batches_total" in storage;
    /// Disk syncs of any file, including synchronous writes.
    syncs: counter "palisade_device_syncs_total" in storage;
    /// Bytes written to files and synced.
    synced_bytes: counter "palisade_synced_bytes_total" in storage;
    /// Total time spent in disk writes and their syncs.
    sync_ns / 1e9: counter "palisade_sync_seconds_total" in storage;
    /// Times that the glommio executor was interrupted because a file operation had not started.
    ///
    /// The executor is interrupted after 30 ms.
    rescues: counter "palisade_executor_rescues_total" in development;
    /// Log segments created or reused.
    segments: counter "palisade_log_segments_created_total" in storage;
    /// Client requests received.
    requests: counter "palisade_requests_total" in requests;
    /// Session renewal requests received. They also count as client requests.
    renewals: counter "palisade_renewal_frames_total" in requests;
    /// Replies sent to clients.
    replies: counter "palisade_replies_total" in development;
    /// Messages pushed to clients without a request, such as a grant to a waiter.
    pushes: counter "palisade_pushes_total" in development;
    /// Fences signed, including those in replies to retries.
    fences_signed: counter "palisade_fences_signed_total" in state;
    /// Fences signed on the consensus core, which signs only if there are no socket cores.
    consensus_signed: counter "palisade_consensus_core_signatures_total" in state;
    /// Messages sent to peers.
    peer_sent: counter "palisade_peer_messages_sent_total" in replication;
    /// Messages received from peers.
    peer_received: counter "palisade_peer_messages_received_total" in replication;
    /// Messages to peers dropped because there was no connection or its buffer was full.
    peer_dropped: counter "palisade_peer_messages_dropped_total" in replication;
    /// Messages from peers dropped because they were for another shard or came from a replaced connection.
    peer_astray: counter "palisade_peer_messages_astray_total" in development;
    /// Connections accepted.
    accepted: counter "palisade_connections_accepted_total" in requests;
    /// Connections refused or closed because the node was full, or the other side was slow or misbehaved.
    ///
    /// The other side misbehaves if it sends malformed data, or does not send a hello.
    shed: counter "palisade_connections_shed_total" in requests;
    /// Clients told to retry later because this node was full or busy.
    told_to_come_again: counter "palisade_clients_told_to_come_again_total" in requests;
    /// Clients that have sent their hello and are waiting to be admitted.
    in_line: gauge "palisade_clients_in_line" in requests;
    /// Blocks of commands that this node proposed as the leader.
    blocks_sealed: counter "palisade_blocks_sealed_total" in replication = counters.blocks_sealed;
    /// Blocks of commands applied.
    blocks_applied: counter "palisade_blocks_applied_total" in development = counters.blocks_applied;
    /// Commands (log entries) applied.
    commands_applied: counter "palisade_commands_applied_total" in replication = counters.commands_applied;
    /// Sessions renewed.
    sessions_renewed: counter "palisade_sessions_renewed_total" in state = counters.renewals;
    /// Reads served, at any consistency level.
    reads: counter "palisade_reads_total" in requests = counters.reads;
    /// Linearizable reads that this node served as a follower.
    follower_reads: counter "palisade_follower_reads_total" in requests = counters.follower_reads;
    /// Reads served under the leader's lease.
    lease_reads: counter "palisade_lease_reads_total" in requests = counters.lease_reads;
    /// Stale reads served.
    stale_reads: counter "palisade_stale_reads_total" in requests = counters.stale_reads;
    /// Rounds that this node started to confirm that it is still the leader.
    rounds: counter "palisade_rounds_total" in development = counters.rounds;
    /// Sessions that this node expired as the leader.
    expiries: counter "palisade_sessions_expired_total" in state = counters.expiries;
    /// Leader changes seen by this node.
    leader_changes: counter "palisade_leader_changes_total" in health = counters.leader_changes;
    /// Requests rejected with Busy, QuotaExceeded or DiskFull.
    turned_away: counter "palisade_requests_turned_away_total" in requests = counters.turned_away;
    /// Requests that waited because the leader was at capacity.
    deferred: counter "palisade_requests_deferred_total" in requests = counters.deferred;
    /// Operator actions that this node reported as completed.
    operator_acts: counter "palisade_operator_acts_total" in state = counters.operator_acts;
    /// Waiters that this node skipped as the leader, because they did not accept an offer in time.
    waiters_skipped: counter "palisade_waiters_skipped_total" in state = counters.waiters_skipped;
    /// Leadership transfers that this node started.
    hand_overs: counter "palisade_hand_overs_total" in health = counters.hand_overs;
    /// Leadership transfers that timed out because no other node took over.
    hand_overs_given_up: counter "palisade_hand_overs_given_up_total" in health = counters.hand_overs_given_up;
    /// Total time that this node was stalled.
    ///
    /// The node postpones session expiry by this time.
    stalled_ms / 1e3: counter "palisade_stalled_seconds_total" in replication = counters.stalled_ms;
    /// Messages sent to watches.
    watch_deliveries: counter "palisade_watch_deliveries_total" in watches = watches.deliveries;
    /// Messages to slow watches that contained only the newest change of each key.
    watch_coalesced: counter "palisade_watch_coalesced_total" in watches = watches.coalesced;
    /// Watches ended because their client was too slow.
    watch_resyncs: counter "palisade_watch_resyncs_total" in watches = watches.resyncs;
    /// Open watches.
    watches: gauge "palisade_watches" in watches = watches.watches;
    /// Open connections, excluding standby connections.
    connections: gauge "palisade_connections" in requests;
    /// Standby connections: clients of another node keep them open in case the leader changes.
    standbys: gauge "palisade_standbys" in requests;
    /// Standby connections refused or closed because this node was at capacity.
    standbys_shed: counter "palisade_standbys_shed_total" in requests;
    /// Client connections that this node relays to the leader because the client cannot reach the leader.
    relays: gauge "palisade_relays" in requests;
    /// New client connections that sent a hello, with or without TLS, including standby connections.
    client_handshakes: counter "palisade_client_handshakes_total" in requests;
    /// Clients that are connected without TLS.
    ///
    /// Standby connections are not counted. [Clients of the HTTP API](../security/tls.md#move-a-running-cluster-to-tls)
    /// share connections, so they are not counted individually.
    plain_clients: gauge "palisade_plain_clients" in requests;
    /// Current Raft term.
    term: gauge "palisade_term" in health = status.term.0;
    /// 1 if this node is the leader.
    leads: gauge "palisade_leads" in health = status.leader == Some(status.node);
    /// 1 if this node knows a leader. 0 if the node is partitioned or there is no quorum.
    leader_known: gauge "palisade_leader_known" in health = status.leader.is_some();
    /// Completed passes of the scrub, which checks files that are no longer being written.
    scrub_passes: counter "palisade_scrub_passes_total" in storage;
    /// Bytes read by the scrub.
    scrub_bytes: counter "palisade_scrub_bytes_total" in storage;
    /// Damaged files found by the scrub.
    scrub_damage: counter "palisade_scrub_damaged_files_total" in storage;
    /// Unix time at which this node last found damage on its disk, or 0. Persists across restarts.
    damage_found_at: gauge "palisade_disk_damage_timestamp_seconds" in health;
    /// 1 if a disk write took at least a second within the last 30 seconds.
    ///
    /// Also 1 while a write is hanging.
    disk_slow: gauge "palisade_disk_slow" in health = shard.is_disk_slow();
    /// 1 if the disk has no space for the next log segment or snapshot.
    disk_full: gauge "palisade_disk_full" in health = shard.is_disk_full();
    /// 1 if this node is in repair, so it does not vote or count toward the quorum.
    in_repair: gauge "palisade_in_repair" in health = shard.repair().is_some();
    /// First log index that this node may have lost, while it is in repair. Otherwise 0.
    repair_first_suspect: gauge "palisade_repair_first_suspect_index" in health =
        shard.repair().map_or(0, |repair| repair.first_suspect.0);
    /// Index of the last command in the log.
    last_index: gauge "palisade_last_index" in storage = status.last.0;
    /// Index of the last command that is durable on this node.
    durable_index: gauge "palisade_durable_index" in storage = status.durable.0;
    /// Index of the last command that this node knows to be committed.
    commit_index: gauge "palisade_commit_index" in storage = status.commit.0;
    /// Index of the last command applied.
    applied_index: gauge "palisade_applied_index" in storage = status.applied.0;
    /// Time by which the most overdue session has outlived its lease. Reported by the leader.
    expiry_lag_ms / 1e3: gauge "palisade_expiry_lag_seconds" in state = shard.expiry_lag().as_millis() as u64;
    /// Keys of ended sessions that have not been released yet.
    ending_keys: gauge "palisade_ending_keys" in state = counts.backlog;
    /// Live sessions.
    sessions: gauge "palisade_sessions" in state = status.sessions;
    /// Grants currently held on locks, elections, jobs and pool places.
    held: gauge "palisade_locks_held" in state = load.held;
    /// Waiters for locks, jobs and pool places. Election candidates are not counted.
    waiters: gauge "palisade_waiters" in state = load.waiters;
    /// Grants in quarantine.
    quarantined: gauge "palisade_locks_quarantined" in state = load.quarantined;
    /// Locks that are reserved.
    reservations: gauge "palisade_reservations" in state = service.reservations;
    /// Jobs that count as failed. A paused job never counts as failed.
    failed_jobs: gauge "palisade_jobs_failed" in jobs = load.failed_jobs;
    /// Jobs that an operator has paused.
    paused_jobs: gauge "palisade_jobs_paused" in jobs = service.paused_jobs;
    /// Pool places that an operator has drained.
    drained_places: gauge "palisade_places_drained" in jobs = service.drained_places;
    /// Free places in pools that have members.
    unassigned_places: gauge "palisade_places_unassigned" in jobs = machine.unassigned_places();
    /// Voting members.
    voters: gauge "palisade_voters" in health = voters as u64;
    /// Voters that respond and keep up, as reported by the leader. If there is no leader, the voters that
    /// this node can reach.
    voters_up: gauge "palisade_voters_up" in health = voters_up as u64;
    /// Maximum size of the state, in bytes.
    state_limit: gauge "palisade_state_limit_bytes" in state = machine.state_bytes_max();
    /// Keys of locks, elections, jobs and pools on record, whether held or free.
    keys: gauge "palisade_keys" in state = status.keys;
    /// Ephemeral keys.
    values: gauge "palisade_ephemeral_keys" in state = counts.values;
    /// Size of the names and values of ephemeral keys, in bytes.
    value_bytes: gauge "palisade_ephemeral_bytes" in state = counts.value_bytes;
    /// Lasting (persistent) keys.
    lasting_keys: gauge "palisade_lasting_keys" in state = lasting.keys;
    /// Size of lasting keys, in bytes. They can use up to a quarter of the state size limit.
    lasting_bytes: gauge "palisade_lasting_bytes" in state = lasting.bytes;
    /// Maximum number of lasting keys.
    lasting_keys_limit: gauge "palisade_lasting_keys_limit" in state = lasting_limits.keys;
    /// Maximum size of lasting keys, in bytes.
    lasting_bytes_limit: gauge "palisade_lasting_limit_bytes" in state = lasting_limits.bytes;
    /// Keys that have a note.
    notes: gauge "palisade_notes" in state = kept.notes;
    /// Size of notes and their keys, in bytes. They can use up to a quarter of the state size limit.
    note_bytes: gauge "palisade_note_bytes" in state = kept.note_bytes;
    /// Run-once jobs on record.
    jobs: gauge "palisade_jobs" in jobs = kept.jobs;
    /// Size of jobs and their slots, in bytes. They can use up to a quarter of the state size limit.
    job_bytes: gauge "palisade_job_bytes" in jobs = kept.job_bytes;
    /// Size of the state, in bytes, as counted against the state size limit.
    state_bytes: gauge "palisade_state_bytes" in state = counts.state_bytes;
    /// Size of the state without the records that are dropped to make room, in bytes.
    ///
    /// Only this part can cause a refusal.
    live_bytes: gauge "palisade_state_live_bytes" in state = machine.live_bytes();
    /// Resources that keys claim to protect.
    resources: gauge "palisade_resources" in state = counts.resources;
    /// Resources that more than one key claims to protect.
    resource_conflicts: gauge "palisade_resource_conflicts" in state = counts.resource_conflicts;
    /// Differences between the settings of this node and those of other members.
    settings_differences: gauge "palisade_settings_differences" in state;
    /// Size of the log, in bytes.
    log_bytes: gauge "palisade_log_bytes" in storage = status.log_bytes;
    /// Index of the last command in this node's newest snapshot.
    snapshot_index: gauge "palisade_snapshot_index" in storage = status.snapshot.0;
    /// Size of this node's newest snapshot, in bytes.
    snapshot_bytes: gauge "palisade_snapshot_bytes" in storage = shard.snapshot().map_or(0, |id| id.bytes);
    /// Snapshots that this node took and saved to disk.
    snapshots_taken: counter "palisade_snapshots_taken_total" in storage = counters.snapshots_taken;
    /// Snapshots received from a leader and installed.
    snapshots_installed: counter "palisade_snapshots_installed_total" in storage = counters.snapshots_installed;
    /// State comparisons in which a quorum had the same state as this node.
    states_agreed: counter "palisade_states_agreed_total" in storage = counters.states_agreed;
    /// Snapshot chunks sent to other nodes.
    snapshot_chunks_sent: counter "palisade_snapshot_chunks_sent_total" in storage = counters.snapshot_chunks_sent;
    /// Size of the history files, in bytes.
    history_bytes: gauge "palisade_history_bytes" in history;
    /// Age of the oldest history file that has the grants of all keys.
    history_reach: gauge "palisade_history_reach_seconds" in history;
    /// How far back the history has jobs, elections, long holds and lost locks, except those of busy keys.
    history_notable_reach: gauge "palisade_history_notable_reach_seconds" in history;
    /// 1 if this node records no history because its disk is nearly full, failing or too slow.
    ///
    /// Stays at 0 if the history is off.
    history_stopped: gauge "palisade_history_stopped" in history;
    /// 1 until this node has copied the history that it lacks from the other nodes.
    history_copying: gauge "palisade_history_copying" in history;
    /// Batches of ended grants that were not recorded because the disk was too slow.
    history_dropped: counter "palisade_history_dropped_total" in history;
    /// Backups that clients started on this node.
    backups: counter "palisade_backups_total" in requests = counters.backups;
    /// Time that the oldest waiter has waited.
    ///
    /// Election candidates are not counted, nor are the waiters for a reservation that has an end.
    longest_wait_ms / 1e3: gauge "palisade_longest_wait_seconds" in state = load.longest_wait_ms;
    /// Age of the oldest reservation that has no end.
    ///
    /// 0 if there is no such reservation.
    oldest_reservation_ms / 1e3: gauge "palisade_oldest_reservation_seconds" in state = service.oldest_reservation_ms;
    /// Longest time that a job has been paused or a pool place drained.
    ///
    /// 0 if there is no such job or place.
    out_of_service_ms / 1e3: gauge "palisade_out_of_service_seconds" in jobs = service.longest_ms;
}

/// The metrics that have several series for each shard.
pub(crate) const DERIVED: &[Family<Shards>] = families! {
    /// Grants that this node made as the leader.
    ///
    /// See [Waits and holds](../operate/monitoring.md#waits-and-holds).
    counter "palisade_grants_total" {core, kind} in state = grants;
    /// Time in the queue before each grant, which is 0 if the key was free. Counted by the leader.
    histogram "palisade_wait_seconds" {core, kind, le} in state = |shards| durations(shards, Phase::GrantedWait);
    /// Time in the queue of requests that left without a grant, for example after a timeout. Counted by the leader.
    histogram "palisade_ungranted_wait_seconds" {core, kind, le} in state =
        |shards| durations(shards, Phase::UngrantedWait);
    /// Time from each grant until it was released or taken away. Counted by the leader.
    histogram "palisade_hold_seconds" {core, kind, le} in state = |shards| durations(shards, Phase::Hold);
    /// Time that operations spend in each stage on the leader. Quantiles cover the last ten seconds.
    summary "palisade_stage_seconds" {core, stage, quantile} in replication = stages;
    /// Duration of the turns (iterations) of the event loop. Requests wait while a turn lasts.
    histogram "palisade_turn_seconds" {core, le} in replication = turn_histogram;
    /// Time that the event loop spent in each kind of work.
    counter "palisade_turn_work_seconds_total" {core, work} in replication =
        |shards| per_cause(shards, |it| &it.work_ns, 1e9);
    /// Turns of the event loop that took more than 5 ms.
    ///
    /// See the [causes](../deploy/sizing.md#find-the-cause-of-a-stall).
    counter "palisade_long_turns_total" {core, cause} in replication = |shards| per_cause(shards, |it| &it.long, 1.0);
    /// Leadership transfers that this node started because clients could not use it.
    ///
    /// See the [reasons](../on-call.md#a-leader-that-clients-cannot-use).
    counter "palisade_unfit_hand_overs_total" {core, reason} in health = |shards| {
        each(shards.iter().flat_map(|(shard, metrics)| {
            let counts = Unfit::ALL.iter().zip(&metrics.unfit_hand_overs);
            counts.map(move |(why, count)| ([shard.to_string(), why.word().to_owned()], count.get()))
        }))
    };
};

fn per_shard<V: Display>(shards: &Shards, value: fn(&Metrics) -> V) -> Reading {
    each(shards.iter().map(|(shard, metrics)| ([shard], value(metrics))))
}

fn per_cause(shards: &Shards, values: fn(&TurnMetrics) -> &[Metric], divisor: f64) -> Reading {
    each(shards.iter().flat_map(|(shard, metrics)| {
        let values = CAUSES.into_iter().zip(values(&metrics.turn_times));
        values
            .map(move |(cause, value)| ([shard.to_string(), cause.to_owned()], value.get() as f64 / divisor))
    }))
}

fn turn_histogram(shards: &Shards) -> Reading {
    let bounds = BOUNDS_US.map(|us| us as f64 / 1e6);
    let series = shards.iter().flat_map(|(shard, metrics)| {
        let turns = &metrics.turn_times;
        let sum = turns.work_ns.iter().map(Metric::get).sum::<u64>() as f64 / 1e9;
        histogram(&[shard.to_string()], &bounds, &turns.buckets, sum)
    });
    Some(series.collect())
}

/// The series of one histogram. `buckets` are not cumulative, and the last one has no bound.
fn histogram(labels: &[String], bounds: &[f64], buckets: &[Metric], sum: f64) -> Vec<Series> {
    let (mut series, mut count) = (Vec::new(), 0);
    for (bound, bucket) in bounds.iter().map(f64::to_string).chain(["+Inf".to_owned()]).zip(buckets) {
        count += bucket.get();
        series.push(Series::new("_bucket", &[labels, &[bound]].concat(), count));
    }
    series.extend([Series::new("_sum", labels, sum), Series::new("_count", labels, count)]);
    series
}

/// The stages of an operation, in order.
pub(crate) const STAGES: [&str; 5] = ["queue", "disk", "replicate", "apply", "reply"];
/// The quantiles of a stage that are published.
pub(crate) const QUANTILES: [f64; 4] = [0.5, 0.9, 0.99, 0.999];

/// One stage, as it was in the last seconds.
#[derive(Debug, Default)]
pub(crate) struct StageMetrics {
    /// In microseconds, one for each of [`QUANTILES`].
    pub(crate) quantiles: [Metric; QUANTILES.len()],
    /// Microseconds of all operations since the start, summed.
    pub(crate) sum: Metric,
    /// Operations since the start.
    pub(crate) count: Metric,
}

/// The summaries of all stages, in seconds.
fn stages(shards: &Shards) -> Reading {
    let shown = |microseconds: &Metric| microseconds.get() as f64 / 1e6;
    let mut series = Vec::new();
    for (shard, metrics) in shards {
        let core = &*shard.to_string();
        for (stage, numbers) in STAGES.into_iter().zip(&metrics.stages) {
            for (quantile, value) in QUANTILES.iter().zip(&numbers.quantiles) {
                series.push(Series::new("", &[core, stage, &quantile.to_string()], shown(value)));
            }
            series.push(Series::new("_sum", &[core, stage], shown(&numbers.sum)));
            series.push(Series::new("_count", &[core, stage], numbers.count.get()));
        }
    }
    Some(series)
}
