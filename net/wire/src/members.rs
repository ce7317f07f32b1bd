//! Who belongs to the cluster, and why that is left as it is.

use alloc::vec::Vec;
use palisade_types::reply::{ClusterReport, MemberRow};
use palisade_types::{
    Charter, ClusterId, ClusterLimits, DecodeError, Incarnation, MemberRecord, MembersError, NodeId, Reader,
    Writer,
};

use crate::rows::list;

/// A code, and the node that it is about, or 0.
pub(crate) fn put_members_error(w: &mut Writer<'_>, error: MembersError) {
    let (code, node) = match error {
        MembersError::Used(highest) => (1, highest),
        MembersError::Twin(node) => (2, node),
        MembersError::Unknown(node) => (3, node),
        MembersError::Votes(node) => (4, node),
        MembersError::UnderWay => (5, NodeId(0)),
        MembersError::LastVoter(node) => (6, node),
        MembersError::TooMany => (7, NodeId(0)),
        MembersError::NoMajority(node) => (8, node),
    };
    w.u8(code);
    w.u32(node.0);
}

pub(crate) fn members_error(r: &mut Reader<'_>) -> Result<MembersError, DecodeError> {
    let (code, node) = (r.u8()?, NodeId(r.u32()?));
    Ok(match code {
        // These concern no node.
        5 | 7 if node.0 > 0 => {
            return Err(DecodeError::Unknown {
                what: "the node of a membership change",
                value: node.0.into(),
            });
        }
        1 => MembersError::Used(node),
        2 => MembersError::Twin(node),
        3 => MembersError::Unknown(node),
        4 => MembersError::Votes(node),
        5 => MembersError::UnderWay,
        6 => MembersError::LastVoter(node),
        7 => MembersError::TooMany,
        8 => MembersError::NoMajority(node),
        _ => {
            return Err(DecodeError::Unknown {
                what: "the reason for refusing a membership change",
                value: u64::from(code),
            });
        }
    })
}

pub(crate) fn put_report(w: &mut Writer<'_>, report: &ClusterReport) {
    let Charter { cluster, name, shards, limits, founders } = &report.charter;
    w.u128(cluster.0);
    w.name(name);
    w.u32(*shards);
    limits.encode(w.0);
    w.u32(founders.len() as u32);
    for (node, incarnation) in founders {
        w.u32(node.0);
        w.u128(incarnation.0);
    }
    w.u32(report.highest.0);
    w.opt_node(report.leader);
    w.u32(report.members.len() as u32);
    for MemberRow { member, behind, answers } in &report.members {
        member.encode(w);
        w.bool(behind.is_some());
        w.u64(behind.unwrap_or(0));
        w.bool(*answers);
    }
}

pub(crate) fn report(r: &mut Reader<'_>) -> Result<ClusterReport, DecodeError> {
    let founder = |r: &mut Reader<'_>| Ok((NodeId(r.u32()?), Incarnation(r.u128()?)));
    let charter = Charter {
        cluster: ClusterId(r.u128()?),
        name: r.name()?,
        shards: r.u32()?,
        limits: ClusterLimits::decode(r)?,
        founders: list(r, founder)?,
    };
    let (highest, leader) = (NodeId(r.u32()?), r.opt_node()?);
    let members: Vec<MemberRow> = list(r, |r| {
        let member = MemberRecord::decode(r)?;
        let (known, behind) = (r.bool("presence")?, r.u64()?);
        Ok(MemberRow { member, behind: known.then_some(behind), answers: r.bool("answers")? })
    })?;
    Ok(ClusterReport { charter, highest, leader, members })
}
