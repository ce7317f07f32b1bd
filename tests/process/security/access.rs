//! Rights, names and the audit, with real certificates and tokens.

use std::io::{Read, Write};
use std::net::TcpStream;

use bytes::BytesMut;
use palisade_client::blocking::Client;
use palisade_client::{ClientConfig, ClusterVersion, Credentials, Selector};
use palisade_types::{Name, Reply, RequestId, SessionToken, Ticket};
use palisade_wire::{ClientHello, Group, Request, VERSION, Wait, decode_reply, take_frame};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::support::asking::{all_at, run};
use crate::support::shell::{has, line_with};
use crate::support::tls_kit::{https, settings};
use crate::support::{Cluster, PATIENCE, finish, half_the_host, one_cluster, until};

pub(super) const SETTINGS: &str = r#"tls = "accept"
tls_certificate = "../node/tls.crt"
tls_key = "../node/tls.key"
tls_authorities = "../node/ca.crt"
tokens = "../tokens"
admins = ["cn:root"]"#;

/// Each certificate but `root` and `narrow` is named after its only verb.
const DOCUMENT: &str = r#"allow = [
    { who = ["cn:lock", "token:alice", "token:bob"], may = ["lock"], keys = [""] },
    { who = ["cn:read", "token:alice"], may = ["read"], keys = [""] },
    { who = ["cn:narrow"], may = ["read"], keys = ["a/", "c/"] },
    { who = ["cn:put"], may = ["put"], keys = ["a/"] },
    { who = ["cn:operate"], may = ["operate"], keys = ["a/"] },
    { who = ["cn:members"], may = ["members"] },
    { who = ["cn:backup"], may = ["backup"] },
    { who = ["cn:access"], may = ["access"] },
]
limit = [{ prefix = "full/", keys = 0 }]
"#;

/// A cluster without a document, in which only node 3 keeps a long history. `./as NAME` is `palisade` with that
/// certificate.
pub(super) fn secured() -> Cluster {
    let mut cluster = Cluster::format_steady(SETTINGS);
    std::fs::write(cluster.path("access.toml"), DOCUMENT).expect("a file");
    cluster.prints(
        r#"palisade certs init ca; palisade certs node --ca ca --host 127.0.0.1 node
        for name in root narrow lock read put operate members backup access; do palisade certs client --ca ca $name $name; done
        for name in alice bob; do palisade certs token $name $name >> tokens; done
        printf '#!/bin/sh\nexec palisade --credentials "$@"\n' > as; chmod +x as
        sed -i '1i watch_history = 200' node-1/palisade.toml node-2/palisade.toml"#,
    );
    cluster.start_all();
    run(all_at(&cluster, ClusterVersion::NEWEST));
    cluster
}

fn client(cluster: &Cluster, name: &str) -> Client {
    let mut config = ClientConfig::new(cluster.endpoints());
    config.credentials = Some(Credentials::from_dir(cluster.path(name)).expect("a certificate"));
    Client::connect(config).expect("a client")
}

