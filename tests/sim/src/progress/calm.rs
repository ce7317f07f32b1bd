//! The calm after the storm, and L2: a healthy majority serves every caller.
//!
//! One quorum is healed. The other nodes keep their faults and get new ones, and the load goes on. Each [`Goal`] must
//! then be met by its deadline (`deadline.rs`). Only after a miss are the disks examined for an [`Obstacle`].

mod deadline;
mod limits;
mod obstacle;
mod probes;

use core::time::Duration;

use palisade_types::{LogIndex, SessionId, Time};

use self::deadline::Budget;
pub use self::obstacle::Obstacle;
use self::probes::Probes;
pub(crate) use self::probes::free_key;
use crate::check::raft::is_majority;
use crate::check::tally::Rule;
use crate::check::{Checked, Violation};
use crate::world::{Event, Phase, World};

/// The quorum is on its own for at least so long.
const ALONE_MIN: Duration = Duration::from_secs(6);
/// The load goes on for at least so long after all nodes are healed.
const HEALED_MIN: Duration = Duration::from_secs(2);
/// The shortest calm.
const CALM_MIN: Duration = Duration::from_secs(12);

/// Something that the healed nodes must achieve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Goal {
    /// A node leads, and commits or is heard by a quorum.
    Leader,
    /// This node is not in repair, and has applied all that was committed when the round began.
    CatchUp { node: usize },
    /// This client gets a free lock. Callers of the HTTP API are numbered after the other clients.
    Lock { client: usize },
    /// This session ends, unless it is renewed. Its client was told this bound.
    End { session: SessionId, bound: Duration },
}

/// A period in which the faults do not change, and all goals must be met.
struct Round {
    began: Time,
    committed: LogIndex,
    has_had_leader: bool,
    /// The healed nodes that have yet to catch up.
    behind: Vec<usize>,
    /// For how long a leader outside has served that cannot feed all of them.
    unfed: Duration,
    budget: Budget,
}

/// The state of L2.
#[derive(Default)]
pub(crate) struct Calm {
    round: Option<Round>,
    pub(crate) probes: Probes,
    pub(crate) obstacle: Option<Obstacle>,
}

impl World {
    /// The nodes that belong to the cluster.
    pub(crate) fn members(&self) -> Vec<usize> {
        self.raft.members().nodes().iter().map(|member| member.node.0 as usize - 1).collect()
    }

    /// Whether the nodes for which this holds are a quorum, however a change of members ends.
    pub(crate) fn is_quorum(&self, holds: impl Fn(usize) -> bool) -> bool {
        self.raft.possible_members().all(|members| is_majority(members, &holds))
    }

    /// Leaves members outside for as long as the rest are a quorum.
    fn draw_outside(&mut self) {
        let mut members = self.members();
        while !members.is_empty() {
            let node = members.swap_remove(self.rng.below(members.len() as u64) as usize);
            self.outside[node] = self.is_quorum(|other| other != node && !self.outside[other]);
        }
    }

    pub(crate) fn healed(&self) -> Vec<usize> {
        self.members().into_iter().filter(|node| !self.outside[*node]).collect()
    }

    /// The storm is over. The clients are healed, and a quorum of the nodes, and all links among those.
    pub(crate) fn become_calm(&mut self) -> Checked {
        self.phase = Phase::Calm;
        if self.options.heal_quorum_first {
            self.draw_outside();
        }
        let outside = self.outside.clone();
        self.trace.line(|| format!("the storm is over, outside the quorum: {outside:?}"));
        let is_outside = |from, to| [from, to].iter().any(|end: &usize| outside.get(*end) == Some(&true));
        let kept = self.network.pairs().filter(|&(f, t)| is_outside(f, t) && !self.network.is_open(f, t));
        // Only a relay helps a client that cannot reach the leader, and some runs have switched relays off.
        let kept =
            kept.filter(|&(from, to)| self.options.followers_relay || from.max(to) < outside.len()).collect();
        self.heal_cuts();
        self.cut_permanently(kept);
        self.network.keep_order(is_outside);
        for (node, is_outside) in outside.into_iter().enumerate() {
            if is_outside { self.add_fault(node)? } else { self.mend_node(node)? }
        }
        for client in 0..self.clients.len() {
            self.resume_client(client, self.clients[client].life)?;
            self.start_client(client)?;
        }
        self.begin_round()
    }

    pub(super) fn cut_permanently(&mut self, directions: Vec<(usize, usize)>) {
        let cut = self.network.cut(format!("{directions:?}"), directions);
        self.make_cut(cut, None);
    }

    /// Both directions between a node and each other node.
    pub(super) fn peer_directions(&self, node: usize) -> Vec<(usize, usize)> {
        let others = (0..self.nodes.len()).filter(|other| *other != node);
        others.flat_map(|other| [(node, other), (other, node)]).collect()
    }

    /// Most storms leave few faults behind, so a node outside the quorum usually gets another.
    fn add_fault(&mut self, node: usize) -> Checked {
        // The server's consensus core cannot serve its peers and leave a drain unanswered for good. One loop does both,
        // and a drain ends after a bounded number of polls. What can last is a network that loses the clients' packets.
        if self.nodes[node].sockets.is_deaf() && self.options.followers_relay {
            let nodes = self.nodes.len();
            self.cut_permanently(self.network.pairs().filter(|&(f, t)| f >= nodes && t == node).collect());
        }
        self.hear_node(node, self.nodes[node].life)?;
        if self.rng.per_mille(250) {
            self.trace.line(|| format!("n{}'s disk hangs", node + 1));
            self.nodes[node].drag.hang(self.now);
        }
        match self.rng.below(11) {
            0..3 => return self.crash_node(node, None),
            3 => self.pause_node(node, None),
            4..9 => {
                let mut directions = self.peer_directions(node);
                directions.retain(|_| self.rng.per_mille(500));
                self.cut_permanently(directions);
            }
            _ => {}
        }
        Ok(())
    }

