//! Copies and backups, and the four ways in which a cluster comes back.

use core::time::Duration;

use palisade_machine::Command;
use palisade_shard::{FirstState, Restoration};
use palisade_types::reply::Consistency;
use palisade_types::shards::all_shards;
use palisade_types::{
    Block, ClusterId, ClusterIdentity, ClusterLimits, ConnId, Cursor, Epoch, Incarnation, Name, NodeId,
    Reply, RequestId, Revision, SessionId, SessionToken, ShardId,
};
use palisade_wal::{
    BackupHeader, BackupReader, BackupWriter, Identity, SimDisk, first_files, hard_state_file,
    initial_hard_state, read_snapshot,
};
use palisade_wire::{Query, Request};

use super::Disasters;
use super::client::Client;
use super::replica::{Arrival, Image, Replica, Start};
use crate::check::Violation;
use crate::environment::dates::far_off;

/// No client has this connection.
const OPERATOR: ConnId = ConnId(0);
/// So many of the first lost revisions are tried as cursors, and so many of the others.
const CURSORS: usize = 3;

/// All nodes at one instant, with their disks and memory.
#[derive(Clone)]
pub(super) struct Capture {
    groups: Vec<Vec<Image>>,
    /// For each shard, the highest revision that its logs can have.
    kept: Vec<Revision>,
    sessions: Vec<Option<(SessionId, SessionToken)>>,
    errors_ms: Vec<i64>,
    is_in_transfer: bool,
}

/// For each shard, its file and its last revision.
pub(super) type Backup = Vec<(Vec<u8>, Revision)>;

/// The highest revision that the logs of these replicas give. It is unknown if one has a leap that nobody has applied.
fn reach(group: &[Replica]) -> Revision {
    let machine = group.iter().map(|it| it.shard.machine()).max_by_key(|it| it.index()).expect("a node");
    let tail: Vec<&Block> =
        group.iter().flat_map(|it| it.shard.raft().blocks_after(machine.index())).collect();
    let is_leap = |bytes| matches!(Command::decode(bytes), Ok(Command::Leap { .. }));
    if tail.iter().any(|block| block.commands().any(is_leap)) {
        return Revision(u64::MAX);
    }
    let unapplied = tail.iter().map(|block| block.last().0 - machine.index().0).max().unwrap_or(0);
    Revision(machine.revision().0 + unapplied)
}

impl Disasters {
    pub(super) fn copy(&self) -> Capture {
        Capture {
            groups: self
                .groups
                .iter()
                .map(|group| group.iter().map(|it| it.image.clone()).collect())
                .collect(),
            kept: self.groups.iter().map(|group| reach(group)).collect(),
            sessions: self.clients.iter().map(|client| client.session).collect(),
            errors_ms: self.errors_ms.clone(),
            is_in_transfer: self.groups.iter().flatten().any(|it| it.shard.is_handing_over()),
        }
    }

    /// A backup from the nodes that serve, taken on a host with a wrong clock.
    pub(super) fn back_up(&mut self) -> Result<Option<Backup>, Violation> {
        let mut backup = Vec::new();
        for shard in 0..self.groups.len() {
            let serves = |node: &usize| self.groups[shard][*node].shard.is_serving() && self.runs(*node);
            let Some(node) = (0..self.errors_ms.len()).find(serves) else { return Ok(None) };
            let request = Request::Read { consistency: Consistency::Stale, query: Query::PlanBackup };
            let arrival = Arrival::Request(OPERATOR, RequestId(self.unique()), request);
            self.groups[shard][node].image.inbox.push(arrival);
            let reply = self.turn(shard, node)?.replies.into_iter().find(|(conn, ..)| *conn == OPERATOR);
            let Some((.., Reply::BackupPlanned { read, plan })) = reply else { return Ok(None) };
            let taken_ms = self.date_ms().saturating_add_signed(far_off(&mut self.rng));
            let (mut writer, mut file) = BackupWriter::begin(&BackupHeader::of_plan(&plan, taken_ms));
            let Replica { image, shard, .. } = &self.groups[shard][node];
            if let Some(id) = plan.snapshot {
                let add = |chunk: &[u8]| file.extend(writer.chunk(chunk));
                read_snapshot(&image.disk, &image.start.identity, plan.shard, id, add).expect("a snapshot");
            }
            let blocks = shard.raft().blocks_after(plan.start()).take_while(|it| it.last() <= plan.end.index);
            blocks.for_each(|block| file.extend(writer.block(block)));
            file.extend(writer.finish());
            backup.push((file, read.revision));
        }
        Ok(Some(backup))
    }

    /// An operator formats empty volumes.
    pub(super) fn format(&mut self, shards: u32) {
        self.begin_cluster(ClusterId(shards.into()), shards, |disk, identity, shard| {
            disk.put(&hard_state_file(shard), &initial_hard_state(identity, shard));
        });
        self.begin_clients(&vec![Revision(0); shards as usize], None);
    }