fn objects(lines: &str) -> Vec<Value> {
    lines.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

fn token(cluster: &Cluster, name: &str) -> String {
    std::fs::read_to_string(cluster.path(name)).expect("a token").trim().to_owned()
}

#[test]
fn each_right_allows_its_commands_and_the_others_end_with_77() {
    let _half = half_the_host();
    let cluster = secured();
    a_document_is_checked_tested_and_applied(&cluster);
    one_verb_is_enough(&cluster);
    for list in ["locks --waiting", "jobs a/none", "pool list a/none"] {
        cluster.ends(&format!("./as narrow {list}"), 0, "none that you may read");
    }
    without_a_right_everything_is_refused(&cluster);
    the_administration_port_needs_read(&cluster);
    names_are_shown_and_rights_are_taken_away(&cluster);
}

#[test]
fn a_hint_reveals_nothing_about_a_key_that_the_caller_may_not_read() {
    let _one = one_cluster();
    let cluster = secured();
    cluster.prints("./as root access apply access.toml; ./as lock lock --advisory a/lock -- true; ./as put set a/value 1");
    assert_eq!(cluster.prints("./as put --timeout 1m delete a/lock a/ 2>&1 >/dev/null"), "");
    let said = cluster.prints("! ./as operate --timeout 1m force-release a/value --epoch 1 --reason r 2>&1");
    assert!(!said.contains("lasting"), "{said}");
    cluster.ends("./as narrow --timeout 1m get a/lock", 1, "a free lock");
}

#[test]
fn a_limit_of_the_document_refuses_commands_that_would_wait_and_they_leave_no_session() {
    let _one = one_cluster();
    let cluster = secured();
    let document = r#"allow = [{ who = ["cn:*", "anonymous"], may = ["lock", "put", "read"], keys = [""] }]
        limit = [{ who = ["cn:narrow"], keys = 0 }, { who = ["cn:put"], sessions = 0 },
            { prefix = "queue/", waiters = 0 }, { prefix = "jobs/", keys = 1 }]"#;
    std::fs::write(cluster.path("access.toml"), document).unwrap();
    cluster.prints("./as root access apply access.toml; ./as lock once jobs/1 --slot s -- true");
    let refused = |line: &str, what: &str| {
        let limit = format!("by the access document, the number of {what}");
        // A command that asked again until its timeout would outlast the test.
        cluster.ends(&format!("./as {line} --timeout 1h --ttl 5m -- echo ran"), 69, &limit);
    };
    for command in
        ["lock --advisory k", "lock -w 3 --resource r k", "once k --slot s", "elect k --value v", "put k v"]
    {
        refused(&format!("narrow {command}"), "keys of");
        refused(&format!("put {command}"), "sessions of");
    }
    refused("lock lock --advisory queue/1 -- palisade lock --advisory queue/1", "waiters under");
    refused("lock once jobs/2 --slot s", "notes, jobs and lasting keys under");
    assert_eq!(cluster.prints("./as read --json sessions"), "");
    let counted =
        || (1..=3).map(|node| cluster.metric(node, "palisade_requests_turned_away_total")).sum::<u64>();
    until("the twelve refusals are counted", || (counted() >= 12).then_some(()));
}

#[test]
fn a_scraper_that_may_read_no_key_counts_deadlocks_and_learns_no_name() {
    let _one = one_cluster();
    let cluster = secured();
    let document = r#"allow = [{ who = ["cn:lock"], may = ["lock"], keys = [""] },
        { who = ["anonymous"], may = ["backup"] }]"#;
    std::fs::write(cluster.path("access.toml"), document).unwrap();
    cluster.prints("./as root access apply access.toml");
    let _deadlock =
        cluster.spawn("./as lock lock --advisory payroll -- ./as lock lock --advisory payroll -- true");
    let metrics = until("the deadlock is counted", || {
        Some(cluster.ask(1, "/metrics")).filter(|metrics| metrics.contains("\npalisade_deadlocks 1\n"))
    });
    assert!(!metrics.contains("payroll"));
}

fn a_document_is_checked_tested_and_applied(cluster: &Cluster) {
    for line in ["status", "access show", "access whoami", "access test --as anonymous backup"] {
        has(&cluster.prints(&format!("palisade {line}")), "no access document");
    }
    let me = cluster.object("--credentials root --token-file bob access whoami");
    assert_eq!((&me["names"], &me["admin"]), (&json!(["cn:root", "token:bob"]), &json!(true)));
    assert_eq!(cluster.object("access check access.toml"), json!({ "rules": 8, "limits": 1 }));
    cluster.ends("palisade access show | palisade access apply -", 78, "would forbid everything");
    has(
        &cluster.prints("echo 'allow = []' | palisade access apply - 2>&1"),
        "does not give anonymous the `access` permission",
    );
    cluster.ends("./as root access apply access.toml --if-revision 0", 1, "not 0");
    cluster.ends("./as root access apply access.toml", 1, "anonymous changed the rules");
    let seen = &cluster.object("--credentials root access whoami")["revision"];
    let applied =
        cluster.object(&format!("--credentials root access apply access.toml --if-revision {seen} 2>&1"));
    let revision = &applied["revision"];
    let again = cluster.prints("./as access access show | ./as root access apply -");
    assert_eq!(again, format!("unchanged: access document of revision {revision}"));
    cluster.until_applied("--credentials read");
    has(&cluster.prints("./as read status"), &format!("access document of revision {revision}"));
    has(&cluster.prints("./as access access test --as cn:x --as cn:put put a/1"), "allowed by rule 4");
    let denied = finish(&mut cluster.shell("palisade access test --as cn:put put b/1 --file access.toml"));
    assert_eq!(denied.code, Some(77), "{}", denied.stderr);
    cluster.ends("palisade access test --as put put", 64, "has no kind");
}

