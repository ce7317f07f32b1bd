//! The sessions that ended, and why: the last ones, so that "why did I lose my lock?" has an answer
//! and a token never opens a second session in the place of one that was used.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::hash::BuildHasher;

use foldhash::fast::FixedState;
use palisade_types::{Cause, Revision, SessionToken};

use crate::containers::frozen::FrozenQueue;
use crate::containers::garbage::Garbage;
use crate::containers::index::Index;
use crate::containers::queue::Queue;
use crate::records::limits::EVICTIONS_MAX;

#[derive(Clone, Copy)]
pub(crate) struct EndedSession {
    pub(crate) opened: Revision,
    pub(crate) token: SessionToken,
    pub(crate) cause: Cause,
    /// It expired without having used a ticket, so its token may open another session. Its client may never have heard of
    /// it, because the answer to the open was lost. No request that is still under way can reach the next session, which
    /// has another id, and a lease that counts from the first attempt to open ends no later for that.
    pub(crate) frees_token: bool,
}

/// What a record counts towards the end of its chunk. That is part of the formats.
const ARCHIVED_BYTES: usize = 48;

const LISTED: &str = "a remembered end is in every index";

pub(crate) struct Ended {
    /// Oldest first.
    ring: Queue<EndedSession>,
    /// How many have been dropped from the front: the number of the first one kept.
    dropped: u64,
    /// Numbers, counted from the first end ever.
    by_id: Index<u64>,
    /// Of several with one token, the newest.
    by_token: Index<u64>,
    hasher: FixedState,
    frozen: Option<Box<FrozenQueue<EndedSession>>>,
}

impl Ended {
    pub(crate) fn new(hasher: FixedState) -> Ended {
        Ended {
            ring: Queue::default(),
            dropped: 0,
            by_id: Index::default(),
            by_token: Index::default(),
            hasher,
            frozen: None,
        }
    }

    /// The next of a snapshot's, oldest first. False if another has its id, or has spent its token.
    pub(crate) fn restore(&mut self, session: EndedSession) -> bool {
        let is_known = self.find(session.opened).is_some() || self.spender_of(session.token).is_some();
        if is_known {
            return false;
        }
        self.append(session);
        true
    }

    pub(crate) fn freeze(&mut self) {
        self.frozen = Some(Box::new(FrozenQueue::new(self.ring.len())));
    }

    pub(crate) fn thaw(&mut self, garbage: &mut Garbage) {
        if let Some(frozen) = self.frozen.take() {
            frozen.discard(garbage);
        }
    }

    pub(crate) fn discard(mut self, garbage: &mut Garbage) {
        self.thaw(garbage);
        garbage.add(self.ring.into_iter());
        garbage.add(self.by_id.into_entries());
        garbage.add(self.by_token.into_entries());
    }

    /// The next ones of the freeze.
    pub(crate) fn give(&mut self, bytes_max: usize) -> Option<Vec<EndedSession>> {
        self.frozen.as_mut()?.give(|at| self.ring.get(at), bytes_max, |_| ARCHIVED_BYTES)
    }

    pub(crate) fn len(&self) -> usize {
        self.ring.len()
    }

    /// Oldest first.
    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn iter(&self) -> impl Iterator<Item = &EndedSession> {
        self.ring.iter()
    }

    fn at(&self, number: u64) -> &EndedSession {
        self.ring.get((number - self.dropped) as usize).expect(LISTED)
    }

    pub(crate) fn find(&self, opened: Revision) -> Option<&EndedSession> {
        let hash = self.hasher.hash_one(opened.0);
        let number = self.by_id.find(hash, |&n| self.at(n).opened == opened)?;
        Some(self.at(*number))
    }

    pub(crate) fn find_token(&self, token: SessionToken) -> Option<&EndedSession> {
        let hash = self.hasher.hash_one(token.0);
        let number = self.by_token.find(hash, |&n| self.at(n).token == token)?;
        Some(self.at(*number))
    }

    /// The session that keeps this token from opening another.
    pub(crate) fn spender_of(&self, token: SessionToken) -> Option<&EndedSession> {
        self.find_token(token).filter(|ended| !ended.frees_token)
    }

    /// Remembers one more and forgets the oldest above the limit.
    pub(crate) fn push(&mut self, session: EndedSession, max: u32) {
        self.append(session);
        for _ in 0..self.ring.len().saturating_sub(max as usize).min(EVICTIONS_MAX) {
            self.forget_oldest();
        }
    }

    fn append(&mut self, session: EndedSession) {
        let Ended { ring, dropped, by_id, by_token, hasher, .. } = self;
        let number = *dropped + ring.len() as u64;
        ring.push_back(session);
        let at = |n: u64| ring.get((n - *dropped) as usize).expect(LISTED);
        by_id.insert(hasher.hash_one(session.opened.0), number, |&n| hasher.hash_one(at(n).opened.0));
        let token_hash = hasher.hash_one(session.token.0);
        by_token.remove(token_hash, |&n| at(n).token == session.token);
        by_token.insert(token_hash, number, |&n| hasher.hash_one(at(n).token.0));
    }

    fn forget_oldest(&mut self) {
        let oldest = self.ring.pop_front().expect("there are more than the limit");
        if let Some(frozen) = &mut self.frozen {
            frozen.keep(&oldest);
        }
        let number = self.dropped;
        self.dropped += 1;
        let id_hash = self.hasher.hash_one(oldest.opened.0);
        self.by_id.remove(id_hash, |&n| n == number).expect(LISTED);
        let token_hash = self.hasher.hash_one(oldest.token.0);
        let was_newest = self.by_token.remove(token_hash, |&n| n == number).is_some();
        assert!(was_newest || oldest.frees_token, "{LISTED}");
    }

    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn check(&self) {
        assert_eq!(self.by_id.len(), self.ring.len());
        let mut tokens = 0;
        for ended in self.ring.iter() {
            assert!(self.find(ended.opened).is_some_and(|e| e.token == ended.token));
            let is_newest = self.find_token(ended.token).expect(LISTED).opened == ended.opened;
            assert!(is_newest || ended.frees_token);
            tokens += usize::from(is_newest);
        }
        assert_eq!(self.by_token.len(), tokens);
    }
}
