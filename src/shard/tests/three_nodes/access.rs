//! Names and rights on their way through a cluster: what is shown, what is on record, and when a document counts.

use std::sync::Arc;

use palisade_shard::REVOKED_WITHIN;
use palisade_types::access::{Document, Limit, Rule, Verb};
use palisade_types::{AnyEvent, Caller, Mutant, Mutants, Selector, Value};

use super::*;

pub(crate) fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

pub(crate) fn set_access(rules: Vec<Rule>, limits: Vec<Limit>) -> Request {
    Request::SetAccess {
        document: Arc::new(Document::new(rules, limits).expect("a document")),
        if_revision: None,
    }
}

pub(crate) fn watch(selector: Selector) -> Request {
    Request::Watch { watch: 1, selector, present: true, cursor: None }
}

pub(crate) fn is_not_allowed(reply: &Reply) -> bool {
    matches!(reply, Reply::Refused(refusal) if refusal.is_not_allowed())
}

pub(crate) fn all_for(who: &str) -> Rule {
    Rule::new(&[who], Verb::ALL, &[""])
}

impl Cluster {
    /// Requests come from a new connection with these names.
    pub(crate) fn connect(&mut self, names: &[&str]) -> ConnId {
        self.next_id += 1;
        self.conn = ConnId(100 + self.next_id);
        let caller = Caller::new(names.iter().map(|text| name(text)).collect(), Some(name("10.0.0.1:5")));
        let caller = Arc::new(caller.expect("few names").with_admins(&[name("cn:admin")]));
        (0..3).for_each(|at| {
            self.turn(at, Some(Input::Identified { conn: self.conn, caller: caller.clone() }))
        });
        self.conn
    }

    /// An administrator applies a document.
    pub(crate) fn apply(&mut self, rules: Vec<Rule>, limits: Vec<Limit>) {
        let conn = self.conn;
        self.connect(&["cn:admin"]);
        assert!(matches!(self.ask_leader(set_access(rules, limits)), Reply::OperatorDone { .. }));
        self.conn = conn;
    }

    pub(crate) fn ask_leader(&mut self, request: Request) -> Reply {
        self.ask(self.leader().expect("a leader"), request)
    }

    fn query(&mut self, at: usize, query: Query) -> Reply {
        self.ask(at, Request::Read { consistency: Consistency::Linearizable, query })
    }

    fn put_keys(&mut self, conn: ConnId, session: SessionId, keys: &[&str]) {
        let before = std::mem::replace(&mut self.conn, conn);
        for key in keys {
            let put = Request::Put {
                session,
                ticket: Ticket(self.next_id),
                key: name(key),
                value: Value::default(),
            };
            assert!(matches!(self.ask_leader(put), Reply::PutDone { .. }));
        }
        self.conn = before;
    }

    /// What a node has pushed for watches since the last call, a text for each push.
    fn watched(&mut self, at: usize) -> Vec<String> {
        let text = |(event, by): (AnyEvent, Option<palisade_types::Actor>)| match event {
            AnyEvent::Plain(event) => {
                format!("{} by {};", event.key.expect("a key"), by.expect("a name").name)
            }
            AnyEvent::Note(note) => panic!("{note:?}"),
        };
        let told = |push| match push {
            Push::Events { events, .. } => {
                Some(events.decode_with_actors().expect("events").into_iter().map(text).collect())
            }
            Push::WatchEnded { .. } => Some("ended".to_owned()),
            _ => None,
        };
        self.nodes[at].pushes.drain(..).filter_map(told).collect()
    }

    /// The whole audit, read in pages of one row.
    fn audit(&mut self) -> Vec<String> {
        let row = |skip| match self.query(self.follower(), Query::Audit { after: Revision(0), skip, rows: 1 })
        {
            Reply::Audit { mut rows, .. } => rows.pop(),
            other => panic!("{other:?}"),
        };
        (0..)
            .map_while(row)
            .map(|row| format!("{} {}", row.what, row.by.as_ref().map_or("-", |by| &by.name)))
            .collect()
    }
}

