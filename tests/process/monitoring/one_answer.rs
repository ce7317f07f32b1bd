//! `palisade status`, the overview, the web UI and the metrics list the same problems, whatever the trouble is.

use std::collections::BTreeSet;
use std::net::TcpStream;

use palisade_types::shard_of;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::proxy::kit::{Caller, Proxy};
use crate::support::asking::until_newest;
use crate::support::browser::Browser;
use crate::support::night::{followers, give_up_a_job, quarantine};
use crate::support::requirements::is_installed;
use crate::support::shell::{UNTIL_GO, has};
use crate::support::{CALM, Cluster, Process, finish, half_the_host, until};

const TOKENS: &str = r#"tls = "accept"
tls_certificate = "../node/tls.crt"
tls_key = "../node/tls.key"
tls_authorities = "../node/ca.crt"
tokens = "../tokens""#;

const POLICY: &str = r#"allow = [
    { who = ["anonymous"], may = ["lock", "put", "read", "operate", "members", "access"], keys = [""] },
    { who = ["token:other"], may = ["read"], keys = ["other/"] },
]"#;

const WORKLOAD: [&str; 7] = [
    "deadlock",
    "possible_deadlock",
    "quarantine",
    "conflict",
    "job_failed",
    "job_missed",
    "job_not_monitored",
];

/// These depend on who leads, or on the host's load. The reports must agree on them too, but no step expects them.
const INCIDENTAL: [&str; 3] = ["link", "disk_slow", "starved"];

/// The reason, the severity and the node of each problem.
type Problems = BTreeSet<(String, String, Option<u64>)>;

fn problem(reason: &str, severity: &str, node: Option<u16>) -> (String, String, Option<u64>) {
    (reason.to_owned(), severity.to_owned(), node.map(u64::from))
}

