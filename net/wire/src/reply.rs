//! What a server answers.

use alloc::vec::Vec;
use bytes::Bytes;
use palisade_types::layout::{Boxed, Custom, Field, Implied, List, Present, Variants};
use palisade_types::{
    LimitsReport, Refusal, Reply, RequestId, SNAPSHOT_CHUNK_MAX, SessionId, Signature, Writer, block,
    variants,
};

use crate::frame::{Frame, begin};
use crate::health::{
    has_reports, overview, overview_with_problems, put_overview, put_overview_with_problems,
};
use crate::history::{history_page, put_history_page};
use crate::host::{put_host, take_host};
use crate::parts::{TICKETS, decode_body};
use crate::refusal::{put_refusal, take_refusal};
use crate::rows::{
    DATED_AUDIT_ROW, DRAINED_POOL, HEALTH_WITH_PROBLEMS, JOB_STATE, OWNED_AUDIT_ROW, PAGE, Page, SHARED_POOL,
    STATUS, has_drained, has_owners, has_states, has_times,
};
use crate::signed::{BeforeSignature, put_signature};
use crate::{Group, Kind, MessageError};

struct Replies;

variants! {
    impl Replies for Reply: Kind, "reply kind" {
        // Sessions.
        Kind::Opened => Opened { session, ttl_ms, gone_within_ms, short_ttl },
        Kind::Attached => Attached { session, ttl_ms },
        Kind::Renewed => Renewed { refused as List(REFUSAL) },
        Kind::RenewedWithTokens => RenewedWithTokens { refused as List(REFUSED_SESSION), lost },
        Kind::SessionClosed => SessionClosed { session },

        // Claims.
        Kind::Granted => Granted { session, ticket, fence as BeforeSignature },
        Kind::GrantedWithNote => GrantedWithNote(grant as BeforeSignature),
        Kind::Queued => Queued { session, ticket, place, holder },
        Kind::Denied => Denied { session, ticket, waiting, holder },
        Kind::Finished => Finished { session, ticket, outcome },
        Kind::SlotOver => SlotOver { session, ticket, run },
        Kind::Awaiting => Awaiting { ask_again as TICKETS },
        Kind::WaitExplained => WaitExplained,
        Kind::ShareIs => Share { session, ticket, share },
        Kind::ResourceClaimed => ResourceClaimed { revision, keys, other },

        // Other changes.
        Kind::PutDone => PutDone { session, ticket, revision },
        Kind::Deleted => Deleted { session, ticket, existed },
        Kind::Written => Written { session, ticket, revision },
        Kind::GuardFailed => GuardFailed { session, ticket, failed },
        Kind::OperatorDone => OperatorDone { action },

        // Reads.
        Kind::Described => Described { read, description },
        Kind::Value => Value { read, row },
        Kind::Note => Note { read, note },
        Kind::Matches => Matches { read, matches },
        Kind::Waits => Waits { read, is_partial, next, rows },
        Kind::SessionKeys => SessionKeys { read, keys },
        Kind::PartIs => Part { read, part },
        Kind::Actors => Actors { read, rows },
        Kind::Members => Members { read, report },
        Kind::AccessIs => Access { read, report },
        Kind::LimitsAre => Limits { read, report as Boxed(Custom(|w, report| report.encode(w), LimitsReport::decode)) },
        Kind::UsageWithPeers => Usage { read, page, peers as Present } if peers.is_some(),
        Kind::UsageIs => Usage { read, page, peers as Implied(None) },
        Kind::HistoryIs => History { read, page as Boxed(Custom(put_history_page, history_page)) },
        Kind::BackupPlanned => BackupPlanned { read, plan },
        Kind::SnapshotChunk => SnapshotChunk { read, chunk as CHUNK },
        Kind::Blocks => Blocks { read, blocks as List(BLOCK) },

        // Pages.
        Kind::Locks => Locks { read, more, rows as PAGE },
        Kind::FoundLocks => FoundLocks { read, more, rows as PAGE },
        Kind::Sessions => Sessions { read, more, rows as PAGE },
        Kind::Values => Values { read, more, rows as PAGE },
        Kind::Resources => Resources { read, more, rows as PAGE },
        Kind::Notes => Notes { read, more, rows as PAGE },
        Kind::Runs => Runs { read, more, rows as PAGE },
        Kind::OperatorActs => OperatorActs { read, more, rows as PAGE },
        Kind::Actions => Actions { read, more, rows as PAGE },
        Kind::PoolMembers => PoolMembers { read, more, rows as PAGE },
        Kind::SharedPools => Pools { read, more, rows as Page(SHARED_POOL) } if rows.iter().any(|row| row.members > 0),
        Kind::DrainedPools => Pools { read, more, rows as Page(DRAINED_POOL) } if has_drained(rows),
        Kind::Pools => Pools { read, more, rows as PAGE },
        Kind::Reservations => Reservations { read, more, rows as PAGE },
        Kind::JobStates => JobResults { read, more, rows as Page(JOB_STATE) } if has_states(rows),
        Kind::JobRecords => JobRecords { read, more, rows as PAGE },
        Kind::JobResults => JobResults { read, more, rows as PAGE },
        Kind::OwnedAuditRows => Audit { read, more, rows as Page(OWNED_AUDIT_ROW) } if has_owners(rows),
        Kind::DatedAuditRows => Audit { read, more, rows as Page(DATED_AUDIT_ROW) } if has_times(rows),
        Kind::AuditRows => Audit { read, more, rows as PAGE },

        // What a node answers by itself.
        Kind::StatusIs => Status(status as Boxed(STATUS)),
        Kind::HostIs => Host(host as Boxed(Custom(put_host, take_host))),
        Kind::HealthWithProblems => Health(health as Boxed(HEALTH_WITH_PROBLEMS)) if !health.problems.is_empty(),
        Kind::HealthIs => Health(health),
        Kind::OverviewWithProblems => Overview(it as Boxed(Custom(put_overview_with_problems, overview_with_problems)))
            if has_reports(it),
        Kind::OverviewIs => Overview(it as Boxed(Custom(put_overview, overview))),
        Kind::Watching => Watching { watch, cluster, shard, revision },
        Kind::Unwatched => Unwatched { watch },
        Kind::LeaderIs => Leader { leader, term },
        Kind::Refused => Refused(why as REFUSAL),
    }
}

