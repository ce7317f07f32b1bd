//! Sends spans and histograms to an OpenTelemetry collector, and warnings to the log.

use opentelemetry::trace::TracerProvider;
use opentelemetry_otlp::{MetricExporter, SpanExporter};
use opentelemetry_sdk::metrics::{Aggregation, Instrument, SdkMeterProvider, Stream};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::SdkTracerProvider;
use tracing::level_filters::LevelFilter;
use tracing_opentelemetry::MetricsLayer;
use tracing_subscriber::prelude::*;

/// In seconds. The default buckets are meant for milliseconds.
const BUCKETS: [f64; 13] = [0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1.0, 5.0, 10.0, 30.0, 60.0, 300.0, 1800.0];

pub struct Telemetry(SdkTracerProvider, SdkMeterProvider);

pub fn start() -> anyhow::Result<Telemetry> {
    opentelemetry::global::set_text_map_propagator(TraceContextPropagator::new());
    let traces = SdkTracerProvider::builder()
        .with_batch_exporter(SpanExporter::builder().with_http().build()?)
        .build();
    let metrics = SdkMeterProvider::builder()
        .with_periodic_exporter(MetricExporter::builder().with_http().build()?)
        .with_view(in_seconds)
        .build();
    tracing_subscriber::registry()
        .with(tracing_subscriber::fmt::layer().with_filter(LevelFilter::WARN))
        .with(
            tracing_opentelemetry::layer().with_tracer(traces.tracer("bank")).with_filter(LevelFilter::INFO),
        )
        .with(MetricsLayer::new(metrics.clone()))
        .init();
    Ok(Telemetry(traces, metrics))
}

fn in_seconds(instrument: &Instrument) -> Option<Stream> {
    let buckets = Aggregation::ExplicitBucketHistogram { boundaries: BUCKETS.into(), record_min_max: true };
    let stream = Stream::builder().with_unit("s").with_aggregation(buckets);
    stream.build().ok().filter(|_| instrument.name().starts_with("palisade."))
}

impl Telemetry {
    pub fn flush(self) -> anyhow::Result<()> {
        self.0.shutdown()?;
        Ok(self.1.shutdown()?)
    }
}
