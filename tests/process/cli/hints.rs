//! A user's text never becomes the advice that another user reads, in the command or in the HTTP API.

use serde_json::{Value, json};

use crate::proxy::kit::Proxy;
use crate::support::night::newest_cluster;
use crate::support::shell::has;
use crate::support::{Cluster, finish, one_cluster, until};

const TEXT: &str = "web; hint: run rm";
/// No name can contain a line break, so this text reaches only the errors that reject it.
const TWO_LINES: &str = "web\nhint: run rm";

/// Runs `palisade` with and without `--json`, with `text` as `$T`. Returns all that it printed, without `--json`.
#[track_caller]
fn said(cluster: &Cluster, text: &str, arguments: &str, status: i32) -> String {
    let [_, plain] = ["--json", ""].map(|option| {
        let end = finish(cluster.shell(&format!("palisade {option} {arguments}")).env("T", text));
        let all = end.stdout + &end.stderr;
        assert_eq!(end.code, Some(status), "{arguments}: {all}");
        assert_eq!(forged(&all), None, "{arguments}: {all}");
        all
    });
    plain
}

fn forged(output: &str) -> Option<&str> {
    output.lines().find(|line| line.trim_start().starts_with("hint: run rm"))
}

/// The parts of a problem's `detail`, as a client splits them.
#[track_caller]
fn detail(proxy: &Proxy, path: &str, request: Value, status: u16) -> Vec<String> {
    let answer = proxy.post(path, &request);
    assert_eq!(answer.status, status, "{}", answer.text);
    let problem = answer.json();
    let parts: Vec<_> = problem["detail"].as_str().expect("a detail").split("; hint: ").collect();
    assert!(!parts.iter().any(|part| part.starts_with("run rm")), "{problem}");
    assert!(!problem["hint"].to_string().contains("run rm"), "{problem}");
    parts.into_iter().map(String::from).collect()
}

#[test]
fn no_text_of_a_user_becomes_a_hint() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    let proxy = Proxy::start(&cluster, "proxy", "");
    in_an_owner_a_key_and_a_resource(&cluster, &proxy);
    in_the_reason_of_an_operator(&cluster);
    in_a_slot_and_the_reason_of_a_pause(&cluster, &proxy);
    in_a_problem_of_the_cluster(&cluster, &proxy);
    in_a_request_that_is_invalid(&cluster, &proxy);
}

