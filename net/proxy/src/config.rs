//! What a proxy needs to know before it starts.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::str::FromStr;
use std::{fmt, io};

use palisade_client::ClientConfig;
use palisade_tls::FileError;
use palisade_types::address;

/// Where a proxy listens. It prints and parses as `IP:PORT` or `unix:/PATH`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    Tcp(SocketAddr),
    Unix(PathBuf),
}

impl Address {
    fn is_local(&self) -> bool {
        match self {
            Address::Tcp(address) => address.ip().to_canonical().is_loopback(),
            Address::Unix(_) => true,
        }
    }
}

impl FromStr for Address {
    type Err = String;

    fn from_str(text: &str) -> Result<Address, String> {
        let text = text.trim();
        let address = match text.strip_prefix("unix:") {
            Some(path) => {
                let path = path.strip_prefix("//").unwrap_or(path);
                (!path.is_empty()).then(|| Address::Unix(path.into()))
            }
            None => text.replacen("localhost:", "127.0.0.1:", 1).parse().ok().map(Address::Tcp),
        };
        address.ok_or_else(|| "write IP:PORT, such as 127.0.0.1:7700 or [::]:7700, or unix:/PATH".to_owned())
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Address::Tcp(address) => address.fmt(f),
            Address::Unix(path) => write!(f, "unix:{}", path.display()),
        }
    }
}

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
    /// Allows addresses beyond loopback without TLS or with `own_name`, and every name in the header `Host`.
    pub insecure: bool,
    /// Whether callers without a token act under the proxy's own name. Otherwise they are anonymous.
    pub own_name: bool,
    pub limits: Limits,
}

impl Config {
    /// A proxy of this cluster on 127.0.0.1:7700.
    pub fn new(cluster: ClientConfig) -> Config {
        Config {
            cluster,
            listen: vec![Address::Tcp((Ipv4Addr::LOCALHOST, 7700).into())],
            socket_mode: 0o660,
            tls: None,
            insecure: false,
            own_name: false,
            limits: Limits::DEFAULT,
        }
    }

    pub(crate) fn check(&self) -> Result<(), StartError> {
        // Connections to the cluster are made only when a caller comes, which is too late for a typing error.
        for endpoint in self.cluster.endpoints.iter().flat_map(|text| address::split(text)) {
            address::check(endpoint)
                .map_err(|why| StartError::Cluster(format!("{endpoint:?} is no HOST:PORT: {why}")))?;
        }
        match self.listen.iter().find(|address| !address.is_local() && !self.insecure) {
            Some(address) if self.tls.is_none() => Err(StartError::Plain(address.clone())),
            Some(address) if self.own_name => Err(StartError::LendsName(address.clone())),
            _ => Ok(()),
        }
    }
}

/// Why a proxy does not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    #[error("{0} is not loopback, and without TLS the network can read the secrets of sessions")]
    Plain(Address),
    #[error("{0} is not loopback, and whoever reaches it would act under the proxy's own name")]
    LendsName(Address),
    #[error("{0}")]
    Cluster(String),
    #[error("cannot listen on {address}: {error}")]
    Listen { address: Address, error: io::Error },
    #[error(transparent)]
    Tls(#[from] FileError),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_taken_as_people_type_them() {
        for (typed, meant) in [
            (" 127.0.0.1:0\n", "127.0.0.1:0"),
            ("localhost:7700", "127.0.0.1:7700"),
            ("[::]:7700", "[::]:7700"),
            ("unix:/run/p.sock", "unix:/run/p.sock"),
            ("unix:///run/p.sock", "unix:/run/p.sock"),
        ] {
            assert_eq!(typed.parse::<Address>().unwrap().to_string(), meant);
        }
        for bad in ["", "7700", "unix:", "host:7700", "/run/p.sock"] {
            assert!(bad.parse::<Address>().is_err(), "{bad}");
        }
    }

    #[test]
    fn beyond_loopback_plain_text_and_a_lent_name_need_insecure() {
        let mut config = Config::new(ClientConfig::new(["a:1"]));
        config.own_name = true;
        assert!(config.check().is_ok());
        config.listen.push("0.0.0.0:7700".parse().unwrap());
        assert!(matches!(config.check(), Err(StartError::Plain(_))));
        config.tls = Some(TlsFiles { certificate: "c".into(), key: "k".into() });
        assert!(matches!(config.check(), Err(StartError::LendsName(_))));
        assert!(Config { own_name: false, ..config.clone() }.check().is_ok());
        assert!(Config { insecure: true, tls: None, ..config }.check().is_ok());
    }
}
