//! What a server answers.

use alloc::boxed::Box;
use alloc::vec::Vec;
use bytes::Bytes;
use palisade_types::access::AccessReport;
use palisade_types::actions::ActionRow;
use palisade_types::reply::ReadMark;
use palisade_types::write::FailedGuard;
use palisade_types::{
    Actor, AuditRow, BackupPlan, ClusterIdentity, ClusterVersion, DecodeError, LimitsReport, LogIndex, Note,
    NotedGrant, PoolRow, Reader, Refusal, Reply, RequestId, SNAPSHOT_CHUNK_MAX, SessionId, ShardId,
    Signature, Term, Ticket, Writer, block,
};

use crate::findings::{
    found_lock, job_result, overview, part, put_found_lock, put_part, put_session_keys, session_keys,
};
use crate::frame::{Frame, begin};
use crate::health::{has_problems, has_reports, health, overview_form, overview_with_problems, put_health};
use crate::history::{history_page, put_history_page};
use crate::host::{host, put_host};
use crate::members::{put_report, report};
use crate::once::{note_row, noted_grant, put_note_row, put_noted_grant, put_run, run};
use crate::parts::{
    claim, consistency, fence, outcome, put_claim, put_consistency, put_fence, put_outcome, put_tickets,
    tickets,
};
use crate::refusal::{put_refusal, refusal};
use crate::rows::{
    description, holder, list, lock_row, operator_row, put_description, put_holder, put_lock_row,
    put_operator_row, put_page, put_resource_row, put_session_row, put_since_2, put_status, put_value_row,
    resource_row, session_row, status, value_row,
};
use crate::search::{matches, put_matches};
use crate::service::{drained_pool, has_drained, has_states, job_form, job_state, pool_form};
use crate::signed::{put_signature, signature};
use crate::waits::{put_waits, waits};
use crate::{Group, Kind, MessageError, VERSION_MAX, VERSION_NOTES, VERSION_SIGNED};

fn kind_of(version: u16, reply: &Reply) -> Kind {
    match reply {
        Reply::Opened { .. } => Kind::Opened,
        Reply::Attached { .. } => Kind::Attached,
        Reply::Renewed { .. } => Kind::Renewed,
        Reply::SessionClosed { .. } => Kind::SessionClosed,
        Reply::Granted { .. } => Kind::Granted,
        Reply::Queued { .. } => Kind::Queued,
        Reply::Denied { .. } => Kind::Denied,
        Reply::Finished { .. } => Kind::Finished,
        Reply::Described { .. } => Kind::Described,
        Reply::Locks { .. } => Kind::Locks,
        Reply::Matches { .. } => Kind::Matches,
        Reply::Sessions { .. } => Kind::Sessions,
        Reply::Status(_) => Kind::StatusIs,
        Reply::OperatorDone { .. } => Kind::OperatorDone,
        Reply::OperatorActs { .. } => Kind::OperatorActs,
        Reply::Actions { .. } => Kind::Actions,
        Reply::PutDone { .. } => Kind::PutDone,
        Reply::Deleted { .. } => Kind::Deleted,
        Reply::Written { .. } => Kind::Written,
        Reply::GuardFailed { .. } => Kind::GuardFailed,
        Reply::Value { .. } => Kind::Value,
        Reply::Values { .. } => Kind::Values,
        Reply::ResourceClaimed { .. } => Kind::ResourceClaimed,
        Reply::Resources { .. } => Kind::Resources,
        Reply::Members { .. } => Kind::Members,
        Reply::BackupPlanned { .. } => Kind::BackupPlanned,
        Reply::SnapshotChunk { .. } => Kind::SnapshotChunk,
        Reply::Blocks { .. } => Kind::Blocks,
        Reply::Watching { .. } => Kind::Watching,
        Reply::Unwatched { .. } => Kind::Unwatched,
        Reply::GrantedWithNote(_) => Kind::GrantedWithNote,
        Reply::SlotOver { .. } => Kind::SlotOver,
        Reply::Note { .. } => Kind::Note,
        Reply::Notes { .. } => Kind::Notes,
        Reply::Runs { .. } => Kind::Runs,
        Reply::Health(health) if has_problems(version, health) => Kind::HealthWithProblems,
        Reply::Health(_) => Kind::HealthIs,
        Reply::Host(_) => Kind::HostIs,
        Reply::AttachedMany { .. } => Kind::AttachedMany,
        Reply::RenewedWithTokens { .. } => Kind::RenewedWithTokens,
        Reply::Awaiting { .. } => Kind::Awaiting,
        Reply::Limits { .. } => Kind::LimitsAre,
        Reply::Access { .. } => Kind::AccessIs,
        Reply::Actors { .. } => Kind::Actors,
        Reply::History { .. } => Kind::HistoryIs,
        Reply::Audit { rows, .. } if has_owners(version, rows) => Kind::OwnedAuditRows,
        Reply::Audit { rows, .. } if has_times(version, rows) => Kind::DatedAuditRows,
        Reply::Audit { .. } => Kind::AuditRows,
        Reply::Pools { rows, .. } if has_drained(version, rows) => Kind::DrainedPools,
        Reply::Pools { .. } => Kind::Pools,
        Reply::Overview(overview) if has_reports(version, overview) => Kind::OverviewWithProblems,
        Reply::Overview(_) => Kind::OverviewIs,
        Reply::FoundLocks { .. } => Kind::FoundLocks,
        Reply::JobResults { rows, .. } if has_states(version, rows) => Kind::JobStates,
        Reply::JobResults { .. } => Kind::JobResults,
        Reply::Waits { .. } => Kind::Waits,
        Reply::WaitExplained => Kind::WaitExplained,
        Reply::SessionKeys { .. } => Kind::SessionKeys,
        Reply::Part { .. } => Kind::PartIs,
        Reply::Leader { .. } => Kind::LeaderIs,
        Reply::Refused(_) => Kind::Refused,
    }
}

