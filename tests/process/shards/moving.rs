//! Shards and their leaders move between hosts.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use palisade_client::{Client, ClientConfig};
use palisade_types::shards::{all_shards, shard_of};
use serde_json::Value;

use crate::cluster::kill::{Ledger, WORKERS, all, work};
use crate::storage::backup::lines;
use crate::support::network::{Host, Switch};
use crate::support::shell::has;
use crate::support::{Cluster, PATIENCE, Process, finish, half_the_host, note, one_cluster, palisade, until};

/// For each shard, the nodes of those rows of `member list` that pass.
fn nodes(rows: &[Value], passes: impl Fn(&Value) -> bool) -> Vec<Vec<u64>> {
    let of = |shard: u32| {
        rows.iter()
            .filter(|row| row["shard"] == shard && passes(row))
            .filter_map(|row| row["node"].as_u64())
            .collect()
    };
    (0..4).map(of).collect()
}

/// How many shards each node leads that leads any, rising.
fn loads(rows: &[Value]) -> Vec<usize> {
    let mut loads = BTreeMap::new();
    nodes(rows, |row| row["leads"] == true)
        .concat()
        .into_iter()
        .for_each(|node| *loads.entry(node).or_default() += 1);
    let mut loads: Vec<usize> = loads.into_values().collect();
    loads.sort_unstable();
    loads
}

#[test]
fn leaders_are_gathered_and_spread_and_a_host_joins_some_shards_under_one_number() {
    let _one = one_cluster();
    let mut cluster = Cluster::format_sharded(4, "suspect_after_ms = 2000");
    cluster.start_all();
    let json = |words: &str| lines(&finish(&mut cluster.shell(&format!("palisade --json {words}"))));
    let succeeds =
        |words: &str| until(words, || (finish(&mut cluster.shell(words)).code == Some(0)).then_some(()));
    succeeds("palisade transfer --to 2");
    assert_eq!(loads(&json("member list")), [4]);
    let moves = |rows: Vec<Value>| rows.iter().filter(|row| !row["action"].is_null()).count();
    assert_eq!((moves(json("transfer --spread")), moves(json("transfer --spread"))), (2, 0));
    assert_eq!(loads(&json("member list")), [1, 1, 2]);
    cluster.ends("palisade transfer --to 9", 1, "is not a voter in any shard");
    cluster.ends("palisade member list --shard 4", 64, "shards 0 to 3");

    // A repeat goes on where the first one ended.
    let add = |node: u16, more: &str| format!("palisade member add {node}={} {more}", cluster.endpoint(node));
    cluster.prints(&add(5, "--shard 2 five"));
    has(&cluster.prints(&add(5, "--shard 2,3 five")), "does not vote yet (shards 2,3)");
    let learners = || nodes(&json("member list"), |row| row["suffrage"] == "learner");
    assert_eq!(learners(), [vec![], vec![], vec![5], vec![5]]);
    cluster.ends(&add(4, "--shard 0 four"), 1, "the next ID must be 6");
    cluster.ends(
        &format!("palisade member add 6={} --shard 0 six", cluster.endpoint(5)),
        1,
        "node 5 already has the same address",
    );
    cluster.ends(&format!("rm -r five/3; {}", add(5, "--shard 3 five")), 1, "replace the whole node");
    cluster.prints(&format!("palisade member move 5={}", cluster.endpoint(6)));
    has(&cluster.prints("palisade member list --shard 3"), &format!(":{} ", cluster.port(6) + 3));
    cluster.ends("palisade member replace 9 5", 1, "`palisade member promote 5 --shard 3`");
    has(&cluster.prints("palisade member remove 5 --shard 2"), "still a member of shard 3: keep it running");
    has(&cluster.prints("palisade member remove 5"), "node 5 has left all shards permanently");
    assert!(learners().concat().is_empty());
    cluster.ends("palisade member remove 9", 1, "node 9 is not a member");
}

fn address(node: u16) -> String {
    format!("10.78.0.{node}:7400")
}

fn endpoints(nodes: std::ops::RangeInclusive<u16>) -> Vec<String> {
    nodes.map(address).collect()
}

/// Six hosts and their clients' host, on a switch.
struct Site {
    nodes: Vec<Process>,
    hosts: Vec<Host>,
    clients: Host,
    _switch: Switch,
    dir: tempfile::TempDir,
}

impl Site {
    fn make() -> Result<Site, String> {
        let switch = Switch::make()?;
        let hosts = (1..=6).map(|node| switch.plug(&format!("10.78.0.{node}"))).collect::<Result<_, _>>()?;
        let (clients, dir) = (switch.plug("10.78.0.9")?, tempfile::tempdir().map_err(|e| e.to_string())?);
        Ok(Site { nodes: Vec::new(), hosts, clients, _switch: switch, dir })
    }

    fn command(&self, host: &Host, words: &str) -> Command {
        let mut command = palisade();
        command.args(words.split(' ')).env("PALISADE_ENDPOINTS", endpoints(1..=6).join(","));
        let mut command = host.runs(&command);
        command.current_dir(self.dir.path());
        command
    }

