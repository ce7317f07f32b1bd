//! Recognizes callers that wait for each reply.
//!
//! A group of callers has had some highest number of unanswered commands lately, which is its *crowd*. Callers that wait
//! for their replies complete the same crowd again and again, and waiting beyond that brings no further command. If
//! commands arrive regardless of the replies, any wait for the crowd makes the crowd grow.

use alloc::vec::Vec;
use core::time::Duration;

use palisade_types::{SessionId, Time};

/// A block does not wait for this fraction of a crowd, which may have been passers-by.
const STRAGGLERS: usize = 8;
/// One caller can have two unanswered commands: a release that it does not await, and its next acquire.
const LONE_COMMANDS: usize = 2;
/// Callers that have been missing for so long have left.
const ABSENCE: Duration = Duration::from_micros(2_500);
/// A small crowd shrinks only after this many absences. A few independent arrivals vary from block to block, and one low
/// count would otherwise let many blocks ignore the budget.
const SMALL_CROWD_ABSENCES: u32 = 8;
const SMALL_CROWD: usize = 64;
/// Callers are taken to wait for their replies once their crowd has been complete for this many blocks.
const BUSY_BLOCKS: u8 = 8;
/// Further blocks excuse up to three lapses, each of which counts as much.
const BLOCKS_MAX: u8 = 4 * BUSY_BLOCKS;
/// How many sessions are followed at a time.
const SESSIONS_MAX: usize = 32;

/// The most unanswered commands that some callers have had lately.
#[derive(Clone, Copy, Debug, Default)]
struct Crowd {
    size: usize,
    /// For how long the crowd has not been complete, and the most commands that came meanwhile.
    missed: (Duration, usize),
}

impl Crowd {
    fn grow(&mut self, unanswered: usize) {
        self.size = self.size.max(unanswered);
    }

    /// A block was sealed, so long after the one before.
    fn sealed(&mut self, unanswered: usize, since: Duration) {
        self.grow(unanswered);
        let (missed, most) = self.missed;
        let is_complete = unanswered >= self.enough();
        self.missed = if is_complete { Default::default() } else { (missed + since, most.max(unanswered)) };
        if self.missed.0 >= ABSENCE * if self.size > SMALL_CROWD { 1 } else { SMALL_CROWD_ABSENCES } {
            self.size = core::mem::take(&mut self.missed).1;
        }
    }

    /// With how many commands the crowd is complete.
    fn enough(self) -> usize {
        self.size - self.size / STRAGGLERS
    }

    /// The same for a crowd that may be one caller.
    fn enough_if_lone(self) -> usize {
        if self.size <= LONE_COMMANDS { 1 } else { self.enough() }
    }
}

/// All callers together.
#[derive(Debug, Default)]
pub(super) struct AllCallers {
    crowd: Crowd,
    /// The most unanswered commands since the last block.
    peak: usize,
    /// Rises with each block before which the crowd was complete, and falls with each lapse. Growth resets it.
    blocks: u8,
}

impl AllCallers {
    #[inline]
    pub(super) fn arrived(&mut self, unanswered: usize) {
        self.peak = self.peak.max(unanswered);
    }

    /// A block was sealed, so long after the one before.
    pub(super) fn sealed(&mut self, unanswered: usize, since: Duration) {
        let peak = core::mem::take(&mut self.peak).max(unanswered);
        self.blocks = match peak {
            _ if peak > self.crowd.size => 0,
            _ if peak < self.crowd.enough() => self.blocks.saturating_sub(BUSY_BLOCKS),
            _ => (self.blocks + 1).min(BLOCKS_MAX),
        };
        // A crowd that shrank at a lapse would grow again.
        self.crowd.sealed(peak, if self.blocks < BUSY_BLOCKS { since } else { Duration::ZERO });
    }

    /// The most unanswered commands lately.
    #[inline]
    pub(super) fn most(&self) -> usize {
        self.crowd.size.max(self.peak)
    }

    /// With how many commands the crowd is complete.
    pub(super) fn enough(&self) -> usize {
        self.crowd.enough()
    }

    /// Evenly spaced cycles of independent callers look like one caller that waits, so only its session can show a lone
    /// caller.
    pub(super) fn wait_for_replies(&self) -> bool {
        self.blocks >= BUSY_BLOCKS && self.peak <= self.crowd.size && self.crowd.size > LONE_COMMANDS
    }
}