fn has_times(version: u16, rows: &[AuditRow]) -> bool {
    version >= Kind::DatedAuditRows.min_version() && rows.iter().any(|row| row.time.is_some())
}

fn has_owners(version: u16, rows: &[AuditRow]) -> bool {
    version >= Kind::OwnedAuditRows.min_version() && rows.iter().any(|row| row.owner.is_some())
}

fn put_owned_row(w: &mut Writer<'_>, row: &AuditRow) {
    put_dated_row(w, row);
    w.opt_name(row.owner.as_deref());
}

fn owned_row(r: &mut Reader<'_>) -> Result<AuditRow, DecodeError> {
    let mut row = dated_row(r)?;
    row.owner = r.opt_name()?;
    Ok(row)
}

/// A page of the audit, with as much of each row as the version knows.
fn put_audit(w: &mut Writer<'_>, version: u16, read: ReadMark, rows: &[AuditRow], more: bool) {
    match rows {
        _ if has_owners(version, rows) => put_rows(w, read, rows, more, put_owned_row),
        _ if has_times(version, rows) => put_rows(w, read, rows, more, put_dated_row),
        _ => put_rows(w, read, rows, more, |w, row| row.encode(w)),
    }
}

fn put_dated_row(w: &mut Writer<'_>, row: &AuditRow) {
    row.encode(w);
    w.optional(row.time, Writer::u64);
}

fn dated_row(r: &mut Reader<'_>) -> Result<AuditRow, DecodeError> {
    let mut row = AuditRow::decode(r)?;
    row.time = r.optional(Reader::u64)?;
    Ok(row)
}

/// Appends a reply as one frame that answers request `id`, for a connection of a version: what the version does not know
/// is left out. A grant has the signature behind it, if one is given. A page of a listing that does not fit a frame ends
/// early and says that there are more rows.
pub fn encode_reply_in(
    version: u16,
    reply: &Reply,
    signature: Option<&Signature>,
    id: RequestId,
    out: &mut Vec<u8>,
) {
    if let (Reply::GrantedWithNote(grant), ..VERSION_NOTES) = (reply, version) {
        let NotedGrant { session, ticket, fence, .. } = NotedGrant::clone(grant);
        return encode_reply_in(version, &Reply::Granted { session, ticket, fence }, signature, id, out);
    }
    let open = begin(out, kind_of(version, reply), id);
    let mut w = Writer(out);
    encode_body(version, reply, &mut w);
    if let (Reply::Granted { .. } | Reply::GrantedWithNote(_), VERSION_SIGNED..) = (reply, version) {
        put_signature(&mut w, signature);
    }
    open.finish(out);
}

/// As [`encode_reply_in`], in the newest version and without a signature.
pub fn encode_reply(reply: &Reply, id: RequestId, out: &mut Vec<u8>) {
    encode_reply_in(VERSION_MAX, reply, None, id, out);
}

