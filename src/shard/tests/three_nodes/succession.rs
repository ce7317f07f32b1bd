//! A leader that clients cannot use hands over, and no other does.

use std::ops::RangeInclusive;

use palisade_shard::{Acceptance, Fact, Profile, Unfit};
use palisade_types::access::{Rule, Verb};
use palisade_types::health::Reason;
use palisade_types::problem::{Problem, Severity, Subject};

use super::*;

const STEP: Duration = Duration::from_millis(500);
const DAY: i64 = 86_400;
const VALID: RangeInclusive<i64> = -365 * DAY..=365 * DAY;

fn leader(c: &Cluster) -> usize {
    c.leader().expect("a leader")
}

/// Does something twice a second, for so many seconds. Returns the reasons of all hand-overs so far.
fn play(c: &mut Cluster, seconds: u32, mut each: impl FnMut(&mut Cluster)) -> Vec<Unfit> {
    for _ in 0..2 * seconds {
        each(c);
        c.pass(STEP);
    }
    let count =
        |why: Unfit| c.nodes.iter().map(|n| n.shard.counters().unfit_hand_overs[why as usize]).sum::<u64>();
    Unfit::ALL.into_iter().flat_map(|why| std::iter::repeat_n(why, count(why) as usize)).collect()
}

/// All look at the date, and tell each other. `of` gives how far a node's clock is ahead, and its certificate.
fn tell_dates(c: &mut Cluster, of: impl Fn(usize) -> (i64, RangeInclusive<i64>)) {
    for at in 0..3 {
        let (ahead, certificate) = of(at);
        let (from, today) = (NodeId(at as u32 + 1), c.now.as_millis() as i64 / 1_000 + ahead);
        c.turn(at, Some(Input::Fact(Fact::Dates { today, certificate })));
        (0..3)
            .filter(|to| *to != at)
            .for_each(|to| c.turn(to, Some(Input::Fact(Fact::PeerDate { from, today }))));
    }
}

/// A node has lost nearly all of the last step, and has had one part in `parts` of a CPU since its start.
fn hold_up(c: &mut Cluster, at: usize, lasted_ms: u64, parts: u32) {
    let (lasted, cpu) = (Duration::from_millis(lasted_ms), c.now.since(Time::ZERO) / parts);
    c.turn(at, Some(Input::Fact(Fact::HeldUp { lasted, cpu })));
}

/// Each client says on its connection to this node that it does not reach the leader.
fn complain(c: &mut Cluster, at: usize, clients: &[(u64, u64)]) {
    let Some(leader) = c.nodes[at].shard.leader() else { return };
    for &(conn, client) in clients {
        c.conn = ConnId(conn);
        c.send(at, Request::Unreached { leader, client });
    }
}

#[test]
fn a_leader_whose_certificate_is_out_of_date_hands_over_to_one_whose_is_not() {
    for (bad, why) in [
        (-DAY..=0, Unfit::Certificate),
        (DAY..=2 * DAY, Unfit::Certificate),
        (-DAY..=50, Unfit::CertificateEnds),
    ] {
        let mut c = Cluster::new(|_| ());
        let good = c.follower();
        let done = play(&mut c, 8, |c| tell_dates(c, |at| (0, if at == good { VALID } else { bad.clone() })));
        assert_eq!((done, leader(&c)), (vec![why], good));
    }
}

#[test]
fn an_unfit_leader_hands_over_only_when_idle_disks_have_stopped_hanging() {
    let mut c = Cluster::new(|_| ());
    let (unfit, there) = (leader(&c), c.follower());
    play(&mut c, 12, |_| ());
    c.nodes.iter_mut().for_each(|node| node.hung = Some(Vec::new()));
    assert_eq!(play(&mut c, 8, |c| complain(c, there, &[(1, 71), (2, 72)])), [Unfit::Unreached]);
    assert!(c.nodes.iter().all(|node| node.shard.raft().term() == c.nodes[unfit].shard.raft().term()));
    assert_eq!(c.leader(), Some(unfit));
    (0..3).for_each(|at| c.unhang(at));
    assert_eq!((play(&mut c, 1, |_| ()), leader(&c)), (vec![Unfit::Unreached], there));
}

