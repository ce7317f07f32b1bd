//! The operator, who adds, promotes, replaces and removes nodes whether or not that is wise, and the rules M2
//! and M3. Orders go through ordinary clients, so they can be delayed, repeated, or concurrent.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use palisade_client_core::CallRequest;
use palisade_types::{Block, LogIndex, Members, MembersError, NodeId, OperatorAct, Refusal, Reply, Time};
use palisade_wal::{BOOT_FILE, boot_file};
use palisade_wire::Request;

use super::{id_of, index_of, member};
use crate::check::{Checked, demand};
use crate::environment::links::address;
use crate::workloads::kept::name;
use crate::world::{Phase, World};

/// A leader must know a state that has lasted so long. It is more than the longest election timeout.
const KNOWN_AFTER: Duration = Duration::from_millis(2_500);

/// What a leader can see of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Healthy,
    /// It is down, or has said that its disk is full.
    Unable,
    /// It has another fault, or its news may be late.
    Unclear,
}

#[derive(Default)]
pub(super) struct Operator {
    /// The learners whose promotion was ordered.
    promoted: BTreeSet<NodeId>,
    /// For each node, its state under the leader of this term, and since when.
    states: BTreeMap<usize, ((State, u64), Time)>,
}

impl Operator {
    pub(super) fn may_vote(&self, node: NodeId) -> bool {
        self.promoted.contains(&node)
    }
}

impl World {
    pub(super) fn has_left(&self, node: usize) -> bool {
        let members = self.raft.members();
        id_of(node) <= members.highest() && members.get(id_of(node)).is_none()
    }

    /// Starts a node once it is added. The host of a removed node is switched off at once, or much later.
    pub(super) fn tend_host(&mut self, node: usize) -> Checked {
        let (is_member, has_left) = (self.raft.members().get(id_of(node)).is_some(), self.has_left(node));
        let (host, rng) = (&mut self.operators.hosts[node], &mut self.operators.rng);
        if is_member && !host.is_enabled {
            host.is_enabled = true;
            return self.start_node(node);
        }
        if has_left && host.is_enabled {
            let at =
                *host.retires_at.get_or_insert_with(|| self.now + Duration::from_millis(16 << rng.below(14)));
            if self.now >= at || self.phase == Phase::Quiet {
                host.is_enabled = false;
                self.trace.line(|| format!("n{} is switched off", node + 1));
                return self.crash_node(node, None);
            }
        }
        Ok(())
    }

    /// A fault that would strike an empty host strikes a member instead.
    pub(crate) fn host_in_use(&self, node: usize) -> usize {
        if self.options.operators.is_none() || self.operators.hosts[node].is_enabled {
            return node;
        }
        let members = self.members();
        members[node % members.len()]
    }

    pub(super) fn give_order(&mut self) -> Checked {
        let client = self.operators.rng.below(self.options.workload.clients as u64) as usize;
        let Some(act) = self.draw_order().filter(|_| !self.clients[client].paused) else { return Ok(()) };
        self.trace.line(|| format!("c{client} orders: {act}"));
        self.call(client, CallRequest::Operate { by: name("operator"), reason: name("maintenance"), act });
        self.after_client(client)
    }

    fn draw_order(&mut self) -> Option<OperatorAct> {
        let (members, leader) = (self.raft.members(), self.leader().map(id_of));
        let voters: Vec<NodeId> = members.voters().collect();
        let spare = Some(members.highest().0 as usize).filter(|node| *node < self.nodes.len());
        let mut learners = members.nodes().iter().map(|it| it.node).filter(|node| !voters.contains(node));
        let learner = learners.find(|node| !self.nodes[index_of(*node)].rotten);
        let is_degraded = voters.len() > 2 && voters.iter().any(|voter| self.is_disk_full(index_of(*voter)));
        let rng = &mut self.operators.rng;
        // Replacing the oldest voter moves the whole cluster to hosts that no configuration names.
        let voter = match rng.below(4) {
            0 => leader?,
            1 => voters[rng.below(voters.len() as u64) as usize],
            _ => voters[0],
        };
        let (come, go) = match (rng.below(20), learner, spare) {
            (roll, ..) if is_degraded && roll >= 14 => (None, Some(voter)),
            (0..=1, _, Some(spare)) | (0..=14, None, Some(spare)) => {
                return Some(self.format_learner(spare, &voters));
            }
            (2, Some(_), _) => (None, learner),
            (0..=15, Some(_), _) if voters.len() < 3 => (learner, None),
            (0..=5, Some(_), _) => (learner, None),
            (0..=17, Some(_), _) => (learner, Some(voter)),
            (16.., ..) if voters.len() > 3 || spare.is_some() => (None, Some(voter)),
            _ => return None,
        };
        self.operators.operator.promoted.extend(come);
        Some(OperatorAct::ChangeVoters { come, go })
    }

