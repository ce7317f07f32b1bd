//! What a proxy needs to know before it starts.

use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use palisade_client::ClientConfig;
use palisade_listener::Address;
use palisade_tls::{FileError, diagnostic_of};
use palisade_types::{Diagnostic, Explain, address, explain};

use crate::overflow::Overflow;

/// The certificate that a proxy shows, and its key, in PEM. They may be replaced while it runs.
#[derive(Clone, Debug)]
pub struct TlsFiles {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// The limits that can be set. A caller is a token, or without one an IP address or a user of the Unix socket.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Limits {
    /// Connections of all callers. The limit on open files may lower it.
    pub connections: usize,
    /// Requests that one caller has in progress, with its waits, watches and ties.
    pub requests: usize,
    /// Requests of one caller in a second.
    pub rate: u32,
    /// Tokens in use. Each has its own connections to the cluster.
    pub tokens: usize,
    /// Descriptors, for a proxy that shares its process. The limit on open files applies too.
    pub files: usize,
}

impl Limits {
    pub const DEFAULT: Limits =
        Limits { connections: 200_000, requests: 100_000, rate: 200_000, tokens: 1_000, files: usize::MAX };
}

/// The settings of a proxy. Start from [`Config::new`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    /// How to reach the cluster. Its certificate and token are shown only as `own_name` says, and for `/readyz`.
    pub cluster: ClientConfig,
    pub listen: Vec<Address>,
    /// The permissions of Unix sockets. Whoever may write to one can connect.
    pub socket_mode: u32,
    /// With these, every TCP address serves HTTPS.
    pub tls: Option<TlsFiles>,
    /// For a move to TLS: callers without TLS are served too, and reach the cluster with these settings. So the nodes
    /// count them as plain clients.
    pub plain: Option<ClientConfig>,
    /// Allows addresses beyond loopback without TLS or with `own_name`, and every name in the header `Host`.
    pub insecure: bool,
    /// Whether callers without a token act under the proxy's own name. Otherwise they are anonymous.
    pub own_name: bool,
    pub limits: Limits,
    /// How many threads serve callers, including the thread that runs [`crate::Proxy::serve`]. They share the limits.
    pub threads: usize,
    /// Where the proxy notes that it has refused a caller for lack of room.
    pub overflow: Overflow,
}

impl Config {
    /// A proxy of this cluster on 127.0.0.1:7700.
    pub fn new(cluster: ClientConfig) -> Config {
        Config {
            cluster,
            listen: vec![Address::Tcp((Ipv4Addr::LOCALHOST, 7700).into())],
            socket_mode: 0o660,
            tls: None,
            plain: None,
            insecure: false,
            own_name: false,
            limits: Limits::DEFAULT,
            threads: 1,
            overflow: Overflow::default(),
        }
    }

    pub(crate) fn check(&self, has_tls: bool) -> Result<(), StartError> {
        // Connections to the cluster are made only when a caller comes, which is too late for a typing error.
        for endpoint in self.cluster.endpoints.iter().flat_map(|text| address::split(text)) {
            address::check(endpoint).map_err(|why| {
                StartError::Cluster(
                    why.context(format!("invalid endpoint {endpoint:?} (expected HOST:PORT)")),
                )
            })?;
        }
        match self.listen.iter().find(|address| !address.is_local() && !self.insecure) {
            Some(address) if !has_tls || self.plain.is_some() => Err(StartError::Plain(address.clone())),
            Some(address) if self.own_name => Err(StartError::LendsName(address.clone())),
            _ => Ok(()),
        }
    }
}

/// Why a proxy does not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    Plain(Address),
    LendsName(Address),
    Cluster(Diagnostic),
    Listen {
        address: Address,
        error: io::Error,
    },
    #[error(transparent)]
    Tls(#[from] FileError),
}

explain!(StartError {
    Self::Plain(address) =>
        format!("{address} is not a loopback address, and without TLS anyone on the network can read session \
         secrets"),
    Self::LendsName(address) =>
        format!("{address} is not a loopback address, and anyone who can connect would get the proxy's own \
         permissions"),
    Self::Cluster(why) => why,
    Self::Listen { address, error } => diagnostic_of(error).context(format!("cannot listen on {address}")),
    Self::Tls(error) => error,
});

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beyond_loopback_plain_text_and_a_lent_name_need_insecure() {
        let mut config = Config::new(ClientConfig::new(["a:1"]));
        config.own_name = true;
        assert!(config.check(false).is_ok());
        config.listen.push("0.0.0.0:7700".parse().unwrap());
        assert!(matches!(config.check(false), Err(StartError::Plain(_))));
        assert!(matches!(config.check(true), Err(StartError::LendsName(_))));
        config.own_name = false;
        assert!(config.check(true).is_ok());
        config.plain = Some(config.cluster.clone());
        assert!(matches!(config.check(true), Err(StartError::Plain(_))));
        assert!(Config { insecure: true, own_name: true, ..config }.check(false).is_ok());
    }
}
