//! How operators change the members.
//!
//! An order is put on record first, like any operator's. The record also tests the disks: the leader writes the new
//! members into the log (`raft/src/change.rs`) only when a majority of the new voters has written the record. The
//! operator is answered once the members have settled. If the leader is lost in between, the client sends the order to
//! the next leader. Raft finishes a change that has begun, and any other change begins then.

use core::mem::take;

use palisade_raft::ChangeError;
use palisade_types::{
    ConnId, LogIndex, MemberRecord, Members, MembersError, NodeId, OperatorAct, Refusal, Reply, RequestId,
    Revision, Time,
};

use crate::action::Actions;
use crate::lead::Lead;
use crate::refusals::BUSY;
use crate::replica::Replica;
use crate::replica::continuity::Facts;

/// An order that is on record and has not come to its end.
#[derive(Debug)]
pub(crate) struct Ordered {
    conn: ConnId,
    id: RequestId,
    /// The revision of its record.
    action: Revision,
    act: OperatorAct,
    facts: Facts,
    /// The entry that the new voters must write first. `None` once the change has begun.
    trial: Option<LogIndex>,
}

/// Whether the members are as an order wants them. That a node is gone says nothing of one that never was:
/// the caller knows that the order was given before.
fn is_done(members: &Members, act: &OperatorAct) -> bool {
    let votes = |node: &NodeId| members.voters().any(|voter| voter == *node);
    match act {
        OperatorAct::AddMember { node, incarnation, address } => {
            let is_so = |m: &MemberRecord| m.incarnation == *incarnation && m.address == *address;
            members.get(*node).is_some_and(is_so)
        }
        OperatorAct::ChangeVoters { come, go } => {
            let gone = |node: &NodeId| members.get(*node).is_none();
            !members.is_joint() && come.iter().all(votes) && go.iter().all(gone)
        }
        _ => false,
    }
}

/// Begins the change if the new voters have written the entry `trial`. Returns whether the change has begun, now or
/// through an earlier attempt.
fn begin(replica: &mut Replica, now: Time, order: &Ordered, trial: LogIndex) -> Result<bool, Refusal> {
    let (act, facts) = (&order.act, order.facts);
    if replica.members().is_some_and(|members| is_done(&members.settled(), act)) {
        return Ok(true);
    }
    if !replica.raft.leads() {
        return Err(Refusal::NotLeader { leader: replica.raft.leader() });
    }
    let members = replica.ordered_members(act, facts)?;
    if members.is_joint() && !replica.new_voters_have_written(act, facts, trial) {
        return Ok(false);
    }
    match replica.raft.change_members(now, &members, replica.clock.now_ms(now)) {
        Ok(_) => Ok(true),
        Err(ChangeError::UnderWay) => Err(Refusal::Members(MembersError::UnderWay)),
        Err(ChangeError::NotLeader { leader }) => Err(Refusal::NotLeader { leader }),
        Err(ChangeError::HandingOver | ChangeError::NotReady) => Err(BUSY),
    }
}

impl Lead {
    /// An operator's order to change the members may be put on record.
    pub(crate) fn check_members(
        &self,
        replica: &Replica,
        act: &OperatorAct,
        facts: Facts,
    ) -> Result<(), Refusal> {
        if !act.is_of_members() || replica.machine.has_act(act) {
            return Ok(());
        }
        if !self.serving || !replica.raft.leads() {
            return Err(BUSY);
        }
        replica.ordered_members(act, facts).map(drop)
    }

    /// An order is on record: it is carried out as soon as that is safe.
    pub(crate) fn members_recorded(
        &mut self,
        replica: &mut Replica,
        now: Time,
        (conn, id): (ConnId, RequestId),
        facts: Facts,
        done: Reply,
        out: &mut Actions,
    ) {
        let recorded = match &done {
            Reply::OperatorDone { action } => {
                replica.machine.act_at(*action).map(|act| (*action, act.clone()))
            }
            _ => None,
        };
        let Some((action, act)) = recorded else {
            out.replies.push((conn, id, done));
            return;
        };
        // A retried order has an old record, which proves nothing about the disks.
        self.orders.push(Ordered { conn, id, action, act, facts, trial: Some(replica.raft.commit()) });
        self.begin_orders(replica, now, out);
    }

    /// Begins or refuses the orders that wait for the new voters. The wait is bounded, because a voter that does not
    /// write soon ceases to be able.
    pub(crate) fn begin_orders(&mut self, replica: &mut Replica, now: Time, out: &mut Actions) {
        if self.orders.is_empty() {
            return;
        }
        for order in take(&mut self.orders) {
            match order.trial.map_or(Ok(true), |trial| begin(replica, now, &order, trial)) {
                Ok(true) => self.orders.push(Ordered { trial: None, ..order }),
                Ok(false) => self.orders.push(order),
                Err(refusal) => out.replies.push((order.conn, order.id, Reply::Refused(refusal))),
            }
        }
        self.answer_orders(replica, out);
    }

    /// Answers those whose orders have come to their end, as far as it is committed.
    pub(crate) fn answer_orders(&mut self, replica: &mut Replica, out: &mut Actions) {
        let founders = replica.config.founding.as_ref().map(|f| &f.members);
        let Some(members) = replica.machine.members().or(founders) else { return };
        for order in self.orders.extract_if(.., |order| is_done(members, &order.act)) {
            replica.counters.operator_acts += 1;
            out.replies.push((order.conn, order.id, Reply::OperatorDone { action: order.action }));
        }
    }

    /// Leadership is lost: the next leader knows what has become of orders, once it is asked.
    pub(crate) fn refuse_orders(&mut self, leader: Option<NodeId>, out: &mut Actions) {
        for Ordered { conn, id, .. } in take(&mut self.orders) {
            out.replies.push((conn, id, Reply::Refused(Refusal::NotLeader { leader })));
        }
    }
}
