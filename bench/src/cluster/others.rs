//! Servers other than Palisade's nodes: ports for them, and the command lines of etcd.

use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use crate::error::{BenchError, Result};
use crate::tls;

/// Where etcd and its command line are, below the directory of the peers.
pub(crate) const ETCD: &str = "root-etcd-server/usr/bin/etcd";
pub(crate) const ETCDCTL: &str = "root-etcd-client/usr/bin/etcdctl";

/// Ports are searched from here, below those the kernel gives to outgoing connections.
const PORTS: std::ops::Range<u16> = 20_000..32_000;

/// Ports nobody listens on. All are bound at once, so that they differ, and then let go.
pub(crate) fn free_ports(count: usize) -> Result<Vec<u16>> {
    // Two processes that compare at the same time start their search in different places.
    let span = u32::from(PORTS.end - PORTS.start);
    let start = std::process::id() * 64 % span;
    let ports = (0..span).map(|k| PORTS.start + ((start + k) % span) as u16);
    let held: Vec<_> = ports.filter_map(|p| TcpListener::bind(("127.0.0.1", p)).ok()).take(count).collect();
    held.iter().map(|l| Ok(l.local_addr().map_err(|e| BenchError::io("a free port", e))?.port())).collect()
}

/// A server's command line and the port its clients use.
pub(crate) type Node = (Command, u16);

pub(crate) fn etcd_nodes(program: &Path, dir: &Path, tls: bool) -> Result<Vec<Node>> {
    etcd_cluster(program, dir, tls, &free_ports(6)?, str::to_owned)
}

/// The first half of the ports are for clients. `route` gives the URL at which the other nodes reach a peer URL.
pub(crate) fn etcd_cluster(
    program: &Path,
    dir: &Path,
    tls: bool,
    ports: &[u16],
    route: fn(&str) -> String,
) -> Result<Vec<Node>> {
    let scheme = if tls { "https" } else { "http" };
    let url = |port: u16| format!("{scheme}://127.0.0.1:{port}");
    let (clients, peers) = ports.split_at(ports.len() / 2);
    let cluster: Vec<_> =
        peers.iter().enumerate().map(|(n, p)| format!("n{n}={}", route(&url(*p)))).collect();
    let node = |n: usize| {
        let mut command = Command::new(program);
        command.args(["--name", &format!("n{n}"), "--log-level", "warn"]);
        command.arg("--data-dir").arg(dir.join(format!("n{n}")));
        for name in ["--listen-client-urls", "--advertise-client-urls"] {
            command.args([name, &url(clients[n])]);
        }
        command.args(["--listen-peer-urls", &url(peers[n])]);
        command.args(["--initial-advertise-peer-urls", &route(&url(peers[n]))]);
        command.args(["--initial-cluster", &cluster.join(","), "--initial-cluster-state", "new"]);
        for side in ["--", "--peer-"].into_iter().filter(|_| tls) {
            command.arg(format!("{side}client-cert-auth"));
            for (name, file) in ["trusted-ca-file", "cert-file", "key-file"]
                .into_iter()
                .zip(tls::files(&tls::node_dir(dir, n)))
            {
                command.arg(format!("{side}{name}")).arg(file);
            }
        }
        (command, clients[n])
    };
    Ok((0..clients.len()).map(node).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_ports_differ() {
        let mut ports = free_ports(9).unwrap();
        assert_eq!(ports.len(), 9);
        ports.dedup();
        assert_eq!(ports.len(), 9);
    }
}