#[test]
fn where_all_certificates_have_expired_the_leader_stays_until_one_is_renewed() {
    let mut c = Cluster::new(|_| ());
    let renewed = c.follower();
    let expired = |c: &mut Cluster| tell_dates(c, |_| (0, -DAY..=0));
    // The leader is the first to look at the date.
    c.turn(leader(&c), Some(Input::Fact(Fact::Dates { today: 1, certificate: -DAY..=0 })));
    c.pass(STEP);
    assert_eq!(play(&mut c, 8, expired), []);
    assert!(c.nodes.iter().all(|n| n.shard.unfit() == Some(Unfit::Certificate)));
    play(&mut c, 1, |c| tell_dates(c, |at| (0, if at == renewed { VALID } else { -DAY..=0 })));
    assert_eq!((leader(&c), c.nodes[renewed].shard.unfit()), (renewed, None));
}

#[test]
fn a_wrong_clock_costs_the_leadership_only_if_it_refuses_what_a_quorum_would_take() {
    // How far the leader's clock and one follower's are ahead, when the refused certificate is valid, and the outcome.
    for (own, other, valid_at, leaves) in [
        (DAY, 0, Some(3_600), true),
        (-DAY, 0, Some(-3_600), true),
        (400 * DAY, 0, None, true),
        (DAY, 0, None, false),
        (DAY, 0, Some(-3_600), false),
        (0, 0, Some(-3_600), false),
        (0, -DAY, Some(-3_600), false),
    ] {
        let mut c = Cluster::new(|_| ());
        let (first, follower) = (leader(&c), c.follower());
        let ahead = |at| if at == first { own } else { other * i64::from(at == follower) };
        let done = play(&mut c, 4, |c| {
            tell_dates(c, |at| (ahead(at), VALID));
            c.turn(first, valid_at.map(|valid_at| Input::Fact(Fact::Outdated { valid_at })));
        });
        assert_eq!(done, Vec::from_iter(leaves.then_some(Unfit::Clock)), "{own} {other} {valid_at:?}");
        assert_eq!(leader(&c) != first, leaves);
        play(&mut c, 1, |c| tell_dates(c, |_| (0, VALID)));
        assert_eq!(c.nodes[first].shard.unfit(), None, "the clock is set right");
    }
}

#[test]
fn a_starved_leader_hands_over_but_not_one_that_works_or_is_as_slow_as_the_others() {
    // The leader's delay in each step and its share of a CPU, the followers' delay, and the outcome.
    for (lost, parts, others, leaves) in [
        (490, 600, 0, true),
        (490, 10, 0, false),
        (250, 600, 0, false),
        (490, 600, 490, false),
        (490, 600, 200, false),
    ] {
        let mut c = Cluster::new(|_| ());
        let first = leader(&c);
        let done = play(&mut c, 6, |c| {
            (0..3).for_each(|at| hold_up(c, at, if at == first { lost } else { others }, parts))
        });
        assert_eq!(done, Vec::from_iter(leaves.then_some(Unfit::Starved)), "{lost} {parts} {others}");
    }
    let mut c = Cluster::new(|_| ());
    let first = leader(&c);
    hold_up(&mut c, first, 60_000, 600);
    assert_eq!(play(&mut c, 2, |_| ()), [], "one pause is no starvation");
}

#[test]
fn a_quota_that_starves_whoever_leads_does_not_send_the_leadership_round() {
    let mut c = Cluster::new(|_| ());
    let done = play(&mut c, 30, |c| hold_up(c, leader(c), 490, 600));
    assert_eq!(done, [Unfit::Starved; 2]);
}

#[test]
fn two_stranded_clients_bring_the_leadership_to_where_they_wait() {
    for step in [1, 2] {
        let mut c = Cluster::new(|_| ());
        let there = (leader(&c) + step) % 3;
        let waits = |c: &mut Cluster| complain(c, there, &[(1, 71), (2, 72)]);
        assert_eq!(play(&mut c, 1, waits), []);
        assert_eq!((play(&mut c, 1, waits), leader(&c)), (vec![Unfit::Unreached], there));
    }
}