    fn ask(&self, words: &str) -> Vec<Value> {
        lines(&finish(&mut self.command(&self.clients, &format!("--json --timeout 50s {words}"))))
    }

    /// Makes the directory of the next node with these words, on its host, and starts it.
    fn start(&mut self, words: &str) {
        let (host, dir) = (&self.hosts[self.nodes.len()], format!("node-{}", self.nodes.len() + 1));
        lines(&finish(&mut self.command(host, &format!("--json --timeout 50s {words} --insecure {dir}"))));
        let file = self.dir.path().join(Path::new(&dir).join("palisade.toml"));
        let text = std::fs::read_to_string(&file).expect("a configuration");
        std::fs::write(&file, format!("segment_bytes = 1048576\nsuspect_after_ms = 2000\n{text}"))
            .expect("a write");
        self.nodes.push(Process::start(&mut self.command(host, &format!("serve {dir}"))));
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.nodes.iter().for_each(|node| eprintln!("---\n{}", node.stderr()));
        }
    }
}

/// One session holds a key in every shard and cycles through others, until it is told to stop. It knows three hosts.
async fn load(ledger: &Ledger, over: tokio::sync::oneshot::Receiver<()>) {
    let mut config = ClientConfig::new(endpoints(1..=3));
    config.call_timeout = PATIENCE;
    let client = Client::connect(config).expect("a client");
    let (session, mut held) = (client.session().open().await.expect("a session"), Vec::new());
    for shard in all_shards(4) {
        let key = (0..).map(|n| format!("held-{n}")).find(|key| shard_of(key, 4) == shard).expect("a key");
        held.push((session.advisory(key.as_str()).acquire().await.expect("a grant"), key));
    }
    tokio::select! {
        () = all((0..WORKERS).map(|worker| Box::pin(work(session.clone(), worker, ledger))).collect()) => {}
        _ = over => {}
    }
    for (guard, key) in held {
        assert_eq!(client.describe(&key).await.expect("a read").value.holders[0].session, guard.session());
        guard.release().await.expect("it was held all the time");
    }
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn under_load_shards_move_from_three_hosts_to_six_and_no_session_is_lost() {
    let _half = half_the_host();
    let mut site = match Site::make() {
        Ok(site) => site,
        Err(why) => return note(&format!("SKIPPED: no network namespaces: {why}")),
    };
    let peers: Vec<String> = (1..=3).map(|node| format!("{node}={}", address(node))).collect();
    for node in 1..=3 {
        site.start(&format!("format --cluster test --shards 4 --node {node} --peers {}", peers.join(",")));
    }
    let (ledger, namespace) = (Ledger::default(), site.clients.name().to_owned());
    std::thread::scope(|scope| {
        let (done, over) = tokio::sync::oneshot::channel();
        let working = scope.spawn(|| {
            crate::support::network::enter(&namespace);
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("a runtime").block_on(load(&ledger, over));
        });
        // Every worker goes through keys of several shards, so none gets far without them.
        let goes_on = || {
            let before = ledger.read(|a| a.grants);
            until("acquires go on", || {
                assert!(!working.is_finished(), "the session is lost");
                ledger.read(|a| (a.grants > before + 50).then_some(()))
            });
        };
        goes_on();
        for (old, new) in (1..=3).zip(4..) {
            site.start(&format!("member add {new}={} --shard 2,3", address(new)));
            // As after an interruption. Shards 0 and 1 do not know the new node, and are left out.
            site.ask(&format!("member replace {old} {new} --shard 2"));
            let said = site.ask(&format!("member replace {old} {new}"));
            let last = said.last().expect("a line");
            assert_eq!((&last["stays_in"], &last["endpoints"]), (&[0, 1].into(), &endpoints(1..=new).into()));
            goes_on();
        }
        let voters = nodes(&site.ask("member list"), |row| row["suffrage"] == "voter");
        assert_eq!(voters, [[1, 2, 3], [1, 2, 3], [4, 5, 6], [4, 5, 6]]);
        until("the newest node is linked to those that came before it", || {
            let is_down = |row: &Value| {
                row["links"].as_array().into_iter().flatten().any(|link| !link["down"].is_null())
            };
            (!site.ask("status").iter().any(is_down)).then_some(())
        });
        site.ask("transfer --to 1");
        site.ask("transfer --to 6");
        assert_eq!(loads(&site.ask("member list")), [2, 2]);
        site.ask("transfer --spread");
        assert_eq!(loads(&site.ask("member list")), [1, 1, 1, 1]);
        goes_on();
        assert!(
            site.nodes.iter_mut().all(|node| node.ended().is_none()),
            "the old hosts go on with their shards"
        );
        let (grants, gap) = ledger.read(|a| (a.grants, a.longest_gap));
        note(&format!("{grants} grants while two shards moved; longest interruption {gap:?}"));
        drop(done);
        working.join().expect("nothing is lost");
    });
}
