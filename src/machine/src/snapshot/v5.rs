//! What format 5 changes in format 4: runs, and live and ended sessions, have one more field each. The longest TTL is on
//! record, and so are the limit of lasting keys, the receipts of writes, and what is out of service.

use alloc::vec::Vec;

use palisade_types::limits::TTL_MAX;
use palisade_types::{ClusterLimit, Epoch, Key, Name, PoolSize, Revision, Ticket};
use rkyv::{Archive, Serialize};

use super::archive::chunk;
use super::v1::Text;
use super::{restore, section, v1, v2};
use crate::containers::slab::Slot;
use crate::machine::Machine;
use crate::records::ended::EndedSession;
use crate::records::receipts::Receipt;
use crate::records::receipts::{self};
use crate::records::service::Target;
use crate::records::service::{self};
use crate::records::{jobs, session};

#[derive(Archive, Serialize)]
pub(crate) struct Session {
    pub(crate) base: v1::Session,
    /// One for each run of tickets, the newest last, or none if all would be 0.
    pub(crate) digests: Vec<u32>,
}

#[derive(Archive, Serialize)]
pub(crate) struct Ended {
    pub(crate) base: v1::Ended,
    pub(crate) frees_token: bool,
}

#[derive(Archive, Serialize)]
pub(crate) struct Run {
    pub(crate) base: v2::Run,
    /// The epoch and the clock at which the slot first ran, unless this run is older than the format.
    pub(crate) first: Option<[u64; 2]>,
}

/// The one record of [`section::SERVICE`].
#[derive(Archive, Serialize)]
pub(crate) struct Service {
    returned: u64,
    /// How many records [`section::OUT_OF_SERVICE`] has.
    marks: u64,
}

#[derive(Archive, Serialize)]
pub(crate) struct Mark {
    #[rkyv(with = Text)]
    key: Key,
    place: Option<u16>,
    revision: u64,
    clock_ms: u64,
    #[rkyv(with = Text)]
    by: Name,
    #[rkyv(with = Text)]
    reason: Name,
}

impl Mark {
    pub(super) fn of(((key, place), mark): (Target, service::Mark)) -> Mark {
        let service::Mark { revision, clock_ms, by, reason } = mark;
        Mark { key, place, revision: revision.0, clock_ms, by, reason }
    }
}

/// The one record of [`section::WRITES`].
#[derive(Archive, Serialize)]
pub(crate) struct Writes {
    lasting_keys_max: u64,
    /// How many records [`section::RECEIPTS`] has.
    receipts: u64,
    /// How many records [`section::EXPLAINED`] has.
    explained: u64,
}

#[derive(Archive, Serialize)]
pub(crate) struct Receipts {
    session: u64,
    forgotten: u64,
    /// Ticket, revision and digest, oldest first.
    kept: Vec<[u64; 3]>,
}

impl Machine {
    pub(super) fn service_record(&self) -> Service {
        Service { returned: self.service.returned.0, marks: self.service.marks.len() as u64 }
    }

    pub(super) fn mark_chunk(&mut self, bytes_max: usize) -> Option<Vec<u8>> {
        let all = self.service.marks.give(bytes_max, |(key, _), mark| key.len() + mark.bytes() as usize)?;
        Some(chunk(section::OUT_OF_SERVICE, &all.into_iter().map(Mark::of).collect()))
    }

    /// False if the mark does not follow the last, or does not fit its key.
    pub(super) fn restore_mark(&mut self, (target, mark): (Target, service::Mark)) -> bool {
        let follows = self.service.marks.last_key_value().is_none_or(|(last, _)| *last < target);
        let lock = self.record_of_target(&target).filter(|_| follows && mark.revision <= self.applied);
        lock.is_some_and(|lock| self.mark(lock, target.1, mark))
    }

    pub(super) fn writes_record(&self) -> Writes {
        Writes {
            lasting_keys_max: self.lasting_keys_max,
            receipts: self.receipts.len() as u64,
            explained: self.claims.explained.len() as u64,
        }
    }

