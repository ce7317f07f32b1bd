//! The files of packaging/monitoring, in a real Prometheus.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::night::{followers, give_up_a_job, holder, is_installed, newest_cluster, quarantine, waiter};
use crate::support::{Cluster, Process, finish, half_the_host, program, until};

const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/monitoring");

fn read(path: &str) -> String {
    std::fs::read_to_string(format!("{FILES}/{path}")).expect("a file")
}

struct Prometheus {
    address: String,
    _process: Process,
}

impl Prometheus {
    /// With the files as they ship, but for the addresses, and with seconds for their minutes.
    fn start(cluster: &Cluster) -> Prometheus {
        let aim = |text: String, n: u16| {
            text.replace(&format!("10.0.0.{n}:7500"), &format!("127.0.0.1:{}", cluster.base() + 100 + n))
        };
        let config = (1..=3).fold(read("prometheus.yml"), aim).replace("15s", "1s");
        let hurry = |line: &str| {
            line.split_once("for: ")
                .map_or(line.replace("> 900", "> 10"), |(indent, _)| format!("{indent}for: 3s"))
        };
        let rules: Vec<String> = read("alerts.yml").lines().map(hurry).collect();
        std::fs::write(cluster.path("prometheus.yml"), config).expect("a file");
        std::fs::write(cluster.path("alerts.yml"), rules.join("\n")).expect("a file");
        let address = format!("127.0.0.1:{}", cluster.base() + 9);
        let line = format!(
            "prometheus --config.file=prometheus.yml --storage.tsdb.path=tsdb --web.listen-address={address}"
        );
        Prometheus { address, _process: cluster.spawn(&line) }
    }

    /// No series while it starts.
    fn series(&self, query: &str) -> Vec<Value> {
        let url = format!("http://{}/api/v1/query", self.address);
        let end = finish(program("curl").args([
            "-s",
            "--noproxy",
            "*",
            &url,
            "--data-urlencode",
            &format!("query={query}"),
        ]));
        let answer: Value = serde_json::from_str(&end.stdout).unwrap_or_default();
        assert_ne!(answer["errorType"], "bad_data", "{query}: {answer}");
        answer["data"]["result"].as_array().cloned().unwrap_or_default()
    }

    /// All that have fired since the start.
    fn fired(&self) -> BTreeSet<String> {
        let series = self.series(r#"max_over_time(ALERTS{alertstate="firing"}[1h])"#);
        series.iter().map(|one| one["metric"]["alertname"].as_str().expect("a name").to_owned()).collect()
    }
}

#[test]
fn the_files_are_well_formed_and_each_rule_names_metrics_and_a_section_that_exist() {
    let (rules, metrics, manual) =
        (read("alerts.yml"), read("../../docs/metrics.md"), read("../../docs/on-call.md"));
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

/// Of two shards only shard 0 has a leader. Another cluster has one shard, and serves.
const WITH_SHARDS: &str = r#"
tests:
  - interval: 1m
    input_series:
      - {series: 'palisade_leads{job="a", instance="1", core="0"}', values: 1x9}
      - {series: 'palisade_leads{job="a", instance="1", core="1"}', values: 0x9}
      - {series: 'palisade_shard_ready{job="a", instance="1", core="0"}', values: 1x9}
      - {series: 'palisade_shard_ready{job="a", instance="1", core="1"}', values: 0x9}
      - {series: 'palisade_cluster_ready{job="a", instance="1"}', values: 0x9}
      - {series: 'palisade_leads{job="b", instance="3", core="0"}', values: 1x9}
      - {series: 'palisade_cluster_ready{job="b", instance="3"}', values: 1x9}
      - {series: 'palisade_locks_quarantined{job="a", instance="1", core="0"}', values: 2x9}
      - {series: 'palisade_locks_quarantined{job="a", instance="2", core="0"}', values: 2x9}
      - {series: 'palisade_locks_quarantined{job="a", instance="2", core="1"}', values: 3x9}
      - {series: 'palisade_jobs_failed{job="a", instance="1", core="0"}', values: 1x9}
      - {series: 'palisade_jobs_failed{job="a", instance="1", core="1"}', values: 1x9}
      - {series: 'palisade_job_failed{job="a", instance="1", key="k"}', values: 1x9}
      - {series: 'palisade_leader_changes_total{job="a", instance="1", core="0"}', values: 1x9}
      - {series: 'palisade_leader_changes_total{job="a", instance="1", core="1"}', values: 0+9x9}
    promql_expr_test:
      - expr: count by (alertname, job, core) (ALERTS)
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="PalisadeCannotLock", job="a", core="1"}', value: 1}
          - {labels: '{alertname="PalisadeQuarantine", job="a"}', value: 1}
          - {labels: '{alertname="PalisadeJobFailed", job="a"}', value: 1}
          - {labels: '{alertname="PalisadeOtherJobFailed", job="a"}', value: 1}
          - {labels: '{alertname="PalisadeLeaderUnstable", job="a"}', value: 1}
    alert_rule_test:
      - alertname: PalisadeQuarantine
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: a, severity: critical}
            exp_annotations:
              summary: 5 locks stay closed until an operator frees them.
              runbook: docs/on-call.md#a-lock-is-in-quarantine
"#;

#[test]
fn a_shard_that_is_well_hides_no_other_and_copies_are_counted_once() {
    if !is_installed("promtool") {
        return;
    }
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, format!("rule_files: [{FILES}/alerts.yml]{WITH_SHARDS}")).expect("a file");
    let end = finish(program("promtool").args(["test", "rules"]).arg(file.path()));
    assert_eq!(end.code, Some(0), "{}{}", end.stdout, end.stderr);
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
    let prometheus = Prometheus::start(&cluster);
    // A standby of an election waits for ever, and contenders all the time.
    let candidates = [(); 2].map(|()| cluster.spawn("palisade elect e --value v"));
    let load = [(); 3]
        .map(|()| cluster.spawn("sh -c 'while palisade lock --resource db busy -- sleep 0.05; do :; done'"));
    until("twenty scrapes", || {
        (prometheus.series("count_over_time(palisade_waiters[1h]) >= 20").len() == 3).then_some(())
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
        assert!(!prometheus.series(&query).is_empty(), "{query}");
    }
    drop((candidates, load));

    give_up_a_job(&cluster, "nightly");
    let _stuck = [holder(&cluster, "hangs", "k"), waiter(&cluster, "waits", "k")];
    quarantine(&cluster, "q");
    let [first, second] = followers(&cluster);
    cluster.kill_node(first);
    let expected = ["JobFailed", "LongWait", "NodeDown", "Quarantine", "VoterMissing"]
        .map(|name| format!("Palisade{name}"));
    let fired = until("the alerts", || {
        Some(prometheus.fired()).filter(|fired| expected.iter().all(|name| fired.contains(name)))
    });
    assert_eq!(fired, BTreeSet::from(expected));
    assert_eq!(prometheus.series(r#"ALERTS{alertname="PalisadeJobFailed", key="nightly"}"#).len(), 1);

    cluster.kill_node(second);
    until("the alert of an outage", || prometheus.fired().contains("PalisadeCannotLock").then_some(()));
}
