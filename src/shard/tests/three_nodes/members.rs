//! Members that operators add, let vote and let go.

use palisade_shard::{Founding, REVOKED_WITHIN, ShardConfig};
use palisade_types::access::{Rule, Verb};
use palisade_types::reply::ClusterReport;
use palisade_types::{Caller, Charter, ClusterVersion, Members, MembersError, Selector, Suffrage};

use super::access::{is_not_allowed, name, watch};
use super::*;

fn address(id: u32) -> Name {
    Name::new(&format!("host-{id}:7400")).expect("a name")
}

/// Nodes 1 to 3 have formed the cluster; whoever else there is has joined it.
pub(super) fn founded(config: &mut ShardConfig) {
    let founder = |n: u32| (NodeId(n), Incarnation(n.into()), address(n));
    let founders: Vec<_> = (1..=3).map(founder).collect();
    let charter = Charter {
        cluster: ClusterId(7),
        name: Name::new("test").expect("a name"),
        shards: 1,
        limits: ClusterLimits::default(),
        founders: founders.iter().map(|(node, incarnation, _)| (*node, *incarnation)).collect(),
    };
    let is_founder = config.node.0 <= 3;
    let members = if is_founder { Members::initial(founders) } else { Members::default() };
    config.raft.voters.retain(|_| is_founder);
    config.founding = Some(Founding { charter, members });
}

impl Cluster {
    /// Three nodes that have formed a cluster.
    fn founded() -> Cluster {
        Cluster::founded_with(founded)
    }

    pub(super) fn founded_with(change: impl Fn(&mut ShardConfig)) -> Cluster {
        let mut c = Cluster::new(change);
        for (at, node) in (0..3).flat_map(|at| (0..3).map(move |node| (at, node))).filter(|(a, b)| a != b) {
            let (node, version) = (NodeId(node + 1), Some(ClusterVersion::NEWEST));
            c.turn(at as usize, Some(Input::Supports { node, version }));
        }
        c.pass(Duration::from_millis(100));
        c
    }

    /// A node that knows nobody and hears everybody.
    fn join(&mut self) -> u32 {
        let id = self.nodes.len() as u32 + 1;
        self.nodes.push(node(id, 3, &founded, self.now));
        id
    }

    /// Delivers one message, or lets a millisecond pass if there is none.
    pub(super) fn pass_message(&mut self) {
        match self.wire.pop_front() {
            Some((from, to, message)) if to < self.nodes.len() => {
                self.turn(to, Some(Input::Peer { from: NodeId(from as u32 + 1), message }));
            }
            Some(_) => {}
            None => {
                self.now = self.now + Duration::from_millis(1);
                (0..self.nodes.len()).for_each(|at| self.turn(at, None));
            }
        }
    }

    pub(super) fn order(&mut self, act: OperatorAct) -> Reply {
        let leader = self.leader().expect("a leader");
        self.ask(leader, operate(act))
    }

    fn report(&mut self, at: usize) -> ClusterReport {
        let request = Request::Read { consistency: Consistency::Linearizable, query: Query::Members };
        match self.ask(at, request) {
            Reply::Members { report, .. } => *report,
            other => panic!("{other:?}"),
        }
    }

    fn voters(&mut self, at: usize) -> Vec<u32> {
        let rows = self.report(at).members;
        rows.iter()
            .filter(|row| row.member.suffrage == Suffrage::Voter)
            .map(|row| row.member.node.0)
            .collect()
    }
}

pub(super) fn operate(act: OperatorAct) -> Request {
    let (by, reason) = (Name::new("test").expect("a name"), Name::new("why").expect("a name"));
    Request::Operate { by, reason, act }
}

pub(super) fn add(id: u32) -> OperatorAct {
    OperatorAct::AddMember { node: NodeId(id), incarnation: Incarnation(id.into()), address: address(id) }
}

pub(super) fn change(come: Option<u32>, go: Option<u32>) -> OperatorAct {
    OperatorAct::ChangeVoters { come: come.map(NodeId), go: go.map(NodeId) }
}

