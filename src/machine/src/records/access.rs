//! Whom sessions belong to, and the access document in force (`docs/internals/access.md`).
//!
//! Every command is judged when it is applied, and every wait when it is granted. What a leader refuses earlier only
//! saves a log entry.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use palisade_types::access::{Document, Need, Rights};
use palisade_types::{Actor, AuditRow, Caller, Refusal, Revision};

use crate::containers::frozen::FreezableMap;
use crate::containers::garbage::Garbage;
use crate::containers::slab::Slot;
use crate::records::accounts::Accounts;
use crate::records::tally::Tally;

/// An access document that was applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InForce {
    /// Its place in the log.
    pub revision: Revision,
    /// Its rules and limits.
    pub document: Arc<Document>,
    /// The client that applied it.
    pub by: Actor,
}

/// A caller with its rights. They are worked out at the first use under each document, so that a new document costs
/// nothing for callers that are idle.
#[derive(Debug)]
pub struct Party {
    caller: Arc<Caller>,
    /// The revision of the document that `rights` follow.
    judged: Revision,
    rights: Rights,
}

impl Party {
    /// A caller whose rights are not worked out yet.
    pub fn new(caller: Arc<Caller>) -> Party {
        Party { caller, judged: Revision(0), rights: Rights::default() }
    }

    pub fn caller(&self) -> &Arc<Caller> {
        &self.caller
    }

    /// Its rights under a document.
    #[inline]
    pub fn rights(&mut self, in_force: &InForce) -> &Rights {
        if self.judged != in_force.revision {
            self.judge(in_force);
        }
        &self.rights
    }

    #[cold]
    fn judge(&mut self, in_force: &InForce) {
        (self.judged, self.rights) = (in_force.revision, in_force.document.rights(&self.caller));
    }

    /// Whether it has a right under a document.
    ///
    /// # Errors
    /// The refusal that names the right.
    pub fn must(&mut self, in_force: &InForce, need: Need<'_>) -> Result<(), Refusal> {
        if self.rights(in_force).meet(need) { Ok(()) } else { Err(need.refusal(&self.caller)) }
    }
}

/// The owner of a session that has a name.
pub(crate) struct Owner {
    pub(crate) party: Party,
    /// See [`Actor::trailer`].
    pub(crate) trailer: Arc<[u8]>,
}

/// The part of the state that is about access.
pub(crate) struct Access {
    pub(crate) in_force: Option<InForce>,
    /// By the place of the session's record, for as long as that exists. Anonymous sessions have no entry.
    pub(crate) callers: FreezableMap<Slot, Arc<Caller>>,
    /// The same, as commands need it.
    pub(crate) owners: Vec<Option<Box<Owner>>>,
    anonymous: Party,
    pub(crate) accounts: Accounts,
    /// Kept only while the document limits a prefix.
    pub(crate) tally: Option<Box<Tally>>,
    /// For events of the last command: the place of each among the news, and the trailer of its session.
    pub(crate) trailers: Vec<(usize, Arc<[u8]>)>,
    /// The last change that no event reports. It is news only at its own revision.
    pub(crate) audited: Option<Box<AuditRow>>,
}

impl Access {
    pub(crate) fn new() -> Access {
        Access {
            in_force: None,
            callers: FreezableMap::default(),
            owners: Vec::new(),
            anonymous: Party::new(Arc::new(Caller::anonymous())),
            accounts: Accounts::default(),
            tally: None,
            trailers: Vec::new(),
            audited: None,
        }
    }

    /// The caller of commands that name none.
    pub(crate) fn nobody(&self) -> Arc<Caller> {
        Arc::clone(&self.anonymous.caller)
    }

    #[inline]
    pub(crate) fn owner(&self, session: Slot) -> Option<&Owner> {
        self.owners.get(session as usize)?.as_deref()
    }

    /// Whether any session has ever had a name.
    #[inline]
    pub(crate) fn has_owners(&self) -> bool {
        !self.owners.is_empty()
    }

    /// What [`Access::sign`] adds to the events of a session.
    #[inline]
    pub(crate) fn trailer(&self, session: Slot) -> Option<&Arc<[u8]>> {
        self.owner(session).map(|owner| &owner.trailer)
    }

    pub(crate) fn caller_of(&self, session: Slot) -> &Arc<Caller> {
        &self.owner(session).map_or(&self.anonymous, |owner| &owner.party).caller
    }

    /// The rights of a session. `None` while no document is in force.
    #[inline]
    pub(crate) fn rights_of(&mut self, session: Slot) -> Option<&Rights> {
        let in_force = self.in_force.as_ref()?;
        Some(match self.owners.get_mut(session as usize) {
            Some(Some(owner)) => owner.party.rights(in_force),
            _ => self.anonymous.rights(in_force),
        })
    }

    /// A session belongs to this caller from now on.
    pub(crate) fn assign(&mut self, session: Slot, caller: Arc<Caller>) {
        if caller.is_anonymous() {
            return;
        }
        let at = session as usize;
        self.owners.resize_with(self.owners.len().max(at + 1), || None);
        self.callers.insert(session, Arc::clone(&caller));
        let trailer = Actor::of(&caller).trailer().into();
        self.owners[at] = Some(Box::new(Owner { party: Party::new(caller), trailer }));
    }

    /// The record of a session is gone.
    pub(crate) fn forget(&mut self, session: Slot) {
        self.accounts.leave(session);
        if self.owners.get_mut(session as usize).and_then(Option::take).is_some() {
            self.callers.remove(&session);
        }
    }

    /// The event at this place among the news is of this session.
    #[inline]
    pub(crate) fn sign(&mut self, event: usize, session: Slot) {
        if let Some(trailer) = self.trailer(session) {
            self.trailers.push((event, Arc::clone(trailer)));
        }
    }

    pub(crate) fn discard(self, garbage: &mut Garbage) {
        self.callers.discard(garbage);
        garbage.add(self.owners);
        self.accounts.discard(garbage);
    }
}
