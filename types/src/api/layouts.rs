//! The layouts of the records inside requests and replies, as `net/PROTOCOL.md` specifies them. Where a later protocol
//! version added fields, the row has the first form, and `palisade-wire` appends the rest.

use alloc::vec::Vec;

use crate::access::Document;
use crate::api::caller::Caller;
use crate::api::findings::{FoundLock, JobResult, LockState, SessionClaim, SessionKeys, SessionPart};
use crate::api::reply::{
    Class, ClusterReport, Consistency, Description, HolderInfo, LinkStatus, LockRow, MemberRow, Mode,
    NodeStatus, OnDeath, Outcome, ReadMark, ResourceRow, SessionRow, Standing, Transition, ValueRow,
    WaiterInfo,
};
use crate::api::search::{Claimant, Match, Matches, Search};
use crate::api::write::{FailedGuard, Write, WriteRef};
use crate::base::codec::{DecodeError, Reader, Writer};
use crate::base::ids::{Epoch, LogIndex};
use crate::base::layout::{Custom, Field, Implied, Usual};
use crate::capacity::cluster_limit::{LimitChanges, LimitsReport};
use crate::capacity::limits::ClusterLimits;
use crate::changes::audit::AuditRow;
use crate::changes::history::{HistoryPosition, HistoryQuery, HistoryStatus, HistoryStop, Outage, Tenure};
use crate::changes::watch::Cursor;
use crate::cluster::health::{Health, Reason, Trouble};
use crate::cluster::members::Charter;
use crate::cluster::operator::{ActRef, OperatorAct, OperatorRow};
use crate::cluster::overview::{Load, MemberState, Overview};
use crate::cluster::problem::{Problem, Severity, Subject};
use crate::cluster::service::OutOfService;
use crate::cluster::version::ClusterVersion;
use crate::layout;
use crate::locks::fence::Fence;
use crate::locks::note::{NoteRow, NotedGrant};
use crate::locks::once::{RunState, SlotRun};
use crate::locks::pool::PoolSize;
use crate::locks::waits::{ClaimState, Held, HeldGrants, WaitRow};
use crate::log::snapshot::SnapshotId;

// Locks, sessions and values.
layout! {
    enum Class: u8, "class" { 1 => Fenced, 2 => Advisory, 3 => Election, }
    enum Mode: u8, "mode" { 1 => Exclusive, 2 => Shared, }
    enum OnDeath: u8, "on_death" { 1 => Release, 2 => Quarantine, }
    enum Standing: u8, "standing" { 1 => Live, 2 => Ending, 3 => Quarantined, }
    enum Outcome: u8, "outcome" {
        0 => Unknown,
        1 => Released,
        2 => Cancelled,
        3 => TimedOut,
        4 => Denied,
        5 => Refused,
        6 => Forced,
        7 => Downgraded,
        8 => Done,
    }

    struct ReadMark { consistency, revision }
    struct HolderInfo { session, epoch, mode, held_ms, standing, owner, incarnation }
    struct WaiterInfo { session, mode, waited_ms, owner }
    struct Transition { revision, session, epoch, ago_ms, kind }
    struct Description {
        key, class as CLASS_OR_ZERO, resource, epoch, holding, holders, value, waiting, waiters, transitions,
    }
    struct LockRow { key, class, epoch, waiting, holding, holder }
    struct FoundLock { lock, waited_ms }
    struct ResourceRow { resource, count, keys }
    struct SessionRow { session, ttl_ms, held, waiting, values, quarantined, owner, incarnation }
    struct SessionKeys { session, row, owner, cause, claims, values }
    struct SessionClaim { key, epoch, for_ms }
    struct SessionPart { session, token, is_last_trace }
    struct ValueRow { key, session, created, modified, ending, owner, value }
    struct FailedGuard { guard, modified }

    struct WaitRow { key, session, group, owner, for_ms, state }
    enum ClaimState: bool, "holds" { false => Waits { holding }, true => Holds(held), }
    struct Held { epoch, mode, standing, place }
}

