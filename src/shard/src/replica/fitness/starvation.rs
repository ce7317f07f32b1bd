//! Whether a node is starved of CPU: its loop is late most of the time, and not because it works.

use alloc::collections::VecDeque;
use core::time::Duration;

use palisade_types::Time;

/// The time that is judged.
const WINDOW: Duration = Duration::from_secs(4);
/// No delay counts for more: one pause of the process is over when it is noticed.
const DELAY_MAX: Duration = Duration::from_millis(750);
/// A node that has lost so much of the window is starved …
const STARVED: Duration = Duration::from_millis(2_500);
/// … unless it has run for one part in so many of that time.
const BUSY_PARTS: u32 = 25;
/// A node that has lost so much would do no better. The gap to [`STARVED`] keeps the leadership where it is on a host
/// that is slow for all.
const SLOW: Duration = Duration::from_secs(1);
/// A follower needs little CPU, and looks well under a quota that starves a leader. So a leader remembers for so long.
const REMEMBERED: Duration = Duration::from_secs(300);

#[derive(Clone, Copy, Debug)]
struct Delay {
    ended: Time,
    lasted: Duration,
    /// The CPU time of the process then.
    cpu: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Starvation {
    /// Those of the window, oldest first.
    delays: VecDeque<Delay>,
    /// It has starved as a leader, and is not to lead before.
    shuns_until: Time,
}

impl Starvation {
    pub(super) fn held_up(&mut self, now: Time, lasted: Duration, cpu: Duration) {
        self.delays.push_back(Delay { ended: now, lasted: lasted.min(DELAY_MAX), cpu });
    }

    /// Whether the node is starved now.
    pub(super) fn judge(&mut self, now: Time, leads: bool) -> bool {
        self.delays.retain(|delay| now < delay.ended + WINDOW);
        let (Some(first), Some(last)) = (self.delays.front(), self.delays.back()) else { return false };
        let lost = self.lost();
        let is_starved = lost >= STARVED && last.cpu.saturating_sub(first.cpu) < lost / BUSY_PARTS;
        if is_starved && leads {
            self.shuns_until = now + REMEMBERED;
        }
        is_starved
    }

    /// Whether it would do clearly better than a starved leader.
    pub(super) fn has_cpu_to_lead(&self, now: Time) -> bool {
        now >= self.shuns_until && self.lost() < SLOW
    }

    fn lost(&self) -> Duration {
        self.delays.iter().map(|delay| delay.lasted).sum()
    }
}
