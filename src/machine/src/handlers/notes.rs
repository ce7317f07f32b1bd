//! Notes: who may write them (`docs/use/once.md`).
//!
//! A writer is judged by its session and ticket, not by its epoch. A session that has ended keeps the key's newest
//! epoch for as long as the key waits in the backlog or in quarantine.

use alloc::vec::Vec;

use palisade_types::limits::{KEY_COST, NOTE_COST, NOTES_MAX};
use palisade_types::{
    BadRequestKind, LimitKind, Mutant, Note, NoteEvent, Outcome, Refusal, Reply, SessionId, Ticket, Value,
};

use crate::containers::slab::Slot;
use crate::handlers::repeats::Purpose;
use crate::machine::{Effect, Machine};
use crate::records::locks::mark;
use crate::records::past::When;
use crate::records::tally::Use;

/// An existing note may grow to this size in a full state.
const SHORT_NOTE_BYTES: usize = 512;

/// A command of one step, by the holder of a key.
#[derive(Clone, Copy)]
pub(crate) struct ByHolder {
    pub(crate) session: SessionId,
    /// Its own ticket, which makes a repetition harmless.
    pub(crate) ticket: Ticket,
    /// The ticket of the grant.
    pub(crate) holds: Ticket,
}

impl Machine {
    /// Answers a holder's command and finishes its ticket. Returns the claim if the command is to be carried out.
    /// The order of the questions is part of the replicated behaviour.
    pub(crate) fn accept_from_holder(
        &mut self,
        ByHolder { session, ticket, holds }: ByHolder,
        purpose: Purpose<'_>,
        objection: impl FnOnce(&Machine, Slot) -> Option<Refusal>,
        effects: &mut Vec<Effect>,
    ) -> Option<Slot> {
        let judged = self.new_ticket(session, ticket, purpose).and_then(|owner| {
            let claim =
                self.held_claim(owner, holds).and_then(|claim| objection(self, claim).map_or(Ok(claim), Err));
            // A write whose `holds` is its own ticket has just finished that ticket, and is told so like its repeats.
            let own =
                (holds == ticket).then_some(Refusal::TicketFinished { ticket, outcome: Outcome::Refused });
            let claim = claim.map_err(|refusal| self.refuse_ticket(owner, ticket, own.unwrap_or(refusal)))?;
            self.finish_ticket(owner, ticket, Outcome::Done, purpose);
            Ok(claim)
        });
        let (reply, claim) = match judged {
            Ok(claim) => (Reply::Finished { session, ticket, outcome: Outcome::Done }, Some(claim)),
            Err(reply) => (reply, None),
        };
        effects.push(Effect::Reply(reply));
        claim
    }

    /// Writes a note, and releases the key in the same step if asked to. A refusal does neither.
    pub(crate) fn set_note(
        &mut self,
        at: When,
        by: ByHolder,
        value: &[u8],
        release: bool,
        effects: &mut Vec<Effect>,
    ) {
        if self.mutants.has(Mutant::QuarantinedWritesNote)
            && let Some(dead) = self.sessions.find_quarantined(by.session.opened)
            && let Ok(claim) = self.held_claim(dead, by.holds)
        {
            self.write_note(self.claims.records[claim].lock, Some(dead), value);
        }
        let purpose = Purpose::SetNote { holds: by.holds, value, release };
        let Some(claim) = self.accept_from_holder(by, purpose, |m, claim| m.no_note(claim, value), effects)
        else {
            return;
        };
        let record = &self.claims.records[claim];
        self.write_note(record.lock, Some(record.session), value);
        if release {
            self.release_held(at, claim, effects);
        }
    }

    /// Why a holder may not write this note. One that is no longer than the last needs no room.
    fn no_note(&self, claim: Slot, value: &[u8]) -> Option<Refusal> {
        let claim = &self.claims.records[claim];
        if claim.is_shared() && !self.mutants.has(Mutant::SharedHolderWritesNote) {
            return Some(BadRequestKind::NotExclusive.into());
        }
        let key = &self.locks.records[claim.lock].key;
        let before = self.notes.by_key.get(key).map_or(0, |note| note.value.len());
        let longer = value.len().checked_sub(before).filter(|longer| *longer > 0)? as u64;
        let (more, of_key) = match before {
            0 if self.notes.by_key.len() >= NOTES_MAX => {
                return Some(LimitKind::Notes.exceeded(NOTES_MAX as u64));
            }
            0 if let Some(refusal) = self.access.over_prefix(key, Use::Kept, 1) => return Some(refusal),
            0 => (NOTE_COST + longer, KEY_COST + key.len() as u64),
            _ => (longer, 0),
        };
        let kept = self.notes.share_bytes() + more + of_key;
        // A cursor that gains a digit keeps working in a full state. The share of notes bounds that growth.
        let is_reserved = self.has_reserves() && before > 0 && value.len() <= SHORT_NOTE_BYTES;
        self.over_share(LimitKind::NoteBytes, kept).or_else(|| match is_reserved {
            true => None,
            false => {
                self.over_quota(more).or_else(|| self.access.over_prefix(key, Use::Bytes, more + of_key))
            }
        })
    }

    /// The one place where a note changes. No bytes remove it. The key is held, or about to be forgotten.
    pub(crate) fn write_note(&mut self, lock: Slot, writer: Option<Slot>, value: &[u8]) {
        let lock = &mut self.locks.records[lock];
        if !lock.has_note() && value.is_empty() {
            return;
        }
        self.access.count(
            None,
            &lock.key,
            Use::Kept,
            i64::from(!value.is_empty()) - i64::from(lock.has_note()),
        );
        lock.set(mark::NOTE, !value.is_empty());
        let (key, note) = (lock.key.clone(), Note { value: Value::from(value), epoch: lock.epoch });
        let before = self.kept();
        self.notes.set(&key, note.clone());
        self.count_kept(&key, before);
        let writer = writer.map(|writer| &self.sessions.records[writer]);
        let session = writer.map(|writer| self.id(writer.opened)).unwrap_or_default();
        let owner = writer.and_then(|writer| writer.owner.clone());
        self.noted.push(NoteEvent { revision: self.applied, key, session, owner, note, is_present: false });
    }
}
