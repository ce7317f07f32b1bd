//! Drops a future at a chosen await.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use super::{Answer, Driver};

/// Returns `None` if it has dropped the future. Each await has two points: point `2n` is when the future suspends for
/// the n-th time, and `2n + 1` is when it has been woken but has not seen why.
pub(in crate::clients) async fn drop_at<T>(point: u64, future: impl Future<Output = T>) -> Option<T> {
    let (mut future, mut next) = (pin!(future), 0);
    poll_fn(|context| {
        if next > point {
            return Poll::Ready(None);
        }
        next += 2;
        match future.as_mut().poll(context) {
            Poll::Pending if next - 2 == point => Poll::Ready(None),
            polled => polled.map(Some),
        }
    })
    .await
}

impl Driver {
    /// After the command `drop_calls`: a random point at which to drop the next call.
    pub(super) fn drop_point(&self) -> Option<u64> {
        self.drops.lock().unwrap().as_mut().map(|random| random.below(6))
    }

    /// After `drop_calls`, each acquire is preceded by a copy that is dropped. The copy must end by itself.
    pub(super) fn rehearse<F: Future>(&self, call: impl FnOnce() -> F) -> Answer<()> {
        self.drop_point().map_or(Ok(()), |point| self.wait(drop_at(point, call())).map(drop))
    }
}