#[test]
fn a_node_is_replaced_by_another_while_a_lock_is_held() {
    let mut c = Cluster::founded();
    let session = c.open_for(60_000);
    let leader = c.leader().expect("a leader");
    assert!(matches!(c.ask(leader, acquire(session, 1)), Reply::Granted { .. }));
    let id = c.join();
    assert!(matches!(c.order(add(id)), Reply::OperatorDone { .. }));
    c.pass(Duration::from_millis(500));
    assert_eq!(c.nodes[3].shard.applied(), c.nodes[leader].shard.applied());
    let rows = c.report(leader).members;
    assert_eq!(
        (rows[3].member.suffrage, rows[3].behind, rows[3].answers),
        (Suffrage::Learner, Some(0), true)
    );
    let gone = c.follower() as u32 + 1;
    let done = c.order(change(Some(id), Some(gone)));
    assert!(matches!(done, Reply::OperatorDone { .. }));
    assert_eq!(c.order(change(Some(id), Some(gone))), done, "repeated, it changes nothing and says the same");
    let expected: Vec<u32> = (1..=4).filter(|n| *n != gone).collect();
    assert_eq!((c.voters(leader), c.voters(3)), (expected.clone(), expected));
    assert!(matches!(c.ask(leader, Request::Release { session, ticket: Ticket(1) }), Reply::Finished { .. }));
}

/// The first node that joins learns of the voters only from the record that adds it, at the end of the log.
#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_newcomer_is_not_judged_before_it_knows_the_voters_and_is_judged_afterwards() {
    for snapshot_bytes in [u64::MAX, 100 * 1024] {
        let change = |config: &mut ShardConfig| {
            founded(config);
            (config.compare_every, config.snapshot_bytes) = (4, snapshot_bytes);
            (config.raft.append_bytes_max, config.raft.log_keep_bytes) = (1, 0);
        };
        let mut c = Cluster::founded_with(change);
        let (session, leader) = (c.open_for(60_000), c.leader().expect("a leader"));
        let cycle = |c: &mut Cluster, ticket| {
            c.ask(leader, acquire(session, ticket));
            c.ask(leader, Request::Release { session, ticket: Ticket(ticket) });
        };
        (1..=40).for_each(|ticket| cycle(&mut c, ticket));
        c.nodes.push(node(4, 3, &change, c.now));
        assert!(matches!(c.order(add(4)), Reply::OperatorDone { .. }));
        c.pass(Duration::from_millis(500));
        assert_eq!(c.stopped, []);
        (41..=50).for_each(|ticket| cycle(&mut c, ticket));
        c.pass(Duration::from_millis(500));
        let counters = c.nodes[3].shard.counters();
        assert!(counters.states_agreed > 0 && c.stopped.is_empty());
        assert_eq!(counters.snapshots_installed > 0, snapshot_bytes != u64::MAX);
    }
}

/// The answer to an order, asked for after each single message, and whether voters were of two kinds meanwhile.
fn order_slowly(c: &mut Cluster, act: OperatorAct) -> (Reply, bool) {
    let leader = c.leader().expect("a leader");
    let order = c.send(leader, operate(act));
    let mut was_joint = false;
    loop {
        was_joint |= c.nodes[leader].shard.members().expect("members").is_joint();
        if let Some(answer) = c.take(leader, order) {
            return (answer, was_joint);
        }
        c.pass_message();
    }
}

/// Whoever reads the answer may switch a node off in that moment, and lose the leader in the next.
#[test]
fn an_order_is_done_when_only_the_new_voters_are_needed() {
    for (comes, goes) in [(true, true), (true, false), (false, true)] {
        let mut c = Cluster::founded();
        let id = c.join();
        c.order(add(id));
        c.pass(Duration::from_millis(500));
        let (leader, old) = (c.leader().expect("a leader"), c.follower() as u32 + 1);
        let order = change(comes.then_some(id), goes.then_some(old));
        let (answer, was_joint) = order_slowly(&mut c, order);
        assert!(matches!(answer, Reply::OperatorDone { .. }) && was_joint, "{answer:?}");
        let committed = c.nodes[leader].shard.machine().members().expect("members");
        assert!(!committed.is_joint() && committed.get(NodeId(old)).is_none() == goes);
    }
}

