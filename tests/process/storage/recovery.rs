//! Replaced and restored nodes get the settings of their cluster, and a difference among the members shows.

use std::fs;
use std::net::TcpStream;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::cli::readme::{Example, examples};
use crate::cluster::forming::until_says;
use crate::fencing::gate::{Resource, answer, get, send_with, take_over_with};
use crate::support::shell::{has, line_with};
use crate::support::tls_kit::{FILES, authority, certify, certify_client, configure};
use crate::support::{Cluster, Process, finish, free_ports, one_cluster, until};

const KEYS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/net/fence/tests/data");
const SIGNING: &str = "fence_signing_key = \"fence.pem\"\nhttp = \"unix:http.sock\"";

fn give_key(cluster: &Cluster, node: u16) {
    cluster.prints(&format!("install -m 600 {KEYS}/one.pem node-{node}/fence.pem"));
}

/// The headers with which a new holder of the key `report` writes.
fn new_holder(cluster: &Cluster) -> String {
    let print = "printenv PALISADE_FENCE PALISADE_SIGNATURE";
    let shown = cluster.prints(&format!("palisade --timeout 1m lock --resource r report -- {print}"));
    let (fence, signature) = shown.split_once('\n').expect("a signature");
    format!("Palisade-Fence: {fence}\r\nPalisade-Signature: {signature}\r\n")
}

/// The status of a write through a gate.
fn write(gate: u16, resource: &Resource, headers: &str) -> String {
    take_over_with(gate, headers);
    let sent = send_with(gate, headers, "x");
    resource.go.send(()).expect("the resource runs");
    answer(sent).split(' ').nth(1).expect("a status").to_owned()
}

fn first_status(cluster: &Cluster) -> Value {
    until("the cluster serves", || {
        let end = finish(&mut cluster.shell("palisade --json status"));
        serde_json::from_str::<Value>(end.stdout.lines().next()?).ok().filter(|it| it["cluster"].is_string())
    })
}

fn until_warned(cluster: &Cluster, options: &str, text: &str) {
    let status = format!("palisade {options} status");
    until(text, || {
        let end = finish(&mut cluster.shell(&status));
        (end.code == Some(0) && end.stderr.matches(text).count() == 1).then_some(())
    });
}

#[test]
fn a_new_member_inherits_the_settings_and_one_that_drops_the_key_is_named_and_does_not_lead() {
    let _one = one_cluster();
    let mut cluster = Cluster::format_steady(SIGNING);
    (1..=3).for_each(|node| give_key(&cluster, node));
    cluster.start_all();
    new_holder(&cluster);
    let said = cluster.prints(&format!("palisade member add 4={} node-4 2>&1", cluster.endpoint(4)));
    has(&said, "node-4/inherited.toml: fence_signing_key, http, segment_bytes");
    has(&said, "node-4/fence.pem (`fence_signing_key`): a copy of the file");
    cluster.ends("palisade serve node-4", 78, "node-4/fence.pem");

    configure(&cluster, 4, "fence_signing_key", "");
    cluster.start_newcomer(4);
    cluster.prints("palisade member promote 4");
    let differs = "on nodes 1, 2, 3; not set on node 4";
    until_warned(&cluster, "", differs);
    let difference = &first_status(&cluster)["differences"][0];
    assert_eq!((&difference["setting"], &difference["nodes"]), (&json!("fence_signing_key"), &json!([4])));
    until_says(cluster.port(4), "/readyz", &format!("{differs}\nready\n"));
    until_says(cluster.port(4), "/metrics", "palisade_trouble{scope=\"warning\",reason=\"settings\"} 1");
    assert!(cluster.metric(4, "palisade_settings_differences") > 0);
    until("node 4 has led, and given way", || {
        finish(&mut cluster.shell("palisade transfer --to 4"));
        (cluster.metric(4, "palisade_unfit_hand_overs_total") > 0).then_some(())
    });

    cluster.stop_node(4);
    give_key(&cluster, 4);
    cluster.prints("sed -i '/^fence_signing_key/d' node-4/palisade.toml");
    cluster.start_node(4);
    until_says(cluster.port(4), "/readyz", "\r\nready\n");
    until("node 4 leads", || {
        finish(&mut cluster.shell("palisade transfer --to 4")).code.filter(|it| *it == 0)
    });
    new_holder(&cluster);
    assert_eq!(first_status(&cluster)["differences"], json!([]));
}

