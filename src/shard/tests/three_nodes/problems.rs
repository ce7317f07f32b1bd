//! What nodes learn from each other's reports on health.

use palisade_types::health::Reason;
use palisade_types::problem::{Problem, Severity, Subject};
use palisade_types::{ClusterVersion, PoolSize, Selector};

use super::access::{all_for, name, watch};
use super::members::{change, founded, operate};
use super::*;

const SECOND: Duration = Duration::from_secs(1);
const TODAY: u64 = 1_800_000_000_000;

fn id(at: usize) -> NodeId {
    NodeId(at as u32 + 1)
}

impl Cluster {
    fn health_report(&mut self, from: usize) -> Input {
        Input::Health {
            from: id(from),
            report: self.nodes[from].shard.report_health(self.now, Vec::new()).into(),
        }
    }

    /// Each node reports to the others, until all have heard what the others have heard.
    pub(super) fn exchange_health(&mut self) {
        let nodes = self.nodes.len();
        for (from, to) in (0..3 * nodes * nodes).map(|n| (n / nodes % nodes, n % nodes)) {
            let report = self.health_report(from);
            if from != to && !self.cut.contains(&(from, to)) {
                self.turn(to, Some(report));
            }
        }
    }

    /// The leader's list.
    fn problems(&mut self) -> Vec<(Severity, Reason, Subject)> {
        self.exchange_health();
        let overview = self.nodes[self.leader().expect("a leader")].shard.overview().expect("members");
        overview.problems.iter().map(|it| (it.severity, it.reason, it.subject)).collect()
    }
}

#[test]
fn a_follower_whose_messages_from_the_leader_are_old_gives_up_its_watches() {
    let mut c = Cluster::founded_with(founded);
    let (leader, late) = (c.leader().expect("a leader"), c.follower());
    assert!(matches!(c.ask(late, watch(Selector::Keys)), Reply::Watching { .. }));
    for (seconds, is_behind) in [(0, false), (3, false), (6, true), (0, false)] {
        c.exchange_health();
        let report = c.health_report(leader);
        c.pass(seconds * SECOND);
        c.turn(late, Some(report));
        c.pass(SECOND / 4);
        let reason = c.nodes[late].shard.health().node.map(|it| it.reason);
        assert_eq!(reason, is_behind.then_some(Reason::Behind), "{seconds} s");
        assert_eq!(c.nodes[late].shed.drain(..).count(), usize::from(is_behind));
    }
}

#[test]
fn one_wrong_wall_clock_is_named_and_does_not_date_the_records_even_with_a_node_down() {
    for (date, is_one_down) in
        [(TODAY * 2, false), (TODAY - 60_000, false), (TODAY + 60_000, true), (0, true)]
    {
        let mut c = Cluster::founded_with(founded);
        let leader = c.leader().expect("a leader");
        for at in 0..3 {
            c.turn(at, Some(Input::Date { ms: TODAY }));
            c.turn(leader, Some(Input::Supports { node: id(at), version: Some(ClusterVersion::NEWEST) }));
        }
        c.pass(3 * SECOND);
        if is_one_down {
            c.isolate(c.follower());
        }
        c.exchange_health();
        c.turn(leader, Some(Input::Date { ms: date }));
        c.pass(SECOND * 3 / 2);
        let clocks: Vec<_> =
            c.problems().into_iter().filter(|it| it.1 == Reason::Clock).map(|it| it.2).collect();
        assert_eq!(clocks, [Subject::Node(id(leader))]);
        let shard = &c.nodes[leader].shard;
        assert_eq!(shard.machine().date(shard.load(c.now).clock_ms), Some(TODAY + 4_500));
    }
}