fn encode_body(version: u16, reply: &Reply, w: &mut Writer<'_>) {
    match reply {
        Reply::Opened { session, ttl_ms, gone_within_ms, short_ttl } => {
            w.session(*session);
            w.u32(*ttl_ms);
            w.u64(*gone_within_ms);
            w.bool(*short_ttl);
        }
        Reply::Attached { session, ttl_ms } => {
            w.session(*session);
            w.u32(*ttl_ms);
        }
        Reply::Renewed { refused } | Reply::AttachedMany { refused } => {
            w.u32(refused.len() as u32);
            refused.iter().for_each(|refusal| put_refusal(w, version, refusal));
        }
        Reply::RenewedWithTokens { refused, lost } => put_renewed(w, version, refused, lost),
        Reply::Awaiting { ask_again } => put_tickets(w, ask_again),
        Reply::SessionClosed { session } => w.session(*session),
        Reply::Granted { session, ticket, fence } => {
            put_claim(w, *session, *ticket);
            put_fence(w, fence);
        }
        Reply::Queued { session, ticket, place: number, holder }
        | Reply::Denied { session, ticket, waiting: number, holder } => {
            put_claim(w, *session, *ticket);
            w.u32(*number);
            put_holder(w, holder);
        }
        Reply::Finished { session, ticket, outcome } => {
            put_claim(w, *session, *ticket);
            put_outcome(w, *outcome);
        }
        Reply::Status(status) => put_status_in(w, version, status),
        Reply::Health(health) => put_health(w, version, health),
        Reply::Host(host) => put_host(w, version, host),
        Reply::OperatorDone { action } => w.u64(action.0),
        Reply::PutDone { session, ticket, revision } | Reply::Written { session, ticket, revision } => {
            put_claim(w, *session, *ticket);
            w.u64(revision.0);
        }
        Reply::GuardFailed { session, ticket, failed } => put_failed_guard(w, *session, *ticket, *failed),
        Reply::Deleted { session, ticket, existed } => {
            put_claim(w, *session, *ticket);
            w.bool(*existed);
        }
        Reply::ResourceClaimed { revision, keys, other } => {
            w.u64(revision.0);
            w.u32(*keys);
            w.opt_name(other.as_deref());
        }
        Reply::Watching { watch, cluster, shard, revision } => {
            w.u64(*watch);
            w.u64(cluster.0);
            w.u32(shard.0);
            w.u64(revision.0);
        }
        Reply::Unwatched { watch } => w.u64(*watch),
        Reply::Leader { term, leader } => {
            w.opt_node(*leader);
            w.u64(term.0);
        }
        Reply::Refused(refusal) => put_refusal(w, version, refusal),
        Reply::GrantedWithNote(grant) => put_noted_grant(w, grant),
        Reply::SlotOver { session, ticket, run } => {
            put_claim(w, *session, *ticket);
            put_run(w, run);
        }
        Reply::Described { read, description } => put_description(after_read(w, *read), description),
        Reply::Value { read, row } => after_read(w, *read).optional(row.as_deref(), put_value_row),
        Reply::Note { read, note } => after_read(w, *read).optional(note.as_ref(), |w, note| note.encode(w)),
        Reply::Members { read, report } => put_report(after_read(w, *read), report),
        Reply::BackupPlanned { read, plan } => plan.encode(after_read(w, *read)),
        Reply::SnapshotChunk { read, chunk } => after_read(w, *read).bytes(chunk),
        Reply::Blocks { read, blocks } => put_blocks(after_read(w, *read), blocks),
        Reply::Locks { read, rows, more } => put_rows(w, *read, rows, *more, put_lock_row),
        Reply::Matches { read, matches } => put_matches(after_read(w, *read), matches),
        Reply::Sessions { read, rows, more } => put_rows(w, *read, rows, *more, put_session_row),
        Reply::OperatorActs { read, rows, more } => put_rows(w, *read, rows, *more, put_operator_row),
        Reply::Actions { read, rows, more } => put_rows(w, *read, rows, *more, |w, row| row.encode(w)),
        Reply::Values { read, rows, more } => put_rows(w, *read, rows, *more, put_value_row),
        Reply::Resources { read, rows, more } => put_rows(w, *read, rows, *more, put_resource_row),
        Reply::Notes { read, rows, more } => put_rows(w, *read, rows, *more, put_note_row),
        Reply::Runs { read, rows, more } => put_rows(w, *read, rows, *more, put_run),
        Reply::Pools { read, rows, more } => put_rows(w, *read, rows, *more, pool_form(version, rows)),
        Reply::FoundLocks { read, rows, more } => put_rows(w, *read, rows, *more, put_found_lock),
        Reply::JobResults { read, rows, more } => put_rows(w, *read, rows, *more, job_form(version, rows)),
        Reply::Waits { read, rows, next, is_partial } => {
            put_waits(after_read(w, *read), rows, *next, *is_partial)
        }
        Reply::WaitExplained => {}
        Reply::SessionKeys { read, keys } => put_session_keys(after_read(w, *read), keys),
        Reply::Part { read, part } => after_read(w, *read).optional(part.as_deref(), put_part),
        Reply::Overview(overview) => overview_form(version, overview)(w, overview),
        Reply::Audit { read, rows, more } => put_audit(w, version, *read, rows, *more),
        Reply::History { read, page } => put_history_page(after_read(w, *read), version, page),
        Reply::Limits { read, report } => put_limits(after_read(w, *read), version, report),
        Reply::Access { read, report } => report.encode(after_read(w, *read)),
        Reply::Actors { read, rows } => put_actors(after_read(w, *read), rows),
    }
}

