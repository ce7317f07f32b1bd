//! The machine of a snapshot's records: places, links and indexes. Nothing is followed before it is known to
//! lead to a record, and nothing that could go round in circles is followed further than it says.

use palisade_types::ClusterVersion;

use super::SnapshotFault;
use super::restore::Seen;
use crate::containers::slab::{NONE, Slot};
use crate::containers::steps::StepBudget;
use crate::machine::Machine;
use crate::records::claims::{Claim, List, State};
use crate::records::locks::Role;
use crate::records::session::Life;

pub(super) type Checked = Result<(), SnapshotFault>;

pub(super) fn require(holds: bool, what: &'static str) -> Checked {
    if holds { Ok(()) } else { Err(SnapshotFault::Contradiction(what)) }
}

fn found<T>(it: Option<T>, what: &'static str) -> Result<T, SnapshotFault> {
    it.ok_or(SnapshotFault::Contradiction(what))
}

impl Machine {
    /// Makes the links between records that have come one by one, and judges the whole.
    pub(super) async fn join(&mut self, seen: Seen) -> Checked {
        let mut budget = StepBudget::default();
        let budget = &mut budget;
        let is_past = self.members_at() <= self.index();
        require(is_past, "the members come from a log entry that was not applied")?;
        let is_whole = self.sessions.records.is_whole(budget).await
            && self.locks.is_whole(budget).await
            && self.claims.records.is_whole(budget).await
            && self.holders.holds_mut().is_whole(budget).await
            && self.holders.groups_mut().is_whole(budget).await;
        require(is_whole, "a table entry is both used and free, or neither")?;
        require(
            self.resources.restore_last(seen.resources_last)
                && (self.has_reserves() || self.resources.pins() == 0),
            "a resource claim is newer than the snapshot",
        )?;
        let waiting = self.link_claims(budget).await?;
        self.link_holders(waiting, budget).await?;
        if !self.pools.sizes.is_empty() {
            self.link_places(budget).await;
        }
        self.link_queues(waiting, budget).await?;
        self.link_backlog(budget).await?;
        self.link_due(budget).await?;
        require(
            seen.waiting == seen.ending.len(),
            "an ephemeral key is marked for removal, but is not queued for removal",
        )?;
        self.link_values(budget).await?;
        self.judge(budget).await?;
        self.link_offers(budget).await?;
        self.count_all(budget).await;
        for _ in seen.dead {
            budget.one().await;
        }
        for _ in seen.ending {
            budget.one().await;
        }
        Ok(())
    }

    /// Claims are of sessions and keys that are there, and each ticket is one claim. Returns how many wait.
    async fn link_claims(&mut self, budget: &mut StepBudget) -> Result<usize, SnapshotFault> {
        let mut waiting = 0;
        let Machine { claims, sessions, locks, .. } = self;
        for (slot, claim) in claims.records.iter() {
            budget.one().await;
            require(locks.records.get(claim.lock).is_some(), "a claim refers to an unknown key")?;
            require(sessions.records.get(claim.session).is_some(), "a claim refers to an unknown session")?;
            let session = &mut sessions.records[claim.session];
            require(session.open.find(claim.ticket).is_none(), "two claims have the same ticket")?;
            require(!session.tickets.is_finished(claim.ticket), "a claim has a finished ticket")?;
            session.open.add(claim.ticket, slot);
            session.open.held += u32::from(claim.state != State::Queued);
            waiting += usize::from(claim.state == State::Queued);
            let is_dead = matches!(claim.state, State::Ending | State::Quarantined);
            require(
                session.is_live() != is_dead,
                "a claim is live but its session has ended, or the reverse",
            )?;
            if claim.state == State::Quarantined {
                sessions.quarantine(claim.session);
            }
        }
        for (_, session) in sessions.records.iter() {
            budget.one().await;
            require(session.is_live() || session.open.held > 0, "a session has ended and holds nothing")?;
        }
        Ok(waiting)
    }

    /// Every claim that does not wait holds its key: alone, or in the group of the key's holders.
    async fn link_holders(&self, waiting: usize, budget: &mut StepBudget) -> Checked {
        let (mut holders, mut held, mut groups, mut free) = (0, 0, 0, 0);
        for (slot, lock) in self.locks.records.iter() {
            budget.one().await;
            if lock.holder == NONE {
                free += u32::from(!lock.is_kept());
                continue;
            }
            let first =
                found(self.claims.records.get(lock.holder), "a key's holder refers to an unknown claim")?;
            require(first.lock == slot && first.state != State::Queued, "a key's holder does not hold it")?;
            if !first.is_shared() {
                require(
                    lock.chunk_or_group == NONE && first.chunk_or_hold == NONE,
                    "an exclusive holder is in a group of shared holders",
                )?;
                holders += 1;
                continue;
            }
            groups += 1;
            held += self.link_group(slot, budget).await?;
        }
        require(
            free == self.locks.idle_slots(),
            "the list of idle keys does not match the keys without holders",
        )?;
        require(groups == self.holders.groups_slab().len(), "a group of holders belongs to no key")?;
        require(held == self.holders.holds().len(), "a shared holder is in no group")?;
        require(holders + held + waiting == self.claims.records.len(), "a claim neither holds nor waits")
    }

    /// Pools learn who holds their places, and whether they have members.
    async fn link_places(&mut self, budget: &mut StepBudget) {
        for (slot, lock) in self.locks.records.iter() {
            budget.one().await;
            self.pools.shared.extend((lock.role == Role::Pool && lock.holder != NONE).then_some(slot));
            if let Some((pool, place)) = self.pool_of(&lock.key).filter(|_| lock.holder != NONE) {
                self.pools.take(pool, place, lock.holder);
            }
        }
    }

