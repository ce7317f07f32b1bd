//! Carries out what the shard asks for.

use std::path::Path;
use std::time::Duration;

use palisade_os::clock;
use palisade_shard::{Note, Stop, peer_codec};
use palisade_types::{Cause, NodeId, ShardId, Time};

use crate::disk::Shortage;
use crate::inbox::Owner;
use crate::node::Core;
use crate::{fatal, outdated, repair, start_again};

/// How old a gauge may be.
const PUBLISH_EVERY: Duration = Duration::from_millis(20);

impl Core {
    /// Carries out the actions of a turn and forgets them.
    pub(crate) fn perform(&mut self) {
        let mut actions = std::mem::take(&mut self.actions);
        let node = self.members.identity().node;
        for note in actions.notes.drain(..) {
            match note {
                Note::SessionEnded { session, cause } if cause != Cause::Closed => {
                    self.endings.note(clock::now(), node, session, cause);
                }
                note => log(node, &note, self),
            }
        }
        if let Some(stop) = actions.stop.take() {
            match stop {
                Stop::Version { .. } => outdated(&stop.to_string()),
                Stop::Lacking(_) => outdated(&how_to_save(&stop, &self.dir)),
                Stop::Differs { .. } => {
                    let given_up = repair::give_up(&self.dir, self.members.identity(), &stop.to_string());
                    match given_up {
                        Ok(()) => start_again(&format!("{stop}. At its next start the others make it whole")),
                        Err(error) => fatal(&format!("{stop}. It could not be marked for a repair: {error}")),
                    }
                }
                Stop::Split { .. } | Stop::Disk(_) | Stop::Apply(_) => fatal(&stop.to_string()),
            }
        }
        for (node, message) in actions.peers.drain(..) {
            self.send_to_peer(node, |out| peer_codec::encode(ShardId(0), &message, out));
        }
        for (node, report) in actions.reports.drain(..) {
            self.send_to_peer(node, |out| peer_codec::encode_report(ShardId(0), &report, out));
        }
        // A follower's disk is a round trip further away than this node's, so its block leaves first. Both work while the
        // answers are encoded.
        self.sockets.flush();
        for op in actions.disk.drain(..) {
            self.disk.start(Owner::Shard, op);
        }
        self.metrics.replies.add(actions.replies.len() as u64);
        for (conn, id, reply) in actions.replies.drain(..) {
            self.answer(conn, id, reply);
        }
        for (conn, push) in actions.pushes.drain(..) {
            self.push(conn, push);
        }
        if let Some(drain) = actions.drain.take() {
            self.begin_mark(drain);
        }
        // Nothing above adds actions; the allocations are kept.
        self.actions = actions;
    }

    fn send_to_peer(&mut self, node: NodeId, encode: impl FnOnce(&mut Vec<u8>)) {
        self.scratch.clear();
        // Who does not know yet where a newer member is reached answers it on the connection it has made.
        let conn = self.peers.conn(node).or(self.peers.incoming(node));
        match conn.and_then(|conn| self.sockets.out(conn)) {
            Some(out) => {
                encode(&mut self.scratch);
                palisade_wire::encode_peer(out, &[&self.scratch]);
                self.metrics.peer_sent.one();
            }
            None => self.metrics.peer_dropped.one(),
        }
    }

