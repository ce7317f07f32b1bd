//! The order in which handshakes begin when more arrive than a thread can make.
//!
//! Oldest first would fail everybody in a crowd: each handshake would begin just as its client gives up. So whoever has
//! waited for [`PROMPT`] is put off, and gets signs of life. It then waits longer, and newcomers, who wait only
//! briefly, go before it. If it runs out of patience it comes back as a newcomer.

use std::collections::VecDeque;
use std::time::Duration;

use palisade_types::Time;

/// Well below the second that a client waits for a node that says nothing.
const PROMPT: Duration = Duration::from_millis(200);
/// When the further signs of life are due. Clients leave a node that misses one (`net/PROTOCOL.md`, section 15).
const REMINDERS: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(6)];
/// One in so many is taken from those put off, whatever else arrives.
const SHARE: u32 = 8;

pub(super) struct Backlog<T> {
    /// With the times of their arrivals.
    newcomers: VecDeque<(Time, T)>,
    put_off: VecDeque<(Time, T)>,
    /// How many of those, from the front, have had each reminder.
    reminded: [usize; REMINDERS.len()],
    /// Newcomers taken in a row.
    streak: u32,
}

impl<T> Backlog<T> {
    pub(super) fn new() -> Backlog<T> {
        Backlog { newcomers: VecDeque::new(), put_off: VecDeque::new(), reminded: [0; _], streak: 0 }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.newcomers.is_empty() && self.put_off.is_empty()
    }

    pub(super) fn push(&mut self, arrived: Time, item: T) {
        self.newcomers.push_back((arrived, item));
    }

    /// Puts off a newcomer that has waited for too long, and returns it to be told.
    pub(super) fn put_off(&mut self, now: Time) -> Option<&mut T> {
        let late = self.newcomers.pop_front_if(|(arrived, _)| *arrived + PROMPT <= now)?;
        self.put_off.push_back(late);
        self.put_off.back_mut().map(|(_, item)| item)
    }

    /// One that was put off, and is due to be told again.
    pub(super) fn remind(&mut self, now: Time) -> Option<&mut T> {
        let is_due =
            |at, after| self.put_off.get(at).is_some_and(|&(arrived, _): &(Time, T)| arrived + after <= now);
        let (reminded, _) =
            self.reminded.iter_mut().zip(REMINDERS).find(|(at, after)| is_due(**at, *after))?;
        *reminded += 1;
        Some(&mut self.put_off[*reminded - 1].1)
    }

    /// Takes the one that has been put off longest, if it is one that is wanted. That costs no newcomer its turn.
    pub(super) fn pop_oldest_if(&mut self, is_wanted: impl FnOnce(&T) -> bool) -> Option<T> {
        let (_, item) = self.put_off.pop_front_if(|(_, item)| is_wanted(item))?;
        self.reminded = self.reminded.map(|count| count.saturating_sub(1));
        Some(item)
    }

    /// Takes the one whose turn it is.
    pub(super) fn pop(&mut self) -> Option<T> {
        self.streak = (self.streak + 1) % SHARE;
        if self.newcomers.is_empty() || self.streak == 0 && !self.put_off.is_empty() {
            return self.pop_oldest_if(|_| true);
        }
        self.newcomers.pop_front().map(|(_, item)| item)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Time {
        Time::from_millis(ms)
    }

    /// With these put off.
    fn backlog(items: impl IntoIterator<Item = u64>) -> Backlog<u64> {
        let mut backlog = Backlog::new();
        items.into_iter().for_each(|item| backlog.push(at(0), item));
        assert_eq!(backlog.put_off(at(199)), None);
        while backlog.put_off(at(200)).is_some() {}
        backlog
    }

    #[test]
    fn newcomers_go_first_and_those_put_off_get_a_share_in_their_order() {
        let mut backlog = backlog([0, 1, 2]);
        (10..19).for_each(|item| backlog.push(at(200), item));
        let order: Vec<u64> = std::iter::from_fn(|| backlog.pop()).collect();
        assert_eq!(order, [10, 11, 12, 13, 14, 15, 16, 0, 17, 18, 1, 2]);
        assert!(backlog.is_empty());
    }

    #[test]
    fn each_that_still_waits_is_reminded_twice() {
        let mut backlog = backlog([0, 1]);
        backlog.push(at(1_000), 2);
        backlog.put_off(at(1_200));
        let mut told = Vec::new();
        for ms in 1_200..10_000 {
            backlog.pop_oldest_if(|_| ms == 2_500);
            while let Some(item) = backlog.remind(at(ms)) {
                told.push((ms, *item));
            }
        }
        assert_eq!(told, [(2_000, 0), (2_000, 1), (3_000, 2), (6_000, 1), (7_000, 2)]);
    }

    #[test]
    fn those_who_have_left_are_taken_out_up_to_the_first_that_stays() {
        let mut backlog = backlog([0, 2, 3, 4]);
        let gone: Vec<u64> = std::iter::from_fn(|| backlog.pop_oldest_if(|item| *item % 2 == 0)).collect();
        assert_eq!((gone, backlog.pop()), (vec![0, 2], Some(3)));
    }

    /// Clients that know no sign of life leave after a second, and come again. A handshake takes a millisecond here, and
    /// is lost if its client leaves within the next 50.
    #[test]
    fn a_crowd_of_impatient_clients_takes_little_longer_than_its_handshakes() {
        for crowd in [1_000, 10_000, 30_000] {
            let (mut backlog, mut returns) = (Backlog::new(), VecDeque::new());
            returns.extend((0..crowd).map(|client| (client as u64 % 1_000, client)));
            returns.make_contiguous().sort_unstable();
            let (mut is_in, mut outside, mut ms) = (vec![false; crowd], crowd, 0);
            while outside > 0 {
                while let Some((_, client)) = returns.pop_front_if(|(due, _)| *due <= ms) {
                    if !is_in[client] {
                        backlog.push(at(ms), (client, ms + 1_000));
                        returns.push_back((ms + 1_000, client));
                    }
                }
                while backlog.put_off(at(ms)).is_some() {}
                while backlog.pop_oldest_if(|(_, leaves)| *leaves <= ms).is_some() {}
                if let Some((client, _)) = backlog.pop().filter(|(_, leaves)| ms + 50 < *leaves) {
                    is_in[client] = true;
                    outside -= 1;
                }
                ms += 1;
                assert!(ms < crowd as u64 * 5 / 4 + 2_000, "{outside} of {crowd} are still outside");
            }
        }
    }
}