const CHUNK: Custom<Bytes> =
    Custom(|w, chunk| w.bytes(chunk), |r| r.bytes("chunk", SNAPSHOT_CHUNK_MAX).map(Bytes::copy_from_slice));
const BLOCK: Custom<Bytes> = Custom(
    |w, block| w.bytes(block),
    |r| r.bytes("block", block::HEADER_BYTES + block::BODY_BYTES_MAX).map(Bytes::copy_from_slice),
);

const REFUSAL: Custom<Refusal> = Custom(put_refusal, take_refusal);
const REFUSED_SESSION: Custom<(SessionId, Refusal)> = Custom(
    |w, (session, refusal)| {
        session.put(w);
        put_refusal(w, refusal);
    },
    |r| Ok((r.session()?, take_refusal(r)?)),
);

/// Appends a reply as one frame that answers request `id`. A grant has the signature behind it, if one is given. A page of a
/// listing that does not fit a frame ends early and says that there are more rows.
pub fn encode_signed_reply(reply: &Reply, signature: Option<&Signature>, id: RequestId, out: &mut Vec<u8>) {
    let open = begin(out, Replies.tag(reply), id);
    let mut w = Writer(out);
    Replies.put_fields(&mut w, reply);
    if let Reply::Granted { .. } | Reply::GrantedWithNote(_) = reply {
        put_signature(&mut w, signature);
    }
    open.finish(out);
}

/// As [`encode_signed_reply`], without a signature.
pub fn encode_reply(reply: &Reply, id: RequestId, out: &mut Vec<u8>) {
    encode_signed_reply(reply, None, id, out);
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
    decode_body(kind, frame.body, Replies)
}
