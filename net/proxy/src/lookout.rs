//! Keeps a proxy informed of the members while it has no callers.
//!
//! Upstreams connect only when they have work. If all nodes were replaced during a quiet time, a proxy without a
//! connection would be left with addresses at which nobody answers.

use std::sync::Arc;
use std::time::Duration;

use palisade_client::upstream::{Failure, Identity, Upstream};
use tokio::time::{Instant, sleep};

use crate::pool::{Key, Pool};

/// How soon a closed connection is replaced.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The connection is replaced after so many checks, because a node that is cut off or powered off closes nothing.
const CHECKS_PER_CONNECTION: u32 = 30;
/// Nodes log each refusal, so a refused identity rests for so long.
const REFUSED_FOR: Duration = Duration::from_secs(600);

/// Keeps one idle connection, on which a node pushes each new list of members.
pub(crate) async fn run(pool: Arc<Pool>) {
    let mut own_at = Instant::now();
    loop {
        if Instant::now() >= own_at {
            if listen(&pool, Identity::Own).await.is_err() {
                own_at = Instant::now() + REFUSED_FOR;
            }
        } else if let Some((entry, identity)) = pool.any().map(|it| (Arc::downgrade(&it), it.identity.clone()))
            // The nodes admit only the proxy's callers. A strong reference would keep the caller's entry in use.
            && let Err(why) = listen(&pool, identity).await
            && let Some(entry) = entry.upgrade()
        {
            entry.refused(&why);
        }
        sleep(CHECK_EVERY).await;
    }
}

/// Fails with the reason if the nodes refuse the identity.
async fn listen(pool: &Pool, identity: Identity) -> Result<(), String> {
    let config = pool.cluster(Key::Own);
    let Ok(upstream) = Upstream::start(config, identity, &pool.layout, pool.registry.clone()) else {
        return Ok(());
    };
    for _ in 0..CHECKS_PER_CONNECTION {
        if let Err(Failure::Unauthenticated(why)) = upstream.greet().await {
            return Err(why);
        }
        sleep(CHECK_EVERY).await;
    }
    Ok(())
}