fn rows(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn listed(list: &Value) -> Problems {
    let word = |it: &Value| it.as_str().expect("a word").to_owned();
    rows(list).map(|it| (word(&it["reason"]), word(&it["severity"]), it["node"].as_u64())).collect()
}

fn exported(metrics: &str) -> Problems {
    let parse = |line: &str| {
        let label =
            |name: &str| line.split_once(&format!(",{name}=\""))?.1.split('"').next().map(String::from);
        Some((label("reason")?, label("severity")?, label("node")?.parse().ok()))
    };
    let lines = metrics.lines().filter(|line| line.starts_with("palisade_problem{"));
    lines.map(|line| parse(line).expect(line)).collect()
}

/// A cluster, and all that reports on it.
struct Site {
    browser: Option<Browser>,
    proxy: Proxy,
    cluster: Cluster,
    shards: u32,
    /// The follower whose admin port is read.
    shown: u16,
    /// The follower that suffers the faults.
    victim: u16,
    /// The problems whose causes the test has made, and has not yet removed.
    expected: Problems,
}

impl Site {
    fn start(shards: u32) -> Site {
        let mut cluster = Cluster::format_sharded(shards, &format!("{CALM}\n{TOKENS}"));
        std::fs::write(cluster.path("access.toml"), POLICY).expect("a file");
        cluster.prints(
            "palisade certs init ca; palisade certs node --ca ca --host 127.0.0.1 node
            palisade certs token other other > tokens",
        );
        cluster.start_all();
        until_newest(&cluster, shards);
        cluster.prints("palisade access apply access.toml");
        let [shown, victim] = followers(&cluster);
        let browser = is_installed("chromium").then(|| {
            let mut browser = Browser::start(&cluster.path("browser"));
            browser.open(&format!("http://127.0.0.1:{}/", cluster.port(shown) + 100));
            browser.sees("#verdict", &["Healthy"]);
            browser
        });
        let proxy = Proxy::start(&cluster, "p", "");
        Site { browser, proxy, cluster, shards, shown, victim, expected: Problems::new() }
    }

    /// A key of the shard with this number, or of a lower shard if there are fewer.
    fn key(&self, name: &str, shard: u32) -> String {
        let mut keys = (0..).map(|n| format!("secret/{name}-{n}"));
        keys.find(|key| shard_of(key, self.shards).0 == shard % self.shards).expect("a key")
    }

    fn admin(&self) -> Caller<TcpStream> {
        Caller::on(TcpStream::connect(("127.0.0.1", self.cluster.port(self.shown) + 100)).expect("the port"))
    }

    fn status(&self, options: &str) -> Problems {
        let lines = finish(&mut self.cluster.shell(&format!("palisade {options} --json status"))).stdout;
        let lines = lines.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
        lines.flat_map(|line| listed(&line["cluster_problems"])).collect()
    }

    /// Says which report lacks an expected problem, or differs from the others.
    fn compare(&mut self) -> Result<(), String> {
        let overview = |mut port: Caller<TcpStream>| {
            listed(&port.post("/v1/cluster/overview", &json!({})).json()["problems"])
        };
        let all = overview(self.admin());
        let same = |name: &str, seen: &Problems, wanted: &Problems| {
            if seen == wanted { Ok(()) } else { Err(format!("{name} has {seen:?}, and not {wanted:?}")) }
        };
        let caused = all.iter().filter(|(reason, ..)| !INCIDENTAL.contains(&&**reason)).cloned().collect();
        same("the admin port", &caused, &self.expected)?;
        // A node without a leader may just be cut off, so its metrics name its broken links, and blame no other node.
        let is_alone = all.contains(&problem("no_leader", "not_ready", Some(self.shown)));
        let own = all.iter().filter(|(reason, ..)| !(is_alone && reason == "unreachable")).cloned().collect();
        same("the metric", &exported(&self.admin().get("/metrics").text), &own)?;
        same("the HTTP API", &overview(self.proxy.tcp()), &all)?;
        if let Some(browser) = &mut self.browser {
            let text = browser.sees("#problems", &[]);
            let words: BTreeSet<&str> = text.split(|c: char| !c.is_ascii_lowercase() && c != '_').collect();
            if all.iter().any(|(reason, ..)| !words.contains(&**reason))
                || all.is_empty() != text.trim().is_empty()
            {
                return Err(format!("the web UI has {text:?}, and not {all:?}"));
            }
        }
        same("status", &self.status(""), &all)
    }

    /// Waits until all reports have exactly the expected problems.
    fn agrees(&mut self) {
        let mut last = String::new();
        until("one answer, of which stderr has the last difference", || {
            let Err(difference) = self.compare() else { return Some(()) };
            if difference != last {
                eprintln!("{difference}");
                last = difference;
            }
            None
        });
    }

    fn warns(&mut self, reasons: &[&str]) {
        self.expected.extend(reasons.iter().map(|reason| problem(reason, "warning", None)));
        self.agrees();
    }

    /// Waits until the problem is gone, and all others are still there.
    fn clears(&mut self, reason: &str) {
        self.expected.retain(|(it, ..)| it != reason);
        self.agrees();
    }
}

/// Two scripts that each hold one key and wait for the other's key, which is in another shard if there are several.
fn deadlock(site: &Site) -> [Process; 2] {
    let keys = [site.key("eur", 0), site.key("usd", 1)];
    [(0, 1), (1, 0)].map(|(own, other)| {
        let inner = format!(
            "touch {own}; until [ -e {other} ]; do sleep 0.1; done; palisade lock --advisory --ttl 5m {} -- true",
            keys[other]
        );
        site.cluster.spawn(&format!("palisade lock --advisory --ttl 5m {} -- sh -c '{inner}'", keys[own]))
    })
}

/// This process stands for a library: it is the owner of the lock, and its child is not told so.
fn possible_deadlock(site: &Site) -> [Process; 2] {
    let lock = format!("palisade lock --advisory --ttl 5m {}", site.key("own", 1));
    let mut holder = site.cluster.spawn(&format!("{lock} --hold --owner $(uname -n):{}", std::process::id()));
    holder.line();
    [holder, site.cluster.spawn(&format!("{lock} -- true"))]
}

/// A slot that was given up counts as missed at once, whereas a schedule would take up to a minute.
fn miss_a_slot(cluster: &Cluster, key: &str) {
    let mut slow = cluster.spawn(&format!("palisade once {key} --slot a -- sh -c 'echo; {UNTIL_GO}'"));
    slow.line();
    cluster.ends(&format!("palisade once {key} --slot b -n -- true"), 1, "was not started here");
    cluster.prints("touch go");
    assert_eq!(slow.wait().code(), Some(0));
}

fn the_workload_changes_no_probe_and_no_advice(site: &Site) {
    let cluster = &site.cluster;
    let said = cluster.prints("palisade status 2>&1");
    WORKLOAD.iter().for_each(|reason| has(&said, &format!("[{reason}")));
    for node in 1..=3 {
        for probe in ["/healthz", "/readyz", "/readyz/traffic"] {
            has(&cluster.ask(node, probe), " 200 OK");
        }
        // A busy host can starve a node for a moment, which does change the advice and the health status.
        let ask = format!("palisade status --may-restart {node}");
        until(&ask, || finish(&mut cluster.shell(&ask)).code.filter(|code| *code == 0));
    }
    assert_eq!(site.proxy.get("/readyz").status, 200);
    let overview = || site.proxy.post("/v1/cluster/overview", &json!({})).ok();
    until("a healthy cluster", || (overview()["verdict"] == "healthy").then_some(()));
}

fn a_reader_of_other_keys_sees_the_problems_and_no_key(site: &Site) {
    let bearer = format!("Authorization: Bearer {}", site.cluster.prints("cat other"));
    let answers = [
        site.cluster.prints("palisade --token-file other status 2>&1"),
        site.cluster.prints("palisade --token-file other --json status 2>&1"),
        site.proxy.tcp().with(&bearer).post("/v1/cluster/overview", &json!({})).text,
        site.admin().with(&bearer).post("/v1/cluster/overview", &json!({})).text,
        site.admin().with(&bearer).get("/status").text,
        site.admin().with(&bearer).get("/metrics").text,
    ];
    for answer in answers {
        WORKLOAD.iter().for_each(|reason| has(&answer, reason));
        assert!(!answer.contains("secret"), "{answer}");
    }
    assert!(site.status("--token-file other").is_superset(&site.expected));
}

/// Each shard has one failed job, so the shards' problems look alike, but are not the same problem.
fn the_failed_jobs_of_all_shards_are_counted(site: &Site) {
    let count = |text: &str| -> u32 {
        let text = text.split_once("warning: ").map_or(text, |(_, cause)| cause);
        text.split(' ').find_map(|word| word.parse().ok()).expect(text)
    };
    for mut port in [site.admin(), site.proxy.tcp()] {
        let overview = port.post("/v1/cluster/overview", &json!({})).ok();
        let failed = rows(&overview["problems"]).filter(|it| it["reason"] == "job_failed");
        let counted: u32 = failed.map(|it| count(it["text"].as_str().expect("a text"))).sum();
        assert_eq!(counted, site.shards, "{overview}");
    }
    let said = site.cluster.prints("palisade status 2>&1");
    let counted: u32 = said.lines().filter(|line| line.contains("[job_failed")).map(count).sum();
    assert_eq!(counted, site.shards, "{said}");
    let metrics = site.admin().get("/metrics").text;
    for shard in 0..site.shards {
        has(&metrics, &format!(r#"palisade_problem{{core="{shard}",severity="warning",reason="job_failed""#));
    }
}

fn a_node_hangs_dies_and_returns_with_another_setting(site: &mut Site) {
    let victim = site.victim;
    let unreachable = problem("unreachable", "degraded", Some(victim));
    site.cluster.signal_node(victim, Signal::STOP);
    site.expected.insert(unreachable.clone());
    site.agrees();
    site.cluster.signal_node(victim, Signal::CONT);
    site.clears("unreachable");

    site.cluster.kill_node(victim);
    site.expected.insert(unreachable.clone());
    site.agrees();
    site.cluster.prints(&format!("sed -i '1i admin_port_values = true' node-{victim}/palisade.toml"));
    site.cluster.start_node(victim);
    site.expected.remove(&unreachable);
    site.warns(&["settings"]);
    site.cluster.prints(&format!("sed -i 1d node-{victim}/palisade.toml"));
    site.cluster.kill_and_restart(victim);
    site.clears("settings");
}

fn the_quorum_is_lost_and_returns(site: &mut Site) {
    let others: Vec<u16> = (1..=3).filter(|node| *node != site.shown).collect();
    for &node in &others {
        site.cluster.kill_node(node);
        site.expected.insert(problem("unreachable", "degraded", Some(node)));
    }
    site.expected.insert(problem("no_leader", "not_ready", Some(site.shown)));
    site.agrees();
    others.iter().for_each(|node| site.cluster.start_node(*node));
    site.expected.clear();
    site.agrees();
}

fn all_reports_agree(shards: u32) {
    let _half = half_the_host();
    let mut site = Site::start(shards);
    site.agrees();

    let (certain, possible) = (deadlock(&site), possible_deadlock(&site));
    let [held, second, missed, zoneless] =
        ["held", "second", "missed", "zoneless"].map(|name| site.key(name, 1));
    let failed: Vec<String> = (0..shards).map(|shard| site.key("failed", shard)).collect();
    let cluster = &site.cluster;
    let session = quarantine(cluster, &held);
    for key in [&site.key("first", 0), &second] {
        cluster.prints(&format!("palisade lock --resource secret-db {key} -- true"));
    }
    failed.iter().for_each(|key| give_up_a_job(cluster, key));
    miss_a_slot(cluster, &missed);
    cluster.prints(&format!("TZ=JST-9 palisade once {zoneless} --schedule @yearly -- true"));
    site.warns(&WORKLOAD);
    the_workload_changes_no_probe_and_no_advice(&site);
    a_reader_of_other_keys_sees_the_problems_and_no_key(&site);
    the_failed_jobs_of_all_shards_are_counted(&site);

    site.cluster.prints("palisade limits set lasting-keys=7");
    for name in ["a", "b", "c", "d", "e", "f"] {
        site.cluster.prints(&format!("palisade set {} v", site.key(name, 0)));
    }
    site.warns(&["limit"]);
    a_node_hangs_dies_and_returns_with_another_setting(&mut site);

    for (reason, [holder, _]) in [("deadlock", &certain), ("possible_deadlock", &possible)] {
        holder.signal(Signal::TERM);
        site.clears(reason);
    }
    let again: Vec<String> =
        failed.iter().map(|key| format!("palisade once {key} --slot tonight --tries 2 -- true")).collect();
    for (reason, fix) in [
        ("quarantine", format!("palisade report-dead --session {session} --evidence killed")),
        ("conflict", format!("palisade retire {second}")),
        ("job_failed", again.join("; ")),
        ("job_missed", format!("palisade once {missed} --slot b -- true")),
        ("job_not_monitored", format!("palisade job expect {zoneless} --schedule @yearly --zone UTC")),
        ("limit", "palisade limits set lasting-keys=100".to_owned()),
    ] {
        site.cluster.prints(&fix);
        site.clears(reason);
    }
    the_quorum_is_lost_and_returns(&mut site);
}

#[test]
fn with_one_shard_every_report_lists_each_problem_for_as_long_as_its_cause_lasts() {
    all_reports_agree(1);
}

#[test]
fn with_two_shards_every_report_lists_each_problem_for_as_long_as_its_cause_lasts() {
    all_reports_agree(2);
}
