//! Replicas that may have lost what they acknowledged: their word does not count until a leader has made
//! them whole, and tails in doubt that nobody holds are forgotten.

use palisade_raft::{Config, InDoubt, Message, ProgressState, Role};
use palisade_types::{LogIndex, Mutant, Mutants, NodeId, Term, Time};

use crate::cluster::{Cluster, Packet, log_of_terms};
use crate::members::{add_learner, vote};

const ALL: InDoubt = InDoubt::Everything;

fn tail(term: u64, index: u64) -> InDoubt {
    InDoubt::Tail { term: Term(term), index: LogIndex(index) }
}

/// Three nodes of which the first leads and has committed a few commands.
fn three(adjust: impl Fn(&mut Config)) -> Cluster {
    let mut cluster = Cluster::with_logs(&[&[], &[], &[]], 1, adjust);
    cluster.elect(1, &[1, 2, 3]);
    for text in ["a", "b", "c"] {
        cluster.propose(1, text).expect("it leads");
        cluster.settle(&[1, 2, 3]);
    }
    cluster
}

/// Lets a round of heartbeats pass.
fn beat(cluster: &mut Cluster, among: &[u32]) {
    cluster.run(among, 120);
}

#[test]
fn a_damaged_follower_is_made_whole_by_the_leader_it_had_and_counts_again() {
    let mut cluster = three(|_| ());
    cluster.damage(2, 0, ALL);
    cluster.run(&[1, 2, 3], 400);
    assert_eq!(cluster.status(2).in_doubt, None);
    assert!(cluster.trace.contains(&"  2 is whole".to_string()));
    assert_eq!(cluster.node(2).memory(), cluster.node(1).memory());
    assert!(cluster.status(1).peers.iter().all(|v| !v.in_repair && v.state == ProgressState::Replicate));
    cluster.propose(1, "d").unwrap();
    cluster.settle(&[1, 2]);
    assert_eq!(cluster.status(1).commit, LogIndex(5), "leader and healed follower are a quorum");
    cluster.run(&[2, 3], 10_000);
    assert_eq!(cluster.leaders().iter().filter(|l| **l != 1).count(), 1);
}

#[test]
fn a_node_in_repair_neither_votes_nor_stands() {
    let mut cluster = three(|_| ());
    cluster.damage(2, 0, ALL);
    cluster.run(&[2, 3], 20_000);
    assert!(!cluster.leaders().iter().any(|l| [2, 3].contains(l)), "{:?}", cluster.leaders());
    assert_eq!((cluster.status(2).role, cluster.status(2).in_doubt), (Role::Follower, Some(ALL)));
    // With a third that is healthy one is elected, and heals it.
    cluster.run(&[1, 2, 3], 10_000);
    assert_eq!(cluster.status(2).in_doubt, None);
}

#[test]
fn what_a_node_in_repair_acknowledges_counts_for_no_commit_round_or_hand_over() {
    let mut cluster = three(|_| ());
    cluster.damage(2, 0, ALL);
    // As much as heals it is on the way, but its disk is busy.
    beat(&mut cluster, &[1, 3]);
    cluster.propose(1, "d").unwrap();
    for _ in 0..8 {
        beat_while_the_disk_of_2_is_busy(&mut cluster);
    }
    assert_eq!(cluster.status(1).commit, LogIndex(4));
    let view = cluster.status(1).peers.into_iter().find(|v| v.node == NodeId(2)).unwrap();
    assert!(view.in_repair && view.match_index < LogIndex(5), "{view:?}");
    let round = cluster.round(1).unwrap();
    for _ in 0..4 {
        beat_while_the_disk_of_2_is_busy(&mut cluster);
    }
    assert!(cluster.status(2).in_doubt.is_some());
    assert!(cluster.node(1).confirmed.is_none_or(|c| c < round.id));
    cluster.settle(&[1, 2]);
    assert_eq!(cluster.status(2).in_doubt, None, "its disk has it now");
}

/// All but what nodes 1 and 2 say to each other is lost.
fn beat_while_the_disk_of_2_is_busy(cluster: &mut Cluster) {
    let ids = [1, 2];
    for id in ids {
        cluster.ready(id);
    }
    cluster.persist(1, usize::MAX);
    for packet in cluster.take_packets(None, None) {
        if ids.contains(&packet.to.0) && ids.contains(&packet.from.0) {
            if let Message::Mended(_) = packet.message {
                panic!("what is not on its disk makes no node whole");
            }
            cluster.deliver(packet);
        }
    }
    cluster.now = Time(cluster.now.0 + 110_000_000);
    cluster.tick(1);
}

