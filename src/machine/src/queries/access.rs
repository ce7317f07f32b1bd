//! Reads of the access policy, of the owners of sessions, and of audit rows.

use alloc::sync::Arc;
use alloc::vec::Vec;

use palisade_types::access::Ask;
use palisade_types::limits::DESCRIBE_WAITERS_MAX;
use palisade_types::{Actor, AuditRow, Caller, Key, SessionId};

use crate::containers::slab::Slot;
use crate::machine::Machine;
use crate::records::access::InForce;
use crate::records::values::LASTING;

impl Machine {
    /// The access document, if one was ever applied.
    #[inline]
    pub fn access(&self) -> Option<&InForce> {
        self.access.in_force.as_ref()
    }

    /// For those of [`Machine::news`] whose sessions have names: the place of the event, and its [`Actor::trailer`].
    #[inline]
    pub fn trailers(&self) -> &[(usize, Arc<[u8]>)] {
        &self.access.trailers
    }

    /// What the last command changed that no event reports. In the audit it comes before the events.
    #[inline]
    pub fn audited(&self) -> Option<&AuditRow> {
        self.access.audited.as_deref().filter(|row| row.revision == self.applied)
    }

    /// Whether a request does nothing but delete keys, and will succeed. No rate holds up such a request. A deletion that
    /// changes nothing could be repeated without end.
    pub fn only_deletes(&self, session: SessionId, ask: Ask<'_>) -> bool {
        let owner_of = |key| self.values.find(key).map(|value| value.session);
        match ask {
            Ask::Delete(key) => owner_of(key) == Some(session.opened),
            Ask::Write(write) => {
                let owners = || write.changes().filter_map(|change| owner_of(change.key()));
                write.changes().all(|change| change.value().is_none())
                    && owners().next().is_some()
                    && owners().all(|owner| owner == LASTING || owner == session.opened)
                    && self.failed_guard(write).is_none()
            }
            _ => false,
        }
    }

    /// The owner of a session that lives or has keys in quarantine, unless it is anonymous.
    pub fn owner_of(&self, session: SessionId) -> Option<&Caller> {
        Some(self.access.owner(self.ends_of(session)?)?.party.caller())
    }

    /// The [`Actor::trailer`] of that owner, or no bytes.
    pub fn trailer_of(&self, session: SessionId) -> &[u8] {
        self.ends_of(session).and_then(|slot| self.access.owner(slot)).map_or(&[], |owner| &owner.trailer)
    }

    /// The owners of the holders and waiters that [`Machine::describe`] shows.
    pub fn actors_of(&self, key: &Key) -> Vec<(SessionId, Actor)> {
        let Some(lock) = self.locks.find_slot(key.as_bytes()) else { return Vec::new() };
        let waiters = self.shown_waiters(lock);
        let row = |claim: Slot| {
            let session = self.claims.records[claim].session;
            Some((
                self.id(self.sessions.records[session].opened),
                Actor::of(self.access.owner(session)?.party.caller()),
            ))
        };
        self.shown_holders(lock)
            .take(DESCRIBE_WAITERS_MAX)
            .chain(waiters.take(DESCRIBE_WAITERS_MAX))
            .filter_map(row)
            .collect()
    }
}
