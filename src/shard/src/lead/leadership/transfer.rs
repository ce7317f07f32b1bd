//! Handing leadership over, for an operator, because this node is about to stop, or because it is unfit (`succession`).
//!
//! What is in the open block is proposed first, and everybody who waits for the log has its answer
//! before the successor is invited: raft sees to that. What arrives meanwhile gathers in the open
//! block. If the hand-over succeeds it is refused with a hint to the successor, if it is given up it
//! is proposed as ever.
//!
//! An operator's order is put on record first, and the hand-over begins when the record is applied. The
//! answer comes from the new leader: the old one sends the operator there, and the same order, which
//! names the term that is over, finds its record.

use alloc::vec::Vec;
use core::mem::take;

use palisade_raft::TransferError;
use palisade_types::{ConnId, NodeId, OperatorAct, Refusal, Reply, RequestId, Term, Time};

use crate::action::{Actions, Note};
use crate::lead::Lead;
use crate::refusals::{BUSY, bad};
use crate::replica::Replica;
use crate::replica::continuity::Facts;
use crate::replica::fitness::Unfit;

/// A hand-over, as far as the shard has to do with it.
#[derive(Debug, Default)]
pub(crate) struct HandOver {
    under_way: bool,
    /// Operators that wait for the outcome.
    waiting: Vec<(ConnId, RequestId)>,
}

impl Lead {
    /// Whether this leader is handing its leadership over.
    pub(crate) fn is_handing_over(&self) -> bool {
        self.handover.under_way
    }

    pub(crate) fn begin_hand_over(
        &mut self,
        replica: &mut Replica,
        now: Time,
        to: Option<NodeId>,
        why: Option<Unfit>,
        out: &mut Actions,
    ) -> Result<(), TransferError> {
        // While another hand-over is under way the block waits for what comes of that.
        if replica.raft.takes_proposals() {
            self.propose_open_block(replica, now, out);
        }
        replica.raft.transfer(now, to)?;
        self.handover.under_way = true;
        replica.counters.hand_overs += 1;
        out.notes.push(Note::HandingOver { to, why });
        Ok(())
    }

    /// An operator's order to hand over may be put on record.
    pub(crate) fn check_transfer(
        &self,
        replica: &Replica,
        act: &OperatorAct,
        facts: Facts,
    ) -> Result<(), Refusal> {
        let OperatorAct::Transfer { term: asked, to } = *act else { return Ok(()) };
        if let Some(node) = to.filter(|to| !replica.raft.is_voter(*to)) {
            return Err(Refusal::NotAVoter { node });
        }
        if to.is_none() && replica.raft.membership().voters().len() == 1 {
            return Err(bad("there is no other voter to transfer leadership to"));
        }
        let (term, leader) = (replica.raft.status().term, replica.config.node);
        if asked == self.term && to != Some(leader) {
            // An attempt holds up all commands until it times out.
            return if replica.raft.leads() { replica.choose_successor(to, facts).map(drop) } else { Ok(()) };
        }
        // It may be a repeat, on record in what is not applied yet.
        if !self.serving {
            return Err(BUSY);
        }
        if replica.machine.has_act(act) { Ok(()) } else { Err(Refusal::OtherTerm { asked, term, leader }) }
    }

    /// An order is on record: if its term is still the present one, it is carried out now.
    pub(crate) fn transfer_recorded(
        &mut self,
        replica: &mut Replica,
        now: Time,
        (conn, id): (ConnId, RequestId),
        (term, to, facts): (Term, Option<NodeId>, Facts),
        done: Reply,
        out: &mut Actions,
    ) {
        if self.term != term || !matches!(done, Reply::OperatorDone { .. }) {
            out.replies.push((conn, id, done));
            return;
        }
        let to = match replica.choose_successor(to, facts) {
            Ok(to) => to,
            Err(refusal) => return out.replies.push((conn, id, Reply::Refused(refusal))),
        };
        match self.begin_hand_over(replica, now, to, None, out) {
            Ok(()) | Err(TransferError::UnderWay) => self.handover.waiting.push((conn, id)),
            Err(_) => {
                let refusal = Refusal::NotHandedOver { leader: replica.config.node };
                out.replies.push((conn, id, Reply::Refused(refusal)));
            }
        }
    }

    /// Notes who is invited, and what has become of a hand-over.
    pub(crate) fn note_hand_over(&mut self, replica: &mut Replica, out: &mut Actions) {
        if !self.handover.under_way && replica.raft.is_transferring() {
            // It is no member any more.
            self.handover.under_way = true;
            replica.counters.hand_overs += 1;
            out.notes.push(Note::HandingOver { to: None, why: None });
        }
        if !self.handover.under_way {
            return;
        }
        if let Some(successor) = replica.raft.invited() {
            replica.successor = Some(successor);
        }
        // Whether this node is deposed is another's to find out.
        if replica.raft.leads() && !replica.raft.is_transferring() {
            self.handover.under_way = false;
            replica.successor = None;
            replica.counters.hand_overs_given_up += 1;
            out.notes.push(Note::HandOverGivenUp);
            let refusal = Refusal::NotHandedOver { leader: replica.config.node };
            for (conn, id) in take(&mut self.handover.waiting) {
                out.replies.push((conn, id, Reply::Refused(refusal.clone())));
            }
        }
    }

    /// Leadership is lost. Whoever waited for the outcome asks the new leader, which knows.
    pub(crate) fn end_hand_over(&mut self, leader: Option<NodeId>, out: &mut Actions) {
        for (conn, id) in take(&mut self.handover.waiting) {
            out.replies.push((conn, id, Reply::Refused(Refusal::NotLeader { leader })));
        }
    }
}
