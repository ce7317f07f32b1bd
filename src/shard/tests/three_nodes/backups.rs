//! A backup of a running cluster, piece by piece: it holds what was acknowledged before it began, goes on
//! at any node that has the same, and is told where one has not.

use super::snapshots::{small, work};
use super::*;
use palisade_shard::{FirstState, first_state};
use palisade_types::{BackupPlan, Block, Epoch, Mutant, Mutants};
use palisade_wal::{BackupHeader, BackupReader, BackupWriter};

fn ask_for(consistency: Consistency, query: Query) -> Request {
    Request::Read { consistency, query }
}

fn plan(c: &mut Cluster, at: usize, consistency: Consistency) -> BackupPlan {
    match c.ask(at, ask_for(consistency, Query::PlanBackup)) {
        Reply::BackupPlanned { read, plan } => {
            assert_eq!(read.consistency, consistency);
            *plan
        }
        other => panic!("{other:?}"),
    }
}

/// The file that a plan stands for, each piece of it from another node. Or what a node refused.
fn fetch(c: &mut Cluster, plan: &BackupPlan) -> Result<Vec<u8>, Refusal> {
    let mut pieces = 0;
    let mut ask = |consistency, query| {
        pieces += 1;
        match c.ask(pieces % 3, ask_for(consistency, query)) {
            Reply::Refused(refusal) => Err(refusal),
            reply => Ok(reply),
        }
    };
    let (mut writer, mut file) = BackupWriter::begin(&BackupHeader::of_plan(plan, 0));
    for chunk in 0..plan.snapshot.map_or(0, |id| id.chunks) {
        let id = plan.snapshot.expect("it has chunks");
        match ask(Consistency::Stale, Query::ReadSnapshot { id, chunk })? {
            Reply::SnapshotChunk { chunk, .. } => file.extend(writer.chunk(&chunk)),
            other => panic!("{other:?}"),
        }
    }
    let mut after = plan.start();
    while after < plan.end.index {
        let query = Query::ReadBlocks { after, upto: plan.end.index };
        let Reply::Blocks { blocks, .. } = ask(Consistency::Linearizable, query)? else {
            panic!("no blocks")
        };
        assert!(!blocks.is_empty(), "nothing behind {after}");
        for bytes in blocks {
            let block = Block::decode(bytes).expect("a block");
            file.extend(writer.block(&block));
            after = block.last();
        }
    }
    file.extend(writer.finish());
    Ok(file)
}

fn restored(file: &[u8]) -> Result<FirstState, String> {
    let mut rest = file;
    let mut pull = |to: &mut [u8]| {
        let n = to.len().min(rest.len());
        to[..n].copy_from_slice(&rest[..n]);
        rest = &rest[n..];
        Ok(n)
    };
    let mut reader = BackupReader::begin(&mut pull).map_err(|e| e.to_string())?;
    first_state(&mut reader, Epoch(0), ClusterId(9)).map_err(|e| e.to_string())
}

