//! Reading ahead: what the next commands of a block will work on is fetched into the caches together.
//!
//! Each command looks a session and a key up, and every step of that waits for memory before the next
//! can begin. Across commands the steps do not depend on each other, so a pass over several commands
//! that takes one step of each at a time waits once where applying them would wait for each. The shorter
//! the body of a pass, the more of its loads the CPU has under way at once.

use alloc::sync::Arc;
use core::hint::black_box;

use palisade_types::{Name, Revision, SessionId, SessionToken, Ticket};

use crate::command::CommandRef;
use crate::containers::few::{AHEAD, Few};
use crate::containers::slab::{NONE, Slot};
use crate::machine::Machine;
use crate::records::idle::Rank;
use crate::records::locks::Lock;
use crate::records::session::Session;

impl Machine {
    /// Fetches what the next few commands will work on into the caches, and returns how many commands
    /// it has looked at: come back when they have been applied. Changes nothing and decides nothing; a
    /// wrong guess costs time.
    pub fn warm<'a>(&self, commands: &mut impl Iterator<Item = &'a [u8]>) -> usize {
        let (mut acquires, mut releases, mut count) = (Few::new(), Few::new(), 0);
        for command in commands.take(AHEAD) {
            count += 1;
            match CommandRef::decode(command) {
                Ok(CommandRef::Acquire { session, key, resource, .. }) => {
                    acquires.push((session.opened, self.locks.hash_of(key), resource))
                }
                Ok(CommandRef::Release { session, ticket }) => releases.push((session.opened, ticket)),
                _ => {}
            }
        }
        if acquires.items().len() > 1 {
            self.warm_acquires(&acquires);
        }
        if releases.items().len() > 1 {
            self.warm_releases(&releases);
        }
        count
    }

    /// The same for sessions whose tokens are about to be checked.
    pub fn warm_tokens(&self, sessions: &[(SessionToken, SessionId)]) {
        for chunk in sessions.chunks(AHEAD) {
            let mut few = Few::new();
            chunk.iter().for_each(|(_, session)| few.push(session.opened));
            let records =
                few.pass(|opened| self.sessions.guess(opened)).pass(|slot| self.sessions.records.get(slot));
            records.touch(|session| session.map(|session| session.opened.0 ^ session.token.0 as u64));
        }
    }

    fn warm_acquires(&self, acquires: &Few<(Revision, u32, Option<&[u8]>)>) {
        let locks = acquires.pass(|(_, hash, _)| self.locks.guess(hash));
        let sessions = acquires.pass(|(opened, ..)| self.sessions.guess(opened));
        if locks.items().contains(&NONE) {
            self.locks.warm_creations(
                &acquires.pass(|(_, hash, _)| hash),
                &acquires.pass(|(.., resource)| resource),
            );
        }
        let locks = locks.pass(|slot| self.locks.records.get(slot));
        self.warm_trailers(&sessions, |slot| slot);
        let sessions = sessions.pass(|slot| self.sessions.records.get(slot));
        black_box(self.claims.records.look_free(acquires.items().len()));
        sessions.touch(|session| session.map(|session| session.opened.0 ^ owner(session)));
        locks.touch(|lock| lock.map(|lock| names(lock) ^ self.locks.look_idle(lock)));
    }

    /// Each event of a session with a name repeats that name, which lies three steps from the session's place.
    #[inline]
    fn warm_trailers<T: Copy + Default>(&self, sessions: &Few<T>, slot: impl Fn(T) -> Slot) {
        if self.access.has_owners() {
            let trailers = sessions.pass(|session| self.access.trailer(slot(session)));
            trailers.touch(|trailer| Some(trailer?.len() as u64));
            trailers.touch(|trailer| Some(Arc::strong_count(trailer?) as u64 ^ u64::from(*trailer?.last()?)));
        }
    }

    fn warm_releases(&self, releases: &Few<(Revision, Ticket)>) {
        let sessions = releases.pass(|(opened, ticket)| (self.sessions.guess(opened), ticket));
        self.warm_trailers(&sessions, |(slot, _)| slot);
        let sessions = sessions.pass(|(slot, ticket)| (self.sessions.records.get(slot), ticket));
        let claims = sessions.pass(|(session, ticket)| session?.open.find(ticket));
        sessions.touch(|(session, _)| session.map(owner));
        let locks = claims.pass(|claim| Some(self.claims.records.get(claim?)?.lock));
        let locks = locks.pass(|slot| slot.zip(self.locks.records.get(slot?)));
        locks.touch(|found| found.map(|(_, lock)| names(lock)));
        let places =
            locks.pass(|found| found.map(|(slot, lock)| self.locks.history(slot).place_of(lock.epoch)));
        places.touch(|place| place?.as_ref().map(|tenure| tenure.session.0 ^ tenure.ended.clock_ms));
        let brief = locks.items().iter().flatten().filter(|(_, lock)| lock.rank == Rank::Brief);
        if brief.clone().count() > 1 {
            self.locks.warm_packing(&brief.map(|(slot, _)| *slot).collect());
        }
    }
}

/// Reads the tag that each event of a session repeats.
#[inline]
fn owner(session: &Session) -> u64 {
    session.owner.as_ref().map_or(0, Name::touch)
}

/// Reads a lock's names, which lie apart from it.
#[inline]
fn names(lock: &Lock) -> u64 {
    lock.key.touch() ^ lock.resource.as_ref().map_or(0, Name::touch)
}