/// Acknowledged to a leader and lost again before it was committed: the repair goes to the leader's end,
/// not only to what is committed.
#[test]
fn a_repair_goes_to_the_end_of_the_leaders_log() {
    let mut cluster = three(|_| ());
    cluster.propose(1, "d").unwrap();
    cluster.ready(1);
    cluster.persist(1, usize::MAX);
    for packet in cluster.take_packets(Some(1), Some(2)) {
        cluster.deliver(packet);
    }
    cluster.settle_follower(2);
    // The acknowledgement is lost, the disk as well.
    cluster.wire.clear();
    cluster.damage(2, 0, ALL);
    cluster.settle_follower(2);
    cluster.run(&[1, 2], 300);
    assert_eq!(cluster.status(2).in_doubt, None);
    assert_eq!(cluster.status(2).durable, LogIndex(5));
}

#[test]
fn what_was_said_to_an_earlier_start_ends_no_repair() {
    let mut cluster = three(|_| ());
    cluster.damage(2, 0, ALL);
    let mut words = Vec::new();
    for _ in 0..40 {
        cluster.ready(1);
        cluster.ready(2);
        cluster.persist(1, usize::MAX);
        cluster.persist(2, usize::MAX);
        for packet in cluster.take_packets(None, None) {
            match packet.message {
                Message::Mended(_) => words.push(packet),
                _ if packet.to.0 != 3 => cluster.deliver(packet),
                _ => {}
            }
        }
        cluster.now = Time(cluster.now.0 + 50_000_000);
        cluster.tick(1);
    }
    assert!(!words.is_empty());
    cluster.damage(2, 0, ALL);
    words.into_iter().for_each(|word| cluster.deliver(word));
    assert_eq!(cluster.status(2).in_doubt, Some(ALL));
}

#[test]
fn a_tail_in_doubt_votes_only_for_who_may_hold_it() {
    let logs: [&[u64]; 3] = [&[1, 1, 1], &[1, 1], &[1, 1]];
    let mut cluster = Cluster::with_logs(&logs, 1, |_| ());
    cluster.damage(2, 2, tail(1, 3));
    // The third cannot lead without it, for the first may have counted on it.
    cluster.run(&[2, 3], 10_000);
    assert_eq!(cluster.leaders(), [] as [u32; 0]);
    assert_eq!(cluster.status(2).in_doubt, Some(tail(1, 3)));
    cluster.run(&[1, 2, 3], 10_000);
    assert_eq!(cluster.leaders(), [1]);
    assert_eq!(cluster.status(2).in_doubt, None);
    assert_eq!(cluster.node(2).memory()[..3], log_of_terms(&[1, 1, 1]));
}

#[test]
fn a_cluster_whose_nodes_all_have_a_tail_in_doubt_heals_by_itself() {
    let logs: [&[u64]; 3] = [&[1, 1], &[1, 1], &[1, 1]];
    let mut cluster = Cluster::with_logs(&logs, 1, |_| ());
    for id in [1, 2, 3] {
        cluster.damage(id, 2, tail(1, 3));
    }
    // Two of them do not know what the third holds.
    cluster.run(&[1, 2], 10_000);
    assert_eq!(cluster.leaders(), [] as [u32; 0]);
    cluster.run(&[1, 2, 3], 10_000);
    assert_eq!(cluster.leaders().len(), 1);
    assert!(cluster.ids().iter().all(|id| cluster.status(*id).in_doubt.is_none()));
}

/// A committed block that one node has lost: with each of these bugs it is lost for all, or nobody leads.
fn loses(mutant: Mutant, scenario: impl Fn(&mut Cluster) + std::panic::UnwindSafe) -> bool {
    let run = move || {
        let mut cluster = three(|config| config.mutants = Mutants::only(mutant));
        scenario(&mut cluster);
    };
    std::panic::catch_unwind(run).is_err()
}