// Notes, jobs, searches and the history.
layout! {
    // The note comes first, so that the rest is the body of a plain grant.
    struct NotedGrant { note, session, ticket, fence }
    struct NoteRow { key, note }
    struct SlotRun { key, slot, state, tries, epoch, owner, ago_ms }
    struct OutOfService { by, reason, ago_ms }

    struct Search { values, text, prefix, after, rows }
    struct Matches { rows, next, crowded }
    enum Match: bool, "is_value" { false => Lock(lock, claimant), true => Value(value), }
    struct Claimant { session, owner, is_waiting }

    struct HistoryQuery { key, since_ms, until_ms, below, rows }
    struct HistoryPosition { revision, epoch }
    struct HistoryStatus { bytes, reach_s, notable_reach_s, is_copying as Usual("copying"), stopped }
    struct Outage { from_ms, until_ms }
}

// Nodes and the cluster.
layout! {
    struct NodeStatus {
        node, term, leader, last, durable, commit, applied, sessions, keys, log_bytes, boot, role,
        cluster as Implied(None), snapshot as Implied(LogIndex(0)),
        version as Implied(ClusterVersion(0)), supports as Implied(ClusterVersion(0)),
    }
    struct LinkStatus { node, has_tls as Usual("TLS"), down }
    struct OperatorRow { revision, ago_ms, by, reason, act }

    struct ClusterReport { charter, highest, leader, members }
    struct Charter { cluster, name, shards, limits, founders }
    struct MemberRow { member, behind as PADDED_OPTION, answers }

    struct Overview { name, node, leader, trouble, members, load, problems as Implied(Vec::new()) }
    struct MemberState { node, address, votes, trouble, reaches as Implied(None) }
    struct Load {
        clock_ms, applied, sessions, held, waiters, longest_wait_ms, quarantined, failed_jobs, timed, timed_us,
    }

    struct Health { node, cluster, warning, problems as Implied(Vec::new()) }
    struct Trouble { reason | unknown_reason as REASON, text }
    struct Problem {
        reason | unknown_reason as REASON, severity, subject, seen_by, for_ms, awaited, text,
    }
}

layout! {
    handwritten ActRef<'a>, AuditRow, Caller, Cursor, Document, HeldGrants, LimitChanges, LimitsReport, SnapshotId, Tenure;
}

const CLASS_OR_ZERO: Custom<Option<Class>> = Custom(
    |w, class| match class {
        Some(class) => class.put(w),
        None => w.u8(0),
    },
    |r| match r.rest() {
        [0, ..] => r.u8().map(|_| None),
        _ => Class::take(r, "class").map(Some),
    },
);

/// A reason that a later release has added is read as `degraded`, and keeps its number.
const REASON: Custom<(Reason, Option<u8>)> = Custom(
    |w, (reason, unknown)| w.u8(unknown.unwrap_or(*reason as u8)),
    |r| {
        let number = r.u8()?;
        let known = Reason::ALL.iter().find(|it| **it as u8 == number);
        Ok(known.map_or((Reason::Degraded, Some(number)), |reason| (*reason, None)))
    },
);

/// The number follows the presence byte even if there is no value.
const PADDED_OPTION: Custom<Option<u64>> = Custom(
    |w, number| (number.is_some(), number.unwrap_or(0)).put(w),
    |r| Ok(r.bool("presence")?.then_some(r.u64()?)),
);

/// Each line has a type that maps its values to numbers itself, its name in errors, and the two conversions.
macro_rules! numbered {
    ($($type:ty: $number:ty, $what:literal, $to_number:expr, $from_number:expr;)*) => {$(
        impl Field<'_> for $type {
            #[inline]
            fn put(&self, w: &mut Writer<'_>) {
                let to_number: fn(Self) -> $number = $to_number;
                to_number(*self).put(w);
            }

            #[inline]
            fn take(r: &mut Reader<'_>, _: &'static str) -> Result<Self, DecodeError> {
                let from_number: fn($number) -> Option<Self> = $from_number;
                let number = <$number>::take(r, $what)?;
                from_number(number).ok_or(DecodeError::Unknown { what: $what, value: number.into() })
            }
        }
    )*};
}

