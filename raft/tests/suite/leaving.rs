//! A leader commits its own removal and nothing after it, because no node in doubt would ask it about a later block.

use palisade_types::{LogIndex, NodeId, Term};

use crate::cluster::Cluster;
use crate::members::{members, vote};

/// All nodes finish their writes, and their messages arrive.
fn exchange(cluster: &mut Cluster) {
    cluster.ids().into_iter().for_each(|id| cluster.settle_follower(id));
    cluster.take_packets(None, None).into_iter().for_each(|packet| cluster.deliver(packet));
}

/// Node 1 leads, and has just appended the final record of its removal at the returned index.
fn leaving(voters: usize) -> (Cluster, LogIndex) {
    let mut cluster = Cluster::new(voters);
    cluster.elect(1, &cluster.ids());
    vote(&mut cluster, 1, None, Some(1)).expect("it leads");
    while members(&cluster, 1).is_joint() {
        cluster.propose(1, "during the change").expect("it is still a voter");
        exchange(&mut cluster);
    }
    let removal = cluster.status(1).last;
    (cluster, removal)
}

#[test]
fn a_leaving_leader_refuses_proposals_but_commits_everything_up_to_its_removal() {
    for voters in [2, 3, 5] {
        let (mut cluster, removal) = leaving(voters);
        while cluster.leaders() == [1] {
            assert!(cluster.propose(1, "too late").is_err(), "{voters} voters");
            exchange(&mut cluster);
        }
        assert_eq!(cluster.status(1).commit, removal, "{voters} voters");
    }
}

#[test]
fn a_removed_node_that_is_elected_to_spread_its_removal_commits_nothing_and_invites_a_successor() {
    let (mut cluster, removal) = leaving(2);
    cluster.settle_follower(1);
    cluster.wire.clear();
    cluster.restart(1);
    while cluster.status(1).term == Term(1) {
        cluster.run(&[1, 2], 10);
    }
    assert!(cluster.status(1).last > removal && cluster.status(1).commit <= removal);
    assert_eq!(cluster.leaders(), [2]);
}

#[test]
fn a_leader_that_is_transferring_leaves_the_final_record_to_its_successor() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1, &[1, 2, 3]);
    let (joint, now) = (vote(&mut cluster, 1, None, Some(1)).expect("it leads").last(), cluster.now);
    cluster.node(1).raft.transfer(now, Some(NodeId(2))).expect("it leads");
    while cluster.leaders() == [1] {
        assert_eq!(cluster.status(1).last, joint);
        exchange(&mut cluster);
    }
    cluster.settle(&[1, 2, 3]);
    assert_eq!((cluster.leaders(), members(&cluster, 2).is_joint()), (vec![2], false));
}
