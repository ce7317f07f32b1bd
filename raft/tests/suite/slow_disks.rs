//! Slow disks give slow commits, and no outage.

use palisade_raft::{Role, Standing};
use palisade_types::NodeId;

use crate::timed::{Timed, ms};

const SYNCS: [u64; 4] = [500, 700, 1_200, 5_000];

#[test]
fn an_election_takes_one_term_and_five_syncs_on_any_disk() {
    for (seed, sync) in SYNCS.into_iter().cycle().take(24).enumerate() {
        let mut timed = Timed::led_by(1, if seed < 8 { 3 } else { 5 }, seed as u64, |_| ());
        timed.set_syncs(ms(sync));
        timed.kill(1);
        let term = timed.fail_over(ms(5 * sync + 200)).map(|(_, term, _)| term);
        assert_eq!(term, Some(2), "seed {seed}, {sync} ms");
    }
}

#[test]
fn a_slow_voter_is_waited_for_by_quick_ones() {
    for (voters, slow) in [(3, 2), (3, 3), (5, 2), (5, 4)] {
        let mut timed = Timed::led_by(1, voters, 1, |_| ());
        timed.sync.insert(slow, ms(5_000));
        timed.kill(1);
        timed.stopped.insert(5);
        assert_eq!(timed.fail_over(ms(15_200)).map(|(_, term, _)| term), Some(2), "{slow} of {voters}");
    }
}

#[test]
fn survivors_on_a_slow_network_do_not_split_the_vote_again_and_again() {
    for seed in 0..231 {
        let mut timed = Timed::led_by(1, 3, seed, |_| ());
        timed.latency = ms(50 + seed % 11 * 20);
        // Equal disks keep the two in step.
        let slow = [&[2][..], &[3], &[2, 3]][seed as usize % 3];
        timed.sync.extend(slow.iter().map(|&id| (id, ms(seed % 7 * 100 + 1))));
        timed.kill(1);
        let term = timed.fail_over(ms(60_000)).map(|(_, term, _)| term);
        assert!(term.is_some_and(|term| term <= 4), "seed {seed}: {term:?}");
    }
}

#[test]
fn nodes_that_start_on_slow_disks_elect_a_leader() {
    for (seed, sync) in SYNCS.into_iter().cycle().take(32).enumerate() {
        let mut timed = Timed::led_by(1, if seed < 16 { 3 } else { 5 }, seed as u64, |_| ());
        timed.set_syncs(ms(sync));
        timed.cluster.ids().into_iter().for_each(|id| timed.cluster.restart(id));
        assert!(timed.fail_over(ms(2 * (2_000 + 7 * sync))).is_some(), "seed {seed}, {sync} ms");
    }
}

#[test]
fn a_split_vote_ends_soon_after_a_stall_whatever_has_become_of_the_deciding_voter() {
    let fates: [fn(&mut Timed, u32); 3] =
        [Timed::kill, |timed, id| timed.stopped.extend([id]), |_, _still_hanging| ()];
    // The disks hang, or are so slow that the stall ends during the second write of the votes.
    for (seed, sync) in (0..18).zip([600_000, 5_000].into_iter().cycle()) {
        let mut timed = Timed::led_by(1, 3, seed, |_| ());
        timed.set_syncs(ms(sync));
        timed.cluster.ids().into_iter().for_each(|id| timed.cluster.restart(id));
        timed.run(ms(17_000));
        let (rivals, others): (Vec<u32>, Vec<u32>) =
            (1..=3).partition(|id| timed.cluster.status(*id).role == Role::Candidate);
        assert_eq!(rivals.len(), 2, "seed {seed}");
        fates[seed as usize % 3](&mut timed, others[0]);
        rivals.into_iter().for_each(|id| timed.end_stall(id));
        assert!(timed.fail_over(ms(3_100)).is_some(), "seed {seed}");
    }
}

