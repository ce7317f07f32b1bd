//! Who made a claim, and inside which other grants, for the explanation of its wait (`docs/internals/deadlocks.md`).

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;

use palisade_client_core::ClaimId;

/// The name of the environment variable that lists the fences of the enclosing `palisade` commands, one per line.
///
/// The client reports these fences to the cluster during a long wait, so that the cluster can detect deadlocks that
/// involve nested commands.
pub const HOLDING_VARIABLE: &str = "PALISADE_HOLDING";

thread_local! {
    /// The grants that stay held until the code that this thread is running has ended, outermost first.
    static ENCLOSING: RefCell<Vec<ClaimId>> = const { RefCell::new(Vec::new()) };
}

/// A task, or outside of tasks a thread.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum CallerId {
    Task(tokio::task::Id),
    Thread(std::thread::ThreadId),
}

/// The code that made a claim.
pub(crate) struct Caller {
    pub(crate) id: CallerId,
    /// The grants inside which this claim was made, outermost first.
    pub(crate) enclosing: Box<[ClaimId]>,
    /// The grant lasts exactly as long as a closure. Otherwise the application gets a guard, and can move it.
    pub(crate) has_closure: bool,
}

impl Caller {
    pub(crate) fn current(has_closure: bool) -> Caller {
        let id = tokio::task::try_id()
            .map_or_else(|| CallerId::Thread(std::thread::current().id()), CallerId::Task);
        let enclosing = ENCLOSING.try_with(|claims| claims.borrow().as_slice().into()).unwrap_or_default();
        Caller { id, enclosing, has_closure }
    }
}

/// Runs `work`, until whose end the `grants` stay held.
pub(crate) fn enclose<'a, T>(grants: impl IntoIterator<Item = &'a ClaimId>, work: impl FnOnce() -> T) -> T {
    struct Leave(usize);
    impl Drop for Leave {
        fn drop(&mut self) {
            ENCLOSING.with_borrow_mut(|all| all.truncate(self.0));
        }
    }
    // The list is gone if the thread is ending.
    let _leave = ENCLOSING.try_with(|all| {
        let leave = Leave(all.borrow().len());
        all.borrow_mut().extend(grants);
        leave
    });
    work()
}

/// Encloses each poll of `work`, so that other futures of the same task stay outside.
pub(crate) async fn enclose_async<T>(grants: &[ClaimId], mut work: Pin<&mut impl Future<Output = T>>) -> T {
    poll_fn(|cx| enclose(grants, || work.as_mut().poll(cx))).await
}
