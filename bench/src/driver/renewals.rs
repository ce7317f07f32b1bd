//! Renewals in the background, in batches of sessions that share a connection.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

use palisade_types::SessionId;
use palisade_wire::Request;

use super::scenario::Cohort;
use super::session::{Session, Tag};
use crate::clock::{NEVER, nanos};
use crate::wire::Outbox;

struct Batch {
    sessions: Vec<u32>,
    every: u64,
    ttl: u64,
    last_sent: u64,
}

#[derive(Default)]
pub(super) struct Renewals {
    batches: Vec<Batch>,
    /// When each batch is due next, and its number.
    queue: BinaryHeap<Reverse<(u64, u32)>>,
}

impl Renewals {
    /// Adds a cohort whose sessions are numbered from `first`.
    pub(super) fn add(&mut self, cohort: &Cohort, first: u32, now: u64) {
        let Some(renewal) = cohort.renewal else { return };
        let (before, connections) = (self.batches.len(), cohort.connections.len());
        let (every, ttl) = (nanos(renewal.every).max(1), nanos(cohort.ttl));
        for start in (first..).take(connections) {
            let sharers: Vec<u32> = (start..first + cohort.sessions).step_by(connections).collect();
            let batch = |sessions: &[u32]| Batch { sessions: sessions.to_vec(), every, ttl, last_sent: 0 };
            self.batches.extend(sharers.chunks(renewal.batch).map(batch));
        }
        let added = (self.batches.len() - before) as u64;
        for (nth, number) in (1..=added).zip(before as u32..) {
            let offset = if renewal.spread { every / added * nth } else { every };
            self.queue.push(Reverse((now + offset, number)));
        }
    }

    pub(super) fn wake_at(&self) -> u64 {
        self.queue.peek().map_or(NEVER, |&Reverse((at, _))| at)
    }

    pub(super) fn send_due(&mut self, sessions: &[Session], now: u64, out: &mut Outbox) {
        while self.wake_at() <= now
            && let Some(Reverse((at, number))) = self.queue.pop()
        {
            self.send(number, sessions, now, out);
            // Periods that were missed are not made up for.
            let every = self.batches[number as usize].every;
            self.queue.push(Reverse((now + every - (now - at) % every, number)));
        }
    }

    /// Renews all sessions now, whenever they are due.
    pub(super) fn send_all(&mut self, sessions: &[Session], now: u64, out: &mut Outbox) {
        let mut numbers: Vec<u32> = self.queue.iter().map(|&Reverse((_, number))| number).collect();
        numbers.sort_unstable();
        numbers.into_iter().for_each(|number| self.send(number, sessions, now, out));
    }

    /// Renews the sessions of a cohort no more.
    pub(super) fn stop(&mut self, cohort: Range<u32>) {
        self.queue
            .retain(|&Reverse((_, number))| !cohort.contains(&self.batches[number as usize].sessions[0]));
    }

    fn send(&mut self, number: u32, all: &[Session], now: u64, out: &mut Outbox) {
        let batch = &mut self.batches[number as usize];
        batch.last_sent = now;
        let attached = batch.sessions.iter().map(|&n| &all[n as usize]).filter(|s| s.attached.is_some());
        let sessions: Vec<SessionId> = attached.map(|session| session.id).collect();
        if !sessions.is_empty() {
            let connection = all[batch.sessions[0] as usize].connection;
            Request::Renew { sessions }.encode(Tag::Renewal.id(number), out.to(connection));
        }
    }

    /// A batch has been renewed, but for these sessions. Returns how many were.
    pub(super) fn extend_leases(&self, number: u32, refused: &[SessionId], all: &mut [Session]) -> u64 {
        let Some(batch) = self.batches.get(number as usize) else { return 0 };
        let mut renewed = 0;
        for &n in &batch.sessions {
            let session = &mut all[n as usize];
            let was_named = session.attached.is_some_and(|since| since <= batch.last_sent);
            if was_named && !refused.contains(&session.id) {
                session.lease_until = session.lease_until.max(batch.last_sent + batch.ttl);
                renewed += 1;
            }
        }
        renewed
    }
}
