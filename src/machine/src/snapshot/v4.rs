//! What format 4 adds to format 3: the limits in force, the calendar, the lost claims of sessions, and pools.

use alloc::vec::Vec;

use palisade_types::limits::{KEYS_PER_SESSION_MAX, POOLS_MAX};
use palisade_types::pool::place_key;
use palisade_types::{
    Class, ClusterLimit, ClusterLimits, ClusterVersion, Key, PoolSize, Reader, Revision, Ticket,
};
use rkyv::{Archive, Serialize};

use super::archive::chunk;
use super::restore::name;
use super::section;
use super::v1::Text;
use crate::containers::slab::NONE;
use crate::machine::Machine;
use crate::records::calendar::Calendar;
use crate::records::limits::LimitsPast;
use crate::records::locks::Role;
use crate::records::places::Size;

/// The one record of [`section::LIMITS`].
#[derive(Archive, Serialize)]
pub(crate) struct Limits {
    /// How many records [`section::LOST`] has.
    lost: u64,
    /// How many [`section::POOLS`] has.
    pools: u64,
    changed: u64,
    /// The first offset, and the present one.
    calendar: [u64; 2],
    /// Those in force, then the highest so far, each with the bytes that limits have in a charter.
    pub(crate) values: Vec<u8>,
}

#[derive(Archive, Serialize)]
pub(crate) struct Lost {
    session: u64,
    tickets: Vec<u64>,
}

#[derive(Archive, Serialize)]
pub(crate) struct Pool {
    #[rkyv(with = Text)]
    key: Key,
    size: u16,
}

/// What [`Limits`] says.
pub(super) struct Said {
    pub(super) counts: [u64; 2],
    changed: Revision,
    calendar: Calendar,
    /// Those in force, and the highest.
    limits: [ClusterLimits; 2],
}

impl Machine {
    pub(crate) fn limits_record(&self) -> Limits {
        let mut values = Vec::new();
        self.limits.encode(&mut values);
        self.limits_past.highest.encode(&mut values);
        let (lost, pools) = (self.lost.len() as u64, self.pools.sizes.len() as u64);
        let calendar = [self.calendar.first, self.calendar.offset];
        Limits { lost, pools, changed: self.limits_past.changed.0, calendar, values }
    }

    /// The next pools, each as the record that `wrap` makes of it and its smallest size.
    pub(super) fn pool_records<T>(
        &mut self,
        bytes_max: usize,
        wrap: fn(Pool, Option<PoolSize>) -> T,
    ) -> Option<Vec<T>> {
        let pools = self.pools.sizes.give(bytes_max, |key, _| 12 + key.len())?.into_iter();
        Some(pools.map(|(key, size)| wrap(Pool { key, size: size.now.get() }, size.least)).collect())
    }

    /// False if the pool does not follow the last, or does not fit its key.
    pub(super) fn restore_pool(&mut self, (key, size): (Key, Size)) -> bool {
        let follows = self.pools.sizes.last_key_value().is_none_or(|(last, _)| *last < key);
        let Some(slot) = self.locks.find_slot(key.as_bytes()).filter(|_| follows) else { return false };
        let lock = &mut self.locks.records[slot];
        let may_be_held = self.version >= ClusterVersion::FLEETS;
        let fits = (lock.holder == NONE || may_be_held)
            && !lock.is_idle()
            && !lock.is_kept()
            && lock.class != Class::Election;
        lock.role = Role::Pool;
        self.pools.sizes.insert(lock.key.clone(), size);
        fits && place_key(&key, PoolSize::MAX.get() - 1).is_ok() && self.pools.sizes.len() <= POOLS_MAX
    }

    pub(super) fn lost_chunk(&mut self, bytes_max: usize) -> Option<Vec<u8>> {
        let lost = self.lost.give(bytes_max, |_, tickets| 16 + 8 * tickets.len())?;
        let record = |(session, tickets): (Revision, Vec<Ticket>)| Lost {
            session: session.0,
            tickets: tickets.iter().map(|ticket| ticket.0).collect(),
        };
        Some(chunk(section::LOST, &lost.into_iter().map(record).collect()))
    }

    /// False if no changes lead from the limits of the charter to these.
    pub(super) fn restore_limits(&mut self, said: Said) -> bool {
        let Said { changed, calendar, limits: [limits, highest], .. } = said;
        self.calendar = calendar;
        let formatted = self.limits_past.formatted;
        (self.limits, self.limits_past) = (limits, LimitsPast { formatted, highest, changed });
        let fits = |&limit: &ClusterLimit| {
            let [first, now, most] = [formatted, limits, highest].map(|limits| limits.get(limit));
            let is_raised = |value| {
                limit == ClusterLimit::KeysPerSession
                    && self.version >= ClusterVersion::LARGE_SESSIONS
                    && value == u64::from(KEYS_PER_SESSION_MAX)
            };
            let was_set = |value| {
                value == first || is_raised(value) || (changed.0 > 0 && limit.bounds().contains(&value))
            };
            was_set(now) && was_set(most) && first.max(now) <= most
        };
        changed <= self.applied && ClusterLimit::ALL.iter().all(fits)
    }

    /// False if the session does not follow the last, or cannot have lost these.
    pub(super) fn restore_lost(&mut self, (session, tickets): (Revision, Vec<Ticket>)) -> bool {
        let follows = self.lost.last_key_value().is_none_or(|(last, _)| *last < session);
        follows && self.lost_fits(session, &tickets) && self.lost.insert(session, tickets).is_none()
    }
}

pub(super) fn limits(l: &ArchivedLimits) -> Option<Said> {
    let mut r = Reader::new(&l.values);
    let limits = [ClusterLimits::decode(&mut r).ok()?, ClusterLimits::decode(&mut r).ok()?];
    let [first, offset] = l.calendar.map(|number| number.to_native());
    let (counts, changed) = ([l.lost.to_native(), l.pools.to_native()], Revision(l.changed.to_native()));
    (r.remaining() == 0).then_some(Said { counts, changed, calendar: Calendar { first, offset }, limits })
}

pub(super) fn pool(p: &ArchivedPool) -> Option<(Key, Size)> {
    Some((name(&p.key)?, Size { now: PoolSize::new(p.size.to_native())?, least: None }))
}

pub(super) fn lost(l: &ArchivedLost) -> Option<(Revision, Vec<Ticket>)> {
    let tickets = l.tickets.iter().map(|ticket| Ticket(ticket.to_native()));
    Some((Revision(l.session.to_native()), tickets.collect()))
}
