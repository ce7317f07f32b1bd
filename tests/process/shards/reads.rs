//! Lists, operators and `status` on four shards.

use std::time::Duration;

use palisade_client::blocking::{Client, Guard, Session};
use palisade_client::{
    CallError, ClientConfig, ClusterLimit, ClusterVersion, Document, LimitChanges, Revision, Rule, SessionId,
    ShardId, Verb, shard_of,
};
use serde_json::{Value, json};

use crate::support::shell::has;
use crate::support::{Cluster, finish, one_cluster, until};
use crate::wrapper::terminal::Shell;

const SHARDS: u32 = 4;

fn start() -> (Cluster, Client) {
    let cluster = Cluster::start_sharded(SHARDS);
    let client = connect(&cluster);
    until_serving(&client);
    (cluster, client)
}

fn connect(cluster: &Cluster) -> Client {
    Client::connect(ClientConfig::new(cluster.endpoints())).expect("a client")
}

fn until_serving(client: &Client) {
    let serves = |shard: Client| {
        shard.locks(None, 1).is_ok() && shard.status().is_ok_and(|it| it.version == ClusterVersion::NEWEST)
    };
    until("all shards serve", || (0..SHARDS).all(|shard| serves(client.shard(ShardId(shard)))).then_some(()));
}

/// A key of that shard.
fn key(stem: &str, shard: u32) -> String {
    (0..).map(|n| format!("{stem}{n}")).find(|key| shard_of(key, SHARDS).0 == shard).expect("one in four")
}

/// A session with a lock in each of these shards. It outlives the test unless somebody ends it.
fn spread(client: &Client, owner: &str, shards: &[u32]) -> (Session, Vec<Guard>) {
    let session = client.session().owner(owner).ttl(Duration::from_secs(300)).near(key(owner, shards[0]));
    let session = session.open().expect("a session");
    let lock = |shard: &u32| session.advisory(key(owner, *shard)).quarantine().acquire().expect("a free key");
    let guards = shards.iter().map(lock).collect();
    (session, guards)
}

