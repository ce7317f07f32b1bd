//! The records of reservations.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;

use palisade_types::history::TenureDetails;
use palisade_types::limits::RESERVATION_COST;
use palisade_types::{Epoch, Key, Name, Revision, TransitionKind, layout};

use crate::containers::frozen::FreezableMap;
use crate::containers::garbage::Garbage;
use crate::records::calendar::DATE_MIN;
use crate::records::past::When;

/// The mark of a reserved key. See [`palisade_types::reservation::Reservation`] for its fields.
#[derive(Clone)]
pub(crate) struct Reserved {
    pub(crate) id: Name,
    pub(crate) by: Name,
    pub(crate) name: Name,
    pub(crate) reason: Name,
    /// The session and the epoch of the grant that it was.
    pub(crate) session: Revision,
    pub(crate) epoch: Epoch,
    pub(crate) revision: Revision,
    /// The stamps of its beginning and of its end.
    pub(crate) clock_ms: u64,
    pub(crate) ends: Option<u64>,
}

// For snapshots and the digest.
layout! {
    pub struct Reserved { id, by, name, reason, session, epoch, revision, clock_ms, ends }
}

impl Reserved {
    pub(crate) fn bytes(&self) -> u64 {
        RESERVATION_COST + (self.id.len() + self.by.len() + self.name.len() + self.reason.len()) as u64
    }
}

#[derive(Default)]
pub(crate) struct Reservations {
    pub(crate) by_key: FreezableMap<Key, Reserved>,
    /// Those without an end come first, by age.
    by_end: BTreeMap<(Option<u64>, Revision), Key>,
    pub(crate) bytes: u64,
    /// It is no part of the state, and news only at its own revision.
    pub(crate) ended: Option<Box<EndedReservation>>,
}

/// The last reservation that has ended, for the history.
pub(crate) struct EndedReservation {
    pub(crate) key: Key,
    pub(crate) record: Reserved,
    pub(crate) owner: Name,
    pub(crate) at: When,
    pub(crate) how: TransitionKind,
    pub(crate) details: TenureDetails,
}

impl Reservations {
    /// False if the key, or the revision and the end, have another record.
    pub(crate) fn insert(&mut self, key: &Key, record: Reserved) -> bool {
        self.bytes += record.bytes();
        self.by_end.insert((record.ends, record.revision), key.clone()).is_none()
            & self.by_key.insert(key.clone(), record).is_none()
    }

    pub(crate) fn remove(&mut self, key: &Key) -> Reserved {
        let record = self.by_key.remove(key).expect("the key is reserved");
        self.by_end.remove(&(record.ends, record.revision));
        self.bytes -= record.bytes();
        record
    }

    pub(crate) fn oldest_without_end(&self) -> Option<&Reserved> {
        self.by_end
            .first_key_value()
            .filter(|((ends, _), _)| ends.is_none())
            .map(|(_, key)| &self.by_key[key])
    }

    /// The earliest end from before the first date, and the earliest from after it. Such stamps do not sort together.
    pub(crate) fn first_ends(&self) -> impl Iterator<Item = (u64, &Key)> {
        let first = |stamp| self.by_end.range((Some(stamp), Revision(0))..).next();
        [0, DATE_MIN].into_iter().filter_map(first).filter_map(|((ends, _), key)| Some(((*ends)?, key)))
    }

    pub(crate) fn discard(self, garbage: &mut Garbage) {
        self.by_key.discard(garbage);
        garbage.add(self.by_end);
    }

    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn check(&self) {
        assert_eq!(
            self.by_end,
            self.by_key.iter().map(|(key, it)| ((it.ends, it.revision), key.clone())).collect()
        );
        assert_eq!(self.bytes, self.by_key.values().map(Reserved::bytes).sum::<u64>());
    }
}
