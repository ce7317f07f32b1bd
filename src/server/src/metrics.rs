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
    /// Turns of the loop.
    turns, "counter", "palisade_turns_total";
    /// Batches of the log written and synced.
    log_batches, "counter", "palisade_log_batches_total";
    /// Times a file was made durable (by a sync, or by writes that sync themselves), of any kind.
    syncs, "counter", "palisade_device_syncs_total";
    /// Bytes written to files and synced.
    synced_bytes, "counter", "palisade_synced_bytes_total";
    /// Nanoseconds from the start of a write to the end of its sync, summed.
    sync_ns, "counter", "palisade_sync_nanoseconds_total";
    /// Times glommio's executor was interrupted because an operation on a file had not begun.
    rescues, "counter", "palisade_executor_rescues_total";
    /// Segments of the log created or reused.
    segments, "counter", "palisade_log_segments_created_total";
    /// Requests of clients taken.
    requests, "counter", "palisade_requests_total";
    /// Renewal frames among them.
    renewals, "counter", "palisade_renewal_frames_total";
    /// Answers given.
    replies, "counter", "palisade_replies_total";
    /// Messages pushed unasked.
    pushes, "counter", "palisade_pushes_total";
    /// Signatures made of fences of grants, those of answers that were repeated included.
    fences_signed, "counter", "palisade_fences_signed_total";
    /// Those of them that the consensus core made, which it does only without socket cores.
    consensus_signed, "counter", "palisade_consensus_core_signatures_total";
    /// Messages sent to peers.
    peer_sent, "counter", "palisade_peer_messages_sent_total";
    /// Messages received from peers.
    peer_received, "counter", "palisade_peer_messages_received_total";
    /// Messages to peers dropped: no link, or its buffer was full.
    peer_dropped, "counter", "palisade_peer_messages_dropped_total";
    /// Messages from peers dropped: of a shard that is not here, or of an earlier connection of the peer.
    peer_astray, "counter", "palisade_peer_messages_astray_total";
    /// Connections accepted.
    accepted, "counter", "palisade_connections_accepted_total";
    /// Connections refused or closed by this node: full, late with their hello, malformed, too slow.
    shed, "counter", "palisade_connections_shed_total";
    /// Clients that were told to come again, because this node was full or busy.
    told_to_come_again, "counter", "palisade_clients_told_to_come_again_total";
    /// Clients that have introduced themselves and wait to be let in.
    in_line, "gauge", "palisade_clients_in_line";
    /// Blocks this node sealed as a leader.
    blocks_sealed, "counter", "palisade_blocks_sealed_total";
    /// Blocks applied.
    blocks_applied, "counter", "palisade_blocks_applied_total";
    /// Commands (entries of the log) applied.
    commands_applied, "counter", "palisade_commands_applied_total";
    /// Sessions renewed.
    sessions_renewed, "counter", "palisade_sessions_renewed_total";
    /// Reads answered, of any consistency.
    reads, "counter", "palisade_reads_total";
    /// Linearizable reads answered by this node while another led.
    follower_reads, "counter", "palisade_follower_reads_total";
    /// Reads answered by lease.
    lease_reads, "counter", "palisade_lease_reads_total";
    /// Stale reads answered.
    stale_reads, "counter", "palisade_stale_reads_total";
    /// Confirmation rounds started as a leader.
    rounds, "counter", "palisade_rounds_total";
    /// Sessions this node decided to expire.
    expiries, "counter", "palisade_sessions_expired_total";
    /// Changes of leadership seen.
    leader_changes, "counter", "palisade_leader_changes_total";
    /// Requests answered with Busy or QuotaExceeded.
    turned_away, "counter", "palisade_requests_turned_away_total";
    /// Operators' actions answered as done by this node.
    operator_acts, "counter", "palisade_operator_acts_total";
    /// Leaderships this node began to hand over.
    hand_overs, "counter", "palisade_hand_overs_total";
    /// Those of them that nobody took in time.
    hand_overs_given_up, "counter", "palisade_hand_overs_given_up_total";
    /// Milliseconds this node was held up, as credited to sessions.
    stalled_ms, "counter", "palisade_stalled_milliseconds_total";
    /// Pushes to watches.
    watch_deliveries, "counter", "palisade_watch_deliveries_total";
    /// Pushes that told a slow watch only the newest change of each key.
    watch_coalesced, "counter", "palisade_watch_coalesced_total";
    /// Watches ended because their client was too slow.
    watch_resyncs, "counter", "palisade_watch_resyncs_total";
    /// Watches served.
    watches, "gauge", "palisade_watches";
    /// Connections open, without standbys.
    connections, "gauge", "palisade_connections";
    /// Connections of clients that are served elsewhere, and wait here for a change of leader.
    standbys, "gauge", "palisade_standbys";
    /// Standbys refused or closed for lack of room.
    standbys_shed, "counter", "palisade_standbys_shed_total";
    /// Connections that this node relays to the leader for clients that do not reach it.
    relays, "gauge", "palisade_relays";
    /// New connections of clients that have introduced themselves, with or without TLS, standbys included.
    client_handshakes, "counter", "palisade_client_handshakes_total";
    /// Clients that are connected without TLS.
    plain_clients, "gauge", "palisade_plain_clients";
    /// The current term.
    term, "gauge", "palisade_term";
    /// Whether this node leads.
    leads, "gauge", "palisade_leads";
    /// Whether this node knows a leader: one that is cut off, or without a quorum, knows none.
    leader_known, "gauge", "palisade_leader_known";
    /// Passes of the scrub over files that are not written any more.
    scrub_passes, "counter", "palisade_scrub_passes_total";
    /// Bytes the scrub has read.
    scrub_bytes, "counter", "palisade_scrub_bytes_total";
    /// Files the scrub found damaged.
    scrub_damage, "counter", "palisade_scrub_damaged_files_total";
    /// When the scrub or a start last found damage, in seconds since 1970; 0 if none has. It outlasts restarts.
    damage_found_at, "gauge", "palisade_disk_damage_timestamp_seconds";
    /// Whether a write has taken a second within the last 30 seconds.
    disk_slow, "gauge", "palisade_disk_slow";
    /// Whether the disk is full: the log found no room for its next segment.
    disk_full, "gauge", "palisade_disk_full";
    /// Whether this replica is in repair: it neither votes nor counts.
    in_repair, "gauge", "palisade_in_repair";
    /// The first index that this replica may have lost, while it is in repair; 0 otherwise.
    repair_first_suspect, "gauge", "palisade_repair_first_suspect_index";
    /// The last command in the log.
    last_index, "gauge", "palisade_last_index";
    /// Durable in this node's log up to here.
    durable_index, "gauge", "palisade_durable_index";
    /// Committed, as far as this node knows.
    commit_index, "gauge", "palisade_commit_index";
    /// Applied up to here.
    applied_index, "gauge", "palisade_applied_index";
    /// Milliseconds for which the silent session that is overdue for longest lives on past its deadline; at
    /// the leader.
    expiry_lag_ms, "gauge", "palisade_expiry_lag_milliseconds";
    /// Keys of ended sessions that wait for their release.
    ending_keys, "gauge", "palisade_ending_keys";
    /// Live sessions.
    sessions, "gauge", "palisade_sessions";
    /// Grants that hold a lock, a leadership, a job or a place.
    held, "gauge", "palisade_locks_held";
    /// Claims that wait for one, without the candidates of elections.
    waiters, "gauge", "palisade_waiters";
    /// Grants in quarantine.
    quarantined, "gauge", "palisade_locks_quarantined";
    /// Jobs that count as failed. Paused jobs do not.
    failed_jobs, "gauge", "palisade_jobs_failed";
    /// Jobs that an operator has paused.
    paused_jobs, "gauge", "palisade_jobs_paused";
    /// Places of pools that an operator has drained.
    drained_places, "gauge", "palisade_places_drained";
    /// Members that vote.
    voters, "gauge", "palisade_voters";
    /// Those of them that answer and keep up, by the word of the leader. Without one, those that this node reaches.
    voters_up, "gauge", "palisade_voters_up";
    /// The quota of the state.
    state_limit, "gauge", "palisade_state_limit_bytes";
    /// Records of keys.
    keys, "gauge", "palisade_keys";
    /// Ephemeral keys.
    values, "gauge", "palisade_ephemeral_keys";
    /// Bytes of the names and values of ephemeral keys.
    value_bytes, "gauge", "palisade_ephemeral_bytes";
    /// Lasting keys.
    lasting_keys, "gauge", "palisade_lasting_keys";
    /// Bytes of lasting keys. They may fill a quarter of the quota.
    lasting_bytes, "gauge", "palisade_lasting_bytes";
    /// Keys that have a note.
    notes, "gauge", "palisade_notes";
    /// Bytes of notes and their keys. They may fill a quarter of the quota.
    note_bytes, "gauge", "palisade_note_bytes";
    /// Jobs that run once.
    jobs, "gauge", "palisade_jobs";
    /// Bytes of jobs and their slots. They may fill a quarter of the quota.
    job_bytes, "gauge", "palisade_job_bytes";
    /// Bytes of the state, by the account that the quota is for.
    state_bytes, "gauge", "palisade_state_bytes";
    /// Resources that keys claim to protect.
    resources, "gauge", "palisade_resources";
    /// Resources that more than one key claims to protect.
    resource_conflicts, "gauge", "palisade_resource_conflicts";
    /// Differences between the settings of this node and those of other members.
    settings_differences, "gauge", "palisade_settings_differences";
    /// Bytes of the log.
    log_bytes, "gauge", "palisade_log_bytes";
    /// Index of the state that the newest snapshot on this disk holds.
    snapshot_index, "gauge", "palisade_snapshot_index";
    /// Bytes of that snapshot.
    snapshot_bytes, "gauge", "palisade_snapshot_bytes";
    /// Snapshots taken of the own state, and durable.
    snapshots_taken, "counter", "palisade_snapshots_taken_total";
    /// Snapshots of a leader that took the place of the own state.
    snapshots_installed, "counter", "palisade_snapshots_installed_total";
    /// Comparisons of the own state with that of the others in which a quorum had the same.
    states_agreed, "counter", "palisade_states_agreed_total";
    /// Chunks of snapshots sent to other nodes.
    snapshot_chunks_sent, "counter", "palisade_snapshot_chunks_sent_total";
    /// Backups of the cluster that clients have begun at this node.
    backups, "counter", "palisade_backups_total";
}

