//! Older data is raised to the lowest served version before anything is served. Beyond that version, the cluster rises
//! once every member supports the next one. `leaps.rs` tests the raise that comes with a leap.

use palisade_shard::Stop;
use palisade_types::access::Limit;
use palisade_types::{ClusterVersion, Mutant, Mutants};

use super::*;

pub(crate) const OLD: ClusterVersion = ClusterVersion::OFFERS;
const NEW: ClusterVersion = ClusterVersion::ACCOUNTS;

/// A request that needs [`NEW`].
pub(crate) fn new_request() -> Request {
    let mut limit = Limit::default();
    (limit.who, limit.bounds.watches) = (vec!["*".into()], Some(5));
    access::set_access(vec![access::all_for("anonymous")], vec![limit])
}

impl Cluster {
    /// A node tells the others what it supports, or is gone.
    pub(crate) fn say(&mut self, node: usize, version: Option<ClusterVersion>) {
        for other in (0..3).filter(|n| *n != node) {
            self.turn(other, Some(Input::Supports { node: NodeId(node as u32 + 1), version }));
        }
        self.settle();
    }

    pub(crate) fn versions(&mut self) -> Vec<ClusterVersion> {
        self.pass(Duration::from_millis(300));
        self.nodes.iter().map(|n| n.shard.machine().version()).collect()
    }
}

#[test]
fn the_version_rises_once_the_last_member_supports_the_next_and_only_then_is_it_let_through() {
    let mut c = Cluster::new(|config| (config.serves_from, config.begins_at) = (OLD, OLD));
    let leader = c.leader().expect("a leader");
    let others: Vec<usize> = (0..3).filter(|n| *n != leader).collect();
    let ids: Vec<NodeId> = others.iter().map(|n| NodeId(*n as u32 + 1)).collect();
    assert_eq!(c.versions(), [OLD; 3], "nobody has said anything");
    c.say(others[0], Some(NEW));
    c.say(others[1], Some(OLD));
    assert_eq!(c.versions(), [OLD; 3]);
    let refused = |held_by| Err(Refusal::NotYet { needed: NEW, present: OLD, held_by });
    assert_eq!(c.nodes[leader].shard.requires(NEW), refused(vec![ids[1]]));
    assert_eq!(c.nodes[leader].shard.requires(OLD), Ok(()));
    c.connect(&["cn:admin"]);
    let before = c.nodes[leader].shard.applied();
    assert_eq!(c.ask(leader, new_request()), Reply::Refused(refused(vec![ids[1]]).unwrap_err()));
    assert_eq!(c.nodes[leader].shard.applied(), before);
    // The one that supports it may come back with an older build.
    c.say(others[0], None);
    c.say(others[1], Some(NEW));
    assert_eq!(c.versions(), [OLD; 3]);
    let error = c.nodes[leader].shard.requires(NEW).unwrap_err();
    assert!(error.to_string().contains(&format!("held back by node {}", ids[0])), "{error}");
    c.say(others[0], Some(NEW));
    assert_eq!(c.versions(), [NEW; 3]);
    assert!(matches!(c.ask(leader, new_request()), Reply::OperatorDone { .. }));
}

/// A cluster of this version in which a session holds a lock. Two nodes are restarted with today's build, the third is
/// gone, and one of the two has just won the election.
fn elected_on_data_of(version: ClusterVersion) -> (Cluster, usize, SessionId) {
    let mut c = Cluster::new(|config| {
        (config.supports, config.serves_from, config.begins_at) = (version, version, version)
    });
    let session = c.open();
    assert!(matches!(c.ask_leader(acquire(session, 1)), Reply::Granted { .. }));
    assert_eq!(c.versions(), [version; 3]);
    c.isolate(2);
    (0..3).for_each(|node| room::restart(&mut c, node, |_| ()));
    for _ in 0..2_000 {
        c.now = c.now + Duration::from_millis(10);
        (0..2).for_each(|node| c.turn(node, None));
        while let Some(at) = deliver_one(&mut c) {
            if c.nodes[at].shard.status().role == "leader" {
                return (c, at, session);
            }
        }
    }
    panic!("nobody is elected");
}