#[test]
fn a_backup_has_the_settings_but_no_key() {
    let _one = one_cluster();
    let mut cluster = Cluster::format(SIGNING);
    (1..=3).for_each(|node| give_key(&cluster, node));
    cluster.start_all();
    cluster.prints("palisade --timeout 1m set k v");
    cluster.prints("palisade backup running");
    let leader = cluster.leader_of("k");
    cluster.kill_all();
    cluster.prints(&format!("palisade backup --offline node-{leader} stopped"));
    cluster.prints("echo broken >> node-2/palisade.toml; palisade backup --offline node-2 bare");
    let restore = |words: &str| {
        let node = "--no-wait --cluster test --node 1 --peers 1=127.0.0.1:7401";
        cluster.prints(&format!("rm -rf new; palisade restore {words} new {node} 2>&1"))
    };
    has(&restore("bare"), "the backup provided no settings");
    for words in ["running", "stopped", "bare --settings node-1", "bare --settings node-1/palisade.toml"] {
        has(&restore(words), "new/fence.pem (`fence_signing_key`)");
        has(&cluster.prints("cat new/inherited.toml"), "election_min_ms = 500");
    }
    let secret = fs::read_to_string(format!("{KEYS}/one.pem")).expect("a key");
    let secret = secret.lines().nth(1).expect("its body");
    cluster.ends(&format!("grep -rlF -e '{secret}' running stopped new"), 1, "");
}

#[test]
fn nodes_with_different_cas_say_so() {
    let _one = one_cluster();
    let mut cluster = Cluster::format(&format!("tls = \"require\"\n{FILES}"));
    let (ours, other) = (authority(&cluster, "ca"), authority(&cluster, "other"));
    for (node, issuer) in [(1, &ours), (2, &ours), (3, &other)] {
        certify(&cluster, issuer, node, 30);
    }
    certify_client(&cluster, &ours, "ops", 3_600);
    cluster.start_all();
    until("the difference", || {
        let end = finish(&mut cluster.shell("palisade --timeout 1s --credentials ops status"));
        let is_named = end.stderr.contains("`tls_authorities` differs: nodes 1 and 3 have different CAs");
        (is_named && end.stdout.contains("node 3: the nodes have different CAs")).then_some(())
    });
    // As in the middle of a rotation: all connect, and one node has a CA more.
    certify(&cluster, &ours, 3, 30);
    until_warned(&cluster, "--credentials ops", ") on nodes 1, 2; 2 CAs (");
}

/// The section of the manual on more shards, on one machine.
struct Procedure {
    cluster: Cluster,
    exports: String,
    gate: u16,
    resource: Resource,
}

impl Procedure {
    /// A line of the page for the host of a node.
    fn adapted(&self, line: &str, node: u16) -> String {
        let mut line = line.replace("/var/lib/palisade-gate", "gate");
        for (theirs, ours) in [
            ("/var/lib/palisade", format!("node-{node}")),
            ("cluster.backup", format!("{node}.backup")),
            ("$NODE", node.to_string()),
            ("\"$USER\"", "$(id -u)".to_owned()),
            ("sudo -u palisade ", String::new()),
            ("sudo ", String::new()),
            ("-o palisade -g palisade ", String::new()),
            ("restore - ", "restore - --no-wait ".to_owned()),
            ("fence.pub", format!("{KEYS}/one.pub.pem")),
            ("http://127.0.0.1:8080", format!("http://127.0.0.1:{}", self.resource.port)),
            (
                "--protect /reports=report",
                format!("--protect /report=report --listen 127.0.0.1:{}", self.gate),
            ),
        ] {
            line = line.replace(theirs, &ours);
        }
        (1..=3).fold(line, |line, node| {
            line.replace(&format!("10.0.0.{node}:7400"), &self.cluster.endpoint(node))
        })
    }

    fn spawn(&self, line: &str) -> Process {
        Process::start(&mut self.cluster.shell(&format!("{}exec {}", self.exports, self.adapted(line, 1))))
    }

    /// Runs lines that end, each on all hosts.
    fn follow(&mut self, lines: &[Example]) {
        for Example { command, .. } in lines {
            for node in 1..=3 {
                match self.adapted(command, node) {
                    line if line == "systemctl stop palisade" => drop(self.cluster.stop_node(node)),
                    line if line == "systemctl start palisade" => self.cluster.start_node(node),
                    line if line.starts_with("export ") => self.exports += &format!("{line}\n"),
                    line => drop(self.cluster.prints(&format!("{}{line}", self.exports))),
                }
            }
        }
    }
}

