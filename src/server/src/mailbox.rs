//! What other threads leave for a core's next turn. An eventfd in the core's epoll set ends its sleep. It is rung once for
//! a sleep, and never while the core is awake.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::event::{EventfdFlags, eventfd};

/// The weight of an item that wakes a core whatever it waits for.
pub(crate) const URGENT: usize = usize::MAX;

#[derive(Debug)]
pub(crate) struct Mailbox<T> {
    state: Mutex<State<T>>,
    /// Watched edge-triggered and never read: every write is an edge, and the count has 64 bits.
    bell: OwnedFd,
}

#[derive(Debug)]
struct State<T> {
    items: Vec<T>,
    /// Of all items.
    weight: usize,
    /// While the core sleeps: the weight that is to wake it.
    wakes_at: Option<usize>,
}

impl<T> Mailbox<T> {
    pub(crate) fn new() -> io::Result<Mailbox<T>> {
        let bell = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        Ok(Mailbox { state: Mutex::new(State { items: Vec::new(), weight: 0, wakes_at: None }), bell })
    }

    fn state(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Puts an item in, and wakes the core if it sleeps.
    pub(crate) fn send(&self, item: T) {
        self.send_weighed(item, URGENT);
    }

    /// Puts an item in, and wakes the core if all that is in weighs what it waits for.
    pub(crate) fn send_weighed(&self, item: T, weight: usize) {
        let mut state = self.state();
        state.items.push(item);
        state.weight = state.weight.saturating_add(weight);
        let total = state.weight;
        if state.wakes_at.take_if(|enough| total >= *enough).is_some() {
            drop(state);
            // Only a count that overflows could be refused.
            let _ = rustix::io::write(&self.bell, &1_u64.to_ne_bytes());
        }
    }

    /// The core is about to sleep until items of this weight are in. False if they are already.
    pub(crate) fn may_sleep(&self, enough: usize) -> bool {
        let mut state = self.state();
        state.wakes_at = (state.weight < enough).then_some(enough);
        state.wakes_at.is_some()
    }

    /// The core is awake again.
    pub(crate) fn woke(&self) {
        self.state().wakes_at = None;
    }

    /// Takes all that is in.
    pub(crate) fn take(&self) -> Vec<T> {
        let mut state = self.state();
        state.weight = 0;
        std::mem::take(&mut state.items)
    }

    pub(crate) fn len(&self) -> usize {
        self.state().items.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl<T> AsRawFd for Mailbox<T> {
    fn as_raw_fd(&self) -> RawFd {
        self.bell.as_raw_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rings(mailbox: &Mailbox<()>) -> u64 {
        let mut count = [0; 8];
        rustix::io::read(&mailbox.bell, &mut count).map_or(0, |_| u64::from_ne_bytes(count))
    }

    #[test]
    fn a_sleeper_is_woken_once_when_enough_is_in_and_nobody_who_is_awake() {
        let mailbox = Mailbox::new().unwrap();
        mailbox.send(());
        assert_eq!((rings(&mailbox), mailbox.may_sleep(9), mailbox.take().len()), (0, false, 1));
        assert!(mailbox.may_sleep(9));
        for (weight, rung) in [(5, 0), (3, 0), (1, 1), (URGENT, 0)] {
            mailbox.send_weighed((), weight);
            assert_eq!(rings(&mailbox), rung);
        }
    }
}