/// Returns the node that the message was for.
pub(crate) fn deliver_one(c: &mut Cluster) -> Option<usize> {
    c.wire.retain(|(from, to, _)| !c.cut.contains(&(*from, *to)));
    let (from, to, message) = c.wire.pop_front()?;
    c.turn(to, Some(Input::Peer { from: NodeId(from as u32 + 1), message }));
    Some(to)
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn older_data_is_raised_with_a_member_missing_before_anything_is_proposed_or_answered() {
    for version in (2..ClusterVersion::OLDEST_SERVED.0).map(ClusterVersion) {
        let (mut c, leader, session) = elected_on_data_of(version);
        let first_entry = c.nodes[leader].shard.status().last;
        let open = Request::OpenSession { token: SessionToken(2), ttl_ms: 0, owner: None, incarnation: None };
        let attach = Request::Attach { token: SessionToken(1), session };
        let release = tokens::with_token(Request::Release { session, ticket: Ticket(7) });
        let ids = [open, attach, release, read(Consistency::Linearizable)].map(|it| c.send(leader, it));
        while c.nodes[leader].shard.machine().version() == version {
            let Node { shard, replies, .. } = &c.nodes[leader];
            assert!(!shard.is_serving() && replies.is_empty(), "{replies:?}");
            assert!(shard.status().last.0 <= first_entry.0 + 3, "only a raise, a date and a leap follow");
            c.tell_dates();
            deliver_one(&mut c).expect("the raise is on its way");
        }
        assert_eq!(c.versions()[..2], [ClusterVersion::OLDEST_SERVED; 2]);
        let replies = ids.map(|id| c.take(leader, id).expect("an answer"));
        assert!(matches!(
            replies,
            [Reply::Opened { .. }, Reply::Attached { .. }, Reply::Finished { .. }, Reply::Described { .. }]
        ));
        assert!(
            matches!(c.ask(leader, acquire(session, 1)), Reply::Granted { .. }),
            "it still holds the lock"
        );
        c.cut.clear();
        c.pass(Duration::from_secs(1));
        assert!(c.nodes.iter().all(|it| it.shard.machine().digest() == c.nodes[0].shard.machine().digest()));
    }
}

/// Everything that arrives while a shard is at work may make it stop.
fn run_until_stop(c: &mut Cluster, at: usize) -> Stop {
    let mut out = Actions::default();
    for _ in 0..200 {
        c.now = c.now + Duration::from_millis(10);
        (0..3).filter(|n| *n != at).for_each(|n| c.turn(n, None));
        while let Some((from, to, message)) = c.wire.pop_front() {
            let input = Input::Peer { from: NodeId(from as u32 + 1), message };
            if to != at {
                c.turn(to, Some(input));
                continue;
            }
            let n = &mut c.nodes[at];
            n.shard.handle(c.now, input, &mut out);
            n.shard.finish_turn(c.now, &mut out);
            for op in std::mem::take(&mut out.disk) {
                let id = op.id();
                n.disk.begin(op);
                let result = n.disk.complete(id);
                n.shard.handle(c.now, Input::Disk { id, result }, &mut out);
            }
            n.shard.finish_turn(c.now, &mut out);
            n.shard.apply_turn(c.now, &mut out);
            c.wire.extend(out.peers.drain(..).map(|(to, m)| (at, to.0 as usize - 1, m)));
            if let Some(stop) = out.stop {
                return stop;
            }
        }
    }
    panic!("node {} does not stop", at + 1);
}

#[test]
fn a_node_holds_the_cluster_back_whether_it_leads_or_not_and_stops_where_that_has_risen_without_it() {
    let mut led = 0;
    for held in 0..3 {
        let id = NodeId(held as u32 + 1);
        let mut c = Cluster::new(|config| {
            config.begins_at = OLD;
            (config.supports, config.serves_from) = (if config.node == id { OLD } else { NEW }, OLD)
        });
        (0..3).for_each(|node| c.say(node, Some(if node == held { OLD } else { NEW })));
        assert_eq!(c.versions(), [OLD; 3]);
        let leader = c.leader().expect("a leader");
        let refused = Refusal::NotYet { needed: NEW, present: OLD, held_by: vec![id] };
        assert_eq!(c.nodes[leader].shard.requires(NEW), Err(refused));
        if leader == held {
            led += 1;
            continue;
        }
        // An older build that took the place of a newer one after that had introduced itself.
        let said = Input::Supports { node: id, version: Some(NEW) };
        let mut out = Actions::default();
        c.nodes[leader].shard.handle(c.now, said, &mut out);
        assert_eq!(run_until_stop(&mut c, held), Stop::Version { version: NEW, supports: OLD });
    }
    assert_eq!(led, 1, "one of them leads: the seeds are the same");
}

#[test]
fn a_version_that_is_raised_too_early_or_not_asked_for_is_found() {
    let held_back = |mutants| {
        let mut c = Cluster::new(|config| {
            (config.mutants, config.serves_from, config.begins_at) = (mutants, OLD, OLD)
        });
        (0..3).for_each(|node| c.say(node, Some(OLD)));
        let versions = c.versions();
        let leader = c.leader().expect("a leader");
        versions == [OLD; 3] && c.nodes[leader].shard.requires(NEW).is_err()
    };
    assert!(held_back(Mutants::NONE));
    assert!(!held_back(Mutants::only(Mutant::RaiseWithoutSupport)));
    assert!(!held_back(Mutants::only(Mutant::SkipVersionCheck)));
}