#[test]
fn a_leader_lets_itself_go_and_another_leads_at_once() {
    let mut c = Cluster::founded();
    let id = c.join();
    c.order(add(id));
    c.pass(Duration::from_millis(500));
    let old = c.leader().expect("a leader");
    let done = c.order(change(Some(id), Some(old as u32 + 1)));
    assert!(matches!(done, Reply::OperatorDone { .. }), "{done:?}");
    c.pass(Duration::from_millis(200));
    let new = c.leader().expect("another leads before anybody's time runs out");
    assert_ne!(new, old);
    assert_eq!(c.voters(new).len(), 3);
}

#[test]
fn what_cannot_be_is_refused_and_left_off_the_record() {
    let mut c = Cluster::founded();
    let refused = |error| Reply::Refused(Refusal::Members(error));
    assert_eq!(c.order(add(2)), refused(MembersError::Used(NodeId(3))));
    assert_eq!(c.order(change(None, Some(9))), refused(MembersError::Unknown(NodeId(9))));
    assert_eq!(c.order(change(Some(1), None)), refused(MembersError::Votes(NodeId(1))));
    // Node 4 is added, and never started.
    assert!(matches!(c.order(add(4)), Reply::OperatorDone { .. }));
    c.cut = (0..3).map(|n| (n, 3)).collect();
    c.join();
    // Neither at once, when the little log there is would pass for nearly all of it, nor later.
    for pass in [0, 2_500] {
        c.pass(Duration::from_millis(pass));
        let refused = c.order(change(Some(4), None));
        assert!(
            matches!(refused, Reply::Refused(Refusal::NotCaughtUp { node: NodeId(4), .. })),
            "{refused:?}"
        );
    }
    let leader = c.leader().expect("a leader");
    let query = Query::ListOperatorActs { after: Revision(0), rows: 10 };
    match c.ask(leader, Request::Read { consistency: Consistency::Linearizable, query }) {
        Reply::OperatorActs { rows, .. } => assert_eq!(rows.len(), 1),
        other => panic!("{other:?}"),
    }
    // Numbers are never given again.
    assert!(matches!(c.order(change(None, Some(4))), Reply::OperatorDone { .. }));
    let again =
        OperatorAct::AddMember { node: NodeId(4), incarnation: Incarnation(44), address: address(44) };
    assert_eq!(c.order(again), refused(MembersError::Used(NodeId(4))));
}

#[test]
fn a_change_that_leaves_no_majority_of_those_who_answer_is_refused() {
    let mut c = Cluster::founded();
    let leader = c.leader().expect("a leader");
    let follower = c.follower();
    let dead = (0..3).find(|n| ![leader, follower].contains(n)).expect("a third");
    c.cut = [(leader, dead), (follower, dead)].into();
    c.pass(Duration::from_millis(2_500));
    let is_missing = Reply::Refused(Refusal::Members(MembersError::NoMajority(NodeId(dead as u32 + 1))));
    assert_eq!(c.order(change(None, Some(follower as u32 + 1))), is_missing);
    assert!(matches!(c.order(change(None, Some(dead as u32 + 1))), Reply::OperatorDone { .. }));
}

#[test]
fn a_member_is_added_again_only_with_the_same_directory() {
    let mut c = Cluster::founded();
    let done = c.order(add(4));
    assert!(matches!(done, Reply::OperatorDone { .. }));
    assert_eq!(c.order(add(4)), done);
    let other = OperatorAct::AddMember { node: NodeId(4), incarnation: Incarnation(44), address: address(4) };
    assert_eq!(c.order(other), Reply::Refused(Refusal::Members(MembersError::Used(NodeId(4)))));
    // Its number and its directory are of no use any more when it has gone.
    assert!(matches!(c.order(change(None, Some(4))), Reply::OperatorDone { .. }));
    assert_eq!(c.order(add(4)), Reply::Refused(Refusal::Members(MembersError::Used(NodeId(4)))));
    assert!(matches!(c.order(add(5)), Reply::OperatorDone { .. }));
}

