//! How long a node waits before it gives up its leadership again for the same reason. The pause doubles, so leadership
//! soon stops circling where no node does better, or where clients lie.

use core::time::Duration;

use palisade_types::Time;

const FIRST: Duration = Duration::from_secs(5);
const LONGEST: Duration = Duration::from_secs(1_280);

/// The pause for one reason.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HoldOff {
    pause: Duration,
    until: Time,
}

impl HoldOff {
    pub(crate) fn is_over(&self, now: Time) -> bool {
        now >= self.until
    }

    /// A hand-over begins. After a long quiet time it counts as the first.
    pub(crate) fn begin(&mut self, now: Time) {
        // Long enough for the leadership to have gone round the other voters.
        let is_forgotten = now.since(self.until) > 8 * LONGEST;
        self.pause = if is_forgotten { FIRST } else { (2 * self.pause).clamp(FIRST, LONGEST) };
        self.until = now + self.pause;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_doubles_up_to_a_bound_and_is_forgotten_after_hours() {
        let (mut hold_off, mut now) = (HoldOff::default(), Time::ZERO);
        for seconds in [5, 10, 20, 40, 80, 160, 320, 640, 1_280, 1_280] {
            hold_off.begin(now);
            now = now + Duration::from_secs(seconds - 1);
            assert!(!hold_off.is_over(now), "{seconds}");
            now = now + Duration::from_secs(1);
            assert!(hold_off.is_over(now), "{seconds}");
        }
        now = now + Duration::from_secs(3 * 3_600);
        hold_off.begin(now);
        assert!(hold_off.is_over(now + FIRST));
    }
}