#[test]
fn voters_do_not_wait_for_a_dead_candidate_after_a_stall() {
    for seed in 0..8 {
        let mut timed = Timed::led_by(1, 5, seed, |_| ());
        timed.sync.extend((3..=5).map(|id| (id, ms(600_000))));
        timed.kill(1);
        timed.run(ms(14_000));
        assert_eq!(timed.cluster.status(3).vote, Some(NodeId(2)));
        timed.kill(2);
        (3..=5).for_each(|id| timed.end_stall(id));
        assert!(timed.fail_over(ms(600)).is_some(), "seed {seed}");
    }
}

#[test]
fn a_leader_stays_among_equally_slow_disks() {
    for sync in SYNCS {
        let mut timed = Timed::led_by(1, 3, sync, |_| ());
        timed.set_syncs(ms(sync));
        for _ in 0..5 {
            let last = timed.cluster.propose(1, "slow").unwrap().last();
            timed.until(ms(sync + 10), |t| t.cluster.status(1).durable == last).unwrap();
        }
        assert!(timed.all_follow(1), "{sync} ms");
    }
}

#[test]
fn a_leader_whose_disk_hangs_confirms_rounds() {
    for hanging in [&[1, 2, 3][..], &[1, 2]] {
        let mut timed = Timed::led_by(1, 3, 1, |_| ());
        timed.sync.extend(hanging.iter().map(|id| (*id, ms(20_000))));
        let last = timed.cluster.propose(1, "stuck").unwrap().last();
        timed.run(ms(15_000));
        let round = timed.cluster.round(1).unwrap();
        timed.run(ms(5));
        assert_eq!(timed.cluster.node(1).confirmed, Some(round.id));
        timed.run(ms(6_000));
        assert!(timed.all_follow(1) && timed.raft(1).commit() == last);
    }
}

#[test]
fn followers_replace_a_leader_whose_disk_hangs_and_that_hears_too_few_of_them() {
    let cuts = [&[(3, 1)][..], &[(1, 3)], &[(1, 3), (3, 1)], &[(4, 1), (5, 1)], &[(1, 4), (5, 1)]];
    for (cuts, voters) in cuts.into_iter().zip([3, 3, 3, 5, 5]) {
        for (leases, is_busy) in [(false, false), (true, false), (true, true)] {
            let mut timed = Timed::led_by(1, voters, 1, |config| config.leases = leases);
            timed.cut.extend(cuts);
            timed.run(ms(5_000));
            assert_eq!(timed.cluster.leaders(), [1], "the links alone are no reason");
            timed.sync.insert(1, ms(600_000));
            timed.cluster.propose(1, "stuck").unwrap();
            let is_replaced = (0..100).any(|_| {
                if is_busy {
                    // Until it is deposed.
                    let _ = timed.cluster.propose(1, "more");
                }
                timed.fail_over(ms(50)).is_some()
            });
            assert!(is_replaced, "{cuts:?}, busy: {is_busy}");
        }
    }
}

#[test]
fn a_follower_that_has_missed_a_block_asks_for_pre_votes_if_the_leader_neither_resends_nor_commits_it() {
    for is_missed in [false, true] {
        let mut timed = Timed::led_by(1, 3, 1, |_| ());
        timed.sync.extend([1, 2].map(|id| (id, ms(600_000))));
        timed.cut.extend([(1, 3), (3, 1)]);
        if is_missed {
            timed.cluster.propose(1, "lost").unwrap();
        }
        timed.run(ms(5));
        timed.cut.remove(&(1, 3));
        timed.run(ms(2_500));
        let cluster = &mut timed.cluster;
        cluster.now = cluster.now + ms(110);
        cluster.tick(3);
        cluster.ready(3);
        assert_eq!(!cluster.take_packets(Some(3), Some(2)).is_empty(), is_missed);
    }
}