fn objects(cluster: &Cluster, arguments: &str) -> Vec<Value> {
    let lines = cluster.prints(&format!("palisade --json {arguments}"));
    lines.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

fn column(cluster: &Cluster, arguments: &str, field: &str) -> Vec<Value> {
    objects(cluster, arguments).into_iter().map(|row| row[field].clone()).collect()
}

fn parts(client: &Client, owner: &str) -> Vec<SessionId> {
    let rows = client.sessions(None, 1_000).expect("a list").rows.into_iter();
    rows.filter(|row| row.owner.as_deref() == Some(owner)).map(|row| row.session).collect()
}

/// Restarts nodes without the directory of a shard, or with it again.
fn set_aside(cluster: &mut Cluster, shard: u32, nodes: &[u16], is_aside: bool) {
    for &node in nodes {
        cluster.kill_node(node);
        let (here, aside) =
            (cluster.node_dir(node).join(shard.to_string()), cluster.path(&format!("{node}-{shard}")));
        if is_aside { std::fs::rename(here, aside) } else { std::fs::rename(aside, here) }.expect("a rename");
        cluster.start_node(node);
    }
}

fn fails(cluster: &Cluster, script: &str, status: i32) -> String {
    let end = finish(&mut cluster.shell(script));
    assert_eq!(end.code, Some(status), "{script}: {}\n{}", end.stdout, end.stderr);
    end.stderr
}

fn status_at_a_terminal(cluster: &Cluster, options: &str) -> String {
    let mut shell = Shell::start(cluster);
    shell.types(&format!("echo be''gin; $P status {options}; echo e''nd\n"));
    shell.sees("begin\r\n");
    shell.sees("end\r\n")
}

/// The last cell of each row of a node.
fn may_restart(status: &str, node: &str) -> Vec<String> {
    let rows = status.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let own = rows.filter(|row| row.len() > 3 && row[1] == node && row[2].starts_with("127."));
    own.map(|row| row[row.len() - 1].to_owned()).collect()
}

#[test]
fn every_list_has_the_keys_of_all_shards_in_order() {
    let _one = one_cluster();
    let (cluster, client) = start();
    let keys = |stem| {
        let mut keys: Vec<String> = (0..SHARDS).map(|shard| key(stem, shard)).collect();
        keys.sort();
        keys
    };
    let session = client.session().owner("me").open().unwrap();
    let mut guards = Vec::new();
    for (lock, resource) in keys("lock").iter().zip(keys("resource")) {
        session.put(lock, "v").unwrap();
        guards.push(session.fenced(lock, resource).acquire().unwrap());
    }
    guards.extend(keys("pool").iter().map(|pool| session.advisory(pool).of(2).acquire().unwrap()));
    for job in keys("job") {
        cluster.prints(&format!("palisade once {job} --slot s -- palisade note set n"));
    }
    for (list, field, stem) in [
        ("locks lock", "key", "lock"),
        ("ls", "key", "lock"),
        ("jobs", "key", "job"),
        ("locks --notes", "key", "job"),
        ("pool list", "key", "pool"),
    ] {
        for page in [1, 3, 1_000] {
            assert_eq!(
                column(&cluster, &format!("{list} --page {page}"), field),
                keys(stem),
                "{list} by {page}"
            );
        }
    }
    assert_eq!(column(&cluster, "resources --page 3 --after r", "resource"), keys("resource"));
    assert_eq!(column(&cluster, "locks job", "class"), ["once"; 4]);
    assert_eq!(client.list("").unwrap().len(), 4);

    let pool = key("pool", 3);
    cluster.prints(&format!("palisade pool resize {pool} 5"));
    let seen = cluster.object(&format!("describe {pool}"));
    assert_eq!(json!([seen["shard"], seen["size"], seen["holders"][0]["place"]]), json!([3, 5, 0]));
    has(&cluster.prints(&format!("palisade describe {pool}")), "\nshard     3\n");
    assert_eq!(cluster.prints(&format!("palisade note get {}", key("job", 2))), "n");

    let ids: Vec<String> = parts(&client, "me").iter().map(ToString::to_string).collect();
    assert!(ids.iter().map(|id| &id[..1]).eq(["0", "1", "2", "3"]), "{ids:?}");
    assert_eq!(column(&cluster, "sessions --page 1", "session"), ids);
    assert_eq!(
        column(&cluster, &format!("sessions {}", ids[2]), "session"),
        [2, 0, 1, 3].map(|at| &*ids[at])
    );
}

#[test]
fn operators_reach_all_parts_of_a_session_and_all_claims_of_a_key() {
    let _one = one_cluster();
    let (cluster, client) = start();
    let (_bystander, kept) = spread(&client, "bystander", &[0, 1, 2, 3]);
    let (_stuck, guards) = spread(&client, "stuck", &[1, 3, 0]);
    cluster.prints(&format!("palisade evict {} --reason stuck", guards[1].session()));
    let quarantined = client.sessions(None, 99).unwrap().rows.into_iter().filter(|row| row.quarantined);
    assert!(quarantined.map(|row| row.session.shard.0).eq([0, 1, 3]));
    let report = format!("report-dead --session {} --evidence gone", guards[0].session());
    assert_eq!(cluster.object(&report), cluster.object(&report), "a repetition is answered as the first");
    assert_eq!(parts(&client, "stuck"), []);
    assert!(kept.iter().all(|guard| guard.is_valid()) && parts(&client, "bystander").len() == 4);
    cluster.ends("palisade evict 7-1 --reason typo", 64, "only shards 0 to 3");
    cluster.ends("palisade evict 2-99999 --reason typo", 1, "it never existed, or ended too long ago");

    let held = key("bystander", 2);
    cluster.prints(&format!("palisade force-release {held} --epoch {} --reason r", kept[2].fence().epoch()));
    let mut shards = column(&cluster, "acts", "shard");
    assert_eq!((shards.pop(), shards.len()), (Some(json!(2)), 6));
    assert_eq!(column(&cluster, "acts --shard 3", "what"), ["evict", "report-dead"]);
    cluster.ends("palisade acts --after 5", 64, "choose one with --shard");
    cluster.ends("palisade acts --shard 1,4", 64, "this cluster has shards 0 to 3");

    // The second time nothing has changed in the shard of the resource but the claim.
    let (lock, resource) = (key("lock", 1), key("resource", 2));
    for _ in 0..2 {
        cluster.prints(&format!("palisade lock --resource {resource} {lock} -- true"));
        until("the claim", || (client.resources(false, None, 9).unwrap().rows.len() == 1).then_some(()));
        let epoch = cluster.object(&format!("describe {lock}"))["epoch"].clone();
        cluster.prints(&format!("palisade retire {lock}; palisade retire {lock} --epoch {epoch}"));
        assert_eq!(client.resources(false, None, 9).unwrap().rows, []);
    }
    cluster.ends("palisade retire nothing", 1, "there is no such key");

    client.wait_for(async |client| {
        let operator = client.operator("me").unwrap();
        for refused in [
            operator.transfer(None, "r").await.map(drop),
            operator.change_voters(None, Some(palisade_client::NodeId(3)), "r").await.map(drop),
            client.operator_acts(Revision(0), 1).await.map(drop),
        ] {
            assert!(
                refused.is_err_and(|error| error.is_final() && error.to_string().contains("Client::shard"))
            );
        }
    });
}

#[test]
fn a_repeated_report_of_an_owner_spares_its_successor_in_every_shard() {
    let _one = one_cluster();
    let (cluster, client) = start();
    // The log of shard 0 is then far ahead of the others.
    let busy = client.session().near(key("busy", 0)).open().unwrap();
    (0..30).for_each(|_| busy.put(&key("busy", 0), "v").unwrap());
    let _dead = spread(&client, "host", &[0, 2]);
    let operator = client.wait_for(async |client| client.operator("me").unwrap());
    let cutoff = client.wait_for(async |_| operator.cutoff().await.unwrap());
    let report = objects(&cluster, "report-dead --owner host --evidence gone").pop().unwrap();
    assert_eq!((&report["sessions"], parts(&client, "host")), (&json!(2), vec![]));

    let (_successor, guards) = spread(&client, "host", &[0, 2, 3]);
    let again = format!("report-dead --owner host --evidence gone --as-of {}", report["as_of"]);
    assert_eq!(cluster.object(&again)["sessions"], 0);
    cluster.ends(
        "palisade report-dead --owner host --evidence e --as-of 9",
        64,
        "one revision for each shard",
    );
    cluster.ends(
        "palisade report-dead --owner host --evidence e --as-of 1,1,1,9007199254740991",
        64,
        "beyond the end",
    );
    client.wait_for(async |_| {
        assert_eq!(operator.report_owner_dead_at("host", None, &cutoff, "gone").await.unwrap().ended, []);
        assert_eq!(
            operator.sessions_at("host", None, &operator.cutoff().await.unwrap()).await.unwrap().len(),
            3
        );
        let mut foreign = operator.cutoff().await.unwrap();
        foreign.cluster.0 ^= 1;
        assert!(operator.report_owner_dead_at("host", None, &foreign, "gone").await.unwrap_err().is_final());
    });
    assert!(guards.iter().all(|guard| guard.is_valid()) && parts(&client, "host").len() == 3);

    let eviction = objects(&cluster, "evict --name anonymous --reason leaving").pop().unwrap();
    assert_eq!(eviction["sessions"], 4, "the busy session, and the three parts of the successor");
    assert!(client.sessions(None, 100).unwrap().rows.iter().all(|row| row.quarantined));
}

#[test]
fn the_document_and_the_limits_reach_all_shards_and_differences_are_shown() {
    let _one = one_cluster();
    let (cluster, client) = start();
    let document = |verbs: &[Verb]| {
        Document::new(
            vec![Rule::new(&["anonymous"], &[Verb::Access], &[]), Rule::new(&["anonymous"], verbs, &[""])],
            vec![],
        )
        .unwrap()
    };
    let status = || fails(&cluster, "palisade status", 0);
    let third = client.shard(ShardId(3));
    third.set_limits(LimitChanges::new([(ClusterLimit::Sessions, 77)]).unwrap(), Revision(0)).unwrap();
    third.apply_access(document(&[Verb::Read]), Revision(0)).unwrap();
    has(&status(), "in shards 0,1,2, and 77 in shard 3");
    has(&status(), "the access policy of shard 3 differs from the policy of shards 0,1,2");
    has(&fails(&cluster, "palisade limits", 0), "77 in shard 3");
    for words in ["77 in shard 3", "the access policy of shard 3 differs"] {
        until(words, || cluster.ask(1, "/status").contains(words).then_some(()));
    }

    cluster.prints("palisade limits set claims=5000");
    let limits = cluster.object("limits");
    let value = |shard: usize, limit| limits["shards"][shard]["limits"][limit]["value"].clone();
    assert!((0..4).all(|shard| value(shard, "claims") == 5000 && value(shard, "sessions") != 77), "{limits}");
    let revision = client.apply_access(document(&[Verb::Read, Verb::Lock]), Revision(0)).unwrap();
    let stale = client.apply_access(document(&[Verb::Put]), Revision(0));
    assert!(matches!(stale, Err(CallError::Refused(_))) && !status().contains("warning"));
    third.apply_access(document(&[Verb::Read]), third.whoami().unwrap().value.revision).unwrap();
    has(&fails(&cluster, "palisade access show", 0), "shard 3 differs");
    assert_eq!(client.apply_access(document(&[Verb::Read, Verb::Lock]), Revision(0)), Ok(revision));
    assert!(!status().contains("warning"), "a repetition mends it");
    until("the nodes agree", || (!cluster.ask(1, "/status").contains("shards_differ")).then_some(()));

    // With this one its author gives up the right to read or replace it.
    std::fs::write(
        cluster.path("last.toml"),
        r#"allow = [{ who = ["anonymous"], may = ["lock", "read"], keys = [""] }]"#,
    )
    .unwrap();
    has(&cluster.prints("palisade access apply last.toml"), "all 4 shards have it");
    assert!(
        (0..SHARDS).all(|shard| client.shard(ShardId(shard)).access().is_err_and(|e| e.is_not_allowed()))
    );

    // Without `operate` no token is given out, and only the runner of a job can be reported.
    let (session, _guards) = spread(&client, "other", &[1, 2]);
    let others = ["1,2,3", "0,2,3", "0,1,3", "0,1,2"][session.id().shard.0 as usize];
    has(
        &fails(&cluster, &format!("palisade sessions {}", session.id()), 0),
        &format!("the session's keys in shards {others} cannot be checked"),
    );
    cluster.ends(&format!("palisade report-dead --session {} --evidence e", session.id()), 77, "operate");
    let mut runner =
        cluster.spawn("palisade once job --slot s -- sh -c 'echo $PALISADE_SESSION; exec sleep 600'");
    cluster.prints(&format!("palisade report-dead --session {} --evidence e", runner.line().trim()));
}

#[test]
fn a_shard_that_is_down_is_named_and_holds_up_only_what_needs_it() {
    let _one = one_cluster();
    let (mut cluster, client) = start();
    until("all voters are up, and node 1 may restart", || {
        Some(status_at_a_terminal(&cluster, ""))
            .filter(|it| it.starts_with("healthy: 3 of 3 voters are up in all 4 shards\r\n"))
            .filter(|it| may_restart(it, "1") == ["yes"; 4])
    });
    let (session, _guards) = spread(&client, "dead", &[1, 2, 3]);

    set_aside(&mut cluster, 2, &[3], true);
    let is_settled = |it: &String| it.contains("healthy: 3 of 3 voters are up in shards 0,1,3");
    let status = until("the others are whole", || {
        Some(status_at_a_terminal(&cluster, ""))
            .filter(|it| it.starts_with("degraded: 2 of 3 voters are up in shard 2") && is_settled(it))
    });
    assert_eq!([may_restart(&status, "1"), may_restart(&status, "3")], [["no"; 4], ["yes"; 4]], "{status}");

    set_aside(&mut cluster, 2, &[2], true);
    until("the others serve", || {
        finish(&mut cluster.shell("palisade status --shard 0,1,3")).code.filter(|it| *it == 0)
    });
    has(
        &fails(&cluster, "palisade status", 69),
        "nothing can be locked in shard 2: 1 of 3 nodes answers, but a quorum needs 2",
    );
    has(&fails(&cluster, "palisade --timeout 1s locks", 69), "in shard 2, 1 of 3 nodes answers");
    let tag = key("t", 1);
    cluster.prints(&format!("palisade locks '{{{tag}}}/'; palisade ls '{{{tag}}}'; palisade describe {tag}"));
    let report = format!("palisade report-dead --session {} --evidence e", session.id());
    has(&fails(&cluster, &format!("{report} --timeout 3s"), 69), "in only some shards");
    let is_held = |shard| client.describe(&key("dead", shard)).unwrap().value.holding > 0;
    assert!(!is_held(1) && !is_held(3));

    set_aside(&mut cluster, 2, &[2], false);
    until_serving(&client);
    assert!(is_held(2));
    cluster.prints(&report);
    assert!(!is_held(2));

    set_aside(&mut cluster, 0, &[1, 3], true);
    let said = until("the others serve", || {
        Some(fails(&cluster, "palisade status", 69))
            .filter(|it| it.matches("nothing can").count() == 1 && it.contains("in shard 0: 1 of 3"))
    });
    assert!(!said.contains("--endpoints"), "{said}");
    set_aside(&mut cluster, 0, &[2], true);
    until("the others serve", || {
        finish(&mut cluster.shell("palisade status --shard 1,3")).code.filter(|it| *it == 0)
    });
    assert_eq!(column(&cluster, "status --shard 1,3", "shard"), [1, 1, 1, 3, 3, 3]);
    let said = until("only shard 0 is named", || {
        Some(fails(&cluster, "palisade status", 69))
            .filter(|it| it.contains("a lock in shard 0: no endpoint answers"))
    });
    has(&said, "if a shard has moved");
}
