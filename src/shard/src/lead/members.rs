//! How operators change the members.
//!
//! An order is put on record first, like any operator's. When the record is applied, the leader writes the
//! new members into the log (`raft/src/change.rs`), and whoever gave the order is answered once they have
//! settled. If the leader is lost in between, the order is given again to the next one: what has begun is
//! ended by raft, and what has not begins then.

use core::mem::take;

use palisade_raft::ChangeError;
use palisade_types::{
    ClusterVersion, ConnId, LogIndex, MemberRecord, Members, MembersError, NodeId, OperatorAct, Refusal,
    Reply, RequestId, Time,
};

use crate::action::Actions;
use crate::lead::Lead;
use crate::refusals::BUSY;
use crate::replica::Replica;

/// An order that is on record and has not come to its end.
#[derive(Debug)]
pub(crate) struct Ordered {
    conn: ConnId,
    id: RequestId,
    /// The revision of its record.
    action: LogIndex,
    act: OperatorAct,
}

/// Whether the members are as an order wants them. That a node is gone says nothing of one that never was:
/// the caller knows that the order was given before.
fn is_done(members: &Members, act: &OperatorAct) -> bool {
    let votes = |node: &NodeId| members.voters().any(|voter| voter == *node);
    match act {
        // It may have gone again since.
        OperatorAct::AddMember { node, incarnation, address } => {
            let is_so = |m: &MemberRecord| m.incarnation == *incarnation && m.address == *address;
            *node <= members.highest() && members.get(*node).is_none_or(is_so)
        }
        OperatorAct::ChangeVoters { come, go } => {
            let gone = |node: &NodeId| members.get(*node).is_none();
            !members.is_joint() && come.iter().all(|node| votes(node) || gone(node)) && go.iter().all(gone)
        }
        _ => false,
    }
}

/// Whether the member that is added has been one and has gone: then the order, though it was carried out once, cannot be
/// answered as if it held.
fn has_left(members: &Members, act: &OperatorAct) -> bool {
    matches!(act, OperatorAct::AddMember { node, .. } if members.get(*node).is_none())
}

impl Lead {
    /// An operator's order to change the members may be put on record.
    pub(crate) fn check_members(&self, replica: &Replica, act: &OperatorAct) -> Result<(), Refusal> {
        if !act.is_of_members() || replica.machine.has_act(act) {
            return Ok(());
        }
        if !self.serving {
            return Err(BUSY);
        }
        replica.requires(ClusterVersion::MEMBERS)?;
        replica.ordered_members(act).map(drop)
    }

    /// An order is on record: now it is carried out.
    pub(crate) fn members_recorded(
        &mut self,
        replica: &mut Replica,
        now: Time,
        conn: ConnId,
        id: RequestId,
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
        if replica.members().is_some_and(|members| is_done(members, &act) && !has_left(members, &act)) {
            self.orders.push(Ordered { conn, id, action, act });
            return self.answer_orders(replica, out);
        }
        let begun = replica.ordered_members(&act).and_then(|members| {
            let block = replica.raft.change_members(now, &members, replica.clock.now_ms(now));
            block.map(drop).map_err(|error| match error {
                ChangeError::UnderWay => Refusal::Members(MembersError::UnderWay),
                ChangeError::NotLeader { leader } => Refusal::NotLeader { leader },
                ChangeError::HandingOver | ChangeError::NotReady => BUSY,
            })
        });
        match begun {
            Ok(()) => self.orders.push(Ordered { conn, id, action, act }),
            Err(refusal) => out.replies.push((conn, id, Reply::Refused(refusal))),
        }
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
