//! Membership changes and transfers heed what the members report.

use palisade_types::health::Reason;
use palisade_types::problem::{Problem, Severity, Subject};
use palisade_types::{BadRequestKind, Mutants, Name};

use super::ability::{can_lock, cluster, id};
use super::members::change;
use super::*;

impl Cluster {
    /// Lets time pass while the members send reports.
    fn report_for(&mut self, seconds: u32) {
        for _ in 0..2 * seconds {
            self.pass(Duration::from_millis(500));
            self.exchange_health();
        }
    }

    fn report_missing_token(&mut self, leader: usize, at: usize) {
        let problem = Problem::new(Reason::WouldRefuse, Severity::Warning, Subject::Node(NodeId(id(at))), "");
        self.nodes[leader].shard.report_health(self.now, vec![problem]);
    }
}

fn forced(act: OperatorAct) -> Request {
    let name = Name::new("test").expect("a name");
    Request::OperateForced { by: name.clone(), reason: name, act }
}

fn is_disruptive(reply: &Reply) -> bool {
    matches!(reply, Reply::Refused(it) if it.bad_request_kind() == Some(BadRequestKind::Disruptive))
}

fn with_followers_apart() -> (Cluster, [usize; 3]) {
    let (mut c, voters @ [_, a, b]) = cluster(Mutants::NONE);
    c.cut.extend([(a, b), (b, a)]);
    c.report_for(3);
    (c, voters)
}

#[test]
fn a_leader_whose_followers_cannot_reach_each_other_is_removed_only_by_force() {
    let (mut c, [leader, ..]) = with_followers_apart();
    let removal = change(None, Some(id(leader)));
    assert!(is_disruptive(&c.order(removal.clone())) && can_lock(&mut c));
    c.send(leader, forced(removal));
    c.report_for(3);
    assert!(!can_lock(&mut c));
}

#[test]
fn an_obstacle_that_has_just_been_reported_makes_the_client_retry() {
    let (mut c, [leader, a, b]) = cluster(Mutants::NONE);
    c.report_for(3);
    c.cut.extend([(a, b), (b, a)]);
    c.report_for(3);
    let removal = members::operate(change(None, Some(id(leader))));
    assert!(matches!(c.ask(leader, removal.clone()), Reply::Refused(Refusal::Busy { .. })));
    c.report_for(2);
    assert!(is_disruptive(&c.ask(leader, removal)));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_leader_with_a_hung_disk_stays_until_the_followers_can_elect_a_successor() {
    let (mut c, [leader, ..]) = with_followers_apart();
    let session = c.open_for(60_000);
    c.nodes[leader].hung = Some(Vec::new());
    for ticket in 1..=10 {
        let asked = c.send(leader, acquire(session, ticket));
        c.send(leader, Request::Release { session, ticket: Ticket(ticket) });
        c.report_for(1);
        assert!(matches!(c.take(leader, asked), Some(Reply::Granted { .. })));
    }
    assert!(is_disruptive(&c.ask(leader, transfer(term(&c, leader), None))));
    c.cut.clear();
    c.report_for(2);
    assert!(can_lock(&mut c) && c.leader() != Some(leader));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn no_transfer_chooses_a_voter_that_would_refuse_clients_unless_it_is_forced() {
    for (which, how) in [1, 2].into_iter().flat_map(|n| ["any", "stop", "hang", "force"].map(|how| (n, how)))
    {
        let (mut c, voters @ [leader, ..]) = cluster(Mutants::NONE);
        let (lacking, other, term) = (voters[which], voters[3 - which], term(&c, leader));
        c.report_for(3);
        c.report_missing_token(leader, lacking);
        assert!(is_disruptive(&c.ask(leader, transfer(term, Some(id(lacking))))));
        match how {
            "any" => _ = c.send(leader, transfer(term, None)),
            "stop" => c.turn(leader, Some(Input::HandOver)),
            "hang" => c.nodes[leader].hung = Some(Vec::new()),
            _ => {
                _ = c.send(
                    leader,
                    forced(OperatorAct::Transfer { term: Term(term), to: Some(NodeId(id(lacking))) }),
                )
            }
        }
        can_lock(&mut c);
        for _ in 0..3 {
            c.exchange_health();
            c.report_missing_token(leader, lacking);
            c.pass(Duration::from_secs(1));
        }
        assert_eq!(c.leader(), Some(if how == "force" { lacking } else { other }), "{how}");
    }
}

#[test]
fn a_dead_voter_is_removed_or_replaced_whatever_the_others_report() {
    for come in [None, Some(4)] {
        let (mut c, [leader, other, dead]) = cluster(Mutants::NONE);
        c.isolate(dead);
        c.cut.extend([(other, 3), (3, other)]);
        c.report_for(5);
        let reasons = [Reason::DiskSlow, Reason::Files, Reason::Restarting, Reason::WouldRefuse];
        let problems =
            reasons.map(|it| Problem::new(it, Severity::Degraded, Subject::Node(NodeId(id(other))), ""));
        c.nodes[leader].shard.report_health(c.now, problems.into());
        assert!(matches!(c.order(change(come, Some(id(dead)))), Reply::OperatorDone { .. }));
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_leader_that_stays_with_a_hung_disk_keeps_no_more_than_the_limit_of_the_log_in_memory() {
    const LIMIT: u64 = 1 << 20;
    let mut c = Cluster::founded_with(|config| {
        members::founded(config);
        (config.wal.segment_bytes, config.log_bytes_max) = (LIMIT / 4, LIMIT);
    });
    let (leader, session) = (c.leader().expect("a leader"), c.open_for(300_000));
    let [a, b] = [1, 2].map(|n| (leader + n) % 3);
    c.cut.extend([(a, b), (b, a)]);
    c.report_for(3);
    c.nodes[leader].hung = Some(Vec::new());
    for ticket in (1..100).map(Ticket) {
        c.send(leader, Request::Put { session, ticket, key: key(), value: [7; 16_000][..].into() });
        c.report_for(1);
    }
    assert!((LIMIT..LIMIT + 50_000).contains(&c.nodes[leader].shard.wal().queued_bytes()));
    c.unhang(leader);
    c.report_for(1);
    assert_eq!(c.nodes[leader].shard.wal().queued_bytes(), 0);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_reported_problem_or_broken_link_refuses_a_step_only_while_the_report_is_current() {
    for (is_link, is_current) in [(false, false), (false, true), (true, false), (true, true)] {
        for is_transfer in [false, true] {
            let (mut c, [leader, troubled, other]) = cluster(Mutants::NONE);
            c.report_for(3);
            let from = NodeId(id(troubled));
            let slow = Problem::new(Reason::DiskSlow, Severity::Warning, Subject::Node(from), "");
            let problems = if is_link { vec![] } else { vec![slow] };
            let mut report = c.nodes[troubled].shard.report_health(c.now, problems);
            report.reaches.retain(|_| !is_link);
            c.turn(leader, Some(Input::Health { from, report: report.into() }));
            c.pass(Duration::from_millis(if is_current { 1_500 } else { 2_500 }));
            let step = if is_transfer {
                transfer(term(&c, leader), Some(from.0))
            } else {
                members::operate(change(None, Some(id(other))))
            };
            c.send(leader, step);
            c.pass(Duration::from_millis(300));
            let is_unchanged =
                c.leader() == Some(leader) && c.nodes[leader].shard.raft().is_voter(NodeId(id(other)));
            assert_eq!(is_unchanged, is_current, "link: {is_link}, transfer: {is_transfer}");
        }
    }
}