#[test]
fn mutants_of_repair_are_found() {
    // The third has not heard of the last block, which the other two have committed.
    let lost = |in_doubt: InDoubt| {
        move |cluster: &mut Cluster| {
            cluster.propose(1, "d").unwrap();
            cluster.settle(&[1, 2]);
            assert_eq!(cluster.status(1).commit, LogIndex(5));
            let keep = if in_doubt == ALL { 0 } else { 4 };
            cluster.damage(2, keep, in_doubt);
            cluster.run(&[2, 3], 10_000);
        }
    };
    assert!(
        !loses(Mutant::ResumeSkipsRevision, lost(ALL))
            && !loses(Mutant::ResumeSkipsRevision, lost(tail(1, 5)))
    );
    assert!(loses(Mutant::VoteInRepair, lost(ALL)));
    assert!(loses(Mutant::StandWithLostTail, lost(tail(1, 5))));
    assert!(loses(Mutant::OneWitnessClearsTail, lost(tail(1, 5))));
    let stuck = |cluster: &mut Cluster| {
        cluster.damage(2, 0, ALL);
        cluster.run(&[1, 2, 3], 2_000);
        assert_eq!(cluster.node(2).memory(), cluster.node(1).memory());
    };
    assert!(!loses(Mutant::ResumeSkipsRevision, stuck) && loses(Mutant::AckCountsInRepair, stuck));
    let early = |cluster: &mut Cluster| {
        cluster.propose(1, "d").unwrap();
        cluster.settle(&[1, 2]);
        cluster.damage(2, 0, ALL);
        // One heartbeat, and the leader is gone.
        cluster.now = Time(cluster.now.0 + 110_000_000);
        cluster.tick(1);
        cluster.ready(1);
        for packet in cluster.take_packets(Some(1), Some(2)) {
            cluster.deliver(packet);
        }
        cluster.run(&[2, 3], 10_000);
    };
    assert!(!loses(Mutant::ResumeSkipsRevision, early) && loses(Mutant::RepairEndsAtContact, early));
}

#[test]
fn a_voter_that_is_left_alone_ends_its_doubt_by_itself() {
    for learner in [false, true] {
        let mut cluster = three(|_| ());
        if learner {
            cluster.join(4);
            add_learner(&mut cluster, 1, 4);
        }
        let all = cluster.ids();
        for gone in [2, 3] {
            cluster.run(&all, 300);
            vote(&mut cluster, 1, None, Some(gone)).expect("it leads");
        }
        cluster.run(&all, 300);
        let (term, last) = (cluster.status(1).term, cluster.status(1).last);
        cluster.damage(1, last.0, tail(term.0, last.0 + 1));
        let others: &[u32] = if learner { &[1, 4] } else { &[1] };
        cluster.run(others, 20_000);
        assert_eq!((cluster.status(1).in_doubt, cluster.status(1).role), (None, Role::Leader), "{learner}");
    }
}

#[test]
fn a_lone_voter_with_learners_returns_after_a_torn_write() {
    for promotes in [false, true] {
        let mut cluster = Cluster::new(1);
        cluster.elect(1, &[1]);
        for learner in [2, 3] {
            cluster.join(learner);
            add_learner(&mut cluster, 1, learner);
            cluster.run(&cluster.ids(), 300);
        }
        let kept = cluster.status(1).last;
        let mut torn = cluster.propose(1, "torn").expect("it leads");
        if promotes {
            torn = vote(&mut cluster, 1, Some(2), None).expect("it leads");
        }
        cluster.ready(1);
        cluster.take_packets(Some(1), None).into_iter().take(2).for_each(|packet| cluster.deliver(packet));
        cluster.settle(&[2, 3]);
        cluster.damage(1, kept.0, tail(torn.term().0, torn.last().0));
        cluster.run(&[1, 2, 3], 20_000);
        assert_eq!((cluster.status(1).in_doubt, cluster.leaders()), (None, vec![1]), "{promotes}");
    }
}

/// The third is dead, and what the second may have lost the first has, and no more than that.
#[test]
fn a_tail_in_doubt_votes_for_who_has_exactly_that() {
    let logs: [&[u64]; 3] = [&[1, 1, 1], &[1, 1, 1], &[1, 1]];
    let mut cluster = Cluster::with_logs(&logs, 1, |_| ());
    cluster.damage(2, 2, tail(1, 3));
    cluster.run(&[1, 2], 30_000);
    assert_eq!(cluster.leaders(), [1]);
}

