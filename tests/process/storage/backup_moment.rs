//! The backup of a node whose two shards never hold their writes at the same time.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Sender, channel};

use palisade_client::{ClusterReport, Consistency, ReadMark};
use palisade_types::{
    BackupPlan, Charter, ClusterId, ClusterLimits, Edge, Name, NodeId, Refusal, Reply, Revision, ShardId,
    Term,
};
use palisade_wire::{Frames, Kind, Member, Query, Request, ServerHello, VERSION_MAX, encode_reply};

use crate::support::shell::has;
use crate::support::{finish, free_ports, palisade};

const READ: ReadMark = ReadMark { consistency: Consistency::Linearizable, revision: Revision(1) };

fn hello(shard: ShardId, address: String) -> ServerHello {
    ServerHello {
        version: VERSION_MAX,
        node: NodeId(1),
        cluster: ClusterId(5),
        shards: 2,
        shard,
        leader: Some(NodeId(1)),
        members: vec![Member { node: NodeId(1), address }],
        members_at: None,
        frame_bytes_max: 1 << 20,
        inflight_max: 64,
        election_timeout_ms: 1_000,
        term: Term(0),
        identity: None,
    }
}

fn planned(shard: ShardId) -> Reply {
    let plan = BackupPlan {
        node: NodeId(1),
        cluster: ClusterId(5),
        name: Name::new("test").expect("a name"),
        shards: 2,
        shard,
        limits: ClusterLimits::default(),
        end: Edge::default(),
        snapshot: None,
        blocks: 0,
    };
    Reply::BackupPlanned { read: READ, plan: plan.into() }
}

fn members() -> Reply {
    let (name, limits) = (Name::new("test").expect("a name"), ClusterLimits::default());
    let charter = Charter { cluster: ClusterId(5), name, shards: 2, limits, founders: Vec::new() };
    let report = ClusterReport { charter, highest: NodeId(1), leader: None, members: Vec::new() };
    Reply::Members { read: READ, report: report.into() }
}

/// Plans a backup only without a hold, and reports each hold that it is asked for.
fn serve(mut stream: TcpStream, hello: &ServerHello, holds: &Sender<u64>) -> Option<()> {
    let (mut input, mut chunk) = (Vec::new(), [0; 4_096]);
    loop {
        let length = stream.read(&mut chunk).ok().filter(|length| *length > 0)?;
        input.extend(&chunk[..length]);
        let (mut frames, mut out) = (Frames::new(&input), Vec::new());
        while let Some(frame) = frames.next_frame().ok()? {
            if frame.kind == Kind::ClientHello {
                hello.encode(&mut out);
            } else if let Request::Read { query, .. } = Request::decode(&frame).ok()? {
                if let Query::HoldWrites { hold, .. } = query {
                    holds.send(hold).ok()?;
                }
                let reply = match query {
                    Query::Members => members(),
                    Query::PlanBackup => planned(hello.shard),
                    _ => Reply::Refused(Refusal::BadRequest { reason: "no".into() }),
                };
                encode_reply(&reply, frame.id, &mut out);
            }
        }
        input.drain(..frames.consumed());
        stream.write_all(&out).ok()?;
    }
}

#[test]
fn shards_of_different_moments_are_retried_and_then_give_no_backup() {
    let (port, (asked, holds)) = (free_ports(), channel());
    for shard in 0..2 {
        let address = format!("127.0.0.1:{}", port + shard);
        let listener = TcpListener::bind(&address).unwrap();
        let (hello, asked) = (hello(ShardId(shard.into()), address), asked.clone());
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (hello, asked) = (hello.clone(), asked.clone());
                std::thread::spawn(move || serve(stream, &hello, &asked));
            }
        });
    }
    let dir = tempfile::tempdir().unwrap();
    let earlier = dir.path().join("shard-0.backup");
    std::fs::write(&earlier, "earlier").unwrap();
    let endpoints = format!("--endpoints=127.0.0.1:{port}");
    let end = finish(palisade().args([&endpoints, "backup", "--force"]).arg(dir.path()));
    has(&end.stderr, "cannot back up all shards at the same moment");
    assert_eq!((end.code, std::fs::read_to_string(earlier).unwrap().as_str()), (Some(69), "earlier"));
    assert_eq!(holds.try_iter().collect::<BTreeSet<_>>().len(), 50);
}