    pub(super) fn restore(&mut self, backup: &Backup, shards: u32) {
        let mut restoration = Restoration::new(Epoch(0), shards);
        for (file, _) in backup {
            let mut rest = &file[..];
            let mut pull =
                |to: &mut [u8]| Ok(std::io::Read::read(&mut rest, to).expect("memory is readable"));
            let mut reader = BackupReader::begin(&mut pull).expect("a backup");
            restoration.add(&mut reader).expect("a backup that can be restored");
        }
        let states = restoration.finish(ClusterId(shards.into())).expect("all shards").shards;
        self.begin_cluster(states[0].cluster, shards, |disk, identity, shard| {
            let FirstState { id, chunks, .. } = &states[shard.0 as usize];
            for file in first_files(identity, shard, *id, chunks, [1, 2]) {
                let mut bytes = Vec::new();
                for (offset, parts) in file.parts {
                    bytes.resize(offset as usize, 0);
                    bytes.extend(parts.concat());
                }
                disk.put(&file.name, &bytes);
            }
        });
        let kept: Vec<Revision> = (0..shards as usize).map(|shard| backup[shard % backup.len()].1).collect();
        self.begin_clients(&kept, None);
    }

    /// All volumes return to a copy, and the nodes start from them.
    pub(super) fn roll_back(&mut self, copy: &Capture) {
        self.come_back(copy, |world, image| image.reboot(world.unique(), &mut world.rng));
    }

    /// All virtual machines return to a copy. Their first turns find requests, and perhaps an order to hand over.
    pub(super) fn resume(&mut self, copy: &Capture) {
        // Some hypervisors let the monotonic clock see a pause.
        let noticed = Duration::from_millis(if self.rng.per_mille(200) { self.rng.below(5_000) } else { 0 });
        self.errors_ms.clone_from(&copy.errors_ms);
        self.come_back(copy, |_, image| image.resume(noticed));
        let hands_over = self.rng.per_mille(300);
        for shard in 0..self.groups.len() {
            let reached = reach(&self.groups[shard]);
            assert_eq!(reached, copy.kept[shard], "the replay of the inputs gives the same logs");
            for node in self.leaders(shard) {
                (0..3).for_each(|_| self.ask(shard, node));
                self.watch(shard, node);
                self.groups[shard][node].image.inbox.extend(hands_over.then_some(Arrival::HandOver));
            }
        }
        self.report.disasters.resumed_in_transfer += u64::from(hands_over || copy.is_in_transfer);
    }

    fn come_back(&mut self, copy: &Capture, revive: impl Fn(&mut Disasters, &Image) -> Replica) {
        self.groups =
            copy.groups.iter().map(|group| group.iter().map(|it| revive(self, it)).collect()).collect();
        self.begin_clients(&copy.kept, Some(self.groups[0][0].image.start.cluster));
        self.clients.iter_mut().zip(&copy.sessions).for_each(|(client, session)| client.session = *session);
    }

    fn begin_cluster(&mut self, id: ClusterId, shards: u32, fill: impl Fn(&mut SimDisk, &Identity, ShardId)) {
        let voters: Vec<NodeId> = (1..=self.errors_ms.len() as u32).map(NodeId).collect();
        let cluster = ClusterIdentity(self.unique());
        let mut start = |shard, node: NodeId| {
            let identity = Identity {
                cluster: id,
                cluster_name: Name::new("sim").expect("a name"),
                node,
                incarnation: Incarnation(node.0.into()),
                shards,
                voters: voters.clone(),
                limits: ClusterLimits::default(),
            };
            let mut disk = SimDisk::new();
            fill(&mut disk, &identity, shard);
            Replica::start(Start { identity, shard, cluster, disk, mutants: self.mutants }, self.unique())
        };
        let groups = all_shards(shards).map(|shard| voters.iter().map(|node| start(shard, *node)).collect());
        self.groups = groups.collect();
    }

    /// `returned` is the cluster that has come back, if it is not a new one. Only its cursors can be mistaken.
    fn begin_clients(&mut self, kept: &[Revision], returned: Option<ClusterIdentity>) {
        self.numbers.on_recovery(kept.len() as u32);
        self.clients.clear();
        for (shard, &kept) in (0..).map(ShardId).zip(kept) {
            let mut lost = self.numbers.shown_after(shard, kept);
            while lost.len() > 2 * CURSORS {
                lost.remove(self.rng.between(CURSORS as u64, lost.len() as u64 - 1) as usize);
            }
            // The nearest is tried first or last, so before or after the leap.
            if self.rng.per_mille(500) {
                lost.reverse();
            }
            let lost = lost.into_iter().filter_map(|revision| Some(Cursor::new(returned?, shard, revision)));
            let conn = ConnId(self.unique());
            self.clients.push(Client::new(conn, kept, lost.collect()));
        }
    }
}