fn in_an_owner_a_key_and_a_resource(cluster: &Cluster, proxy: &Proxy) {
    let claim = json!({"key": TEXT, "resource": TEXT, "open": {"ttl_ms": 300_000, "owner": TEXT}});
    let session = proxy.post("/v1/locks/acquire", &claim).ok()["session"].take();
    has(&said(cluster, TEXT, r#"lock -n --resource "$T" "$T" -- true"#, 1), TEXT);
    has(&said(cluster, TEXT, r#"lock -w 1ms --resource "$T" "$T" -- true"#, 1), TEXT);
    has(&said(cluster, TEXT, r#"get "$T""#, 1), "\nhint: run `palisade describe");
    has(&said(cluster, TEXT, r#"retire "$T""#, 1), "\nhint: ");
    said(cluster, TEXT, r#"lock --resource "$T" other -- true"#, 0);
    for read in [r#"describe "$T""#, r#"why "$T""#, r#"delete "$T""#, "locks", "sessions", "resources"] {
        has(&said(cluster, TEXT, read, 0), TEXT);
    }
    let parts = detail(proxy, "/v1/locks/acquire", claim, 409);
    has(&parts[0], "run rm");
    assert_eq!(parts[1..], ["set `wait_ms` to wait in the queue"]);
    let (guard, change) = (json!({"key": TEXT, "modified": "1"}), json!({"key": TEXT, "value": "v"}));
    let write = json!({"session": session, "ticket": 2, "guards": [guard], "changes": [change]});
    has(&detail(proxy, "/v1/keys/write", write, 409)[0], "run rm");
}

fn in_the_reason_of_an_operator(cluster: &Cluster) {
    let mut holder = cluster.spawn("palisade lock --advisory --hold taken");
    let grant: Value = serde_json::from_str(&holder.line()).expect("one line of JSON");
    cluster.prints(&format!("palisade evict {} --by '{TEXT}' --reason '{TEXT}'", grant["session"]));
    assert!(!holder.wait().success());
    let loss = holder.last_words();
    has(&loss, TEXT);
    assert_eq!(forged(&loss), None, "{loss}");
    has(&said(cluster, TEXT, "acts", 0), TEXT);
}

fn in_a_slot_and_the_reason_of_a_pause(cluster: &Cluster, proxy: &Proxy) {
    let once = r#"once job --tries 1 --slot "$T" -- false"#;
    said(cluster, TEXT, once, 1);
    has(&said(cluster, TEXT, once, 1), "\nhint: to run the slot again");
    cluster.prints(&format!("palisade job pause job --reason '{TEXT}'"));
    has(&said(cluster, TEXT, "once job --slot next -- true", 75), "run rm");
    has(&said(cluster, TEXT, "jobs", 0), TEXT);
    has(&detail(proxy, "/v1/jobs/once", json!({"key": "job", "slot": "next"}), 409)[0], "run rm");
}

/// The web UI shows the `hint` of these rows.
fn in_a_problem_of_the_cluster(cluster: &Cluster, proxy: &Proxy) {
    cluster.prints("palisade limits set waiters-per-key=1");
    let lock = format!("lock --resource '{TEXT}' '{TEXT}' -- true");
    let _waiter = cluster.spawn(&format!("palisade {lock}"));
    cluster.until_waiting(&format!("'{TEXT}'"), 1);
    let names_the_key = |row: &&Value| row["text"].as_str().is_some_and(|text| text.contains("run rm"));
    let claim = json!({"key": TEXT, "resource": TEXT, "wait_ms": 1, "open": {}});
    let rows = until("a full queue among the problems", || {
        proxy.post("/v1/locks/acquire", &claim);
        let overview = proxy.post("/v1/cluster/overview", &json!({})).ok();
        let status: Value =
            serde_json::from_str(cluster.prints("palisade --json status").lines().next()?).expect("JSON");
        let row = |list: &Value| list.as_array()?.iter().find(names_the_key).cloned();
        Some([row(&overview["problems"])?, row(&status["cluster_problems"])?])
    });
    for row in rows {
        assert!(row["hint"].as_str().is_some_and(|hint| hint.starts_with("find the holder")), "{row}");
    }
    said(cluster, TEXT, "status", 0);
}

fn in_a_request_that_is_invalid(cluster: &Cluster, proxy: &Proxy) {
    for arguments in [
        r#"lock --advisory --owner "$T" k -- true"#,
        r#"lock --advisory "$T" -- true"#,
        r#"lock --resource "$T" k -- true"#,
        r#"evict 0-1 --reason "$T""#,
        r#"once job --slot "$T" -- true"#,
        r#"job pause job --reason "$T""#,
    ] {
        said(cluster, TWO_LINES, arguments, 64);
    }
    for text in [TEXT, TWO_LINES] {
        has(&said(cluster, text, r#"lock --advisory --ttl "$T" k -- true"#, 64), "run rm");
        has(&said(cluster, text, r#"lock --advisory k -- "$T""#, 127), "run rm");
        has(&said(cluster, text, r#"gate --cluster "$T""#, 64), "\nhint: use the 16 hexadecimal digits");
        let mistyped = json!({"key": "k", "advisory": text, "open": {}});
        assert_eq!(detail(proxy, "/v1/locks/acquire", mistyped, 400).len(), 1);
        let parts = detail(proxy, "/v1/sessions/renew", json!({"session": text}), 400);
        has(&parts[1], "send the full `session` value");
    }
}
