//! Pools, which grant any free place out of a fixed number.

use std::time::Duration;

use palisade_client_core::{AcquireSpec, CallRequest, Query};
use palisade_types::{Mode, Name, PoolSize, Reply};

use crate::errors::error::{AcquireError, CallError, bad};
use crate::sessions::shared::Shared;
use crate::state::command::{ClaimSpec, Work};

/// How long the answer to a claim waits for the size of a pool that has only just been created.
const SIZE_WAIT: Duration = Duration::from_secs(1);

/// What a request for a place has beside that for a lock.
#[derive(Default)]
pub(crate) struct Place {
    pub(crate) size: u16,
    pub(crate) on_other_size: Option<Box<dyn FnOnce(u16) + Send>>,
}

impl Place {
    pub(crate) fn spec(&self, spec: AcquireSpec) -> Result<ClaimSpec, CallError> {
        let size = size(self.size)?;
        if spec.mode == Mode::Shared {
            return Err(bad("a place in a pool cannot be shared".to_owned()));
        }
        Ok(ClaimSpec::Place(spec, size))
    }

    /// Waits for the claim, and meanwhile compares the requested size with the size of the pool.
    pub(crate) async fn compare_during<T>(
        self,
        claim: impl Future<Output = Result<T, AcquireError>>,
        shared: &Shared,
        key: Name,
    ) -> Result<T, AcquireError> {
        let (asked, mut uncompared) = (self.size, Some(self));
        // A stale read needs no quorum, so its answer comes before that of the claim. A larger pool may refuse the claim.
        let compare = async {
            if let Some(has) = size_of_pool(shared, &key).await.filter(|has| *has <= asked)
                && let Some(place) = uncompared.take()
            {
                place.compare(&key, has);
            }
            std::future::pending().await
        };
        let claimed = tokio::select! {
            biased;
            never = compare => never,
            claimed = claim => claimed,
        };
        // If there was no pool, another caller may have created it just before this claim arrived.
        if let (Some(place), Ok(_) | Err(AcquireError::Held { .. } | AcquireError::TimedOut { .. })) =
            (uncompared, &claimed)
            && let Some(Some(has)) = shared.runtime.timeout(SIZE_WAIT, size_of_pool(shared, &key)).await
        {
            place.compare(&key, has);
        }
        claimed
    }

    fn compare(self, key: &str, has: u16) {
        match self.on_other_size {
            _ if has == self.size => {}
            Some(tell) => tell(has),
            None => tracing::warn!("the pool {key} has size {has}, not the requested size {}", self.size),
        }
    }
}

async fn size_of_pool(shared: &Shared, key: &Name) -> Option<u16> {
    let request = Box::new(CallRequest::ReadStale { query: Query::Pool { key: key.clone() } });
    match shared.ask(|reply| Work::Call { shard: None, request, reply }).await {
        Ok(Reply::Pools { rows, .. }) => rows.last().map(|row| row.size),
        _ => None,
    }
}

pub(crate) fn size(places: u16) -> Result<PoolSize, CallError> {
    PoolSize::new(places).ok_or_else(|| {
        bad(format!("invalid pool size {places}: a pool can have 1 to {} places", PoolSize::MAX.get()))
    })
}
