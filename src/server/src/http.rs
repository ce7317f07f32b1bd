//! The HTTP API in a node: the proxy's own code on threads beside the cores. It is a client like any other, and reaches
//! even this node by a socket.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use palisade_client::upstream::AddressBook;
use palisade_client::{ClientConfig, Credentials};
use palisade_datadir::config::{self, ConfigError, HttpAddress, NodeConfig, TlsMode};
use palisade_proxy::{Address, Config, CurrentTls, Overflow, PortLimit, Proxy, StartError};
use palisade_types::health::Reason;
use palisade_types::problem::{Problem, Severity, Subject};
use palisade_types::{ClusterId, Diagnostic, Explain, NodeId};
use tokio::sync::oneshot;

use crate::error::ServeError;
use crate::exit::fatal;
use crate::process::affinity;
use crate::tls::Guard;

/// Listens where the configuration says. It will use at most so many descriptors.
pub(crate) fn bind(
    dir: &Path,
    all: &NodeConfig,
    guard: &Arc<Guard>,
    cluster: ClusterId,
    (addresses, overflow): (AddressBook, Overflow),
    files: usize,
    threads: usize,
) -> Result<Proxy, ServeError> {
    let unfit = |why: Diagnostic| ConfigError::Value {
        file: dir.join(config::FILE),
        key: "http",
        why: why.context("cannot be served"),
    };
    let mut config = Config::new(ClientConfig::new(all.base.peers.values().chain(&all.http_endpoints)));
    config.cluster.cluster = Some(cluster);
    config.cluster.addresses = Some(addresses);
    let mut plain = config.cluster.clone();
    // The addresses in `peers` may all be of the past. A certificate would not name this one.
    plain.endpoints.push(reachable(all.base.listen).to_string());
    // Both sides of the API use the certificates that the node has checked and taken into use.
    let guard = Arc::clone(guard);
    let in_use = move || guard.certificates().expect("TLS is on");
    let tls = match all.security.tls {
        TlsMode::Off => {
            config.cluster = plain;
            None
        }
        mode => {
            let (accepts_plain, for_links) = (mode == TlsMode::Accept, in_use.clone());
            let own = move || {
                let set = for_links();
                (set.authorities.clone(), set.identity.clone())
            };
            config.cluster.credentials = Some(Credentials::of_node(own, accepts_plain));
            config.plain = accepts_plain.then_some(plain);
            Some(Box::new(move || Arc::clone(&in_use().http)) as CurrentTls)
        }
    };
    config.listen = all.http.iter().map(|address| listening(dir, address)).collect();
    config.threads = threads;
    config.overflow = overflow;
    config.insecure = all.base.insecure;
    let (limits, set) = (&mut config.limits, all.http_limits);
    (limits.connections, limits.requests, limits.rate) = (set.connections, set.requests, set.rate);
    (limits.tokens, limits.files) = (set.tokens, files);
    Proxy::bind_with(config, tls).map_err(|error| match error {
        StartError::Listen { address: Address::Tcp(address), error } => {
            crate::startup::unusable(address, error)
        }
        other => unfit(other.explain()).into(),
    })
}

/// The problem of a port that is refusing callers for lack of room.
pub(crate) fn problem(node: NodeId, overflow: &Overflow) -> Option<Problem> {
    let (setting, hint) = match overflow.recent()? {
        PortLimit::Tokens => ("http_tokens_max", "raise that setting, or let clients share tokens"),
        _ => (
            "http_connections_max",
            "set `watches` and `connections` quotas in the access policy, or raise that setting and the limit on \
             open files",
        ),
    };
    let text =
        format!("the HTTP port of node {node} is refusing requests, because it has reached `{setting}`");
    Some(Problem::new(Reason::Limit, Severity::Refusing, Subject::Node(node), text.hint(hint)))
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

/// The threads that serve. Dropping it ends the waits and streams of its callers, and closes no session.
pub(crate) struct Serving(Option<(oneshot::Sender<()>, JoinHandle<()>)>);

impl Serving {
    /// `cpus` has the CPU of each thread that is pinned.
    pub(crate) fn start(proxy: Proxy, cpus: Vec<Option<usize>>) -> Result<Serving, ServeError> {
        let host = |error| ServeError::Host { what: "cannot start the HTTP thread", error };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .on_thread_start(affinity::unpin)
            .build()
            .map_err(host)?;
        let pinned_to: Vec<_> = cpus.iter().flatten().collect();
        if cpus.len() > 1 || !pinned_to.is_empty() {
            tracing::info!(threads = cpus.len(), ?pinned_to, "starting the HTTP threads");
        }
        for address in proxy.addresses() {
            tracing::info!(%address, "serving the HTTP API");
        }
        let (stop, stopped) = oneshot::channel();
        let serve = move || {
            affinity::pin(cpus[0]);
            let proxy = proxy.on_thread_start(move |number| affinity::pin(number.and_then(|at| cpus[at])));
            let proxy = proxy.with_upkeep(palisade_tuning::heap_trimmer());
            let served = runtime.block_on(proxy.serve_boxed(Box::pin(async { drop(stopped.await) })));
            // A name that is being looked up must not hold up the node's end.
            runtime.shutdown_background();
            served.unwrap_or_else(|error| fatal(format!("the HTTP API failed: {error}")));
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

#[cfg(test)]
mod tests {
    use palisade_datadir::config::HttpLimits;
    use palisade_proxy::Limits;

    #[test]
    fn a_node_has_the_default_limits_of_a_proxy() {
        let Limits { connections, requests, rate, tokens, .. } = Limits::DEFAULT;
        let own = HttpLimits::default();
        assert_eq!(
            (own.connections, own.requests, own.rate, own.tokens),
            (connections, requests, rate, tokens)
        );
    }
}
