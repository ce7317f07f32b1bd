//! What format 5 changes in format 4: live and ended sessions have one more field each, the longest TTL is on record,
//! and so are the limit of lasting keys and the receipts of writes.

use alloc::vec::Vec;

use palisade_types::limits::TTL_MAX;
use palisade_types::{ClusterLimit, LogIndex, Ticket};
use rkyv::{Archive, Serialize};

use super::archive::chunk;
use super::{restore, section, v1};
use crate::ended::EndedSession;
use crate::machine::Machine;
use crate::receipts::{self, Receipt};
use crate::session;
use crate::slab::Slot;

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
    pub(super) fn writes_record(&self) -> Writes {
        Writes {
            lasting_keys_max: self.lasting_keys_max,
            receipts: self.receipts.len() as u64,
            explained: self.claims.explained.len() as u64,
        }
    }

    pub(super) fn receipt_chunk(&mut self, bytes_max: usize) -> Option<Vec<u8>> {
        let all = self.receipts.give(bytes_max, |_, receipts| 24 + 24 * receipts.kept.len())?;
        let record = |(session, receipts): (LogIndex, receipts::Receipts)| Receipts {
            session: session.0,
            forgotten: receipts.forgotten,
            kept: receipts.kept.iter().map(|it| [it.ticket.0, it.revision.0, it.digest]).collect(),
        };
        Some(chunk(section::RECEIPTS, &all.into_iter().map(record).collect()))
    }

    /// False if the session does not follow the last, or cannot have these receipts.
    pub(super) fn restore_receipts(&mut self, (session, receipts): (LogIndex, receipts::Receipts)) -> bool {
        let follows = self.receipts.last_key_value().is_none_or(|(last, _)| *last < session);
        follows && self.receipts_fit(session, &receipts) && self.receipts.insert(session, receipts).is_none()
    }
}

pub(super) fn writes(w: &ArchivedWrites) -> Option<(u64, [u64; 2])> {
    let limit = w.lasting_keys_max.to_native();
    ClusterLimit::LastingKeys
        .bounds()
        .contains(&limit)
        .then_some((limit, [w.receipts.to_native(), w.explained.to_native()]))
}

pub(super) fn receipts(r: &ArchivedReceipts) -> Option<(LogIndex, receipts::Receipts)> {
    let kept = r.kept.iter().map(|numbers| numbers.map(|number| number.to_native()));
    let kept = kept.map(|[ticket, revision, digest]| Receipt {
        ticket: Ticket(ticket),
        revision: LogIndex(revision),
        digest,
    });
    Some((
        LogIndex(r.session.to_native()),
        receipts::Receipts { forgotten: r.forgotten.to_native(), kept: kept.collect() },
    ))
}

pub(super) fn session(s: &ArchivedSession) -> Option<(Slot, session::Session)> {
    let (slot, session) = restore::session(&s.base)?;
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