fn one_verb_is_enough(cluster: &Cluster) {
    let said = cluster.prints(
        "exec 2>&1
        ./as lock lock --resource r a/1 -- sh -ec ': ${PALISADE_FENCE_CLUSTER:?}; palisade check; palisade note set n'
        ./as lock lock --resource r a/1 -- palisade note get
        ./as lock elect b/1 --value v -- palisade check
        for time in 1 2; do ./as lock once c/1 --slot s -- echo ' ran'; done
        ./as put put a/v here -- palisade check",
    );
    assert_eq!(said, "n ran");
    // Each readable prefix ends a page.
    let locks = objects(&cluster.prints("./as narrow --json locks"));
    let shown: Value = locks.iter().map(|row| json!([row["key"], row["class"]])).collect();
    assert_eq!(shown, json!([["a/1", "fenced"], ["c/1", "once"]]));
    cluster.prints(
        "./as lock lock --advisory --of 2 a/pool -- true; ./as operate pool resize a/pool 3 --from 2",
    );
    cluster.ends("./as lock pool resize a/pool 4", 77, "`operate`");
    cluster.ends("./as narrow locks b/ --held", 77, "`read`");
    cluster.ends("./as operate retire a/1", 77, "--epoch");
    cluster.prints(&format!("./as operate retire a/1 --by somebody --epoch {}", locks[0]["epoch"]));
    assert_eq!(
        objects(&cluster.prints("./as read --json acts")).pop().expect("an action")["by"],
        "cn:operate"
    );
    cluster.prints("./as backup backup saved; ./as members member list; ./as members transfer");
    let newcomer = cluster.endpoint(4);
    cluster.prints(&format!("./as members member add 4={newcomer} node-4; ./as members member remove 4"));
    cluster.ends("./as lock lock -n --advisory full/1 -- true", 69, "by the access document");
    let session = client(cluster, "lock").session().open().expect("a session");
    let kind = session.advisory("full/1").acquire().err().and_then(|error| error.limit_kind());
    assert_eq!(kind, Some(palisade_client::LimitKind::AccessDocument));
    session.close().expect("a refusal ends no session");
}

fn without_a_right_everything_is_refused(cluster: &Cluster) {
    let lines = "lock --advisory k -- true, elect k --value v, once k --slot s -- true, put k v, note get k, get k, ls, \
        describe k, locks, sessions, resources, watch, observe k, acts, audit, audit --follow, evict 0-1 --reason r, \
        report-dead --owner o --evidence e, force-release k --epoch 1 --reason r, retire k --epoch 1, transfer, \
        lock --advisory --of 2 k -- true, pool list, pool resize k 2 --from 1, jobs, member list, member remove 3, backup no, access show, access apply access.toml";
    for line in lines.split(", ") {
        cluster.ends(&format!("./as put {line}"), 77, "not allowed: cn:put lacks the permission");
    }
    cluster.ends("palisade lock --advisory k -- true", 77, "connect with a certificate or a token");
    cluster.ends("./as root locks", 77, "`read`");
    let status = finish(&mut cluster.shell("./as put --json status"));
    let reached = objects(&status.stdout).iter().filter(|node| node["reachable"] == true).count();
    assert_eq!((status.code, reached), (Some(77), 3), "{}", status.stderr);

    let client = client(cluster, "put");
    let session = client.session().open().expect("a session");
    assert!(session.advisory("a/1").acquire().is_err_and(|error| error.is_not_allowed()));
    assert!(
        client.watch(Selector::Keys).start().next_with_notes().is_err_and(|error| error.is_not_allowed())
    );
    assert!(client.audit(None).follow().is_err_and(|error| error.is_not_allowed()));
    session.close().expect("a refusal ends no session");
}

