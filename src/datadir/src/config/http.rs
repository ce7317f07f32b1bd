//! The keys that make a node serve the HTTP API.

use std::net::SocketAddr;
use std::path::PathBuf;

use palisade_types::shards::shard_address;
use palisade_types::{Diagnostic, Explain, ShardId};

use super::keys::Refusal;
use super::settings::Settings;

/// Where a node serves the HTTP API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HttpAddress {
    Tcp(SocketAddr),
    /// A relative path starts at the node's directory.
    Unix(PathBuf),
}

impl HttpAddress {
    /// It wins over the key.
    pub const VARIABLE: &str = "PALISADE_HTTP";
}

/// The limits of a node's HTTP API, which are those of a proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HttpLimits {
    /// Connections of all callers.
    pub connections: usize,
    /// Requests that one caller has in progress.
    pub requests: usize,
    /// Requests of one caller in a second.
    pub rate: u32,
    /// Tokens in use.
    pub tokens: usize,
}

impl Default for HttpLimits {
    fn default() -> HttpLimits {
        HttpLimits::of(&Settings::default())
    }
}

impl HttpLimits {
    pub(super) fn of(settings: &Settings) -> HttpLimits {
        HttpLimits {
            connections: settings.http_connections_max as usize,
            requests: settings.http_requests_max as usize,
            rate: settings.http_rate_max,
            tokens: settings.http_tokens_max as usize,
        }
    }
}

pub(super) fn endpoints(settings: &Settings) -> Result<Vec<String>, Refusal> {
    let is_address =
        |text: &str| !text.contains(['/', '=', ',', ' ']) && shard_address(text, ShardId(0)).is_some();
    if let Some(text) = settings.http_endpoints.iter().find(|text| !is_address(text)) {
        let why = format!("has the invalid entry {text:?}")
            .hint("write the HOST:PORT of each node, such as [\"node-4:7400\"]");
        return Err(("http_endpoints", why));
    }
    Ok(settings.http_endpoints.clone())
}

/// Other hosts may reach the addresses only if `may_expose`.
pub(super) fn addresses(settings: &Settings, may_expose: bool) -> Result<Vec<HttpAddress>, Refusal> {
    let texts = settings.http.split(',').map(str::trim).filter(|text| !text.is_empty());
    texts.map(|text| address(text, may_expose).map_err(|why| ("http", why))).collect()
}

fn address(text: &str, may_expose: bool) -> Result<HttpAddress, Diagnostic> {
    if let Some(path) = text.strip_prefix("unix:").filter(|path| !path.is_empty()) {
        return Ok(HttpAddress::Unix(path.into()));
    }
    match text.parse::<SocketAddr>() {
        Ok(address) if address.ip().is_loopback() || may_expose => Ok(HttpAddress::Tcp(address)),
        Ok(address) => Err(format!(
            "is {address}, which other hosts can reach, but connections without TLS are not authenticated"
        )
        .hint("set `tls = \"require\"`, or set `insecure = true` if you trust the network")),
        Err(_) => Err(format!("has the invalid address {text:?}")
            .hint("write IP:PORT, such as 127.0.0.1:7700, or unix:PATH")),
    }
}
