//! Who uses what, on the command line, over HTTP, in the metrics and in the web UI.

use std::net::TcpStream;

use palisade_client::blocking::Client;
use palisade_client::{ClientConfig, ClusterVersion};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::proxy::kit::{Caller, Proxy};
use crate::support::asking::{all_at, run, until_newest};
use crate::support::browser::{Browser, section};
use crate::support::night::{followers, holder, newest_cluster};
use crate::support::requirements::is_installed;
use crate::support::shell::has;
use crate::support::tls_kit::{https, settings};
use crate::support::{Cluster, Process, finish, half_the_host, one_cluster, until};

const MARKUP: &str = r#"<img src=x> "a\b""#;

fn accounts(cluster: &Cluster, arguments: &str) -> Vec<Value> {
    let lines = cluster.prints(&format!("palisade --json usage {arguments}"));
    lines.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

fn names(accounts: &[Value]) -> Vec<&str> {
    accounts.iter().filter_map(|it| it["account"].as_str()).collect()
}

/// Five sessions of the owner [`MARKUP`], and one of `modest`.
fn six_sessions(cluster: &Cluster) -> Vec<Process> {
    let owners = [MARKUP; 5].into_iter().chain(["modest"]);
    owners.enumerate().map(|(n, owner)| holder(cluster, owner, &format!("k{n}"))).collect()
}

#[test]
fn the_operator_sees_which_team_is_refused_and_a_team_sees_only_itself() {
    let _half = half_the_host();
    let mut cluster = Cluster::format_steady(
        "tls = \"accept\"\ntls_certificate = \"../node/tls.crt\"\ntls_key = \"../node/tls.key\"\n\
         tls_authorities = \"../node/ca.crt\"\nadmins = [\"cn:ops\"]",
    );
    let policy = r#"allow = [{ who = ["cn:ops"], may = ["read", "access"], keys = [""] },
        { who = ["cn:{team}"], may = ["lock", "read"], keys = ["{team}/"] }]
        limit = [{ who = ["cn:alpha"], requests_per_second = 1, connections = 1 }]"#;
    std::fs::write(cluster.path("access.toml"), policy).unwrap();
    cluster.prints(
        "palisade certs init ca; palisade certs node --ca ca --host 127.0.0.1 node
        for name in ops alpha bravo; do palisade certs client --ca ca $name $name; done",
    );
    cluster.start_all();
    run(all_at(&cluster, ClusterVersion::NEWEST));
    cluster.prints("palisade --credentials ops access apply access.toml");
    cluster.until_applied("--credentials ops");
    let mut bravo = cluster.spawn("palisade --credentials bravo lock --advisory --hold --ttl 5m bravo/k");
    bravo.line();
    // Alpha is refused at one node, which the operator does not name.
    let node = 2;
    let alpha = format!("palisade --credentials alpha --endpoints {}", cluster.endpoint(node));
    let _loops = [(); 2].map(|()| cluster.spawn(&format!("{alpha} --timeout 5m watch alpha/k")));
    let elsewhere = format!("--credentials ops --endpoints {}", cluster.endpoint(1));
    let first = until("alpha is refused", || {
        accounts(&cluster, &elsewhere).into_iter().next().filter(|it| it["refusals"].as_u64() > Some(0))
    });
    assert_eq!(json!([first["account"], first["quotas"]["connections"]]), json!(["cn:alpha", 1]));
    assert_eq!(accounts(&cluster, "--credentials ops bravo")[0]["used"]["sessions"], 1);
    assert_eq!(names(&accounts(&cluster, "--credentials alpha")), ["cn:alpha"]);

    let scrape = |name: &str| https(&cluster, node, &settings(&cluster.path(name)), "/metrics");
    let all = scrape("ops");
    has(&all, "palisade_account_quota{kind=\"name\",account=\"cn:alpha\",quota=\"connections\"} 1\n");
    has(&all, "palisade_account_used{kind=\"name\",account=\"cn:bravo\",quota=\"sessions\"} 1\n");
    assert!(
        !all.contains("palisade_account_refusals_total{kind=\"name\",account=\"cn:alpha\"} 0\n"),
        "{all}"
    );
    let own = scrape("bravo");
    assert!(own.contains("cn:bravo") && !own.contains("cn:alpha"), "{own}");
}