#[derive(Debug, Default)]
struct Session {
    id: SessionId,
    crowd: Crowd,
    /// The session's commands in the open block, and in the block before.
    open: usize,
    sealed: usize,
    /// When `blocks` last changed.
    sealed_at: Time,
    /// Rises with each block that has the whole crowd, and falls with each absence.
    blocks: u8,
}

/// The sessions that send commands without a pause, or may turn out to. Each has a crowd of its own.
#[derive(Debug, Default)]
pub(super) struct BusySessions(Vec<Session>);

impl BusySessions {
    /// A command of this session joins the open block, while `pending` commands of anybody await their commit.
    pub(super) fn arrived(&mut self, id: SessionId, pending: usize) {
        if let Some(it) = self.0.iter_mut().find(|it| it.id == id) {
            it.open += 1;
            it.crowd.grow(it.open + it.sealed.min(pending));
        } else if self.0.len() < SESSIONS_MAX {
            self.0.push(Session { id, open: 1, ..Session::default() });
        }
    }

    /// A block was sealed, so long after the one before.
    pub(super) fn sealed(&mut self, now: Time, since: Duration) {
        self.0.retain_mut(|it| {
            it.sealed = core::mem::take(&mut it.open);
            let is_complete = it.sealed >= it.crowd.enough_if_lone();
            it.crowd.sealed(it.sealed, since);
            if is_complete {
                (it.blocks, it.sealed_at) = ((it.blocks + 1).min(BLOCKS_MAX), now);
            } else if now >= it.sealed_at + ABSENCE {
                (it.blocks, it.sealed_at) = (it.blocks.saturating_sub(BUSY_BLOCKS), now);
            }
            it.blocks > 0 || it.sealed > 0
        });
    }

    fn busy(&self) -> impl Iterator<Item = &Session> {
        self.0.iter().filter(|it| it.blocks >= BUSY_BLOCKS)
    }

    pub(super) fn exist(&self) -> bool {
        self.busy().next().is_some()
    }

    /// Whether the open block has the crowds of the busy sessions. If each left alone, they would wait for each other's
    /// writes.
    pub(super) fn have_all_come(&self) -> bool {
        let crowd = Crowd { size: self.busy().count(), ..Crowd::default() };
        self.busy().filter(|it| it.open >= it.crowd.enough_if_lone()).count() >= crowd.enough_if_lone()
    }
}

#[cfg(test)]
mod tests {
    use palisade_types::Revision;

    use super::*;

    const SOON: Duration = Duration::from_micros(250);

    /// Busy sessions, and the time of their last block.
    #[derive(Default)]
    struct Sessions(BusySessions, Time);

    impl Sessions {
        fn arrive(&mut self, session: u64, pending: usize) {
            self.0.arrived(SessionId { opened: Revision(session), ..SessionId::default() }, pending);
        }

        /// Seals blocks that have one command for each of `sessions`.
        fn seal(&mut self, blocks: u32, apart: Duration, sessions: impl IntoIterator<Item = u64> + Clone) {
            for _ in 0..blocks {
                sessions.clone().into_iter().for_each(|session| self.arrive(session, 0));
                self.1 = self.1 + apart;
                self.0.sealed(self.1, apart);
            }
        }

        /// After how many commands of these sessions all have come.
        fn complete(&mut self, sessions: impl IntoIterator<Item = u64>, pending: usize) -> Option<u32> {
            (1..).zip(sessions).find_map(|(commands, session)| {
                self.arrive(session, pending);
                self.0.have_all_come().then_some(commands)
            })
        }
    }

    fn awaited(all: &AllCallers) -> Option<usize> {
        all.wait_for_replies().then(|| all.enough())
    }

    #[test]
    fn all_callers_are_awaited_after_eight_blocks_of_the_same_crowd_and_until_it_grows() {
        for (crowd, enough) in [(1, None), (2, None), (3, Some(3)), (8, Some(7)), (200, Some(175))] {
            let mut all = AllCallers::default();
            for _ in 0..9 {
                assert_eq!(awaited(&all), None, "{crowd}");
                all.arrived(crowd);
                all.sealed(1, SOON);
            }
            assert_eq!((awaited(&all), all.most()), (enough, crowd));
            (0..50).for_each(|_| all.sealed(crowd, SOON));
            all.arrived(crowd + 1);
            assert_eq!((awaited(&all), all.most()), (None, crowd + 1));
            all.sealed(1, SOON);
            assert_eq!(awaited(&all), None, "{crowd}");
        }
    }

