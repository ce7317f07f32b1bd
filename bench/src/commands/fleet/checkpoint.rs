//! What nodes and clients have used and counted until a moment, and between two moments.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::error::Result;
use crate::measure::cpu::{Sample, Sampler};
use crate::report::{Report, report};

/// How long a busy node may take to serve its metrics.
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
struct Node {
    pid: u32,
    accepted: u64,
    shed: u64,
    handshakes: u64,
    term: u64,
}

pub(super) struct Checkpoint {
    cpu: Sample,
    nodes: BTreeMap<usize, Node>,
    clients: Vec<u32>,
}

impl Checkpoint {
    /// Of these nodes, which are up, and of these processes of clients.
    pub(super) fn take(cluster: &Cluster, nodes: &[usize], clients: &[u32]) -> Result<Checkpoint> {
        let pids = nodes.iter().map(|node| cluster.pid(*node)).collect::<Result<Vec<_>>>()?;
        let cpu = Sampler::new(&[clients, &pids].concat()).sample()?;
        let counted = nodes.iter().zip(pids).map(|(&node, pid)| {
            let metric = |name| cluster.wait_for(node, name, 0, TIMEOUT);
            let accepted = metric("palisade_connections_accepted_total")?;
            let shed = metric("palisade_connections_shed_total")?;
            let handshakes = metric("palisade_client_handshakes_total")?;
            Ok((node, Node { pid, accepted, shed, handshakes, term: metric("palisade_term")? }))
        });
        Ok(Checkpoint { cpu, nodes: counted.collect::<Result<_>>()?, clients: clients.to_vec() })
    }

    /// Who used the CPU until a later checkpoint; of the nodes, only those in that one.
    pub(super) fn cpu_until(&self, later: &Checkpoint, leader: usize) -> Report {
        let (usage, seconds) = (self.cpu.until(&later.cpu), |pid| self.cpu.seconds_of(pid, &later.cpu));
        let of_nodes = |leads: bool| -> f64 {
            let nodes = later.nodes.iter().filter(|(n, _)| (**n == leader) == leads);
            nodes.map(|(_, node)| seconds(node.pid)).sum()
        };
        report! {
            "seconds": usage.seconds,
            "leader_cpu_s": of_nodes(true),
            "followers_cpu_s": of_nodes(false),
            "clients_cpu_s": self.clients.iter().map(|pid| seconds(*pid)).sum::<f64>(),
            "strangers_cores": usage.others_cores(),
        }
    }

    /// What the nodes of a later checkpoint have counted since this one. The term rises with each election tried.
    pub(super) fn counted_until(&self, later: &Checkpoint) -> Report {
        let grown = |counter: fn(&Node) -> u64| {
            let since = move |(n, node)| Some(counter(node).saturating_sub(counter(self.nodes.get(n)?)));
            later.nodes.iter().filter_map(since)
        };
        report! {
            "connections_accepted": grown(|node| node.accepted).sum::<u64>(),
            "connections_shed": grown(|node| node.shed).sum::<u64>(),
            "handshakes": grown(|node| node.handshakes).sum::<u64>(),
            "terms": grown(|node| node.term).max(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_is_gone_counts_in_no_window() {
        let checkpoint = |nodes: &[(usize, u32, u64)], client: u64| {
            let node =
                |&(node, pid, n)| (node, Node { pid, accepted: 10 * n, shed: n, handshakes: 2 * n, term: n });
            let ticks = nodes.iter().map(|&(_, pid, n)| (pid, 100 * n)).chain([(9, client)]);
            Checkpoint {
                cpu: Sample::of_servers(ticks),
                nodes: nodes.iter().map(node).collect(),
                clients: vec![9],
            }
        };
        let before = checkpoint(&[(0, 10, 9), (1, 11, 1), (2, 12, 1)], 100);
        let after = checkpoint(&[(1, 11, 3), (2, 12, 2)], 400);
        let cpu =
            before.cpu_until(&after, 2).text("{leader_cpu_s:.1} {followers_cpu_s:.1} {clients_cpu_s:.1}");
        assert_eq!(cpu, "1.0 2.0 3.0");
        let counted =
            report! { "connections_accepted": 30, "connections_shed": 3, "handshakes": 6, "terms": 2 };
        assert_eq!(before.counted_until(&after), counted);
    }
}
