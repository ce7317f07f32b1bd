//! What format 3 adds to format 2: the access document and the owners of sessions. Released: these records are never
//! edited. Documents and callers have the bytes that they have in the log.

use alloc::sync::Arc;
use alloc::vec::Vec;

use palisade_types::access::Document;
use palisade_types::{Actor, Caller, DecodeError, Reader, Revision, Writer};
use rkyv::{Archive, Serialize};

use super::archive::chunk;
use super::section;
use crate::containers::slab::Slot;
use crate::machine::Machine;
use crate::records::access::InForce;

/// The one record of [`section::ACCESS`].
#[derive(Archive, Serialize)]
pub(crate) struct Access {
    /// How many records [`section::OWNERS`] has.
    owners: u64,
    /// Optional: revision u64, document, actor.
    pub(crate) in_force: Vec<u8>,
}

#[derive(Archive, Serialize)]
pub(crate) struct Owner {
    session: u32,
    caller: Vec<u8>,
}

pub(crate) fn bytes_of(caller: &Caller) -> Vec<u8> {
    let mut bytes = Vec::new();
    caller.encode(&mut Writer(&mut bytes));
    bytes
}

impl Machine {
    pub(crate) fn access_record(&self) -> Access {
        let mut in_force = Vec::new();
        Writer(&mut in_force).optional(self.access(), |w, InForce { revision, document, by }| {
            w.u64(revision.0);
            document.encode(w);
            by.encode(w);
        });
        Access { owners: self.access.callers.len() as u64, in_force }
    }

    pub(super) fn owner_chunk(&mut self, bytes_max: usize) -> Option<Vec<u8>> {
        let owners = self.access.callers.give(bytes_max, |_, caller| 12 + bytes_of(caller).len())?;
        let owners = owners.into_iter().map(|(session, caller)| Owner { session, caller: bytes_of(&caller) });
        Some(chunk(section::OWNERS, &owners.collect()))
    }

    /// False if the document has no place in the log so far.
    pub(super) fn restore_access(&mut self, in_force: Option<InForce>) -> bool {
        self.access.in_force = in_force;
        self.access().is_none_or(|in_force| (Revision(1)..=self.applied).contains(&in_force.revision))
    }

    /// False if the owner does not follow the last, has no name, or has no session.
    pub(super) fn restore_owner(&mut self, (session, caller): (Slot, Caller)) -> bool {
        let follows = self.access.callers.last_key_value().is_none_or(|(last, _)| *last < session);
        let fits = follows && !caller.is_anonymous() && self.sessions.records.get(session).is_some();
        if fits {
            self.access.assign(session, Arc::new(caller));
        }
        fits
    }
}

fn whole<T>(bytes: &[u8], decode: impl FnOnce(&mut Reader<'_>) -> Result<T, DecodeError>) -> Option<T> {
    let mut r = Reader::new(bytes);
    decode(&mut r).ok().filter(|_| r.remaining() == 0)
}

pub(super) fn access(a: &ArchivedAccess) -> Option<(u64, Option<InForce>)> {
    let in_force = |r: &mut Reader<'_>| {
        Ok(InForce {
            revision: Revision(r.u64()?),
            document: Arc::new(Document::decode(r)?),
            by: Actor::decode(r)?,
        })
    };
    Some((a.owners.to_native(), whole(&a.in_force, |r| r.optional(in_force))?))
}

pub(super) fn owner(o: &ArchivedOwner) -> Option<(Slot, Caller)> {
    Some((o.session.to_native(), whole(&o.caller, Caller::decode)?))
}
