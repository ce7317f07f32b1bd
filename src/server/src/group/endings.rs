//! Sessions that ended, in the log of the node: each by itself while they are few. When thousands end together, a line
//! for each would cost more than the ends themselves and push everything else out of sight, so the rest is counted.

use std::time::Duration;

use palisade_types::{Cause, Key, NodeId, SessionId, Time};

/// Lines a second.
const LINES: u64 = 100;
/// Keys in a line.
const KEYS_NAMED: usize = 10;
const SECOND: Duration = Duration::from_secs(1);

/// What was logged in this second.
#[derive(Debug, Default)]
pub(crate) struct Endings {
    since: Time,
    lines: u64,
    left_out: u64,
}

impl Endings {
    /// A session ended.
    pub(crate) fn note(
        &mut self,
        now: Time,
        node: NodeId,
        (session, cause): (SessionId, Cause),
        owner: Option<&str>,
        keys: &[Key],
    ) {
        self.sum_up(now, node);
        if self.lines < LINES {
            self.lines += 1;
            let keys: Vec<&str> = keys.iter().take(KEYS_NAMED).map(|key| key.as_str()).collect();
            tracing::info!(%node, %session, %cause, owner, ?keys, "a session ended");
        } else {
            self.left_out += 1;
        }
    }

    /// Says how many had no line of their own, once their second is over.
    pub(crate) fn sum_up(&mut self, now: Time, node: NodeId) {
        if now < self.since + SECOND {
            return;
        }
        if self.left_out > 0 {
            tracing::info!(%node, sessions = self.left_out, "more sessions ended at the same time");
        }
        *self = Endings { since: now, lines: 0, left_out: 0 };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thousands_that_end_together_have_some_lines_and_the_rest_is_counted_once() {
        let mut endings = Endings::default();
        let end = |endings: &mut Endings, ms| {
            endings.note(
                Time::from_millis(ms),
                NodeId(1),
                (SessionId::default(), Cause::Forgotten),
                None,
                &[],
            );
            (endings.lines, endings.left_out)
        };
        for n in 1..=LINES {
            assert_eq!(end(&mut endings, 5_000), (n, 0));
        }
        assert_eq!(end(&mut endings, 5_999), (LINES, 1));
        endings.sum_up(Time::from_millis(5_999), NodeId(1));
        assert_eq!(endings.left_out, 1, "the second is not over");
        endings.sum_up(Time::from_millis(6_000), NodeId(1));
        assert_eq!((endings.lines, endings.left_out), (0, 0));
        assert_eq!(end(&mut endings, 6_001), (1, 0));
    }
}