#[test]
fn a_member_whose_host_has_moved_is_known_at_its_new_address() {
    let mut c = Cluster::founded();
    let leader = c.leader().expect("a leader");
    let at = |c: &mut Cluster, id: usize| c.report(leader).members[id - 1].member.address.clone();
    // Also there and back again, and one that has been a member from the beginning.
    for place in [42, 43, 2] {
        let moved =
            OperatorAct::AddMember { node: NodeId(2), incarnation: Incarnation(2), address: address(place) };
        assert!(matches!(c.order(moved), Reply::OperatorDone { .. }));
        assert_eq!((at(&mut c, 2), c.voters(leader)), (address(place), vec![1, 2, 3]));
    }
    let taken = OperatorAct::AddMember { node: NodeId(2), incarnation: Incarnation(2), address: address(3) };
    assert_eq!(c.order(taken), Reply::Refused(Refusal::Members(MembersError::Twin(NodeId(3)))));
    assert_eq!(at(&mut c, 2), address(2));
}

impl Cluster {
    /// A session writes so many blocks.
    fn write_history(&mut self, blocks: u64) {
        let (session, leader) = (self.open_for(60_000), self.leader().expect("a leader"));
        for ticket in 1..=blocks {
            self.ask(leader, acquire(session, ticket));
            self.ask(leader, Request::Release { session, ticket: Ticket(ticket) });
        }
    }

    /// Starts a node again from its disk. Its clients prove their names, and the test's is this one.
    fn restart_for(&mut self, at: usize, who: &str) {
        let Node { identity, shard, disk, .. } = &mut self.nodes[at];
        let raft = palisade_raft::Config::new(identity.node, SHARD, identity.voters.clone());
        let wal = WalConfig::new(identity, SHARD, 9);
        let mut config = ShardConfig::new(identity.node, raft, wal, identity.limits);
        founded(&mut config);
        config.authenticates = true;
        let recovered = recover_shard(disk, identity, SHARD).expect("a log");
        *shard = Shard::new(config, recovered, None, 9, self.now).expect("a shard");
        let caller = Caller::new(vec![name(who)], None).expect("a name").with_admins(&[name("cn:admin")]);
        self.turn(at, Some(Input::Identified { conn: self.conn, caller: caller.into() }));
    }

    /// What a node answers at once to all that it serves without a leader and that needs a right.
    fn answers_alone(&mut self, at: usize) -> [Reply; 4] {
        let members = Request::Read { consistency: Consistency::Stale, query: Query::Members };
        [read(Consistency::Stale), watch(Selector::Keys), members, Request::Status].map(|request| {
            let id = self.send(at, request);
            self.take(at, id).expect("an answer")
        })
    }

    /// Delivers one message at a time until the node refuses a stranger by the newest document. It must never have
    /// served so many of its answers before.
    fn catch_up_under_questions(&mut self, at: usize, answers: usize) {
        let mut places = std::collections::BTreeSet::new();
        for _ in 0..5_000 {
            let (replies, applied) = (self.answers_alone(at), self.nodes[at].shard.applied());
            let replies = &replies[..answers];
            assert!(
                replies.iter().all(|reply| matches!(reply, Reply::Refused(_))),
                "at {applied}: {replies:?}"
            );
            if replies.iter().all(is_not_allowed) {
                return assert!(places.len() > 5, "it has caught up in few steps: {places:?}");
            }
            places.insert(applied);
            self.pass_message();
        }
        panic!("it does not catch up");
    }

    /// Leaders send one block at a time.
    fn founded_with_names() -> Cluster {
        Cluster::founded_with(|config| {
            founded(config);
            (config.raft.append_bytes_max, config.raft.inflight_messages_max) = (1, 1);
        })
    }
}

