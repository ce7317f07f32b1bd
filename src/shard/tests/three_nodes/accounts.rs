//! Accounts: what a node counts for them, who may see them, and the quotas that a node enforces by itself.

use std::sync::Arc;

use palisade_types::access::{Limit, Rule, Verb};
use palisade_types::usage::{Account, Quota, UsagePage};
use palisade_types::write::{Change, Guard, Write};
use palisade_types::{Caller, ClusterLimit, LimitChanges, Selector, Value};

use super::access::{all_for, name};
use super::*;

fn cluster() -> (Cluster, usize) {
    let c = Cluster::new(|_| ());
    let leader = c.leader().expect("a leader");
    (c, leader)
}

fn rules() -> Vec<Rule> {
    vec![all_for("cn:ops"), Rule::new(&["cn:{team}"], &[Verb::Lock, Verb::Put, Verb::Read], &["{team}/"])]
}

fn limit(scope: &str, set: fn(&mut Limit)) -> Limit {
    let mut limit = Limit::default();
    if scope.ends_with('/') {
        limit.prefix = Some(scope.into());
    } else {
        limit.who.push(scope.into());
    }
    set(&mut limit);
    limit
}

fn watch(watch: u64, key: &str) -> Request {
    Request::Watch { watch, selector: Selector::Key(name(key)), present: false, cursor: None }
}

impl Cluster {
    fn page(&mut self, at: usize, own: bool, after: Option<Account>, rows: u32) -> UsagePage {
        let read =
            Request::Read { consistency: Consistency::Stale, query: Query::Usage { own, after, rows } };
        match self.ask(at, read) {
            Reply::Usage { page, .. } => *page,
            other => panic!("{other:?}"),
        }
    }

    /// The accounts that the present connection sees, read in pages of one row, with what they use of one quota.
    fn usage(&mut self, at: usize, quota: Quota) -> Vec<String> {
        let (mut lines, mut after) = (Vec::new(), None);
        loop {
            let UsagePage { mut rows, more, .. } = self.page(at, false, after, 1);
            let row = rows.pop().expect("a page has a row");
            let of = row.quotas[quota].map(|limit| format!("/{limit}")).unwrap_or_default();
            lines.extend(row.used[quota].map(|used| format!("{} {used}{of}", row.account.name)));
            if !more {
                return lines;
            }
            after = Some(row.account);
        }
    }