    fn mend_node(&mut self, node: usize) -> Checked {
        self.mend_disk(node);
        self.mend_host(node);
        self.nodes[node].fail_next = false;
        self.nodes[node].die_in_turn = None;
        let life = self.nodes[node].life;
        self.hear_node(node, life)?;
        self.resume_node(node, life)?;
        self.start_node(node)
    }

    fn heal_all(&mut self) -> Checked {
        self.trace.line(|| "everything is healed".into());
        self.heal_cuts();
        self.network.set_calm();
        self.outside.fill(false);
        (0..self.nodes.len()).try_for_each(|node| self.mend_node(node))
    }

    fn begin_round(&mut self) -> Checked {
        self.calm.round = Some(Round {
            began: self.now,
            committed: self.raft.committed(),
            has_had_leader: false,
            behind: self.healed(),
            unfed: Duration::ZERO,
            budget: self.budget(),
        });
        self.replace_probes(Probes::new(self.now, self.options.workload.clients, self.http.callers()))
    }

    fn unmet_goals(&self, round: &mut Round) -> Vec<Goal> {
        let is_heard = |leader| self.has_quorum(leader, |_| true) || self.is_mending();
        round.has_had_leader |=
            self.leader().is_some_and(|leader| is_heard(leader) || self.raft.committed() > round.committed);
        let members = self.members();
        round.behind.retain(|node| members.contains(node));
        round.behind.retain(|node| {
            let shard = self.nodes[*node].shard.as_ref();
            shard.is_none_or(|shard| {
                shard.repair().is_some() || shard.leader().is_none() || shard.applied() < round.committed
            })
        });
        let silent = self.sessions.silent_since(round.began);
        let mut goals = Vec::from_iter((!round.has_had_leader).then_some(Goal::Leader));
        goals.extend(round.behind.iter().map(|&node| Goal::CatchUp { node }));
        goals.extend(self.calm.probes.unserved().map(|client| Goal::Lock { client }));
        goals.extend(silent.map(|(session, bound)| Goal::End { session, bound }));
        goals
    }

    /// Whether one node could send its log and its snapshot to another without delay.
    fn feeds(&self, from: usize, to: usize) -> bool {
        let is_quick = |from, to| self.network.is_quick(self.now, from, to);
        is_quick(from, to) && is_quick(to, from) && self.nodes[from].drag.is_quick(self.now)
    }

    /// L2.
    pub(crate) fn look_at_progress(&mut self) -> Checked {
        if self.drop_torn_tail()? && self.calm.round.is_some() {
            return self.begin_round();
        }
        let Some(mut round) = self.calm.round.take() else { return Ok(()) };
        // An order from the storm may still arrive, and make a voter of a node outside that works well enough.
        if !self.is_quorum(|node| !self.outside[node]) {
            self.heal_all()?;
            return self.begin_round();
        }
        self.run_probes()?;
        self.extend_budget(&mut round.budget);
        let mut goals = self.unmet_goals(&mut round);
        // A node outside may go on leading with a majority of its own. It must serve the clients, but it cannot feed
        // a node that it does not reach. So it then loses its other links too, and the healed quorum must take over.
        let outsider = self.serving().filter(|&leader| {
            self.outside[leader] && !self.healed().iter().all(|&node| self.feeds(leader, node))
        });
        if let Some(leader) = outsider {
            round.unfed = self.now.since(round.began);
            goals.retain(|goal| !matches!(goal, Goal::CatchUp { node } if !self.feeds(leader, *node)));
            if goals.iter().all(|goal| matches!(goal, Goal::End { .. })) && self.calm.obstacle.is_none() {
                self.cut_permanently(self.peer_directions(leader));
                return self.begin_round();
            }
        }
        let calm_began = Time::ZERO + self.options.storm;
        let mut is_over = self.now >= calm_began + ALONE_MIN;
        for &goal in &goals {
            // If that leader goes by itself, the catching up begins then.
            let begins_late = outsider.is_none() && matches!(goal, Goal::CatchUp { .. });
            let delay = if begins_late { round.unfed } else { Duration::ZERO };
            if self.now <= round.budget.deadline(&self.options, goal) + delay {
                is_over = false;
                continue;
            }
            let obstacle = self.obstacle(goal)?.ok_or_else(|| {
                let (healed, Round { began, budget, .. }) = (self.healed(), &round);
                Violation::new("L2", format!("{goal:?} is not met at {}, and the nodes at {healed:?} are healthy since {began}; {budget:?}", self.now))
            })?;
            self.calm.obstacle = Some(obstacle);
            if obstacle.needs_other_nodes() {
                self.heal_all()?;
                return self.begin_round();
            }
            if let Goal::Lock { client } = goal {
                self.calm.probes.settle(client);
            }
        }
        if !is_over {
            self.calm.round = Some(round);
            return Ok(());
        }
        self.tally.judges(Rule::L2, self.calm.obstacle.is_none() && self.outside.contains(&true));
        self.queue.push((self.now + HEALED_MIN).max(calm_began + CALM_MIN), Event::Quiet);
        self.replace_probes(Probes::default())?;
        self.heal_all()
    }
}