fn only_for(who: &str) -> Vec<Rule> {
    vec![Rule::new(&[who], Verb::ALL, &[""])]
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_node_that_joins_shows_nothing_before_it_knows_the_newest_document() {
    for (is_revoked, restarts) in [(false, false), (true, false), (false, true)] {
        let mut c = Cluster::founded_with_names();
        c.connect(&["cn:a"]);
        if is_revoked {
            c.apply([only_for("cn:a"), only_for("cn:b")].concat(), vec![]);
        }
        c.write_history(20);
        c.apply(only_for("cn:a"), vec![]);
        c.cut = (0..3).map(|from| (from, 3)).collect();
        let id = c.join();
        c.order(add(id));
        c.restart_for(3, "cn:b");
        c.cut.clear();
        if restarts {
            while c.nodes[3].shard.applied() < LogIndex(8) {
                c.pass_message();
            }
            c.restart_for(3, "cn:b");
        }
        c.catch_up_under_questions(3, 4);
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_node_that_was_away_shows_no_data_by_a_document_that_it_will_find_replaced() {
    for restarts in [false, true] {
        let mut c = Cluster::founded_with_names();
        c.apply([only_for("cn:a"), only_for("cn:b")].concat(), vec![]);
        let (away, _) = (c.follower(), c.connect(&["cn:a"]));
        c.isolate(away);
        c.write_history(20);
        c.apply(only_for("cn:a"), vec![]);
        c.pass(REVOKED_WITHIN);
        c.connect(&["cn:b"]);
        if restarts {
            c.restart_for(away, "cn:b");
        }
        c.cut.clear();
        c.catch_up_under_questions(away, 2);
    }
}

#[test]
fn without_a_document_a_node_that_has_joined_serves_once_it_has_caught_up_and_after_a_restart_alone() {
    let served = |c: &mut Cluster| c.answers_alone(3).map(|reply| !matches!(reply, Reply::Refused(_)));
    let mut c = Cluster::founded_with_names();
    let id = c.join();
    assert!(!served(&mut c)[0] && served(&mut c)[3], "without credentials its status is open");
    c.restart_for(3, "cn:admin");
    assert!(!served(&mut c)[0] && served(&mut c)[3], "an administrator sees the status");
    c.restart_for(3, "cn:b");
    assert_eq!(served(&mut c), [false; 4]);
    c.order(add(id));
    c.pass(Duration::from_millis(500));
    assert_eq!(served(&mut c), [true; 4]);
    c.restart_for(3, "cn:b");
    let [data, .., status] = served(&mut c);
    assert!(data && status);
}

#[test]
fn a_repeated_order_succeeds_only_while_its_result_holds() {
    for replaces in [false, true] {
        let mut c = Cluster::founded();
        let id = c.join();
        c.order(add(id));
        c.pass(Duration::from_millis(500));
        assert!(matches!(c.order(change(Some(id), Some(id))), Reply::Refused(Refusal::BadRequest { .. })));
        let order = change(Some(id), replaces.then_some(c.follower() as u32 + 1));
        for act in [order.clone(), order.clone(), change(None, Some(id)), change(None, Some(id))] {
            assert!(matches!(c.order(act), Reply::OperatorDone { .. }));
        }
        assert_eq!(c.order(order), Reply::Refused(Refusal::Members(MembersError::Unknown(NodeId(id)))));
    }
}

#[test]
fn no_addition_uses_up_the_node_ids() {
    let (mut c, free) = (Cluster::founded(), palisade_types::members::FREE_NODE_ID_MAX);
    for (id, is_added) in
        [(u32::MAX, false), (free + 1, false), (free, true), (free + 2, false), (free + 1, true)]
    {
        assert_eq!(matches!(c.order(add(id)), Reply::OperatorDone { .. }), is_added, "{id}");
    }
}

#[test]
fn a_node_is_announced_until_its_removal_is_committed_also_after_a_restart() {
    let mut c = Cluster::founded();
    let leader = c.leader().expect("a leader");
    // The numbers of members that the leader would announce at a start, and that it announces now.
    let announced = |c: &Cluster| {
        let Node { identity, shard, disk, .. } = &c.nodes[leader];
        let raft = palisade_raft::Config::new(identity.node, SHARD, identity.voters.clone());
        let config =
            ShardConfig::new(identity.node, raft, WalConfig::new(identity, SHARD, 1), identity.limits);
        let recovered = recover_shard(disk, identity, SHARD).expect("a whole directory");
        let mut announcement = palisade_shard::Announcement::at_start(&config, Vec::new(), &recovered, None);
        let at_start = announcement.members().len();
        announcement.follow(shard);
        [at_start, announcement.members().len()]
    };
    c.order(add(4));
    c.send(leader, operate(change(None, Some(4))));
    while c.nodes[leader].shard.raft().others().count() == 3 {
        c.pass_message();
    }
    assert_eq!(announced(&c), [4, 4]);
    c.pass(Duration::from_millis(100));
    assert_eq!(announced(&c), [3, 3]);
}