numbered! {
    Consistency: u8, "consistency", Self::number, Self::of_number;
    RunState: u16, "state of a run", Self::number, Self::of_number;
    PoolSize: u16, "size of a pool", Self::get, Self::new;
    HistoryStop: u8, "history stop", |it| it as u8, Self::numbered;
    LockState: u8, "state of locks", |it| it as u8, |n| Self::ALL.iter().copied().find(|it| *it as u8 == n);
    Severity: u8, "severity", |it| it as u8, |n| Self::ALL.iter().copied().find(|it| *it as u8 == n);
}

impl Field<'_> for Fence {
    #[inline]
    fn put(&self, w: &mut Writer<'_>) {
        w.name(self.key());
        w.u64(self.epoch().0);
        w.u64(self.barrier().0);
    }

    #[inline]
    fn take(r: &mut Reader<'_>, _: &'static str) -> Result<Fence, DecodeError> {
        let (key, epoch, barrier) = (r.name()?, r.u64()?, r.u64()?);
        Fence::new(key, Epoch(epoch), Epoch(barrier))
            .map_err(|_| DecodeError::Unknown { what: "fence epoch", value: epoch })
    }
}

/// The first form has no failure, so the decoder derives the failure from the newest run.
impl Field<'_> for JobResult {
    fn put(&self, w: &mut Writer<'_>) {
        self.newest.put(w);
        self.success.put(w);
        self.waiting.put(w);
    }

    fn take(r: &mut Reader<'_>, what: &'static str) -> Result<JobResult, DecodeError> {
        Ok(JobResult::new(Field::take(r, what)?, Field::take(r, what)?, r.u32()?))
    }
}

impl Field<'_> for Subject {
    fn put(&self, w: &mut Writer<'_>) {
        (self.node(), self.peer()).put(w);
    }

    fn take(r: &mut Reader<'_>, _: &'static str) -> Result<Subject, DecodeError> {
        match (r.opt_node()?, r.opt_node()?) {
            (None, None) => Ok(Subject::Cluster),
            (Some(node), None) => Ok(Subject::Node(node)),
            (Some(node), Some(peer)) => Ok(Subject::Link(node, peer)),
            (None, Some(peer)) => Err(DecodeError::Unknown { what: "link", value: peer.0.into() }),
        }
    }
}

impl Field<'_> for ClusterLimits {
    fn put(&self, w: &mut Writer<'_>) {
        self.encode(w.0);
    }

    fn take(r: &mut Reader<'_>, _: &'static str) -> Result<ClusterLimits, DecodeError> {
        ClusterLimits::decode(r)
    }
}

impl Field<'_> for OperatorAct {
    fn put(&self, w: &mut Writer<'_>) {
        self.as_ref().encode(w);
    }

    fn take(r: &mut Reader<'_>, _: &'static str) -> Result<OperatorAct, DecodeError> {
        OperatorAct::decode(r)
    }
}

impl<'a> Field<'a> for WriteRef<'a> {
    fn put(&self, w: &mut Writer<'_>) {
        w.0.extend_from_slice(self.bytes());
    }

    fn take(r: &mut Reader<'a>, _: &'static str) -> Result<WriteRef<'a>, DecodeError> {
        WriteRef::decode(r)
    }
}

impl Field<'_> for Write {
    fn put(&self, w: &mut Writer<'_>) {
        self.as_ref().put(w);
    }

    fn take(r: &mut Reader<'_>, _: &'static str) -> Result<Write, DecodeError> {
        WriteRef::decode(r).map(WriteRef::to_write)
    }
}