#[test]
fn a_leader_whose_disk_hangs_stays_if_a_follower_is_dead() {
    let mut timed = Timed::led_by(1, 3, 1, |_| ());
    timed.kill(3);
    timed.sync.insert(1, ms(600_000));
    timed.cluster.propose(1, "stuck").unwrap();
    timed.run(ms(20_000));
    assert!(timed.all_follow(1));
}

#[test]
fn a_leader_with_one_follower_stays_if_a_stall_reaches_that_follower_later() {
    let mut timed = Timed::led_by(1, 3, 1, |_| ());
    timed.cut.extend([(1, 3), (3, 1)]);
    timed.sync.insert(1, ms(600_000));
    timed.cluster.propose(1, "stuck").unwrap();
    timed.run(ms(500));
    timed.set_syncs(ms(600_000));
    timed.run(ms(20_000));
    assert_eq!(timed.cluster.leaders(), [1]);
}

#[test]
fn a_node_whose_disk_hangs_does_not_stand() {
    let mut timed = Timed::led_by(1, 3, 1, |_| ());
    timed.sync.insert(2, ms(600_000));
    timed.cluster.propose(1, "stuck").unwrap();
    timed.run(ms(2_100));
    timed.stopped.extend([1, 3]);
    timed.run(ms(10_000));
    assert_eq!(timed.cluster.status(2).role, Role::Follower);
}

#[test]
fn a_leader_knows_who_could_do_better_and_a_follower_how_far_behind_it_is() {
    let mut timed = Timed::led_by(1, 5, 1, |config| config.inflight_messages_max = 1);
    for (id, is_fit, stranded) in [(2, true, 9), (3, false, 8), (4, true, 7), (5, true, 1)] {
        timed.raft(id).set_standing(Standing { is_fit, stranded });
    }
    timed.run(ms(110));
    assert_eq!((timed.raft(1).successor(), timed.raft(1).stranded()), (Some(NodeId(2)), 9));
    timed.sync.insert(2, ms(60_000));
    for _ in 0..3 {
        timed.cluster.propose(1, "more").unwrap();
        timed.run(ms(110));
    }
    assert_eq!(timed.raft(1).successor(), Some(NodeId(4)));
    let commit = timed.raft(1).commit();
    assert!(timed.raft(2).commit() < commit && timed.raft(2).leader_commit() == commit);
    assert!(timed.raft(2).disk_wait() > ms(200));
    timed.stopped.extend([2, 4]);
    timed.run(ms(400));
    assert_eq!((timed.raft(1).successor(), timed.raft(1).stranded()), (Some(NodeId(5)), 8));
}

#[test]
fn a_commit_gets_the_whole_timeout_however_long_the_cluster_was_quiet() {
    for (seed, quiet) in [0, 1_500, 10_000].into_iter().cycle().take(12).enumerate() {
        let voters = if seed < 6 { 3 } else { 5 };
        let mut timed = Timed::led_by(1, voters as usize, seed as u64, |_| ());
        timed.run(ms(quiet));
        let term = timed.cluster.status(1).term;
        timed.cut.extend((2..=voters).map(|follower| (follower, 1)));
        let block = timed.cluster.propose(1, "late").expect("it leads");
        timed.run(ms(1_500));
        timed.cut.clear();
        timed.run(ms(300));
        let status = timed.cluster.status(1);
        assert_eq!((status.term, status.commit), (term, block.last()), "seed {seed}");
    }
}

#[test]
fn a_missed_block_gets_the_whole_timeout_however_long_the_cluster_was_quiet() {
    for quiet in [0, 1_500, 10_000] {
        let mut timed = Timed::led_by(1, 3, 1, |_| ());
        timed.run(ms(quiet));
        timed.cut.extend([(1, 2), (1, 3), (2, 1), (3, 1)]);
        timed.cluster.propose(1, "lost").expect("it leads");
        timed.run(ms(5));
        timed.cut.retain(|(from, _)| *from != 1);
        timed.run(ms(1_500));
        assert!(timed.all_follow(1), "after {quiet} ms");
    }
}
