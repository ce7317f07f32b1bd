//! Pools, which grant any free place out of a fixed number.

use std::time::Duration;

use crate::scatter::bad;
use palisade_client_core::{AcquireSpec, CallRequest};
use palisade_types::{LogIndex, Mode, PoolSize};

use crate::client::Client;
use crate::command::ClaimSpec;
use crate::error::{AcquireError, CallError, name};
use crate::lock::{Claimed, Request};
use crate::readers::StaleReader;

/// How long the answer to a claim waits for the size of a pool that has only just been created.
const SIZE_WAIT: Duration = Duration::from_secs(1);

/// What a request for a place has beside that for a lock.
#[derive(Default)]
pub(crate) struct Place {
    pub(crate) size: u16,
    pub(crate) on_other_size: Option<Box<dyn FnOnce(u16) + Send>>,
}

impl Place {
    pub(crate) async fn claim(
        self,
        request: &mut Request,
        spec: AcquireSpec,
    ) -> Result<Claimed, AcquireError> {
        let size = size(self.size)?;
        if spec.mode == Mode::Shared {
            return Err(bad("a place in a pool cannot be shared".to_owned()).into());
        }
        let (reader, key) = (Client::of(request.handle.shared.clone()).read_stale(), spec.key.clone());
        let mut uncompared = Some(self);
        // A stale read needs no quorum, so its answer comes before that of the claim.
        let compare = async {
            if let Some(has) = size_of_pool(&reader, &key).await
                && let Some(place) = uncompared.take()
            {
                place.compare(&key, has);
            }
            std::future::pending().await
        };
        let claimed = tokio::select! {
            biased;
            never = compare => never,
            claimed = request.claim(ClaimSpec::Place(spec, size)) => claimed,
        };
        // There was no pool. Another caller may have created it just before this claim arrived.
        if let (Some(place), Ok(_) | Err(AcquireError::Held { .. } | AcquireError::TimedOut)) =
            (uncompared, &claimed)
            && let Ok(Some(has)) = tokio::time::timeout(SIZE_WAIT, size_of_pool(&reader, &key)).await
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

async fn size_of_pool(reader: &StaleReader, key: &str) -> Option<u16> {
    Some(reader.pool(key).await.ok()?.value?.size)
}

fn size(places: u16) -> Result<PoolSize, CallError> {
    PoolSize::new(places).ok_or_else(|| {
        bad(format!("invalid pool size {places}: a pool can have 1 to {} places", PoolSize::MAX.get()))
    })
}

impl Client {
    /// Changes the size of a pool, and returns the revision of the change.
    ///
    /// The client needs the `operate` permission. If the pool shrinks, holders of the removed places keep them until
    /// their grants end.
    ///
    /// `from` must be the current size. This check prevents a delayed retry from undoing a newer change. If the pool
    /// already has the size `to`, the call succeeds.
    ///
    /// # Errors
    /// Returns [`CallError::Refused`] with `BadRequest` if the key is not a pool or its size is not `from`. Also fails
    /// for the same reasons as [`Client::note`].
    pub async fn resize_pool(&self, key: &str, from: u16, to: u16) -> Result<LogIndex, CallError> {
        let request = CallRequest::ResizePool { key: name("key", key)?, from: size(from)?, to: size(to)? };
        self.operate(request).await
    }
}