    #[test]
    fn a_lasting_crowd_is_still_awaited_after_three_lapses_but_not_after_four() {
        let mut all = AllCallers::default();
        (0..100).for_each(|_| all.sealed(200, SOON));
        let seen = [(); 4].map(|()| {
            all.sealed(5, ABSENCE);
            awaited(&all)
        });
        assert_eq!(seen, [Some(175), Some(175), Some(175), None]);
    }

    #[test]
    fn a_crowd_shrinks_to_the_most_that_came_while_it_was_missing() {
        // Each block has so many commands, and is sealed after so many absences.
        for (size, blocks, enough) in [
            (65, &[(5, 0)][..], 57),
            (65, &[(5, 1)], 5),
            (64, &[(5, 7)], 56),
            (64, &[(5, 8)], 5),
            (64, &[(4, 3), (6, 3), (5, 2)], 6),
            (64, &[(5, 7), (56, 1), (5, 7)], 56),
            (64, &[(6, 8), (4, 7)], 6),
            (64, &[(6, 8), (4, 8)], 4),
        ] {
            let mut crowd = Crowd { size, ..Crowd::default() };
            blocks.iter().for_each(|&(commands, absences)| crowd.sealed(commands, ABSENCE * absences));
            assert_eq!(crowd.enough(), enough, "{size}, then {blocks:?}");
        }
    }

    #[test]
    fn a_session_is_busy_after_eight_blocks_and_each_further_eight_excuse_one_of_up_to_three_absences() {
        for blocks in (1..42).chain([300]) {
            for without in 0..45 {
                let mut sessions = Sessions::default();
                sessions.seal(blocks, SOON, [1]);
                sessions.seal(without, SOON, []);
                let absences = without / 10;
                let is_busy = absences <= 3 && blocks >= 8 * (1 + absences);
                assert_eq!(
                    sessions.complete([1], 0).is_some(),
                    is_busy,
                    "in {blocks} blocks, then not in {without}"
                );
            }
        }
    }

    #[test]
    fn sessions_that_have_gone_quiet_do_not_keep_another_from_becoming_busy() {
        for (count, blocks) in [1, 32, 100].into_iter().flat_map(|it| [1, 8, 100].map(|blocks| (it, blocks)))
        {
            let mut sessions = Sessions::default();
            sessions.seal(blocks, SOON, 1..=count);
            sessions.seal(4, ABSENCE, []);
            sessions.seal(8, SOON, [0]);
            assert_eq!(sessions.complete([0], 0), Some(1), "after {count} sessions in {blocks} blocks");
        }
    }

    #[test]
    fn a_block_waits_for_the_crowd_of_at_most_32_busy_sessions() {
        for (count, enough) in [(1, 1), (2, 1), (3, 3), (8, 7), (30, 27), (32, 28), (100, 28)] {
            let mut sessions = Sessions::default();
            sessions.seal(8, SOON, 0..count);
            assert_eq!(sessions.complete(0..count, 0), Some(enough), "{count} sessions");
        }
    }

    #[test]
    fn the_crowd_of_a_session_includes_its_own_unanswered_commands_and_no_others() {
        for (pending, enough) in [(0, 3), (1, 3), (2, 4), (3, 5), (50, 5)] {
            let mut sessions = Sessions::default();
            sessions.seal(8, SOON, [1; 3]);
            assert_eq!(sessions.complete([1; 2], pending), None);
            assert_eq!(sessions.complete([1; 9], 0), Some(enough - 2), "{pending} pending");
        }
    }

    #[test]
    fn a_session_that_keeps_sending_less_than_its_crowd_is_not_busy() {
        let mut sessions = Sessions::default();
        sessions.seal(8, SOON, [1; 5]);
        sessions.seal(30, SOON, [1]);
        assert_eq!(sessions.complete([1; 5], 0), None);
    }
}
