// Package palisadeotel reports the waits and holds of a Palisade client to OpenTelemetry:
//
//	client, err := palisade.New(palisade.Config{Tracer: palisadeotel.NewTracer()})
//
// Each lock and job then has the spans palisade.wait and palisade.hold, which are children of the span in the call's
// context. Their durations go into the histograms palisade.wait.duration and palisade.hold.duration.
package palisadeotel

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"
	"palisade.invalid/palisade"
)

const scope = "palisade"

// An Option configures [NewTracer].
type Option func(*providers)

type providers struct {
	tracers trace.TracerProvider
	meters  metric.MeterProvider
}

// WithTracerProvider replaces the global provider of tracers.
func WithTracerProvider(provider trace.TracerProvider) Option {
	return func(p *providers) { p.tracers = provider }
}

// WithMeterProvider replaces the global provider of meters.
func WithMeterProvider(provider metric.MeterProvider) Option {
	return func(p *providers) { p.meters = provider }
}

// NewTracer returns the value for [palisade.Config.Tracer]. It uses the global providers, which you can also set later.
func NewTracer(options ...Option) palisade.Tracer {
	p := providers{otel.GetTracerProvider(), otel.GetMeterProvider()}
	for _, option := range options {
		option(&p)
	}
	histogram := func(name, description string) metric.Float64Histogram {
		h, err := p.meters.Meter(scope).Float64Histogram(name, metric.WithUnit("s"), metric.WithDescription(description),
			metric.WithExplicitBucketBoundaries(0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10, 30, 60, 300, 1800))
		if err != nil {
			otel.Handle(err)
		}
		return h
	}
	t := tracer{
		spans: p.tracers.Tracer(scope),
		waits: histogram("palisade.wait.duration", "The time from the call to the grant or the failure"),
		holds: histogram("palisade.hold.duration", "The time from the grant to the release or the loss"),
	}
	return t.startWait
}

type tracer struct {
	spans        trace.Tracer
	waits, holds metric.Float64Histogram
}

// A call is in its wait, and later in its hold.
type call struct {
	*tracer
	claim palisade.Claim
	kind  attribute.KeyValue
	span  trace.Span
	began time.Time
}

func (t *tracer) startWait(ctx context.Context, claim palisade.Claim) *palisade.Trace {
	_, span := t.spans.Start(ctx, "palisade.wait")
	// Without an SDK, a span only repeats its parent.
	if span.SpanContext().Equal(trace.SpanContextFromContext(ctx)) && !t.waits.Enabled(ctx) && !t.holds.Enabled(ctx) {
		return nil
	}
	claim.Key = strings.ToValidUTF8(claim.Key, "\uFFFD") // An invalid text would fail the export of a whole batch.
	c := &call{tracer: t, claim: claim, span: span, began: time.Now(), kind: attribute.String("palisade.kind", "lock")}
	if claim.IsJob {
		c.kind.Value = attribute.StringValue("job")
	}
	return &palisade.Trace{NeedsHolder: c.span.IsRecording(), EndWait: c.endWait, EndHold: c.endHold}
}

func (c *call) endWait(ctx context.Context, grant *palisade.Grant, met *palisade.Holder, err error) {
	if met != nil {
		c.span.SetAttributes(attribute.Int64("palisade.holder.epoch", int64(met.Epoch)))
		if met.Owner != "" {
			c.span.SetAttributes(attribute.String("palisade.holder.owner", met.Owner))
		}
		// The cluster tells only the epoch, which is also the barrier of an exclusive holder.
		if !met.Shared && !c.claim.IsPool {
			fence := fmt.Sprintf("%s@%d/%d", c.claim.Key, met.Epoch, met.Epoch)
			c.span.SetAttributes(attribute.String("palisade.holder.fence", fence))
		}
	}
	switch now := time.Now(); {
	case grant != nil:
		c.end(c.waits, now, "granted", nil)
		_, c.span = c.spans.Start(ctx, "palisade.hold")
		c.began = time.Now()
		c.span.SetAttributes(attribute.String("palisade.fence", plain(grant.Fence)),
			attribute.Int64("palisade.epoch", int64(grant.Epoch)))
	case err == nil:
		c.end(c.waits, now, "done", nil)
	case errors.Is(err, palisade.ErrBusy):
		c.end(c.waits, now, "busy", nil)
	case ctx.Err() == context.Canceled && errors.Is(err, context.Cause(ctx)):
		c.end(c.waits, now, "canceled", nil)
	default:
		c.end(c.waits, now, "error", err)
	}
}

func (c *call) endHold(at time.Time, loss error) {
	outcome := "released"
	if loss != nil {
		outcome = "lost"
	}
	c.end(c.holds, at, outcome, loss)
}

func (c *call) end(durations metric.Float64Histogram, at time.Time, outcome string, failure error) {
	label := attribute.String("palisade.outcome", outcome)
	if c.span.SetAttributes(attribute.String("palisade.key", c.claim.Key), c.kind, label); failure != nil {
		c.span.SetStatus(codes.Error, failure.Error())
	}
	c.span.End(trace.WithTimestamp(at))
	// The span becomes the exemplar of the measurement.
	ctx := trace.ContextWithSpan(context.Background(), c.span)
	durations.Record(ctx, at.Sub(c.began).Seconds(), metric.WithAttributes(c.kind, label))
}

// plain decodes a fence that is percent-encoded, which then has no @.
func plain(fence string) string {
	if decoded, err := url.PathUnescape(fence); err == nil && !strings.Contains(fence, "@") {
		return decoded
	}
	return fence
}