    /// States what others count, now and then: no turn pays for it.
    pub(crate) fn publish(&mut self, now: Time) {
        if now < self.published + PUBLISH_EVERY {
            return;
        }
        self.published = now;
        self.endings.sum_up(now, self.members.identity().node);
        self.warnings.turned_away(now, self.members.identity().node, self.metrics.told_to_come_again.get());
        self.stages.publish(now, &self.metrics);
        self.metrics.connections.set(self.sockets.len() as u64);
        self.metrics.plain_clients.set(self.sockets.plain_clients() as u64);
        self.metrics.in_line.set(self.reception.in_line() as u64);
        let Some(shard) = &self.shard else { return };
        let counters = shard.counters();
        self.metrics.blocks_sealed.set(counters.blocks_sealed);
        self.metrics.blocks_applied.set(counters.blocks_applied);
        self.metrics.commands_applied.set(counters.commands_applied);
        self.metrics.sessions_renewed.set(counters.renewals);
        self.metrics.reads.set(counters.reads);
        self.metrics.follower_reads.set(counters.follower_reads);
        self.metrics.stale_reads.set(counters.stale_reads);
        self.metrics.lease_reads.set(counters.lease_reads);
        self.metrics.rounds.set(counters.rounds);
        self.metrics.expiries.set(counters.expiries);
        self.metrics.leader_changes.set(counters.leader_changes);
        self.metrics.turned_away.set(counters.turned_away);
        self.metrics.stalled_ms.set(counters.stalled_ms);
        self.metrics.operator_acts.set(counters.operator_acts);
        self.metrics.hand_overs.set(counters.hand_overs);
        self.metrics.hand_overs_given_up.set(counters.hand_overs_given_up);
        let watches = shard.watch_counters();
        self.metrics.watches.set(watches.watches);
        self.metrics.watch_deliveries.set(watches.deliveries);
        self.metrics.watch_coalesced.set(watches.coalesced);
        self.metrics.watch_resyncs.set(watches.resyncs);
        let status = shard.status();
        self.metrics.term.set(status.term.0);
        self.metrics.leads.set(u64::from(status.leader == Some(status.node)));
        self.metrics.leader_known.set(u64::from(status.leader.is_some()));
        self.metrics.disk_full.set(u64::from(shard.wal().is_out_of_space()));
        self.metrics.in_repair.set(u64::from(shard.repair().is_some()));
        self.metrics.repair_first_suspect.set(shard.repair().map_or(0, |repair| repair.first_suspect.0));
        self.metrics.last_index.set(status.last.0);
        self.metrics.durable_index.set(status.durable.0);
        self.metrics.commit_index.set(status.commit.0);
        self.metrics.applied_index.set(status.applied.0);
        self.metrics.sessions.set(status.sessions);
        self.metrics.keys.set(status.keys);
        let counts = shard.machine().counts();
        self.metrics.ending_keys.set(counts.backlog);
        self.metrics.expiry_lag_ms.set(shard.expiry_lag().as_millis() as u64);
        self.metrics.values.set(counts.values);
        self.metrics.value_bytes.set(counts.value_bytes);
        let kept = shard.machine().kept_counts();
        self.metrics.notes.set(kept.notes);
        self.metrics.note_bytes.set(kept.note_bytes);
        self.metrics.jobs.set(kept.jobs);
        self.metrics.job_bytes.set(kept.job_bytes);
        self.metrics.state_bytes.set(counts.state_bytes);
        self.metrics.resources.set(counts.resources);
        self.metrics.resource_conflicts.set(counts.resource_conflicts);
        self.metrics.log_bytes.set(status.log_bytes);
        self.warnings.log_is_full(now, status.node, shard.is_log_full());
        self.metrics.snapshot_index.set(status.snapshot.0);
        self.metrics.snapshot_bytes.set(shard.snapshot().map_or(0, |id| id.bytes));
        self.metrics.states_agreed.set(counters.states_agreed);
        self.metrics.snapshots_taken.set(counters.snapshots_taken);
        self.metrics.snapshots_installed.set(counters.snapshots_installed);
        self.metrics.snapshot_chunks_sent.set(counters.snapshot_chunks_sent);
        self.metrics.backups.set(counters.backups);
    }
}

/// What may be nowhere else, and how an operator gets it out of the directory.
fn how_to_save(stop: &Stop, dir: &Path) -> String {
    let dir = dir.display().to_string().replace('\'', r"'\''");
    format!(
        "{stop}. Some member has probably been started from an old copy of its directory. Nothing was cut off here: save it \
         before anything else with `palisade backup --offline '{dir}' FILE`, of which `palisade restore` makes a new cluster"
    )
}

fn log(node: NodeId, note: &Note, core: &Core) {
    match note {
        Note::Leading { term } => tracing::info!(%node, %term, "leading"),
        Note::Serving { term, sessions } => tracing::info!(%node, %term, sessions, "serving as the leader"),
        Note::HandingOver { to } => {
            tracing::info!(%node, to = ?to.map(|node| node.0), "handing the leadership over");
        }
        Note::DiskFull => {
            let Shortage { needed, free } = core.disk.shortage();
            tracing::error!(
                %node,
                dir = %core.dir.display(),
                free_bytes = free,
                needed_bytes = needed,
                "the disk is full: what frees something still passes, the rest is refused unless others have room. Make \
                 room there, and all goes on by itself"
            );
        }
        Note::DiskHasRoom => tracing::info!(%node, "the disk has room again"),
        Note::HandOverGivenUp => tracing::warn!(%node, "nobody has taken the leadership over; leading on"),
        Note::Deposed { term } => tracing::info!(%node, %term, "no longer leading"),
        Note::Following { leader, term } => {
            tracing::info!(%node, %leader, %term, "following");
        }
        Note::SessionEnded { session, cause } => tracing::debug!(%node, %session, %cause, "a session ended"),
        Note::SnapshotTaken(id) => {
            tracing::info!(%node, last = %id.last, bytes = id.bytes, "a snapshot is durable");
        }
        Note::SnapshotInstalled(id) => {
            tracing::info!(%node, last = %id.last, bytes = id.bytes, "the leader's snapshot is installed");
        }
        Note::BackupBegun { last } => {
            tracing::info!(%node, %last, "a client takes a backup of the cluster");
        }
        Note::SnapshotGivenUp { last, why } => {
            tracing::warn!(%node, %last, why, "a snapshot came to nothing; another is taken later");
        }
        Note::SnapshotUnreadable { last, fault } => {
            tracing::error!(%node, %last, %fault, "the newest snapshot cannot be read; another is taken");
        }
        Note::Repaired { last } => {
            tracing::info!(%node, %last, "the repair is over: this replica is whole, votes and counts again");
        }
        Note::Members(members) => {
            let of =
                |m: &palisade_types::MemberRecord| format!("{}={} ({:?})", m.node, m.address, m.suffrage);
            let members: Vec<String> = members.nodes().iter().map(of).collect();
            tracing::info!(%node, members = members.join(", "), "the members are these from here on");
        }
        Note::Stalled { ms } => tracing::warn!(%node, ms, "this node was held up; sessions are credited"),
    }
}
