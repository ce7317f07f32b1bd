//! `palisade gate`: a reverse proxy that is the only writer of an HTTP resource which cannot check a fence.
//!
//! A holder first takes over, with a read that has the headers `Palisade-Fence` and `Palisade-Cluster`. That raises
//! the floor. A request that changes something shows its fence too. Requests of one key go one after the
//! other: the fence is checked, and a durable mark says that a write is on its way; then it is
//! forwarded; when its outcome is known, which takes the whole answer, the mark goes and the next one comes. While the outcome of a
//! write is *unknown* (no answer, half an answer, one that a proxy gives for a resource that it has lost sight of, a crash of the
//! gate) it may still take effect: no higher epoch passes until the resource, by the operator's word, cannot act on it any more
//! ([`Config::upstream_max`]).
//!
//! With [`Config::require_signed`] it takes only fences that the cluster has signed: the header `Palisade-Signature` is verified
//! before anything else is done, so an epoch that somebody invented raises no floor.
//!
//! `config.rs` says what can be set, `routes.rs` which key protects which paths, `paths.rs` what a path stands for; `serve.rs` has the two
//! ports; `proxy.rs` is the way of one request, `turns.rs` keeps those of one key in order and remembers unknown outcomes;
//! `resource.rs` sends requests on, `body.rs` and `relay.rs` watch the bodies of request and answer pass, `outcome.rs` says what a status tells;
//! `answers.rs` is what the gate itself answers. `links.rs` leads the links of an answer through the gate.
//! `tls.rs` has the certificates, and `signatures.rs` the public keys.

mod answers;
mod body;
mod buffer;
mod config;
mod connector;
mod links;
mod metrics;
mod outcome;
mod paths;
mod proxy;
mod relay;
mod resource;
mod routes;
mod serve;
mod signatures;
mod tls;
mod turns;

use palisade_fence::{ClusterIdentity, LedgerError};
use palisade_types::explain;

pub use answers::{CLUSTER_HEADER, FENCE_HEADER, SIGNATURE_HEADER};
pub use config::{Config, Upstream, UpstreamError};
pub use metrics::Metrics;
pub use palisade_tls::FileError;
pub use routes::{Route, RouteError};
pub use serve::Gate;
pub use signatures::Signatures;
pub use tls::Tls;

/// Why a gate ended.
#[derive(Debug, thiserror::Error)]
pub enum GateError {
    /// Its ledger could not be opened.
    Ledger(#[from] LedgerError),
    /// Its ledger belongs to another cluster than the one whose signatures it requires, so no holder could take over.
    OtherCluster {
        /// The ledger's cluster.
        owner: ClusterIdentity,
        /// The cluster that signs.
        signer: ClusterIdentity,
        /// [`Config::adopt_command`].
        adopt_command: String,
    },
    /// Its routes do not go together.
    #[error(transparent)]
    Route(#[from] RouteError),
    /// A socket failed, or the TLS settings do not fit the scheme of the resource.
    Io(#[from] std::io::Error),
}

explain!(GateError {
    Self::Ledger(error) => format!("cannot open the gate's ledger: {error}")
        .hint("check that no other gate uses the directory, and that the directory is writable"),
    Self::OtherCluster { owner, signer, adopt_command } =>
        format!("the gate's ledger belongs to another cluster ({owner}), and --cluster is {signer}")
        .hint(format!("correct --cluster. If {signer} has replaced that cluster, run `{adopt_command} {signer}`")),
    Self::Route(error) => error,
    Self::Io(error) => format!("cannot serve: {error}"),
});
