//! What a proxy needs to explain why its calls get no answer.

use std::io;
use std::time::Duration;

use palisade_dial::{dns_trouble, reach};
use tokio::time::timeout;

use super::Upstream;

impl Upstream {
    /// Returns the addresses at which the nodes are expected now.
    pub fn endpoints(&self) -> Vec<String> {
        let config = &self.0.config;
        config.addresses.clone().unwrap_or_default().endpoints(&config.endpoints)
    }

    /// Whether the last connection problem was a node at its connection limit.
    pub fn found_node_full(&self) -> bool {
        self.0.diagnosis.is_full()
    }

    /// Whether the proxy has a certificate or a token of its own.
    pub async fn has_own_identity(&self) -> bool {
        let Some(credentials) = &self.0.config.credentials else { return false };
        let own = credentials.fresh().await;
        !own.chain.is_empty() || own.token.is_some()
    }

    /// Opens a TCP connection and closes it. Nothing is sent, so the node has no identity to refuse.
    ///
    /// # Errors
    /// Returns the reason why there is no connection.
    pub async fn knock(endpoint: &str, within: Duration) -> io::Result<()> {
        let silence =
            |_| io::Error::other(dns_trouble(endpoint).unwrap_or_else(|| "does not answer".to_owned()));
        timeout(within, reach(endpoint, within, 0)).await.map_err(silence)?.map(drop)
    }
}
