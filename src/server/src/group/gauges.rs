//! Copies what the shard counts into the metrics.

use palisade_types::Time;
use palisade_types::overview::Overview;

use super::{Group, State};
use crate::metrics::Metrics;

impl Group {
    /// Also logs what is logged seldom, and with a count.
    pub(crate) fn publish(&mut self, now: Time, metrics: &Metrics) {
        self.endings.sum_up(now, self.identity.node);
        self.warnings.turned_away(now, self.identity.node, metrics.told_to_come_again.get());
        self.stages.publish(now, metrics);
        metrics.history_stopped.set(self.history.stop().is_some().into());
        let State::Running(shard) = &self.state else { return };
        let counters = shard.counters();
        metrics.blocks_sealed.set(counters.blocks_sealed);
        metrics.blocks_applied.set(counters.blocks_applied);
        metrics.commands_applied.set(counters.commands_applied);
        metrics.sessions_renewed.set(counters.renewals);
        metrics.reads.set(counters.reads);
        metrics.follower_reads.set(counters.follower_reads);
        metrics.stale_reads.set(counters.stale_reads);
        metrics.lease_reads.set(counters.lease_reads);
        metrics.rounds.set(counters.rounds);
        metrics.expiries.set(counters.expiries);
        metrics.leader_changes.set(counters.leader_changes);
        metrics.turned_away.set(counters.turned_away);
        metrics.deferred.set(counters.deferred);
        metrics.stalled_ms.set(counters.stalled_ms);
        metrics.operator_acts.set(counters.operator_acts);
        metrics.hand_overs.set(counters.hand_overs);
        metrics.hand_overs_given_up.set(counters.hand_overs_given_up);
        metrics
            .unfit_hand_overs
            .iter()
            .zip(counters.unfit_hand_overs)
            .for_each(|(metric, count)| metric.set(count));
        let watches = shard.watch_counters();
        metrics.watches.set(watches.watches);
        metrics.watch_deliveries.set(watches.deliveries);
        metrics.watch_coalesced.set(watches.coalesced);
        metrics.watch_resyncs.set(watches.resyncs);
        let status = shard.status();
        metrics.term.set(status.term.0);
        metrics.leads.set(u64::from(status.leader == Some(status.node)));
        metrics.leader_known.set(u64::from(status.leader.is_some()));
        metrics.disk_full.set(u64::from(shard.wal().is_out_of_space()));
        metrics.disk_slow.set(u64::from(shard.is_disk_slow()));
        metrics.in_repair.set(u64::from(shard.repair().is_some()));
        metrics.repair_first_suspect.set(shard.repair().map_or(0, |repair| repair.first_suspect.0));
        metrics.last_index.set(status.last.0);
        metrics.durable_index.set(status.durable.0);
        metrics.commit_index.set(status.commit.0);
        metrics.applied_index.set(status.applied.0);
        metrics.sessions.set(status.sessions);
        metrics.keys.set(status.keys);
        let counts = shard.machine().counts();
        let load = shard.load(now);
        metrics.held.set(load.held);
        metrics.waiters.set(load.waiters);
        metrics.longest_wait_ms.set(load.longest_wait_ms);
        metrics.quarantined.set(load.quarantined);
        metrics.failed_jobs.set(load.failed_jobs);
        let out = shard.service_counts(now);
        metrics.paused_jobs.set(out.paused_jobs);
        metrics.drained_places.set(out.drained_places);
        metrics.out_of_service_ms.set(out.longest_ms);
        let (up, all) = shard.overview(now).map_or((0, 0), Overview::voters);
        metrics.voters_up.set(up as u64);
        metrics.voters.set(all as u64);
        metrics.state_limit.set(shard.machine().state_bytes_max());
        metrics.ending_keys.set(counts.backlog);
        metrics.expiry_lag_ms.set(shard.expiry_lag().as_millis() as u64);
        metrics.values.set(counts.values);
        metrics.value_bytes.set(counts.value_bytes);
        let lasting = shard.machine().lasting_counts();
        metrics.lasting_keys.set(lasting.keys);
        metrics.lasting_bytes.set(lasting.bytes);
        let most = shard.machine().lasting_limits();
        metrics.lasting_keys_limit.set(most.keys);
        metrics.lasting_bytes_limit.set(most.bytes);
        let kept = shard.machine().note_and_job_counts();
        metrics.notes.set(kept.notes);
        metrics.note_bytes.set(kept.note_bytes);
        metrics.jobs.set(kept.jobs);
        metrics.job_bytes.set(kept.job_bytes);
        metrics.state_bytes.set(counts.state_bytes);
        metrics.live_bytes.set(shard.machine().live_bytes());
        metrics.resources.set(counts.resources);
        metrics.resource_conflicts.set(counts.resource_conflicts);
        metrics.log_bytes.set(status.log_bytes);
        self.warnings.log_is_full(now, status.node, shard.is_log_full());
        metrics.snapshot_index.set(status.snapshot.0);
        metrics.snapshot_bytes.set(shard.snapshot().map_or(0, |id| id.bytes));
        metrics.states_agreed.set(counters.states_agreed);
        metrics.snapshots_taken.set(counters.snapshots_taken);
        metrics.snapshots_installed.set(counters.snapshots_installed);
        metrics.snapshot_chunks_sent.set(counters.snapshot_chunks_sent);
        metrics.backups.set(counters.backups);
    }
}
