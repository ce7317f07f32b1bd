//! Keeps a caller on the cluster that it names in the header `Palisade-Cluster`.

use axum::http::{HeaderMap, HeaderName};
use palisade_client::upstream::{ClusterPin, KnownLayout};
use palisade_types::{ClusterIdentity, Explain};
use tokio::time::timeout;

use crate::asker::Asker;
use crate::call::Call;
use crate::pool::HEAD_START;
use crate::problem::{Code, Problem};

pub(crate) const HEADER: HeaderName = HeaderName::from_static("palisade-cluster");
pub(crate) const DESCRIPTION: [&str; 3] = [
    "Palisade-Cluster",
    "^([0-9a-fA-F]{16}|[0-9a-fA-F]{32}(-[0-9a-fA-F]{16})?)$",
    "The ID of the cluster that you expect. A proxy that serves another cluster rejects the request.",
];

pub(crate) fn of(headers: &HeaderMap) -> Result<Option<ClusterPin>, Problem> {
    let mut values = headers.get_all(HEADER).iter();
    let Some(value) = values.next() else { return Ok(None) };
    let pin = value.to_str().ok().filter(|_| values.next().is_none()).and_then(ClusterPin::parse);
    let why = || {
        "invalid cluster ID"
            .hint("send the header once, with the 16 hexadecimal digits that `palisade status` prints")
    };
    pin.map(Some).ok_or_else(|| Problem::bad_field(DESCRIPTION[0], why()))
}

/// Learns which cluster the nodes belong to now. The last hello may be from before a restore.
pub(crate) async fn identify(entry: &Asker) -> Result<(), Problem> {
    entry.shards().await?;
    // A dead shard 0 must not hold up the requests for other shards, so its last hello then stands.
    match timeout(HEAD_START, entry.upstreams.local()?.identify()).await {
        Ok(Err(failure)) => Err(entry.problem(failure)),
        _ => Ok(()),
    }
}

/// The cluster that the proxy serves now.
pub(crate) async fn identity(call: &Call) -> Result<ClusterIdentity, Problem> {
    identify(&call.entry).await.map_err(Problem::of_read)?;
    call.shared.pool.layout.identity().ok_or_else(unknown)
}

/// The cluster that has just answered a claim. The last hello has no ID if it is older than the cluster.
pub(crate) async fn of_answer(entry: &Asker, known: &KnownLayout) -> Option<ClusterIdentity> {
    if known.identity().is_none() {
        // The caller must learn of its grant in any case.
        let _ = Box::pin(identify(entry)).await;
    }
    known.identity()
}

/// Lets a request pass only if this proxy is known to serve the caller's cluster.
pub(crate) async fn admit(pin: ClusterPin, entry: &Asker, known: &KnownLayout) -> Result<(), Problem> {
    if known.fits(pin) == Some(true) {
        return Ok(());
    }
    Box::pin(identify(entry)).await?;
    refuse_other(pin, known)?;
    known.fits(pin).map(drop).ok_or_else(unknown)
}

pub(crate) fn refuse_other(pin: ClusterPin, known: &KnownLayout) -> Result<(), Problem> {
    if known.fits(pin) != Some(false) {
        return Ok(());
    }
    let served = known.identity().map_or_else(|| "another cluster".to_owned(), |id| format!("cluster {id}"));
    let detail = format!("this proxy serves {served}, but the request is for cluster {pin}")
        .hint("check the URL, or update the cluster ID if the cluster was restored");
    Err(Problem::new(Code::OtherCluster, detail))
}

pub(crate) fn unknown() -> Problem {
    let why =
        "the nodes do not report a cluster ID, because the cluster is still forming or has not been upgraded";
    Problem::new(Code::Unavailable, why).because("no_cluster_id")
}
