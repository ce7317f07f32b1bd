//! Who made a claim, and who has its guard now. Explanations of waits rest on this (`docs/internals/deadlocks.md`).

use std::cell::RefCell;
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::task::Poll;

use palisade_client_core::ClaimId;

thread_local! {
    /// The claims whose `locked` closures are running on this thread right now, outermost first.
    static ENCLOSING: RefCell<Vec<ClaimId>> = const { RefCell::new(Vec::new()) };
}

/// A task, or outside of tasks a thread.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum CallerId {
    Task(tokio::task::Id),
    Thread(std::thread::ThreadId),
}

impl CallerId {
    fn current() -> CallerId {
        tokio::task::try_id().map_or_else(|| CallerId::Thread(std::thread::current().id()), CallerId::Task)
    }
}

/// The code that made a claim.
pub(crate) struct Caller {
    pub(crate) id: CallerId,
    /// The address of its waker. The futures in a `FuturesUnordered` share a task, but each has its own waker.
    pub(crate) branch: usize,
    /// The claims inside whose `locked` closures this claim was made, outermost first.
    pub(crate) enclosing: Box<[ClaimId]>,
    has_closure: AtomicBool,
    passed_to: Mutex<Option<CallerId>>,
}

impl Caller {
    pub(crate) async fn current() -> Caller {
        let branch = poll_fn(|cx| Poll::Ready(cx.waker().data().addr())).await;
        let enclosing = ENCLOSING.try_with(|claims| claims.borrow().as_slice().into()).unwrap_or_default();
        let (has_closure, passed_to) = Default::default();
        Caller { id: CallerId::current(), branch, enclosing, has_closure, passed_to }
    }

    /// Records that the current task or thread uses the guard. Moving a guard runs no code, so this is the only sign.
    pub(crate) fn note_use(&self) {
        let user = CallerId::current();
        if user != self.id {
            *self.passed_to.lock().unwrap_or_else(PoisonError::into_inner) = Some(user);
        }
    }

    /// The other task or thread that used the guard last.
    pub(crate) fn passed_to(&self) -> Option<CallerId> {
        *self.passed_to.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the grant lasts exactly as long as a `locked` closure.
    pub(crate) fn has_closure(&self) -> bool {
        self.has_closure.load(Ordering::Relaxed)
    }

    /// Runs the closure of this caller's claim, or one poll of the closure's future.
    pub(crate) fn enclose<T>(&self, claim: ClaimId, work: impl FnOnce() -> T) -> T {
        struct Leave;
        impl Drop for Leave {
            fn drop(&mut self) {
                ENCLOSING.with_borrow_mut(Vec::pop);
            }
        }
        self.has_closure.store(true, Ordering::Relaxed);
        // The list is gone if the thread is ending.
        let _leave = ENCLOSING.try_with(|claims| claims.borrow_mut().push(claim)).map(|()| Leave);
        work()
    }
}
