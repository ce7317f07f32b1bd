//! Members that come and go (thesis, chapter 4): who counts when, and what is left of a change whose leader dies.

use std::panic::catch_unwind;

use palisade_raft::{ChangeError, Config, Message, Role};
use palisade_types::{Block, Incarnation, LogIndex, Members, MembersError, Mutant, Mutants, Name, NodeId};

use crate::cluster::Cluster;

/// The members in force at a node; before they changed, the voters it began with.
pub(crate) fn members(cluster: &Cluster, id: u32) -> Members {
    let node = &cluster.nodes[&NodeId(id)];
    let initial = || Members::initial(node.config.voters.iter().map(|v| record(v.0)).collect());
    node.raft.members().cloned().unwrap_or_else(initial)
}

pub(crate) fn record(id: u32) -> (NodeId, Incarnation, Name) {
    (NodeId(id), Incarnation(id.into()), Name::new(&format!("{id}:1")).expect("a name"))
}

pub(crate) fn change(cluster: &mut Cluster, id: u32, to: &Members) -> Result<Block, ChangeError> {
    let now = cluster.now;
    let result = cluster.node(id).raft.change_members(now, to, 0);
    cluster.node(id).raft.check();
    result
}

pub(crate) fn add_learner(cluster: &mut Cluster, leader: u32, id: u32) {
    let (node, incarnation, address) = record(id);
    let with = members(cluster, leader).add_learner(node, incarnation, address).expect("a new member");
    change(cluster, leader, &with).expect("it leads");
}

pub(crate) fn vote(
    cluster: &mut Cluster,
    leader: u32,
    come: Option<u32>,
    go: Option<u32>,
) -> Result<Block, ChangeError> {
    match members(cluster, leader).change_voters(come.map(NodeId), go.map(NodeId)) {
        Err(error) => {
            assert_eq!(error, MembersError::UnderWay);
            Err(ChangeError::UnderWay)
        }
        Ok(joint) => change(cluster, leader, &joint),
    }
}

fn voters(cluster: &Cluster, id: u32) -> Vec<u32> {
    members(cluster, id).voters().map(|v| v.0).collect()
}

/// Three nodes, the first of which leads, and a fourth that joins and learns.
fn with_learner(adjust: impl Fn(&mut Config)) -> Cluster {
    let mut cluster = Cluster::with_logs(&[&[], &[], &[]], 1, adjust);
    cluster.elect(1, &[1, 2, 3]);
    cluster.propose(1, "before").expect("it leads");
    cluster.settle(&[1, 2, 3]);
    cluster.join(4);
    add_learner(&mut cluster, 1, 4);
    cluster.run(&[1, 2, 3, 4], 500);
    cluster
}

#[test]
fn a_learner_is_sent_everything_and_neither_counts_nor_stands() {
    let mut cluster = with_learner(|_| ());
    assert_eq!(cluster.nodes[&NodeId(4)].applied, cluster.nodes[&NodeId(1)].applied);
    cluster.propose(1, "with the learner alone").unwrap();
    cluster.settle(&[1, 4]);
    assert!(cluster.status(1).commit < cluster.status(1).last, "a learner makes no quorum");
    cluster.run(&[4], 20_000);
    assert_eq!((cluster.status(4).role, cluster.status(4).term), (Role::Follower, cluster.status(1).term));
}

#[test]
fn a_learner_that_is_cut_off_stops_naming_its_leader() {
    let mut cluster = with_learner(|_| ());
    assert_eq!(cluster.node(4).raft.leader(), Some(NodeId(1)));
    cluster.run(&[4], 20_000);
    assert_eq!(cluster.node(4).raft.leader(), None);
}

#[test]
fn a_node_that_joins_and_knows_nobody_waits_to_be_told() {
    let mut cluster = Cluster::new(3);
    cluster.join(4);
    cluster.run(&[4], 20_000);
    assert_eq!((cluster.status(4).role, cluster.status(4).term.0), (Role::Follower, 0));
}

