//! A real Prometheus with the files of packaging/monitoring, in which a minute lasts four seconds.

use std::collections::BTreeSet;
use std::path::PathBuf;

use rustix::process::Signal;
use serde_json::Value;

use crate::support::{Cluster, Process, finish, program, until};

pub(crate) const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/monitoring");
/// So there is one scrape a second.
const SPEED: u64 = 15;
/// No alert is pending for longer.
const PENDING_MS_MAX: u64 = 12_000;

pub(crate) fn read(path: &str) -> String {
    std::fs::read_to_string(format!("{FILES}/{path}")).expect("a file")
}

/// Shortens each duration that follows `lead`.
fn hurried(text: &str, lead: &str, most_ms: u64) -> String {
    let shorten = |part: &str| {
        let rest = part.trim_start_matches(|c: char| c.is_ascii_digit());
        let number: u64 = part[..part.len() - rest.len()].parse().ok()?;
        let units = [('s', 1), ('m', 60), ('h', 3_600), ('d', 86_400)];
        let (_, seconds) = units.into_iter().find(|(unit, _)| rest.starts_with(*unit))?;
        Some(format!("{}ms{}", (number * seconds * 1_000 / SPEED).min(most_ms), &rest[1..]))
    };
    text.split(lead)
        .map(|part| shorten(part).unwrap_or_else(|| part.to_owned()))
        .collect::<Vec<_>>()
        .join(lead)
}

pub(crate) struct Prometheus {
    address: String,
    /// The configuration without further jobs, and its file.
    config: (String, PathBuf),
    process: Process,
}

impl Prometheus {
    /// Scrapes the cluster, and the administration port at `other` as the job `palisade-other`.
    pub(crate) fn start(cluster: &Cluster, other: Option<&str>) -> Prometheus {
        let aim = |text: String, n: u16| {
            text.replace(&format!("10.0.0.{n}:7500"), &format!("127.0.0.1:{}", cluster.port(n) + 100))
        };
        let config = hurried(&(1..=3).fold(read("prometheus.yml"), aim), "interval: ", u64::MAX);
        let job = |at| format!("  - {{job_name: palisade-other, static_configs: [targets: ['{at}']]}}\n");
        let file = cluster.path("prometheus.yml");
        std::fs::write(&file, config.clone() + &other.map(job).unwrap_or_default()).expect("a file");
        let rules = hurried(&read("alerts.yml").replace("> 900", "> 10"), "for: ", PENDING_MS_MAX);
        let rules = hurried(&rules, "offset ", u64::MAX);
        std::fs::write(cluster.path("alerts.yml"), hurried(&rules, "[", u64::MAX)).expect("a file");
        let address = format!("127.0.0.1:{}", cluster.base() + 9);
        let line = format!(
            "prometheus --config.file=prometheus.yml --storage.tsdb.path=tsdb --web.listen-address={address} \
             --query.lookback-delta={}s",
            5 * 60 / SPEED
        );
        Prometheus { address, config: (config, file), process: cluster.spawn(&line) }
    }

    pub(crate) fn forget_the_other(&self) {
        std::fs::write(&self.config.1, &self.config.0).expect("a file");
        self.process.signal(Signal::HUP);
    }

    /// No series while it starts.
    pub(crate) fn series(&self, query: &str) -> Vec<Value> {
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

    pub(crate) fn until_there_is(&self, query: &str) {
        until(query, || self.series(query).pop());
    }

    /// Waits until the rule `PalisadeNAME` has fired with these labels.
    pub(crate) fn until_fired(&self, name: &str, labels: &str) {
        self.until_there_is(&format!(
            r#"max_over_time(ALERTS{{alertstate="firing", alertname="Palisade{name}", {labels}}}[1h])"#
        ));
    }

    /// The same for `PalisadeProblem` with this reason, and for this node or else the whole cluster.
    pub(crate) fn until_problem(&self, reason: &str, node: Option<u16>) {
        let node = node.map(|node| node.to_string()).unwrap_or_default();
        self.until_fired("Problem", &format!(r#"reason="{reason}", node="{node}""#));
    }

    /// All that have fired since the start.
    pub(crate) fn fired(&self) -> BTreeSet<String> {
        let series = self.series(r#"max_over_time(ALERTS{alertstate="firing"}[1h])"#);
        series.iter().map(|one| one["metric"]["alertname"].as_str().expect("a name").to_owned()).collect()
    }
}

/// A failed test shows what Prometheus has logged.
impl Drop for Prometheus {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- Prometheus\n{}", self.process.stderr());
        }
    }
}