#[test]
fn pages_and_watches_show_what_may_be_read_and_no_trace_of_the_rest() {
    for at in 0..3 {
        let mut c = Cluster::new(|_| ());
        let rules = |keys: &[&str]| vec![all_for("cn:w"), Rule::new(&["cn:r"], &[Verb::Read], keys)];
        c.apply(rules(&["b/", "c/", "e/", "g/"]), vec![]);
        let (writer, session) = (c.connect(&["cn:w"]), c.open());
        c.connect(&["cn:r"]);
        c.put_keys(writer, session, &["a/1", "b/1", "b/2", "d/1", "e/1", "f/1"]);
        for rows in [1, 2, 9] {
            let mut keys: Vec<Key> = Vec::new();
            loop {
                let page = c.query(at, Query::ListValues { prefix: None, after: keys.last().cloned(), rows });
                let Reply::Values { rows, more, .. } = page else { panic!("{page:?}") };
                assert!(!rows.is_empty());
                keys.extend(rows.into_iter().map(|row| row.key));
                if !more {
                    break;
                }
            }
            assert_eq!(keys, ["b/1", "b/2", "e/1"].map(name));
        }
        c.ask(at, watch(Selector::Keys));
        assert_eq!(c.watched(at), ["b/1 by cn:w;b/2 by cn:w;e/1 by cn:w;"]);
        c.apply(rules(&["g/", "e/", "c/", "b/"]), vec![]);
        c.put_keys(writer, session, &["a/2", "c/1", "d/2"]);
        assert_eq!(c.watched(at), ["c/1 by cn:w;"]);
        c.apply(rules(&["b/"]), vec![]);
        c.put_keys(writer, session, &["c/2", "b/3"]);
        assert_eq!(c.watched(at), ["ended"]);
    }
}

#[test]
fn a_command_that_was_admitted_before_a_document_and_stands_behind_it_is_refused() {
    let mut c = Cluster::new(|_| ());
    let (leader, _, session) = (c.leader().unwrap(), c.connect(&["cn:a"]), c.open());
    c.send(leader, set_access(vec![], vec![]));
    let late = [c.send(leader, acquire(session, 1)), c.send(leader, transfer(term(&c, leader), None))];
    c.pass(Duration::from_millis(100));
    assert!(late.into_iter().all(|id| is_not_allowed(&c.take(leader, id).unwrap())));
    assert_eq!(c.leader(), Some(leader));
}

#[test]
fn a_session_whose_eviction_a_document_refuses_still_expires() {
    let expires = |mutants| {
        let mut c = Cluster::new(|config| config.mutants = mutants);
        let (leader, _, session) = (c.leader().unwrap(), c.connect(&["cn:a"]), c.open_for(2_000));
        c.send(leader, set_access(vec![], vec![]));
        let act = OperatorAct::Evict { session };
        let late = c.send(leader, Request::Operate { by: name("a"), reason: name("why"), act });
        c.pass(Duration::from_millis(100));
        assert!(is_not_allowed(&c.take(leader, late).unwrap()));
        c.pass(Duration::from_secs(4));
        c.nodes[leader].shard.machine().session(session).is_none()
    };
    assert!(expires(Mutants::NONE));
    assert!(!expires(Mutants::only(Mutant::RefusedEvictionStopsClock)));
}

#[test]
fn a_node_that_is_cut_off_ends_up_showing_only_its_status() {
    let mut c = Cluster::new(|_| ());
    c.apply(vec![all_for("cn:a")], vec![]);
    let (alone, _) = (c.follower(), c.connect(&["cn:a"]));
    c.isolate(alone);
    c.pass(REVOKED_WITHIN - Duration::from_secs(1));
    described(&c.ask(alone, read(Consistency::Stale)));
    c.pass(Duration::from_secs(1));
    assert_eq!(c.ask(alone, read(Consistency::Stale)), Reply::Refused(Refusal::NotLeader { leader: None }));
    assert!(matches!(c.ask(alone, Request::Status), Reply::Status(_)));
    c.cut.clear();
    c.pass(Duration::from_secs(1));
    described(&c.ask(alone, read(Consistency::Stale)));
}

#[test]
fn a_node_that_restarts_alone_does_not_forget_the_document() {
    let mut c = Cluster::new(|_| ());
    c.apply(vec![all_for("cn:a")], vec![]);
    let alone = c.follower();
    c.isolate(alone);
    let Node { identity, shard, disk, .. } = &mut c.nodes[alone];
    let raft = palisade_raft::Config::new(identity.node, SHARD, identity.voters.clone());
    let config = ShardConfig::new(identity.node, raft, WalConfig::new(identity, SHARD, 9), identity.limits);
    *shard = Shard::new(config, recover_shard(disk, identity, SHARD).unwrap(), None, 9, c.now).unwrap();
    assert!(is_not_allowed(&c.ask(alone, Request::Status)));
    assert!(matches!(c.ask(alone, read(Consistency::Stale)), Reply::Refused(_)));
}

#[test]
fn a_session_is_taken_over_once_and_follows_the_names_of_its_owner() {
    let mut c = Cluster::new(|_| ());
    let session = c.open();
    c.ask_leader(acquire(session, 1));
    for (names, may) in
        [(&["cn:a"][..], true), (&[], false), (&["cn:b"], false), (&["uri:x:a", "cn:a"], true)]
    {
        c.connect(names);
        let token = SessionToken(1);
        let reopen = Request::OpenSession { token, ttl_ms: 0, owner: None, incarnation: None };
        for request in [Request::Attach { token, session }, reopen] {
            assert_eq!(is_not_allowed(&c.ask_leader(request)), !may, "{names:?}");
        }
    }
    c.apply(vec![all_for("uri:x:a")], vec![]);
    assert!(
        matches!(c.ask_leader(acquire(session, 2)), Reply::Denied { .. }),
        "it holds its lock, and may ask"
    );
    c.ask_leader(Request::Operate {
        by: name("cn:b"),
        reason: name("why"),
        act: OperatorAct::Evict { session },
    });
    let taken = "session-taken-over cn:a";
    let expected = [
        "session-opened -",
        "granted -",
        taken,
        taken,
        "access-applied cn:admin",
        "evict uri:x:a",
        "session-ended cn:a",
        "released cn:a",
    ];
    assert_eq!(c.audit(), expected);
    let acts = c.query(0, Query::ListOperatorActs { after: Revision(0), rows: 1 });
    assert!(matches!(acts, Reply::OperatorActs { rows, .. } if rows[0].by == name("uri:x:a")));
}