#[test]
fn every_page_of_every_shard_is_read_and_the_output_is_bounded() {
    let _half = half_the_host();
    let cluster = Cluster::start_sharded(2);
    until_newest(&cluster, 2);
    let proxy = Proxy::start(&cluster, "p", "");
    for batch in 0..21 {
        let open = |n: u32| {
            let body = json!({ "ttl_ms": 300_000, "owner": format!("o{batch}-{n}"), "key": format!("k{n}") });
            json!({ "path": "/v1/sessions/open", "body": body })
        };
        proxy.post("/v1/batch", &json!({ "calls": (0..100).map(open).collect::<Vec<_>>() })).ok();
    }
    let owners = |accounts: &[Value]| accounts.iter().filter(|it| it["kind"] == "owner").count();
    assert_eq!(owners(&accounts(&cluster, "--all")), 2_100);
    let first = accounts(&cluster, "");
    assert_eq!((first.len(), &first[20]), (21, &json!({ "more": true })));
    assert_eq!(names(&accounts(&cluster, "o20-9")), ["o20-9"]);
    assert_eq!(accounts(&cluster, "20-9").len(), 11);

    let page = proxy.post("/v1/usage/list", &json!({ "by": "sessions", "limit": 3 })).ok();
    assert_eq!((owners(page["items"].as_array().unwrap()), &page["more"]), (3, &json!(true)));
    proxy.post("/v1/usage/list", &json!({ "by": "size" })).is(400, "bad_request");
    let client = Client::connect(ClientConfig::new(cluster.endpoints())).unwrap();
    until("the node has all sessions", || (client.usage().unwrap().rows().len() >= 2_100).then_some(()));
    until("the scrape counts them", || (cluster.metric(1, "palisade_accounts") >= 2_100).then_some(()));
    assert!(cluster.ask(1, "/metrics").matches("\npalisade_account_refusals_total{").count() <= 50);
}

#[test]
fn a_near_limit_names_its_largest_user_and_a_silent_node_is_only_a_warning() {
    let _one = one_cluster();
    let mut cluster = newest_cluster();
    let _holders = six_sessions(&cluster);
    cluster.prints("palisade limits set sessions=7");
    cluster.until_applied("");
    let named = format!("the largest user is owner {MARKUP:?} (sessions 5)");
    for command in ["status", "--json status", "limits", "usage"] {
        let says = || Some(finish(&mut cluster.shell(&format!("palisade {command}"))));
        let end = until(command, || says().filter(|end| end.stderr.contains(&named)));
        assert!(!end.stdout.contains("largest"), "{}", end.stdout);
    }
    let mut admin = Caller::on(TcpStream::connect(("127.0.0.1", cluster.port(2) + 100)).unwrap());
    let listed = until("node 2 has the counts of all nodes", || {
        Some(admin.post("/v1/usage/list", &json!({})).ok()).filter(|it| it["nodes"] == json!([1, 2, 3]))
    });
    assert_eq!(listed["largest_users"][0]["user"]["account"], MARKUP);

    let [hanging, dead] = followers(&cluster);
    cluster.signal_node(hanging, Signal::STOP);
    cluster.kill_node(dead);
    let end = finish(&mut cluster.shell("palisade usage --by sessions"));
    assert!(
        end.code == Some(0) && end.stdout.starts_with(&format!("owner {MARKUP:?}: sessions 5, ")),
        "{}",
        end.stderr
    );
    for node in [hanging, dead] {
        has(&end.stderr, &format!("the counts of the node at {} are missing", cluster.endpoint(node)));
    }
}

#[test]
fn limits_warns_when_jobs_fill_their_share_of_the_state() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    cluster.prints("palisade limits set state-bytes=64KiB");
    let mut jobs = 0..;
    until("the warning", || {
        let job = format!("palisade once {:0400} --slot s -- true || true", jobs.next()?);
        cluster.prints(&format!("{job}; palisade limits 2>&1")).contains("the size of the jobs").then_some(())
    });
}

#[test]
fn the_web_ui_lists_the_accounts_and_names_the_largest_user_as_text() {
    if !is_installed("chromium") {
        return;
    }
    let _half = half_the_host();
    let cluster = newest_cluster();
    let _holders = six_sessions(&cluster);
    cluster.prints("palisade limits set sessions=7");
    let mut browser = Browser::start(&cluster.path("browser"));
    browser.open(&format!("http://127.0.0.1:{}/", cluster.port(1) + 100));
    browser.sees("#problems", &["number of sessions"]);
    browser.value("document.querySelector('#problems a').click()");
    browser.sees(&section("Usage"), &["modest", "nodes 1, 2, 3", &format!("Largest user: owner {MARKUP}")]);
    browser.sees("tbody tr", &[MARKUP, "5"]);
    assert_eq!(browser.value("document.images.length"), 1);
    assert!(browser.errors.is_empty(), "{:?}", browser.errors);
}
