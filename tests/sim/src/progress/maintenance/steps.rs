//! The steps of an operator who tries anything that Palisade permits, and the rules H5 to H7 and H9.

use palisade_client_core::CallRequest;
use palisade_types::restart::RestartAdvice;
use palisade_types::{NodeId, OperatorAct, Reply};

use super::faults::Fault;
use super::{OPERATOR, Run, SECOND};
use crate::check::{Checked, Violation, demand};
use crate::storm::operators::index_of;
use crate::workloads::kept::name;
use crate::world::NodeInput;

const VOTERS_MAX: usize = 5;

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Stop(NodeId),
    Add,
    Change { come: Option<NodeId>, go: Option<NodeId> },
    Transfer(Option<NodeId>),
}

impl Step {
    /// The step's name in the counts, and the rule that is broken if the step stops the cluster.
    fn kind(self, leader: NodeId) -> (&'static str, &'static str) {
        match self {
            Step::Stop(node) if node == leader => ("stop the leader", "H5"),
            Step::Stop(_) => ("stop", "H5"),
            Step::Add => ("add", "H6"),
            Step::Change { go: None, .. } => ("promote", "H6"),
            Step::Change { come: None, go } if go == Some(leader) => ("remove the leader", "H6"),
            Step::Change { come: None, .. } => ("remove", "H6"),
            Step::Change { go, .. } if go == Some(leader) => ("replace the leader", "H6"),
            Step::Change { .. } => ("replace", "H6"),
            Step::Transfer(None) => ("transfer", "H7"),
            Step::Transfer(Some(_)) => ("transfer to a node", "H7"),
        }
    }
}

impl Run<'_> {
    pub(super) fn draw_step(&mut self, leader: NodeId) -> Step {
        let (members, voters) = (self.members(), self.voters());
        let learners: Vec<NodeId> = members.iter().copied().filter(|it| !voters.contains(it)).collect();
        loop {
            let node = match (self.rng.below(4), voters.iter().find(|it| self.is_dead(**it))) {
                (0, _) => leader,
                (1, Some(dead)) => *dead,
                _ => self.any_of(&members),
            };
            let come = (!learners.is_empty()).then(|| self.any_of(&learners));
            let votes = voters.contains(&node);
            return match self.rng.below(16) {
                0..3 if !self.is_dead(node) => Step::Stop(node),
                3..5 if come.is_none() && self.spare_host() < self.world.nodes.len() => Step::Add,
                5..7 if come.is_some() && voters.len() < VOTERS_MAX => Step::Change { come, go: None },
                7..10 if come.is_some() && votes => Step::Change { come, go: Some(node) },
                10..12 if voters.len() > 2 || !votes => Step::Change { come: None, go: Some(node) },
                12..15 if votes && node != leader => Step::Transfer(Some(node)),
                15 => Step::Transfer(None),
                _ => continue,
            };
        }
    }

    fn spare_host(&self) -> usize {
        self.world.raft.members().highest().0 as usize
    }

    fn is_dead(&self, node: NodeId) -> bool {
        self.faults.contains(&Fault::Dead(node))
    }

    pub(super) fn take(&mut self, leader: NodeId, step: Step) -> Checked {
        let ((kind, rule), situation) = (step.kind(leader), self.describe(leader));
        let is_healthy = !self.faults.iter().any(|fault| fault.is_among(&self.members()));
        let is_routine = is_healthy && (self.voters().len() > 2 || !matches!(step, Step::Stop(_)));
        let is_repair = self.is_repair(leader, step);
        self.world.trace.line(|| format!("step: {step:?}"));
        let before = self.world.committed();
        let refusal = self.attempt(leader, step)?;
        // An order that is refused after it was put on record may have had an effect.
        let has_begun = refusal.is_none() || self.world.committed() > before + 1;
        let serves = if has_begun { self.keeps_serving()? } else { self.gets_lock()? };
        demand(serves, rule, || format!("{situation}: {step:?} stops the cluster (refusal: {refusal:?})"))?;
        if let Some(why) = refusal {
            self.count(kind, "refused");
            return demand(!is_routine && !is_repair, "H9", || format!("{situation}: {step:?} gets {why}"));
        }
        self.count(kind, if is_healthy { "done" } else { "done with faults" });
        if is_repair {
            self.count(kind, "done for a dead voter");
        }
        if let Step::Stop(node) = step
            && self.rng.per_mille(600)
        {
            self.faults.retain(|fault| *fault != Fault::Dead(node));
            self.world.start_node(index_of(node))?;
            demand(self.keeps_serving()?, rule, || {
                format!("{situation}: the return of node {node} stops the cluster")
            })?;
        }
        Ok(())
    }

    /// Whether a step removes or replaces a dead voter, and leaves the leader a majority.
    fn is_repair(&self, leader: NodeId, step: Step) -> bool {
        let Step::Change { come, go: Some(go) } = step else { return false };
        let voters: Vec<NodeId> = self.voters().into_iter().filter(|it| *it != go).chain(come).collect();
        self.is_dead(go)
            && self.voters().contains(&go)
            && come.is_none_or(|node| self.stores(leader, node))
            && self.has_majority(leader, &voters)
    }

    /// Returns the refusal, if there is one.
    fn attempt(&mut self, leader: NodeId, step: Step) -> Result<Option<String>, Violation> {
        let act = match step {
            Step::Stop(node) => return self.stop_if_safe(node),
            Step::Add => self.world.format_learner(self.spare_host(), &self.voters()),
            Step::Change { come, go } => OperatorAct::ChangeVoters { come, go },
            Step::Transfer(to) => {
                let shard = self.world.shard_at(index_of(leader)).expect("the leader runs");
                OperatorAct::Transfer { term: shard.raft().term(), to }
            }
        };
        let patience = self.patience();
        let world = &mut *self.world;
        world.operators.last_reply = None;
        world.call(OPERATOR, CallRequest::Operate { by: name("operator"), reason: name("maintenance"), act });
        world.after_client(OPERATOR)?;
        world.pass_until(patience, |world| world.clients[OPERATOR].calls.is_empty())?;
        // An order that is still being retried would take effect during a later fault.
        let client = &mut world.clients[OPERATOR];
        let core = client.core.as_mut().expect("the client runs");
        std::mem::take(&mut client.calls).into_iter().for_each(|call| core.drop_call(call));
        Ok(match &world.operators.last_reply {
            Some(Reply::OperatorDone { .. }) => None,
            other => Some(format!("{other:?}")),
        })
    }

    /// The advice of any member counts. The node is stopped as a service manager would, or as a power failure would.
    fn stop_if_safe(&mut self, node: NodeId) -> Result<Option<String>, Violation> {
        let overviews = self.world.members().into_iter().filter_map(|it| self.world.shard_at(it)?.overview());
        let advice: Vec<_> = overviews.map(|it| it.restart_advice(node)).collect();
        if !advice.contains(&RestartAdvice::Safe) {
            return Ok(Some(format!("{advice:?}")));
        }
        if self.rng.per_mille(500) {
            self.world.arrive(index_of(node), 0, NodeInput::HandOver)?;
            self.world.pass(SECOND)?;
        }
        self.faults.push(Fault::Dead(node));
        self.world.crash_node(index_of(node), None).map(|()| None)
    }
}