#[test]
fn a_voter_is_replaced_in_two_steps_and_both_sides_are_needed_between_them() {
    let mut cluster = with_learner(|_| ());
    let joint = vote(&mut cluster, 1, Some(4), Some(2)).unwrap();
    // The voters before are {1, 2, 3}, those after {1, 3, 4}: 1 and 4 are no quorum of the first.
    cluster.settle(&[1, 4]);
    assert!(cluster.status(1).commit < joint.first());
    assert_eq!(vote(&mut cluster, 1, None, Some(3)), Err(ChangeError::UnderWay));
    cluster.run(&[1, 2, 3, 4], 300);
    assert_eq!(voters(&cluster, 1), [1, 3, 4]);
    assert!(!members(&cluster, 1).is_joint(), "the leader ends the change by itself");
    cluster.propose(1, "without the old one").unwrap();
    cluster.settle(&[1, 4]);
    assert_eq!(cluster.status(1).commit, cluster.status(1).last);
    assert!(!cluster.status(1).peers.iter().any(|p| p.node == NodeId(2)), "nothing is sent to who has left");
}

#[test]
fn who_has_left_disturbs_nobody() {
    let mut cluster = with_learner(|_| ());
    vote(&mut cluster, 1, Some(4), Some(2)).unwrap();
    cluster.run(&[1, 2, 3, 4], 300);
    let term = cluster.status(1).term;
    cluster.run(&[1, 2, 3, 4], 30_000);
    assert_eq!((cluster.status(1).term, cluster.leaders()), (term, vec![1]));
}

#[test]
fn a_change_whose_leader_dies_is_ended_by_the_next_one_or_never_was() {
    // The joint record reaches nobody, or one other, or all.
    for reaches in [&[1][..], &[1, 3], &[1, 2, 3, 4]] {
        let mut cluster = with_learner(|_| ());
        let joint = vote(&mut cluster, 1, Some(4), Some(2)).unwrap();
        cluster.ready(1);
        let of_them = |m: &Message| matches!(m, Message::Append(a) if !a.blocks.is_empty());
        let packets = cluster.take_packets(Some(1), None);
        for packet in packets.into_iter().filter(|p| reaches.contains(&p.to.0) && of_them(&p.message)) {
            let to = packet.to.0;
            cluster.deliver(packet);
            cluster.settle_follower(to);
        }
        cluster.wire.clear();
        let rest = [2, 3, 4];
        cluster.run(&rest, 20_000);
        let leader = *cluster.leaders().iter().find(|l| **l != 1).expect("another leads");
        let seen = cluster.node(leader).applied.contains(&joint);
        assert_eq!(voters(&cluster, leader), if seen { [1, 3, 4] } else { [1, 2, 3] }, "{reaches:?}");
        assert!(!members(&cluster, leader).is_joint());
        assert!(seen || reaches.len() < 4, "what all have is committed");
        // The old leader takes back what nobody else has.
        cluster.run(&[1, 2, 3, 4], 5_000);
        assert_eq!(voters(&cluster, 1), voters(&cluster, leader));
    }
}

#[test]
fn a_leader_that_leaves_hands_over_and_is_missed_by_nobody() {
    let mut cluster = with_learner(|_| ());
    let term = cluster.status(1).term;
    vote(&mut cluster, 1, Some(4), Some(1)).unwrap();
    // Less than any election timeout, and than it takes to give a hand-over up.
    cluster.run(&[1, 2, 3, 4], 200);
    let leaders = cluster.leaders();
    assert_eq!(
        (leaders.len(), cluster.status(leaders[0]).term),
        (1, term.next()),
        "the old one has heard of it"
    );
    assert_eq!(voters(&cluster, leaders[0]), [2, 3, 4]);
    assert!(cluster.propose(leaders[0], "after it").is_ok());
}

