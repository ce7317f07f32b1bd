//! The spans and histograms of waits and holds (`docs/clients/tracing.md`).
//!
//! The fields `otel.*` and `histogram.*` follow the conventions of `tracing-opentelemetry`.

use palisade_types::{Fence, HolderInfo, Mode, RunState, SessionId, SlotRun, Time};
use tracing::field::{Empty, display};
use tracing::level_filters::LevelFilter;
use tracing::{Level, Span};

use crate::errors::error::AcquireError;
use crate::system::clock;

#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Lock,
    Job,
}

/// What a wait and a hold have in common.
struct Timed {
    span: Span,
    kind: &'static str,
    began: Time,
}

impl Timed {
    /// Returns the duration in seconds.
    fn end(&self, outcome: &'static str, is_error: bool) -> f64 {
        self.span.record("palisade.outcome", outcome);
        if is_error {
            self.span.record("otel.status_code", "ERROR");
        }
        clock::now().since(self.began).as_secs_f64()
    }
}

/// A wait for a lock or a job. It ends when it is dropped, and was canceled unless it has another outcome.
pub(crate) struct Wait {
    timed: Timed,
    key: String,
    is_pool: bool,
    has_met_holder: bool,
    outcome: &'static str,
}

impl Wait {
    /// Returns `None` if no subscriber wants the spans.
    pub(crate) fn begin(kind: Kind, key: &str, is_pool: bool) -> Option<Box<Wait>> {
        // Without a subscriber, the feature `log` of `tracing` would log each span.
        if LevelFilter::current() < Level::INFO {
            return None;
        }
        let kind = match kind {
            Kind::Lock => "lock",
            Kind::Job => "job",
        };
        let span = tracing::info_span!(
            "palisade.wait",
            palisade.key = key,
            palisade.kind = kind,
            palisade.outcome = Empty,
            palisade.holder.fence = Empty,
            palisade.holder.epoch = Empty,
            palisade.holder.owner = Empty,
            otel.status_code = Empty,
        );
        // A subscriber can want only the histograms.
        if span.is_disabled() && LevelFilter::current() < Level::DEBUG {
            return None;
        }
        let timed = Timed { span, kind, began: clock::now() };
        Some(Box::new(Wait {
            timed,
            key: key.to_owned(),
            is_pool,
            has_met_holder: false,
            outcome: "canceled",
        }))
    }

    /// Names the first holder that the wait meets. A reservation and a drained pool have no grant to name.
    pub(crate) fn meet(&mut self, holder: &HolderInfo) {
        if std::mem::replace(&mut self.has_met_holder, true) {
            return;
        }
        let (span, epoch) = (&self.timed.span, holder.epoch);
        span.record("palisade.holder.owner", holder.owner.as_deref());
        if holder.session == SessionId::default() {
            return;
        }
        span.record("palisade.holder.epoch", epoch.0.cast_signed());
        // The cluster names neither a reader's barrier nor the place in a pool.
        if holder.mode == Mode::Exclusive && !self.is_pool {
            span.record("palisade.holder.fence", display(format_args!("{}@{epoch}/{epoch}", self.key)));
        }
    }

    pub(crate) fn granted(mut self, fence: &Fence) -> Box<Hold> {
        self.outcome = "granted";
        let kind = self.timed.kind;
        let span = tracing::info_span!(
            "palisade.hold",
            palisade.key = self.key,
            palisade.kind = kind,
            palisade.outcome = Empty,
            palisade.fence = %fence,
            palisade.epoch = fence.epoch().0.cast_signed(),
            otel.status_code = Empty,
        );
        Box::new(Hold(Timed { span, kind, began: clock::now() }))
    }

    pub(crate) fn slot_over(mut self, last: &SlotRun) {
        self.outcome = if last.state == RunState::Done { "done" } else { "error" };
    }

    pub(crate) fn failed(mut self, error: &AcquireError) {
        self.outcome = match error {
            AcquireError::Held { holder, .. } | AcquireError::TimedOut { holder } => {
                holder.iter().for_each(|holder| self.meet(holder));
                "busy"
            }
            AcquireError::Taken | AcquireError::Call(_) => "error",
        };
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        let seconds = self.timed.end(self.outcome, self.outcome == "error");
        tracing::event!(
            parent: None,
            Level::DEBUG,
            histogram.palisade.wait.duration = seconds,
            palisade.kind = self.timed.kind,
            palisade.outcome = self.outcome,
        );
    }
}

/// The time from a grant until its release or its loss.
pub(crate) struct Hold(Timed);

impl Hold {
    pub(crate) fn end(self, is_lost: bool) {
        let outcome = if is_lost { "lost" } else { "released" };
        let seconds = self.0.end(outcome, is_lost);
        tracing::event!(
            parent: None,
            Level::DEBUG,
            histogram.palisade.hold.duration = seconds,
            palisade.kind = self.0.kind,
            palisade.outcome = outcome,
        );
    }
}
