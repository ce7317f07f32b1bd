//! The connections between nodes, made as the server makes them. Each node dials every member that it knows, and Raft's
//! messages pass only after both ends have admitted each other.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use palisade_shard::roster::{INTRODUCTIONS, Met};
use palisade_types::Time;
use palisade_wire::{PeerHello, RefusedReason, take_frame};

use super::{OperatorEvent, Process, id_of, index_of};
use crate::check::{Checked, Violation, demand};
use crate::world::{Event, NodeInput, World};

/// The server's pauses between attempts, and its limit for one attempt.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);
const PAUSE_REFUSED: Duration = Duration::from_secs(5);
const ATTEMPT: Duration = Duration::from_secs(2);
/// The kernel ends a connection whose other end has been out of reach for so long.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Two healthy nodes are linked within this: a dead connection times out, and the next attempt may end in a question.
pub(crate) const RECONNECTION: Duration =
    TIMEOUT.saturating_add(PAUSE_MAX.saturating_mul(2)).saturating_add(INTRODUCTIONS);

#[derive(Debug)]
pub(crate) struct Packet {
    from: usize,
    conn: u64,
    content: Content,
}

#[derive(Debug)]
enum Content {
    Hello(Vec<u8>),
    Answer(Vec<u8>),
    Refused(RefusedReason, String),
    Message { bytes: Bytes, sent: Time },
    Closed,
}

/// One end of a connection.
struct Connection {
    peer: usize,
    /// This end has dialed.
    is_outgoing: bool,
    is_admitted: bool,
    /// It is closed then, unless the other end is heard.
    expires: Time,
}

/// When a peer is dialed next, if there is no connection to it.
struct Backoff {
    pause: Duration,
    until: Time,
}

#[derive(Default)]
pub(super) struct Peers {
    wanted: BTreeMap<usize, Backoff>,
    connections: BTreeMap<u64, Connection>,
    /// Hellos whose answers wait until BOOT is written.
    waiting: Vec<(u64, PeerHello)>,
}

impl Peers {
    fn select(&self, is_meant: impl Fn(&Connection) -> bool) -> Vec<u64> {
        self.connections.iter().filter(|(_, it)| is_meant(it)).map(|(conn, _)| *conn).collect()
    }

    fn admitted(&self, peer: usize, is_outgoing: bool) -> Option<u64> {
        let is_meant = |it: &Connection| it.peer == peer && it.is_admitted && it.is_outgoing == is_outgoing;
        self.connections.iter().find(|(_, it)| is_meant(it)).map(|(conn, _)| *conn)
    }

    /// A newer member, whose address is not known yet, is answered on the connection that it has made.
    fn route(&self, peer: usize) -> Option<u64> {
        self.admitted(peer, true).or_else(|| self.admitted(peer, false))
    }

    pub(super) fn are_all_linked(&self) -> bool {
        self.wanted.keys().all(|peer| self.admitted(*peer, true).is_some())
    }
}

impl World {
    fn connection(&self, node: usize, conn: u64) -> Option<&Connection> {
        self.nodes[node].process.as_ref()?.peers.connections.get(&conn)
    }

    /// Whether a node has a connection on which another node takes its messages.
    pub(crate) fn is_connected(&self, from: usize, to: usize) -> bool {
        let conn = self.nodes[from].process.as_ref().and_then(|process| process.peers.route(to));
        self.options.operators.is_none()
            || conn.and_then(|conn| self.connection(to, conn)).is_some_and(|it| it.is_admitted)
    }

    fn deliver_at(&mut self, at: Time, to: usize, packet: Packet) {
        self.queue.push(at, Event::Operators(OperatorEvent::Packet { to, packet: Box::new(packet) }));
    }

    fn send_packet(&mut self, from: usize, to: usize, conn: u64, content: Content) {
        if let Some(at) = self.network.stream(self.now, from, to) {
            self.deliver_at(at, to, Packet { from, conn, content });
        }
    }

    /// Sends a shard's message, or drops it if there is no connection.
    pub(crate) fn send_on_link(&mut self, from: usize, to: usize, bytes: &Bytes) {
        let Some(conn) = self.process(from).peers.route(to) else { return };
        for at in self.network.datagram(self.now, from, to) {
            let content = Content::Message { bytes: bytes.clone(), sent: self.now };
            self.deliver_at(at, to, Packet { from, conn, content });
        }
    }

    fn send_hello(&mut self, from: usize, to: usize, conn: u64, content: fn(Vec<u8>) -> Content) {
        let (process, mut bytes) = (self.process(from), Vec::new());
        process.roster.hello(id_of(to)).encode(&mut bytes);
        self.send_packet(from, to, conn, content(bytes));
    }

