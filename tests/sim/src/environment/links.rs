//! Connections between clients and nodes: streams of bytes that arrive in order or not at all, with
//! half-open ends, and the server's part of the protocol: greeting, frames, answers.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::BytesMut;
use palisade_client_core::{LinkId, Relay};
use palisade_types::{Caller, ConnId, LogIndex, NodeId, Reply, RequestId, Revision, ShardId, Term, Time};
use palisade_wire::{
    ClientHello, Group, HelloRefused, Kind, Push, RefusedReason, Request, ServerHello, VERSION, encode_reply,
    negotiate, take_frame,
};

use crate::check::witness::{Grant, Viewer};
use crate::check::{Checked, Violation, demand, renewals};
use crate::environment::proxies::Outage;
use crate::nodes::node::{CLUSTER, Node};
use crate::world::{ClientInput, Event, NodeInput, World};

/// A request under way, and what was committed anywhere when it arrived.
#[derive(Clone, Debug)]
pub struct Asked {
    pub request: Request,
    /// The committed revision at its arrival.
    pub committed: Revision,
}

#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) client: usize,
    pub(crate) client_life: u64,
    pub(crate) link: LinkId,
    pub(crate) node: usize,
    node_life: Option<u64>,
    /// The node's kernel has it, whether or not the process has accepted it.
    pub(crate) has_arrived: bool,
    /// The proxy that it goes through, and since when.
    pub(crate) proxy: Option<(usize, Time)>,
    /// The follower that relays it, and in which of its lives.
    via: Option<(usize, u64)>,
    /// During a handshake: what the client sends when that is over.
    pub(crate) unsent: Option<Vec<u8>>,
    /// What the client has sent while the network holds it back.
    pub(crate) delayed: Option<Vec<NodeInput>>,
    /// Bytes were lost on the way: nothing may follow them.
    pub(crate) up_dead: bool,
    pub(crate) down_dead: bool,
    server_closed: bool,
    pub(crate) client_closed: bool,
    buffer: BytesMut,
    pub(crate) greeted: bool,
    /// Who the node was told that it is.
    pub(crate) caller: Option<Arc<Caller>>,
    /// Each with the index that was committed when it arrived.
    asked: BTreeMap<RequestId, (Request, LogIndex)>,
}

/// All connections there ever were.
#[derive(Debug, Default)]
pub(crate) struct Links {
    all: Vec<Connection>,
    /// Those that their clients still have, by the client and its name for them.
    pub(crate) open: BTreeMap<(usize, LinkId), ConnId>,
}

impl Links {
    pub(crate) fn dial(&mut self, client: usize, client_life: u64, link: LinkId, node: usize) -> ConnId {
        self.all.push(Connection {
            client,
            client_life,
            link,
            node,
            node_life: None,
            has_arrived: false,
            proxy: None,
            via: None,
            unsent: None,
            delayed: None,
            up_dead: false,
            down_dead: false,
            server_closed: false,
            client_closed: false,
            buffer: BytesMut::new(),
            greeted: false,
            caller: None,
            asked: BTreeMap::new(),
        });
        ConnId(self.all.len() as u64)
    }

    pub(crate) fn get(&self, conn: ConnId) -> &Connection {
        &self.all[conn.0 as usize - 1]
    }

    pub(crate) fn get_mut(&mut self, conn: ConnId) -> &mut Connection {
        &mut self.all[conn.0 as usize - 1]
    }

    /// The server takes it. False if it is gone already.
    pub(crate) fn accept(&mut self, conn: ConnId, life: u64) -> bool {
        let c = self.get_mut(conn);
        c.node_life = Some(life);
        !c.server_closed
    }

    /// How many connections a node's process has greeted and not closed.
    pub(crate) fn admitted_at(&self, node: usize, life: u64) -> usize {
        let is_there = |c: &&Connection| c.node == node && c.node_life == Some(life);
        self.all.iter().filter(is_there).filter(|c| c.greeted && !c.server_closed).count()
    }

    /// Whether it cannot answer any more, although its client may not know that yet.
    pub(crate) fn is_broken(&self, conn: ConnId) -> bool {
        let c = self.get(conn);
        c.up_dead || c.down_dead || c.server_closed
    }

    /// Whether a node has accepted it, and both ends still have it.
    pub(crate) fn stands(&self, conn: ConnId) -> bool {
        let c = self.get(conn);
        c.node_life.is_some() && !c.client_closed && !self.is_broken(conn)
    }

