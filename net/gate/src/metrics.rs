//! What the gate counts.

use palisade_listener::families;
use palisade_listener::metrics::{Family, Metric, one, render};

macro_rules! counters {
    ($($(#[doc = $doc:literal])+ $field:ident: $name:literal;)+) => {
        /// The counters of a gate.
        #[derive(Debug, Default)]
        pub struct Metrics {
            $($(#[doc = $doc])+ pub $field: Metric,)+
        }

        impl Metrics {
            /// The declarations of the counters.
            pub const METRICS: &[Family<Metrics>] = families! {
                $($(#[doc = $doc])+ counter $name in gate = |metrics| one(metrics.$field.get());)+
            };
        }
    };
}

counters! {
    /// Read requests forwarded to the upstream.
    reads: "palisade_gate_reads_total";
    /// Writes that the upstream confirmed with a complete 2xx response other than 202.
    written: "palisade_gate_written_total";
    /// Writes that the upstream rejected.
    rejected: "palisade_gate_rejected_total";
    /// Requests rejected because their fence was superseded.
    superseded: "palisade_gate_superseded_total";
    /// Requests rejected for a missing takeover, a bad fence or cluster ID, an invalid path, or an oversized body.
    refused: "palisade_gate_refused_total";
    /// Writes rejected because the signature of their fence was missing or invalid.
    unverified: "palisade_gate_unverified_total";
    /// Requests blocked because a write with an earlier epoch has an unknown outcome.
    held_back: "palisade_gate_held_back_total";
    /// Writes with an unknown outcome.
    unknown: "palisade_gate_unknown_total";
    /// Requests that failed because the upstream was unreachable.
    unreachable: "palisade_gate_unreachable_total";
    /// Requests rejected because too many requests were in progress.
    busy: "palisade_gate_busy_total";
    /// Failed ledger operations.
    ledger_failed: "palisade_gate_ledger_failed_total";
}

impl Metrics {
    /// As Prometheus reads them.
    pub fn render(&self) -> String {
        let mut text = String::new();
        render(Self::METRICS, self, &mut text);
        text
    }
}
