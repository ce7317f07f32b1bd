//! How clients follow the members: what nodes announce, also before their shards start, and the rule M4.

use std::collections::BTreeSet;

use palisade_client_core::Learned;
use palisade_shard::admission_queue::Admission;
use palisade_shard::{Actions, Shard};
use palisade_types::{Refusal, Reply, Term};
use palisade_wire::{LogPosition, Member, Push, Request};

use super::{Process, id_of, index_of, member};
use crate::check::{Checked, demand};
use crate::nodes::node::SHARD;
use crate::world::{ClientInput, NodeInput, Phase, World};

/// The nodes that a client's process has been told of.
pub(super) struct Knowledge {
    life: u64,
    /// Its endpoints.
    given: Vec<usize>,
    /// The nodes that its list of members has had after their addition was committed.
    listed: BTreeSet<usize>,
}

impl Process {
    fn announced(&self) -> (Vec<Member>, Option<LogPosition>) {
        (self.announcement.members().to_vec(), self.announcement.position())
    }
}

impl World {
    /// The list of members in a node's hello.
    pub(crate) fn announced(&self, node: usize) -> (Vec<Member>, Option<LogPosition>) {
        match &self.nodes[node].process {
            Some(process) => process.announced(),
            None => ((0..self.nodes.len()).map(member).collect(), None),
        }
    }

    /// Tells a node's clients of a new list of members.
    pub(crate) fn announce(&mut self, node: usize, shard: &Shard, out: &mut Actions) {
        let n = &mut self.nodes[node];
        if let Some(process) = &mut n.process
            && process.announcement.follow(shard)
        {
            let (members, at) = process.announced();
            let push = Push::MembersChanged { members, at };
            out.pushes.extend(n.listener.clients().map(|conn| (conn, push.clone())));
        }
    }

    /// A process whose shard has not started greets clients, and tells them that it knows no leader.
    pub(crate) fn serve_without_shard(&mut self, node: usize, input: NodeInput) -> Checked {
        match input {
            NodeInput::Connect { conn } if self.links.accept(conn, self.nodes[node].life) => {
                self.send_to_client(conn, |conn| ClientInput::Connected { conn });
            }
            NodeInput::Closed { conn } => {
                self.nodes[node].listener.closed(conn);
                self.links.close_at_server(conn);
            }
            NodeInput::Bytes { conn, bytes } => {
                let local = self.nodes[node].clock.local(self.now);
                let mut replies = Vec::new();
                for (id, request) in self.receive(conn, node, &bytes)? {
                    self.nodes[node].listener.asked(local, conn, &request);
                    let reply = match request {
                        Request::StandBy | Request::Unreached { .. } => {
                            Reply::Leader { term: Term(0), leader: None }
                        }
                        _ => Reply::Refused(Refusal::NotLeader { leader: None }),
                    };
                    replies.push((conn, id, reply));
                }
                // In this profile a node has room for every client.
                while let Some(Admission::Enter { conn, .. }) = self.nodes[node].listener.queue.admit(local) {
                    self.operators.counts.early_hellos += 1;
                    self.greet(conn, node, Term(0), None);
                }
                self.answer(node, Vec::new(), replies, Vec::new())?;
            }
            _ => {}
        }
        Ok(())
    }

    /// M4: a client keeps the address of a node for as long as that node is a member.
    pub(crate) fn look_at_list(&mut self, (client, life): (usize, u64), learned: &Learned) -> Checked {
        let members = self.members();
        let new = || Knowledge { life, given: members.clone(), listed: BTreeSet::new() };
        let known = self.operators.knowledge.entry(client).or_insert_with(new);
        if known.life != life {
            *known = new();
        }
        let listed: Vec<usize> = learned.candidates(SHARD).map(index_of).collect();
        known.listed.extend(&listed);
        known.listed.retain(|node| members.contains(node));
        let stays = |node: usize| self.raft.possible_members().all(|it| it.get(id_of(node)).is_some());
        let forgotten = known.listed.iter().find(|node| !listed.contains(node) && stays(**node));
        demand(forgotten.is_none(), "M4", || {
            format!(
                "c{client} forgets the member {:?}, and lists {:?}",
                forgotten.copied().map(id_of),
                learned
            )
        })
    }

    /// Whether a client has ever been told of a member.
    pub(crate) fn was_told_of(&self, client: usize, node: usize) -> bool {
        let known = self.operators.knowledge.get(&client);
        known.is_none_or(|known| known.given.contains(&node) || known.listed.contains(&node))
    }

    /// A client that was cut off while the cluster moved has been told of no node that works. After the storm, the
    /// operator restarts it with the new endpoints. A client that has only forgotten such a node gets no help.
    pub(super) fn restart_stranded_clients(&mut self) -> Checked {
        if self.phase != Phase::Calm {
            return Ok(());
        }
        let healed = self.healed();
        for client in 0..self.clients.len() + self.watchers.len() {
            if healed.iter().any(|node| self.was_told_of(client, *node)) {
                continue;
            }
            self.trace.line(|| format!("c{client} gets new endpoints"));
            self.operators.knowledge.remove(&client);
            match self.as_watcher(client) {
                Some(watcher) => self.restart_watcher(watcher)?,
                None => {
                    self.crash_client(client, None);
                    self.calm.probes.on_restart(client);
                    self.start_client(client)?;
                }
            }
        }
        Ok(())
    }
}
