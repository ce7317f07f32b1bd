//! Sessions. Their clocks are not here: expiry arrives as a command.

use alloc::collections::{BTreeMap, BTreeSet};
use core::hash::BuildHasher;

use foldhash::fast::FixedState;
use palisade_types::{Cause, Name, Revision, SessionToken};

use crate::containers::garbage::Garbage;
use crate::containers::index::Index;
use crate::containers::slab::{NONE, Slab, Slot};
use crate::records::locks::bytes_of;
use crate::records::open::Open;
use crate::records::tickets::Tickets;

/// Whether a session lives. Its record outlives its end only while it has keys in the backlog.
#[derive(Clone, Copy)]
pub(crate) enum Life {
    /// `values`: the ephemeral keys it has put.
    Live {
        ttl_ms: u32,
        values: u32,
    },
    Ended(Cause),
}

/// Two cache lines: what acquires and releases work on comes first.
#[repr(C, align(128))]
pub(crate) struct Session {
    /// The revision of its open: its id within the shard.
    pub(crate) opened: Revision,
    pub(crate) open: Open,
    pub(crate) tickets: Tickets,
    pub(crate) life: Life,
    pub(crate) token: SessionToken,
    pub(crate) owner: Option<Name>,
    pub(crate) incarnation: Option<Name>,
}

const _: () = assert!(size_of::<Option<Session>>() == 128 && core::mem::offset_of!(Session, life) == 64);

impl Session {
    pub(crate) fn is_live(&self) -> bool {
        matches!(self.life, Life::Live { .. })
    }

    pub(crate) fn waiting(&self) -> u32 {
        self.open.len() as u32 - self.open.held
    }

    fn tag_bytes(&self) -> u64 {
        bytes_of(self.owner.as_ref()) + bytes_of(self.incarnation.as_ref())
    }

    /// Why it ended, if it has.
    pub(crate) fn ended(&self) -> Option<Cause> {
        match self.life {
            Life::Live { .. } => None,
            Life::Ended(cause) => Some(cause),
        }
    }

    /// Its TTL in milliseconds; 0 once it has ended.
    pub(crate) fn ttl_ms(&self) -> u32 {
        match self.life {
            Life::Live { ttl_ms, .. } => ttl_ms,
            Life::Ended(_) => 0,
        }
    }

    /// How many ephemeral keys it has put; 0 once it has ended.
    pub(crate) fn values(&self) -> u32 {
        match self.life {
            Life::Live { values, .. } => values,
            Life::Ended(_) => 0,
        }
    }

    /// How many keys it has of all that count against its limit: held, awaited or put.
    pub(crate) fn keys(&self) -> usize {
        self.open.len() + self.values() as usize
    }
}

/// All sessions, the live ones found by id and by token.
pub(crate) struct Sessions {
    pub(crate) records: Slab<Session>,
    by_id: Index<Slot>,
    by_token: Index<Slot>,
    /// The live ones in order. Changes only when one opens or ends.
    order: BTreeMap<Revision, Slot>,
    /// Those that have ended with keys in quarantine, in order.
    quarantined: BTreeMap<Revision, Slot>,
    /// The same by token. A quarantine outlasts the memory of its end, so a token may have several.
    quarantined_tokens: BTreeSet<(SessionToken, Revision)>,
    /// Of the live ones.
    tag_bytes: u64,
    hasher: FixedState,
}

impl Sessions {
    pub(crate) fn new(hasher: FixedState) -> Sessions {
        Sessions {
            records: Slab::new(),
            by_id: Index::default(),
            by_token: Index::default(),
            order: BTreeMap::new(),
            quarantined: BTreeMap::new(),
            quarantined_tokens: BTreeSet::new(),
            tag_bytes: 0,
            hasher,
        }
    }

    /// Puts a record from a snapshot in its place. False if that is taken, or another live session has its id or
    /// token.
    pub(crate) fn restore(&mut self, slot: Slot, session: Session) -> bool {
        let is_known = self.find(session.opened).is_some() || self.find_token(session.token).is_some();
        let (is_live, tag_bytes) = (session.is_live(), session.tag_bytes());
        if is_live && is_known || !self.records.restore(slot, session) {
            return false;
        }
        if is_live {
            self.tag_bytes += tag_bytes;
            self.list(slot);
        }
        true
    }

    pub(crate) fn discard(self, garbage: &mut Garbage) {
        self.records.discard(garbage);
        garbage.add(self.by_id.into_entries());
        garbage.add(self.by_token.into_entries());
        garbage.add(self.order);
        garbage.add(self.quarantined);
        garbage.add(self.quarantined_tokens);
    }

    /// Bytes of the tags of those that live.
    pub(crate) fn tag_bytes(&self) -> u64 {
        self.tag_bytes
    }

    pub(crate) fn live(&self) -> usize {
        self.order.len()
    }