    /// How many connections of these clients a follower has relayed to a leader that let them in.
    pub(crate) fn relayed(&self, is_meant: impl Fn(usize) -> bool) -> u64 {
        self.all.iter().filter(|c| c.via.is_some() && c.greeted && is_meant(c.client)).count() as u64
    }

    /// How often a client has dialed a proxy.
    pub(crate) fn proxied(&self, client: usize) -> usize {
        self.all.iter().filter(|c| c.client == client && c.proxy.is_some()).count()
    }

    /// The server learns that it is closed. False if it knew.
    pub(crate) fn close_at_server(&mut self, conn: ConnId) -> bool {
        let c = self.get_mut(conn);
        let open = !c.server_closed && c.node_life.is_some();
        c.server_closed = true;
        c.asked.clear();
        open
    }

    /// Every request on a connection that stands was answered.
    pub(crate) fn all_answered(&self) -> Checked {
        for c in self.all.iter().filter(|c| !c.server_closed && !c.client_closed && !c.up_dead) {
            if let Some((id, (request, _))) = c.asked.iter().next() {
                return Err(Violation::new(
                    "L4",
                    format!(
                        "node {} never answered request {id} of client {}: {:?}",
                        c.node + 1,
                        c.client,
                        request
                    ),
                ));
            }
        }
        Ok(())
    }
}

impl World {
    fn client_end(&self, client: usize) -> usize {
        self.nodes.len() + client
    }

    /// A client dials the leader through a follower, which refuses unless it follows that leader.
    pub(crate) fn dial_through(&mut self, client: usize, life: u64, link: LinkId, relay: &Relay) -> ConnId {
        let via =
            (0..self.nodes.len()).find(|node| address(*node) == relay.follower).expect("a node's address");
        self.trace.line(|| format!("c{client} dials n{} through n{}", relay.leader, via + 1));
        let conn = self.links.dial(client, life, link, relay.leader.0 as usize - 1);
        self.links.get_mut(conn).via = Some((via, self.nodes[via].life));
        match self.nodes[via].shard.as_ref().is_some_and(|shard| shard.leader() == Some(relay.leader)) {
            true => self.send_to_node(conn, NodeInput::Connect { conn }),
            false => self.send_to_client(conn, |conn| ClientInput::Refused { conn }),
        }
        conn
    }

    /// The node that the client's packets go to and come from. `None` if a relay carries nothing any more.
    fn near_node(&self, conn: ConnId) -> Option<usize> {
        let c = self.links.get(conn);
        let Some((via, life)) = c.via else { return Some(c.node) };
        let follower = &self.nodes[via];
        let runs = follower.shard.is_some() && follower.life == life && !follower.paused;
        (runs && self.network.is_open(via, c.node) && self.network.is_open(c.node, via)).then_some(via)
    }

    /// Whether a packet that the client sends now vanishes before the first node.
    pub(crate) fn loses_packets(&self, conn: ConnId) -> bool {
        let c = self.links.get(conn);
        match self.outage_at(conn).filter(|_| c.via.is_none()) {
            Some(outage) => outage == Outage::Drops,
            None => !self.network.is_open(self.client_end(c.client), c.via.map_or(c.node, |(via, _)| via)),
        }
    }

    /// Something for a client, over the connection.
    pub(crate) fn write_to_client(&mut self, conn: ConnId, input: ClientInput) {
        let (client, life, dead) = {
            let c = self.links.get(conn);
            (c.client, c.client_life, c.down_dead || c.client_closed)
        };
        if dead || !self.passes_proxy(conn, matches!(input, ClientInput::Bytes { .. })) {
            return;
        }
        let end = self.client_end(client);
        match self.near_node(conn).and_then(|near| self.network.stream(self.now, near, end)) {
            Some(at) => self.queue.push(at, Event::Client { client, life, input }),
            None => self.lose_answers(conn),
        }
    }

    /// Nothing more reaches the client over this connection.
    pub(crate) fn lose_answers(&mut self, conn: ConnId) {
        self.links.get_mut(conn).down_dead = true;
        self.break_later(conn);
    }

    /// Something for a node, over the connection.
    pub(crate) fn send_to_node(&mut self, conn: ConnId, input: NodeInput) {
        let (client, node, dead) = {
            let c = self.links.get(conn);
            (c.client, c.node, c.up_dead)
        };
        if let (Some(unsent), NodeInput::Bytes { bytes, .. }) = (&mut self.links.get_mut(conn).unsent, &input)
        {
            return unsent.extend(bytes);
        }
        if let Some(delayed) = &mut self.links.get_mut(conn).delayed {
            return delayed.push(input);
        }
        if dead || !self.passes_proxy(conn, false) {
            return;
        }
        let end = self.client_end(client);
        match self.near_node(conn).and_then(|near| self.network.stream(self.now, end, near)) {
            Some(at) => self.queue.push(at, Event::Node { node, life: 0, input }),
            None => {
                self.links.get_mut(conn).up_dead = true;
                self.break_later(conn);
            }
        }
    }