#[test]
fn repeated_failovers_are_a_problem_for_a_minute_and_transfers_are_not() {
    let mut c = Cluster::founded_with(founded);
    for _ in 0..8 {
        c.turn(c.leader().expect("a leader"), Some(Input::HandOver));
        c.pass(SECOND);
    }
    assert_eq!(c.problems(), []);
    for _ in 0..5 {
        c.isolate(c.leader().expect("a leader"));
        c.pass(4 * SECOND);
        c.cut.clear();
        c.pass(SECOND);
    }
    assert_eq!(c.problems(), [(Severity::Degraded, Reason::Elections, Subject::Cluster)]);
    c.pass(60 * SECOND);
    assert_eq!(c.problems(), []);
}

#[test]
fn the_removal_of_a_running_node_causes_no_false_problem_then_or_later() {
    for gone in 0..3 {
        let mut c = Cluster::founded_with(founded);
        c.pass(3 * SECOND);
        c.exchange_health();
        let last_reports = [(); 3].map(|()| c.health_report(gone));
        c.send(c.leader().expect("a leader"), operate(change(None, Some(id(gone).0))));
        while c.nodes[gone].shard.raft().leads() && c.nodes[gone].shard.raft().is_voter(id(gone)) {
            c.pass_message();
        }
        c.turn(gone, Some(Input::Supports { node: id((gone + 1) % 3), version: None }));
        assert_eq!(c.nodes[gone].shard.health().problems, [], "node {} leaves", id(gone));
        c.pass(SECOND);
        c.isolate(gone);
        for (at, report) in last_reports.into_iter().enumerate().filter(|(at, _)| *at != gone) {
            c.turn(at, Some(report));
        }
        c.pass(10 * SECOND);
        assert_eq!(c.problems(), [], "node {} has left", id(gone));
    }
}

#[test]
fn a_limit_warns_before_it_refuses_and_makes_no_node_unready() {
    let mut c = Cluster::founded_with(|config| {
        founded(config);
        config.limits.sessions = 10;
    });
    for (n, severity) in
        (1..).zip([None; 8].into_iter().chain([Severity::Warning, Severity::Refusing].map(Some)))
    {
        let open =
            Request::OpenSession { token: SessionToken(n), ttl_ms: 60_000, owner: None, incarnation: None };
        c.ask(c.leader().expect("a leader"), open);
        assert_eq!(c.problems(), severity.map(|it| (it, Reason::Limit, Subject::Cluster)).as_slice());
        assert!(c.nodes.iter().all(|node| node.shard.health().trouble().is_none()));
    }
}

#[test]
fn an_idle_cluster_is_down_if_a_majority_reports_stalled_disks() {
    let mut c = Cluster::founded_with(founded);
    let leader = c.leader().expect("a leader");
    for (at, reason) in [((leader + 1) % 3, None), ((leader + 2) % 3, Some(Reason::NoQuorum))] {
        let stalled = Problem::new(Reason::DiskStalled, Severity::Degraded, Subject::Node(id(at)), "");
        let report = c.nodes[at].shard.report_health(c.now, vec![stalled]).into();
        c.turn(leader, Some(Input::Health { from: id(at), report }));
        assert_eq!(c.nodes[leader].shard.health().cluster.map(|it| it.reason), reason);
    }
}

