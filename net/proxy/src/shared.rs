//! What all requests of a proxy share.

use std::sync::Arc;

use palisade_client::ClientConfig;
use palisade_client::upstream::Identity;
use tokio::sync::watch;

use crate::config::Config;
use crate::connections::Connections;
use crate::metrics::{Levels, Metrics};
use crate::pool::Pool;
use crate::quota::Quotas;
use crate::resources::Resources;
use crate::watch::Hub;

pub(crate) struct Shared {
    pub(crate) cluster: ClientConfig,
    /// Who callers without a token are.
    pub(crate) tokenless: Identity,
    pub(crate) connections: Arc<Connections>,
    pub(crate) quotas: Arc<Quotas>,
    pub(crate) pool: Arc<Pool>,
    pub(crate) resources: Arc<Resources>,
    pub(crate) watches: Hub,
    pub(crate) metrics: Metrics,
    is_stopping: watch::Sender<bool>,
}

impl Shared {
    pub(crate) fn new(config: &Config) -> Arc<Shared> {
        let metrics = Metrics::default();
        Arc::new(Shared {
            cluster: config.cluster.clone(),
            tokenless: if config.own_name { Identity::Own } else { Identity::Anonymous },
            connections: Connections::new(config.limits.connections),
            quotas: Quotas::new(config.limits),
            pool: Pool::new(config.cluster.clone(), config.limits.tokens),
            resources: Resources::new(),
            watches: Hub::new(metrics.upstream_watches.clone()),
            metrics,
            is_stopping: watch::Sender::new(false),
        })
    }

    pub(crate) fn stop(&self) {
        self.is_stopping.send_replace(true);
    }

    /// Completes when the proxy has been asked to end.
    pub(crate) async fn stopping(&self) {
        // The sender lives as long as `self`.
        let _ = self.is_stopping.subscribe().wait_for(|is_stopping| *is_stopping).await;
    }

    pub(crate) fn levels(&self) -> Levels {
        let (upstreams, totals) = self.pool.totals();
        Levels {
            connections: self.connections.len(),
            connections_max: self.connections.max,
            upstreams,
            totals,
        }
    }
}