/// Acquires and releases, takes a backup at each node in turn, and says what is wrong with it.
fn complaint(mutants: Mutants) -> Option<String> {
    let mut c = Cluster::new(|config| {
        small(config);
        config.mutants = mutants;
    });
    let session = c.open();
    let mut ticket = 1;
    for at in [0, 1, 2, 0, 1, 2] {
        work(&mut c, session, ticket..ticket + 25);
        ticket += 25;
        let told = ticket - 1;
        let plan = plan(&mut c, at, Consistency::Linearizable);
        // What comes later is not in it, whoever is asked for the rest.
        work(&mut c, session, ticket..ticket + 2);
        ticket += 2;
        let file = match fetch(&mut c, &plan) {
            Ok(file) => file,
            Err(refusal) => return Some(refusal.to_string()),
        };
        match restored(&file) {
            Ok(first) if first.restored.floor == Epoch(told) => {}
            Ok(first) => {
                return Some(format!("{} is its highest epoch, {told} was told", first.restored.floor));
            }
            Err(error) => return Some(error),
        }
    }
    let taken = c.nodes.iter().filter(|n| n.shard.counters().snapshots_taken > 0).count();
    assert_eq!(taken, 3, "there were snapshots to begin with");
    None
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn what_was_acknowledged_before_is_in_it_whoever_is_asked_for_which_piece() {
    assert_eq!(complaint(Mutants::NONE), None);
    let killed =
        complaint(Mutants::only(Mutant::BackupLacksLog)).expect("what came behind the snapshot is missed");
    assert!(killed.contains("highest epoch"), "{killed}");
}

#[test]
fn what_is_not_committed_is_in_no_backup() {
    let end_of = |mutants| {
        let mut c = Cluster::new(|config| config.mutants = mutants);
        let session = c.open();
        let leader = c.leader().expect("a leader");
        c.isolate(leader);
        let applied = c.nodes[leader].shard.applied();
        c.send(leader, acquire(session, 1));
        assert!(c.nodes[leader].shard.raft().status().last > applied, "it is in the log");
        let id = c.send(leader, ask_for(Consistency::Stale, Query::PlanBackup));
        let Some(Reply::BackupPlanned { plan, .. }) = c.take(leader, id) else { panic!("no plan") };
        let query = Query::ReadBlocks { after: applied, upto: LogIndex(u64::MAX) };
        let id = c.send(leader, ask_for(Consistency::Stale, query));
        let Some(Reply::Blocks { blocks, .. }) = c.take(leader, id) else { panic!("no answer") };
        plan.end.index == applied && blocks.is_empty()
    };
    assert!(end_of(Mutants::NONE));
    assert!(!end_of(Mutants::only(Mutant::BackupHoldsUncommitted)));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_snapshot_that_is_gone_is_refused_and_never_replaced_by_another() {
    let answers = |mutants| {
        let mut c = Cluster::new(|config| {
            small(config);
            config.mutants = mutants;
        });
        let session = c.open();
        work(&mut c, session, 1..60);
        let at = c.leader().expect("a leader");
        let old = plan(&mut c, at, Consistency::Linearizable);
        // Nobody asks for so long that the backup is taken for given up.
        c.pass(Duration::from_secs(6));
        work(&mut c, session, 60..200);
        let id = old.snapshot.expect("there is a snapshot");
        assert_ne!(c.nodes[at].shard.snapshot(), Some(id));
        let chunk = c.ask(at, ask_for(Consistency::Stale, Query::ReadSnapshot { id, chunk: 0 }));
        let blocks = Query::ReadBlocks { after: id.last, upto: old.end.index };
        let blocks = c.ask(at, ask_for(Consistency::Linearizable, blocks));
        let is_gone = |reply| matches!(reply, Reply::Refused(Refusal::Compacted { .. }));
        (is_gone(chunk), is_gone(blocks))
    };
    assert_eq!(answers(Mutants::NONE), (true, true));
    assert_eq!(answers(Mutants::only(Mutant::BackupMixesSnapshots)), (false, true));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn no_snapshot_replaces_one_that_a_backup_is_made_of() {
    let mut c = Cluster::new(small);
    let session = c.open_for(300_000);
    work(&mut c, session, 1..60);
    let at = c.follower();
    let plan = plan(&mut c, at, Consistency::Linearizable);
    let taken = c.nodes[at].shard.snapshot();
    assert_eq!(taken, plan.snapshot);
    for round in 1..10 {
        work(&mut c, session, round * 60..(round + 1) * 60);
        let query = Query::ReadBlocks { after: plan.start(), upto: plan.end.index };
        let reply = c.ask(at, ask_for(Consistency::Linearizable, query));
        assert!(matches!(reply, Reply::Blocks { .. }), "{reply:?}");
    }
    assert_eq!(c.nodes[at].shard.snapshot(), taken);
    c.pass(Duration::from_secs(6));
    work(&mut c, session, 600..640);
    c.pass(Duration::from_millis(300));
    assert_ne!(c.nodes[at].shard.snapshot(), taken, "who asks no more holds up nothing");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_backup_outlasts_a_snapshot_that_was_being_written_when_it_was_planned() {
    // With the first snapshot of all, and with a later one.
    for (earlier, at) in [(1, 0), (1, 1), (1, 2), (60, 0), (60, 1), (60, 2)] {
        let mut c = Cluster::new(small);
        let session = c.open_for(300_000);
        work(&mut c, session, 1..earlier);
        c.pass(Duration::from_millis(300));
        c.put_off = Some(Vec::new());
        work(&mut c, session, earlier..120);
        let plans = [at, (at + 1) % 3, (at + 2) % 3].map(|at| plan(&mut c, at, Consistency::Linearizable));
        for (at, op) in c.put_off.take().expect("a list") {
            let id = op.id();
            c.nodes[at].disk.begin(op);
            let result = c.nodes[at].disk.complete(id);
            c.turn(at, Some(Input::Disk { id, result }));
        }
        c.pass_until(|c| c.nodes.iter().all(|node| node.shard.raft().base().index > plans[0].start()));
        let file = fetch(&mut c, &plans[0]).expect("all pieces");
        assert!(restored(&file).is_ok());

        c.pass(Duration::from_secs(6));
        let query = Query::ReadBlocks { after: plans[0].start(), upto: plans[0].end.index };
        let reply = c.ask(at, ask_for(Consistency::Linearizable, query));
        assert!(
            matches!(reply, Reply::Refused(Refusal::Compacted { .. })),
            "the blocks are freed: {reply:?}"
        );
    }
}
