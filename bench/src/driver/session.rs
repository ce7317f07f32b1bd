//! One session, and the ids of its requests.

use palisade_types::{RequestId, SessionId, SessionToken};

/// What a session is doing, which is also what it repeats after `Busy` and on a new connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    /// Its open is unanswered.
    #[default]
    Opening,
    /// It waits until the rate allows its next kept lock.
    Queued,
    /// It acquires a lock for the whole run: a holder's, or the one that a worker of `read` describes.
    Preparing,
    Idle,
    /// Its operation is under way.
    Working,
    /// It keeps the lock of its operation for a while.
    Holding,
    /// The release or the close that follows its operation is under way.
    CleaningUp,
    /// The report of its death is unanswered.
    Dying,
    Ended,
}

#[derive(Default)]
pub(super) struct Session {
    pub(super) connection: usize,
    pub(super) token: u128,
    pub(super) id: SessionId,
    pub(super) state: State,
    /// Since when its connection may name it.
    pub(super) attached: Option<u64>,
    /// Of its last acquire.
    pub(super) ticket: u64,
    pub(super) key: u32,
    /// From when the latency of its operation counts.
    pub(super) due: u64,
    /// When that operation was first sent.
    pub(super) begun: u64,
    /// Until when it is certain to live, if it does.
    pub(super) lease_until: u64,
    /// The frame of its operation: an acquire, a read, a renewal.
    pub(super) request: Box<[u8]>,
    /// The frame that follows it: a release, or the close of the session.
    pub(super) cleanup: Box<[u8]>,
}

impl Session {
    pub(super) fn token(&self) -> SessionToken {
        SessionToken(self.token)
    }
}

/// What a request was for, in the upper half of its id. The lower half is the number of its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tag {
    /// Whatever the state of the session calls for.
    Session = 0,
    /// A renewal in the background; the lower half is the number of its batch.
    Renewal = 1,
    /// The close at the end of the run, which does not wait for the session's other request.
    Close = 2,
    /// The start of a watch; the lower half is 0.
    Watch = 3,
}

impl Tag {
    pub(super) fn id(self, number: u32) -> RequestId {
        RequestId((self as u64) << 32 | u64::from(number))
    }

    pub(super) fn of(id: RequestId) -> Option<(Tag, u32)> {
        let tag = [Tag::Session, Tag::Renewal, Tag::Close, Tag::Watch].get((id.0 >> 32) as usize).copied()?;
        Some((tag, id.0 as u32))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_says_what_it_was_for() {
        for tag in [Tag::Session, Tag::Renewal, Tag::Close, Tag::Watch] {
            assert_eq!(Tag::of(tag.id(u32::MAX)), Some((tag, u32::MAX)));
        }
        assert_eq!(Tag::of(RequestId(4 << 32)), None);
    }
}