    /// From now on the node dials exactly these members.
    pub(super) fn link_to(&mut self, node: usize, mut members: BTreeSet<usize>) {
        members.remove(&node);
        let peers = &mut self.process(node).peers;
        peers.wanted.retain(|peer, _| members.contains(peer));
        for peer in &members {
            peers.wanted.entry(*peer).or_insert(Backoff { pause: PAUSE_MIN, until: Time::ZERO });
        }
        self.disconnect_all(node, |it| it.is_outgoing && !members.contains(&it.peer));
        self.tend_links(node);
    }

    /// Ends the connections that have timed out, and dials the peers that are due.
    pub(super) fn tend_links(&mut self, node: usize) {
        let now = self.now;
        for conn in self.process(node).peers.select(|it| it.is_admitted || !it.is_outgoing) {
            let peer = self.process(node).peers.connections[&conn].peer;
            let is_open = self.network.is_open(node, peer) && self.network.is_open(peer, node);
            if is_open && self.connection(peer, conn).is_some() {
                self.process(node).peers.connections.entry(conn).and_modify(|it| it.expires = now + TIMEOUT);
            }
        }
        self.disconnect_all(node, |it| it.expires <= now);
        let peers = &self.process(node).peers;
        let is_dialed = |peer| peers.connections.values().any(|it| it.is_outgoing && it.peer == peer);
        let due = peers.wanted.iter().filter(|(peer, backoff)| backoff.until <= now && !is_dialed(**peer));
        for peer in Vec::from_iter(due.map(|(peer, _)| *peer)) {
            self.operators.connections += 1;
            let conn = self.operators.connections;
            let end = Connection { peer, is_outgoing: true, is_admitted: false, expires: now + ATTEMPT };
            self.process(node).peers.connections.insert(conn, end);
            self.send_hello(node, peer, conn, Content::Hello);
        }
    }

    pub(super) fn disconnect_removed(&mut self, node: usize) {
        let Process { peers, roster, .. } = self.process(node);
        for conn in peers.select(|it| !it.is_outgoing && roster.has_left(id_of(it.peer))) {
            self.disconnect(node, conn, PAUSE_MIN);
        }
    }

    fn disconnect_all(&mut self, node: usize, is_meant: impl Fn(&Connection) -> bool) {
        for conn in self.process(node).peers.select(is_meant) {
            self.disconnect(node, conn, PAUSE_MIN);
        }
    }

    /// Closes one end. If that end has dialed, it pauses for at least so long.
    fn disconnect(&mut self, node: usize, conn: u64, pause: Duration) {
        let Some(process) = &mut self.nodes[node].process else { return };
        let Some(Connection { peer, is_outgoing, is_admitted, .. }) = process.peers.connections.remove(&conn)
        else {
            return;
        };
        if let Some(backoff) = process.peers.wanted.get_mut(&peer).filter(|_| is_outgoing) {
            let nanos = backoff.pause.max(pause).as_nanos() as u64;
            backoff.until = self.now + Duration::from_nanos(self.operators.rng.between(nanos / 2, nanos));
            backoff.pause = (backoff.pause * 2).min(PAUSE_MAX);
        }
        if is_outgoing && is_admitted {
            process.roster.on_link_lost(id_of(peer));
        }
        if is_outgoing {
            self.tell_shard(node, NodeInput::Supports { from: peer, version: None });
        } else if is_admitted && process.peers.admitted(peer, false).is_none() {
            self.tell_shard(node, NodeInput::Unlinked { from: peer });
        }
        self.send_packet(node, peer, conn, Content::Closed);
    }

    /// A shard that has not started gets the input in its first turn.
    fn tell_shard(&mut self, node: usize, input: NodeInput) {
        self.nodes[node].inbox.push(input);
        if self.nodes[node].shard.is_some() {
            self.schedule_turn(node, self.now);
        }
    }

    /// The connections of one node to another are reset, or closed because the node was killed.
    pub(crate) fn reset_connections(&mut self, from: usize, to: usize) {
        let Some(process) = &self.nodes[to].process else { return };
        for conn in process.peers.select(|it| it.peer == from) {
            self.send_packet(from, to, conn, Content::Closed);
        }
    }