/// The power fails for all. One holds the last command, one may have lost it, the third never had it.
#[test]
fn who_holds_exactly_the_tail_in_doubt_says_so_and_is_waited_for() {
    let mut cluster = three(|_| ());
    cluster.propose(1, "acknowledged").unwrap();
    cluster.settle(&[1, 2]);
    let (term, last) = (cluster.status(1).term, cluster.status(1).last);
    assert_eq!(cluster.status(1).commit, last);
    cluster.wire.clear();
    [1, 3].into_iter().for_each(|id| cluster.restart(id));
    let lost = tail(term.0, last.0);
    cluster.damage(2, last.0 - 1, lost);
    // Long enough for questions and answers, too short for an election.
    cluster.run(&[1, 2, 3], 100);
    assert_eq!((cluster.leaders().len(), cluster.status(2).in_doubt), (0, Some(lost)));
    cluster.run(&[2, 3], 30_000);
    assert_eq!(cluster.leaders(), [] as [u32; 0], "the one that holds it is away");
    cluster.run(&[1, 2, 3], 30_000);
    assert_eq!(cluster.leaders(), [1]);
}

#[test]
fn a_replica_that_starts_again_in_the_midst_of_its_repair_is_made_whole() {
    let mut cluster = three(|_| ());
    cluster.damage(2, 0, ALL);
    // The leader brings it up to date, and its word that this is so gets lost.
    for _ in 0..10 {
        cluster.now = Time(cluster.now.0 + 50_000_000);
        cluster.tick(1);
        [1, 2].into_iter().for_each(|id| cluster.settle_follower(id));
        for packet in cluster.take_packets(None, None) {
            if packet.to.0 != 3 && !matches!(packet.message, Message::Mended(_)) {
                cluster.deliver(packet);
            }
        }
    }
    assert_eq!(cluster.status(2).in_doubt, Some(ALL));
    // It is harmed once more, and started again.
    cluster.damage(2, 0, ALL);
    cluster.run(&[1, 2, 3], 2_000);
    assert_eq!((cluster.leaders(), cluster.status(2).in_doubt), (vec![1], None));
    assert_eq!(cluster.node(2).memory(), cluster.node(1).memory());
}

/// The power fails while three nodes write batches of several blocks. Each keeps 1 to 3 blocks, and any of them may
/// have lost the rest of 4. So a witness may hold a committed part of another's tail, and not its end.
#[test]
fn a_part_of_a_lost_tail_that_another_node_holds_survives_and_the_cluster_heals() {
    const WHOLE: [u64; 4] = [1; 4];
    for (lengths, in_doubt) in (0..27).flat_map(|n| (1..8).map(move |bits| (n, bits))) {
        let kept = [lengths % 3 + 1, lengths / 3 % 3 + 1, lengths / 9 + 1];
        let has_lost = |node: usize| in_doubt >> node & 1 == 1;
        let mut written = [0, 1, 2].map(|node| if has_lost(node) { WHOLE.len() } else { kept[node] });
        written.sort_unstable();
        // On a quorum's disks before the failure, and still on one.
        let must_survive = log_of_terms(&WHOLE[..written[1].min(kept.into_iter().max().unwrap())]);
        for first in [[1, 2], [1, 3], [2, 3]] {
            let case = format!("kept {kept:?}, in doubt {in_doubt:03b}, first {first:?}");
            let mut cluster = Cluster::with_logs(&kept.map(|len| &WHOLE[..len]), 1, |_| ());
            for node in (0..3).filter(|node| has_lost(*node)) {
                cluster.damage(node as u32 + 1, kept[node] as u64, tail(1, 4));
            }
            // Long enough for questions and answers, too short for an election. Then two are left to themselves.
            cluster.run(&[1, 2, 3], 100);
            cluster.run(&first, 5_000);
            cluster.run(&[1, 2, 3], 15_000);
            assert_eq!(cluster.leaders().len(), 1, "{case}");
            for id in [1, 2, 3] {
                assert_eq!(cluster.status(id).in_doubt, None, "{case}");
                assert!(cluster.node(id).memory().starts_with(&must_survive), "{case}");
            }
        }
    }
}