    /// How many share a key.
    async fn link_group(&self, slot: Slot, budget: &mut StepBudget) -> Result<usize, SnapshotFault> {
        let lock = &self.locks.records[slot];
        let group = found(self.holders.groups_slab().get(lock.chunk_or_group), "a shared key has no group")?;
        let (mut at, tail) = group.ends();
        let (mut before, mut len, mut ending, mut last) = (NONE, 0, 0, 0);
        let lowest = self.holders.holds().get(at).map_or(0, |hold| hold.epoch.0);
        while at != NONE {
            budget.one().await;
            let hold = found(self.holders.holds().get(at), "a group refers to an unknown holder")?;
            let claim = found(self.claims.records.get(hold.claim), "a holder has no claim")?;
            let is_its = claim.lock == slot && claim.chunk_or_hold == at && claim.state != State::Queued;
            require(is_its && claim.is_shared(), "a holder refers to the wrong claim")?;
            require(
                before != NONE || hold.claim == lock.holder,
                "a key and its group disagree on the first holder",
            )?;
            let (prev, next) = hold.links();
            require(prev == before && hold.epoch.0 > last, "holders are not in order")?;
            let is_fence = hold.barrier.0 > 0 && hold.barrier.0 <= lowest && hold.epoch <= lock.epoch;
            require(is_fence, "the fences of two holders are inconsistent")?;
            ending += u32::from(claim.state == State::Ending);
            (before, at, len, last) = (at, next, len + 1, hold.epoch.0);
        }
        let is_whole = tail == before && len == group.len && len > 0 && ending == group.ending;
        require(is_whole, "a group's counts do not match its holders")?;
        Ok(len as usize)
    }

    /// Queues are of waiters for their key; each stands in one.
    async fn link_queues(&mut self, waiting: usize, budget: &mut StepBudget) -> Checked {
        let Machine { locks, claims, .. } = self;
        let mut queued = 0;
        for (slot, lock) in locks.records.iter() {
            budget.one().await;
            require(
                lock.queue.len == 0
                    || lock.holder != NONE
                    || lock.role == Role::Pool
                    || lock.has_reservation(),
                "a free key has waiters",
            )?;
            let belongs = |c: &Claim| c.lock == slot && c.state == State::Queued;
            require(claims.is_list(&lock.queue, belongs, budget).await, "a queue is broken")?;
            claims.restore_chunks(&lock.queue, lock.class, budget).await;
            queued += lock.queue.len as usize;
        }
        require(queued == waiting, "a waiter is in no queue")
    }

    /// The backlog is of the keys of the dead, and who is on no list has no neighbours.
    async fn link_backlog(&self, budget: &mut StepBudget) -> Checked {
        for (list, is_wanted) in [(&self.wanted, true), (&self.unwanted, false)] {
            let fits = |c: &Claim| c.state == State::Ending && self.is_wanted(c) == is_wanted;
            require(self.claims.is_list(list, fits, budget).await, "the backlog is broken")?;
        }
        let mut ending = 0;
        for (_, claim) in self.claims.records.iter() {
            budget.one().await;
            let is_alone = claim.prev == NONE && claim.next == NONE;
            match claim.state {
                State::Ending => ending += 1,
                State::Queued => {}
                State::Offered | State::Held | State::Quarantined => {
                    require(is_alone, "a holder is also in a queue or in the backlog")?
                }
            }
        }
        require(
            ending == self.wanted.len as u64 + u64::from(self.unwanted.len),
            "a key of an ended session is missing from the backlog",
        )
    }

    async fn link_offers(&mut self, budget: &mut StepBudget) -> Checked {
        for (slot, claim) in self.claims.records.iter() {
            budget.one().await;
            require(self.offer_fits(claim), "a claim has an offer that it cannot get")?;
            if let Some(offer) = self.offer(slot) {
                self.offers.insert(&offer);
            }
        }
        Ok(())
    }

    async fn link_due(&self, budget: &mut StepBudget) -> Checked {
        for &slot in &self.due {
            budget.one().await;
            let lock = found(self.locks.records.get(slot), "a key that is due for a grant does not exist")?;
            require(lock.is_due(), "a key is listed as due for a grant, but is not marked as due")?;
        }
        let mut marked = 0;
        for (_, lock) in self.locks.records.iter() {
            budget.one().await;
            marked += usize::from(lock.is_due());
        }
        require(marked == self.due.len(), "the list of keys that are due for a grant is incomplete")
    }

    /// Sessions count their ephemeral keys.
    async fn link_values(&mut self, budget: &mut StepBudget) -> Checked {
        let Machine { values, sessions, version, .. } = self;
        for (session, count) in values.owners() {
            budget.one().await;
            let slot = found(sessions.find(session), "an ephemeral key refers to an unknown session")?;
            if let Life::Live { values, .. } = &mut sessions.records[slot].life {
                *values = count;
            }
        }
        for (_, value) in values.iter() {
            budget.one().await;
            let fits = value.ending.is_none() || sessions.find(value.session).is_none();
            require(fits, "an ephemeral key of a live session is marked for removal")?;
            let owner = sessions.find(value.session).map(|slot| &sessions.records[slot]);
            let was_put = |ticket| owner.map_or(value.ending.is_some(), |it| it.tickets.is_finished(ticket));
            require(value.registration.is_none_or(|it| was_put(it.ticket)), "a registration has no put")?;
            let may_last = value.ending.is_none() && *version >= ClusterVersion::WRITES;
            require(
                may_last || !value.is_lasting(),
                "a lasting key is marked for removal, or the cluster version has no lasting keys",
            )?;
        }
        Ok(())
    }
}

impl List {
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0 && self.head == NONE && self.tail == NONE
    }
}
