//! Who replaces a leader that is dead or silent, how soon, and when nobody does.

use palisade_raft::{InDoubt, Role, Standing};
use palisade_types::NodeId;

use crate::timed::{Timed, ms};

const UNFIT: Standing = Standing { is_fit: false, stranded: 0 };

#[test]
fn the_next_id_behind_a_dead_leader_leads_within_milliseconds_and_one_term() {
    for (voters, seed) in [3, 5].into_iter().flat_map(|voters| (0..10).map(move |seed| (voters, seed))) {
        let leader = 1 + seed as u32 % voters;
        let mut timed = Timed::led_by(leader, voters as usize, seed, |_| ());
        timed.kill(leader);
        let (next, term, _) = timed.fail_over(ms(20)).expect("a new leader");
        assert_eq!((next, term), (leader % voters + 1, 2), "{voters} voters, seed {seed}");
    }
}

#[test]
fn unequal_logs_and_slow_networks_split_no_vote() {
    for seed in 0..96 {
        let mut timed = Timed::led_by(1, if seed % 3 == 0 { 3 } else { 5 }, seed, |_| ());
        // The bits of the seed say who misses the last block.
        timed.cut.extend((2..=5).filter(|to| seed >> (to - 2) & 1 == 1).map(|to| (1, to)));
        timed.cluster.propose(1, "last").unwrap();
        timed.run(ms(5));
        timed.cut.clear();
        timed.latency = ms([1, 10, 30][seed as usize / 32]);
        timed.kill(1);
        let (_, term, _) =
            timed.fail_over(ms(50) + timed.latency * 10).unwrap_or_else(|| panic!("seed {seed}"));
        assert_eq!(term, 2, "seed {seed}");
    }
}

#[test]
fn the_others_follow_soon_if_the_first_in_turn_does_not_stand_or_cannot_win() {
    let hindrances: [fn(&mut Timed); 6] = [
        |timed| timed.kill(2),
        |timed| timed.raft(2).set_standing(UNFIT),
        |timed| timed.raft(2).set_full(true),
        |timed| {
            timed.sync.insert(2, ms(60_000));
            timed.cluster.damage(2, 0, InDoubt::Everything);
        },
        |timed| timed.sync.extend([(2, ms(60_000))]),
        |timed| timed.cut.extend([(3, 2), (4, 2), (5, 2)]),
    ];
    for (case, hinder) in hindrances.into_iter().enumerate() {
        let mut timed = Timed::led_by(1, 5, case as u64, |_| ());
        hinder(&mut timed);
        timed.run(ms(100));
        timed.kill(1);
        let next = timed.fail_over(ms(90)).map(|(next, term, _)| (next, term));
        assert_eq!(next, Some((3, 2)), "case {case}");
    }
}

#[test]
fn a_node_that_lacks_the_index_from_which_it_may_stand_only_votes() {
    let mut timed = Timed::led_by(1, 3, 1, |_| ());
    for node in [2, 3] {
        let last = timed.raft(node).status().last;
        timed.raft(node).stand_only_from(last.next());
    }
    timed.kill(1);
    assert_eq!(timed.fail_over(ms(10_000)), None);
    let last = timed.raft(3).status().last;
    timed.raft(3).stand_only_from(last);
    assert_eq!(timed.fail_over(ms(10_000)).map(|(next, ..)| next), Some(3));
}

#[test]
fn a_node_that_is_not_fit_leads_if_nobody_else_can() {
    let mut timed = Timed::led_by(1, 3, 1, |_| ());
    timed.raft(2).set_standing(UNFIT);
    timed.cut.insert((1, 3));
    timed.cluster.propose(1, "only at 2").unwrap();
    timed.run(ms(5));
    timed.cut.clear();
    timed.kill(1);
    assert_eq!(timed.fail_over(ms(50)).map(|(next, ..)| next), Some(2));
}

#[test]
fn a_broken_link_elects_nobody_and_leaves_no_trace() {
    for follower in [2, 3] {
        let mut timed = Timed::led_by(1, 3, 1, |_| ());
        let now = timed.cluster.now;
        let ask = timed.raft(follower).ask_read_index(now).unwrap();
        timed.unlink(1, follower);
        let is_disturbed = |t: &Timed| !t.all_follow(1) || t.cluster.status(follower).role != Role::Follower;
        assert_eq!(timed.until(ms(300), is_disturbed), None);
        let commit = timed.raft(1).commit();
        timed.raft(1).answer_read_index(NodeId(follower), ask, commit);
        // It trusts its leader again, so the other's link elects nobody either.
        timed.unlink(1, 5 - follower);
        assert_eq!(timed.until(ms(300), is_disturbed), None);
        assert_eq!(timed.cluster.node(follower).read_answer.map(|answer| answer.ask), Some(ask));
    }
}

#[test]
fn who_does_not_answer_is_asked_ever_less_often() {
    let mut timed = Timed::led_by(1, 3, 1, |_| ());
    timed.kill(1);
    timed.kill(3);
    let before = timed.cluster.sent;
    timed.run(ms(5_000));
    assert!(timed.cluster.sent - before < 2 * (50 + 15), "{}", timed.cluster.sent - before);
}

#[test]
fn a_silent_leader_is_replaced_within_half_a_second() {
    for seed in 0..10 {
        let mut timed = Timed::led_by(1, 3 + 2 * (seed as usize % 2), seed, |_| ());
        timed.stopped.insert(1);
        let (next, term, took) = timed.fail_over(ms(420)).expect("a new leader");
        assert!((next, term) == (2, 2) && took >= ms(300), "seed {seed}: {next} in {term} after {took:?}");
    }
}

#[test]
fn a_silence_is_borne_for_as_long_as_is_set_also_beyond_the_shortest_election_timeout() {
    for seed in 0..10 {
        let mut timed = Timed::led_by(1, 3, seed, |config| config.suspect_after = ms(1_800));
        timed.stopped.insert(1);
        let (_, term, took) = timed.fail_over(ms(1_820)).expect("a new leader");
        assert!(term == 2 && took >= ms(1_700), "seed {seed}: term {term} after {took:?}");
    }
}

#[test]
fn a_pause_of_the_whole_machine_elects_nobody_though_the_leader_is_the_last_to_wake() {
    for pause in [290, 390, 450, 900, 1_500] {
        let mut timed = Timed::led_by(1, 3, pause, |_| ());
        timed.stopped.extend([1, 2, 3]);
        timed.run(ms(pause));
        timed.stopped.retain(|id| *id == 1);
        timed.run(ms(150));
        timed.stopped.clear();
        timed.run(ms(300));
        assert!(timed.all_follow(1), "{pause} ms");
    }
}

#[test]
fn a_leader_that_was_late_is_borne_with_for_a_while() {
    let mut timed = Timed::led_by(1, 3, 0, |_| ());
    for pause in [280, 420, 700] {
        timed.stopped.insert(1);
        timed.run(ms(pause));
        timed.stopped.clear();
        timed.run(ms(200));
        assert!(timed.all_follow(1), "{pause} ms");
    }
    timed.run(ms(30_000));
    timed.stopped.insert(1);
    assert!(timed.fail_over(ms(420)).is_some());
}

#[test]
fn a_candidate_that_dies_is_followed_by_the_next_in_half_a_second() {
    let mut timed = Timed::led_by(1, 5, 1, |_| ());
    timed.kill(1);
    timed.until(ms(20), |t| t.cluster.status(3).vote == Some(NodeId(2))).unwrap();
    timed.kill(2);
    assert_eq!(timed.fail_over(ms(450)).map(|(_, term, _)| term), Some(3));
}
