//! The backup of several shards at one moment, against leaders whose every answer the test gives.

use palisade_client::{BackupPiece, Client, Consistency, ReadMark};
use palisade_types::{
    BackupPlan, ClusterId, ClusterLimits, Edge, LogIndex, Name, NodeId, Refusal, Reply, Revision, ShardId,
    SnapshotId, Term,
};
use palisade_wire::{Frames, Kind, Query, Request, ServerHello, encode_reply};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};

use crate::kit::{config, hello};

const READ: ReadMark = ReadMark { consistency: Consistency::Linearizable, revision: Revision(1) };

type Asked = (u32, Query, oneshot::Sender<Reply>);

/// Passes each read on to the test, and waits for its answer.
async fn serve(mut stream: TcpStream, hello: ServerHello, asked: mpsc::UnboundedSender<Asked>) -> Option<()> {
    let mut input = Vec::new();
    while stream.read_buf(&mut input).await.ok()? > 0 {
        let (mut frames, mut out) = (Frames::new(&input), Vec::new());
        while let Some(frame) = frames.next_frame().ok()? {
            if frame.kind == Kind::ClientHello {
                hello.encode(&mut out);
            } else if let Request::Read { query, .. } = Request::decode(&frame).ok()? {
                let (answer, answered) = oneshot::channel();
                asked.send((hello.shard.0, query, answer)).ok()?;
                encode_reply(&answered.await.ok()?, frame.id, &mut out);
            }
        }
        input.drain(..frames.consumed());
        stream.write_all(&out).await.ok()?;
    }
    None
}

/// A client of a node with two shards, and the reads that arrive there.
async fn two_shards() -> (Client, mpsc::UnboundedReceiver<Asked>) {
    let listeners = loop {
        let first = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let next = first.local_addr().expect("an address").port().wrapping_add(1);
        if let Ok(second) = TcpListener::bind(("127.0.0.1", next)).await {
            break [first, second];
        }
    };
    let addresses = listeners.each_ref().map(|it| it.local_addr().expect("an address").to_string());
    let (asked, reads) = mpsc::unbounded_channel();
    for ((listener, address), shard) in listeners.into_iter().zip(&addresses).zip(0..) {
        let (hello, asked) =
            (ServerHello { shards: 2, shard: ShardId(shard), ..hello(address) }, asked.clone());
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, hello.clone(), asked.clone()));
            }
        });
    }
    (Client::connect(config([&addresses[0]])).expect("a client"), reads)
}

/// Waits for one read of this kind in each shard.
async fn in_both(reads: &mut mpsc::UnboundedReceiver<Asked>, kind: &str) -> [oneshot::Sender<Reply>; 2] {
    let mut both = [reads.recv().await.expect("a read"), reads.recv().await.expect("a read")];
    both.sort_by_key(|(shard, ..)| *shard);
    both.map(|(_, query, answer)| {
        assert!(format!("{query:?}").starts_with(kind), "{query:?} instead of {kind}");
        answer
    })
}

fn give(answer: oneshot::Sender<Reply>, reply: Reply) {
    answer.send(reply).expect("the node waits");
}

fn ended() -> Reply {
    Reply::Refused(Refusal::BadRequest { reason: "no".into() })
}

fn held() -> Reply {
    Reply::Blocks { read: READ, blocks: Vec::new() }
}

fn planned(shard: u32, end: u64) -> Reply {
    let plan = BackupPlan {
        node: NodeId(1),
        cluster: ClusterId(5),
        name: Name::new("test").expect("a name"),
        shards: 2,
        shard: ShardId(shard),
        limits: ClusterLimits::default(),
        end: Edge { index: LogIndex(end), ..Edge::default() },
        snapshot: None,
        blocks: 0,
    };
    Reply::BackupPlanned { read: READ, plan: plan.into() }
}

#[tokio::test]
async fn plans_are_made_only_when_all_shards_hold_and_all_are_made_again_if_one_hold_has_ended() {
    let (client, mut reads) = two_shards().await;
    let (first, backups) =
        (client.shard(ShardId(0)), tokio::spawn(async move { client.backup_shards().await }));
    for (end, is_intact) in [(10, false), (20, true)] {
        in_both(&mut reads, "PlanHeldBackup").await.into_iter().for_each(|answer| give(answer, ended()));
        let [early, late] = in_both(&mut reads, "HoldWrites").await;
        give(early, held());
        // A plan that was asked for too early would arrive before the last of these.
        for _ in 0..3 {
            let answer = async {
                let (_, query, answer) = reads.recv().await.expect("a read");
                assert_eq!(query, Query::Members);
                give(answer, ended());
            };
            let _ = tokio::join!(first.members(), answer);
        }
        give(late, held());
        let [zero, one] = in_both(&mut reads, "PlanHeldBackup").await;
        give(zero, planned(0, end));
        give(one, if is_intact { planned(1, end) } else { ended() });
    }
    let backups = backups.await.unwrap().unwrap();
    assert!(backups.is_one_moment && backups.shards.iter().all(|it| it.plan().end.index == LogIndex(20)));
    // Until a shard's turn comes, its node is reminded to keep the log.
    for _ in 0..2 {
        in_both(&mut reads, "ReadBlocks").await.into_iter().for_each(|answer| give(answer, held()));
    }
}

#[tokio::test]
async fn the_node_is_reminded_while_the_caller_stores_a_piece_and_also_after_a_reminder_has_failed() {
    let (client, mut reads) = two_shards().await;
    let first = tokio::spawn(async move {
        let mut backup = client.shard(ShardId(0)).backup().await.expect("a plan");
        assert!(matches!(backup.next().await, Ok(Some(BackupPiece::Chunk(_)))));
        backup
    });
    let Reply::BackupPlanned { mut plan, .. } = planned(0, 10) else { unreachable!() };
    let (last, term) = (LogIndex(5), Term(1));
    plan.snapshot = Some(SnapshotId { last, term, chain: 0, clock_ms: 0, bytes: 1, chunks: 1, digest: 0 });
    let mut reminders = 0;
    while reminders < 3 {
        let (_, query, answer) = reads.recv().await.expect("a read");
        reminders += u32::from(first.is_finished());
        let reply = match query {
            Query::PlanBackup => Reply::BackupPlanned { read: READ, plan: plan.clone() },
            Query::ReadSnapshot { .. } => Reply::SnapshotChunk { read: READ, chunk: vec![1].into() },
            _ => ended(),
        };
        give(answer, reply);
    }
    first.await.expect("the first piece");
}
