package test

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"
	"palisade.invalid/palisade"
	"palisade.invalid/palisade/palisadeotel"
	"palisade.invalid/palisade/palisadetest"
)

var advisory = palisade.LockOptions{Advisory: true}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func equal(t *testing.T, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

// A scene has a traced client, and a cluster whose own client is not traced.
type scene struct {
	*palisadetest.Cluster
	traced  *palisade.Client
	spans   *tracetest.SpanRecorder
	metrics *metric.ManualReader
	tracers *sdk.TracerProvider
}

func newScene(t *testing.T, sampler sdk.Sampler) *scene {
	s := &scene{Cluster: palisadetest.Start(t), spans: tracetest.NewSpanRecorder(), metrics: metric.NewManualReader()}
	s.tracers = sdk.NewTracerProvider(sdk.WithSpanProcessor(s.spans), sdk.WithSampler(sampler))
	tracer := palisadeotel.NewTracer(palisadeotel.WithTracerProvider(s.tracers),
		palisadeotel.WithMeterProvider(metric.NewMeterProvider(metric.WithReader(s.metrics))))
	s.traced = s.NewClient(t, palisade.Config{Owner: "traced", Tracer: tracer})
	return s
}

// text is empty if the span lacks the attribute.
func text(span sdk.ReadOnlySpan, name string) string {
	all := attribute.NewSet(span.Attributes()...)
	if value, has := all.Value(attribute.Key("palisade." + name)); has {
		return fmt.Sprint(value.AsInterface())
	}
	return ""
}

// ended describes the spans that have ended since the last call.
func (s *scene) ended(attributes ...string) (all []string) {
	for _, span := range s.spans.Ended() {
		line := span.Name()
		for _, name := range attributes {
			line += " " + text(span, name)
		}
		if span.Status().Code == codes.Error {
			line += "!"
		}
		all = append(all, line)
	}
	s.spans.Reset()
	return all
}

func (s *scene) awaitWaiters(t *testing.T, key string, count int) {
	for must(s.Client.Describe(t.Context(), key)).Waiting != count {
	}
}

func TestEveryWaiterNamesTheFenceOfTheHoldThatItMet(t *testing.T) {
	const key, waiters = "zürich", 6
	s := newScene(t, sdk.AlwaysSample())
	ctx, request := s.tracers.Tracer("test").Start(t.Context(), "request")
	var all sync.WaitGroup
	var epoch uint64
	equal(t, s.traced.WithLock(ctx, key, advisory, func(inner context.Context, lock *palisade.Lock) error {
		equal(t, trace.SpanFromContext(inner), request)
		for range waiters {
			all.Go(func() { _ = must(s.traced.Lock(ctx, key, advisory)).Unlock(ctx) })
		}
		s.awaitWaiters(t, key, 2)
		epoch = lock.Epoch
		return nil
	}), nil)
	all.Wait()
	holds, behindFirst := map[string]sdk.ReadOnlySpan{}, 0
	for _, span := range s.spans.Ended() {
		equal(t, span.Parent(), request.SpanContext())
		equal(t, span.InstrumentationScope().Name, "palisade")
		if span.Name() == "palisade.hold" {
			holds[text(span, "fence")] = span
		}
	}
	equal(t, len(holds), 1+waiters)
	for _, span := range s.spans.Ended() {
		if fence := text(span, "holder.fence"); fence != "" {
			equal(t, text(span, "holder.epoch"), text(holds[fence], "epoch"))
			equal(t, text(span, "holder.owner"), "traced")
			if fence == fmt.Sprintf("%s@%d/%[2]d", key, epoch) {
				behindFirst++
			}
		}
	}
	equal(t, behindFirst >= 2, true) // The other callers may have come after the release.
}

func TestAWaitHasItsOutcomeAndHolder(t *testing.T) {
	s, ctx := newScene(t, sdk.AlwaysSample()), t.Context()
	rival := must(s.Client.Lock(ctx, "k", advisory))
	_, _ = s.traced.TryLock(ctx, "k", advisory)
	_, _ = s.traced.Lock(ctx, "k", palisade.LockOptions{Advisory: true, Wait: 10 * time.Millisecond})
	equal(t, s.ended("outcome", "holder.fence"), slices.Repeat([]string{"palisade.wait busy " + rival.Fence}, 2))

	s.awaitWaiters(t, "k", 0)
	leaving, cancel := context.WithCancelCause(ctx)
	go func() { s.awaitWaiters(t, "k", 1); cancel(fmt.Errorf("the user has left")) }()
	_, _ = s.traced.Lock(leaving, "k", advisory)
	_, _ = s.traced.Lock(ctx, "\xff", advisory)
	equal(t, s.ended("key", "outcome"), []string{"palisade.wait k canceled", "palisade.wait \uFFFD error!"})

	for key, options := range map[string]palisade.LockOptions{
		"shared": {Advisory: true, Shared: true}, "pool": {Advisory: true, Of: 1},
	} {
		rival := must(s.Client.Lock(ctx, key, options))
		options.Shared = false
		_, _ = s.traced.TryLock(ctx, key, options)
		equal(t, s.ended("holder.epoch", "holder.fence"), []string{fmt.Sprint("palisade.wait ", rival.Epoch, " ")})
	}
}

func TestLocksAndJobsAreTracedAndNothingElse(t *testing.T) {
	s, ctx := newScene(t, sdk.AlwaysSample()), t.Context()
	outer := must(s.traced.Lock(ctx, "k", advisory))
	inner := must(s.traced.Lock(outer.Context(), "k", palisade.LockOptions{Advisory: true, Reentrant: true}))
	equal(t, outer.Unlock(ctx), nil)
	equal(t, s.ended("kind", "outcome", "holder.epoch"), []string{"palisade.wait lock granted "})
	equal(t, inner.Unlock(ctx), nil)
	equal(t, inner.Unlock(ctx), nil)
	equal(t, s.ended("outcome", "fence"), []string{"palisade.hold released " + outer.Fence})

	place := must(s.traced.Lock(ctx, "pool", palisade.LockOptions{Advisory: true, Of: 2}))
	s.Revoke(t, "pool")
	_ = place.Unlock(ctx)
	equal(t, s.ended("key", "outcome", "fence"),
		[]string{"palisade.wait pool granted ", "palisade.hold pool lost " + place.Fence + "!"})

	equal(t, must(s.traced.LockAll(ctx, palisade.LockSet{Advisory: []string{"a", "b"}})).Unlock(ctx), nil)
	equal(t, s.ended("key"), []string{"palisade.wait a", "palisade.wait b", "palisade.hold a", "palisade.hold b"})

	for range 2 {
		must(s.traced.Once(ctx, palisade.Job{Key: "job", Slot: "v1"}, func(context.Context, *palisade.Run) error {
			return nil
		}))
	}
	equal(t, s.ended("kind", "outcome"),
		[]string{"palisade.wait job granted", "palisade.hold job released", "palisade.wait job done"})

	equal(t, must(s.traced.Campaign(ctx, "election", "")).Resign(ctx), nil)
	equal(t, must(s.traced.Register(ctx, "entry", "")).Delete(ctx), nil)
	sharing, stop := context.WithCancel(ctx)
	work := func(context.Context, *palisade.Lock) error { stop(); return nil }
	equal(t, s.traced.Share(sharing, palisade.Member{Key: "fleet", Of: 1, Advisory: true, Work: work}), context.Canceled)
	equal(t, len(s.ended()), 0)
}

func TestHistogramsCountCallsThatAreNotSampled(t *testing.T) {
	s, ctx := newScene(t, sdk.NeverSample()), t.Context()
	equal(t, must(s.traced.Lock(ctx, "k", advisory)).Unlock(ctx), nil)
	var collected metricdata.ResourceMetrics
	equal(t, s.metrics.Collect(ctx, &collected), nil)
	var lines []string
	for _, each := range collected.ScopeMetrics[0].Metrics {
		for _, point := range each.Data.(metricdata.Histogram[float64]).DataPoints {
			equal(t, fmt.Sprint(point.Bounds), "[0.001 0.005 0.01 0.05 0.1 0.5 1 5 10 30 60 300 1800]")
			lines = append(lines, fmt.Sprintf("%s %s %d %s",
				each.Name, each.Unit, point.Count, point.Attributes.Encoded(attribute.DefaultEncoder())))
		}
	}
	equal(t, lines, []string{
		"palisade.wait.duration s 1 palisade.kind=lock,palisade.outcome=granted",
		"palisade.hold.duration s 1 palisade.kind=lock,palisade.outcome=released",
	})
}

func TestAGlobalProviderCanBeSetAfterTheClientWasCreated(t *testing.T) {
	s, ctx, tracer := newScene(t, sdk.AlwaysSample()), t.Context(), palisadeotel.NewTracer()
	client := s.NewClient(t, palisade.Config{Tracer: tracer})
	equal(t, tracer(ctx, palisade.Claim{}) == nil, true)
	otel.SetTracerProvider(s.tracers)
	equal(t, must(client.Lock(ctx, "k", advisory)).Unlock(ctx), nil)
	equal(t, s.ended(), []string{"palisade.wait", "palisade.hold"})
}
