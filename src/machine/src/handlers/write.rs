//! The guarded write: up to eight changes of keys in one step, or none (`docs/use/keys.md`).

use alloc::vec::Vec;

use palisade_types::limits::VALUE_COST;
use palisade_types::write::{Change, FailedGuard, Guard, WriteRef};
use palisade_types::{Epoch, Key, LimitKind, Mutant, Outcome, Refusal, Reply, Revision, SessionId, Ticket};

use crate::containers::slab::{NONE, Slot};
use crate::handlers::repeats::Purpose;
use crate::machine::{Effect, Machine};
use crate::records::claims::State;
use crate::records::tally::Use;

impl Machine {
    /// The order of the checks is part of the replicated behaviour.
    #[inline(never)]
    pub(crate) fn write(
        &mut self,
        session: SessionId,
        ticket: Ticket,
        write: WriteRef<'_>,
        effects: &mut Vec<Effect>,
    ) -> Reply {
        let writer = match self.new_ticket(session, ticket, Purpose::Write) {
            Ok(writer) => writer,
            Err(reply) => return self.answer_retry(session, ticket, write, reply),
        };
        if let Some(failed) = self.failed_guard(write) {
            self.finish_ticket(writer, ticket, Outcome::Refused, Purpose::Write);
            return Reply::GuardFailed { session, ticket, failed };
        }
        let refusal = write.changes().find_map(|change| self.protected(writer, write, change));
        if let Some(refusal) = refusal.or_else(|| self.no_room(writer, write)) {
            return self.refuse_ticket(writer, ticket, refusal);
        }
        self.finish_ticket(writer, ticket, Outcome::Done, Purpose::Write);
        self.keep_receipt(session, ticket, write);
        let most = if self.mutants.has(Mutant::HalfWriteApplied) { 1 } else { usize::MAX };
        for change in write.changes().take(most) {
            let key = Key::new(change.key()).expect("checked when the command was decoded");
            match change.value() {
                Some(value) => self.set_value(
                    writer,
                    key,
                    value.into(),
                    matches!(change, Change::Lasting { .. }),
                    None,
                    effects,
                ),
                None => _ = self.delete_value(writer, &key, effects),
            }
        }
        Reply::Written { session, ticket, revision: self.applied }
    }

    pub(crate) fn failed_guard(&self, write: WriteRef<'_>) -> Option<FailedGuard> {
        write.guards().zip(0..).find_map(|(condition, guard)| {
            let (is_true, modified) = match condition {
                Guard::Revision { key, modified } => {
                    let present = self.values.find(key).map_or(Revision(0), |value| value.modified);
                    (present == modified || self.mutants.has(Mutant::GuardIgnored), present)
                }
                Guard::Held { key, epoch } => {
                    (self.is_held(key, epoch) || self.mutants.has(Mutant::LostHolderWrites), Revision(0))
                }
            };
            (!is_true).then_some(FailedGuard { guard, modified })
        })
    }

    /// Whether a live session has this grant. A key that waits for a sweep or is in quarantine does not count.
    fn is_held(&self, key: &str, epoch: Epoch) -> bool {
        let lock =
            self.locks.find_slot(key.as_bytes()).filter(|&lock| self.locks.records[lock].holder != NONE);
        // Holders come in the order of their epochs.
        let claim =
            lock.and_then(|lock| self.holders_of(lock).find(|&claim| self.tenure_of(claim).0 >= epoch));
        claim.is_some_and(|claim| {
            self.tenure_of(claim).0 == epoch && self.claims.records[claim].state == State::Held
        })
    }

    /// Why the present owner or kind of a key forbids a change. The guards are true by now.
    fn protected(&self, writer: Slot, write: WriteRef<'_>, change: Change<'_>) -> Option<Refusal> {
        let (key, present) = (change.key(), self.values.find(change.key())?);
        let is_named = || {
            write.guards().any(|guard| matches!(guard, Guard::Revision { key: named, .. } if named == key))
        };
        match (change, present.is_lasting()) {
            // A key keeps its kind, so that a follower of one kind sees it come and go.
            (Change::Lasting { .. }, false) | (Change::Ephemeral { .. }, true) => {
                Some(Refusal::other_kind(key, present.is_lasting()))
            }
            (_, true) => None,
            // A sweep expects to find the keys of ended sessions as they were left.
            (_, false) => {
                self.owned_by_other(writer, key).filter(|_| present.ending.is_some() || !is_named())
            }
        }
    }

    /// Why there is no room for what a write adds. What the same write frees does not count.
    fn no_room(&mut self, writer: Slot, write: WriteRef<'_>) -> Option<Refusal> {
        let session = &self.sessions.records[writer];
        let (mut added, mut grown) = (Vec::new(), Vec::new());
        let (mut more, mut more_lasting) = (0, 0);
        for change in write.changes() {
            let (key, Some(value)) = (change.key(), change.value()) else { continue };
            let (present, is_lasting) = (self.values.find(key), matches!(change, Change::Lasting { .. }));
            let bytes = match present {
                Some(present) => value.len().saturating_sub(present.bytes.len()) as u64,
                None => VALUE_COST + (key.len() + value.len()) as u64,
            };
            more += bytes;
            more_lasting += if is_lasting { bytes } else { 0 };
            let owner = (!is_lasting).then_some(writer);
            let is_added = present.is_none_or(|present| !is_lasting && present.session != session.opened);
            if is_added {
                added.push((owner, key, if is_lasting { Use::Kept } else { Use::Key }, 1));
            }
            let whole = VALUE_COST + (key.len() + value.len()) as u64;
            grown.push((owner, key, Use::Bytes, if is_added { whole } else { bytes }));
        }
        let lasting = added.iter().filter(|(owner, ..)| owner.is_none()).count();
        let (ephemeral, keys_max) = (added.len() - lasting, self.limits.keys_per_session);
        if ephemeral > 0 && session.keys() + ephemeral > keys_max as usize {
            return Some(LimitKind::KeysPerSession.exceeded(keys_max));
        }
        let counts = self.lasting_counts();
        if lasting > 0 && counts.keys + lasting as u64 > self.lasting_keys_max {
            return Some(LimitKind::LastingKeys.exceeded(self.lasting_keys_max));
        }
        let over_share = || self.over_share(LimitKind::LastingBytes, counts.bytes + more_lasting);
        (more_lasting > 0)
            .then(over_share)
            .flatten()
            .or_else(|| self.over_quota(more).filter(|_| more > 0))
            .or_else(|| self.access.over_bounds_of_all(&added))
            .or_else(|| self.access.over_bounds_of_all(&grown))
    }
}