#[test]
fn a_late_answer_about_a_longer_log_does_not_end_the_doubt() {
    let logs: [&[u64]; 3] = [&[1, 1, 1], &[1, 1], &[1, 1]];
    let mut cluster = Cluster::with_logs(&logs, 1, |_| ());
    [2, 3].into_iter().for_each(|id| cluster.damage(id, 2, tail(1, 4)));
    let mut answers = Vec::new();
    while cluster.status(2).in_doubt != Some(tail(1, 3)) {
        step(&mut cluster, &[1, 2, 3], |packet| {
            if matches!(packet.message, Message::DoubtReply(reply) if !reply.holds) {
                answers.push(packet.clone());
            }
            true
        });
    }
    answers.into_iter().for_each(|again| cluster.deliver(again));
    cluster.settle_follower(2);
    assert_eq!(cluster.status(2).in_doubt, Some(tail(1, 3)));
}

/// Lets 10 ms pass and delivers the packets that `passes` lets through. Only the disks of `syncing` work.
fn step(cluster: &mut Cluster, syncing: &[u32], mut passes: impl FnMut(&Packet) -> bool) {
    assert!(cluster.now < Time::from_millis(20_000), "the scenario makes no progress");
    cluster.now = Time(cluster.now.0 + 10_000_000);
    for id in cluster.ids() {
        cluster.tick(id);
        cluster.ready(id);
    }
    syncing.iter().for_each(|id| cluster.settle_follower(*id));
    for packet in cluster.take_packets(None, None).into_iter().filter(|packet| passes(packet)) {
        cluster.deliver(packet);
    }
}

#[test]
fn nodes_in_doubt_that_outgrew_a_leader_which_died_heal_by_themselves() {
    let logs: [&[u64]; 3] = [&[1, 1, 1], &[1, 1], &[1, 1]];
    let mut cluster = Cluster::with_logs(&logs, 1, |_| ());
    [2, 3].into_iter().for_each(|id| cluster.damage(id, 2, tail(1, 4)));
    while cluster.leaders().is_empty() {
        step(&mut cluster, &[1, 2, 3], |_| true);
    }
    while [2, 3].iter().any(|id| cluster.status(*id).durable < LogIndex(4)) {
        step(&mut cluster, &[2, 3], |packet| {
            !matches!(packet.message, Message::Mended(_) | Message::Doubt(_))
        });
    }
    cluster.restart(1);
    assert_eq!(cluster.status(1).last, LogIndex(3));
    cluster.run(&[1, 2, 3], 15_000);
    assert_eq!(cluster.leaders().len(), 1);
}

#[test]
fn a_learner_that_the_lost_tail_had_made_a_voter_is_waited_for() {
    let mut cluster = three(|_| ());
    cluster.join(4);
    add_learner(&mut cluster, 1, 4);
    cluster.run(&[1, 2, 3, 4], 300);
    let kept = cluster.status(2).last;
    vote(&mut cluster, 1, Some(4), Some(1)).expect("it leads");
    cluster.run(&[1, 2, 3, 4], 5_000);
    cluster.run(&[2, 4], 10_000);
    let leader = cluster.leaders().into_iter().find(|id| *id != 3).expect("two of three elect one");
    let block = cluster.propose(leader, "acknowledged").expect("it leads");
    cluster.settle(&[2, 4]);
    assert_eq!(cluster.status(leader).commit, block.last());
    let lost = tail(block.term().0, block.last().0);
    cluster.damage(2, kept.0, lost);
    cluster.restart(3);
    cluster.run(&[1, 2, 3], 15_000);
    assert_eq!(cluster.status(2).in_doubt, Some(lost));
    cluster.run(&[1, 2, 3, 4], 15_000);
    assert!(cluster.status(2).in_doubt.is_none() && cluster.node(2).memory().contains(&block));
}