fn the_administration_port_needs_read(cluster: &Cluster) {
    let with_token = |name, path| {
        let mut stream = TcpStream::connect(cluster.endpoint(101)).expect("the port");
        write!(stream, "GET {path} HTTP/1.0\r\nAuthorization: Bearer {}\r\n\r\n", token(cluster, name))
            .expect("a request");
        std::io::read_to_string(stream).expect("an answer")
    };
    for path in ["/metrics", "/status"] {
        has(&with_token("alice", path), "200 OK");
        has(&with_token("bob", path), "403 Forbidden");
        has(&cluster.ask(1, path), "anonymous lacks the permission");
    }
    has(&cluster.ask(1, "/healthz"), "200 OK");
}

fn names_are_shown_and_rights_are_taken_away(cluster: &Cluster) {
    let mut watch = cluster.spawn("./as narrow watch");
    line_with(&mut watch, "changes:");
    let mut holder = cluster.spawn("./as lock lock --advisory a/k --hold");
    holder.line();
    has(&line_with(&mut watch, "a/k granted"), ", as cn:lock");
    let mut waiter = cluster.spawn("palisade --token-file bob lock --advisory a/k -- true");
    let describe = || cluster.object("--credentials read describe a/k");
    until("a named waiter", || (describe()["waiters"][0]["name"] == "token:bob").then_some(()));
    for line in ["./as narrow describe a/k", "./as read sessions"] {
        has(&cluster.prints(line), ", as cn:lock");
        has(&cluster.prints(&format!("{line} --json")), r#""name":"cn:lock""#);
    }
    cluster.until_applied("--credentials read");
    let row = line_with(&mut cluster.spawn("./as read --json watch --key a/k"), "held");
    assert_eq!(objects(&row)[0]["name"], "cn:lock");
    has(&row, r#""from":"127.0.0.1:"#);

    cluster.prints(r#"./as access access show | sed 's|, "c/"||' | ./as access access apply -"#);
    line_with(&mut watch, "its rights changed");
    cluster.prints("grep -v -e cn:lock -e cn:narrow access.toml | ./as access access apply -");
    assert_eq!(describe()["holders"][0]["name"], "cn:lock", "a grant stays");
    holder.signal(Signal::TERM);
    for (process, status) in [(&mut holder, 0), (&mut waiter, 77), (&mut watch, 77)] {
        assert_eq!(process.wait().code(), Some(status), "{}", process.stderr());
    }
}

/// Sends requests on one connection to the leader, each after the answer to the one before. Returns the last answer.
fn over_the_wire(cluster: &Cluster, token: &str, requests: &[&Request]) -> Reply {
    let at = |node| {
        let mut stream = TcpStream::connect(cluster.endpoint(node)).expect("a connection");
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        let (mut out, mut received, mut last) = (Vec::new(), BytesMut::new(), None);
        ClientHello { version_min: VERSION, version_max: VERSION, cluster: None, credentials: token.into() }
            .encode(&mut out);
        for request in requests {
            request.encode(RequestId(1), &mut out);
            stream.write_all(&std::mem::take(&mut out)).expect("a request");
            last = Some(next_reply(&mut stream, &mut received));
        }
        last.filter(|reply| !matches!(reply, Reply::Refused(refusal) if !refusal.is_final()))
    };
    until("an answer of the leader", || (1..=3).find_map(at))
}

fn next_reply(stream: &mut TcpStream, received: &mut BytesMut) -> Reply {
    loop {
        let mut byte = [0];
        stream.read_exact(&mut byte).expect("an answer");
        received.extend(byte);
        if let Some(frame) = take_frame(received).expect("a frame")
            && frame.as_frame().kind.group() == Group::Reply
        {
            return decode_reply(&frame.as_frame()).expect("a reply");
        }
    }
}

#[test]
fn a_session_is_taken_over_once_and_names_and_document_outlive_restart_and_restore() {
    let _one = one_cluster();
    let mut cluster = secured();
    let (alice, bob, token) = (token(&cluster, "alice"), token(&cluster, "bob"), SessionToken(77));
    let open = Request::OpenSession { token, ttl_ms: 300_000, owner: None, incarnation: None };
    let Reply::Opened { session, .. } = over_the_wire(&cluster, "", &[&open]) else { panic!("no session") };
    let attach = Request::Attach { token, session };
    let key = Name::new("k").expect("a name");
    let claim = Request::Campaign { session, ticket: Ticket(1), key, value: [].into(), wait: Wait::No };
    let granted = over_the_wire(&cluster, "", &[&attach, &claim]);
    assert!(matches!(granted, Reply::Granted { .. }), "{granted:?}");
    let belongs_to_alice = |cluster: &Cluster| {
        assert_eq!(over_the_wire(cluster, &alice, &[&attach, &claim]), granted);
        for (thief, request) in [(&*bob, &attach), (&bob, &open), ("", &attach), ("", &open)] {
            let Reply::Refused(refusal) = over_the_wire(cluster, thief, &[request]) else {
                panic!("{request:?}")
            };
            has(&refusal.to_string(), &format!("not allowed: session {session} does not belong to"));
        }
        assert_eq!(cluster.object("--credentials read describe k")["holders"][0]["name"], "token:alice");
    };
    belongs_to_alice(&cluster);
    cluster.prints("./as root access apply access.toml; ./as backup backup saved");
    let (document, audit) = (cluster.prints("./as access access show"), cluster.prints("./as read audit"));
    let rows: Value = objects(&audit).iter().map(|row| json!([row["what"], row["name"]])).collect();
    let (taken, applied) = (["session-taken-over", "token:alice"], ["access-applied", "cn:root"]);
    assert_eq!(rows, json!([["session-opened", null], ["elected", null], taken, applied]));

    cluster.kill_all();
    cluster.start_all();
    assert_eq!(cluster.prints("./as access --timeout 1m access show"), document);
    belongs_to_alice(&cluster);

    // A node with an empty volume must not take peers that refuse it for peers without a cluster.
    let peers = format!("1={},2={},3={}", cluster.endpoint(1), cluster.endpoint(2), cluster.endpoint(4));
    let empty = cluster.spawn(&format!(
        "env PALISADE_PEERS={peers} PALISADE_CLUSTER_NAME=test PALISADE_NODE=3 palisade serve empty"
    ));
    until("the node waits for its right", || {
        empty.stderr().contains("needs the `members` permission").then_some(())
    });
    let format =
        format!("env PALISADE_PEERS={peers} PALISADE_CLUSTER_NAME=test palisade format --node 3 empty");
    cluster.ends(&format, 78, "already belongs to a cluster");
    drop(empty);

    cluster.kill_all();
    cluster.prints(&format!(
        "rm -r node-1; palisade restore saved --no-wait --cluster test --node 1 --peers 1={} node-1
        echo '{SETTINGS}' | cat - node-1/palisade.toml > both; mv both node-1/palisade.toml",
        cluster.endpoint(1)
    ));
    cluster.start_node(1);
    assert_eq!(cluster.prints("./as access --timeout 1m access show"), document);
    cluster.ends("palisade locks", 77, "anonymous lacks");
    cluster.ends(
        &format!("./as read audit --from {}", objects(&audit)[0]["cursor"]),
        1,
        "before it was restored",
    );
}

#[test]
fn the_audit_is_complete_while_any_node_keeps_it_and_says_gap_after_that() {
    let _half = half_the_host();
    let mut cluster = secured();
    let mut follower = cluster.spawn("palisade audit --follow");
    let client = client(&cluster, "put");
    let session = client.session().open().expect("a session");
    // The close removes many keys in one revision, across the end of the first page.
    (0..505).for_each(|n| session.put(&format!("a/{n}"), "secret").expect("a put"));
    session.close().expect("a close");
    until("the keys vanish", || client.list("").expect("a list").is_empty().then_some(()));

    let audit = format!("palisade --endpoints {} audit", cluster.endpoint(1));
    let text = cluster.prints(&audit);
    let rows = objects(&text);
    assert_eq!((rows.len(), client.audit(None).flatten().count()), (1_012, 1_012));
    // A key vanishes after the record of its session, which has the name.
    assert!(rows.iter().all(|row| row["name"] == "cn:put" || row["what"] == "vanished"));
    assert!(rows.iter().all(|row| row["session"] == rows[0]["session"]) && !text.contains("secret"));
    assert_eq!(rows[999]["revision"], rows[1_000]["revision"]);
    let change = |row: &Value| json!([row["revision"], row["what"], row["key"]]);
    for at in [0, 999, 1_000, 1_011] {
        let rest = objects(&cluster.prints(&format!("{audit} --from {}", rows[at]["cursor"])));
        assert!(rest.iter().map(change).eq(rows[at + 1..].iter().map(change)), "behind row {at}");
    }
    rows.iter().for_each(|row| assert_eq!(change(&objects(&follower.line())[0]), change(row)));

    cluster.stop_node(3);
    cluster.prints("sed -i '1i watch_history = 200' node-3/palisade.toml");
    cluster.start_node(3);
    cluster.prints("./as lock lock --advisory later -- true");
    has(&follower.line(), "session-opened");
    let gap = finish(&mut cluster.shell(&format!("{audit} --from {}", rows[0]["cursor"])));
    assert_eq!((gap.code, &*gap.stdout), (Some(1), ""), "{}", gap.stderr);
    has(&gap.stderr, "GAP");
    let (_, resume) = gap.stderr.split_once("--from").expect("a way on");
    let rest = cluster.prints(&format!("{audit} --from {resume}"));
    has(&rest, "later");
    assert_eq!(cluster.prints(&audit), rest, "without a cursor it begins at the oldest row");
}

#[test]
fn a_node_that_joins_shows_its_status_only_to_admins_until_it_has_caught_up() {
    let _one = one_cluster();
    let mut cluster = secured();
    let address = cluster.endpoint(4);
    cluster.prints(&format!(
        "./as root access apply access.toml; ./as members member add 4={address} node-4
        sed -i '1r /dev/stdin' node-4/palisade.toml <<END\n{SETTINGS}\nEND"
    ));
    cluster.kill_all();
    cluster.start_newcomer(4);
    until("node 4 listens", || TcpStream::connect(cluster.endpoint(104)).ok());
    let ask = |cluster: &Cluster, name, path| https(cluster, 4, &settings(&cluster.path(name)), path);
    for (name, path) in [("lock", "/metrics"), ("lock", "/status"), ("read", "/metrics")] {
        has(&ask(&cluster, name, path), "joining: until this node has caught up");
    }
    has(&ask(&cluster, "root", "/metrics"), "200 OK");
    until("its status says why it waits", || {
        ask(&cluster, "root", "/readyz").contains("no leader is known").then_some(())
    });
    has(&ask(&cluster, "lock", "/readyz"), "not ready");
    let status = ["--credentials", "lock", "--endpoints", &address, "--timeout", "1s", "status"];
    let refused = finish(cluster.command(status).current_dir(cluster.path("")));
    assert!(refused.code != Some(0) && !refused.stdout.contains("node 4"), "{}", refused.stdout);
    has(&refused.stdout, "the node is joining the cluster");

    (1..=3).for_each(|node| cluster.start_node(node));
    until("it has caught up", || {
        let answer = ask(&cluster, "lock", "/metrics");
        assert!(!answer.contains("200 OK"));
        answer.contains("403 Forbidden").then_some(())
    });
    has(&ask(&cluster, "read", "/metrics"), "200 OK");
}

#[test]
fn the_key_of_another_team_hides_no_conflict_and_is_not_shown() {
    let _half = half_the_host();
    let cluster = secured();
    let said = cluster.prints(
        r#"echo 'allow = [{ who = ["cn:{team}"], may = ["lock", "read"], keys = ["{team}/"] }]' > teams.toml
        ./as root access apply teams.toml
        for key in lock/any read/one read/two read/one; do echo "$key:"; ./as ${key%/*} lock --resource db $key -- palisade check 2>&1; done"#,
    );
    let others: Vec<&str> = said.split("protected by the key ").skip(1).map(|rest| &rest[..8]).collect();
    assert_eq!(others, ["read/one", "read/two"], "{said}");
}
