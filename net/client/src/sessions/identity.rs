//! Learns the ID of a cluster that was formed after the client had connected, so that the hello had no ID.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use palisade_types::ClusterIdentity;

use crate::errors::error::CallError;
use crate::sessions::shared::Shared;

const PAUSE: Duration = Duration::from_millis(200);

/// Greets the nodes again, for as long as a call may take.
pub(super) async fn ask(shared: &Shared) -> Result<ClusterIdentity, CallError> {
    let members = shared.diagnosis.cluster().into_iter().flat_map(|known| known.addresses);
    let endpoints: std::collections::BTreeSet<_> = members.chain(shared.given.endpoints.clone()).collect();
    let mut greetings: FuturesUnordered<_> = endpoints.into_iter().map(|it| ask_at(shared, it)).collect();
    // The caller's runtime may have no I/O.
    let first = shared.runtime.with_timers(async { greetings.next().await.ok_or(CallError::Stopped) });
    shared.limit(Duration::MAX, first).await
}

async fn ask_at(shared: &Shared, endpoint: String) -> ClusterIdentity {
    loop {
        if let Ok(hello) = shared.dialer.hello_at(&endpoint).await
            && shared.diagnosis.cluster().is_some_and(|known| known.id == hello.cluster)
            && let Some(identity) = hello.identity
        {
            return identity;
        }
        shared.runtime.sleep(PAUSE).await;
    }
}
