//! The overview of a cluster, and the other answers for somebody on call.

use palisade_types::findings::{FoundLock, JobResult, LockState, SessionClaim, SessionKeys, SessionPart};
use palisade_types::overview::{MemberState, Overview};
use palisade_types::{Cause, DecodeError, Epoch, LogIndex, NodeId, Reader, SessionToken, Writer};

use crate::once::{put_run, run};
use crate::parts::{put_text, text};
use crate::rows::{list, lock_row, put_lock_row, put_session_row, session_row};

pub(crate) fn put_list<T>(w: &mut Writer<'_>, items: &[T], put: impl Fn(&mut Writer<'_>, &T)) {
    w.u32(items.len() as u32);
    items.iter().for_each(|item| put(w, item));
}

/// Appends an overview, as it stands in a reply and in a message to a peer.
pub fn put_overview(w: &mut Writer<'_>, overview: &Overview) {
    w.name(&overview.name);
    w.u32(overview.node.0);
    w.opt_node(overview.leader);
    w.optional(overview.trouble.as_deref(), put_text);
    put_list(w, &overview.members, |w, member| {
        w.u32(member.node.0);
        w.name(&member.address);
        w.bool(member.votes);
        w.optional(member.trouble.as_deref(), put_text);
    });
    let it = overview.load;
    let (claims, timing) =
        ([it.held, it.waiters, it.longest_wait_ms, it.quarantined], [it.timed, it.timed_us]);
    [it.clock_ms, it.applied.0, it.sessions]
        .into_iter()
        .chain(claims)
        .chain([it.failed_jobs])
        .chain(timing)
        .for_each(|n| w.u64(n));
}

/// Reads an overview that has no list of problems, and derives that list.
///
/// # Errors
/// When the bytes do not begin with one.
pub fn overview(r: &mut Reader<'_>) -> Result<Overview, DecodeError> {
    let (name, node, leader, trouble) = (r.name()?, NodeId(r.u32()?), r.opt_node()?, r.optional(text)?);
    let member = |r: &mut Reader<'_>| {
        Ok(MemberState::new(NodeId(r.u32()?), r.name()?, r.bool("votes")?, r.optional(text)?))
    };
    let mut overview = Overview::new(name, node, leader, list(r, member)?);
    overview.trouble = trouble;
    let it = &mut overview.load;
    (it.clock_ms, it.applied, it.sessions) = (r.u64()?, LogIndex(r.u64()?), r.u64()?);
    (it.held, it.waiters, it.longest_wait_ms, it.quarantined) = (r.u64()?, r.u64()?, r.u64()?, r.u64()?);
    (it.failed_jobs, it.timed, it.timed_us) = (r.u64()?, r.u64()?, r.u64()?);
    overview.problems = palisade_types::older::health::problems_of_overview(&overview);
    Ok(overview)
}

pub(crate) fn lock_state(r: &mut Reader<'_>) -> Result<LockState, DecodeError> {
    let number = r.u8()?;
    let state = LockState::ALL.iter().find(|state| **state as u8 == number);
    state.copied().ok_or(DecodeError::Unknown { what: "state of locks", value: number.into() })
}

pub(crate) fn put_found_lock(w: &mut Writer<'_>, row: &FoundLock) {
    put_lock_row(w, &row.lock);
    w.optional(row.waited_ms, Writer::u64);
}

pub(crate) fn found_lock(r: &mut Reader<'_>) -> Result<FoundLock, DecodeError> {
    Ok(FoundLock { lock: lock_row(r)?, waited_ms: r.optional(Reader::u64)? })
}

pub(crate) fn put_job_result(w: &mut Writer<'_>, row: &JobResult) {
    put_run(w, &row.newest);
    w.optional(row.success.as_ref(), put_run);
    w.u32(row.waiting);
}

pub(crate) fn job_result(r: &mut Reader<'_>) -> Result<JobResult, DecodeError> {
    Ok(JobResult::new(run(r)?, r.optional(run)?, r.u32()?))
}

pub(crate) fn put_session_keys(w: &mut Writer<'_>, keys: &SessionKeys) {
    w.session(keys.session);
    w.optional(keys.row.as_ref(), put_session_row);
    w.opt_name(keys.owner.as_deref());
    w.optional(keys.cause, |w, cause| cause.encode(w));
    put_list(w, &keys.claims, |w, claim| {
        w.name(&claim.key);
        w.optional(claim.epoch, |w, epoch| w.u64(epoch.0));
        w.u64(claim.for_ms);
    });
    put_list(w, &keys.values, |w, key| w.name(key));
}

pub(crate) fn session_keys(r: &mut Reader<'_>) -> Result<SessionKeys, DecodeError> {
    let mut keys = SessionKeys::default();
    (keys.session, keys.row, keys.owner) = (r.session()?, r.optional(session_row)?, r.opt_name()?);
    keys.cause = r.optional(Cause::decode)?;
    keys.claims = list(r, |r| {
        Ok(SessionClaim { key: r.name()?, epoch: r.optional(Reader::u64)?.map(Epoch), for_ms: r.u64()? })
    })?;
    keys.values = list(r, |r| r.name())?;
    Ok(keys)
}

pub(crate) fn put_part(w: &mut Writer<'_>, part: &SessionPart) {
    w.session(part.session);
    w.u128(part.token.0);
    w.bool(part.is_last_trace);
}

pub(crate) fn part(r: &mut Reader<'_>) -> Result<SessionPart, DecodeError> {
    Ok(SessionPart {
        session: r.session()?,
        token: SessionToken(r.u128()?),
        is_last_trace: r.bool("is_last_trace")?,
    })
}
