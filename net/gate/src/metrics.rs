//! What the gate counts.

use std::fmt::Write;
use std::sync::atomic::{AtomicU64, Ordering};

/// One counter.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    /// Its value.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

macro_rules! metrics {
    ($($(#[doc = $doc:literal])* $name:ident;)*) => {
        /// The counters of a gate.
        #[derive(Debug, Default)]
        pub struct Metrics {
            $($(#[doc = $doc])* pub $name: Counter,)*
        }

        impl Metrics {
            /// As Prometheus reads them.
            pub fn render(&self) -> String {
                let mut text = String::new();
                $(
                    let name = concat!("palisade_gate_", stringify!($name), "_total");
                    let help = concat!($($doc),*);
                    // Writing to a string cannot fail.
                    let _ = writeln!(text, "# HELP {name}{help}\n# TYPE {name} counter\n{name} {}", self.$name.get());
                )*
                text
            }
        }
    };
}

metrics! {
    /// Read requests forwarded to the upstream.
    reads;
    /// Writes that the upstream confirmed with a complete 2xx response other than 202.
    written;
    /// Writes that the upstream rejected.
    rejected;
    /// Writes rejected because their fence was superseded.
    superseded;
    /// Requests rejected for a missing, invalid or wrong fence, an invalid path, or an oversized body.
    refused;
    /// Writes rejected because the signature of their fence was missing or invalid.
    unverified;
    /// Writes blocked because a write with an earlier epoch has an unknown outcome.
    held_back;
    /// Writes with an unknown outcome.
    unknown;
    /// Requests that failed because the upstream was unreachable.
    unreachable;
    /// Requests rejected because too many requests were in progress.
    busy;
    /// Failed ledger operations.
    ledger_failed;
}