#[test]
fn one_client_does_not_count_as_several_with_many_connections_or_with_many_numbers() {
    for clients in [[(1, 7), (2, 7), (3, 7)], [(1, 7), (1, 8), (1, 9)]] {
        let mut c = Cluster::new(|_| ());
        assert_eq!(play(&mut c, 4, |c| (0..3).for_each(|at| complain(c, at, &clients))), []);
    }
}

#[test]
fn one_client_moves_the_leadership_only_when_no_other_has_used_the_leader_directly_for_a_while() {
    for is_relayed in [false, true] {
        let mut c = Cluster::new(|_| ());
        let (first, there) = (leader(&c), c.follower());
        if is_relayed {
            complain(&mut c, first, &[(2, 72)]);
        }
        let miss_it = |c: &mut Cluster| complain(c, there, &[(1, 71)]);
        let done = play(&mut c, 12, |c| {
            miss_it(c);
            c.conn = ConnId(2);
            c.send(first, read(Consistency::Stale));
        });
        assert_eq!(done, Vec::from_iter(is_relayed.then_some(Unfit::Unreached)));
        if !is_relayed {
            assert_eq!(
                (play(&mut c, 9, miss_it), play(&mut c, 2, miss_it)),
                (vec![], vec![Unfit::Unreached])
            );
        }
    }
}

#[test]
fn a_word_lapses_with_time_and_with_its_connection_and_counts_only_of_the_present_leader() {
    let mut c = Cluster::new(|_| ());
    let (first, there) = (leader(&c), c.follower());
    let stranded = |c: &mut Cluster, ms| {
        c.pass(Duration::from_millis(ms));
        c.nodes[first].shard.raft().stranded()
    };
    c.send(there, Request::Unreached { leader: NodeId(9), client: 7 });
    assert_eq!(stranded(&mut c, 400), 0);
    complain(&mut c, there, &[(1, 7)]);
    assert_eq!([stranded(&mut c, 2_900), stranded(&mut c, 500)], [1, 0]);
    complain(&mut c, there, &[(1, 7), (2, 7)]);
    for (conn, left) in [(1, 1), (2, 0)] {
        c.turn(there, Some(Input::ConnClosed { conn: ConnId(conn) }));
        assert_eq!(stranded(&mut c, 400), left);
    }
}

#[test]
fn a_leader_stays_while_it_hears_as_many_clients_as_are_stranded() {
    let mut c = Cluster::new(|_| ());
    let (first, there) = (leader(&c), c.follower());
    let heard = |clients: u64| {
        move |c: &mut Cluster| {
            complain(c, there, &[(1, 71), (2, 72)]);
            for conn in 1..=clients {
                c.conn = ConnId(conn);
                c.send(first, read(Consistency::Stale));
            }
        }
    };
    assert_eq!(play(&mut c, 12, heard(2)), []);
    assert_eq!(play(&mut c, 11, heard(1)), [Unfit::Unreached]);
}

#[test]
fn clients_that_were_heard_and_have_left_keep_a_leader_only_while_more_follow() {
    let mut c = Cluster::new(|_| ());
    let (first, there) = (leader(&c), c.follower());
    let miss_it = |c: &mut Cluster| complain(c, there, &[(1, 71), (2, 72)]);
    let mut conns = (100..).map(ConnId);
    let come_and_go = |c: &mut Cluster| {
        miss_it(c);
        for conn in conns.by_ref().take(2) {
            c.conn = conn;
            c.send(first, read(Consistency::Stale));
            c.turn(first, Some(Input::ConnClosed { conn }));
        }
    };
    assert_eq!(play(&mut c, 5, come_and_go), []);
    assert_eq!(play(&mut c, 2, miss_it), [Unfit::Unreached]);
}