/// Appends what this process is a build of: 1, as the value of such a metric is.
pub(crate) fn render_build(out: &mut String) {
    let name = "palisade_build_info";
    header(out, name, "gauge", "The build that runs here, in the labels.");
    // Writing to a String cannot fail.
    let (version, build) = (env!("CARGO_PKG_VERSION"), palisade_os::build::version());
    let _ = writeln!(out, "{name}{{version=\"{version}\",protocol=\"{VERSION_MAX}\",build=\"{build}\"}} 1");
}

/// Appends the health status. Every reason has a series, so that an alert ends with its cause. Several shards add theirs.
pub(crate) fn render_health(health: &Health, shards: &[(ShardId, &Health)], out: &mut String) {
    if !shards.is_empty() {
        let name = "palisade_shard_ready";
        header(out, name, "gauge", "Whether locks can be taken in a shard, as far as this node knows.");
        for (shard, health) in shards {
            // Writing to a String cannot fail.
            let _ = writeln!(out, "{name}{{core=\"{shard}\"}} {}", u8::from(health.cluster.is_none()));
        }
    }
    for (name, help, trouble) in [
        ("palisade_node_ready", "Whether clients can use this node.", &health.node),
        ("palisade_cluster_ready", "Whether locks can be taken, as far as this node knows.", &health.cluster),
    ] {
        header(out, name, "gauge", help);
        // Writing to a String cannot fail.
        let _ = writeln!(out, "{name} {}", u8::from(trouble.is_none()));
    }
    let name = "palisade_trouble";
    header(out, name, "gauge", "What is wrong with this node or its cluster, and what is worth a warning.");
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
    one("palisade_longest_wait_seconds", "gauge", "For how long the oldest waiter has waited.", 1e3, |m| {
        &m.longest_wait_ms
    });
    one(
        "palisade_out_of_service_seconds",
        "gauge",
        "The age of the oldest pause or drained place.",
        1e3,
        |m| &m.out_of_service_ms,
    );
    one("palisade_expiry_lag_seconds", "gauge", "How overdue the oldest silent session is.", 1e3, |m| {
        &m.expiry_lag_ms
    });
    one("palisade_sync_seconds_total", "counter", "Time of writes and their syncs, summed.", 1e9, |m| {
        &m.sync_ns
    });
    one("palisade_stalled_seconds_total", "counter", "Time for which this node was held up.", 1e3, |m| {
        &m.stalled_ms
    });
}

/// `per_unit`: the microseconds of the unit that `name` has.
fn render_stages(cores: &[(ShardId, &Metrics)], name: &str, per_unit: f64, out: &mut String) {
    header(
        out,
        name,
        "summary",
        "Time of operations in each stage of a leader; quantiles of the last ten seconds.",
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
        "Leaderships this node began to hand over because clients could not use it.",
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
            "# HELP palisade_device_syncs_total Times a file was made durable (by a sync, or by writes that sync themselves), of any kind.\n\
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
