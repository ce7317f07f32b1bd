//! The files of packaging/monitoring: each rule with made-up series, and in a real Prometheus with real faults.
//! `disk_faults/alerts.rs` has the faults that need a disk that hangs or is full.

use std::collections::BTreeSet;
use std::fs;
use std::process::Stdio;

use palisade_tls::issue::{Subject, Validity};
use serde_json::Value;

use crate::proxy::kit::Proxy;
use crate::storage::repair::damage_first_batch;
use crate::support::night::{followers, give_up_a_job, holder, newest_cluster, quarantine, waiter};
use crate::support::prometheus::{FILES, Prometheus, read};
use crate::support::requirements::is_installed;
use crate::support::shell::has;
use crate::support::tls_kit::{self, authority, certify};
use crate::support::{Cluster, Process, finish, format_alone, half_the_host, one_cluster, program, until};

/// A file of promtool's tests for each rule, named after the rule.
const CASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/alerts");

#[test]
fn the_files_are_well_formed_and_each_rule_names_metrics_and_a_section_that_exist() {
    let (rules, metrics, manual) =
        (read("alerts.yml"), read("../../docs/reference/metrics.md"), read("../../docs/on-call.md"));
    for name in rules
        .split(|c: char| !c.is_ascii_lowercase() && c != '_')
        .filter(|word| word.starts_with("palisade_"))
    {
        assert!(metrics.contains(&format!("\n| `{name}` |")), "{name}");
    }
    for rule in rules.split("- alert: ").skip(1) {
        let name = rule.lines().next().expect("a name");
        let (_, anchor) =
            rule.lines().find_map(|line| line.split_once("runbook: docs/on-call.md#")).expect("a section");
        let is_meant = |section: &&str| {
            section.to_lowercase().replace(',', "").replace(' ', "-").starts_with(&format!("{anchor}\n"))
        };
        let section = manual.split("\n## ").find(is_meant);
        assert!(
            name.starts_with("Palisade") && section.is_some_and(|text| text.contains(&format!("`{name}`"))),
            "{name}"
        );
    }
    if is_installed("promtool") {
        let end = finish(program("promtool").args([
            "check",
            "config",
            "--lint-fatal",
            &format!("{FILES}/prometheus.yml"),
        ]));
        assert!(end.code == Some(0) && end.stdout.contains("rules found"), "{}{}", end.stdout, end.stderr);
    }
}

#[test]
fn each_rule_fires_in_one_case_and_is_silent_in_another() {
    let rules = read("alerts.yml");
    let names = rules.split("- alert: ").skip(1).filter_map(|rule| rule.lines().next());
    let files: BTreeSet<String> = names.map(|name| format!("{name}.yml")).collect();
    let there = fs::read_dir(CASES).expect("a directory").map(|entry| entry.expect("an entry").file_name());
    assert_eq!(there.map(|name| name.to_string_lossy().into_owned()).collect::<BTreeSet<_>>(), files);
    for file in &files {
        let cases = fs::read_to_string(format!("{CASES}/{file}")).expect("a file");
        assert!(cases.contains("exp_labels:"), "{file} has no case that fires");
        assert!(cases.contains("exp_alerts: []"), "{file} has no case that is silent");
        for named in cases.split("alertname: ").skip(1).filter_map(|rest| rest.split([',', '\n']).next()) {
            assert_eq!(format!("{named}.yml"), *file);
        }
    }
    if is_installed("promtool") {
        let _half = half_the_host();
        for file in &files {
            let end = finish(program("promtool").args(["test", "rules", file]).current_dir(CASES));
            assert_eq!(end.code, Some(0), "{}{}", end.stdout, end.stderr);
        }
    }
}

#[test]
fn refused_files_show_in_status_and_metrics_until_they_are_fixed() {
    let _one = one_cluster();
    let mut cluster =
        Cluster::format(&format!("tls = \"accept\"\ntokens = \"../tokens\"\n{}", tls_kit::FILES));
    let ca = authority(&cluster, "ca");
    (1..=3).for_each(|node| drop(certify(&cluster, &ca, node, 30)));
    cluster.prints(
        "palisade certs token nightly token > tokens; mkdir good; cp tokens token node-1/tls/ca.crt good",
    );
    cluster.start_all();
    cluster.until_listening(1);
    let proxy = Proxy::start(&cluster, "a", "--token-file token");
    let all_say = |refused: u8| {
        let series = |files| format!("palisade_credential_files_refused{{files=\"{files}\"}} {refused}\n");
        for files in ["tokens", "certificates"] {
            until(files, || cluster.ask(1, "/metrics").contains(&series(files)).then_some(()));
        }
        until("the proxy", || {
            proxy.get("/metrics").text.contains(&series("upstream credentials")).then_some(())
        });
    };
    let status = || cluster.prints(&format!("palisade --endpoints {} status || true", cluster.endpoint(1)));
    all_say(0);
    cluster.prints("echo 'new sha256:12zz' >> tokens; echo junk > node-1/tls/ca.crt; : > token");
    all_say(1);
    let said = status();
    has(&said, "the new certificates are refused");
    has(&said, "not all tokens are in use");
    has(&proxy.get("/status").text, "the new upstream credentials are refused");
    cluster.prints("cp good/tokens good/token .; cp good/ca.crt node-1/tls");
    all_say(0);
    assert!(!status().contains("are refused") && !status().contains("not all tokens"));
}