fn put_status_in(w: &mut Writer<'_>, version: u16, status: &palisade_types::reply::NodeStatus) {
    put_status(w, status);
    if version >= VERSION_SIGNED {
        put_since_2(w, status);
    }
}

fn put_failed_guard(w: &mut Writer<'_>, session: SessionId, ticket: Ticket, failed: FailedGuard) {
    put_claim(w, session, ticket);
    w.u8(failed.guard);
    w.u64(failed.modified.0);
}

/// A client refuses a report with a limit that it does not know.
fn put_limits(w: &mut Writer<'_>, version: u16, report: &LimitsReport) {
    let known =
        if version < Kind::Write.min_version() { ClusterVersion::LIMITS } else { ClusterVersion::NEWEST };
    report.clone().in_version(known).encode(w);
}

fn put_blocks(w: &mut Writer<'_>, blocks: &[impl AsRef<[u8]>]) {
    w.u32(blocks.len() as u32);
    blocks.iter().for_each(|block| w.bytes(block.as_ref()));
}

fn put_actors(w: &mut Writer<'_>, rows: &[(SessionId, Actor)]) {
    w.u32(rows.len() as u32);
    for (session, actor) in rows {
        w.session(*session);
        actor.encode(w);
    }
}

fn put_renewed(
    w: &mut Writer<'_>,
    version: u16,
    refused: &[(SessionId, Refusal)],
    lost: &[(SessionId, Ticket)],
) {
    w.u32(refused.len() as u32);
    for (session, refusal) in refused {
        w.session(*session);
        put_refusal(w, version, refusal);
    }
    w.u32(lost.len() as u32);
    lost.iter().for_each(|&(session, ticket)| put_claim(w, session, ticket));
}

/// Appends what every answer to a read begins with.
fn after_read<'w, 'b>(w: &'w mut Writer<'b>, read: ReadMark) -> &'w mut Writer<'b> {
    put_consistency(w, read.consistency);
    w.u64(read.revision.0);
    w
}

