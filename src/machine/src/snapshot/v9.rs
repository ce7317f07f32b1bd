//! What format 9 adds to format 8: what leaps have left in the state, the limit on TTLs, the traces of the slots that
//! jobs have forgotten, the ticket ranges of large sessions, the smallest sizes of pools, and registrations.

use alloc::string::String;
use alloc::vec::Vec;
use core::num::NonZeroU64;

use palisade_types::{ClusterLimit, Epoch, Key, PoolSize, Revision, Ticket};
use rkyv::{Archive, Serialize};

use super::archive::chunk;
use super::{restore, section, v1, v4};
use crate::machine::Machine;
use crate::records::forgotten::{self, Span};
use crate::records::leaps;
use crate::records::places::Size;
use crate::records::values::{self, Registration};

/// No restore leaves a higher lead, and a leap with such a lead keeps the epochs below 2^63.
const LEAD_MAX: u64 = (1 << 62) + (1 << 60);

/// The one record of [`super::section::LEAPS`].
#[derive(Archive, Serialize)]
pub(crate) struct Leaps {
    offset: u64,
    floor: u64,
    revision_lead: u64,
    epoch_lead: u64,
    /// One more than the revision, or 0 for none. So is the next.
    birth: u64,
    shown: u64,
    /// 0 unless an operator has set it.
    ttl_max_ms: u64,
    /// The numbers of records in [`super::section::TRACES`] and in [`super::section::RESERVATIONS`].
    counts: [u64; 2],
}

impl Machine {
    pub(super) fn leaps_record(&self) -> Leaps {
        let leaps::Leaps { offset, floor, revision_lead, epoch_lead, birth, shown } = self.leaps;
        let [birth, shown] = [birth, shown].map(|it| it.map_or(0, |it| it.0 + 1));
        let ttl_max_ms = self.ttl_max_set_ms.map_or(0, u64::from);
        let counts = [self.jobs.forgotten.0.len(), self.reservations.by_key.len()].map(|count| count as u64);
        Leaps { offset, floor: floor.0, revision_lead, epoch_lead, birth, shown, ttl_max_ms, counts }
    }

    /// False if the record is newer than the snapshot.
    pub(super) fn restore_leaps(&mut self, leaps: leaps::Leaps, ttl_max_ms: Option<u32>) -> bool {
        (self.leaps, self.ttl_max_set_ms) = (leaps, ttl_max_ms);
        leaps.offset <= self.applied.0 && leaps.birth.max(leaps.shown) <= Some(self.applied)
    }
}

pub(super) fn leaps(archived: &ArchivedLeaps) -> Option<(leaps::Leaps, Option<u32>, [u64; 2])> {
    let [birth, shown] =
        [archived.birth, archived.shown].map(|it| it.to_native().checked_sub(1).map(Revision));
    let [offset, floor, revision_lead, epoch_lead] =
        [archived.offset, archived.floor, archived.revision_lead, archived.epoch_lead]
            .map(|it| it.to_native());
    let is_in_range = revision_lead.max(epoch_lead) <= LEAD_MAX && floor <= LEAD_MAX + (1 << 53);
    let ttl_max_ms = match archived.ttl_max_ms.to_native() {
        0 => None,
        ms if ClusterLimit::TtlMax.bounds().contains(&ms) => Some(ms as u32),
        _ => return None,
    };
    let leaps = leaps::Leaps { offset, floor: Epoch(floor), revision_lead, epoch_lead, birth, shown };
    is_in_range.then_some((leaps, ttl_max_ms, archived.counts.map(|count| count.to_native())))
}

#[derive(Archive, Serialize)]
pub(crate) struct Trace {
    key: String,
    hash: u64,
    /// Empty for the hash of one name, and for a span that is open at its beginning.
    first: String,
    /// Empty for the hash of one name.
    last: String,
}

