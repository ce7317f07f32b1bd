//! What an operator should know of limits that are reached: clients are told, each by itself, and the log of the node
//! says it seldom, with a count.

use std::time::Duration;

use palisade_types::{NodeId, Time};

/// The least time between two lines on the same matter.
const PAUSE: Duration = Duration::from_secs(10);

/// When something was last said that is said once a second at most.
#[derive(Debug, Default)]
pub(crate) struct Seldom(Option<Time>);

impl Seldom {
    /// Whether it may be said again, and then it was.
    pub(crate) fn is_time(&mut self, now: Time) -> bool {
        let is_time = self.0.is_none_or(|last| now >= last + Duration::from_secs(1));
        if is_time {
            self.0 = Some(now);
        }
        is_time
    }
}

/// What was said so far.
#[derive(Debug, Default)]
pub(crate) struct Warnings {
    turned_away: u64,
    next: Time,
    next_of_log: Time,
}

impl Warnings {
    /// How many clients were turned away since it was last said, if it is time to say it again.
    fn crowd(&mut self, now: Time, turned_away: u64) -> Option<u64> {
        let clients = turned_away - self.turned_away;
        if clients == 0 || now < self.next {
            return None;
        }
        (self.turned_away, self.next) = (turned_away, now + PAUSE);
        Some(clients)
    }

    /// So many clients were ever turned away.
    pub(crate) fn turned_away(&mut self, now: Time, node: NodeId, clients: u64) {
        if let Some(clients) = self.crowd(now, clients) {
            tracing::warn!(
                %node,
                clients,
                "told clients to retry later: this node is at its connection limit (`connections_max`, or \
                 the limit on open files), or clients are connecting faster than it can accept them"
            );
        }
    }

    /// Whether the log has reached its limit.
    pub(crate) fn log_is_full(&mut self, now: Time, node: NodeId, is_full: bool) {
        if is_full && now >= self.next_of_log {
            self.next_of_log = now + PAUSE;
            tracing::warn!(
                %node,
                "the log has reached `log_bytes_max`: new sessions and locks are refused until a snapshot \
                 allows the log to be truncated"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_goes_on_is_said_once_a_second() {
        let mut warned = Seldom::default();
        let said = [0, 50, 999, 1_000, 1_050, 9_000].map(|ms| warned.is_time(Time::from_millis(ms)));
        assert_eq!(said, [true, false, false, true, false, true]);
    }

    #[test]
    fn a_crowd_is_told_at_once_and_then_seldom_with_all_who_came_meanwhile() {
        let mut warnings = Warnings::default();
        let told = [(1, 0), (2, 3), (3, 9), (11, 9), (12, 9), (13, 9), (30, 10)];
        let told = told.map(|(second, count)| warnings.crowd(Time::from_millis(second * 1_000), count));
        assert_eq!(told, [None, Some(3), None, None, Some(6), None, Some(1)]);
    }
}
