//! Long work in steps.
//!
//! Work that is written as an `async` function is a value that stops at each `await` and goes on when it is asked to:
//! so a loop over a million records stays a loop, and whoever has it decides how much of it is done in one turn.
//! Nothing else of asynchronous programming is meant: nobody is woken, and nothing is waited for.

use alloc::boxed::Box;
use core::pin::{Pin, pin};
use core::task::{Context, Poll, Waker};

/// Records looked at in a step: a fraction of a millisecond, though each may have to be fetched from memory.
const STEP: u32 = 1_024;

/// Work under way.
pub struct Steps<T>(Pin<Box<dyn Future<Output = T> + Send + Sync>>);

impl<T> Steps<T> {
    pub(crate) fn new(work: impl Future<Output = T> + Send + Sync + 'static) -> Steps<T> {
        Steps(Box::pin(work))
    }

    /// Does a bounded part of it. What comes of it once it is done; it must not be called again then.
    pub fn step(&mut self) -> Option<T> {
        match self.0.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(done) => Some(done),
            Poll::Pending => None,
        }
    }
}

/// Does all of some work at once.
pub(crate) fn at_once<T>(work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    loop {
        if let Poll::Ready(done) = work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return done;
        }
    }
}

/// Counts what was done in this step.
#[derive(Default)]
pub(crate) struct StepBudget(u32);

impl StepBudget {
    /// To be awaited for each record: ends the step when it has had its share.
    #[inline]
    pub(crate) async fn one(&mut self) {
        self.some(1).await;
    }

    /// The same for work that takes as long as so many.
    #[inline]
    pub(crate) async fn some(&mut self, records: u32) {
        self.0 += records;
        if self.0 >= STEP {
            self.0 = 0;
            let mut has_stopped = false;
            core::future::poll_fn(|_| match core::mem::replace(&mut has_stopped, true) {
                true => Poll::Ready(()),
                false => Poll::Pending,
            })
            .await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_does_its_share_and_the_last_one_says_what_came_of_it() {
        let sum = async {
            let (mut budget, mut sum) = (StepBudget::default(), 0);
            for n in 0..10 * u64::from(STEP) {
                budget.one().await;
                sum += n;
            }
            sum
        };
        let mut steps = Steps::new(sum);
        let stops = core::iter::from_fn(|| steps.step().is_none().then_some(())).take(10).count();
        assert_eq!((stops, steps.step()), (10, Some(5 * 1_024 * (10 * 1_024 - 1))));
        assert_eq!(at_once(async { StepBudget(STEP).one().await }), ());
    }
}
