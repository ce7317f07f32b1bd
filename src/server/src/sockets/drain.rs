//! Confirms to the shard that this core's sockets are drained: all that was readable when it asked has been
//! read. Otherwise a session could expire while its renewal lies in a buffer here. The work is bounded in polls
//! and in time, so a client that never stops sending, or never reads, cannot hold it up.

use std::collections::BTreeSet;
use std::time::Duration;

use palisade_shard::DrainId;
use palisade_types::{ConnId, Time};

/// Receives that empty the largest buffer the system keeps for a connection.
const RECEIVES_MAX: usize = 32;
/// How long clients count that are not read because they have much in flight. Part of the time that a
/// session's slack leaves for its end.
const HELD_MAX: Duration = Duration::from_millis(250);

/// A drain under way.
#[derive(Debug)]
pub(super) struct Drain {
    id: DrainId,
    polls_left: usize,
    /// Clients that were not read when the drain began, and are not since.
    held: BTreeSet<ConnId>,
    until: Time,
}

impl Drain {
    /// Begins, with so many connections, of which one poll takes so many. Epoll tells of those that are
    /// ready in turn, so within the polls allowed each is read until its buffer was empty once.
    pub(super) fn begin(
        id: DrainId,
        now: Time,
        unread: &BTreeSet<ConnId>,
        conns: usize,
        per_poll: usize,
    ) -> Drain {
        let polls_left = (conns / per_poll.max(1) + 1) * RECEIVES_MAX;
        Drain { id, polls_left, held: unread.clone(), until: now + HELD_MAX }
    }

    /// Whether the next poll should not wait.
    pub(super) fn wants_poll(&self) -> bool {
        self.held.is_empty()
    }

    /// When to poll in any case.
    pub(super) fn next_deadline(&self) -> Time {
        if self.held.is_empty() { Time::FAR } else { self.until }
    }

    /// A poll is over; `complete` says that nothing that was readable is left, and `unread` who is not read at present.
    /// Returns the drain's number once all is read that was readable when it began.
    pub(super) fn polled(&mut self, now: Time, complete: bool, unread: &BTreeSet<ConnId>) -> Option<DrainId> {
        let was_free = self.held.is_empty();
        self.polls_left = self.polls_left.saturating_sub(1);
        if self.polls_left == 0 {
            return Some(self.id);
        }
        let late = now >= self.until;
        if complete && was_free {
            // A burst in this very poll may have held up a client whose renewal lies behind it.
            if !late {
                self.held.clone_from(unread);
            }
            return self.held.is_empty().then_some(self.id);
        }
        self.held.retain(|id| !late && unread.contains(id));
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Time = Time::from_millis(5_000);
    const NONE: &BTreeSet<ConnId> = &BTreeSet::new();

    #[test]
    fn one_complete_poll_is_a_drain() {
        let mut drain = Drain::begin(DrainId(3), NOW, NONE, 10, 48);
        assert!(drain.wants_poll());
        assert_eq!(drain.polled(NOW, false, NONE), None);
        assert_eq!(drain.polled(NOW, true, NONE), Some(DrainId(3)));
    }

    #[test]
    fn clients_that_never_stop_sending_hold_up_nobody_for_ever() {
        let mut drain = Drain::begin(DrainId(1), NOW, NONE, 480, 48);
        let polls = (1..100_000).find(|_| drain.polled(NOW, false, NONE).is_some());
        assert_eq!(polls, Some(11 * RECEIVES_MAX));
    }

    #[test]
    fn a_client_held_back_is_read_first_and_only_for_so_long() {
        let (busy, stuck) = (ConnId(1), ConnId(2));
        let both = &BTreeSet::from([busy, stuck]);
        let mut drain = Drain::begin(DrainId(1), NOW, both, 2, 48);
        assert_eq!(drain.polled(NOW, true, both), None);
        assert!(!drain.wants_poll());
        assert_eq!(drain.polled(NOW, true, &[stuck].into()), None);
        assert_eq!(drain.next_deadline(), NOW + HELD_MAX);
        let late = drain.next_deadline();
        assert_eq!(drain.polled(late, true, both), None, "what was freed is read first");
        assert!(drain.wants_poll());
        assert_eq!(drain.polled(late, true, both), Some(DrainId(1)), "nobody holds it up for longer");
    }

    #[test]
    fn a_client_that_was_held_up_by_its_own_burst_in_the_last_poll_is_read_first() {
        let mut drain = Drain::begin(DrainId(1), NOW, NONE, 2, 48);
        assert_eq!(drain.polled(NOW, true, &[ConnId(7)].into()), None);
        assert!(!drain.wants_poll());
        assert_eq!(drain.polled(NOW, true, NONE), None);
        assert_eq!(drain.polled(NOW, true, NONE), Some(DrainId(1)));
    }
}
