//! Who had a lock, and who took it away.

use serde_json::{Value, json};

use crate::support::night::{holder, newest_cluster};
use crate::support::requirements::is_installed;
use crate::support::shell::has;
use crate::support::{Cluster, one_cluster, shards, until};

/// These fields of each line that `palisade --json` prints.
pub(crate) fn fields(cluster: &Cluster, arguments: &str, names: &[&str]) -> Value {
    let printed = cluster.prints(&format!("palisade --json {arguments}"));
    let lines = printed.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
    lines.map(|line| names.iter().map(|name| line[name].clone()).collect::<Value>()).collect()
}

/// A stale read at a node's admin port.
pub(crate) fn read_at(cluster: &Cluster, node: u16, path: &str, mut body: Value) -> Value {
    body["consistency"] = "stale".into();
    let url = format!("127.0.0.1:{}/v1/{path}", cluster.port(node) + 100);
    serde_json::from_str(&cluster.prints(&format!("curl -s --noproxy '*' {url} -d '{body}' || true")))
        .unwrap_or_default()
}

/// Waits until the node has files of all grants from the first revision on, and nothing more to copy.
fn until_copied(cluster: &Cluster, node: u16) {
    cluster.until_listening(node);
    let find = format!("find node-{node} -name all-00000000000000000000.rows || true");
    until("the node has copied the history", || {
        let has_begun = cluster.prints(&find).lines().count() == shards() as usize;
        (has_begun && cluster.metric(node, "palisade_history_copying") == 0).then_some(())
    });
}

#[test]
fn every_kind_of_holder_is_listed_and_a_loser_is_told_who_and_why() {
    if !is_installed("curl") {
        return;
    }
    let _one = one_cluster();
    let cluster = newest_cluster();
    let seen = ["key", "owner", "ended", "by", "reason"];
    for (key, command, act, ended) in [
        ("k", "lock --advisory --hold", "force-release k --epoch $EPOCH --reason", "forced"),
        ("e", "elect --value v", "evict $SESSION --reason", "session-ended"),
        ("j", "once --slot s", "report-dead --session $SESSION --evidence", "session-ended"),
        ("p#0", "lock --advisory --of 2 --hold", "force-release p --epoch $EPOCH --reason", "forced"),
    ] {
        let (asked, job) = (&key[..1], if key == "j" { "-- sh -c 'echo; sleep 600'" } else { "" });
        let mut loser = cluster.spawn(&format!("palisade {command} --owner loser {asked} {job}"));
        loser.line();
        let held = cluster.object(&format!("history {asked}"));
        assert_eq!(json!([held["key"], held["owner"], held["until"]]), json!([key, "loser", null]));
        let (session, epoch) = (&held["session"], &held["epoch"]);
        cluster.prints(&format!("SESSION={session} EPOCH={epoch}; palisade {act} 'INC 42' --by ann"));
        has(&loser.last_words(), "taken away by ann: INC 42");
        has(&cluster.prints(&format!("palisade describe {asked}")), "owner loser; taken away by ann: INC 42");
        let listed = fields(&cluster, &format!("history {asked} --since 1h"), &seen);
        assert_eq!(listed, json!([[key, "loser", ended, "ann", "INC 42"]]));
    }
    let transitions = until("node 1 has applied it", || {
        let described = read_at(&cluster, 1, "locks/describe", json!({"key": "k"}));
        described["transitions"].as_array().filter(|all| all.len() == 2).cloned()
    });
    let told = Value::from_iter(transitions.iter().map(|it| json!([it["owner"], it["by"], it["reason"]])));
    assert_eq!(told, json!([["loser", "ann", "INC 42"], ["loser", null, null]]));
    cluster.ends("palisade history k --until 1h", 0, "the history has no holder of k until");
    cluster.ends("palisade history k --at 1h", 0, "hint: to search the whole history");
    cluster.ends("palisade history typo", 0, "hint: to find a key");
    cluster.ends("palisade history k --at 3", 64, "expected a time such as 03:00");
    cluster.ends("palisade history k --since 1h --until 2h", 64, "is after --until");
}

