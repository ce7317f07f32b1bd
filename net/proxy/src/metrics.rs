//! What a proxy counts. Labels come from the table of routes and the list of problems, never from a caller.

use std::collections::BTreeMap;
use std::fmt::{Display, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use axum::http::StatusCode;
use palisade_client::upstream::Counters;
use palisade_listener::{Counts, PerThread, Threads};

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

#[derive(Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, count: usize) {
        self.0.fetch_add(count as u64, Ordering::Relaxed);
    }

    fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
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
    pub(crate) ties_broken: Counter,
    pub(crate) watchers: Gauge,
    pub(crate) upstream_watches: Gauge,
}

/// What other parts of the proxy know.
pub(crate) struct Levels {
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
            ties_broken: Counter::default(),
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
    pub(crate) fn render(&self, Levels { connections, upstreams, totals, conflicts }: Levels) -> String {
        let mut out = String::new();
        let answers = self.answers.sums().into_iter();
        let answers =
            answers.map(|((route, status), n)| (format!(r#"{{route="{route}",status="{status}"}}"#), n));
        family(
            &mut out,
            "palisade_proxy_requests_total",
            "Requests answered, by route and HTTP status.",
            answers,
        );
        let refusals = self.refusals.sums().into_iter();
        let refusals = refusals.map(|(code, n)| (format!(r#"{{code="{code}"}}"#), n));
        family(&mut out, "palisade_proxy_refusals_total", "Requests that failed, by error code.", refusals);
        let mut one = |name, help, value| family(&mut out, name, help, [("", value)]);
        one("palisade_proxy_connections", "Open client connections.", connections.open as u64);
        one(
            "palisade_proxy_connections_max",
            "Maximum number of client connections.",
            connections.max as u64,
        );
        one(
            "palisade_proxy_connections_overdue_total",
            "Client connections closed because they were idle or too slow.",
            connections.overdue,
        );
        one(
            "palisade_proxy_connections_displaced_total",
            "Client connections closed because the proxy was at capacity.",
            connections.displaced,
        );
        one(
            "palisade_proxy_upstreams",
            "Client identities for which the proxy has connections to the cluster.",
            upstreams as u64,
        );
        one("palisade_proxy_upstream_links_total", "Connections opened to nodes.", totals.links);
        one("palisade_proxy_upstream_requests_total", "Requests sent to nodes.", totals.requests);
        one("palisade_proxy_renewals_total", "Session renewals forwarded to nodes.", totals.renewals);
        one(
            "palisade_proxy_renewal_frames_total",
            "Protocol frames that carried session renewals.",
            totals.renewal_frames,
        );
        one(
            "palisade_proxy_resource_conflicts_total",
            "Times that a key was found to protect the same resource as another key.",
            conflicts,
        );
        one("palisade_proxy_ties", "Sessions tied to a connection.", self.ties.get());
        one(
            "palisade_proxy_ties_broken_total",
            "Tied connections that the client closed.",
            self.ties_broken.get(),
        );
        one("palisade_proxy_watchers", "Open client watches.", self.watchers.get());
        one(
            "palisade_proxy_upstream_watches",
            "Watches that the proxy has open on nodes.",
            self.upstream_watches.get(),
        );
        out
    }
}

fn family(out: &mut String, name: &str, help: &str, series: impl IntoIterator<Item = (impl Display, u64)>) {
    let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
    // Writing to a String cannot fail.
    let _ = writeln!(out, "# HELP {name} {help}\n# TYPE {name} {kind}");
    for (labels, value) in series {
        let _ = writeln!(out, "{name}{labels} {value}");
    }
}