    pub(super) fn packet_arrives(&mut self, node: usize, packet: Packet) -> Checked {
        let (n, from, conn) = (&mut self.nodes[node], packet.from, packet.conn);
        let Some(process) = &mut n.process else {
            if matches!(packet.content, Content::Hello(_)) {
                self.send_packet(node, from, conn, Content::Closed);
            }
            return Ok(());
        };
        let is_admitted = process.peers.connections.get(&conn).map(|it| it.is_admitted);
        match packet.content {
            Content::Message { bytes, sent } if is_admitted == Some(true) => {
                return self.arrive(node, 0, NodeInput::Peer { from, bytes, sent });
            }
            _ if n.paused || !process.unread.is_empty() => process.unread.push(packet),
            Content::Hello(bytes) => {
                let end = Connection {
                    peer: from,
                    is_outgoing: false,
                    is_admitted: false,
                    expires: self.now + TIMEOUT,
                };
                process.peers.connections.insert(conn, end);
                self.meet(node, conn, decode_hello(&bytes)?)?;
            }
            Content::Closed => self.disconnect(node, conn, PAUSE_MIN),
            _ if is_admitted.is_none() => self.send_packet(node, from, conn, Content::Closed),
            Content::Answer(bytes) => self.meet(node, conn, decode_hello(&bytes)?)?,
            Content::Refused(reason, why) if reason.general() == RefusedReason::Outdated => {
                return self.rejected(node, reason, &why);
            }
            Content::Refused(reason, _) => self.disconnect(node, conn, pause_after(reason)),
            // The server treats a message before the end of the handshake as a protocol error.
            Content::Message { .. } => self.disconnect(node, conn, PAUSE_MIN),
        }
        self.start_shard_if_ready(node)
    }

    pub(super) fn meet_again(&mut self, node: usize) -> Checked {
        let waiting = std::mem::take(&mut self.process(node).peers.waiting);
        waiting.into_iter().try_for_each(|(conn, hello)| self.meet(node, conn, hello))
    }

    fn meet(&mut self, node: usize, conn: u64, hello: PeerHello) -> Checked {
        let Some(&Connection { peer, is_outgoing, .. }) = self.connection(node, conn) else { return Ok(()) };
        let is_copy = self.is_of_copy(&hello);
        if is_copy && !self.has_proof_against(node, &hello) {
            self.disconnect(node, conn, PAUSE_MIN);
            return Ok(());
        }
        let n = &mut self.nodes[node];
        let Some(process) = &mut n.process else { return Ok(()) };
        if let Some((reason, why)) = process.roster.is_outdated(&hello) {
            return self.rejected(node, reason, &why.to_string());
        }
        let earlier = process.peers.admitted(peer, false);
        let met = process.roster.judge(&hello, earlier.is_some(), n.shard.as_deref());
        self.trace.event(self.now, 40, &[node as u64, peer as u64, u64::from(met.is_ok())]);
        self.trace.line(|| format!("n{} meets n{} on connection {conn}: {met:?}", node + 1, peer + 1));
        demand(!is_copy || matches!(met, Err(_) | Ok(Met::Ask)), "M5", || {
            format!("node {} admits an old copy of node {}", node + 1, peer + 1)
        })?;
        self.write_boot(node);
        if !is_outgoing || matches!(met, Err((RefusedReason::OldCopy, _))) {
            match &met {
                Ok(Met::Wait) => {}
                Ok(Met::Ask | Met::In { .. }) => self.send_hello(node, peer, conn, Content::Answer),
                Err((reason, why)) => {
                    self.send_packet(node, peer, conn, Content::Refused(*reason, why.to_string()))
                }
            }
        }
        match met {
            Ok(Met::Wait) => self.process(node).peers.waiting.push((conn, hello)),
            Ok(Met::Ask) => {
                self.operators.counts.questions += 1;
                self.disconnect(node, conn, PAUSE_MIN);
            }
            Ok(Met::In { out }) => {
                self.disconnect_all(node, |it| out.iter().any(|copy| index_of(*copy) == it.peer));
                let peers = &mut self.process(node).peers;
                peers.connections.entry(conn).and_modify(|it| it.is_admitted = true);
                peers
                    .wanted
                    .entry(peer)
                    .and_modify(|it| *it = Backoff { pause: PAUSE_MIN, until: Time::ZERO });
                if let Some(earlier) = earlier.filter(|_| !is_outgoing) {
                    self.disconnect(node, earlier, PAUSE_MIN);
                }
                self.tell_shard(node, NodeInput::Supports { from: peer, version: Some(hello.supports) });
                self.tend_links(node);
            }
            Err((reason, _)) => self.disconnect(node, conn, pause_after(reason)),
        }
        Ok(())
    }
}

fn pause_after(refusal: RefusedReason) -> Duration {
    if refusal == RefusedReason::Twice { PAUSE_MIN } else { PAUSE_REFUSED }
}

fn decode_hello(bytes: &[u8]) -> Result<PeerHello, Violation> {
    let frame = take_frame(&mut BytesMut::from(bytes)).ok().flatten();
    let hello = frame.and_then(|frame| PeerHello::decode(&frame.as_frame()).ok());
    hello.ok_or_else(|| Violation::new("codec", "a peer's hello does not decode"))
}