/// The whole body of a page.
fn put_rows<T>(
    w: &mut Writer<'_>,
    read: ReadMark,
    rows: &[T],
    more: bool,
    put: impl Fn(&mut Writer<'_>, &T),
) {
    let body = w.0.len();
    put_page(after_read(w, read).0, body, rows, more, put);
}

fn read(r: &mut Reader<'_>) -> Result<ReadMark, DecodeError> {
    Ok(ReadMark { consistency: consistency(r)?, revision: LogIndex(r.u64()?) })
}

fn chunk(r: &mut Reader<'_>) -> Result<Bytes, DecodeError> {
    Ok(Bytes::copy_from_slice(r.bytes("chunk", SNAPSHOT_CHUNK_MAX)?))
}

fn block(r: &mut Reader<'_>) -> Result<Bytes, DecodeError> {
    Ok(Bytes::copy_from_slice(r.bytes("block", block::HEADER_BYTES + block::BODY_BYTES_MAX)?))
}

/// Reads a reply; the request it answers is the frame's id.
///
/// # Errors
/// When the frame is no reply, or malformed: the connection is to be closed.
pub fn decode_reply(frame: &Frame<'_>) -> Result<Reply, MessageError> {
    let kind = frame.kind;
    if kind.group() != Group::Reply {
        return Err(MessageError::Unexpected { found: kind });
    }
    decode_body(kind, frame.body).map_err(|error| MessageError::Body { kind, error })
}

fn decode_body(kind: Kind, body: &[u8]) -> Result<Reply, DecodeError> {
    let mut r = Reader::new(body);
    let reply = match kind {
        Kind::Opened => Reply::Opened {
            session: r.session()?,
            ttl_ms: r.u32()?,
            gone_within_ms: r.u64()?,
            short_ttl: r.bool("short_ttl")?,
        },
        Kind::Attached => Reply::Attached { session: r.session()?, ttl_ms: r.u32()? },
        Kind::Renewed => Reply::Renewed { refused: list(&mut r, refusal)? },
        Kind::SessionClosed => Reply::SessionClosed { session: r.session()? },
        Kind::Granted => {
            let (session, ticket) = claim(&mut r)?;
            let fence = fence(&mut r)?;
            // Whoever wants it asks for it by itself.
            signature(&mut r)?;
            Reply::Granted { session, ticket, fence }
        }
        Kind::Queued => {
            let (session, ticket) = claim(&mut r)?;
            Reply::Queued { session, ticket, place: r.u32()?, holder: Box::new(holder(&mut r)?) }
        }
        Kind::Denied => {
            let (session, ticket) = claim(&mut r)?;
            Reply::Denied { session, ticket, waiting: r.u32()?, holder: Box::new(holder(&mut r)?) }
        }
        Kind::Finished => {
            let (session, ticket) = claim(&mut r)?;
            Reply::Finished { session, ticket, outcome: outcome(&mut r)? }
        }
        Kind::Described => {
            Reply::Described { read: read(&mut r)?, description: Box::new(description(&mut r)?) }
        }
        Kind::OperatorDone => Reply::OperatorDone { action: LogIndex(r.u64()?) },
        Kind::PutDone | Kind::Deleted | Kind::Written | Kind::GuardFailed => decode_change(kind, &mut r)?,
        Kind::Value => Reply::Value { read: read(&mut r)?, row: r.optional(value_row)?.map(Box::new) },
        Kind::Matches => Reply::Matches { read: read(&mut r)?, matches: Box::new(matches(&mut r)?) },
        Kind::HealthIs | Kind::HealthWithProblems => Reply::Health(Box::new(health(kind, &mut r)?)),
        Kind::OverviewWithProblems => Reply::Overview(Box::new(overview_with_problems(&mut r)?)),
        Kind::OverviewIs => Reply::Overview(Box::new(overview(&mut r)?)),
        Kind::SessionKeys => {
            Reply::SessionKeys { read: read(&mut r)?, keys: Box::new(session_keys(&mut r)?) }
        }
        Kind::Waits => waits(read(&mut r)?, &mut r)?,
        Kind::WaitExplained => Reply::WaitExplained,
        Kind::PartIs => Reply::Part { read: read(&mut r)?, part: r.optional(part)?.map(Box::new) },
        Kind::HostIs => Reply::Host(Box::new(host(&mut r)?)),
        Kind::StatusIs => Reply::Status(Box::new(status(&mut r)?)),
        Kind::ResourceClaimed => {
            Reply::ResourceClaimed { revision: LogIndex(r.u64()?), keys: r.u32()?, other: r.opt_name()? }
        }
        Kind::Members => Reply::Members { read: read(&mut r)?, report: Box::new(report(&mut r)?) },
        Kind::BackupPlanned => {
            Reply::BackupPlanned { read: read(&mut r)?, plan: Box::new(BackupPlan::decode(&mut r)?) }
        }
        Kind::SnapshotChunk => Reply::SnapshotChunk { read: read(&mut r)?, chunk: chunk(&mut r)? },
        Kind::Blocks => Reply::Blocks { read: read(&mut r)?, blocks: list(&mut r, block)? },
        Kind::Watching => Reply::Watching {
            watch: r.u64()?,
            cluster: ClusterIdentity(r.u64()?),
            shard: ShardId(r.u32()?),
            revision: LogIndex(r.u64()?),
        },
        Kind::Unwatched => Reply::Unwatched { watch: r.u64()? },
        Kind::LeaderIs => Reply::Leader { leader: r.opt_node()?, term: Term(r.u64()?) },
        Kind::Refused => Reply::Refused(refusal(&mut r)?),
        Kind::GrantedWithNote => Reply::GrantedWithNote(noted_grant(&mut r)?),
        Kind::SlotOver => {
            let (session, ticket) = claim(&mut r)?;
            Reply::SlotOver { session, ticket, run: Box::new(run(&mut r)?) }
        }
        Kind::Note => Reply::Note { read: read(&mut r)?, note: r.optional(Note::decode)? },
        Kind::AttachedMany => Reply::AttachedMany { refused: list(&mut r, refusal)? },
        Kind::RenewedWithTokens => Reply::RenewedWithTokens {
            refused: list(&mut r, |r| Ok((r.session()?, refusal(r)?)))?,
            lost: list(&mut r, claim)?,
        },
        Kind::Awaiting => Reply::Awaiting { ask_again: tickets(&mut r)? },
        Kind::LimitsAre => {
            Reply::Limits { read: read(&mut r)?, report: Box::new(LimitsReport::decode(&mut r)?) }
        }
        Kind::AccessIs => {
            Reply::Access { read: read(&mut r)?, report: Box::new(AccessReport::decode(&mut r)?) }
        }
        Kind::HistoryIs => Reply::History { read: read(&mut r)?, page: Box::new(history_page(&mut r)?) },
        Kind::Actors => Reply::Actors {
            read: read(&mut r)?,
            rows: list(&mut r, |r| Ok((r.session()?, Actor::decode(r)?)))?,
        },
        _ => decode_page(kind, &mut r)?,
    };
    r.finish()?;
    Ok(reply)
}

/// The answers to changes of keys.
fn decode_change(kind: Kind, r: &mut Reader<'_>) -> Result<Reply, DecodeError> {
    let (session, ticket) = claim(r)?;
    Ok(match kind {
        Kind::PutDone => Reply::PutDone { session, ticket, revision: LogIndex(r.u64()?) },
        Kind::Deleted => Reply::Deleted { session, ticket, existed: r.bool("existed")? },
        Kind::Written => Reply::Written { session, ticket, revision: LogIndex(r.u64()?) },
        _ => Reply::GuardFailed {
            session,
            ticket,
            failed: FailedGuard { guard: r.u8()?, modified: LogIndex(r.u64()?) },
        },
    })
}

fn decode_page(kind: Kind, r: &mut Reader<'_>) -> Result<Reply, DecodeError> {
    let (read, more) = (read(r)?, r.bool("more")?);
    Ok(match kind {
        Kind::Locks => Reply::Locks { read, more, rows: list(r, lock_row)? },
        Kind::Sessions => Reply::Sessions { read, more, rows: list(r, session_row)? },
        Kind::OperatorActs => Reply::OperatorActs { read, more, rows: list(r, operator_row)? },
        Kind::Actions => Reply::Actions { read, more, rows: list(r, ActionRow::decode)? },
        Kind::Values => Reply::Values { read, more, rows: list(r, value_row)? },
        Kind::Resources => Reply::Resources { read, more, rows: list(r, resource_row)? },
        Kind::Notes => Reply::Notes { read, more, rows: list(r, note_row)? },
        Kind::Runs => Reply::Runs { read, more, rows: list(r, run)? },
        Kind::Pools => Reply::Pools { read, more, rows: list(r, PoolRow::decode)? },
        Kind::DrainedPools => Reply::Pools { read, more, rows: list(r, drained_pool)? },
        Kind::JobStates => Reply::JobResults { read, more, rows: list(r, job_state)? },
        Kind::FoundLocks => Reply::FoundLocks { read, more, rows: list(r, found_lock)? },
        Kind::JobResults => Reply::JobResults { read, more, rows: list(r, job_result)? },
        Kind::OwnedAuditRows => Reply::Audit { read, more, rows: list(r, owned_row)? },
        Kind::DatedAuditRows => Reply::Audit { read, more, rows: list(r, dated_row)? },
        Kind::AuditRows => Reply::Audit { read, more, rows: list(r, AuditRow::decode)? },
        _ => return Err(DecodeError::Unknown { what: "reply kind", value: kind.number().into() }),
    })
}
