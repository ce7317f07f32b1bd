package palisade;

import io.opentelemetry.api.GlobalOpenTelemetry;
import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.common.AttributeKey;
import io.opentelemetry.api.common.Attributes;
import io.opentelemetry.api.metrics.DoubleHistogram;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanBuilder;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.context.Context;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;

/**
 * Where a client reports the spans and histograms of its waits and holds. Only this class needs the optional library
 * {@code opentelemetry-api}, so frameworks can inspect all other classes without that library.
 */
public final class Telemetry {
    private static final String SCOPE = "palisade";
    private static final AttributeKey<String> KIND = AttributeKey.stringKey("palisade.kind");
    private static final AttributeKey<String> OUTCOME = AttributeKey.stringKey("palisade.outcome");
    private static final List<Double> BUCKETS =
            List.of(0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1.0, 5.0, 10.0, 30.0, 60.0, 300.0, 1800.0);
    /** Before version 1.57, the only way to read the global instance also fixes an unset instance to a no-op. */
    private static final boolean CAN_PEEK = succeeds(() -> GlobalOpenTelemetry.getOrNoop());
    private static final boolean HAS_AGENT =
            ClassLoader.getSystemResource("io/opentelemetry/javaagent/OpenTelemetryAgent.class") != null;
    private static volatile Telemetry global;

    private final OpenTelemetry source;
    private final Phase waits = new Phase("palisade.wait", "How long a caller waited for a lock or a job");
    private final Phase holds = new Phase("palisade.hold", "How long a lock or a job was held");

    private Telemetry(OpenTelemetry source) {
        this.source = source;
    }

    /** {@return the telemetry of this instance, for {@link Client.Builder#telemetry}} */
    public static Telemetry of(OpenTelemetry instance) {
        return new Telemetry(Objects.requireNonNull(instance, "instance"));
    }

    /** Returns null while the application has set no global instance. */
    static Telemetry global() {
        var present = CAN_PEEK ? GlobalOpenTelemetry.getOrNoop() : HAS_AGENT ? GlobalOpenTelemetry.get() : null;
        if (present == null || present == OpenTelemetry.noop()) {
            return null;
        }
        var known = global;
        if (known == null || known.source != present) {
            known = new Telemetry(present);
            global = known;
        }
        return known;
    }

    /** No failure of a tracer or an exporter may break a lock. */
    private static boolean succeeds(Runnable work) {
        try {
            work.run();
            return true;
        } catch (Throwable e) {
            return false;
        }
    }

    /** The name and the histogram of either waits or holds. */
    private final class Phase {
        private final String name;
        private final String description;
        private volatile DoubleHistogram histogram;

        Phase(String name, String description) {
            this.name = name;
            this.description = description;
        }

        DoubleHistogram histogram() {
            if (histogram == null) {
                histogram = source.getMeter(SCOPE).histogramBuilder(name + ".duration").setUnit("s")
                        .setDescription(description).setExplicitBucketBoundariesAdvice(BUCKETS).build();
            }
            return histogram;
        }
    }

    /** The two spans of one call. */
    final class Spans {
        boolean isRecording;
        private final String key;
        private final String kind;
        private Context parent;
        private Open wait;
        private final AtomicReference<Open> hold = new AtomicReference<>();

        private final class Open {
            private final long began = System.nanoTime();
            private final Phase phase;
            private Span span = Span.getInvalid();

            Open(Phase phase, Consumer<SpanBuilder> describe) {
                this.phase = phase;
                succeeds(() -> {
                    var builder = source.getTracer(SCOPE).spanBuilder(phase.name).setParent(parent);
                    describe.accept(builder.setAttribute("palisade.key", key).setAttribute(KIND, kind));
                    span = builder.startSpan();
                });
            }

            void end(String outcome) {
                double seconds = (System.nanoTime() - began) / 1e9;
                succeeds(() -> {
                    if (outcome.equals("error") || outcome.equals("lost")) {
                        span.setStatus(StatusCode.ERROR);
                    }
                    span.setAttribute(OUTCOME, outcome).end();
                });
                succeeds(() -> phase.histogram().record(seconds, Attributes.of(KIND, kind, OUTCOME, outcome),
                        parent.with(span)));
            }
        }

        Spans(String key, String kind) {
            this.key = key;
            this.kind = kind;
        }

        void beginWait() {
            succeeds(() -> parent = Context.current());
            wait = new Open(waits, builder -> { });
            succeeds(() -> isRecording = wait.span.isRecording());
        }

        void endWait(String outcome, Holder holder, boolean isPool) {
            if (holder != null && isRecording) {
                succeeds(() -> describe(wait.span, holder, isPool));
            }
            wait.end(outcome);
        }

        /** The cluster tells only a holder's epoch, which is also the barrier of an exclusive grant. */
        private void describe(Span span, Holder holder, boolean isPool) {
            span.setAttribute("palisade.holder.epoch", holder.epoch());
            if (!holder.owner().isEmpty()) {
                span.setAttribute("palisade.holder.owner", holder.owner());
            }
            if (!holder.shared() && !isPool) {
                span.setAttribute("palisade.holder.fence", key + "@" + holder.epoch() + "/" + holder.epoch());
            }
        }

        /** An adapter's own lock has no grant. */
        void beginHold(ClaimAnswer grant) {
            hold.set(new Open(holds, builder -> {
                if (grant != null) {
                    String granted = grant.place < 0 ? key : key + "#" + grant.place;
                    builder.setAttribute("palisade.epoch", grant.epoch)
                            .setAttribute("palisade.fence", granted + "@" + grant.epoch + "/" + grant.barrier);
                }
            }));
        }

        void endHold(boolean isLost) {
            var open = hold.getAndSet(null);
            if (open != null) {
                open.end(isLost ? "lost" : "released");
            }
        }
    }
}
