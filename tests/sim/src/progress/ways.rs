//! What stands between each client and a leader that serves, and what it takes to get there. S12 rests on both.

use core::time::Duration;

use palisade_raft::ProgressState;
use palisade_types::{ConnId, NodeId, SessionId};

use crate::check::keeping::{Needs, Way};
use crate::nodes::node::Node;
use crate::runs::options::{Options, Profile};
use crate::world::World;

impl Options {
    /// What a message takes on a link without a fault.
    pub(crate) fn message_time(&self) -> Duration {
        self.network.floor + 2 * self.network.tail + self.turn + self.core_delay
    }

    /// What a client needs at most to keep its session in this run.
    pub(crate) fn needs(&self) -> Needs {
        // Connection, hello, attachment and its round, renewal with its commit and its round.
        let messages = 14 * self.message_time();
        let syncs = 3 * (self.disk.floor + self.disk.spread);
        // What is lost is sent again with the next heartbeat.
        let repeats = self.raft.heartbeat * (2 + self.network.loss_per_mille as u32 / 25);
        // While many wait, every other one is turned away.
        let admission = self.admission.takes(2 * self.workload.clients);
        // A load balancer may lead to all other nodes first, with the client's longest pause after each.
        let followers = self.proxies.filter(|o| o.is_balancer).map_or(0, |_| self.nodes as u32 - 1);
        Needs {
            renewal: messages + syncs + repeats + admission,
            search: Duration::from_secs(1) + Duration::from_millis(500) * followers,
            notice: Duration::from_secs(1),
        }
    }
}

impl World {
    /// Looks at the way of each client.
    pub(crate) fn look_at_ways(&mut self) {
        let leader = self.serving().filter(|node| self.can_serve(*node));
        let serving = leader.map(|node| (node, self.term()));
        let clients = (0..self.options.workload.clients).map(|c| self.way(c, leader));
        let ways: Vec<Way> =
            clients.chain((0..self.http.callers()).map(|c| self.way_of_caller(c, leader))).collect();
        self.keeping.look(self.now, serving, &ways);
    }

    /// Whether a node that leads reads its clients, has room, and a quorum that hears and answers it. No disk is needed.
    fn can_serve(&self, leader: usize) -> bool {
        let node = &self.nodes[leader];
        let is_full = node.listener.keepers() >= self.options.admission.clients_max;
        !is_full && !node.paused && !node.sockets.is_deaf() && self.has_quorum(leader, |_| true)
    }

    /// Whether a leader reads its clients, and has a quorum with quick disks that needs no snapshot.
    pub(crate) fn can_end_sessions(&self, leader: usize) -> bool {
        let Node { shard: Some(shard), paused: false, sockets, .. } = &self.nodes[leader] else {
            return false;
        };
        let peers = shard.raft().status().peers;
        let takes_blocks = |n: usize| {
            let Node { id, drag, .. } = &self.nodes[n];
            drag.is_quick(self.now)
                && !self.is_disk_full(n)
                && !peers.iter().any(|peer| peer.node == *id && peer.state == ProgressState::Snapshot)
        };
        !sockets.is_deaf() && self.has_quorum(leader, takes_blocks)
    }

    /// Whether a quorum answers a leader without delay, of those that are able.
    pub(crate) fn has_quorum(&self, leader: usize, is_able: impl Fn(usize) -> bool) -> bool {
        let is_quick = |from, to| self.network.is_quick(self.now, from, to) && self.is_connected(from, to);
        let Some(status) = self.nodes[leader].shard.as_ref().map(|shard| shard.raft().status()) else {
            return false;
        };
        let answers = |n: usize| {
            let node = &self.nodes[n];
            let Some(shard) = &node.shard else { return false };
            // Its first answer in a term waits for its disk.
            let has_answered = status.peers.iter().any(|peer| peer.node == node.id && peer.match_index.0 > 0);
            let follows = shard.raft().term() <= status.term
                && shard.repair().is_none()
                && (has_answered || node.drag.is_quick(self.now));
            !node.paused && (n == leader || follows && is_quick(leader, n) && is_quick(n, leader))
        };
        self.is_quorum(|n| answers(n) && is_able(n))
    }

    /// Whether a client's renewal needs a commit that the leader cannot make now. The first renewal under a leader is
    /// logged, and so is an attachment under other names. A follower that lacks a disk or earlier entries confirms rounds but takes no new ones.
    pub(crate) fn awaits_commit(&self, mut sessions: impl Iterator<Item = SessionId>, leader: usize) -> bool {
        let Some(shard) = &self.nodes[leader].shard else { return false };
        let machine = shard.machine();
        let is_logged = |id| !machine.is_heard(id) || self.options.profile == Profile::Rights;
        if !sessions.any(|id| machine.session(id).is_some() && is_logged(id)) {
            return false;
        }
        let status = shard.raft().status();
        let behind = status.peers.iter().filter(|peer| peer.match_index < status.commit);
        let behind: Vec<NodeId> = behind.map(|peer| peer.node).collect();
        let writes = |n: usize| self.nodes[n].drag.is_quick(self.now) && !self.is_disk_full(n);
        let keeps_up = |n: usize| writes(n) && !behind.contains(&self.nodes[n].id);
        !shard.raft().takes_proposals()
            || !self.has_quorum(leader, writes)
            || !self.has_quorum(leader, keeps_up)
    }

    fn way(&self, client: usize, leader: Option<usize>) -> Way {
        let c = &self.clients[client];
        let Some(leader) = leader.filter(|leader| self.is_linked(client, *leader)) else { return Way::Shut };
        let sessions = c.sessions.values().filter_map(|session| session.id);
        if c.core.is_none() || c.paused || self.awaits_commit(sessions, leader) {
            return Way::Shut;
        }
        let conn = c.core.as_ref().and_then(|core| self.links.main_links(client, core).last());
        self.way_from(client, conn, leader)
    }

    fn is_linked(&self, client: usize, node: usize) -> bool {
        let end = self.nodes.len() + client;
        self.network.is_open(end, node) && self.network.is_open(node, end)
    }

    /// The way of a client that runs, and uses this connection or tries to make it.
    pub(crate) fn way_from(&self, client: usize, conn: Option<ConnId>, leader: usize) -> Way {
        if !self.is_linked(client, leader) || !self.was_told_of(client, leader) || self.is_obstructed(leader)
        {
            return Way::Shut;
        }
        let conn = conn.filter(|conn| !self.links.get(*conn).client_closed);
        let to_leader = conn.filter(|conn| self.links.get(*conn).node == leader);
        let is_stalled = self.nodes[leader].cores.is_stalled(to_leader, self.now);
        if is_stalled {
            return Way::Shut;
        }
        let Some(conn) = conn else { return Way::Open };
        let node = self.links.get(conn).node;
        let n = &self.nodes[node];
        let answers = n.shard.is_some()
            && !n.paused
            && !n.sockets.is_deaf()
            && self.is_linked(client, node)
            && !self.is_obstructed(node)
            && !n.cores.is_stalled(Some(conn), self.now)
            && !self.links.is_broken(conn);
        match (answers, to_leader) {
            (false, _) => Way::Stuck(conn),
            (true, None) => Way::Open,
            (true, Some(conn)) => Way::Linked(conn),
        }
    }
}
