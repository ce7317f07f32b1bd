//! Leaders that lack what is committed: there are none, unless a disk has lost what it acknowledged and nobody was told.
//! Here the test plays such a leader, and a node that was started again is the last one that holds the rest.

use bytes::Bytes;
use palisade_raft::{Append, Config, Message, Snapshot};
use palisade_types::{Block, Edge, LogIndex, Mutant, Mutants, NodeId, ShardId, SnapshotId, Term};

use crate::cluster::{Cluster, Packet, log_of_terms};

/// Node 1 of three has these terms in its log, knows that the first `committed` commands are committed, and was started
/// again.
fn started(terms: &[u64], committed: u64, adjust: impl Fn(&mut Config)) -> Cluster {
    let mut cluster = Cluster::with_logs(&[terms, &[], &[]], 1, adjust);
    cluster.judge.trusting = true;
    cluster.node(1).disk.hard_state.commit = LogIndex(committed);
    cluster.restart(1);
    cluster
}

/// What comes from node 3, which leads in this term. Whether node 1 ends, as it must if its log is as it was.
fn ends(cluster: &mut Cluster, message: Message) -> bool {
    ends_by(cluster, Packet { from: NodeId(3), to: NodeId(1), message })
}

/// Whether the receiver of this ends, with the log that it had.
fn ends_by(cluster: &mut Cluster, Packet { from, to, message }: Packet) -> bool {
    let (now, before) = (cluster.now, cluster.node(to.0).memory());
    let node = cluster.node(to.0);
    node.raft.step(now, from, message);
    node.raft.check();
    let ends = node.raft.contradiction().is_some();
    if ends {
        let told = node.raft.contradiction().map(|c| c.leader);
        cluster.settle_follower(to.0);
        assert_eq!((told, cluster.node(to.0).memory()), (Some(from), before), "it holds all that it held");
    }
    ends
}

fn append(term: u64, log: &[Block], prev: usize) -> Message {
    let edge = prev.checked_sub(1).map_or(Edge::default(), |at| log[at].edge());
    Message::Append(Append {
        term: Term(term),
        prev_term: edge.term,
        prev_index: edge.index,
        commit: LogIndex(0),
        leader_commit: LogIndex(0),
        promise: std::time::Duration::ZERO,
        round: 0,
        blocks: log[prev..].to_vec(),
    })
}

fn snapshot(term: u64, of: Edge) -> Message {
    let Edge { index: last, term: of_term, chain, clock_ms } = of;
    let id = SnapshotId { last, term: of_term, chain, clock_ms, bytes: 1, chunks: 2, digest: 1 };
    Message::Snapshot(Snapshot { term: Term(term), round: 0, id, chunk: 0, data: Bytes::from_static(b"x") })
}

#[test]
fn what_was_known_to_be_committed_before_a_start_is_not_cut_off_after_it() {
    let cuts_below = |committed, mutants| {
        let mut cluster = started(&[1, 1, 1, 1], committed, |config| config.mutants = mutants);
        // The leader's log parts behind the second command.
        !ends(&mut cluster, append(2, &log_of_terms(&[1, 1, 2]), 2))
    };
    for committed in 0..=4 {
        assert_eq!(cuts_below(committed, Mutants::NONE), committed <= 2, "{committed} are committed");
        assert!(
            cuts_below(committed, Mutants::only(Mutant::CutBelowCommit)),
            "the bug is there when switched on"
        );
    }
}

#[test]
fn a_leader_whose_previous_block_is_another_one_than_was_committed_here_is_not_followed() {
    let lacks = log_of_terms(&[1, 2, 2, 2]);
    assert!(ends(&mut started(&[1, 1, 1, 1], 3, |_| ()), append(3, &lacks, 3)));
    assert!(
        !ends(&mut started(&[1, 1, 1, 1], 2, |_| ()), append(3, &lacks, 3)),
        "that is looked for farther back"
    );
    // It goes back until it comes to what is committed.
    assert!(ends(&mut started(&[1, 1, 1, 1], 2, |_| ()), append(3, &lacks, 1)));
}

#[test]
fn a_snapshot_that_cannot_hold_what_was_committed_here_is_not_taken() {
    let edge = |terms: &[u64]| log_of_terms(terms).last().expect("a block").edge();
    let refused = |committed, of: Edge| ends(&mut started(&[1, 3, 3, 3], committed, |_| ()), snapshot(4, of));
    // Another block was committed in this place, or nothing can follow here that is of an earlier term.
    assert!(refused(3, edge(&[1, 2, 2])) && refused(3, edge(&[1, 2, 2, 2, 2, 2])));
    assert!(!refused(1, edge(&[1, 2, 2, 2, 2, 2])), "what is known of the first is in both");
    assert!(!refused(3, edge(&[1, 3, 3, 3, 4, 4])));
}

#[test]
fn a_term_with_two_leaders_ends_whoever_meets_both() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1, &[1, 2, 3]);
    let term = cluster.status(1).term.0;
    assert!(ends(&mut cluster, append(term, &log_of_terms(&[term]), 0)));
}

/// Each of two histories of term 2 has blocks where the other has, and the last thing that was written is not written
/// again for whoever comes late.
#[test]
fn a_log_of_the_same_term_and_length_is_not_taken_for_the_leaders() {
    let mut cluster = Cluster::with_logs(&[&[1], &[1], &[1, 2, 2]], 1, |_| ());
    cluster.judge.trusting = true;
    cluster.elect(1, &[1, 2]);
    cluster.propose(1, "a").expect("it leads");
    cluster.settle(&[1, 2]);
    assert_eq!((cluster.status(1).term, cluster.status(1).last), (Term(2), LogIndex(3)));
    // Node 3 is there for one heartbeat; what it is sent upon its answer is lost with the connection.
    cluster.now = cluster.now + Config::new(NodeId(1), ShardId(0), Vec::new()).heartbeat;
    cluster.tick(1);
    for (from, to) in [(1, 3), (3, 1)] {
        cluster.settle_follower(from);
        cluster.take_packets(Some(from), Some(to)).into_iter().for_each(|packet| cluster.deliver(packet));
    }
    cluster.settle(&[1, 2]);
    cluster.restart(3);
    let now = cluster.now;
    cluster.node(1).raft.on_linked(now, NodeId(3));
    cluster.settle_follower(1);
    let shown = cluster.take_packets(Some(1), Some(3));
    assert!(shown.into_iter().any(|packet| ends_by(&mut cluster, packet)));
}
