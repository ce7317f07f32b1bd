//! What becomes of the sessions when the leader, a connection or a session is lost.

use super::session::State;
use super::sessions::Sessions;
use crate::clock::{NEVER, SECOND, nanos};
use crate::error::{BenchError, Result};
use crate::wire::Outbox;

/// A server that owes answers and is silent for so long is given up.
const SILENCE: u64 = 3 * SECOND;

impl Sessions {
    /// Everything is connected anew: every session attaches itself, and then repeats what was unanswered.
    pub(super) fn reconnected(&mut self, now: u64, out: &mut Outbox) {
        self.counted.recoveries += 1;
        (self.last_received, self.unattached) = (now, 0);
        // Requests that had been put off are repeated below; locks are held on.
        self.timers.retain(|timer| self.all[timer.0.1 as usize].state == State::Holding);
        for n in 0..self.next_to_open {
            self.all[n as usize].attached = None;
            match self.state(n) {
                State::Ended => continue,
                State::Idle if self.is_transient(n) => continue,
                State::Opening => {}
                _ => self.unattached += 1,
            }
            self.send(n, out);
        }
    }

    pub(super) fn attached(&mut self, n: u32, now: u64, out: &mut Outbox) {
        if self.all[n as usize].attached.is_none() {
            self.all[n as usize].attached = Some(now);
            self.send(n, out);
            self.count_attached(now, out);
        }
    }

    /// A new leader counts every session's time anew, and is to hear of all of them at once.
    fn count_attached(&mut self, now: u64, out: &mut Outbox) {
        if self.unattached == 1 {
            self.renewals.send_all(&self.all, now, out);
        }
        self.unattached = self.unattached.saturating_sub(1);
    }

    /// The connection does not know the session after all.
    pub(super) fn detached(&mut self, n: u32, out: &mut Outbox) {
        // Answers to several of its requests may say so: one repeats them all.
        if self.all[n as usize].attached.take().is_some() {
            self.unattached += 1;
            self.send(n, out);
        }
    }

    /// Whether the run goes on without this session. The ends of holders are for the command to judge.
    pub(super) fn may_end(&self, n: u32) -> bool {
        self.scenario.survive || !self.is_worker(n)
    }

    /// The session is gone, and what it held with it. Another takes the place of a worker.
    pub(super) fn session_ended(&mut self, n: u32, now: u64, out: &mut Outbox) {
        let session = &self.all[n as usize];
        if matches!(session.state, State::Opening | State::Ended) {
            return;
        }
        let was_unattached = session.attached.is_none();
        if self.is_worker(n) {
            self.by_id.remove(&session.id);
            self.ledger.released(session.key, n);
            if self.is_transient(n) { self.idle(n, now, out) } else { self.open_session(n, now, out) }
        } else {
            self.end(n);
        }
        if was_unattached {
            self.count_attached(now, out);
        }
    }

    /// Fails if the server owes answers and has been silent for too long. Else says when to check again.
    pub(super) fn check_silence(&self, now: u64) -> Result<u64> {
        if !self.scenario.survive {
            return Ok(NEVER);
        }
        let deadline = self.last_received + SILENCE + nanos(self.scenario.hold);
        if now < deadline {
            return Ok(deadline);
        }
        let is_at_rest =
            |n| matches!(self.state(n), State::Queued | State::Idle | State::Holding | State::Ended);
        if self.unattached > 0 || !(0..self.next_to_open).all(is_at_rest) {
            return Err(BenchError::Lost("the server fell silent".to_owned()));
        }
        Ok(now + SILENCE)
    }
}
