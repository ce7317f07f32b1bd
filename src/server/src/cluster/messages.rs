//! The messages of Raft, between the links and the group.

use bytes::Bytes;
use palisade_shard::{Actions, HealthReport, Profile, RejoinTokens, history, peer_codec};
use palisade_types::overview::Overview;
use palisade_types::{ConnId, NodeId, ShardId, Time};
use palisade_wire::{
    Frame, VERSION_PROBLEMS, VERSION_RECOVERY, VERSION_SETTINGS, VERSION_SHARED_HISTORY, VERSION_STANDBYS,
    reduce_problems,
};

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
            self.send(node, sockets, |version, out| peer_codec::encode(shard, &message, version, out));
        }
        for (node, report) in actions.reports.drain(..) {
            self.send(node, sockets, |_, out| peer_codec::encode_report(shard, &report, out));
        }
        sockets.flush();
    }

    /// Tells the peers that understand it what this node's wall clock shows.
    pub(crate) fn tell_date(&mut self, shard: ShardId, today: i64, sockets: &mut Sockets) {
        self.tell_all(VERSION_STANDBYS, sockets, |_, out| peer_codec::encode_date(shard, today, out));
    }

    /// The same for a leader's overview.
    pub(crate) fn tell_overview(&mut self, shard: ShardId, overview: &Overview, sockets: &mut Sockets) {
        self.tell_all(VERSION_STANDBYS, sockets, |version, out| {
            peer_codec::encode_overview(shard, overview, version, out)
        });
    }

    /// The same for this node's settings.
    pub(crate) fn tell_settings(&mut self, shard: ShardId, profile: &Profile, sockets: &mut Sockets) {
        self.tell_all(VERSION_SETTINGS, sockets, |version, out| match version {
            VERSION_RECOVERY.. => peer_codec::encode_settings(shard, profile, out),
            _ => peer_codec::encode_settings(shard, &Profile { accepts: None, ..profile.clone() }, out),
        });
    }

    /// Sends this node's report on its health to the peers that understand it.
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
            if self.speaks(node, VERSION_PROBLEMS, sockets) {
                let is_padded =
                    followed.is_some_and(|leader| leader != node) && self.peers.is_trial_due(node, now);
                let mut report =
                    HealthReport { padding: vec![0; if is_padded { PADDING } else { 0 }], ..report.clone() };
                self.send(node, sockets, |version, out| {
                    reduce_problems(version, &mut report.problems);
                    peer_codec::encode_health(shard, &report, out)
                });
            }
        }
    }

    /// The linked peers whose release sends no reports on its health.
    pub(crate) fn without_reports(&self, sockets: &Sockets) -> Vec<NodeId> {
        let version = |node| Some(sockets.get(self.peers.conn(node)?)?.version);
        self.peers
            .linked()
            .into_iter()
            .filter(|node| version(*node).is_some_and(|it| it < VERSION_PROBLEMS))
            .collect()
    }

    /// The linked peers that share their history.
    pub(crate) fn keepers(&self, sockets: &Sockets) -> Vec<NodeId> {
        let linked = self.peers.linked().into_iter();
        linked.filter(|node| self.speaks(*node, VERSION_SHARED_HISTORY, sockets)).collect()
    }

    /// Sends an encoded [`history::Message`].
    pub(crate) fn tell_keeper(&mut self, node: NodeId, body: &[u8], sockets: &mut Sockets) {
        if self.speaks(node, VERSION_SHARED_HISTORY, sockets) {
            self.send(node, sockets, |_, out| out.extend_from_slice(body));
        }
    }

    fn speaks(&self, node: NodeId, version: u16, sockets: &Sockets) -> bool {
        let link = self.peers.conn(node).or(self.peers.incoming(node));
        link.and_then(|id| sockets.get(id)).is_some_and(|conn| conn.version >= version)
    }

    fn tell_all(&mut self, since: u16, sockets: &mut Sockets, encode: impl Fn(u16, &mut Vec<u8>)) {
        for node in self.peers.admitted().into_keys() {
            if self.speaks(node, since, sockets) {
                self.send(node, sockets, &encode);
            }
        }
    }

    fn send(&mut self, node: NodeId, sockets: &mut Sockets, encode: impl FnOnce(u16, &mut Vec<u8>)) {
        self.scratch.clear();
        // Who does not know yet where a newer member is reached answers it on the connection it has made.
        let conn = self.peers.conn(node).or(self.peers.incoming(node));
        let version = conn.and_then(|id| sockets.get(id)).map_or(0, |conn| conn.version);
        match conn.and_then(|conn| sockets.out(conn)) {
            Some(out) => {
                encode(version, &mut self.scratch);
                palisade_wire::encode_peer(out, &[&self.scratch]);
                self.metrics.peer_sent.one();
            }
            None => self.metrics.peer_dropped.one(),
        }
    }
}