#[test]
fn by_the_manual_one_shard_becomes_four_and_a_signed_gate_takes_only_new_holders() {
    let _one = one_cluster();
    let mut all = examples("docs/deploy/shards.md", &["sh"]);
    let mut from = |words: &str| {
        all.split_off(all.iter().position(|example| example.introduction.contains(words)).expect(words))
    };
    let [resume, start, restore, stop] =
        ["**Give out the new cluster ID", "**Start the nodes", "**Restore", "**Stop all nodes"]
            .map(&mut from);
    let [adopt, gate, audit] = &resume[..] else { panic!("the last step has three commands") };

    // Its ports have room for four shards.
    let mut cluster = Cluster::format_sharded(4, SIGNING);
    let peers = [1, 2, 3].map(|node| format!("{node}={}", cluster.endpoint(node))).join(",");
    for node in 1..=3 {
        cluster.prints(&format!(
            "mv node-{node}/palisade.toml .; rm -r node-{node}
            palisade format --cluster prod --node {node} --peers {peers} node-{node}; mv palisade.toml node-{node}"
        ));
        give_key(&cluster, node);
    }
    cluster.start_all();
    let old_holder = new_holder(&cluster);
    let mut site =
        Procedure { cluster, exports: String::new(), gate: free_ports(), resource: Resource::start() };
    // The gate also takes the ID that `format` prints.
    let old_ids = first_status(&site.cluster);
    site.exports = format!("export PALISADE_CLUSTER_ID={}\n", old_ids["cluster_id"]);
    site.cluster.prints("palisade gate --dir gate --new-ledger");
    let (mut old_gate, mut old_audit) = (site.spawn(&gate.command), site.spawn(&audit.command));
    line_with(&mut old_gate, "ready");
    assert_eq!(write(site.gate, &site.resource, &old_holder), "200");
    line_with(&mut old_audit, "report");

    site.follow(&stop);
    let reach = |node: &u16| {
        let backup = site.cluster.object(&format!("backup --verify {node}.backup"));
        (backup["term"].as_u64(), backup["index"].as_u64())
    };
    let best = (1..=3).max_by_key(reach).expect("a node");
    site.cluster.prints(&format!("mv {best}.backup best; for n in 1 2 3; do cp best $n.backup; done"));
    site.follow(&restore);
    old_gate.signal(Signal::TERM);
    assert!(old_gate.wait().success());
    old_audit.kill();
    site.follow(&start);

    let holder = new_holder(&site.cluster);
    let status = first_status(&site.cluster);
    assert!(status["shard"] == 0 && status["cluster"] != old_ids["cluster"], "{status}");
    assert!((1..=3).all(|node| site.cluster.node_dir(node).join("3").is_dir()));
    until("the HTTP API", || site.cluster.node_dir(1).join("http.sock").exists().then_some(()));
    site.exports = format!("export PALISADE_CLUSTER_ID={}\n", status["cluster"]);
    assert!(site.spawn(&adopt.command).wait().success());
    let (mut new_gate, mut new_audit) = (site.spawn(&gate.command), site.spawn(&audit.command));
    line_with(&mut new_gate, "ready");
    assert_eq!([&old_holder, &holder].map(|who| write(site.gate, &site.resource, who)), ["403", "200"]);
    has(&line_with(&mut new_audit, "\"report\""), "\"shard\"");
}

#[test]
fn a_gate_and_a_proxy_that_want_the_same_port_both_start_in_either_order() {
    let (dir, port) = (tempfile::tempdir().expect("a directory"), free_ports() + 2);
    let start_gate = || crate::fencing::gate::start(dir.path(), port, 9, "60s");
    let is_gate = |port: u16| get(port, "/metrics").contains("palisade_gate_");
    let gate = start_gate();
    assert!(is_gate(port + 100) && TcpStream::connect(("127.0.0.1", port + 99)).is_err());
    let mut proxy = crate::support::palisade();
    proxy.args(["proxy", "--endpoints", &format!("127.0.0.1:{}", port + 1)]);
    let mut proxy = Process::start(proxy.args(["--listen", &format!("127.0.0.1:{}", port + 100)]));
    line_with(&mut proxy, "ready");
    assert!(is_gate(port + 99) && !is_gate(port + 100));
    drop(gate);
    let _gate = start_gate();
    assert!(is_gate(port + 99) && !is_gate(port + 100));
}
