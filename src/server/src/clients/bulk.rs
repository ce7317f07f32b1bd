//! Makes searches and backups yield to other clients.
//!
//! Their callers ask for the next piece as soon as they have the last one, and so would keep the consensus core busy.
//! While commands are being applied, each piece therefore rests before it is sent.

use std::collections::VecDeque;
use std::time::Duration;

use palisade_types::{ConnId, LogIndex, Reply, RequestId, Time};

/// Several times as long as making a piece takes.
const REST: Duration = Duration::from_millis(3);

type Answer = (ConnId, RequestId, Reply);

#[derive(Default)]
pub(super) struct BulkReplies {
    resting: VecDeque<(Time, Answer)>,
    /// What was applied when the last piece was made.
    applied: LogIndex,
}

impl BulkReplies {
    /// Whether the caller is going to ask for more.
    #[inline]
    pub(super) fn is_piece(reply: &Reply) -> bool {
        match reply {
            Reply::Matches { matches, .. } => matches.next.is_some(),
            other => matches!(other, Reply::Blocks { .. }),
        }
    }

    pub(super) fn push(&mut self, now: Time, applied: LogIndex, answer: Answer) {
        let is_idle = std::mem::replace(&mut self.applied, applied) == applied;
        self.resting.push_back((if is_idle { now } else { now + REST }, answer));
    }

    pub(super) fn pop(&mut self, now: Time) -> Option<Answer> {
        self.resting.pop_front_if(|(due, _)| *due <= now).map(|(_, answer)| answer)
    }

    pub(super) fn next_deadline(&self) -> Time {
        self.resting.front().map_or(Time::FAR, |(due, _)| *due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_piece_rests_only_if_commands_were_applied_since_the_last_piece() {
        let (mut replies, mut now) = (BulkReplies::default(), Time::ZERO);
        for (applied, rests) in [(0, false), (5, true), (6, true), (6, false)] {
            replies.push(now, LogIndex(applied), (ConnId(1), RequestId(1), Reply::WaitExplained));
            assert_eq!(replies.pop(now).is_none(), rests);
            now = now + REST;
            assert_eq!(replies.next_deadline(), if rests { now } else { Time::FAR });
            assert_eq!(replies.pop(now).is_some(), rests);
        }
    }
}
