//! How the members of a pool divide its places (`docs/use/share.md`). This is only advice: places are granted as to any
//! other caller, so a wrong share cannot give a place two holders. Each `now` is a [stamp](Machine::stamp).

use alloc::vec::Vec;
use core::cmp::Reverse;

use palisade_types::pool::{PoolMember, Share, place_of};
use palisade_types::{CompactSort, Key, PoolSize, Refusal, SessionId, Ticket};

use crate::containers::slab::Slot;
use crate::machine::Machine;
use crate::records::claims::{State, flag};

/// How often a member asks, and how often while it lacks places.
const ASK_EVERY_MS: u32 = 1_000;
const ASK_SOON_MS: u32 = 250;
/// A new fleet waits until nobody has joined for the TTL divided by this. Otherwise its first member would take all.
const GATHERING: u64 = 10;

struct Member {
    claim: Slot,
    session: SessionId,
    ceiling: u16,
    for_ms: u64,
    ttl_ms: u64,
}

/// Deals places out one at a time, in the order of the members, and skips those that are at their ceilings. So a
/// member more raises nobody's share, a member less lowers nobody's, and the fewest places move.
fn deal(places: u16, ceilings: impl Iterator<Item = u16>) -> Vec<u16> {
    let ceilings: Vec<u16> = ceilings.collect();
    let dealt = |rounds: u16| ceilings.iter().map(|it| u32::from(rounds.min(*it))).sum::<u32>();
    let higher = |rounds: u16, bit: u32| Some(rounds | 1 << bit).filter(|it| dealt(*it) <= places.into());
    let rounds =
        (0..=PoolSize::MAX.get().ilog2()).rfold(0, |rounds, bit| higher(rounds, bit).unwrap_or(rounds));
    let mut left = u32::from(places) - dealt(rounds);
    let share = |&ceiling: &u16| {
        let gets_more = ceiling > rounds && left > 0;
        left -= u32::from(gets_more);
        ceiling.min(rounds) + u16::from(gets_more)
    };
    ceilings.iter().map(share).collect()
}

impl Machine {
    /// The live members, in the order in which they joined.
    fn members_of(&self, pool: Slot, now: u64) -> Vec<Member> {
        let member = |claim| {
            let record = Some(&self.claims.records[claim]).filter(|it| it.state == State::Held)?;
            let session = &self.sessions.records[record.session];
            Some(Member {
                claim,
                session: self.id(session.opened),
                ceiling: self.candidates.ceiling(claim)?.get(),
                for_ms: self.calendar.ago(now, record.since.clock_ms),
                ttl_ms: session.ttl_ms().into(),
            })
        };
        self.holders_of(pool).filter_map(member).collect()
    }

    /// The places that a member's session holds, newest first.
    fn places_of(&self, member: Slot, pool: &str) -> Vec<u16> {
        let open = &self.sessions.records[self.claims.records[member].session].open;
        let claims = open.iter().map(|(_, claim)| &self.claims.records[claim]);
        let held = claims.filter(|claim| claim.flags & flag::PLACE != 0 && claim.state != State::Queued);
        let locks = held.map(|claim| &self.locks.records[claim.lock]);
        let own =
            locks.filter_map(|lock| Some((lock.epoch, place_of(&lock.key).filter(|it| it.0 == pool)?.1)));
        let mut own: Vec<_> = own.collect();
        own.compact_sort_by_key(|(epoch, _)| Reverse(*epoch));
        own.into_iter().map(|(_, place)| place).collect()
    }

    /// What the member with this ticket should do. `silence_ms` tells how long ago a session was renewed.
    ///
    /// A member is *settled* once it has renewed its session a TTL after joining. Only settled members take places from
    /// others. So a new member in a rolling deploy inherits the places of the next one that stops, and a member in a
    /// crash loop disturbs nobody.
    ///
    /// # Errors
    /// If the ticket is not that of a member of this pool.
    pub fn share(
        &self,
        (session, ticket): (SessionId, Ticket),
        key: &Key,
        now: u64,
        silence_ms: impl Fn(SessionId) -> Option<u64>,
    ) -> Result<Share, Refusal> {
        let own = self.held_claim(self.find_session(session).ok_or_else(|| self.gone(session))?, ticket)?;
        let pool = self.claims.records[own].lock;
        let lock = &self.locks.records[pool];
        if lock.key != *key || !lock.has_member(&self.claims.records[own]) {
            return Err(Refusal::TicketMismatch { ticket });
        }
        let (size, members) = (self.pools.sizes[key].now, self.members_of(pool, now));
        let places = self.pools.in_service(pool, size);
        let share_among = |members: &[&Member]| {
            let shares = deal(places, members.iter().map(|it| it.ceiling));
            members.iter().position(|it| it.claim == own).map_or(0, |rank| shares[rank])
        };
        let is_settled = |it: &&Member| silence_ms(it.session).is_some_and(|ms| it.for_ms >= it.ttl_ms + ms);
        let share = share_among(&Vec::from_iter(&members));
        let keep = match members.iter().any(|it| is_settled(&it)) {
            true => {
                share_among(&Vec::from_iter(members.iter().filter(|it| it.claim == own || is_settled(it))))
            }
            false => share,
        };
        let gathers = self.pools.held(pool) == 0
            && members.first().is_some_and(|it| it.for_ms < it.ttl_ms)
            && members.last().is_some_and(|it| it.for_ms < it.ttl_ms / GATHERING);
        let (serving, mut give_back): (Vec<u16>, Vec<u16>) =
            self.places_of(own, key).into_iter().partition(|it| self.pools.is_in_service(pool, size, *it));
        give_back.extend(&serving[..serving.len().saturating_sub(keep.into())]);
        let room: u32 = members.iter().map(|it| u32::from(it.ceiling)).sum();
        Ok(Share {
            take: if gathers { 0 } else { share },
            free: self.pools.vacant(pool, size),
            give_back,
            of: size.get(),
            unassigned: if gathers { 0 } else { u32::from(places).saturating_sub(room) as u16 },
            next_ms: if serving.len() < share.into() { ASK_SOON_MS } else { ASK_EVERY_MS },
        })
    }

    /// The members of a pool with their shares.
    pub fn pool_members(&self, key: &Key, now: u64) -> Vec<PoolMember> {
        let Some((pool, size)) = self.locks.find_slot(key.as_bytes()).zip(self.pools.sizes.get(key)) else {
            return Vec::new();
        };
        let members = self.members_of(pool, now);
        let shares = deal(self.pools.in_service(pool, size.now), members.iter().map(|it| it.ceiling));
        let row = |(Member { claim, session, ceiling, for_ms, .. }, share)| PoolMember {
            session,
            owner: self.sessions.records[self.claims.records[claim].session].owner.clone(),
            held: self.places_of(claim, key).len() as u16,
            share,
            max_places: ceiling,
            for_ms,
        };
        members.into_iter().zip(shares).map(row).collect()
    }

    /// The free places of all pools that have members.
    pub fn unassigned_places(&self) -> u64 {
        let size = |pool: Slot| self.pools.sizes[&self.locks.records[pool].key].now;
        self.pools.shared.iter().map(|pool| u64::from(self.pools.vacant(*pool, size(*pool)))).sum()
    }
}
