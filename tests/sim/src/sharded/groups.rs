//! The shards: each the only voter of its group, on a disk that answers at once.

use std::collections::BTreeSet;

use palisade_machine::Machine;
use palisade_shard::{Actions, CoreId, Input, Note, Shard, ShardConfig};
use palisade_types::{
    Block, ClusterId, ClusterIdentity, ClusterLimits, ConnId, Incarnation, LogIndex, Mutants, Name, NodeId,
    OperatorAct, Reply, RequestId, Rng, SessionId, ShardId, Time,
};
use palisade_wal::{Identity, SimDisk, WalConfig, hard_state_file, initial_hard_state, recover_shard};
use palisade_wire::{
    FRAME_BYTES_MAX, Frames, Kind as FrameKind, Member, Push, Request, ServerHello, VERSION, encode_reply,
};

use super::apps::Kind;
use super::ways::{Parcel, Peer};
use super::{FIRST_PORT, STORM_ENDS, Sharded};
use crate::check::watches::Committed;
use crate::check::{Checked, Violation};
use crate::environment::dates::Dates;

const NODE: NodeId = NodeId(1);
/// No client has this connection.
const OPERATOR: ConnId = ConnId(0);
/// So few events are kept that a watch must often list again.
const HISTORY: usize = 8;

pub(super) struct Group {
    id: ShardId,
    identity: Identity,
    disk: SimDisk,
    shard: Shard,
    mutants: Mutants,
    pub(super) stands_until: Time,
    down_until: Time,
    greeted: BTreeSet<ConnId>,
    leader: Option<NodeId>,
    inbox: Vec<Input>,
    /// A restart applies the log again.
    ended: BTreeSet<SessionId>,
    /// All that it has ever applied.
    blocks: Vec<Block>,
}

fn cursors_of(identity: &Identity) -> ClusterIdentity {
    ClusterIdentity(identity.cluster.0 as u64)
}

fn boot(id: ShardId, identity: &Identity, disk: &SimDisk, mutants: Mutants, seed: u64, now: Time) -> Shard {
    let recovered = recover_shard(disk, identity, id).expect("the disk is sound");
    let mut raft = palisade_raft::Config::new(NODE, id, vec![NODE]);
    raft.boot = now.0;
    let mut wal = WalConfig::new(identity, id, seed);
    wal.segment_bytes = 128 * 1024;
    let mut config = ShardConfig::new(NODE, raft, wal, identity.limits);
    (config.boot, config.mutants, config.watch.cluster) = (now.0, mutants, cursors_of(identity));
    (config.watch.history_events, config.watch.per_connection) = (HISTORY, 2);
    Shard::new(config, recovered, None, seed, now).expect("a valid configuration")
}

impl Group {
    pub(super) fn format(id: ShardId, shards: u32, mutants: Mutants, seed: u64, now: Time) -> Group {
        let identity = Identity {
            // The ID of a cluster covers its number of shards.
            cluster: ClusterId(shards.into()),
            cluster_name: Name::new("sim").expect("a name"),
            node: NODE,
            incarnation: Incarnation(1),
            shards,
            voters: vec![NODE],
            limits: ClusterLimits::default(),
        };
        let mut disk = SimDisk::new();
        disk.put(&hard_state_file(id), &initial_hard_state(&identity, id));
        let shard = boot(id, &identity, &disk, mutants, seed, now);
        let (stands_until, down_until, greeted, leader, inbox, ended, blocks) = Default::default();
        Group {
            id,
            identity,
            disk,
            shard,
            mutants,
            stands_until,
            down_until,
            greeted,
            leader,
            inbox,
            ended,
            blocks,
        }
    }

    pub(super) fn machine(&self) -> &Machine {
        self.shard.machine()
    }

    /// What the checks of watches know of it before its first block.
    pub(super) fn empty_log(&self) -> Committed {
        Committed::new(self.identity.limits, self.id, HISTORY)
    }

    /// A stray client is told of one shard, and so sends all keys to the first.
    fn hello(&self, is_stray: bool) -> Vec<u8> {
        let hello = ServerHello {
            version: VERSION,
            node: NODE,
            cluster: self.identity.cluster,
            shards: if is_stray { 1 } else { self.identity.shards },
            shard: self.id,
            leader: self.leader,
            members: vec![Member {
                node: NODE,
                address: format!("node:{}", u32::from(FIRST_PORT) + self.id.0),
            }],
            members_at: None,
            frame_bytes_max: FRAME_BYTES_MAX as u32,
            inflight_max: 1_000,
            election_timeout_ms: 1_000,
            term: self.shard.raft().term(),
            identity: Some(cursors_of(&self.identity)),
        };
        encoded(|bytes| hello.encode(bytes))
    }

    /// Takes turns until nothing is under way.
    fn turn(&mut self, now: Time, dates: &Dates) -> Actions {
        let mut out = Actions::default();
        self.shard.handle(now, Input::Date { ms: dates.shown_ms(0, now) }, &mut out);
        loop {
            self.inbox.drain(..).for_each(|input| self.shard.handle(now, input, &mut out));
            self.shard.finish_turn(now, &mut out);
            self.shard.apply_turn(now, &mut out);
            self.inbox
                .extend(out.drain.take().map(|drain| Input::Drained { core: CoreId::CONSENSUS, drain }));
            for op in std::mem::take(&mut out.disk) {
                let id = op.id();
                self.disk.begin(op);
                self.inbox.push(Input::Disk { id, result: self.disk.complete(id) });
            }
            if self.inbox.is_empty() {
                return out;
            }
        }
    }
}

fn encoded(encode: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode(&mut bytes);
    bytes
}

