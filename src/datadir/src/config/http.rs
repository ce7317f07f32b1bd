//! The keys that make a node serve the HTTP API.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use palisade_types::ShardId;
use palisade_types::shards::shard_address;
use serde::Deserialize;

use super::ConfigError;

const KEY: &str = "http";

/// These keys in the file that `format` writes.
pub(super) const TEMPLATE: &str = "\
# The addresses of this node's HTTP API: IP:PORT or unix:PATH, separated by commas.
# If empty, the node does not serve the HTTP API.
# http = \"\"

# The nodes that shards have moved to, as HOST:PORT. The HTTP API looks for shards
# on these nodes and on the nodes in `peers`.
# http_endpoints = []

# HTTP API limits: total connections, requests in progress per caller, requests
# per second per caller, and tokens in use.
# http_connections_max = 200000
# http_requests_max = 100000
# http_rate_max = 200000
# http_tokens_max = 1000";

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
        HttpLimits { connections: 200_000, requests: 100_000, rate: 200_000, tokens: 1_000 }
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Raw {
    http: String,
    http_endpoints: Vec<String>,
    http_connections_max: Option<u32>,
    http_requests_max: Option<u32>,
    http_rate_max: Option<u32>,
    http_tokens_max: Option<u32>,
}

impl Raw {
    pub(super) fn limits(&self, file: &Path) -> Result<HttpLimits, ConfigError> {
        let usual = HttpLimits::default();
        let at_least = |least, key, set: Option<u32>| match set {
            Some(n) if n < least => Err(ConfigError::Value {
                file: file.to_owned(),
                key,
                why: format!("is {n}, but must be at least {least}"),
            }),
            _ => Ok(set),
        };
        let count = |set: Option<u32>, usual| set.map_or(usual, |n| n as usize);
        Ok(HttpLimits {
            connections: count(
                at_least(4, "http_connections_max", self.http_connections_max)?,
                usual.connections,
            ),
            requests: count(at_least(1, "http_requests_max", self.http_requests_max)?, usual.requests),
            rate: at_least(1, "http_rate_max", self.http_rate_max)?.unwrap_or(usual.rate),
            tokens: count(at_least(1, "http_tokens_max", self.http_tokens_max)?, usual.tokens),
        })
    }

    pub(super) fn endpoints(&self, file: &Path) -> Result<Vec<String>, ConfigError> {
        let is_address =
            |text: &str| !text.contains(['/', '=', ',', ' ']) && shard_address(text, ShardId(0)).is_some();
        match self.http_endpoints.iter().find(|text| !is_address(text)) {
            None => Ok(self.http_endpoints.clone()),
            Some(text) => {
                let why = format!(
                    "has the invalid entry {text:?}; hint: write the HOST:PORT of each node, such as [\"node-4:7400\"]"
                );
                Err(ConfigError::Value { file: file.to_owned(), key: "http_endpoints", why })
            }
        }
    }

    /// Other hosts may reach it only if `may_expose`.
    pub(super) fn check(self, file: &Path, may_expose: bool) -> Result<Vec<HttpAddress>, ConfigError> {
        let addresses = self.http.split(',').map(str::trim).filter(|text| !text.is_empty());
        addresses
            .map(|text| address(text, may_expose))
            .collect::<Result<_, _>>()
            .map_err(|why| ConfigError::Value { file: file.to_owned(), key: KEY, why })
    }
}

fn address(text: &str, may_expose: bool) -> Result<HttpAddress, String> {
    if let Some(path) = text.strip_prefix("unix:").filter(|path| !path.is_empty()) {
        return Ok(HttpAddress::Unix(path.into()));
    }
    match text.parse::<SocketAddr>() {
        Ok(address) if address.ip().is_loopback() || may_expose => Ok(HttpAddress::Tcp(address)),
        Ok(address) => Err(format!(
            "is {address}, which other hosts can reach, but connections without TLS are not authenticated; \
             hint: set `tls = \"require\"`, or set `insecure = true` if you trust the network"
        )),
        Err(_) => Err(format!(
            "has the invalid address {text:?}; hint: write IP:PORT, such as 127.0.0.1:7700, or unix:PATH"
        )),
    }
}
