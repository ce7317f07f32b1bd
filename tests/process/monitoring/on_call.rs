//! What somebody on call learns from the command line, the log and the administration port.

use serde_json::{Value, json};

use crate::support::night::{followers, give_up_a_job, holder, newest_cluster, quarantine, waiter};
use crate::support::requirements::is_installed;
use crate::support::shell::has;
use crate::support::{Cluster, finish, one_cluster, until};

/// The status and the body of the answer of a node's administration port.
pub(crate) fn post(cluster: &Cluster, node: u16, path: &str, options: &str) -> (u64, Value) {
    let url = format!("127.0.0.1:{}/v1/{path}", cluster.base() + 100 + node);
    let answer = cluster.prints(&format!("curl -s --noproxy '*' -w '%{{http_code}}' {url} {options}"));
    let (body, status) = answer.split_at(answer.len() - 3);
    (status.parse().expect("a status"), serde_json::from_str(body).unwrap_or_default())
}

#[test]
fn waiters_are_found_and_a_session_leads_to_its_keys() {
    if !is_installed("curl") {
        return;
    }
    let _one = one_cluster();
    let cluster = newest_cluster();
    let _held = ["a", "b", "c"].map(|key| holder(&cluster, "has", key));
    let _waiters = ["c", "a"].map(|key| {
        let waiter = waiter(&cluster, "wants", key);
        cluster.until_waiting(key, 1);
        waiter
    });
    assert_eq!(cluster.prints("palisade locks --waiting | cut -d ' ' -f 1"), "a\nc");
    let keys = until("both waits", || {
        let (_, found) =
            post(&cluster, 1, "locks/find", r#"-d '{"state": "awaited", "consistency": "stale"}'"#);
        found["items"].get(1).map(|second| json!([found["items"][0]["key"], second["key"]]))
    });
    assert_eq!(keys, json!(["c", "a"]));

    let seen = cluster.object("describe a");
    let of = |claim: &Value| cluster.object(&format!("sessions {}", claim["session"]))["claims"][0].clone();
    let [holds, waits] = [of(&seen["holders"][0]), of(&seen["waiters"][0])];
    assert_eq!(
        json!([holds["key"], holds["epoch"], waits["key"], waits["epoch"]]),
        json!(["a", seen["epoch"], "a", null])
    );
    has(&cluster.prints(&format!("palisade sessions {}", quarantine(&cluster, "q"))), "in quarantine");
    let gone = cluster.prints("palisade lock --advisory --owner brief z -- printenv PALISADE_SESSION");
    cluster.ends(&format!("palisade sessions {gone}"), 1, "of brief has ended");
}

#[test]
fn the_administration_port_only_reads_and_only_for_its_own_page() {
    if !is_installed("curl") {
        return;
    }
    let _one = one_cluster();
    let cluster = newest_cluster();
    has(&cluster.ask(1, "/"), "content-security-policy: default-src 'none'");
    let stale = r#"-d '{"consistency": "stale"}'"#;
    for (path, options, status) in [
        ("locks/list", stale, 200),
        ("locks/list", "-d {}", 400),
        ("locks/list", &format!("{stale} -H 'Origin: http://127.0.0.1:1'"), 403),
        ("locks/acquire", r#"-d '{"key": "k", "advisory": true}'"#, 404),
        ("sessions/open", "-d {}", 404),
        ("batch", "-d {} -H 'Origin: http://127.0.0.1:1'", 403),
    ] {
        assert_eq!(post(&cluster, 1, path, options).0, status, "{path} {options}");
    }
}

#[test]
fn one_endpoint_tells_of_a_dead_member_and_of_each_job() {
    let _one = one_cluster();
    let mut cluster = newest_cluster();
    cluster.prints(r#"palisade once 'say "\"' --slot s -- true"#);
    give_up_a_job(&cluster, "nightly");
    let [asked, dead] = followers(&cluster);
    cluster.kill_node(dead);
    until("the metric", || (cluster.metric(asked, "palisade_voters_up") == 2).then_some(()));
    let status = format!("palisade --endpoints {} status", cluster.endpoint(asked));
    assert_eq!(cluster.prints(&status).lines().count(), 1);
    has(
        &cluster.prints(&format!("{status} 2>&1")),
        &format!("degraded: 2 of 3 voters are up\npalisade: degraded: node {dead} does not answer"),
    );
    for (at, node, code, words) in [
        (asked, asked.to_string(), "1", "a majority needs 2 able voters"),
        (asked, cluster.endpoint(dead), "0", "may be restarted"),
        (asked, "7".to_owned(), "64", "matches no member"),
        (dead, "1".to_owned(), "69", "is not known to be safe"),
    ] {
        let at = cluster.endpoint(at);
        let ask = format!("palisade --endpoints {at} status --may-restart {node}");
        let said = cluster.prints(&format!("set +e; {ask} 2>&1; echo $?"));
        assert!(said.contains(words) && said.lines().last() == Some(code), "{said}");
    }
    let metrics = cluster.ask(asked, "/metrics");
    has(&metrics, &format!(r#"severity="degraded",reason="unreachable",node="{dead}",peer=""}} 1"#));
    has(&metrics, "\npalisade_job_failed{key=\"nightly\"} 1\n");
    has(&metrics, r#"palisade_job_last_success_timestamp_seconds{key="say \"\\\""} 1"#);
}

#[test]
fn a_leader_that_has_granted_a_lock_shows_in_its_overview_at_once() {
    if !is_installed("curl") {
        return;
    }
    let _one = one_cluster();
    let cluster = newest_cluster();
    let mut leader = cluster.leader_of("k");
    // The overview is also renewed by a timer, so a single round could pass by chance.
    for _ in 0..5 {
        leader = leader % 3 + 1;
        let transfer = format!("palisade transfer --to {leader}");
        until(&transfer, || finish(&mut cluster.shell(&transfer)).code.filter(|it| *it == 0));
        cluster.prints("palisade --timeout 1m lock --advisory k -- true");
        let (_, overview) = post(&cluster, leader, "cluster/overview", "-d {}");
        let leads = &overview["members"][usize::from(leader) - 1]["leads"];
        assert!(leads == true && overview["verdict"] != "down", "{overview}");
    }
}

#[test]
fn an_expiry_is_logged_once_with_its_owner_and_keys_also_as_json() {
    let _one = one_cluster();
    let mut cluster = newest_cluster();
    let [node, _] = followers(&cluster);
    cluster.stop_node(node);
    let serve = format!("palisade serve --log-format json {}", cluster.node_dir(node).display());
    let start = |cluster: &Cluster| {
        let process = cluster.spawn(&serve);
        cluster.until_listening(node);
        until("readiness", || cluster.ask(node, "/readyz").ends_with("\nready\n").then_some(()));
        process
    };
    let ends = |log: String| -> Vec<Value> {
        let lines = log.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        let lines = lines.map(|line| serde_json::from_str::<Value>(line).expect(line));
        lines.filter(|line| line["message"] == "a session ended").collect()
    };
    let mut first = start(&cluster);
    let mut dead = cluster.spawn("palisade lock --advisory --ttl 2s --owner crashed --hold k");
    dead.line();
    dead.kill();
    let line = until("the line", || ends(first.stderr()).pop());
    assert_eq!(json!([line["owner"], line["keys"]]), json!(["crashed", r#"["k"]"#]));
    first.kill();
    let second = start(&cluster);
    quarantine(&cluster, "q");
    let lines = until("the next line", || Some(ends(second.stderr())).filter(|lines| !lines.is_empty()));
    assert_eq!(lines[0]["keys"], r#"["q"]"#);
}

#[test]
fn the_version_names_the_commit() {
    let said = crate::support::finish(crate::support::palisade().arg("--version")).stdout;
    let head = crate::support::program("git").args(["rev-parse", "--short=7", "HEAD"]).output().expect("git");
    let commit = head.status.success().then(|| format!("+{}", String::from_utf8_lossy(&head.stdout).trim()));
    assert_eq!(said, format!("palisade {}{}", env!("CARGO_PKG_VERSION"), commit.unwrap_or_default()));
}
