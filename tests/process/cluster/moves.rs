//! Hosts that get other addresses.

use std::path::Path;

use crate::support::{Process, finish, free_ports, note, one_cluster, palisade, until};

/// Three nodes at loopback addresses that change.
struct Moving {
    dir: tempfile::TempDir,
    port: u16,
    /// The third number of all addresses.
    net: u8,
    nodes: Vec<Process>,
}

impl Moving {
    fn endpoint(&self, node: u8) -> String {
        format!("127.0.{}.{node}:{}", self.net, self.port)
    }

    fn endpoints(&self) -> String {
        [1, 2, 3].map(|node| self.endpoint(node)).join(",")
    }

    fn start(&mut self) {
        for node in 1..=3 {
            let dir = self.dir.path().join(node.to_string());
            self.nodes.push(Process::start(palisade().arg("serve").arg(dir)));
        }
    }

    /// Stops all, and starts them at other addresses, which stand in their configurations.
    fn move_to(&mut self, net: u8) {
        self.nodes.clear();
        for node in 1..=3 {
            let file = self.dir.path().join(node.to_string()).join("palisade.toml");
            rewrite(&file, &format!("127.0.{}.", self.net), &format!("127.0.{net}."));
        }
        self.net = net;
        self.start();
    }

    fn asks(&self, arguments: &[&str]) -> String {
        let mut command = palisade();
        let end =
            finish(command.args(["--endpoints", &self.endpoints(), "--timeout", "60s"]).args(arguments));
        let logs: Vec<String> = self.nodes.iter().map(Process::stderr).collect();
        assert_eq!(end.code, Some(0), "{arguments:?}: {}\n{}", end.stderr, logs.join("\n---\n"));
        end.stdout
    }
}

fn rewrite(file: &Path, from: &str, to: &str) {
    let text = std::fs::read_to_string(file).expect("a configuration");
    std::fs::write(file, text.replace(from, to)).expect("a configuration that can be written");
}

#[test]
fn a_cluster_whose_hosts_all_get_other_addresses_works_on_also_after_its_members_have_changed() {
    let _one = one_cluster();
    let dir = tempfile::tempdir().expect("a directory for temporary files");
    let mut cluster = Moving { dir, port: free_ports() + 1, net: 1, nodes: Vec::new() };
    if std::net::TcpListener::bind(cluster.endpoint(1)).is_err() {
        return note("SKIPPED: this host has no loopback addresses but one");
    }
    let peers = [1, 2, 3].map(|node| format!("{node}={}", cluster.endpoint(node))).join(",");
    for node in ["1", "2", "3"] {
        let mut format = palisade();
        format.args(["format", "--cluster", "test", "--node", node, "--peers", &peers]);
        assert_eq!(finish(format.arg(cluster.dir.path().join(node))).code, Some(0));
    }
    cluster.start();
    let lock = ["lock", "--advisory", "k", "--", "true"];
    cluster.asks(&lock);
    // From the first change of members on the log has their addresses.
    let fourth = cluster.dir.path().join("4");
    cluster.asks(&["member", "add", &format!("4={}", cluster.endpoint(4)), fourth.to_str().expect("a path")]);
    cluster.asks(&["member", "remove", "4"]);

    cluster.move_to(2);
    cluster.asks(&lock);
    for node in 1..=3 {
        cluster.asks(&["member", "move", &format!("{node}={}", cluster.endpoint(node))]);
    }
    let listed = cluster.asks(&["member", "list"]);
    assert!((1..=3).all(|node| listed.contains(&cluster.endpoint(node))), "{listed}");

    // A configuration that was left as it was cuts nobody off.
    cluster.nodes.clear();
    let stale = cluster.dir.path().join("1/palisade.toml");
    for other in [2, 3] {
        rewrite(&stale, &format!("{other} = \"127.0.2."), &format!("{other} = \"127.0.1."));
    }
    cluster.start();
    cluster.asks(&lock);
    until("node 1 is linked to both", || {
        let said = cluster.nodes[0].stderr();
        (2..=3).all(|peer| said.contains(&format!("linked to a peer peer={peer}"))).then_some(())
    });
}