    fn refusal(&mut self, at: usize, request: Request) -> String {
        match self.ask(at, request) {
            Reply::Refused(refusal) => refusal.to_string(),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_quota_of_watches_counts_all_connections_and_every_way_a_watch_ends() {
    for (scope, named) in [("cn:*", r#"watches of "cn:a""#), ("{team}/", r#"watches under "a/""#)] {
        let (mut c, at) = cluster();
        let first = c.connect(&["cn:a"]);
        c.ask(at, watch(1, "a/1"));
        c.apply(rules(), vec![limit(scope, |it| it.bounds.watches = Some(2))]);
        let is_admitted =
            |c: &mut Cluster, id, key| matches!(c.ask(at, watch(id, key)), Reply::Watching { .. });
        c.connect(&["cn:b"]);
        assert!(is_admitted(&mut c, 1, "b/1"));
        c.connect(&["cn:a"]);
        assert!(is_admitted(&mut c, 1, "a/1"));
        assert!(c.refusal(at, watch(2, "a/2")).contains(named));
        c.ask(at, Request::Unwatch { watch: 1 });
        assert!(
            !is_admitted(&mut c, 1, "b/1") && is_admitted(&mut c, 2, "a/2") && !is_admitted(&mut c, 3, "a/3")
        );
        c.turn(at, Some(Input::ConnClosed { conn: first }));
        assert!(is_admitted(&mut c, 3, "a/3") && !is_admitted(&mut c, 4, "a/4"));
        // This ends all watches of the teams.
        c.apply(vec![all_for("cn:ops")], vec![]);
        c.pass(Duration::from_secs(6));
        c.apply(rules(), vec![limit(scope, |it| it.bounds.watches = Some(1))]);
        assert!(is_admitted(&mut c, 5, "a/5") && !is_admitted(&mut c, 6, "a/6"));
    }
}

#[test]
fn a_name_with_all_its_connections_gets_another_once_one_has_closed() {
    let (mut c, at) = cluster();
    let first = c.connect(&["cn:a"]);
    c.connect(&["cn:a", "dns:host"]);
    c.apply(rules(), vec![limit("cn:*", |it| it.bounds.connections = Some(2))]);
    let visit = |c: &mut Cluster, who| {
        let caller = Arc::new(Caller::new(vec![name(who)], None).expect("a name"));
        c.nodes[at].shard.admit_visitor(&caller).map_err(|refusal| refusal.to_string())
    };
    assert!(
        visit(&mut c, "cn:a").unwrap_err().contains(r#"connections of "cn:a" has reached its limit of 2"#)
    );
    assert_eq!(visit(&mut c, "cn:b"), Ok(()));
    assert_eq!(c.page(at, true, None, 9).rows[0].refusals, 1);
    c.turn(at, Some(Input::ConnClosed { conn: first }));
    assert_eq!(visit(&mut c, "cn:a"), Ok(()));
}

#[test]
fn a_team_sees_only_its_own_accounts_and_an_operator_sees_all() {
    let (mut c, at) = cluster();
    c.apply(
        rules(),
        vec![limit("cn:*", |it| it.bounds.keys = Some(5)), limit("{team}/", |it| it.bounds.keys = Some(3))],
    );
    for (token, team) in [(1, "ab"), (2, "b"), (3, "a")] {
        c.connect(&[&format!("cn:{team}")]);
        let open =
            Request::OpenSession { token: SessionToken(token), ttl_ms: 0, owner: None, incarnation: None };
        let Reply::Opened { session, .. } = c.ask(at, open) else { panic!("no session") };
        let key = name(&format!("{team}/k"));
        c.ask(at, Request::Put { session, ticket: Ticket(1), key, value: Value::default() });
    }
    assert_eq!(c.usage(at, Quota::Keys), ["cn:a 1/5", "a/ 1/3"]);
    c.connect(&["dns:stranger"]);
    assert_eq!(c.usage(at, Quota::Keys), ["dns:stranger 0"]);

    let changes = LimitChanges::new([(ClusterLimit::Sessions, 3)]).expect("a limit");
    c.connect(&["cn:ops"]);
    c.ask(at, Request::SetLimits { changes, if_revision: Revision(0) });
    let names = ["cn:a 1/5", "cn:ab 1/5", "cn:admin 0/5", "cn:b 1/5", "cn:ops 0/5", "dns:stranger 0"];
    assert_eq!(c.usage(at, Quota::Keys), [&names[..], &["a/ 1/3", "ab/ 1/3", "b/ 1/3"]].concat());
    assert!(c.page(at, false, None, 1).near_limits.iter().map(|it| it.quota).eq([Quota::Sessions]));
    assert_eq!(c.page(at, true, None, 9).rows.len(), 1);

    // A node that is cut off may have missed the operator's revocation.
    let follower = c.follower();
    c.isolate(follower);
    c.pass(palisade_shard::REVOKED_WITHIN + Duration::from_secs(1));
    assert_eq!(c.usage(follower, Quota::Keys), ["cn:ops 0/5"]);
    c.connect(&["cn:a"]);
    let page = c.page(at, false, None, 9);
    assert!(!page.is_complete && page.near_limits.is_empty());
}

#[test]
fn anonymous_connections_are_charged_to_their_address_until_there_is_a_policy() {
    let (mut c, at) = cluster();
    let first = c.connect(&[]);
    c.ask(at, watch(1, "k"));
    c.connect(&[]);
    assert_eq!(c.usage(at, Quota::Connections), ["10.0.0.1 2"]);
    c.apply(vec![all_for("anonymous")], vec![]);
    assert_eq!(c.usage(at, Quota::Connections), ["anonymous 2", "cn:admin 1", "10.0.0.1 0"]);
    assert_eq!(c.usage(at, Quota::Watches)[0], "anonymous 1");
    c.turn(at, Some(Input::ConnClosed { conn: first }));
    c.pass(Duration::from_secs(21));
    assert_eq!(c.usage(at, Quota::Watches), ["anonymous 0", "cn:admin 0"]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn requests_and_refusals_are_counted_and_the_refusals_outlast_the_connection() {
    let (mut c, at) = cluster();
    c.apply(rules(), vec![limit("cn:a", |it| it.bounds.keys = Some(0))]);
    let (conn, session) = (c.connect(&["cn:a"]), c.open());
    let put = Request::Put { session, ticket: Ticket(1), key: name("a/k"), value: Value::default() };
    for refused in [put, acquire(session, 2), read(Consistency::Stale), watch(1, "b/k")] {
        c.refusal(at, refused);
    }
    let rate = |c: &mut Cluster| c.page(at, true, None, 1).rows[0].used[Quota::Requests].expect("a rate");
    (0..100).for_each(|_| drop(c.ask(at, Request::Renew { sessions: vec![session] })));
    let before = rate(&mut c);
    assert!((1..=5).contains(&before), "{before}");
    (0..1_000).for_each(|_| drop(c.ask(at, Request::Status)));
    let after = rate(&mut c);
    assert!(after > 10 * before, "{before} {after}");
    c.turn(at, Some(Input::ConnClosed { conn }));
    c.connect(&["cn:ops"]);
    c.pass(Duration::from_secs(21));
    let row = c.page(at, false, None, 1).rows.remove(0);
    assert_eq!((row.account.name.as_str(), row.refusals, row.used[Quota::Requests]), ("cn:a", 4, Some(0)));
}

#[test]
fn a_rate_names_itself_once_and_holds_up_no_deletion_that_frees_a_key() {
    for (scope, named) in [("cn:*", r#"of "cn:a""#), ("{team}/", r#"under "a/""#)] {
        let (mut c, at) = cluster();
        let (_, session, mut tickets) = (c.connect(&["cn:a"]), c.open(), (1..).map(Ticket));
        let mut write = |guards: &[Guard<'_>], change| {
            let write = Write::new(guards, &[change]).expect("a write");
            Request::Write { session, ticket: tickets.next().expect("a number"), write }
        };
        c.ask(at, write(&[], Change::Lasting { key: "a/lasting", value: b"" }));
        c.ask(at, write(&[], Change::Ephemeral { key: "a/own", value: b"" }));
        c.apply(rules(), vec![limit(scope, |it| it.bounds.requests_per_second = Some(1))]);
        c.ask(at, write(&[], Change::Delete { key: "a/none" }));
        let delete = |ticket, key| Request::Delete { session, ticket: Ticket(ticket), key: name(key) };
        let false_guard = [Guard::Revision { key: "a/lasting", modified: Revision(0) }];
        for held_up in [
            write(&[], Change::Delete { key: "a/none" }),
            write(&false_guard, Change::Delete { key: "a/lasting" }),
            write(&[], Change::Lasting { key: "a/lasting", value: b"" }),
            delete(90, "a/lasting"),
        ] {
            assert!(matches!(c.ask(at, held_up), Reply::Refused(Refusal::Busy { .. })));
        }
        let named = |push: &Push| matches!(push, Push::OverRate { what, limit: 1 } if what.ends_with(named));
        assert_eq!(c.nodes[at].pushes.iter().filter(|push| named(push)).count(), 1);
        assert!(matches!(c.ask(at, write(&[], Change::Delete { key: "a/lasting" })), Reply::Written { .. }));
        assert!(matches!(c.ask(at, delete(91, "a/own")), Reply::Deleted { existed: true, .. }));
    }
}

#[test]
fn under_a_quota_of_bytes_a_value_counts_toward_the_rate_once_for_each_kib() {
    for (scope, size, passing) in [
        (None, 10_000, 4),
        (Some("b/"), 10_000, 4),
        (Some("cn:*"), 1_024, 4),
        (Some("cn:*"), 10_000, 1),
        (Some("{team}/"), 1_025, 2),
    ] {
        let (mut c, at) = cluster();
        let (_, session, value) = (c.connect(&["cn:a"]), c.open(), vec![0; size]);
        let rate = limit("cn:*", |it| it.bounds.requests_per_second = Some(4));
        let bytes = scope.map(|scope| limit(scope, |it| it.bounds.bytes = Some(5_000)));
        c.apply(rules(), [rate].into_iter().chain(bytes).collect());
        let is_admitted = |ticket: &u64| {
            let write = Write::new(&[], &[Change::Ephemeral { key: "a/k", value: &value }]).expect("a write");
            let reply = c.ask(at, Request::Write { session, ticket: Ticket(*ticket), write });
            !matches!(reply, Reply::Refused(Refusal::Busy { .. }))
        };
        assert_eq!((1..9).take_while(is_admitted).count(), passing, "{scope:?} {size}");
    }
}

#[test]
fn a_name_over_its_rate_still_opens_sessions_for_deleting_keys_at_a_rate_of_their_own() {
    let (mut c, at) = cluster();
    c.connect(&["cn:a"]);
    c.apply(rules(), vec![limit("cn:*", |it| it.bounds.requests_per_second = Some(1))]);
    let mut tokens = (1_000..).map(SessionToken);
    let mut opened = |tag: &str| {
        let is_opened = |token: &SessionToken| {
            let open =
                Request::OpenSession { token: *token, ttl_ms: 0, owner: None, incarnation: Some(name(tag)) };
            matches!(c.ask(at, open), Reply::Opened { .. })
        };
        tokens.by_ref().take(100).take_while(is_opened).count()
    };
    assert_eq!(opened("other"), 1);
    assert!((10..20).contains(&opened("cleanup-1")));
}

#[test]
fn a_forbidden_request_counts_toward_the_rate_of_its_name_and_of_no_prefix() {
    for (scope, is_slowed) in [("cn:*", true), ("{team}/", false)] {
        let (mut c, at) = cluster();
        let (_, session) = (c.connect(&["cn:a"]), c.open());
        c.apply(rules(), vec![limit(scope, |it| it.bounds.requests_per_second = Some(1))]);
        let delete = |ticket| Request::Delete { session, ticket: Ticket(ticket), key: name("b/k") };
        assert!(matches!(c.ask(at, delete(1)), Reply::Refused(refusal) if refusal.is_not_allowed()));
        assert_eq!(matches!(c.ask(at, delete(2)), Reply::Refused(Refusal::Busy { .. })), is_slowed);
    }
}