    /// Bytes were lost: sooner or later both ends learn that the connection is broken. Sometimes
    /// they do not, and must notice the silence.
    fn break_later(&mut self, conn: ConnId) {
        let (client, life, node) = {
            let c = self.links.get(conn);
            (c.client, c.client_life, c.node)
        };
        let after = Duration::from_millis(self.rng.between(50, 6_000));
        self.queue.push(self.now + after, Event::Node { node, life: 0, input: NodeInput::Closed { conn } });
        if self.rng.per_mille(500) {
            let after = Duration::from_millis(self.rng.between(50, 6_000));
            let input = ClientInput::Closed { conn };
            self.queue.push(self.now + after, Event::Client { client, life, input });
        }
    }

    /// A node's process is gone, and its ends of all connections with it. When it was killed the
    /// system says so to the clients; when the power failed nobody does.
    pub(crate) fn break_links_of_node(&mut self, node: usize, life: u64, silent: bool) {
        for i in 0..self.links.all.len() {
            let c = &mut self.links.all[i];
            if c.node != node || c.server_closed || !c.node_life.map_or(c.has_arrived, |of| of == life) {
                continue;
            }
            c.server_closed = true;
            c.asked.clear();
            let conn = ConnId(i as u64 + 1);
            if !silent {
                self.send_to_client(conn, |conn| ClientInput::Closed { conn });
            }
            self.links.get_mut(conn).down_dead = true;
        }
    }

    /// Bytes arrive at a node: who says hello waits to be let in, and requests are taken apart.
    pub(crate) fn receive(
        &mut self,
        conn: ConnId,
        node: usize,
        bytes: &[u8],
    ) -> Result<Vec<(RequestId, Request)>, Violation> {
        let life = self.nodes[node].life;
        let committed = self.raft.committed();
        let mut requests = Vec::new();
        let local = self.nodes[node].clock.local(self.now);
        let c = self.links.get_mut(conn);
        if c.server_closed || c.node_life != Some(life) {
            return Ok(requests);
        }
        c.buffer.extend_from_slice(bytes);
        let broken = |e: String| Violation::new("codec", format!("what a client sent does not decode: {e}"));
        while let Some(frame) = take_frame(&mut c.buffer).map_err(|e| broken(e.to_string()))? {
            let frame = frame.as_frame();
            if frame.kind == Kind::ClientHello {
                let (_, errand) =
                    ClientHello::decode_with_errand(&frame).map_err(|e| broken(e.to_string()))?;
                negotiate(&frame).map_err(|refused| broken(refused.text.to_string()))?;
                self.nodes[node].listener.queue.arrive(local, conn, errand);
                continue;
            }
            demand(c.greeted && frame.kind.group() == Group::Request, "codec", || {
                format!("a client sent {:?}", frame.kind)
            })?;
            let request = Request::decode(&frame).map_err(|e| broken(e.to_string()))?;
            let twice = c.asked.insert(frame.id, (request.clone(), committed));
            demand(twice.is_none(), "codec", || format!("a client used request id {} twice", frame.id))?;
            requests.push((frame.id, request));
        }
        if self.trace.is_told() {
            for (id, request) in &requests {
                let client = self.links.get(conn).client;
                self.trace.line(|| format!("n{} <- c{client} {conn}/{id} {request:?}", node + 1));
            }
        }
        Ok(requests)
    }

    /// A client is let in.
    pub(crate) fn greet(&mut self, conn: ConnId, node: usize, term: Term, leader: Option<NodeId>) {
        let (members, members_at) = self.announced(node);
        self.links.get_mut(conn).greeted = true;
        self.nodes[node].listener.told(conn, leader);
        let hello = ServerHello {
            version: VERSION,
            node: self.nodes[node].id,
            cluster: CLUSTER,
            shards: 1,
            shard: ShardId(0),
            leader,
            members,
            members_at,
            frame_bytes_max: palisade_wire::FRAME_BYTES_MAX as u32,
            inflight_max: 1_000,
            election_timeout_ms: self.options.raft.election_min.as_millis() as u32,
            term,
            identity: None,
        };
        let mut bytes = Vec::new();
        hello.encode(&mut bytes);
        self.send_to_client(conn, |conn| ClientInput::Bytes { conn, bytes });
    }

