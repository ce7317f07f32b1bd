//! What a proxy counts. Labels come from the table of routes and the list of problems, never from a caller.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use axum::http::StatusCode;
use palisade_client::upstream::Counters;
use palisade_listener::metrics::{Description, Family, Metric, each, one, render};
use palisade_listener::{Counts, PerThread, Threads, families};

use crate::problem::Code;
use crate::sync::lock;

/// How many of something there are now.
#[derive(Clone, Default)]
pub(crate) struct Gauge(Arc<AtomicU64>);

impl Gauge {
    /// Counts one more until the result is dropped.
    pub(crate) fn count(&self) -> Counted {
        self.0.fetch_add(1, Ordering::Relaxed);
        Counted(Arc::clone(&self.0))
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

pub(crate) struct Counted(Arc<AtomicU64>);

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A counter for each label. Each thread counts separately, and a scrape adds the counts up.
struct Labeled<L>(PerThread<Mutex<BTreeMap<L, u64>>>);

impl<L: Copy + Ord> Labeled<L> {
    fn count(&self, label: L) {
        *lock(self.0.local()).entry(label).or_default() += 1;
    }

    fn sums(&self) -> BTreeMap<L, u64> {
        let mut sums = BTreeMap::new();
        for counts in self.0.iter() {
            lock(counts).iter().for_each(|(label, count)| *sums.entry(*label).or_default() += count);
        }
        sums
    }
}

pub(crate) struct Metrics {
    answers: Labeled<(&'static str, u16)>,
    refusals: Labeled<&'static str>,
    pub(crate) ties: Gauge,
    pub(crate) ties_broken: Metric,
    pub(crate) watchers: Gauge,
    pub(crate) upstream_watches: Gauge,
}

/// What other parts of the proxy know.
pub(crate) struct Levels {
    pub(crate) is_ready: Option<bool>,
    pub(crate) connections: Counts,
    pub(crate) upstreams: usize,
    pub(crate) totals: Counters,
    pub(crate) conflicts: u64,
}

impl Metrics {
    pub(crate) fn new(threads: &Threads) -> Metrics {
        Metrics {
            answers: Labeled(threads.each(Mutex::default)),
            refusals: Labeled(threads.each(Mutex::default)),
            ties: Gauge::default(),
            ties_broken: Metric::default(),
            watchers: Gauge::default(),
            upstream_watches: Gauge::default(),
        }
    }

    pub(crate) fn answered(&self, route: &'static str, status: StatusCode) {
        self.answers.count((route, status.as_u16()));
    }

    pub(crate) fn refused(&self, code: Code) {
        self.refusals.count(code.word());
    }

    /// The text format of Prometheus.
    pub(crate) fn render(&self, levels: Levels) -> String {
        let mut out = levels.is_ready.map(render_readiness).unwrap_or_default();
        render(Scrape::METRICS, &Scrape { metrics: self, levels }, &mut out);
        out
    }
}

/// The metrics that a proxy exports, apart from those of its credentials.
pub fn metric_descriptions() -> impl Iterator<Item = Description> {
    let others = Scrape::METRICS.iter().map(|family| family.description);
    READINESS.iter().map(|family| family.description).chain(others)
}

const READINESS: &[Family<bool>] = families! {
    /// Whether a standalone proxy can serve clients.
    ///
    /// The value is 0 if no leader has answered for about 5 s, or if the proxy's certificate has expired.
    gauge "palisade_proxy_ready" in proxy = |it| one(u8::from(*it));
};

/// The only metric that needs no permission, because `/readyz/traffic` tells anybody the same.
pub(crate) fn render_readiness(is_ready: bool) -> String {
    let mut out = String::new();
    render(READINESS, &is_ready, &mut out);
    out
}

struct Scrape<'a> {
    metrics: &'a Metrics,
    levels: Levels,
}

impl<'a> Scrape<'a> {
    const METRICS: &'a [Family<Self>] = families! {
        /// Requests answered, by route and HTTP status.
        ///
        /// A batch counts as one request, and so does each call in the batch.
        counter "palisade_proxy_requests_total" {route, status} in proxy = |it| {
            let sums = it.metrics.answers.sums().into_iter();
            each(sums.map(|((route, status), n)| ([route.to_owned(), status.to_string()], n)))
        };
        /// Requests that failed, by error code.
        counter "palisade_proxy_refusals_total" {code} in proxy =
            |it| each(it.metrics.refusals.sums().into_iter().map(|(code, n)| ([code], n)));
        /// Open client connections.
        gauge "palisade_proxy_connections" in proxy = |it| one(it.levels.connections.open);
        /// Maximum number of client connections.
        gauge "palisade_proxy_connections_max" in proxy = |it| one(it.levels.connections.max);
        /// Client connections closed because they were idle or too slow.
        counter "palisade_proxy_connections_overdue_total" in proxy = |it| one(it.levels.connections.overdue);
        /// Client connections closed because the proxy was at capacity.
        ///
        /// If this counter rises, raise the [connection limit](limits.md#proxy).
        counter "palisade_proxy_connections_displaced_total" in proxy = |it| one(it.levels.connections.displaced);
        /// Client identities for which the proxy has connections to the cluster.
        ///
        /// Each token is an identity, and so are `anonymous` and the proxy itself.
        gauge "palisade_proxy_upstreams" in proxy = |it| one(it.levels.upstreams);
        /// Connections opened to nodes.
        ///
        /// Connections for watches are not counted.
        counter "palisade_proxy_upstream_links_total" in proxy = |it| one(it.levels.totals.links);
        /// Requests sent to nodes.
        ///
        /// Renewals are not counted.
        counter "palisade_proxy_upstream_requests_total" in proxy = |it| one(it.levels.totals.requests);
        /// Session renewals forwarded to nodes.
        counter "palisade_proxy_renewals_total" in proxy = |it| one(it.levels.totals.renewals);
        /// Protocol frames that carried session renewals.
        counter "palisade_proxy_renewal_frames_total" in proxy = |it| one(it.levels.totals.renewal_frames);
        /// Times that a key was found to protect the same resource as another key.
        counter "palisade_proxy_resource_conflicts_total" in proxy = |it| one(it.levels.conflicts);
        /// Sessions tied to a connection.
        gauge "palisade_proxy_ties" in proxy = |it| one(it.metrics.ties.get());
        /// Tied connections that the client closed.
        counter "palisade_proxy_ties_broken_total" in proxy = |it| one(it.metrics.ties_broken.get());
        /// Open client watches.
        gauge "palisade_proxy_watchers" in proxy = |it| one(it.metrics.watchers.get());
        /// Watches that the proxy has open on nodes.
        gauge "palisade_proxy_upstream_watches" in proxy = |it| one(it.metrics.upstream_watches.get());
    };
}