/// After the loss of such a batch, node 2 would not know that it must wait for node 4.
#[test]
fn a_follower_that_catches_up_does_not_add_and_promote_a_node_in_one_batch() {
    let mut cluster = three(|_| ());
    cluster.join(4);
    add_learner(&mut cluster, 1, 4);
    cluster.settle(&[1, 3, 4]);
    cluster.run(&[1, 3, 4], 300);
    let added = cluster.status(1).last;
    let promoted = vote(&mut cluster, 1, Some(4), Some(1)).expect("it leads").last();
    cluster.run(&[1, 3, 4], 5_000);
    let leader = cluster.leaders()[0];
    // Its disk finishes once a heartbeat, so all that it takes in between may become one batch.
    for _ in 0..8 {
        cluster.settle_follower(2);
        let kept = cluster.status(2).durable;
        cluster.now = cluster.now + cluster.node(leader).config.heartbeat;
        cluster.tick(leader);
        while cluster.ids().into_iter().filter(|id| cluster.ready(*id)).count() > 0 {
            cluster.take_packets(None, None).into_iter().for_each(|packet| cluster.deliver(packet));
        }
        assert!(kept >= added || cluster.status(2).last < promoted, "one batch adds and promotes");
    }
    assert_eq!(cluster.status(2).durable, cluster.status(leader).last);
}

#[test]
fn a_leader_promotes_no_node_before_its_own_disk_has_the_addition() {
    let mut cluster = three(|_| ());
    cluster.join(4);
    add_learner(&mut cluster, 1, 4);
    cluster.ready(1);
    for id in [2, 3] {
        cluster.take_packets(Some(1), Some(id)).into_iter().for_each(|packet| cluster.deliver(packet));
        cluster.settle_follower(id);
        cluster.take_packets(Some(id), Some(1)).into_iter().for_each(|packet| cluster.deliver(packet));
    }
    assert_eq!(vote(&mut cluster, 1, Some(4), None), Err(palisade_raft::ChangeError::NotReady));
    cluster.persist(1, usize::MAX);
    assert!(vote(&mut cluster, 1, Some(4), None).is_ok());
}

/// Each restarted in the midst of its repair: the marker still names a tail that all logs have long passed.
#[test]
fn nodes_whose_logs_have_passed_their_tails_in_doubt_elect_a_leader() {
    let logs: [&[u64]; 3] = [&[1, 1, 1, 1], &[1, 1, 1, 1], &[1, 1, 1]];
    let mut cluster = Cluster::with_logs(&logs, 1, |_| ());
    [1, 2].into_iter().for_each(|id| cluster.damage(id, 4, tail(1, 2)));
    cluster.run(&[1, 2, 3], 15_000);
    assert_eq!(cluster.leaders().len(), 1);
}

/// Only a node in repair makes the leader forget what the node has acknowledged.
#[test]
fn a_newcomer_that_loses_its_tail_before_it_knows_the_voters_is_repaired_by_the_leader() {
    let mut cluster = three(|config| (config.append_bytes_max, config.inflight_messages_max) = (1, 1));
    cluster.join(4);
    add_learner(&mut cluster, 1, 4);
    let acknowledged = |cluster: &Cluster| cluster.status(1).peers.last().expect("node 4").match_index;
    while acknowledged(&cluster) < LogIndex(2) {
        for (from, to) in [(1, 4), (4, 1)] {
            cluster.settle_follower(from);
            cluster.take_packets(Some(from), Some(to)).into_iter().for_each(|packet| cluster.deliver(packet));
        }
    }
    assert!(cluster.node(4).raft.members().is_none());
    let lost = tail(cluster.status(1).term.0, 2);
    cluster.damage(4, 1, lost);
    beat(&mut cluster, &[4]);
    cluster.run(&[1, 2, 3, 4], 1_000);
    assert_eq!(cluster.node(4).memory(), cluster.node(1).memory());
    assert_eq!(cluster.status(4).in_doubt, None);
}

#[test]
fn a_tail_in_doubt_names_only_the_witnesses_that_are_silent() {
    let logs: [&[u64]; 3] = [&[1, 1, 1], &[1, 1], &[1, 1]];
    let mut cluster = Cluster::with_logs(&logs, 1, |_| ());
    cluster.damage(1, 3, tail(1, 4));
    cluster.damage(2, 2, tail(1, 4));
    let mut awaited_among = |running: &[u32]| -> Vec<u32> {
        cluster.run(running, 10_000);
        cluster.node(2).raft.awaited_witnesses().iter().map(|node| node.0).collect()
    };
    assert_eq!(awaited_among(&[1, 2]), [3]);
    assert_eq!(awaited_among(&[2]), [1, 3], "node 1 has said that it has more");
    assert!(awaited_among(&[1, 2, 3]).is_empty());
}
