//! Limits warnings that could otherwise take a line for every lock, such as those about conflicts.

use std::time::Duration;

use palisade_types::Time;

const LINES_MAX: u32 = 20;
const PERIOD: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Throttle {
    period_end: Time,
    lines: u32,
}

impl Throttle {
    /// Counts a line, and returns whether to log it.
    pub(crate) fn allows(&mut self, now: Time) -> bool {
        if now >= self.period_end {
            *self = Throttle { period_end: now + PERIOD, lines: 0 };
        }
        self.lines = self.lines.saturating_add(1);
        self.lines <= LINES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn twenty_lines_pass_in_each_minute() {
        let mut throttle = Throttle::default();
        let passed = (0..180).filter(|second| throttle.allows(Time::from_millis(second * 1_000)));
        assert!(passed.eq((0..20).chain(60..80).chain(120..140)));
    }
}