#[test]
fn who_has_left_leads_once_more_where_only_it_knows() {
    for others in [&[2_u32][..], &[2, 3]] {
        let mut cluster = Cluster::new(1 + others.len());
        let all = cluster.ids();
        cluster.elect(1, &all);
        vote(&mut cluster, 1, None, Some(1)).expect("it leads");
        while members(&cluster, 1).is_joint() {
            cluster.settle_follower(1);
            others.iter().for_each(|id| cluster.settle_follower(*id));
            cluster.take_packets(None, None).into_iter().for_each(|packet| cluster.deliver(packet));
        }
        // The record that ends the change is on its disk, and has been sent to nobody.
        cluster.settle_follower(1);
        cluster.wire.clear();
        cluster.restart(1);
        cluster.run(&all, 20_000);
        let leaders = cluster.leaders();
        assert!(leaders.len() == 1 && leaders != [1], "{leaders:?}");
        assert_eq!(voters(&cluster, leaders[0]), others);
    }
}

#[test]
fn members_come_with_a_snapshot() {
    let mut cluster = with_learner(|config| config.log_keep_bytes = 0);
    vote(&mut cluster, 1, Some(4), Some(2)).unwrap();
    cluster.run(&[1, 2, 3, 4], 300);
    cluster.propose(1, "more").unwrap();
    cluster.run(&[1, 3, 4], 300);
    [1, 3, 4].into_iter().for_each(|id| cluster.snapshot(id));
    assert_eq!(cluster.status(1).base, cluster.status(1).last, "the records are gone from the log");
    cluster.restart(3);
    assert_eq!(voters(&cluster, 3), [1, 3, 4]);
    cluster.join(5);
    add_learner(&mut cluster, 1, 5);
    cluster.run(&[1, 3, 4, 5], 2_000);
    assert_eq!((voters(&cluster, 5), cluster.judge.installs), (vec![1, 3, 4], 1));
}

#[test]
fn a_new_leader_changes_nobody_before_it_has_committed_in_its_term() {
    let first_change = |mutants| {
        let mut cluster = with_learner(|config| config.mutants = mutants);
        cluster.now.0 += 3_000_000_000;
        cluster.tick(3);
        for _ in 0..8 {
            // Votes and nothing else: no block of the new leader's reaches anybody.
            let carries = |m: &Message| matches!(m, Message::Append(_));
            [2, 3].into_iter().for_each(|id| cluster.settle_follower(id));
            let packets = cluster.take_packets(None, None);
            let heard = packets.into_iter().filter(|p| [2, 3].contains(&p.to.0) && !carries(&p.message));
            heard.for_each(|packet| cluster.deliver(packet));
        }
        assert_eq!(cluster.status(3).role, Role::Leader);
        vote(&mut cluster, 3, Some(4), None).map(drop)
    };
    assert_eq!(first_change(Mutants::NONE), Err(ChangeError::NotReady));
    assert_eq!(
        first_change(Mutants::only(Mutant::ChangeBeforeOwnCommit)),
        Ok(()),
        "the bug is there when switched on"
    );
}

/// A record that only the old leader has is cut off: those before it are in force again.
fn take_back(mutants: Mutants) {
    let mut cluster = with_learner(|config| config.mutants = mutants);
    vote(&mut cluster, 1, Some(4), None).expect("it leads");
    cluster.settle_follower(1);
    cluster.wire.clear();
    cluster.run(&[2, 3], 10_000);
    cluster.run(&[1, 2, 3], 1_000);
    assert_eq!(cluster.node(1).memory(), cluster.node(2).memory());
    assert_eq!(voters(&cluster, 1), [1, 2, 3]);
}

#[test]
fn a_record_that_is_cut_off_is_in_force_no_more() {
    take_back(Mutants::NONE);
    assert!(catch_unwind(|| take_back(Mutants::only(Mutant::CutMembersStay))).is_err(), "the bug is found");
}

/// Of three voters and a learner, the learner becomes the fourth and does not hear of it; then a voter is gone, and
/// of the other two one stands. Whether it is elected.
fn elected_with_the_new_voter(mutants: Mutants) -> bool {
    let mut cluster = with_learner(|config| config.mutants = mutants);
    vote(&mut cluster, 1, Some(4), None).expect("it leads");
    cluster.run(&[1, 2, 3], 50);
    assert_eq!((voters(&cluster, 2), members(&cluster, 4).voters().count()), (vec![1, 2, 3, 4], 3));
    cluster.run(&[2, 3, 4], 20_000);
    !cluster.leaders().iter().all(|l| *l == 1)
}