    /// A client is not let in.
    pub(crate) fn turn_away(&mut self, conn: ConnId, retry_after_ms: u32) {
        let refused = HelloRefused { reason: RefusedReason::Full, text: "not now".into() };
        let mut bytes = Vec::new();
        refused.encode_until(Some(retry_after_ms), &mut bytes);
        self.send_to_client(conn, |conn| ClientInput::Bytes { conn, bytes });
        self.close_from_server(conn);
    }

    /// A node closes a connection. False if it was closed.
    pub(crate) fn close_from_server(&mut self, conn: ConnId) -> bool {
        let node = self.links.get(conn).node;
        self.nodes[node].listener.closed(conn);
        let was_open = self.links.close_at_server(conn);
        self.send_to_client(conn, |conn| ClientInput::Closed { conn });
        was_open
    }

    fn session_is_over(&mut self, node: usize, conn: ConnId) {
        let Node { shard, listener, .. } = &mut self.nodes[node];
        if shard.as_ref().is_some_and(|shard| !shard.has_sessions(conn)) {
            listener.keeps_nothing(conn);
        }
    }

    fn viewer(&self, conn: ConnId) -> Option<Viewer> {
        let c = self.links.get(conn);
        let n = &self.nodes[c.node];
        Some(Viewer {
            caller: c.caller.clone()?,
            applied: self.witness.revision_at(n.applied_before)
                ..=self.witness.revision_at(n.shard.as_ref()?.applied()),
            leaderless: self.now.since(n.led),
        })
    }

    fn look_at_askers(
        &mut self,
        node: usize,
        replies: &[(ConnId, RequestId, Reply)],
        pushes: &[(ConnId, Push)],
    ) -> Checked {
        let Some(shard) = self.nodes[node].shard.as_deref().filter(|_| self.options.http.is_some()) else {
            return Ok(());
        };
        let (links, first_proxy) = (&self.links, self.client_of_proxy(0));
        let to_proxies = replies.iter().filter(|(conn, ..)| links.get(*conn).client >= first_proxy);
        let answers = to_proxies
            .map(|(conn, id, reply)| (*conn, links.get(*conn).asked.get(id).map(|it| it.0.inner()), reply));
        self.http.askers.on_turn(shard, answers, pushes, |conn| !links.get(conn).server_closed)
    }

    /// Sends a turn's answers and pushes, gathered per connection. Each is looked at first.
    pub(crate) fn answer(
        &mut self,
        node: usize,
        notices: Vec<(ConnId, Push)>,
        replies: Vec<(ConnId, RequestId, Reply)>,
        pushes: Vec<(ConnId, Push)>,
    ) -> Checked {
        let life = self.nodes[node].life;
        let leads = self.nodes[node].shard.as_deref().is_some_and(palisade_shard::Shard::is_serving);
        self.look_at_askers(node, &replies, &pushes)?;
        let mut gathered: BTreeMap<ConnId, Vec<u8>> = BTreeMap::new();
        for (conn, push) in notices {
            let c = self.links.get(conn);
            if c.server_closed || c.node_life != Some(life) {
                continue;
            }
            self.trace.line(|| format!("n{} -> c{} {conn} {push:?}", node + 1, c.client));
            self.witness.on_push(&push)?;
            if let Some(viewer) = self.viewer(conn) {
                self.witness.on_push_to(&viewer, &push)?;
            }
            // The other clients go on claiming their resources, as they do before this push arrives.
            if c.client.is_multiple_of(2) {
                push.encode(gathered.entry(conn).or_default());
            }
        }
        for (conn, id, reply) in replies {
            let c = self.links.get_mut(conn);
            if c.server_closed || c.node_life != Some(life) {
                continue;
            }
            let Some((request, committed)) = c.asked.remove(&id) else {
                return Err(Violation::new(
                    "L4",
                    format!("request {id} on {conn} is answered, but not asked: {reply:?}"),
                ));
            };
            let client = c.client;
            self.trace.line(|| format!("n{} -> c{client} {conn}/{id} {reply:?}", node + 1));
            renewals::on_reply(self.nodes[node].version_before < self.serves_from(node), &request, &reply)?;
            self.look_at_order(&request, committed, &reply)?;
            let asked = Asked { request, committed: self.witness.revision_at(committed) };
            self.reads.on_reply(conn, leads, &asked, &reply)?;
            if let (Request::Write { write, .. }, Reply::Written { session, revision, .. }) =
                (asked.request.inner(), &reply)
            {
                self.writers.check.on_acknowledged(&self.watched, write, *revision)?;
                self.disturb_answer(conn, *session);
            }
            match self.viewer(conn) {
                Some(viewer) => self.witness.on_reply_to(&viewer, &asked, &reply)?,
                None => self.witness.on_reply(&asked, &reply)?,
            }
            if let Some(Grant { session, ticket, fence, .. }) = Grant::of_reply(&reply) {
                self.locks.on_granted(session, ticket, fence)?;
            }
            match &reply {
                Reply::Opened { .. } | Reply::Attached { .. } | Reply::RenewedWithTokens { .. } => {
                    self.nodes[node].listener.keeps(conn)
                }
                Reply::Leader { leader: None, .. } => {
                    self.nodes[node].listener.queue.answered_no_leader(conn)
                }
                Reply::SessionClosed { .. } => self.session_is_over(node, conn),
                _ => {}
            }
            encode_reply(&reply, id, gathered.entry(conn).or_default());
        }
        for (conn, push) in pushes {
            let c = self.links.get(conn);
            if c.server_closed || c.node_life != Some(life) {
                continue;
            }
            let client = c.client;
            if let Push::LeaderChanged { leader, .. } = &push {
                self.nodes[node].listener.told(conn, *leader);
            }
            if let Push::SessionEnded { .. } = push {
                self.session_is_over(node, conn);
            }
            self.trace.line(|| format!("n{} -> c{client} {conn} {push:?}", node + 1));
            self.witness.on_push(&push)?;
            if let Some(viewer) = self.viewer(conn) {
                self.witness.on_push_to(&viewer, &push)?;
            }
            if !self.watchers.is_empty() {
                self.watched.on_push(&push)?;
                self.congest(node, conn);
            }
            if let Some(Grant { session, ticket, fence, .. }) = Grant::of_push(&push) {
                self.locks.on_granted(session, ticket, fence)?;
            }
            push.encode(gathered.entry(conn).or_default());
        }
        for (conn, bytes) in gathered {
            self.trace.bytes(&bytes);
            self.send_to_client(conn, |conn| ClientInput::Bytes { conn, bytes });
        }
        Ok(())
    }
}

