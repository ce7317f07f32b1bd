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
# Where this node also serves the HTTP API: IP:PORT or unix:PATH, several with commas. Empty: nowhere.
# http = \"\"

# The nodes to which shards have moved, as HOST:PORT. The HTTP API looks for shards there and at `peers`.
# http_endpoints = []";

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

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Raw {
    http: String,
    http_endpoints: Vec<String>,
}

impl Raw {
    pub(super) fn endpoints(&self, file: &Path) -> Result<Vec<String>, ConfigError> {
        let is_address =
            |text: &str| !text.contains(['/', '=', ',', ' ']) && shard_address(text, ShardId(0)).is_some();
        match self.http_endpoints.iter().find(|text| !is_address(text)) {
            None => Ok(self.http_endpoints.clone()),
            Some(text) => {
                let why =
                    format!("has {text:?}: write the HOST:PORT of each node, such as [\"node-4:7400\"]");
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
            "is {address}, which is reachable from other hosts, and plain connections need no credentials: set \
             `tls = \"require\"`, or set `insecure = true` if you trust the network"
        )),
        Err(_) => Err(format!("has {text:?}: write IP:PORT, such as 127.0.0.1:7700, or unix:PATH")),
    }
}