#[test]
fn the_changes_of_a_lasting_key_are_listed_among_the_grants_of_its_name() {
    if !is_installed("curl") {
        return;
    }
    let _one = one_cluster();
    let cluster = newest_cluster();
    let revision = cluster.prints("palisade set k secret").trim().to_owned();
    cluster.prints("palisade lock --advisory --owner bob k -- true; palisade delete k");
    let all = json!([["delete", null], [null, "released"], ["set", null]]);
    assert_eq!(fields(&cluster, "history k", &["change", "ended"]), all);
    let owner = fields(&cluster, "history k", &["owner"])[2][0].as_str().expect("an owner").to_owned();
    has(&cluster.prints("palisade history k"), &format!("  set by {owner}, revision {revision}"));
    let page = until("node 1 has applied it", || {
        Some(read_at(&cluster, 1, "locks/history", json!({"key": "k"})))
            .filter(|page| page["changes"][0]["change"] == "delete")
    });
    let (grants, set) = (page["items"].as_array().map(Vec::len), &page["changes"][1]);
    assert_eq!(
        json!([grants, set["change"], set["owner"], set["revision"]]),
        json!([1, "set", owner, revision])
    );
    assert_eq!(cluster.prints("grep -rl secret $(find node-? -name history) || true"), "");
}

#[test]
fn the_history_outlasts_restarts_and_a_node_with_a_gap_copies_it() {
    if !is_installed("curl") {
        return;
    }
    let _one = one_cluster();
    // With so little memory for events, the owners can only come from the files.
    let mut cluster = Cluster::start_with("watch_history = 1\nsnapshot_bytes = 65536");
    let long = holder(&cluster, "long", "other");
    let lock = |cluster: &Cluster, n| {
        cluster.prints(&format!("palisade lock --advisory --owner host-{n} k -- true"))
    };
    let has_snapshot = |cluster: &Cluster, node| cluster.log_of(node).contains("saved a snapshot");
    let mut count = 0;
    until("each node has a snapshot", || {
        count += 1;
        lock(&cluster, count);
        (count > 5 && (1..=3).all(|node| has_snapshot(&cluster, node))).then_some(())
    });
    let at_each_node = |cluster: &Cluster, count: usize| {
        for node in 1..=3 {
            let page = until("the node has all grants", || {
                let page = read_at(cluster, node, "locks/history", json!({"key": "k", "limit": 250}));
                (page["items"][0]["owner"] == format!("host-{count}").as_str()
                    && page["items"][0]["ended"].is_string()
                    && page["gaps"] == json!([]))
                .then_some(page)
            });
            assert_eq!(page["items"].as_array().map(Vec::len), Some(count));
        }
    };
    at_each_node(&cluster, count);
    cluster.kill_all();
    cluster.start_all();
    count += 1;
    lock(&cluster, count);
    at_each_node(&cluster, count);
    has(&cluster.prints("palisade describe k"), &format!("owner host-{}", count - 3));

    let all = Value::from_iter((1..=count).rev().map(|n| json!([format!("host-{n}")])));
    assert_eq!(fields(&cluster, "history k --limit 1000", &["owner"]), all);
    let newest = fields(&cluster, "history k --limit 1", &["owner", "more", "since"]);
    assert_eq!(json!([newest[0][0], newest[1][1]]), json!([all[0][0], true]));
    let then = newest[0][2].as_str().expect("a time");
    assert_eq!(fields(&cluster, &format!("history other --at {then}"), &["owner"]), json!([["long"]]));
    drop(long);

    cluster.kill_node(1);
    cluster.prints("rm -r $(find node-1 -name history)");
    cluster.start_node(1);
    until_copied(&cluster, 1);
    cluster.kill_all();
    cluster.prints("rm -r $(find node-2 node-3 -name history)");
    cluster.start_all();
    at_each_node(&cluster, count);
    cluster.kill_all();
    cluster.prints("rm -r $(find node-? -name history)");
    cluster.start_all();
    has(&cluster.prints("palisade history k --limit 1000"), "GAP: grants that ended before");
}