#[test]
fn clients_that_lie_of_every_leader_cause_ever_fewer_elections() {
    let mut c = Cluster::new(|_| ());
    let lie = |c: &mut Cluster| (0..3).for_each(|at| complain(c, at, &[(1, 71), (2, 72)]));
    // No node can begin more than five within its pauses of 5, 10, 20 and 40 s, and one of them in the last 35 s.
    let (early, all) = (play(&mut c, 45, lie).len(), play(&mut c, 30, lie).len());
    assert!((3..=12).contains(&early) && all - early <= 3, "{early} and {all}");
}

#[test]
fn under_an_access_document_only_clients_with_names_count() {
    let mut c = roll::risen(|_| ());
    c.apply(vec![Rule::new(&["cn:a"], &[Verb::Lock], &[""])], vec![]);
    let there = c.follower();
    assert_eq!(play(&mut c, 3, |c| complain(c, there, &[(9_001, 71), (9_002, 72)])), []);
    let named = [71, 72].map(|client| (c.connect(&["cn:a"]).0, client));
    assert_eq!(play(&mut c, 3, |c| complain(c, there, &named)), [Unfit::Unreached]);
}

#[test]
fn clients_whose_token_a_majority_has_revoked_move_no_leader() {
    const TOKEN: u64 = 7;
    // Whether the leader and the third node accept the token. `None`: that node says nothing.
    for (at_leader, at_third, moves) in [
        (Some(false), Some(false), false),
        (Some(false), None, false),
        (Some(false), Some(true), true),
        (Some(true), Some(false), true),
        (None, None, true),
    ] {
        let mut c = Cluster::new(|_| ());
        let (first, there) = (leader(&c), c.follower());
        let clients = [(9_001, 71), (9_002, 72)];
        for (conn, _) in clients {
            let fact = Fact::Credentials { conn: ConnId(conn), fingerprints: [None, Some(TOKEN)] };
            c.turn(there, Some(Input::Fact(fact)));
        }
        let tell = |c: &mut Cluster, at: usize, accepts: bool| {
            let name = |text: &str| palisade_types::Name::new(text).unwrap();
            let credentials = Some(Vec::from_iter(accepts.then_some(TOKEN)));
            let profile = Profile {
                settings: vec![(name("tokens"), name(&accepts.to_string()))],
                accepts: Acceptance { clients_max: 100, credentials },
                ..Profile::default()
            };
            c.turn(there, Some(Input::Fact(Fact::Settings { from: NodeId(at as u32 + 1), profile })));
        };
        let third = 3 - first - there;
        // The third node reads its file two seconds after the leader.
        at_leader.iter().for_each(|_| tell(&mut c, first, true));
        let mut step = 0;
        let done = play(&mut c, 8, |c| {
            step += 1;
            tell(c, there, true);
            at_leader.iter().for_each(|&accepts| tell(c, first, accepts));
            at_third.iter().for_each(|&accepts| tell(c, third, accepts || step <= 4));
            if c.leader() == Some(first) {
                complain(c, there, &clients);
            }
        });
        assert_eq!(done, Vec::from_iter(moves.then_some(Unfit::Unreached)), "{at_leader:?} {at_third:?}");
    }
}

#[test]
fn a_connection_that_stands_by_speaks_for_no_session_until_it_attaches_again() {
    let mut c = Cluster::new(|_| ());
    let (session, at) = (c.open(), leader(&c));
    let status = c.nodes[at].shard.status();
    assert_eq!(c.ask(at, Request::StandBy), Reply::Leader { term: status.term, leader: Some(status.node) });
    assert_eq!(c.ask(at, acquire(session, 1)), Reply::Refused(Refusal::NotAttached { session }));
    c.ask(at, Request::Attach { token: SessionToken(1), session });
    assert!(matches!(c.ask(at, acquire(session, 1)), Reply::Granted { .. }));
}