    pub(super) fn receipt_chunk(&mut self, bytes_max: usize) -> Option<Vec<u8>> {
        let all = self.receipts.give(bytes_max, |_, receipts| 24 + 24 * receipts.kept.len())?;
        let record = |(session, receipts): (Revision, receipts::Receipts)| Receipts {
            session: session.0,
            forgotten: receipts.forgotten,
            kept: receipts.kept.iter().map(|it| [it.ticket.0, it.revision.0, it.digest]).collect(),
        };
        Some(chunk(section::RECEIPTS, &all.into_iter().map(record).collect()))
    }

    /// False if the session does not follow the last, or cannot have these receipts.
    pub(super) fn restore_receipts(&mut self, (session, receipts): (Revision, receipts::Receipts)) -> bool {
        let follows = self.receipts.last_key_value().is_none_or(|(last, _)| *last < session);
        follows && self.receipts_fit(session, &receipts) && self.receipts.insert(session, receipts).is_none()
    }
}

pub(super) fn run(r: &ArchivedRun) -> Option<((Key, Epoch), jobs::Run)> {
    let (id, run) = v2::run(&r.base)?;
    let first = r.first.as_ref().map(|[epoch, clock_ms]| (Epoch(epoch.to_native()), clock_ms.to_native()));
    first.is_none_or(|(epoch, _)| epoch <= id.1).then_some((id, jobs::Run { first, ..run }))
}

pub(super) fn service(s: &ArchivedService) -> Option<(Revision, u64)> {
    Some((Revision(s.returned.to_native()), s.marks.to_native()))
}

pub(super) fn mark(m: &ArchivedMark) -> Option<(Target, service::Mark)> {
    let place = m.place.as_ref().map(|place| place.to_native());
    let (revision, clock_ms) = (Revision(m.revision.to_native()), m.clock_ms.to_native());
    let mark =
        service::Mark { revision, clock_ms, by: restore::name(&m.by)?, reason: restore::name(&m.reason)? };
    let key = restore::name(&m.key)?;
    place.is_none_or(|place| place < PoolSize::MAX.get()).then_some(((key, place), mark))
}

pub(super) fn writes(w: &ArchivedWrites) -> Option<(u64, [u64; 2])> {
    let limit = w.lasting_keys_max.to_native();
    ClusterLimit::LastingKeys
        .bounds()
        .contains(&limit)
        .then_some((limit, [w.receipts.to_native(), w.explained.to_native()]))
}

pub(super) fn receipts(r: &ArchivedReceipts) -> Option<(Revision, receipts::Receipts)> {
    let kept = r.kept.iter().map(|numbers| numbers.map(|number| number.to_native()));
    let kept = kept.map(|[ticket, revision, digest]| Receipt {
        ticket: Ticket(ticket),
        revision: Revision(revision),
        digest,
    });
    Some((
        Revision(r.session.to_native()),
        receipts::Receipts { forgotten: r.forgotten.to_native(), kept: kept.collect() },
    ))
}

pub(super) fn session(s: &ArchivedSession, low: &restore::LowRanges) -> Option<(Slot, session::Session)> {
    let (slot, session) = restore::session(&s.base, low)?;
    let digests: Vec<u32> = s.digests.iter().map(|digest| digest.to_native()).collect();
    Some((slot, session::Session { tickets: session.tickets.with_digests(&digests)?, ..session }))
}

pub(super) fn ended(e: &ArchivedEnded) -> Option<EndedSession> {
    Some(EndedSession { frees_token: e.frees_token, ..restore::ended(&e.base)? })
}

/// The one record of [`super::section::LONGEST_TTL`], in milliseconds.
pub(super) fn longest_ttl(ms: &rkyv::Archived<u32>) -> Option<u32> {
    Some(ms.to_native()).filter(|ms| u128::from(*ms) <= TTL_MAX.as_millis())
}
