//! What arrives at a node's process, from peers, clients and its disk, and how its shard is told.

use palisade_shard::{Actions, Input, Shard, peer_codec};
use palisade_types::{NodeId, Time};

use crate::check::{Checked, Violation};
use crate::nodes::sockets::renewed_by;
use crate::world::{ClientInput, NodeInput, Phase, STALE, World};

impl World {
    /// Something arrives at a node.
    pub(crate) fn arrive(&mut self, node: usize, life: u64, input: NodeInput) -> Checked {
        let n = &self.nodes[node];
        let stale = match input {
            NodeInput::Disk { .. } => n.life != life,
            NodeInput::Peer { sent, .. } => self.phase != Phase::Storm && self.now.since(sent) > STALE,
            _ => false,
        };
        if stale {
            return Ok(());
        }
        if n.shard.is_none() && n.is_running() {
            return self.serve_without_shard(node, input);
        }
        if n.shard.is_none() {
            if let NodeInput::Connect { conn } = input {
                self.refuse(conn);
            }
            return Ok(());
        }
        if let NodeInput::Connect { conn } = input {
            self.links.get_mut(conn).has_arrived = true;
        }
        let Some(input) = self.reach_core(node, input) else { return Ok(()) };
        let n = &mut self.nodes[node];
        let Some(input) = n.sockets.keep(n.clock, self.now, input) else { return Ok(()) };
        n.inbox.push(input);
        let turn = self.options.turn;
        if self.nodes[node].paused {
            return Ok(());
        }
        if turn.is_zero() {
            return self.run_turn(node);
        }
        self.schedule_turn(node, self.now + turn);
        Ok(())
    }

    /// Turns what arrived into the shard's inputs, as the server does.
    pub(crate) fn hand_over(
        &mut self,
        node: usize,
        local: Time,
        shard: &mut Shard,
        input: NodeInput,
        out: &mut Actions,
    ) -> Checked {
        match input {
            NodeInput::Peer { from, bytes, .. } => {
                self.trace.event(self.now, 1, &[from as u64, node as u64]);
                self.trace.bytes(&bytes);
                let (_, input) = peer_codec::decode_input(NodeId(from as u32 + 1), &bytes)
                    .map_err(|e| Violation::new("codec", format!("a peer message does not decode: {e}")))?;
                self.trace.line(|| format!("n{} <- n{} {input:?}", node + 1, from + 1));
                shard.handle(local, input, out);
            }
            NodeInput::Disk { op, result } => {
                self.trace.event(self.now, 3, &[node as u64, op.0, u64::from(result.is_ok())]);
                shard.handle(local, Input::Disk { id: op, result }, out);
            }
            NodeInput::Connect { conn } => {
                if self.links.accept(conn, self.nodes[node].life) {
                    self.send_to_client(conn, |conn| ClientInput::Connected { conn });
                }
            }
            NodeInput::Bytes { conn, bytes } => {
                for (id, request) in self.receive(conn, node, &bytes)? {
                    for session in renewed_by(&request) {
                        self.sessions.on_renewal(self.now, session);
                    }
                    self.nodes[node].listener.asked(local, conn, &request);
                    shard.handle(local, Input::Request { conn, id, request }, out);
                }
            }
            NodeInput::Congested { conn, on } => {
                let input = if on { Input::Congested { conn } } else { Input::Cleared { conn } };
                shard.handle(local, input, out);
            }
            NodeInput::Supports { from, version } => {
                let input = Input::Supports { node: NodeId(from as u32 + 1), version };
                shard.handle(local, input, out);
            }
            NodeInput::Unlinked { from } => {
                self.trace.line(|| format!("n{} sees the connection of n{} end", node + 1, from + 1));
                shard.handle(local, Input::Unlinked { node: NodeId(from as u32 + 1) }, out);
            }
            NodeInput::HandOver => shard.handle(local, Input::HandOver, out),
            NodeInput::Closed { conn } => {
                self.nodes[node].listener.closed(conn);
                if self.links.close_at_server(conn) {
                    shard.handle(local, Input::ConnClosed { conn }, out);
                }
            }
        }
        Ok(())
    }
}