/// All tell each other whether they sign. A node for which `signs` gives nothing stays silent.
fn tell_settings(c: &mut Cluster, signs: impl Fn(usize) -> Option<bool>) {
    for (at, signs) in (0..3).filter_map(|at| Some((at, signs(at)?))) {
        let accepts = Acceptance { clients_max: 100, credentials: None };
        let profile =
            Profile { signs, is_fit: c.nodes[at].shard.unfit().is_none(), settings: Vec::new(), accepts };
        let fact = Fact::Settings { from: NodeId(at as u32 + 1), profile };
        (0..3).for_each(|to| c.turn(to, Some(Input::Fact(fact.clone()))));
    }
}

#[test]
fn a_leader_that_does_not_sign_gives_way_only_to_a_fit_voter_that_does() {
    let mut c = Cluster::new(|_| ());
    let (first, signer) = (leader(&c), (leader(&c) + 1) % 3);
    assert_eq!(play(&mut c, 3, |c| tell_settings(c, |_| Some(false))), []);
    assert_eq!(play(&mut c, 3, |c| tell_settings(c, |at| (at != signer).then_some(false))), []);
    assert_eq!(leader(&c), first);
    let one_signs = |c: &mut Cluster| tell_settings(c, |at| Some(at == signer));
    assert_eq!((play(&mut c, 10, one_signs), leader(&c)), (vec![Unfit::Unsigned], signer));
    let its_certificate_expires = |c: &mut Cluster| {
        tell_dates(c, |at| (0, if at == signer { -2 * DAY..=-DAY } else { VALID }));
        one_signs(c);
    };
    assert_eq!(play(&mut c, 10, its_certificate_expires), [Unfit::Certificate, Unfit::Unsigned]);
    assert_ne!(leader(&c), signer);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn only_a_leader_that_fails_its_clients_hands_over_to_a_voter_that_would_refuse_some() {
    for (why, would_refuse) in Unfit::ALL.into_iter().flat_map(|why| [(why, false), (why, true)]) {
        let mut c = Cluster::founded_with(|config| {
            members::founded(config);
            config.wal.segment_bytes = 256 << 10;
        });
        let (first, follower) = (leader(&c), c.follower());
        let dates = |c: &mut Cluster, ahead, certificate: RangeInclusive<i64>| {
            tell_dates(c, |at| if at == first { (ahead, certificate.clone()) } else { (0, VALID) });
        };
        let refusal = |at| {
            Problem::new(Reason::WouldRefuse, Severity::Warning, Subject::Node(NodeId(ability::id(at))), "")
        };
        let refusals: Vec<_> = (0..3).filter(|at| would_refuse && *at != first).map(refusal).collect();
        let session = c.open_for(60_000);
        let mut tickets = (1..).map(Ticket);
        let done = play(&mut c, 8, |c| {
            c.exchange_health();
            c.nodes[first].shard.report_health(c.now, refusals.clone());
            match why {
                _ if c.leader() != Some(first) => return,
                Unfit::DiskFull => c.nodes[first].disk.set_quota(Some(0)),
                Unfit::DiskStalled => _ = c.nodes[first].hung.get_or_insert_default(),
                Unfit::Certificate => dates(c, 0, -DAY..=0),
                Unfit::CertificateEnds => dates(c, 0, -DAY..=50),
                Unfit::Clock => dates(c, 400 * DAY, VALID),
                Unfit::Starved => hold_up(c, first, 490, 600),
                Unfit::Unreached => complain(c, follower, &[(2, 71), (3, 72)]),
                Unfit::Unsigned => tell_settings(c, |at| Some(at != first)),
            }
            if matches!(why, Unfit::DiskFull | Unfit::DiskStalled) {
                for ticket in tickets.by_ref().take(4) {
                    c.send(
                        first,
                        Request::Put { session, ticket, key: key(), value: [7; 16_000][..].into() },
                    );
                }
            }
        });
        let stays =
            would_refuse && matches!(why, Unfit::CertificateEnds | Unfit::Unsigned | Unfit::DiskStalled);
        let expected = (Vec::from_iter((!stays).then_some(why)), stays);
        assert_eq!((done, leader(&c) == first), expected, "{why:?} {would_refuse}");
    }
}