/// A cluster of one node with certificates and tokens, beside the three. Returns its administration port.
fn format_other(cluster: &Cluster) -> String {
    let endpoint = format_alone(&cluster.path("other"));
    let file = cluster.path("other/palisade.toml");
    let text = fs::read_to_string(&file).expect("a configuration");
    let settings = format!("tls = \"accept\"\ntokens = \"../tokens\"\n{}{text}", tls_kit::FILES);
    fs::write(file, settings).expect("a configuration");
    cluster.prints("palisade certs token nightly token > tokens");
    let (host, port) = endpoint.split_once(':').expect("a port");
    format!("{host}:{}", port.parse::<u16>().expect("a port") + 100)
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn a_healthy_cluster_under_load_fires_no_alert_and_each_fault_of_a_bad_night_fires_its_own() {
    if !is_installed("prometheus") {
        return;
    }
    let _half = half_the_host();
    let mut cluster = newest_cluster();
    cluster.prints("palisade once nightly --slot 2026-01-01 -- true");
    let (address, ca) = (format_other(&cluster), authority(&cluster, "ca"));
    let (subject, tls) = (Subject::node(None, &["127.0.0.1"]).expect("a host"), cluster.path("other/tls"));
    let issue = |validity| drop(ca.issue(&subject, validity, &tls).expect("a certificate"));
    issue(Validity::days(365));
    let other = cluster.spawn("palisade serve other");
    until("the other node leads", || other.stderr().contains("lead").then_some(()));
    let prometheus = Prometheus::start(&cluster, Some(&address));
    // A standby of an election waits for ever, and contenders all the time.
    let candidates = [(); 2].map(|()| cluster.spawn("palisade elect e --value v"));
    let load = [(); 3]
        .map(|()| cluster.spawn("sh -c 'while palisade lock --resource db busy -- sleep 0.05; do :; done'"));
    until("twenty scrapes", || {
        (prometheus.series("count_over_time(palisade_waiters[1h]) >= 20").len() == 4).then_some(())
    });
    assert!(!prometheus.series("max_over_time(palisade_waiters[1h]) > 0").is_empty());
    assert_eq!(prometheus.fired(), BTreeSet::new());

    let dashboard: Value = serde_json::from_str(&read("dashboard.json")).expect("JSON");
    let panels = dashboard["panels"].as_array().expect("panels");
    for target in panels.iter().flat_map(|panel| panel["targets"].as_array().expect("queries")) {
        let query = target["expr"]
            .as_str()
            .expect("a query")
            .replace("$cluster", "palisade")
            .replace("$__rate_interval", "1m");
        // The table of problems is empty in a healthy cluster.
        assert!(!prometheus.series(&query).is_empty() || target["format"] == "table", "{query}");
    }
    drop((candidates, load));

    give_up_a_job(&cluster, "nightly");
    let _stuck = [holder(&cluster, "hangs", "k"), waiter(&cluster, "waits", "k")];
    quarantine(&cluster, "q");
    let [first, second] = followers(&cluster);
    cluster.kill_node(first);
    cluster.prints("echo 'new sha256:12zz' >> tokens");
    issue(Validity::seconds(600));
    let expected = [
        "CertificateExpiring",
        "CredentialsRefused",
        "JobFailed",
        "LongWait",
        "NodeDown",
        "Problem",
        "VoterMissing",
    ];
    expected.iter().for_each(|name| prometheus.until_fired(name, ""));
    assert_eq!(prometheus.fired(), BTreeSet::from(expected.map(|name| format!("Palisade{name}"))));
    prometheus.until_fired("Problem", r#"reason="quarantine", severity="critical""#);
    let repeated = r#"ALERTS{alertname="PalisadeProblem", alertstate="firing", reason!="quarantine"}[1h]"#;
    assert_eq!(prometheus.series(repeated), Vec::<Value>::new());
    prometheus.until_fired("JobFailed", r#"key="nightly""#);

    damage_first_batch(&cluster, first);
    cluster.prints(&format!("sed -i '1i admin_port_values = true' node-{first}/palisade.toml"));
    cluster.start_node(first);
    prometheus.until_problem("settings", None);
    prometheus.until_fired("DiskDamaged", &format!(r#"instance="127.0.0.1:{}""#, cluster.port(first) + 100));
    drop(other);
    the_other_node_crashes_and_vanishes(&cluster, &prometheus);
    clients_and_operators_misbehave(&cluster, &prometheus);

    cluster.kill_node(first);
    cluster.kill_node(second);
    prometheus
        .until_there_is(r#"ALERTS{alertname="PalisadeCannotLock", alertstate="firing", job="palisade"}"#);
}

#[test]
fn the_dashboard_says_that_no_lock_can_be_acquired_when_all_nodes_are_down() {
    if !is_installed("promtool") {
        return;
    }
    let dashboard: Value = serde_json::from_str(&read("dashboard.json")).expect("JSON");
    let query = dashboard["panels"][0]["targets"][0]["expr"].as_str().expect("a query");
    let case = serde_json::json!({ "tests": [{
        "interval": "1m",
        "input_series": [{ "series": r#"up{job="$cluster"}"#, "values": "0" }],
        "promql_expr_test": [{ "expr": query, "exp_samples": [{ "labels": "{}", "value": 0 }] }],
    }] });
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, case.to_string()).expect("a file");
    let end = finish(program("promtool").args(["test", "rules"]).arg(file.path()));
    assert_eq!(end.code, Some(0), "{}{}", end.stdout, end.stderr);
}

#[test]
fn the_dashboard_names_the_same_node_whatever_labels_the_target_has() {
    if !is_installed("promtool") {
        return;
    }
    let dashboard: Value = serde_json::from_str(&read("dashboard.json")).expect("JSON");
    let panels = dashboard["panels"].as_array().expect("panels");
    let table = panels.iter().find(|panel| panel["title"] == "Current problems").expect("a panel");
    let case = |(target, named): (&str, &str)| {
        let series = [
            format!("up{{job='$cluster', {target}}}"),
            format!("palisade_problem{{job='$cluster', reason='limit', {target}}}"),
            format!("palisade_problem{{job='$cluster', reason='unreachable', {named}}}"),
        ];
        let rows = ["{reason='limit'}", "{reason='unreachable', node='3'}"];
        serde_json::json!({
            "interval": "1m",
            "input_series": series.map(|series| serde_json::json!({ "series": series, "values": "1" })),
            "promql_expr_test": [{
                "expr": table["targets"][0]["expr"],
                "exp_samples": rows.map(|labels| serde_json::json!({ "labels": labels, "value": 1 })),
            }],
        })
    };
    let labels = [
        ("", "node='3'"),
        ("node='m1'", "node='m1', exported_node='3'"),
        ("node='1'", "node='1', exported_node='3'"),
        ("node='m1'", "node='3'"),
    ];
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, serde_json::json!({ "tests": labels.map(case) }).to_string()).expect("a file");
    let end = finish(program("promtool").args(["test", "rules"]).arg(file.path()));
    assert_eq!(end.code, Some(0), "{}{}", end.stdout, end.stderr);
}

fn the_other_node_crashes_and_vanishes(cluster: &Cluster, prometheus: &Prometheus) {
    const OTHER: &str = r#"job="palisade-other""#;
    cluster.prints("sed -i '$d' tokens");
    for starts in 1..=4 {
        let unread = Stdio::from(std::io::pipe().expect("a pipe").1);
        let _node = Process::start_saying(&mut cluster.shell("exec palisade serve other"), unread);
        prometheus
            .until_there_is(&format!("changes(palisade_start_time_seconds{{{OTHER}}}[1h]) >= {starts}"));
        prometheus.until_fired("LogLinesLost", OTHER);
    }
    prometheus.until_fired("NodeRestarting", OTHER);
    prometheus.forget_the_other();
    prometheus.until_fired("NotScraped", OTHER);
}

fn clients_and_operators_misbehave(cluster: &Cluster, prometheus: &Prometheus) {
    cluster.prints("palisade lock --resource db another -- true");
    let transfers = cluster.spawn("sh -c 'while :; do palisade transfer; sleep 0.5; done'");
    prometheus.until_fired("LeaderUnstable", "");
    drop(transfers);
    prometheus.until_problem("conflict", None);
    let _deadlock = cluster.spawn("palisade lock --advisory twice -- palisade lock --advisory twice -- true");
    prometheus.until_problem("deadlock", None);
    let mut large = cluster.spawn(&format!("palisade put --ttl 5m large {}", "x".repeat(16_000)));
    large.line();
    cluster.prints("palisade set lasting v; palisade limits set state-bytes=16KiB lasting-keys=1");
    let _refused = cluster.spawn("sh -c 'while :; do palisade lock --advisory more -- true; sleep 1; done'");
    prometheus.until_fired("ClientsRefused", r#"reason="limit""#);
    prometheus.until_fired("RequestsRefused", "");
}
