//! The messages of Raft, between the links and the group.

use bytes::Bytes;
use palisade_shard::{Actions, HealthReport, MeterPage, Profile, RejoinTokens, history, peer_codec};
use palisade_types::overview::Overview;
use palisade_types::{ConnId, NodeId, ShardId, Time};
use palisade_wire::Frame;

use super::Cluster;
use crate::group::Group;
use crate::sockets::Sockets;

impl Cluster {
    /// A message of a peer that was let in.
    pub(crate) fn receive(
        &mut self,
        id: ConnId,
        from: NodeId,
        frame: &Frame<'_>,
        now: Time,
        sockets: &mut Sockets,
        group: &mut Group,
    ) {
        if let Some((shard, message)) = history::Message::within(frame.body) {
            self.metrics.peer_received.one();
            return match shard == group.id && self.peers.is_of(from, id) {
                true => group.history.hear(from, message),
                false => self.metrics.peer_astray.one(),
            };
        }
        if let Some(tokens) = RejoinTokens::within(frame.body, group.id) {
            self.metrics.peer_received.one();
            if let Err(error) = self.rejoin.hear(tokens, now) {
                sockets.protocol_error(id, error.to_string());
            }
            return;
        }
        // One copy of the frame: its blocks share these bytes from here to the disk and into apply.
        match peer_codec::decode_input(from, &Bytes::copy_from_slice(frame.body)) {
            Ok((shard, input)) => {
                self.metrics.peer_received.one();
                if shard == group.id && self.peers.is_of(from, id) {
                    self.refused.remove(&from);
                    group.handle(now, input);
                } else {
                    // Of no group of ours, or on a connection that a newer one has replaced.
                    self.metrics.peer_astray.one();
                }
            }
            Err(error) => {
                tracing::error!(peer = %from, %error, "a peer sent a malformed message");
                sockets.protocol_error(id, error.to_string());
            }
        }
    }

    /// Sends those of a group's actions that are messages to peers.
    pub(crate) fn carry_out(&mut self, actions: &mut Actions, shard: ShardId, sockets: &mut Sockets) {
        for (node, message) in actions.peers.drain(..) {
            self.send(node, sockets, |out| peer_codec::encode(shard, &message, out));
        }
        for (node, report) in actions.reports.drain(..) {
            self.send(node, sockets, |out| peer_codec::encode_report(shard, &report, out));
        }
        sockets.flush();
    }

    /// Tells the peers what this node's wall clock shows.
    pub(crate) fn tell_date(&mut self, shard: ShardId, today: i64, sockets: &mut Sockets) {
        self.tell_all(sockets, |out| peer_codec::encode_date(shard, today, out));
    }

    /// The same for a leader's overview.
    pub(crate) fn tell_overview(&mut self, shard: ShardId, overview: &Overview, sockets: &mut Sockets) {
        self.tell_all(sockets, |out| peer_codec::encode_overview(shard, overview, out));
    }

    /// The same for this node's settings.
    pub(crate) fn tell_settings(&mut self, shard: ShardId, profile: &Profile, sockets: &mut Sockets) {
        self.tell_all(sockets, |out| peer_codec::encode_settings(shard, profile, out));
    }

    /// The same for a page of this node's meters.
    pub(crate) fn tell_meters(&mut self, shard: ShardId, page: &MeterPage, sockets: &mut Sockets) {
        self.tell_all(sockets, |out| peer_codec::encode_meters(shard, page, out));
    }

    /// Sends this node's report on its health to the peers.
    ///
    /// Followers send each other only small messages until one of them leads, so a link that drops large packets would
    /// stay hidden. Some of their reports are therefore padded. The leader's links are not put at that risk.
    pub(crate) fn tell_health(
        &mut self,
        now: Time,
        shard: ShardId,
        report: &HealthReport,
        followed: Option<NodeId>,
        sockets: &mut Sockets,
    ) {
        /// More than fits a jumbo frame.
        const PADDING: usize = 9_000;
        for node in self.peers.admitted().into_keys() {
            if self.is_open(node, sockets) {
                let is_padded =
                    followed.is_some_and(|leader| leader != node) && self.peers.is_trial_due(node, now);
                let report =
                    HealthReport { padding: vec![0; if is_padded { PADDING } else { 0 }], ..report.clone() };
                self.send(node, sockets, |out| peer_codec::encode_health(shard, &report, out));
            }
        }
    }

    /// The linked peers, which share their history.
    pub(crate) fn keepers(&self, sockets: &Sockets) -> Vec<NodeId> {
        let linked = self.peers.linked().into_iter();
        linked.filter(|node| self.is_open(*node, sockets)).collect()
    }

    /// Sends an encoded [`history::Message`].
    pub(crate) fn tell_keeper(&mut self, node: NodeId, body: &[u8], sockets: &mut Sockets) {
        if self.is_open(node, sockets) {
            self.send(node, sockets, |out| out.extend_from_slice(body));
        }
    }

    fn is_open(&self, node: NodeId, sockets: &Sockets) -> bool {
        let link = self.peers.conn(node).or(self.peers.incoming(node));
        link.is_some_and(|id| sockets.get(id).is_some())
    }

    fn tell_all(&mut self, sockets: &mut Sockets, encode: impl Fn(&mut Vec<u8>)) {
        for node in self.peers.admitted().into_keys() {
            if self.is_open(node, sockets) {
                self.send(node, sockets, &encode);
            }
        }
    }

    fn send(&mut self, node: NodeId, sockets: &mut Sockets, encode: impl FnOnce(&mut Vec<u8>)) {
        self.scratch.clear();
        // Who does not know yet where a newer member is reached answers it on the connection it has made.
        let conn = self.peers.conn(node).or(self.peers.incoming(node));
        match conn.and_then(|conn| sockets.out(conn)) {
            Some(out) => {
                encode(&mut self.scratch);
                palisade_wire::encode_peer(out, &[&self.scratch]);
                self.metrics.peer_sent.one();
            }
            None => self.metrics.peer_dropped.one(),
        }
    }
}