#[test]
fn a_learner_that_has_not_heard_that_it_votes_gives_its_vote() {
    assert!(elected_with_the_new_voter(Mutants::NONE));
    assert!(!elected_with_the_new_voter(Mutants::only(Mutant::PromotedLearnerAbstains)));
}

/// Two of five are replaced while the cluster is cut in two. With the bug each side has a quorum of its own.
fn replaced_across_a_partition(mutants: Mutants) {
    let mut cluster = Cluster::with_logs(&[&[], &[], &[]], 1, |config| config.mutants = mutants);
    cluster.elect(1, &[1, 2, 3]);
    [4, 5].into_iter().for_each(|id| cluster.join(id));
    for id in [4, 5] {
        add_learner(&mut cluster, 1, id);
        cluster.run(&[1, 2, 3, 4, 5], 300);
    }
    for (come, go) in [(4, 2), (5, 3)] {
        // Only the newcomers hear the leader; the others find one of their own.
        let _ = vote(&mut cluster, 1, Some(come), Some(go));
        cluster.run(&[1, 4, 5], 300);
    }
    let _ = cluster.propose(1, "on one side");
    cluster.run(&[1, 4, 5], 300);
    cluster.run(&[2, 3], 10_000);
    for leader in cluster.leaders().into_iter().filter(|l| [2, 3].contains(l)) {
        let _ = cluster.propose(leader, "on the other side");
    }
    cluster.run(&[2, 3], 1_000);
    assert!(cluster.status(1).commit > LogIndex(0));
}

#[test]
fn voters_that_change_in_one_step_are_found_to_decide_twice() {
    replaced_across_a_partition(Mutants::NONE);
    assert!(catch_unwind(|| replaced_across_a_partition(Mutants::only(Mutant::NoJointConsensus))).is_err());
}

/// A command is on the disks of two, and the leader has not heard of it when voter 4 takes the place of voter 2.
fn replaced_under_load() -> Cluster {
    let mut cluster = with_learner(|_| ());
    cluster.propose(1, "under way").expect("it leads");
    cluster.settle_follower(1);
    cluster.take_packets(Some(1), Some(3)).into_iter().for_each(|packet| cluster.deliver(packet));
    cluster.settle_follower(3);
    let answers = cluster.take_packets(Some(3), Some(1));
    cluster.wire.clear();
    vote(&mut cluster, 1, Some(4), Some(2)).expect("it leads");
    answers.into_iter().for_each(|packet| cluster.deliver(packet));
    cluster
}

#[test]
fn a_command_that_commits_while_voters_change_does_not_end_the_change() {
    let mut cluster = replaced_under_load();
    assert!(members(&cluster, 1).is_joint(), "old and new voters decide until the record is committed");
    // The link breaks in that moment: neither side may decide alone.
    cluster.run(&[1, 4], 300);
    let _ = cluster.propose(1, "on one side");
    cluster.run(&[1, 4], 300);
    cluster.run(&[2, 3], 10_000);
    for leader in cluster.leaders().into_iter().filter(|l| [2, 3].contains(l)) {
        let _ = cluster.propose(leader, "on the other side");
    }
    cluster.run(&[2, 3], 1_000);
    cluster.run(&[1, 2, 3, 4], 20_000);
    assert_eq!(cluster.leaders().len(), 1);
}

#[test]
fn who_has_left_and_was_cut_off_in_that_moment_leads_once_more() {
    let mut cluster = Cluster::new(2);
    cluster.elect(1, &[1, 2]);
    vote(&mut cluster, 1, None, Some(1)).expect("it leads");
    while members(&cluster, 1).is_joint() {
        [1, 2].into_iter().for_each(|id| cluster.settle_follower(id));
        cluster.take_packets(None, None).into_iter().for_each(|packet| cluster.deliver(packet));
    }
    // The record that ends the change is on its disk, and nobody is sent it before its link is gone. It is not started
    // again: what it was founded with counts no more.
    cluster.settle_follower(1);
    cluster.wire.clear();
    cluster.run(&[1], 5_000);
    cluster.run(&[1, 2], 30_000);
    assert_eq!(cluster.leaders(), [2]);
}
