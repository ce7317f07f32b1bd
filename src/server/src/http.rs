//! The HTTP API in a node: the proxy's own code on a thread beside the cores. It is a client like any other, and reaches
//! even this node by a socket.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::thread::{self, JoinHandle};

use palisade_client::{ClientConfig, CredentialFiles, Credentials};
use palisade_datadir::config::{self, ConfigError, HttpAddress, NodeConfig, TlsMode};
use palisade_proxy::{Address, Config, Proxy, StartError, TlsFiles};
use palisade_types::ClusterId;
use tokio::sync::oneshot;

use crate::error::ServeError;
use crate::exit::fatal;

/// Listens where the configuration says. It will use at most so many descriptors.
pub(crate) fn bind(
    dir: &Path,
    all: &NodeConfig,
    cluster: ClusterId,
    files: usize,
) -> Result<Proxy, ServeError> {
    let unfit = |why: &dyn std::fmt::Display| ConfigError::Value {
        file: dir.join(config::FILE),
        key: "http",
        why: format!("cannot be served: {why}"),
    };
    let mut config = Config::new(ClientConfig::new(all.base.peers.values().chain(&all.http_endpoints)));
    config.cluster.cluster = Some(cluster);
    match all.security.files.as_ref().filter(|_| all.security.tls == TlsMode::Require) {
        Some(own) => {
            let (certificate, key) = (dir.join(&own.certificate), dir.join(&own.key));
            let mut shown = CredentialFiles::default();
            shown.authorities = Some(dir.join(own.peer_authorities.as_ref().unwrap_or(&own.authorities)));
            (shown.certificate, shown.key) = (Some(certificate.clone()), Some(key.clone()));
            config.cluster.credentials = Some(Credentials::read(shown).map_err(|why| unfit(&why))?);
            config.tls = Some(TlsFiles { certificate, key });
        }
        // The addresses in `peers` may all be of the past. A certificate would not name this one.
        None => config.cluster.endpoints.push(reachable(all.base.listen).to_string()),
    }
    config.listen = all.http.iter().map(|address| listening(dir, address)).collect();
    config.insecure = all.base.insecure;
    config.limits.files = files;
    Proxy::bind(config).map_err(|error| match error {
        StartError::Listen { address: Address::Tcp(address), error } => {
            crate::startup::unusable(address, error)
        }
        other => unfit(&other).into(),
    })
}

fn listening(dir: &Path, address: &HttpAddress) -> Address {
    match address {
        HttpAddress::Tcp(address) => Address::Tcp(*address),
        HttpAddress::Unix(path) => Address::Unix(dir.join(path)),
    }
}

/// An address at which this host reaches what listens there.
fn reachable(mut listen: SocketAddr) -> SocketAddr {
    match listen.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => listen.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => listen.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => {}
    }
    listen
}

/// The thread that serves. Dropping it ends the waits and streams of its callers, and closes no session.
pub(crate) struct Serving(Option<(oneshot::Sender<()>, JoinHandle<()>)>);

impl Serving {
    /// Call it before the calling thread is pinned.
    pub(crate) fn start(proxy: Proxy) -> Result<Serving, ServeError> {
        let host = |error| ServeError::Host { what: "starting the thread for HTTP", error };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(host)?;
        for address in proxy.addresses() {
            tracing::info!(%address, "serving the HTTP API");
        }
        let (stop, stopped) = oneshot::channel();
        let serve = move || {
            let served = runtime.block_on(proxy.serve(async { drop(stopped.await) }));
            // A name that is being looked up must not hold up the node's end.
            runtime.shutdown_background();
            served.unwrap_or_else(|error| fatal(&format!("the HTTP API failed: {error}")));
        };
        Ok(Serving(Some((stop, thread::Builder::new().name("http".into()).spawn(serve).map_err(host)?))))
    }
}

impl Drop for Serving {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            // A panic there has ended the process already.
            let _ = thread.join();
        }
    }
}