#[test]
fn an_agent_s_sessions_have_the_rights_of_their_own_names() {
    let mut c = Cluster::new(|_| ());
    c.apply(
        vec![
            all_for("dns:h"),
            Rule::new(&["dns:h/j"], &[Verb::Lock], &["j"]),
            all_for("dns:h/k"),
            all_for("dns:g/k"),
        ],
        vec![],
    );
    c.connect(&["dns:h"]);
    let open =
        |who, token| Request::OpenSessionFor { name: name(who), token, ttl_ms: 0, tags: Box::default() };
    assert!(is_not_allowed(&c.ask_leader(open("dns:g/k", SessionToken(3)))));
    let sessions = [("dns:h/j", SessionToken(1)), ("dns:h/k", SessionToken(2))].map(|(who, token)| {
        let Reply::Opened { session, .. } = c.ask_leader(open(who, token)) else { panic!("{who}") };
        (token, session)
    });
    c.connect(&["dns:h"]);
    for (token, session) in sessions {
        assert!(matches!(c.ask_leader(Request::Attach { token, session }), Reply::Attached { .. }));
    }
    assert!(is_not_allowed(&c.ask_leader(acquire(sessions[0].1, 1))));
    assert!(matches!(c.ask_leader(acquire(sessions[1].1, 1)), Reply::Granted { .. }));
}

#[test]
fn a_rate_slows_its_own_tenant_and_never_its_renewals_or_releases() {
    for (who, prefix) in [(vec!["*".to_owned()], None), (vec![], Some("k".to_owned()))] {
        let (mut c, mut limit) = (Cluster::new(|_| ()), Limit::default());
        (limit.who, limit.prefix, limit.bounds.requests_per_second) = (who, prefix, Some(4));
        let (leader, own, session) = (c.leader().unwrap(), c.connect(&["cn:a"]), c.open());
        c.ask(leader, acquire(session, 1));
        c.apply(vec![all_for("cn:a")], vec![limit]);
        let burst = |c: &mut Cluster| {
            let ids: Vec<RequestId> = (0..9).map(|_| c.send(leader, read(Consistency::Stale))).collect();
            ids.into_iter().filter(|id| matches!(c.take(leader, *id), Some(Reply::Described { .. }))).count()
        };
        c.connect(&["cn:stranger"]);
        assert_eq!(burst(&mut c), 0);
        c.conn = own;
        assert_eq!(burst(&mut c), 4);
        assert!(matches!(c.ask(leader, acquire(session, 2)), Reply::Refused(Refusal::Busy { .. })));
        assert_eq!(
            c.ask(leader, Request::Renew { sessions: vec![session] }),
            Reply::Renewed { refused: vec![] }
        );
        assert!(matches!(
            c.ask(leader, Request::Release { session, ticket: Ticket(1) }),
            Reply::Finished { .. }
        ));
        c.pass(Duration::from_millis(500));
        assert_eq!(burst(&mut c), 2);
    }
}

#[test]
fn a_write_counts_once_for_the_rate_of_a_prefix_whichever_of_its_keys_are_there() {
    use palisade_types::write::{Change, Write};

    for keys in [["k1", "x"], ["x", "k1"], ["k1", "k2"]] {
        let (mut c, mut limit) = (Cluster::new(|_| ()), Limit::default());
        (limit.prefix, limit.bounds.requests_per_second) = (Some("k".to_owned()), Some(4));
        c.connect(&["cn:a"]);
        let (leader, session) = (c.leader().unwrap(), c.open());
        c.apply(vec![all_for("cn:a")], vec![limit]);
        let write = Write::new(&[], &keys.map(|key| Change::Delete { key })).unwrap();
        let request = |ticket| Request::Write { session, ticket: Ticket(ticket), write: write.clone() };
        let ids: Vec<RequestId> = (1..10).map(|ticket| c.send(leader, request(ticket))).collect();
        let is_busy = |reply| matches!(reply, Some(Reply::Refused(Refusal::Busy { .. })));
        assert_eq!(ids.into_iter().filter(|id| is_busy(c.take(leader, *id))).count(), 5, "{keys:?}");
    }
}