    #[inline]
    pub(crate) fn find(&self, opened: Revision) -> Option<Slot> {
        let hash = self.hasher.hash_one(opened.0);
        self.by_id.find(hash, |&slot| self.records[slot].opened == opened).copied()
    }

    /// A record that is the session's if it lives.
    #[inline]
    pub(crate) fn guess(&self, opened: Revision) -> Slot {
        self.by_id.find(self.hasher.hash_one(opened.0), |_| true).copied().unwrap_or(NONE)
    }

    pub(crate) fn find_token(&self, token: SessionToken) -> Option<Slot> {
        let hash = self.hasher.hash_one(token.0);
        self.by_token.find(hash, |&slot| self.records[slot].token == token).copied()
    }

    pub(crate) fn insert(&mut self, session: Session) -> Slot {
        self.tag_bytes += session.tag_bytes();
        let slot = self.records.insert(session);
        self.list(slot);
        slot
    }

    /// Puts a live session into the indexes.
    fn list(&mut self, slot: Slot) {
        let Sessions { records, by_id, by_token, order, hasher, .. } = self;
        let Session { opened, token, .. } = records[slot];
        by_id.insert(hasher.hash_one(opened.0), slot, |&s| hasher.hash_one(records[s].opened.0));
        by_token.insert(hasher.hash_one(token.0), slot, |&s| hasher.hash_one(records[s].token.0));
        let before = order.insert(opened, slot);
        assert!(before.is_none(), "an index opens one session");
    }

    /// Takes a session out of the live set; its record stays.
    pub(crate) fn mark_ended(&mut self, slot: Slot, cause: Cause) {
        self.tag_bytes -= self.records[slot].tag_bytes();
        let Sessions { records, by_id, by_token, order, hasher, .. } = self;
        let session = &mut records[slot];
        assert!(session.is_live(), "a session ends once");
        session.life = Life::Ended(cause);
        session.tickets = Tickets::default();
        const LISTED: &str = "a live session is in every index";
        let id_hash = hasher.hash_one(session.opened.0);
        by_id.remove(id_hash, |&s| s == slot).expect(LISTED);
        let token_hash = hasher.hash_one(session.token.0);
        by_token.remove(token_hash, |&s| s == slot).expect(LISTED);
        order.remove(&session.opened).expect(LISTED);
    }

    /// The live ones from behind an id, in order.
    pub(crate) fn after(&self, after: Revision) -> impl Iterator<Item = &Session> {
        self.order.range(after.next()..).map(|(_, &slot)| &self.records[slot])
    }

    /// How many have ended with keys in quarantine.
    pub(crate) fn quarantined(&self) -> usize {
        self.quarantined.len()
    }

    pub(crate) fn find_quarantined(&self, opened: Revision) -> Option<Slot> {
        self.quarantined.get(&opened).copied()
    }

    /// The oldest session with this token that has keys in quarantine.
    pub(crate) fn quarantined_by_token(&self, token: SessionToken) -> Option<Revision> {
        let (found, opened) = self.quarantined_tokens.range((token, Revision(0))..).next()?;
        (*found == token).then_some(*opened)
    }

    /// A session has ended, and keys that it held stay closed.
    pub(crate) fn quarantine(&mut self, slot: Slot) {
        let session = &self.records[slot];
        assert!(!session.is_live(), "only the dead have keys in quarantine");
        self.quarantined.insert(session.opened, slot);
        self.quarantined_tokens.insert((session.token, session.opened));
    }

    /// No key of a session is in quarantine any more.
    pub(crate) fn end_quarantine(&mut self, opened: Revision) {
        if let Some(slot) = self.quarantined.remove(&opened) {
            self.quarantined_tokens.remove(&(self.records[slot].token, opened));
        }
    }

    /// Those with keys in quarantine from behind an id, in order.
    pub(crate) fn quarantined_after(&self, after: Revision) -> impl Iterator<Item = &Session> {
        self.quarantined.range(after.next()..).map(|(_, &slot)| &self.records[slot])
    }

    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn check(&self) {
        for (&opened, &slot) in &self.quarantined {
            let session = &self.records[slot];
            assert!(!session.is_live() && session.opened == opened && !session.open.is_empty());
            assert!(self.quarantined_tokens.contains(&(session.token, opened)));
        }
        assert_eq!(self.quarantined.len(), self.quarantined_tokens.len());
        let live = self.records.iter().filter(|(_, s)| s.is_live()).count();
        let tags = self.records.iter().filter(|(_, s)| s.is_live()).map(|(_, s)| s.tag_bytes());
        assert_eq!(self.tag_bytes, tags.sum::<u64>());
        assert!(live == self.order.len() && live == self.by_id.len() && live == self.by_token.len());
        for (&opened, &slot) in &self.order {
            let session = &self.records[slot];
            assert!(session.is_live() && session.opened == opened);
            assert_eq!(self.find(opened), Some(slot));
            assert_eq!(self.find_token(session.token), Some(slot));
            session.tickets.check();
        }
    }
}
