//! The waits of a shard, for the search for deadlocks (`docs/internals/deadlocks.md`). They decide nothing here.

use alloc::vec::Vec;

use palisade_types::limits::FIND_SCAN_MAX;
use palisade_types::waits::{ClaimState, Held, HeldGrants, SessionGroup, WAIT_ROWS_MAX, WaitRow};
use palisade_types::{HolderInfo, Reply, SessionId, Ticket};

use crate::containers::slab::{NONE, Slot};
use crate::machine::Machine;
use crate::records::claims::{Claim, State, flag};

impl Machine {
    /// Records what the caller of a claim holds, for as long as the claim waits.
    pub(crate) fn explain_wait(&mut self, session: SessionId, ticket: Ticket, holding: HeldGrants) -> Reply {
        let Some(slot) = self.find_session(session) else { return self.not_live(session) };
        if let Some(claim) = self.sessions.records[slot].open.find(ticket) {
            self.claims.explain(claim, holding);
        }
        Reply::WaitExplained
    }

    /// A page of the claims that wait, and of those that hold an awaited key or the key `also`. Candidates of elections
    /// do not count as waiting. It starts at the cursor `from`, and returns the cursor of the next page.
    pub fn list_waits(
        &self,
        also: Option<&str>,
        is_shown: impl Fn(&str) -> bool,
        from: u32,
        now: u64,
    ) -> (Vec<WaitRow>, Option<u32>) {
        let also = also.and_then(|key| self.locks.find_slot(key.as_bytes()));
        let mut rows = Vec::new();
        if self.claims.counts().waiting == 0 && also.is_none() {
            return (rows, None);
        }
        let unawaited = also.filter(|lock| from == 0 && self.locks.records[*lock].queue.len == 0);
        rows.extend(
            unawaited.and_then(|lock| self.reservation_wait_row(lock, now)).filter(|row| is_shown(&row.key)),
        );
        // A claim keeps its slot while queues move, so no page repeats a claim.
        for slot in from..self.claims.records.end() {
            if rows.len() >= WAIT_ROWS_MAX || (slot - from) as usize == FIND_SCAN_MAX {
                return (rows, Some(slot));
            }
            let Some(claim) = self.claims.records.get(slot) else { continue };
            let is_first = claim.state == State::Queued && claim.prev == NONE;
            let reserved = is_first.then(|| self.reservation_wait_row(claim.lock, now)).flatten();
            rows.extend(
                self.wait_row(slot, claim, also, now)
                    .into_iter()
                    .chain(reserved)
                    .filter(|row| is_shown(&row.key)),
            );
        }
        (rows, None)
    }

    /// A reservation has no claim, so its row comes with that of its first waiter. It waits for nothing.
    fn reservation_wait_row(&self, lock: Slot, now: u64) -> Option<WaitRow> {
        let HolderInfo { session, owner, epoch, mode, held_ms, standing, .. } = self.stand_in(lock, now)?;
        let (key, state) = (
            self.locks.records[lock].key.clone(),
            ClaimState::Holds(Held { epoch, mode, standing, place: None }),
        );
        Some(WaitRow { key, session, group: SessionGroup(0), owner, for_ms: held_ms, state })
    }

    fn wait_row(&self, slot: Slot, claim: &Claim, also: Option<Slot>, now: u64) -> Option<WaitRow> {
        let (lock, state) = match claim.state {
            State::Queued if claim.stands_by => return None,
            State::Queued => {
                (claim.lock, ClaimState::Waits { holding: self.claims.explained.get(&slot).cloned() })
            }
            // An offer ends without anybody's release, so it cannot be part of a deadlock.
            _ if !claim.is_granted() => return None,
            _ if self.locks.records[claim.lock].has_member(claim) => return None,
            _ => {
                let is_place = claim.flags & flag::PLACE != 0;
                let pool = is_place.then(|| self.pool_of(&self.locks.records[claim.lock].key)).flatten();
                let lock = pool.map_or(claim.lock, |(pool, _)| pool);
                let is_awaited = self.claims.first_waiter(&self.locks.records[lock].queue).is_some();
                if !is_awaited && also != Some(lock) && also != Some(claim.lock) {
                    return None;
                }
                let info = self.claim_info(slot, now);
                let place = pool.map(|(pool, place)| (place, self.pools.held(pool)));
                let held = Held { epoch: info.epoch, mode: info.mode, standing: info.standing, place };
                (lock, ClaimState::Holds(held))
            }
        };
        let session = &self.sessions.records[claim.session];
        Some(WaitRow {
            key: self.locks.records[lock].key.clone(),
            session: self.id(session.opened),
            group: SessionGroup::of(session.token),
            owner: session.owner.clone(),
            for_ms: self.calendar.ago(now, claim.since.clock_ms),
            state,
        })
    }
}