    /// Does to a host what `member add` does, unless an earlier attempt has.
    pub(crate) fn format_learner(&mut self, node: usize, voters: &[NodeId]) -> OperatorAct {
        let initial = self.nodes.iter().filter(|n| n.identity.is_founder());
        let initial: Vec<_> = initial.map(|n| (n.id, n.identity.incarnation)).collect();
        let (n, host) = (&mut self.nodes[node], &mut self.operators.hosts[node]);
        if host.peers.is_empty() {
            host.peers = voters.iter().copied().map(index_of).chain([node]).map(member).collect();
            n.disk.put(BOOT_FILE, &boot_file(&n.identity, &initial));
        }
        OperatorAct::AddMember {
            node: n.id,
            incarnation: n.identity.incarnation,
            address: name(&address(node)),
        }
    }

    /// M2: an order is acknowledged only if the committed members were as it says, at some time since it arrived.
    pub(crate) fn look_at_order(&mut self, request: &Request, committed: LogIndex, reply: &Reply) -> Checked {
        let Request::Operate { act, .. } = request else { return Ok(()) };
        self.operators.last_reply = Some(reply.clone());
        let counts = &mut self.operators.counts;
        if let Reply::Refused(Refusal::NotCaughtUp { .. } | Refusal::Members(MembersError::NoMajority(_))) =
            reply
        {
            counts.refused += 1;
        }
        if !act.is_of_members() || !matches!(reply, Reply::OperatorDone { .. }) {
            return Ok(());
        }
        *match act {
            OperatorAct::ChangeVoters { come: None, .. } => &mut counts.removed,
            OperatorAct::ChangeVoters { go: None, .. } => &mut counts.promoted,
            OperatorAct::ChangeVoters { .. } => &mut counts.replaced,
            _ => &mut counts.added,
        } += 1;
        let is_so = |members: &Members| match act {
            OperatorAct::AddMember { node, .. } => members.get(*node).is_some(),
            OperatorAct::ChangeVoters { come, go } => {
                come.is_none_or(|come| members.voters_before().any(|voter| voter == come))
                    && go.is_none_or(|go| members.get(go).is_none())
            }
            _ => false,
        };
        demand(self.raft.members_since(committed).any(is_so), "M2", || {
            format!("`{act}` is acknowledged, but the members are {:?}", self.raft.members())
        })
    }

    fn state_of(&self, node: usize, leader: usize) -> State {
        let n = &self.nodes[node];
        let is_quick = |from, to| self.network.is_quick(self.now, from, to);
        if self.nodes[leader].paused || n.paused || !is_quick(node, leader) || !is_quick(leader, node) {
            return State::Unclear;
        }
        let (Some(process), Some(shard)) = (&n.process, &n.shard) else { return State::Unable };
        let is_linked = node == leader || self.is_connected(node, leader) && self.is_connected(leader, node);
        let keeps_up =
            shard.repair().is_none() && shard.raft().receiving().is_none() && n.drag.is_quick(self.now);
        match process.full_since {
            Some(_) => State::Unable,
            None if is_linked && keeps_up => State::Healthy,
            None => State::Unclear,
        }
    }

    pub(super) fn look_at_voters(&mut self) {
        let Some(leader) = self.leader() else { return self.operators.operator.states.clear() };
        let term = self.raft.durable_hard_state(leader).term.0;
        for node in self.members() {
            let state = (self.state_of(node, leader), term);
            let known = self.operators.operator.states.entry(node).or_insert((state, self.now));
            if known.0 != state {
                *known = (state, self.now);
            }
        }
    }

    /// M3: a leader with a healthy majority begins no change whose new majority needs a node that cannot write.
    pub(crate) fn look_at_change(&self, leader: usize, proposed: &[Block]) -> Checked {
        for members in proposed.iter().filter_map(Block::members).filter(Members::is_joint) {
            let is = |wanted: State, node: NodeId| {
                let known = self.operators.operator.states.get(&index_of(node));
                self.state_of(index_of(node), leader) == wanted
                    && known.is_some_and(|((state, _), since)| {
                        *state == wanted && self.now.since(*since) >= KNOWN_AFTER
                    })
            };
            let healthy = members.voters_before().filter(|node| is(State::Healthy, *node)).count();
            let unable: Vec<NodeId> = members.voters().filter(|node| is(State::Unable, *node)).collect();
            let stops =
                2 * healthy > members.voters_before().count() && 2 * unable.len() >= members.voters().count();
            demand(!stops, "M3", || {
                format!("node {} begins {members:?}, but {unable:?} cannot write", leader + 1)
            })?;
        }
        Ok(())
    }
}