/// Where a node listens.
pub(crate) fn address(node: usize) -> String {
    format!("node-{}:7400", node + 1)
}

#[cfg(test)]
mod tests {
    use palisade_types::{ClusterVersion, Refusal};

    use super::*;
    use crate::runs::options::Options;
    use crate::runs::trace::Story;

    const BUSY: Refusal = Refusal::Busy { retry_after_ms: 20 };
    const SECOND: Duration = Duration::from_secs(1);

    /// The rule that the first node breaks if it gives this reply to this request now.
    fn broken(w: &mut World, request: Request, reply: Reply) -> Option<&'static str> {
        let conn = w.links.dial(0, 0, LinkId(0), 0);
        w.links.accept(conn, w.nodes[0].life);
        w.links.get_mut(conn).asked.insert(RequestId(1), (request, LogIndex(0)));
        w.hang_up(conn, true);
        w.answer(0, Vec::new(), vec![(conn, RequestId(1), reply)], Vec::new()).err().map(|it| it.rule)
    }

    #[test]
    fn a_renewal_is_busy_only_in_a_new_cluster_or_on_data_below_the_served_version() {
        let (upgrades, old_build) = (vec![20 * SECOND], ClusterVersion::OFFERS);
        let mut w = World::new(Options { upgrades, old_build, ..Options::by_hand(1, 1, 1) }, Story::No);
        w.begin();
        let phases = [
            (ClusterVersion::FIRST, 0, None),
            (old_build, 10, Some("S8")),
            (old_build, 20, None),
            (ClusterVersion::NEWEST, 30, Some("S8")),
        ];
        for (version, from, rule) in phases {
            w.run_until(Time::ZERO + from * SECOND).unwrap();
            while w.shard_at(0).is_none() || w.nodes[0].version_before != version {
                assert!(w.elapsed() < (from + 10) * SECOND, "the node is not at version {version}");
                w.step().unwrap();
            }
            let renew = || Request::Renew { sessions: Vec::new() };
            let cases = [
                (renew(), Reply::Refused(BUSY)),
                (renew(), Reply::Renewed { refused: vec![BUSY] }),
                (Request::RenewWithTokens { sessions: Vec::new() }, Reply::Refused(BUSY)),
            ];
            for (request, reply) in cases {
                assert_eq!(broken(&mut w, request, reply), rule, "version {version} after {from} s");
            }
        }
    }
}