impl Machine {
    pub(super) fn trace_chunk(&mut self, bytes_max: usize) -> Option<Vec<u8>> {
        let traces = &mut self.jobs.forgotten.0;
        let all =
            traces.give(bytes_max, |(key, _), span| key.len() + forgotten::bytes(span.as_ref()) as usize)?;
        let records = all.into_iter().map(|((key, hash), span)| {
            let names = span.map_or([None, None], |span| [span.first, Some(span.last)]);
            let [first, last] = names.map(|name| name.as_deref().unwrap_or_default().into());
            Trace { key: key.as_str().into(), hash, first, last }
        });
        Some(chunk(section::TRACES, &records.collect()))
    }

    /// False if the trace does not follow the last, or its key is not a job.
    pub(super) fn restore_trace(&mut self, trace: forgotten::Trace) -> bool {
        self.jobs.forgotten.0.last_key_value().is_none_or(|(last, _)| *last < trace.0)
            && self.jobs.add_trace(trace)
    }
}

pub(super) fn trace(archived: &ArchivedTrace) -> Option<forgotten::Trace> {
    let span = match (archived.first.is_empty(), archived.last.is_empty()) {
        (true, true) => None,
        (true, false) => Some(Span { first: None, last: restore::name(&archived.last)? }),
        (false, _) => {
            Some(Span { first: Some(restore::name(&archived.first)?), last: restore::name(&archived.last)? })
        }
    };
    Some(((restore::name(&archived.key)?, archived.hash.to_native()), span))
}

/// The most ranges of finished tickets in one record. Earlier cluster versions allow no more in a session.
const RANGES_MAX: usize = 2_000;

/// The lowest ranges of a session that has too many for one chunk. The session's own record has the rest.
#[derive(Archive, Serialize)]
pub(crate) struct Ranges {
    session: u32,
    ranges: Vec<(u64, u64)>,
}

/// Moves the ranges that the session's record has no room for into chunks of their own.
pub(super) fn range_chunks(session: &mut v1::Session) -> Vec<Vec<u8>> {
    let lowest = Vec::from_iter(session.ranges.drain(..session.ranges.len().saturating_sub(RANGES_MAX)));
    let record = |ranges: &[(u64, u64)]| Ranges { session: session.slot, ranges: ranges.to_vec() };
    lowest.chunks(RANGES_MAX).map(|ranges| chunk(section::RANGES, &Vec::from([record(ranges)]))).collect()
}

pub(super) fn ranges(archived: &ArchivedRanges) -> Option<(u32, Vec<(u64, u64)>)> {
    let ranges = archived.ranges.iter().map(|range| (range.0.to_native(), range.1.to_native()));
    (archived.ranges.len() <= RANGES_MAX).then(|| (archived.session.to_native(), ranges.collect()))
}

#[derive(Archive, Serialize)]
pub(crate) struct Pool {
    pool: v4::Pool,
    /// 0 while it is unknown.
    least: u16,
}

impl Pool {
    pub(super) fn new(pool: v4::Pool, least: Option<PoolSize>) -> Pool {
        Pool { pool, least: least.map_or(0, PoolSize::get) }
    }
}

pub(super) fn pool(archived: &ArchivedPool) -> Option<(Key, Size)> {
    let ((key, Size { now, .. }), least) = (v4::pool(&archived.pool)?, archived.least.to_native());
    (least <= now.get()).then(|| (key, Size { now, least: PoolSize::new(least) }))
}

#[derive(Archive, Serialize)]
pub(crate) struct Value {
    value: v1::Ephemeral,
    /// Both are 0 for a key that is not registered.
    registration: u64,
    ticket: u64,
}

impl Value {
    pub(super) fn new(value: v1::Ephemeral, registration: Option<Registration>) -> Value {
        let (registration, ticket) = registration.map_or((0, 0), |it| (it.id.get(), it.ticket.0));
        Value { value, registration, ticket }
    }
}

pub(super) fn value(archived: &ArchivedValue) -> Option<(Key, values::Value)> {
    let ((key, value), ticket) = (restore::ephemeral(&archived.value)?, Ticket(archived.ticket.to_native()));
    let registration =
        NonZeroU64::new(archived.registration.to_native()).map(|id| Registration { id, ticket });
    (registration.is_some() == (ticket.0 > 0)).then_some((key, values::Value { registration, ..value }))
}
