//! `palisade-bench` against running clusters that have TLS and an access policy.

mod limits;

use std::path::Path;
use std::process::Command;

use rustix::process::Signal;
use serde_json::Value;

use crate::support::shell::has;
use crate::support::tls_kit::{https, settings};
use crate::support::{CALM, Cluster, Finished, Process, finish, half_the_host, until};

const SETTINGS: &str = r#"tls = "require"
tls_certificate = "../node/tls.crt"
tls_key = "../node/tls.key"
tls_authorities = "../node/ca.crt"
tokens = "../tokens"
admins = ["cn:team"]"#;
const POLICY: &str =
    r#"allow = [{ who = ["cn:team", "token:team"], may = ["lock", "read"], keys = ["team/"] }]"#;
const APPLY: &str = "palisade --credentials team --timeout 50s access apply access.toml";
const TOKEN: &str = "--prefix team/ --authorities team/ca.crt --token-file token";

fn start_with_credentials(cluster: &mut Cluster, host: &str) {
    std::fs::write(cluster.path("access.toml"), POLICY).expect("a file");
    cluster.prints(&format!(
        "palisade certs init ca; palisade certs node --ca ca --host {host} node
        palisade certs client --ca ca team team; palisade certs token team token > tokens"
    ));
    cluster.start_all();
}

fn secured(shards: u32) -> Cluster {
    let mut cluster = Cluster::format_sharded(shards, &format!("{CALM}\n{SETTINGS}"));
    start_with_credentials(&mut cluster, "127.0.0.1");
    until("the policy", || (finish(&mut cluster.shell(APPLY)).code == Some(0)).then_some(()));
    cluster
}

fn bench(cluster: &Cluster, arguments: &str) -> Command {
    let program = Path::new(env!("CARGO_BIN_EXE_palisade")).with_file_name("palisade-bench");
    assert!(program.exists(), "run these tests with `cargo optimized`, which builds {}", program.display());
    cluster.shell(&format!("exec '{}' {arguments}", program.display()))
}

fn figures(end: &Finished) -> Value {
    serde_json::from_str(&end.stdout).unwrap_or_else(|_| panic!("no report: {}", end.stderr))
}

/// The sum of a metric over all nodes and shards.
fn total(cluster: &Cluster, name: &str) -> u64 {
    let config = settings(&cluster.path("team"));
    let text: String = (1..=3).map(|node| https(cluster, node, &config, "/metrics")).collect();
    let series = text.lines().filter(|line| line.starts_with(&format!("palisade_{name}{{")));
    series.filter_map(|line| line.rsplit_once(' ')?.1.parse::<u64>().ok()).sum()
}

fn until_no_sessions(cluster: &Cluster) {
    until("all sessions have ended", || (total(cluster, "sessions") == 0).then_some(()));
    assert_eq!(total(cluster, "sessions_expired_total"), 0, "they were closed");
}

#[test]
fn a_run_on_all_shards_stays_under_its_prefix_and_its_status_says_whether_the_goal_was_met() {
    let _half = half_the_host();
    let cluster = secured(2);
    // No session may need more than the workload's TTL, however long the run is.
    cluster.prints("palisade --credentials team --timeout 50s limits set ttl-max=30s");
    let work = format!("sustain design {TOKEN} --clients 10 --rate 20 --setup-rate 500 --duration 2");
    let dry = finish(&mut bench(&cluster, &format!("{work} --dry-run")));
    has(&dry.stderr, "up to 181 records");
    assert_eq!((dry.code, total(&cluster, "keys")), (Some(0), 0));

    // Beside other tests, the generator can stall, and the leaders of new shards move.
    let run = |more: &str, status, words: &str| {
        until(words, || {
            let end = finish(&mut bench(&cluster, &format!("{work} {more}")));
            eprintln!("{}{}", end.stderr, end.stdout);
            (end.code == Some(status) && end.stdout.contains(words)).then_some(end)
        })
    };
    let passed = run("--p99-ms 60000 --plot run.svg", 0, "PASS");
    ["|#", "p99.9", "watch event", "limited by"].iter().for_each(|words| has(&passed.stdout, words));
    assert!(!passed.stdout.contains("unknown"), "{}", passed.stdout);
    cluster.prints("grep -q polyline run.svg");
    run("--p99-ms 0.001", 3, "FAIL            100.00%");
}

#[test]
fn a_run_takes_only_the_announced_locks_and_closes_its_sessions_however_it_ends() {
    let _half = half_the_host();
    let cluster = secured(1);
    let load = format!("load {TOKEN} --fenced --new-keys --rate 100 --warmup 0 --duration 1 --json");
    let end = finish(&mut bench(&cluster, &load));
    has(&end.stderr, "up to 116 records");
    assert!(figures(&end)["fsyncs_per_s"].is_number(), "the token reads the metrics too");
    until_no_sessions(&cluster);
    assert!((16..=116).contains(&total(&cluster, "grants_total")));

    let sustain = "sustain small --credentials team --clients 5";
    let denied = finish(&mut bench(&cluster, sustain));
    assert_eq!(denied.code, Some(1), "{}", denied.stderr);
    has(&denied.stderr, "refused");
    until_no_sessions(&cluster);

    let mut run = Process::start(&mut bench(&cluster, &format!("{sustain} --prefix team/")));
    until("it holds locks", || (total(&cluster, "locks_held") > 0).then_some(()));
    run.signal(Signal::INT);
    assert_eq!(run.wait().code(), Some(130));
    until_no_sessions(&cluster);
}