#[test]
fn a_crash_loop_is_listed_even_if_only_a_follower_has_seen_it() {
    let mut c = Cluster::founded_with(founded);
    let leader = c.leader().expect("a leader");
    let [witness, looping] = [1, 2].map(|n| (leader + n) % 3);
    c.pass(3 * SECOND);
    assert_eq!(c.problems(), []);
    for restarts in 1..=4 {
        let mut report = c.nodes[looping].shard.report_health(c.now, Vec::new());
        report.sent.boot += restarts;
        c.turn(witness, Some(Input::Health { from: id(looping), report: report.into() }));
    }
    assert_eq!(c.problems(), [(Severity::Degraded, Reason::Restarting, Subject::Node(id(looping)))]);
    let removal = c.ask(leader, operate(change(None, Some(id(witness).0))));
    assert!(matches!(removal, Reply::Refused(_)), "{removal:?}");
    c.pass(11 * SECOND);
    assert_eq!(c.problems(), []);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn holders_that_keep_expiring_are_listed_and_idle_sessions_are_not() {
    for holds in [false, true] {
        let mut c = Cluster::founded_with(founded);
        let leader = c.leader().expect("a leader");
        for token in (1..=12).map(SessionToken) {
            let open = Request::OpenSession { token, ttl_ms: 2_000, owner: None, incarnation: None };
            let Reply::Opened { session, .. } = c.ask(leader, open) else { panic!("no session") };
            if holds {
                assert!(matches!(c.ask(leader, acquire(session, 1)), Reply::Granted { .. }));
            }
            c.pass(4 * SECOND);
        }
        let listed = holds.then_some((Severity::Warning, Reason::Expiries, Subject::Cluster));
        assert_eq!(c.problems(), listed.as_slice());
    }
}

/// A cluster in which one claim can wait for a key, and its leader.
fn with_short_queues(has_policy: bool) -> (Cluster, usize) {
    let mut c = Cluster::founded_with(|config| {
        founded(config);
        config.limits.waiters_per_key = 1;
    });
    (0..3).for_each(|node| c.say(node, Some(ClusterVersion::NEWEST)));
    c.pass(3 * SECOND);
    if has_policy {
        c.apply(vec![all_for("cn:a")], vec![]);
        c.connect(&["cn:a"]);
    }
    let leader = c.leader().expect("a leader");
    (c, leader)
}

/// A new session of the owner "ann" sends this kind of claim for the key "k", and is willing to wait.
fn claim_as_ann(c: &mut Cluster, at: usize, kind: &str) {
    let (token, owner) = (SessionToken(c.next_id.into()), Some(name("ann")));
    let open = Request::OpenSession { token, ttl_ms: 2_000, owner, incarnation: None };
    let Reply::Opened { session, .. } = c.ask(at, open) else { panic!("no session") };
    let mut claim = rights::request(kind, session);
    match &mut claim {
        Request::AcquirePlace { wait, size, .. } => {
            (*wait, *size) = (Wait::Forever, PoolSize::new(1).expect("a size"));
        }
        Request::Acquire { wait, .. }
        | Request::Campaign { wait, .. }
        | Request::OnceOnOffer { wait, .. } => *wait = Wait::Forever,
        _ => panic!("{kind} is not a claim"),
    }
    c.ask(at, claim);
}

fn listed_text(c: &mut Cluster, at: usize, reason: Reason) -> Option<String> {
    c.exchange_health();
    let overview = c.nodes[at].shard.overview().expect("members");
    overview.problems.iter().find(|it| it.reason == reason).map(Problem::cause)
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_refused_waiter_is_listed_for_half_a_minute_and_an_access_policy_hides_its_key() {
    for kind in ["Acquire", "AcquirePlace", "Campaign", "OnceOnOffer"] {
        for has_policy in [false, true] {
            let (mut c, at) = with_short_queues(has_policy);
            for _ in 0..3 {
                assert_eq!(listed_text(&mut c, at, Reason::Limit), None, "{kind}");
                claim_as_ann(&mut c, at, kind);
            }
            c.pass(29 * SECOND);
            let text = listed_text(&mut c, at, Reason::Limit).expect(kind);
            assert_eq!(text.contains("\"k\""), !has_policy, "{text}");
            c.pass(2 * SECOND);
            assert_eq!(listed_text(&mut c, at, Reason::Limit), None, "{kind}");
        }
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn an_access_policy_hides_the_key_and_the_owner_of_an_expired_holder() {
    for has_policy in [false, true] {
        let (mut c, at) = with_short_queues(has_policy);
        for _ in 0..12 {
            claim_as_ann(&mut c, at, "Acquire");
            c.pass(4 * SECOND);
        }
        let text = listed_text(&mut c, at, Reason::Expiries).expect("a problem");
        assert_eq!(["\"k\"", "\"ann\""].map(|it| text.contains(it)), [!has_policy; 2], "{text}");
    }
}
