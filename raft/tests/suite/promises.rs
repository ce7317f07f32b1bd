//! The promises that a lease rests on, beside followers that suspect their leader.

use palisade_raft::{Append, Config, Message};
use palisade_types::{Mutant, Mutants, NodeId};

use crate::timed::{Timed, ms};

fn with_leases(config: &mut Config) {
    config.leases = true;
}

fn holds_lease(timed: &Timed) -> bool {
    timed.cluster.nodes[&NodeId(1)].raft.holds_lease(timed.cluster.now)
}

/// The first node holds a lease that rests on the second alone: the third has long been cut off from it.
fn upheld_by_one(mutants: Mutants) -> Timed {
    let mut timed = Timed::led_by(1, 3, 1, |config| (config.leases, config.mutants) = (true, mutants));
    timed.cut.extend([(1, 3), (3, 1)]);
    timed.run(ms(2_500));
    timed.raft(1).want_lease();
    timed.until(ms(110), holds_lease).expect("a lease");
    timed
}

/// The second node loses the leader too. Returns whether another is elected while the lease holds.
fn is_lease_broken(timed: &mut Timed) -> bool {
    timed.cut.insert((1, 2));
    let leaders = |timed: &Timed| timed.cluster.leaders().len();
    timed.until(ms(1_500), |timed| leaders(timed) == 2).expect("a second leader");
    holds_lease(timed)
}

#[test]
fn a_follower_does_not_stand_while_a_lease_may_rest_on_it() {
    let mutant = Mutants::only(Mutant::StandWhileUpholding);
    for (mutants, is_broken) in [(Mutants::NONE, false), (mutant, true)] {
        let mut timed = upheld_by_one(mutants);
        timed.unlink(1, 2);
        assert_eq!(is_lease_broken(&mut timed), is_broken);
    }
}

#[test]
fn nor_after_a_start_that_made_it_forget_its_promise() {
    let mut timed = upheld_by_one(Mutants::NONE);
    timed.cluster.restart(2);
    // A late heartbeat, which asks for nothing, gives it a leader to suspect.
    let (now, beat) = (timed.cluster.now, heartbeat(&timed));
    timed.raft(2).step(now, NodeId(1), Message::Append(beat));
    timed.unlink(1, 2);
    assert!(!is_lease_broken(&mut timed));
    assert!(timed.cluster.now >= now + ms(1_000));
}

fn heartbeat(timed: &Timed) -> Append {
    let status = timed.cluster.status(1);
    Append {
        term: status.term,
        prev_term: status.last_term,
        prev_index: status.last,
        commit: status.commit,
        leader_commit: status.commit,
        promise: ms(0),
        round: 0,
        blocks: Vec::new(),
    }
}

#[test]
fn a_promise_counts_from_a_time_after_it_was_asked_for() {
    let mut timed = upheld_by_one(Mutants::NONE);
    // The follower has read its clock, and is paused before it reads its socket.
    let read = timed.cluster.now;
    timed.raft(2).wake(read);
    timed.stopped.insert(2);
    timed.run(ms(300));
    timed.cluster.round(1).unwrap();
    timed.cluster.ready(1);
    for packet in timed.cluster.take_packets(None, None).into_iter().filter(|p| p.to == NodeId(2)) {
        timed.raft(2).step(read, packet.from, packet.message);
    }
    timed.stopped.clear();
    timed.until(ms(5), holds_lease).expect("a lease");
    timed.unlink(1, 2);
    assert!(!is_lease_broken(&mut timed));
}

#[test]
fn an_answer_to_a_round_that_asked_for_nothing_gives_no_lease() {
    let mut timed = upheld_by_one(Mutants::NONE);
    timed.run(ms(4_850));
    // The last rounds that ask are lost, and the first that does not is answered.
    timed.cut.insert((1, 2));
    timed.run(ms(160));
    timed.cut.remove(&(1, 2));
    let round = timed.cluster.round(1).unwrap();
    timed.raft(1).want_lease();
    timed.until(ms(5), |t| t.cluster.nodes[&NodeId(1)].confirmed == Some(round.id)).expect("an answer");
    assert!(!holds_lease(&timed));
}

#[test]
fn a_failover_waits_for_promises_only_while_reads_by_lease_arrive() {
    for (since_read, least, most) in [(1_000, 100, 220), (5_500, 0, 20)] {
        let mut timed = Timed::led_by(1, 3, 1, with_leases);
        timed.raft(1).want_lease();
        timed.run(ms(since_read));
        assert_eq!(holds_lease(&timed), least > 0);
        timed.kill(1);
        let (_, term, took) = timed.fail_over(ms(most)).expect("a new leader");
        assert!(term == 2 && took >= ms(least), "{term} after {took:?}");
    }
}