impl Sharded {
    pub(super) fn restart(&mut self, shard: ShardId, at: Time) {
        self.ways.close(self.now, |conn| conn.shard == shard);
        let group = &mut self.groups[shard.0 as usize];
        group.disk.crash(&mut Rng::new(self.rng.next_u64()));
        let at = at.max(group.down_until);
        group.shard = boot(shard, &group.identity, &group.disk, group.mutants, self.rng.next_u64(), at);
        (group.down_until, group.leader) = (at, None);
        group.greeted.clear();
        group.inbox.clear();
    }

    /// An operator ends one part of a session, as one does who dies before the others.
    pub(super) fn evict(&mut self, shard: ShardId) {
        let group = &mut self.groups[shard.0 as usize];
        let all: Vec<SessionId> = group.machine().sessions_iter().map(|view| view.session).collect();
        let Some(&session) = all.get(self.rng.below(all.len() as u64 + 1) as usize) else { return };
        let name = Name::new("sim").expect("a name");
        let request =
            Request::Operate { by: name.clone(), reason: name, act: OperatorAct::Evict { session } };
        group.inbox.push(Input::Request { conn: OPERATOR, id: RequestId(self.now.0), request });
    }

    pub(super) fn run_group(&mut self, at: usize) -> Checked {
        let now = self.now;
        if now < self.groups[at].stands_until {
            return Ok(());
        }
        while let Some((conn, peer, parcel)) = self.ways.for_shard(now, ShardId(at as u32)) {
            self.receive(at, conn, peer, parcel)?;
        }
        let group = &mut self.groups[at];
        if now < group.down_until || group.inbox.is_empty() && group.shard.next_deadline() > now {
            return Ok(());
        }
        let mut out = group.turn(now, &self.dates);
        if let Some(stop) = out.stop {
            return Err(Violation::new("R4", format!("shard {at} stops: {stop:?}")));
        }
        let (known, applied) = (group.blocks.last().map_or(LogIndex(0), Block::last), group.shard.applied());
        if applied > known {
            let new = group.shard.raft().blocks_after(known).take_while(|block| block.last() <= applied);
            group.blocks.extend(new.cloned());
            self.logs[at].replay(&group.blocks)?;
        }
        if std::mem::replace(&mut group.leader, group.shard.leader()) != group.leader {
            let news = Push::LeaderChanged { leader: group.leader, term: group.shard.raft().term() };
            out.pushes.extend(group.greeted.iter().map(|conn| (*conn, news.clone())));
        }
        // Now and then a connection breaks as soon as a watch is accepted, so that its listing never comes.
        let accepted = out.replies.iter().find(|(.., reply)| matches!(reply, Reply::Watching { .. }));
        let broken = accepted.map(|(conn, ..)| *conn).filter(|_| now < STORM_ENDS && self.rng.per_mille(100));
        out.pushes.retain(|(conn, _)| Some(*conn) != broken);
        let replies =
            out.replies.iter().map(|(conn, id, reply)| (conn, encoded(|to| encode_reply(reply, *id, to))));
        let pushes = out.pushes.iter().map(|(conn, push)| (conn, encoded(|to| push.encode(to))));
        let notices = out.notices.iter().map(|(conn, push)| (conn, encoded(|to| push.encode(to))));
        for (conn, bytes) in notices.chain(replies).chain(pushes) {
            self.trace.event(now, 1, &[conn.0]);
            self.trace.bytes(&bytes);
            self.ways.answer(now, *conn, Parcel::Bytes(bytes));
        }
        if let Some(conn) = broken.and_then(|conn| group.greeted.take(&conn)) {
            group.inbox.push(Input::ConnClosed { conn });
            self.ways.answer(now, conn, Parcel::End);
        }
        for (shard, message) in out.pins {
            if let Some(other) = self
                .groups
                .get_mut(shard.0 as usize)
                .filter(|other| now >= other.down_until.max(other.stands_until))
            {
                other.inbox.push(Input::Pins(message));
            }
        }
        for note in out.notes {
            if let Note::SessionEnded { session, cause } = note
                && self.groups[at].ended.insert(session)
            {
                self.trace.line(|| format!("session {session} {cause}"));
                self.sessions.on_ended(now, session, cause)?;
            }
        }
        Ok(())
    }

    fn receive(&mut self, at: usize, conn: ConnId, peer: Peer, parcel: Parcel) -> Checked {
        let group = &mut self.groups[at];
        match parcel {
            Parcel::Open if self.now < group.down_until => self.ways.answer(self.now, conn, Parcel::End),
            Parcel::Open => self.ways.answer(self.now, conn, Parcel::Open),
            Parcel::End => {
                group.inbox.extend(group.greeted.take(&conn).map(|conn| Input::ConnClosed { conn }))
            }
            Parcel::Bytes(bytes) => {
                let bad = |error: &dyn std::error::Error| Violation::new("L4", error.to_string());
                let mut frames = Frames::new(&bytes);
                while let Some(frame) = frames.next_frame().map_err(|error| bad(&error))? {
                    if frame.kind == FrameKind::ClientHello {
                        let is_stray = matches!(peer, Peer::App(app) if self.apps[app].kind == Kind::Stray);
                        group.greeted.insert(conn);
                        self.ways.answer(self.now, conn, Parcel::Bytes(group.hello(is_stray)));
                    } else if group.greeted.contains(&conn) {
                        let request = Request::decode(&frame).map_err(|error| bad(&error))?;
                        group.inbox.push(Input::Request { conn, id: frame.id, request });
                    }
                }
            }
        }
        Ok(())
    }
}
