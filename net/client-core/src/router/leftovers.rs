//! What a session has left behind in the cluster when its lease lapsed.
//!
//! After an outage the cluster gives that session a full TTL again. Its keys would stay blocked for so long, and a lock
//! with quarantine until an operator acts. So they are freed with the session's token, as soon as no work needs them.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use palisade_types::{Key, OnDeath};
use palisade_wire::Request;

use super::claims::Claims;
use super::outbox::PartId;
use super::part::Part;
use crate::api::{ClaimId, SessionHandle};

#[derive(Debug, Default)]
struct OfSession {
    claims: Vec<ClaimId>,
    keys: BTreeMap<Key, Request>,
}

/// Each leftover is kept as the request that frees it.
#[derive(Debug, Default)]
pub(super) struct Leftovers {
    pub(super) are_kept: bool,
    sessions: BTreeMap<SessionHandle, OfSession>,
    /// A downgrade has two tickets.
    claims: BTreeMap<ClaimId, Vec<Request>>,
    /// These are needed only if the close of the part is never confirmed.
    closing: BTreeMap<PartId, Vec<Request>>,
    pub(super) due: Vec<Request>,
}

impl Leftovers {
    /// Takes over from a part that has lapsed, or is about to be closed.
    pub(super) fn take_over(&mut self, part: &mut Part, claims: &Claims, is_closing: bool) {
        let Some(session) = part.id.filter(|_| self.are_kept && !part.is_closing) else { return };
        let (name, token) = (part.name, part.token);
        let with_token = |request| Request::WithToken { token, request: Box::new(request) };
        let deletes: Vec<_> = ::core::mem::take(&mut part.keys)
            .into_iter()
            .map(|key| {
                (key.clone(), with_token(Request::Delete { session, ticket: part.next_ticket(), key }))
            })
            .collect();
        let releases =
            part.tickets.iter().map(|(&ticket, &id)| (id, with_token(Request::Release { session, ticket })));
        if is_closing {
            let all =
                releases.map(|(_, request)| request).chain(deletes.into_iter().map(|(_, request)| request));
            self.closing.insert(name, all.collect());
            return;
        }
        let kept = self.sessions.entry(name.session).or_default();
        kept.keys.extend(deletes);
        for (id, release) in releases {
            match claims.get(id).filter(|claim| claim.is_granted()).map(|claim| claim.spec.on_death) {
                None => self.due.push(release),
                // Its work was interrupted.
                Some(OnDeath::Quarantine) => {}
                Some(_) => {
                    kept.claims.push(id);
                    self.claims.entry(id).or_default().push(release);
                }
            }
        }
    }

    pub(super) fn end_close(&mut self, part: PartId, has_timed_out: bool) {
        self.due.extend(self.closing.remove(&part).filter(|_| has_timed_out).into_iter().flatten());
    }

    pub(super) fn free_claim(&mut self, claim: ClaimId) {
        self.due.extend(self.claims.remove(&claim).into_iter().flatten());
    }

    pub(super) fn free_key(&mut self, session: SessionHandle, key: &Key) {
        self.due.extend(self.sessions.get_mut(&session).and_then(|kept| kept.keys.remove(key)));
    }

    pub(super) fn free_session(&mut self, session: SessionHandle) {
        let OfSession { claims, keys } = self.sessions.remove(&session).unwrap_or_default();
        claims.into_iter().for_each(|claim| self.free_claim(claim));
        self.due.extend(keys.into_values());
    }
}
