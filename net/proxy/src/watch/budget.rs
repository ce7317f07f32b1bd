//! Divides the memory for unread events among the threads.
//!
//! A thread may use all that the others leave, so one long listing fits as it does with one thread. A thread may always
//! use its equal share. If that exceeds the total, the threads above their shares give way at their next events.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// One thread's view of the budget, in bytes. Clone it for each thread before it is used.
#[derive(Clone)]
pub(super) struct Budget {
    total: usize,
    share: usize,
    used_by_all: Arc<AtomicUsize>,
    used: usize,
}

impl Budget {
    pub(super) fn new(total: usize, threads: usize) -> Budget {
        Budget { total, share: total / threads, used_by_all: Arc::default(), used: 0 }
    }

    /// How much this thread may use now.
    pub(super) fn limit(&self) -> usize {
        self.total.saturating_sub(self.used_by_all.load(Relaxed) - self.used).max(self.share)
    }

    pub(super) fn set_used(&mut self, used: usize) {
        if used != self.used {
            self.used_by_all.fetch_add(used.wrapping_sub(self.used), Relaxed);
            self.used = used;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_borrows_what_the_others_leave_and_returns_it_when_they_need_their_shares() {
        let mut slow = Budget::new(100, 4);
        let mut other = slow.clone();
        slow.set_used(100);
        assert_eq!((slow.limit(), other.limit()), (100, 25));
        other.set_used(20);
        assert_eq!(slow.limit(), 80);
        slow.set_used(10);
        assert_eq!(other.limit(), 90);
    }
}
