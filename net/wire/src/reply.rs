//! What a server answers.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;
use palisade_types::access::AccessReport;
use palisade_types::layout::{Boxed, Custom, Field, List, Variants};
use palisade_types::{ClusterVersion, LimitsReport, NotedGrant, Refusal, Reply, RequestId, SNAPSHOT_CHUNK_MAX, SessionId, Signature, Writer, block, variants, Explain};

use crate::frame::{Frame, begin};
use crate::health::{
    has_problems, has_reports, overview, overview_with_problems, put_overview, put_overview_in,
};
use crate::history::{history_page, put_history_page};
use crate::host::{put_host, take_host};
use crate::parts::{TICKETS, Versioned, decode_body};
use crate::refusal::{put_refusal, take_refusal};
use crate::rows::{
    DATED_AUDIT_ROW, DRAINED_POOL, HEALTH_WITH_PROBLEMS, JOB_STATE, OWNED_AUDIT_ROW, PAGE, Page, has_drained,
    has_owners, has_states, has_times, put_limits, put_status, take_status,
};
use crate::signed::{BeforeSignature, put_signature};
use crate::{Group, Kind, MessageError, VERSION_ACCOUNTS, VERSION_MAX, VERSION_NOTES, VERSION_SIGNED};

/// The replies of a protocol version. Only the encoder depends on the version.
struct Replies(u16);

variants! {
    impl Replies(version) for Reply: Kind, "reply kind" {
        // Sessions.
        Kind::Opened => Opened { session, ttl_ms, gone_within_ms, short_ttl },
        Kind::Attached => Attached { session, ttl_ms },
        Kind::AttachedMany => AttachedMany { refused as List(refusal(version)) },
        Kind::Renewed => Renewed { refused as List(refusal(version)) },
        Kind::RenewedWithTokens => RenewedWithTokens { refused as List(refused_session(version)), lost },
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
        Kind::LimitsAre => Limits { read, report as Boxed(Versioned(version, put_limits, LimitsReport::decode)) },
        Kind::UsageIs => Usage { read, page },
        Kind::HistoryIs => History { read, page as Boxed(Versioned(version, put_history_page, history_page)) },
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
        Kind::DrainedPools => Pools { read, more, rows as Page(DRAINED_POOL) } if has_drained(version, rows),
        Kind::Pools => Pools { read, more, rows as PAGE },
        Kind::JobStates => JobResults { read, more, rows as Page(JOB_STATE) } if has_states(version, rows),
        Kind::JobRecords => JobRecords { read, more, rows as PAGE },
        Kind::JobResults => JobResults { read, more, rows as PAGE },
        Kind::OwnedAuditRows => Audit { read, more, rows as Page(OWNED_AUDIT_ROW) } if has_owners(version, rows),
        Kind::DatedAuditRows => Audit { read, more, rows as Page(DATED_AUDIT_ROW) } if has_times(version, rows),
        Kind::AuditRows => Audit { read, more, rows as PAGE },

        // What a node answers by itself.
        Kind::StatusIs => Status(status as Boxed(Versioned(version, put_status, take_status))),
        Kind::HostIs => Host(host as Boxed(Versioned(version, put_host, take_host))),
        Kind::HealthWithProblems => Health(health as Boxed(HEALTH_WITH_PROBLEMS)) if has_problems(version, health),
        Kind::HealthIs => Health(health),
        Kind::OverviewWithProblems => Overview(it as Boxed(Versioned(version, put_overview_in, overview_with_problems)))
            if has_reports(version, it),
        Kind::OverviewIs => Overview(it as Boxed(Custom(put_overview, overview))),
        Kind::Watching => Watching { watch, cluster, shard, revision },
        Kind::Unwatched => Unwatched { watch },
        Kind::LeaderIs => Leader { leader, term },
        Kind::Refused => Refused(why as refusal(version)),
    }
}

const CHUNK: Custom<Bytes> =
    Custom(|w, chunk| w.bytes(chunk), |r| r.bytes("chunk", SNAPSHOT_CHUNK_MAX).map(Bytes::copy_from_slice));
const BLOCK: Custom<Bytes> = Custom(
    |w, block| w.bytes(block),
    |r| r.bytes("block", block::HEADER_BYTES + block::BODY_BYTES_MAX).map(Bytes::copy_from_slice),
);

fn refusal(version: u16) -> Versioned<Refusal> {
    Versioned(version, put_refusal, take_refusal)
}

fn refused_session(version: u16) -> Versioned<(SessionId, Refusal)> {
    Versioned(
        version,
        |w, version, (session, refusal)| {
            session.put(w);
            put_refusal(w, version, refusal);
        },
        |r| Ok((r.session()?, take_refusal(r)?)),
    )
}

/// A report that a client can read whose version knows no sections in a policy. Tokens can be left out, because that
/// client's next policy keeps them. Anything else would be lost if the client edited the policy and applied it.
#[cold]
fn without_sections(report: &AccessReport) -> Result<Box<AccessReport>, Refusal> {
    let mut report = Box::new(report.clone());
    if let Some((document, _)) = &mut report.document {
        *document = Arc::new(document.without_tokens());
        if document.version() >= ClusterVersion::ACCOUNTS {
            return Err(Refusal::not_allowed(
                "this client is too old to read the access policy, which uses `except`, a placeholder in a \
                 limit, or a newer quota".hint("upgrade the client"),
            ));
        }
    }
    Ok(report)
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
    if let (Reply::Access { read, report }, ..VERSION_ACCOUNTS) = (reply, version)
        && report.document.as_ref().is_some_and(|(it, _)| it.version() >= ClusterVersion::ACCOUNTS)
    {
        let older = without_sections(report).map(|report| Reply::Access { read: *read, report });
        return encode_reply_in(version, &older.unwrap_or_else(Reply::Refused), signature, id, out);
    }
    let open = begin(out, Replies(version).tag(reply), id);
    let mut w = Writer(out);
    Replies(version).put_fields(&mut w, reply);
    if let (Reply::Granted { .. } | Reply::GrantedWithNote(_), VERSION_SIGNED..) = (reply, version) {
        put_signature(&mut w, signature);
    }
    open.finish(out);
}

/// As [`encode_reply_in`], in the newest version and without a signature.
pub fn encode_reply(reply: &Reply, id: RequestId, out: &mut Vec<u8>) {
    encode_reply_in(VERSION_MAX, reply, None, id, out);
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
    decode_body(kind, frame.body, Replies(VERSION_MAX))
}
