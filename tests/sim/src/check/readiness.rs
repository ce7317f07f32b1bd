//! S16: a node that calls itself ready has applied all that was committed six seconds ago.

use core::time::Duration;
use std::collections::VecDeque;

use palisade_types::{LogIndex, NodeId, Time};

use super::{Checked, demand};

/// A node may be behind for five seconds, from when it has heard of a commit.
const BEHIND_MAX: Duration = Duration::from_secs(6);

/// What was committed when.
#[derive(Debug, Default)]
pub struct ReadinessCheck {
    recent: VecDeque<(Time, LogIndex)>,
    /// What was committed before those.
    owed: LogIndex,
}

impl ReadinessCheck {
    /// So much is committed by now.
    pub fn look(&mut self, now: Time, committed: LogIndex) {
        self.recent.push_back((now, committed));
        while let Some((_, old)) = self.recent.pop_front_if(|(at, _)| now.since(*at) > BEHIND_MAX) {
            self.owed = old;
        }
    }

    /// A node has applied so much.
    ///
    /// # Errors
    /// S16 when that is too little for one that is ready.
    pub fn on_node(&self, node: NodeId, applied: LogIndex, is_ready: impl FnOnce() -> bool) -> Checked {
        demand(applied >= self.owed || !is_ready(), "S16", || {
            format!("node {node} is ready at {applied}, and {} was committed long ago", self.owed)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_stays_behind_must_say_so() {
        let mut c = ReadinessCheck::default();
        let mut passes = |ms, is_ready| {
            c.look(Time::from_millis(ms), LogIndex(9));
            c.on_node(NodeId(1), LogIndex(8), || is_ready).is_ok()
        };
        assert!(passes(0, true) && passes(6_000, true) && passes(6_050, false) && !passes(6_100, true));
    }
}
