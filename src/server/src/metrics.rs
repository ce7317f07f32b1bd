//! Counters of a node: written by its cores, read by the administration thread, without locks.

use std::fmt::Write as _;
use std::sync::atomic::{AtomicU64, Ordering};

use palisade_shard::Unfit;
use palisade_types::ShardId;
use palisade_types::health::{Health, Reason};
use palisade_wire::VERSION_MAX;

macro_rules! metrics {
    ($($(#[doc = $doc:literal])* $field:ident, $kind:literal, $name:literal;)*) => {
        /// The counters and gauges of one core.
        #[derive(Debug, Default)]
        pub(crate) struct Metrics {
            $($(#[doc = $doc])* pub(crate) $field: Metric,)*
            /// For how long the oldest waiter has waited. It is shown only in seconds.
            pub(crate) longest_wait_ms: Metric,
            /// The age of the oldest pause or drained place. It is shown only in seconds.
            pub(crate) out_of_service_ms: Metric,
            /// Where an operation spends its time.
            pub(crate) stages: [StageMetrics; STAGES.len()],
            /// In the order of [`Unfit::ALL`].
            pub(crate) unfit_hand_overs: [Metric; Unfit::ALL.len()],
        }

        impl Metrics {
            /// Appends them all in the text format of Prometheus, with the shard as the label `core`.
            pub(crate) fn render(cores: &[(ShardId, &Metrics)], out: &mut String) {
                $(
                    header(out, $name, $kind, concat!($($doc),*).trim());
                    for (core, metrics) in cores {
                        // Writing to a String cannot fail.
                        let _ = writeln!(out, "{}{{core=\"{core}\"}} {}", $name, metrics.$field.get());
                    }
                )*
                render_seconds(cores, out);
                render_stages(cores, "palisade_stage_microseconds", 1.0, out);
                render_stages(cores, "palisade_stage_seconds", 1e6, out);
                render_hand_overs(cores, out);
            }
        }
    };
}

metrics! {
    /// Iterations of the event loop.
    turns, "counter", "palisade_turns_total";
    /// Log batches written and synced.
    log_batches, "counter", "palisade_log_batches_total";
    /// Disk syncs of any file, including synchronous writes.
    syncs, "counter", "palisade_device_syncs_total";
    /// Bytes written to files and synced.
    synced_bytes, "counter", "palisade_synced_bytes_total";
    /// Total time spent in disk writes and their syncs, in nanoseconds.
    sync_ns, "counter", "palisade_sync_nanoseconds_total";
    /// Times that the glommio executor was interrupted because a file operation had not started.
    rescues, "counter", "palisade_executor_rescues_total";
    /// Log segments created or reused.
    segments, "counter", "palisade_log_segments_created_total";
    /// Client requests received.
    requests, "counter", "palisade_requests_total";
    /// Session renewal requests received. They also count as client requests.
    renewals, "counter", "palisade_renewal_frames_total";
    /// Replies sent to clients.
    replies, "counter", "palisade_replies_total";
    /// Messages pushed to clients without a request, such as a grant to a waiter.
    pushes, "counter", "palisade_pushes_total";
    /// Fences signed, including those in replies to retries.
    fences_signed, "counter", "palisade_fences_signed_total";
    /// Fences signed on the consensus core, which signs only if there are no socket cores.
    consensus_signed, "counter", "palisade_consensus_core_signatures_total";
    /// Messages sent to peers.
    peer_sent, "counter", "palisade_peer_messages_sent_total";
    /// Messages received from peers.
    peer_received, "counter", "palisade_peer_messages_received_total";
    /// Messages to peers dropped because there was no connection or its buffer was full.
    peer_dropped, "counter", "palisade_peer_messages_dropped_total";
    /// Messages from peers dropped because they were for another shard or came from a replaced connection.
    peer_astray, "counter", "palisade_peer_messages_astray_total";
    /// Connections accepted.
    accepted, "counter", "palisade_connections_accepted_total";
    /// Connections refused or closed because the node was full, or the other side was slow or misbehaved.
    shed, "counter", "palisade_connections_shed_total";
    /// Clients told to retry later because this node was full or busy.
    told_to_come_again, "counter", "palisade_clients_told_to_come_again_total";
    /// Clients that have sent their hello and are waiting to be admitted.
    in_line, "gauge", "palisade_clients_in_line";
    /// Blocks of commands that this node proposed as the leader.
    blocks_sealed, "counter", "palisade_blocks_sealed_total";
    /// Blocks of commands applied.
    blocks_applied, "counter", "palisade_blocks_applied_total";
    /// Commands (log entries) applied.
    commands_applied, "counter", "palisade_commands_applied_total";
    /// Sessions renewed.
    sessions_renewed, "counter", "palisade_sessions_renewed_total";
    /// Reads served, at any consistency level.
    reads, "counter", "palisade_reads_total";
    /// Linearizable reads that this node served as a follower.
    follower_reads, "counter", "palisade_follower_reads_total";
    /// Reads served under the leader's lease.
    lease_reads, "counter", "palisade_lease_reads_total";
    /// Stale reads served.
    stale_reads, "counter", "palisade_stale_reads_total";
    /// Rounds that this node started to confirm that it is still the leader.
    rounds, "counter", "palisade_rounds_total";
    /// Sessions that this node expired as the leader.
    expiries, "counter", "palisade_sessions_expired_total";
    /// Leader changes seen by this node.
    leader_changes, "counter", "palisade_leader_changes_total";
    /// Requests rejected with Busy, QuotaExceeded or DiskFull.
    turned_away, "counter", "palisade_requests_turned_away_total";
    /// Requests that waited because the leader was at capacity.
    deferred, "counter", "palisade_requests_deferred_total";
    /// Operator actions that this node reported as completed.
    operator_acts, "counter", "palisade_operator_acts_total";
    /// Leadership transfers that this node started.
    hand_overs, "counter", "palisade_hand_overs_total";
    /// Leadership transfers that timed out because no other node took over.
    hand_overs_given_up, "counter", "palisade_hand_overs_given_up_total";
    /// Total time that this node was stalled, in milliseconds. Session leases are extended by this time.
    stalled_ms, "counter", "palisade_stalled_milliseconds_total";
    /// Messages sent to watches.
    watch_deliveries, "counter", "palisade_watch_deliveries_total";
    /// Messages to slow watches that contained only the newest change of each key.
    watch_coalesced, "counter", "palisade_watch_coalesced_total";
    /// Watches ended because their client was too slow.
    watch_resyncs, "counter", "palisade_watch_resyncs_total";
    /// Open watches.
    watches, "gauge", "palisade_watches";
    /// Open connections, excluding standby connections.
    connections, "gauge", "palisade_connections";
    /// Standby connections: clients of another node keep them open in case the leader changes.
    standbys, "gauge", "palisade_standbys";
    /// Standby connections refused or closed because this node was at capacity.
    standbys_shed, "counter", "palisade_standbys_shed_total";
    /// Client connections that this node relays to the leader because the client cannot reach the leader.
    relays, "gauge", "palisade_relays";
    /// New client connections that sent a hello, with or without TLS, including standby connections.
    client_handshakes, "counter", "palisade_client_handshakes_total";
    /// Clients that are connected without TLS.
    plain_clients, "gauge", "palisade_plain_clients";
    /// Current Raft term.
    term, "gauge", "palisade_term";
    /// 1 if this node is the leader.
    leads, "gauge", "palisade_leads";
    /// 1 if this node knows a leader. 0 if the node is partitioned or there is no quorum.
    leader_known, "gauge", "palisade_leader_known";
    /// Completed passes of the scrub, which checks files that are no longer being written.
    scrub_passes, "counter", "palisade_scrub_passes_total";
    /// Bytes read by the scrub.
    scrub_bytes, "counter", "palisade_scrub_bytes_total";
    /// Damaged files found by the scrub.
    scrub_damage, "counter", "palisade_scrub_damaged_files_total";
    /// Unix time at which the scrub or a node start last found damage, or 0. Persists across restarts.
    damage_found_at, "gauge", "palisade_disk_damage_timestamp_seconds";
    /// 1 if a disk write took at least a second within the last 30 seconds.
    disk_slow, "gauge", "palisade_disk_slow";
    /// 1 if the disk has no space for the next log segment.
    disk_full, "gauge", "palisade_disk_full";
    /// 1 if this node is in repair, so it does not vote or count toward the quorum.
    in_repair, "gauge", "palisade_in_repair";
    /// First log index that this node may have lost, while it is in repair. Otherwise 0.
    repair_first_suspect, "gauge", "palisade_repair_first_suspect_index";
    /// Index of the last command in the log.
    last_index, "gauge", "palisade_last_index";
    /// Index of the last command that is durable on this node.
    durable_index, "gauge", "palisade_durable_index";
    /// Index of the last command that this node knows to be committed.
    commit_index, "gauge", "palisade_commit_index";
    /// Index of the last command applied.
    applied_index, "gauge", "palisade_applied_index";
    /// Milliseconds by which the most overdue session has outlived its lease. Reported by the leader.
    expiry_lag_ms, "gauge", "palisade_expiry_lag_milliseconds";
    /// Keys of ended sessions that have not been released yet.
    ending_keys, "gauge", "palisade_ending_keys";
    /// Live sessions.
    sessions, "gauge", "palisade_sessions";
    /// Grants currently held on locks, elections, jobs and pool places.
    held, "gauge", "palisade_locks_held";
    /// Waiters for locks, jobs and pool places. Election candidates are not counted.
    waiters, "gauge", "palisade_waiters";
    /// Grants in quarantine.
    quarantined, "gauge", "palisade_locks_quarantined";
    /// Jobs that count as failed. A paused job never counts as failed.
    failed_jobs, "gauge", "palisade_jobs_failed";
    /// Jobs that an operator has paused.
    paused_jobs, "gauge", "palisade_jobs_paused";
    /// Pool places that an operator has drained.
    drained_places, "gauge", "palisade_places_drained";
    /// Voting members.
    voters, "gauge", "palisade_voters";
    /// Voters that respond and keep up, as reported by the leader. If there is no leader, the voters that
    /// this node can reach.
    voters_up, "gauge", "palisade_voters_up";
    /// Maximum size of the state, in bytes.
    state_limit, "gauge", "palisade_state_limit_bytes";
    /// Keys of locks, elections, jobs and pools on record, whether held or free.
    keys, "gauge", "palisade_keys";
    /// Ephemeral keys.
    values, "gauge", "palisade_ephemeral_keys";
    /// Size of the names and values of ephemeral keys, in bytes.
    value_bytes, "gauge", "palisade_ephemeral_bytes";
    /// Lasting (persistent) keys.
    lasting_keys, "gauge", "palisade_lasting_keys";
    /// Size of lasting keys, in bytes. They can use up to a quarter of the state size limit.
    lasting_bytes, "gauge", "palisade_lasting_bytes";
    /// Maximum number of lasting keys.
    lasting_keys_limit, "gauge", "palisade_lasting_keys_limit";
    /// Maximum size of lasting keys, in bytes.
    lasting_bytes_limit, "gauge", "palisade_lasting_limit_bytes";
    /// Keys that have a note.
    notes, "gauge", "palisade_notes";
    /// Size of notes and their keys, in bytes. They can use up to a quarter of the state size limit.
    note_bytes, "gauge", "palisade_note_bytes";
    /// Run-once jobs on record.
    jobs, "gauge", "palisade_jobs";
    /// Size of jobs and their slots, in bytes. They can use up to a quarter of the state size limit.
    job_bytes, "gauge", "palisade_job_bytes";
    /// Size of the state, in bytes, as counted against the state size limit.
    state_bytes, "gauge", "palisade_state_bytes";
    /// Size of the state without the records that are dropped to make room, in bytes.
    live_bytes, "gauge", "palisade_state_live_bytes";
    /// Resources that keys claim to protect.
    resources, "gauge", "palisade_resources";
    /// Resources that more than one key claims to protect.
    resource_conflicts, "gauge", "palisade_resource_conflicts";
    /// Differences between the settings of this node and those of other members.
    settings_differences, "gauge", "palisade_settings_differences";
    /// Size of the log, in bytes.
    log_bytes, "gauge", "palisade_log_bytes";
    /// Index of the last command in this node's newest snapshot.
    snapshot_index, "gauge", "palisade_snapshot_index";
    /// Size of this node's newest snapshot, in bytes.
    snapshot_bytes, "gauge", "palisade_snapshot_bytes";
    /// Snapshots that this node took and saved to disk.
    snapshots_taken, "counter", "palisade_snapshots_taken_total";
    /// Snapshots received from a leader and installed.
    snapshots_installed, "counter", "palisade_snapshots_installed_total";
    /// State comparisons in which a quorum had the same state as this node.
    states_agreed, "counter", "palisade_states_agreed_total";
    /// Snapshot chunks sent to other nodes.
    snapshot_chunks_sent, "counter", "palisade_snapshot_chunks_sent_total";
    /// Size of the history files, in bytes.
    history_bytes, "gauge", "palisade_history_bytes";
    /// Age of the oldest history file that has the grants of all keys.
    history_reach, "gauge", "palisade_history_reach_seconds";
    /// How far back the history has jobs, elections, long holds and lost locks, except those of busy keys.
    history_notable_reach, "gauge", "palisade_history_notable_reach_seconds";
    /// 1 if this node records no history because its disk is nearly full, failing or too slow.
    history_stopped, "gauge", "palisade_history_stopped";
    /// 1 until this node has copied the history that it lacks from the other nodes.
    history_copying, "gauge", "palisade_history_copying";
    /// Batches of ended grants that were not recorded because the disk was too slow.
    history_dropped, "counter", "palisade_history_dropped_total";
    /// Backups that clients started on this node.
    backups, "counter", "palisade_backups_total";
}

/// Appends what this process is a build of: 1, as the value of such a metric is.
pub(crate) fn render_build(out: &mut String) {
    let name = "palisade_build_info";
    header(out, name, "gauge", "Always 1. The labels give the version, the protocol version and the build.");
    // Writing to a String cannot fail.
    let (version, build) = (env!("CARGO_PKG_VERSION"), palisade_os::build::version());
    let _ = writeln!(out, "{name}{{version=\"{version}\",protocol=\"{VERSION_MAX}\",build=\"{build}\"}} 1");
}

/// Appends the health status. Every reason has a series, so that an alert ends with its cause. Several shards add theirs.
pub(crate) fn render_health(health: &Health, shards: &[(ShardId, &Health)], out: &mut String) {
    if !shards.is_empty() {
        let name = "palisade_shard_ready";
        header(out, name, "gauge", "1 if locks can be acquired in this shard, as far as this node knows.");
        for (shard, health) in shards {
            // Writing to a String cannot fail.
            let _ = writeln!(out, "{name}{{core=\"{shard}\"}} {}", u8::from(health.cluster.is_none()));
        }
    }
    for (name, help, trouble) in [
        ("palisade_node_ready", "1 if clients can use this node.", &health.node),
        ("palisade_cluster_ready", "1 if locks can be acquired, as far as this node knows.", &health.cluster),
    ] {
        header(out, name, "gauge", help);
        // Writing to a String cannot fail.
        let _ = writeln!(out, "{name} {}", u8::from(trouble.is_none()));
    }
    let name = "palisade_trouble";
    header(out, name, "gauge", "1 for each reason that is currently in the health status, by scope.");
    for (scope, trouble) in
        [("node", &health.node), ("cluster", &health.cluster), ("warning", &health.warning)]
    {
        for &reason in Reason::ALL {
            let holds = u8::from(trouble.as_ref().is_some_and(|it| it.reason == reason));
            let _ = writeln!(out, "{name}{{scope=\"{scope}\",reason=\"{}\"}} {holds}", reason.word());
        }
    }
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

/// Times in the base unit. The released names of other units stay beside them.
fn render_seconds(cores: &[(ShardId, &Metrics)], out: &mut String) {
    let mut one = |name: &str, kind: &str, help: &str, per_second: f64, metric: fn(&Metrics) -> &Metric| {
        header(out, name, kind, help);
        for (core, metrics) in cores {
            // Writing to a String cannot fail.
            let _ = writeln!(out, "{name}{{core=\"{core}\"}} {}", metric(metrics).get() as f64 / per_second);
        }
    };
    one("palisade_longest_wait_seconds", "gauge", "Time that the oldest waiter has waited.", 1e3, |m| {
        &m.longest_wait_ms
    });
    one(
        "palisade_out_of_service_seconds",
        "gauge",
        "Longest time that a job has been paused or a pool place drained.",
        1e3,
        |m| &m.out_of_service_ms,
    );
    one(
        "palisade_expiry_lag_seconds",
        "gauge",
        "Time by which the most overdue session has outlived its lease. Reported by the leader.",
        1e3,
        |m| &m.expiry_lag_ms,
    );
    one(
        "palisade_sync_seconds_total",
        "counter",
        "Total time spent in disk writes and their syncs.",
        1e9,
        |m| &m.sync_ns,
    );
    one("palisade_stalled_seconds_total", "counter", "Total time that this node was stalled.", 1e3, |m| {
        &m.stalled_ms
    });
}

/// `per_unit`: the microseconds of the unit that `name` has.
fn render_stages(cores: &[(ShardId, &Metrics)], name: &str, per_unit: f64, out: &mut String) {
    header(
        out,
        name,
        "summary",
        "Time that operations spend in each stage on the leader. Quantiles cover the last ten seconds.",
    );
    let shown = |microseconds: &Metric| microseconds.get() as f64 / per_unit;
    for (core, metrics) in cores {
        for (stage, numbers) in STAGES.iter().zip(&metrics.stages) {
            let labels = format!("core=\"{core}\",stage=\"{stage}\"");
            // Writing to a String cannot fail.
            for (quantile, value) in QUANTILES.iter().zip(&numbers.quantiles) {
                let _ = writeln!(out, "{name}{{{labels},quantile=\"{quantile}\"}} {}", shown(value));
            }
            let _ = writeln!(out, "{name}_sum{{{labels}}} {}", shown(&numbers.sum));
            let _ = writeln!(out, "{name}_count{{{labels}}} {}", numbers.count.get());
        }
    }
}

fn render_hand_overs(cores: &[(ShardId, &Metrics)], out: &mut String) {
    let name = "palisade_unfit_hand_overs_total";
    header(
        out,
        name,
        "counter",
        "Leadership transfers that this node started because clients could not use it.",
    );
    for (core, metrics) in cores {
        for (why, count) in Unfit::ALL.iter().zip(&metrics.unfit_hand_overs) {
            // Writing to a String cannot fail.
            let _ = writeln!(out, "{name}{{core=\"{core}\",reason=\"{}\"}} {}", why.word(), count.get());
        }
    }
}

/// One number. Relaxed: each stands for itself.
#[derive(Debug, Default)]
pub(crate) struct Metric(AtomicU64);

impl Metric {
    /// Counts one.
    pub(crate) fn one(&self) {
        self.add(1);
    }

    /// Counts several.
    pub(crate) fn add(&self, n: u64) {
        self.0.fetch_add(n, Ordering::Relaxed);
    }

    /// States a gauge.
    pub(crate) fn set(&self, n: u64) {
        self.0.store(n, Ordering::Relaxed);
    }

    /// The number.
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A name as the value of a label. Names hold no line breaks.
pub(crate) fn escaped(name: &str) -> String {
    name.replace('\\', r"\\").replace('"', r#"\""#)
}

/// Appends the two lines before a metric's values.
pub(crate) fn header(out: &mut String, name: &str, kind: &str, help: &str) {
    // Writing to a String cannot fail.
    let _ = writeln!(out, "# HELP {name} {help}\n# TYPE {name} {kind}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_render_as_prometheus_text() {
        let core = Metrics::default();
        core.syncs.add(3);
        let mut out = String::new();
        Metrics::render(&[(ShardId(0), &core)], &mut out);
        assert!(out.contains(
            "# HELP palisade_device_syncs_total Disk syncs of any file, including synchronous writes.\n\
             # TYPE palisade_device_syncs_total counter\npalisade_device_syncs_total{core=\"0\"} 3\n"
        ));
        out.clear();
        render_build(&mut out);
        let version = env!("CARGO_PKG_VERSION");
        assert!(
            out.contains(&format!("\npalisade_build_info{{version=\"{version}\",")) && out.ends_with("} 1\n"),
            "{out}"
        );
    }
}
