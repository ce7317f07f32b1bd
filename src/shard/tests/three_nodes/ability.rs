//! Changes of members, transfers and the advice on restarts agree on which voters are able.

use palisade_types::restart::RestartAdvice;
use palisade_types::{MembersError, Mutant, Mutants};

use super::members::{add, change, founded, operate};
use super::*;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Silent,
    HungDisk,
    FullDisk,
}

const FAULTS: [Fault; 3] = [Fault::Silent, Fault::HungDisk, Fault::FullDisk];

pub(super) fn id(at: usize) -> u32 {
    at as u32 + 1
}

/// Three voters and the learner 4. Returns the leader first, and then the followers.
pub(super) fn cluster(mutants: Mutants) -> (Cluster, [usize; 3]) {
    let settings = |config: &mut ShardConfig| {
        founded(config);
        (config.wal.segment_bytes, config.mutants) = (256 << 10, mutants);
    };
    let mut c = Cluster::founded_with(settings);
    c.nodes.push(node(4, 3, &settings, c.now));
    c.order(add(4));
    c.pass(Duration::from_secs(2));
    let leader = c.leader().expect("a leader");
    (c, [0, 1, 2].map(|n| (leader + n) % 3))
}

pub(super) fn can_lock(c: &mut Cluster) -> bool {
    let Some(leader) = c.leader() else { return false };
    let token = SessionToken(u128::from(c.next_id) + 2);
    let asked =
        c.send(leader, Request::OpenSession { token, ttl_ms: 60_000, owner: None, incarnation: None });
    c.pass(Duration::from_millis(20));
    let Some(Reply::Opened { session, .. }) = c.take(leader, asked) else { return false };
    let asked = c.send(leader, acquire(session, 1));
    c.send(leader, Request::Release { session, ticket: Ticket(1) });
    c.pass(Duration::from_millis(20));
    matches!(c.take(leader, asked), Some(Reply::Granted { .. }))
}

fn fill(c: &mut Cluster, nodes: &[usize]) {
    nodes.iter().for_each(|&at| c.nodes[at].disk.set_quota(Some(0)));
    let is_full = (0..500).any(|_| {
        can_lock(c);
        nodes.iter().all(|&at| c.nodes[at].shard.wal().is_out_of_space())
    });
    assert!(is_full);
    c.pass(Duration::from_millis(200));
}

fn strike(c: &mut Cluster, at: usize, fault: Fault) {
    match fault {
        Fault::Silent => c.isolate(at),
        Fault::HungDisk => c.nodes[at].hung = Some(Vec::new()),
        Fault::FullDisk => fill(c, &[at]),
    }
}

/// The answer to an order, after the leader has had time to notice any fault.
fn outcome(c: &mut Cluster, act: OperatorAct) -> Option<Reply> {
    let leader = c.leader().expect("a leader");
    let asked = c.send(leader, operate(act));
    c.pass(Duration::from_secs(6));
    c.take(leader, asked)
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn no_change_begins_that_needs_a_voter_which_cannot_write() {
    for (fault, goes) in FAULTS.into_iter().flat_map(|fault| [(fault, 0), (fault, 1)]) {
        let (mut c, voters @ [.., hurt]) = cluster(Mutants::NONE);
        strike(&mut c, hurt, fault);
        let refused = Some(Reply::Refused(Refusal::Members(MembersError::NoMajority(NodeId(id(hurt))))));
        // The first attempt comes before the leader can know of the fault.
        for _ in 0..2 {
            assert_eq!(outcome(&mut c, change(None, Some(id(voters[goes])))), refused, "{fault:?}");
            assert!(can_lock(&mut c), "{fault:?}");
        }
        assert!(matches!(c.order(change(Some(4), Some(id(hurt)))), Reply::OperatorDone { .. }));

        let (mut c, voters @ [.., hurt]) = cluster(Mutants::only(Mutant::AnsweringVoterIsAble));
        strike(&mut c, hurt, fault);
        outcome(&mut c, change(None, Some(id(voters[goes]))));
        assert!(!can_lock(&mut c), "{fault:?}");
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_learner_that_cannot_write_is_not_promoted() {
    for fault in FAULTS {
        let (mut c, _) = cluster(Mutants::NONE);
        strike(&mut c, 3, fault);
        let answer = outcome(&mut c, change(Some(4), None));
        assert!(matches!(answer, Some(Reply::Refused(Refusal::NotCaughtUp { .. }))), "{fault:?}: {answer:?}");
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn neither_a_restart_nor_a_transfer_counts_on_a_voter_that_cannot_write() {
    for (fault, which) in FAULTS.into_iter().flat_map(|fault| [(fault, 1), (fault, 2)]) {
        let (mut c, voters @ [leader, ..]) = cluster(Mutants::NONE);
        let (hurt, well) = (voters[which], voters[3 - which]);
        strike(&mut c, hurt, fault);
        assert!(can_lock(&mut c));
        c.pass(Duration::from_secs(6));
        c.exchange_health();
        let overview = c.nodes[leader].shard.overview().expect("members");
        assert_eq!(
            [well, hurt].map(|at| overview.restart_advice(overview.members[at].node) == RestartAdvice::Safe),
            [false, fault != Fault::FullDisk]
        );
        let answer = c.ask(leader, transfer(term(&c, leader), Some(id(hurt))));
        assert_eq!(answer, Reply::Refused(Refusal::NotHandedOver { leader: NodeId(id(leader)) }));
        let before = term(&c, leader);
        c.ask(leader, transfer(before, None));
        assert_eq!((c.leader(), term(&c, well)), (Some(well), before + 1), "{fault:?}");
    }
}

#[test]
fn a_cluster_that_depends_on_full_disks_can_replace_them_but_keeps_its_good_disk() {
    let (mut c, [leader, a, b]) = cluster(Mutants::NONE);
    fill(&mut c, &[a, b]);
    let answer = c.order(change(None, Some(id(leader))));
    assert!(matches!(answer, Reply::Refused(Refusal::Members(MembersError::NoMajority(_)))), "{answer:?}");
    for act in [change(None, Some(id(a))), change(Some(4), Some(id(b)))] {
        assert!(matches!(c.order(act), Reply::OperatorDone { .. }));
    }
    assert!(can_lock(&mut c));
}
