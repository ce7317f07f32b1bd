//! C28: memory that changes on one node alone. That node stops, and is made whole from the others.

use palisade_shard::{Stop, read_state};
use palisade_types::{Mutant, Mutants, Selector};
use palisade_wal::{Preparation, prepare_shard, reseed_steps};

use super::*;

/// Stretches of a few entries, so that they are compared often.
const EVERY: u64 = 16;

/// Works until a node stops, or all is done; gives who stopped, and why.
fn work(c: &mut Cluster, first: u64, keys: u64) -> Vec<(usize, Stop)> {
    let session = c.open();
    for ticket in first..first + keys {
        let Some(leader) = c.leader().filter(|at| !c.stopped.iter().any(|(n, _)| n == at)) else { break };
        let key = Key::new(&format!("key {ticket}")).expect("a name");
        let Request::Acquire { class, resource, mode, wait, on_death, .. } = acquire(session, ticket) else {
            unreachable!("an acquire");
        };
        let ticket = Ticket(ticket);
        c.send(leader, Request::Acquire { session, ticket, key, class, resource, mode, wait, on_death });
        c.settle();
        c.pass(Duration::from_millis(20));
    }
    std::mem::take(&mut c.stopped)
}

/// Three nodes of which one loses a bit soon.
fn harmed(change: impl Fn(&mut ShardConfig)) -> Cluster {
    Cluster::new(|config| {
        config.compare_every = EVERY;
        change(config);
    })
}

#[test]
fn replicas_that_come_to_the_same_agree_and_go_on() {
    let mut c = harmed(|_| ());
    assert_eq!(work(&mut c, 1, 60), []);
    for node in &c.nodes {
        assert!(node.shard.counters().states_agreed >= 2, "{:?}", node.shard.counters());
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn who_differs_from_a_quorum_stops_whether_it_leads_or_not_and_is_made_whole_by_the_others() {
    let mut led = 0;
    for victim in 0..3 {
        let id = NodeId(victim as u32 + 1);
        let mut c = harmed(|config| {
            config.harm_at = (config.node == id).then_some(LogIndex(20));
        });
        let was_leader = c.leader() == Some(victim);
        led += u32::from(was_leader);
        let stopped = work(&mut c, 1, 60);
        let [(at, Stop::Differs { own, agreed, .. })] = &stopped[..] else { panic!("{stopped:?}") };
        assert!(*at == victim && own != agreed);
        // What its driver does: all state is given up, durably, and the process ends.
        let others: Vec<usize> = (0..3).filter(|n| *n != victim).collect();
        let n = &mut c.nodes[victim];
        let steps = reseed_steps(&n.disk, &n.identity, SHARD, "its state differs").expect("steps");
        perform(&mut n.disk, steps);
        let recovered = loop {
            match prepare_shard(&n.disk, &n.identity, SHARD, Mutants::NONE).expect("others can help") {
                Preparation::Ready(recovered) => break *recovered,
                Preparation::Steps { ops, .. } => perform(&mut n.disk, ops),
            }
        };
        let raft = palisade_raft::Config::new(id, SHARD, n.identity.voters.clone());
        let wal = WalConfig::new(&n.identity, SHARD, 99);
        let config = ShardConfig::new(id, raft, wal, n.identity.limits);
        let state =
            recovered.snapshot.map(|s| read_state(&n.disk, &n.identity, &config, s).expect("a state"));
        assert!(recovered.repair.is_some() && state.is_none(), "it begins with nothing");
        n.shard = Shard::new(config, recovered, state, 98, c.now).expect("a shard");
        shows_nothing_in_repair(&mut c, victim, &others);
        c.pass_until(|c| c.nodes[victim].shard.repair().is_none() && c.leader().is_some());
        c.pass(Duration::from_millis(500));
        let digest = |c: &Cluster, at: usize| c.nodes[at].shard.machine().digest();
        assert!(others.iter().all(|other| digest(&c, *other) == digest(&c, victim)), "it is whole again");
    }
    assert_eq!(led, 1, "one of them led");
}

/// It knows a leader, who does not hear it: so its repair does not end. What it has could be of any time.
fn shows_nothing_in_repair(c: &mut Cluster, at: usize, others: &[usize]) {
    c.cut = others.iter().map(|other| (at, *other)).collect();
    c.pass_until(|c| c.nodes[at].shard.leader().is_some());
    assert!(c.nodes[at].shard.repair().is_some());
    let watch = Request::Watch { watch: 1, selector: Selector::Keys, present: true, cursor: None };
    for request in [read(Consistency::Stale), watch] {
        let asked = c.send(at, request);
        let answer = c.take(at, asked);
        assert!(matches!(answer, Some(Reply::Refused(Refusal::NotLeader { leader: Some(_) }))), "{answer:?}");
    }
    c.cut.clear();
}

fn perform(disk: &mut SimDisk, ops: Vec<palisade_wal::DiskOp>) {
    for op in ops {
        let id = op.id();
        disk.begin(op);
        disk.complete(id).expect("a disk that works");
    }
}

#[test]
fn a_changed_record_that_nothing_asks_for_shows_in_the_next_snapshot() {
    let mut c = Cluster::new(|config| {
        config.snapshot_bytes = 50 * 1024;
        config.harm_at = (config.node == NodeId(2)).then_some(LogIndex(20));
    });
    let stopped = work(&mut c, 1, 60);
    assert!(matches!(stopped[..], [(1, Stop::Differs { .. })]), "{stopped:?}");
}

#[test]
fn where_nothing_has_a_quorum_all_stop_and_say_who_had_what() {
    let mut c = harmed(|config| config.harm_at = Some(LogIndex(20)));
    let stopped = work(&mut c, 1, 60);
    assert!(!stopped.is_empty() && stopped.iter().all(|(_, stop)| matches!(stop, Stop::Split { .. })));
    let text = stopped[0].1.to_string();
    assert!((1..=3).all(|node| text.contains(&format!("node {node} has "))), "{text}");
}

#[test]
fn a_replica_that_differs_and_goes_on_is_found() {
    let mut c = harmed(|config| {
        config.mutants = Mutants::only(Mutant::DivergedReplicaGoesOn);
        config.harm_at = (config.node == NodeId(2)).then_some(LogIndex(20));
    });
    assert_eq!(work(&mut c, 1, 60), [], "nobody notices");
    let digests: Vec<u128> = c.nodes.iter().map(|n| n.shard.machine().digest()).collect();
    assert!(digests[0] == digests[2] && digests[0] != digests[1]);
}
