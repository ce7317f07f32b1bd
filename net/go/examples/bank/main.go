// Bank is a web service that books entries under a fenced lock, and runs a daily report on one of its hosts.
package main

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"
	"go.opentelemetry.io/contrib/instrumentation/net/http/otelhttp"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/exporters/otlp/otlpmetric/otlpmetrichttp"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/trace"
	"palisade.invalid/palisade"
	"palisade.invalid/palisade/palisadeotel"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) (err error) {
	flush, err := startTelemetry(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, flush()) }()

	db, err := sql.Open("pgx", os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	defer db.Close()
	db.SetMaxOpenConns(10)
	db.SetMaxIdleConns(10)

	ttl, err := time.ParseDuration(cmp.Or(os.Getenv("LOCK_TTL"), "30") + "s")
	if err != nil {
		return err
	}
	locks, err := palisade.New(palisade.Config{TTL: ttl, Tracer: palisadeotel.NewTracer()})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, locks.Close()) }()

	b := &bank{locks: locks, db: db, reportCommand: cmp.Or(os.Getenv("REPORT_COMMAND"), "true")}
	server := &http.Server{
		Addr:              "127.0.0.1:" + cmp.Or(os.Getenv("PORT"), "8080"),
		Handler:           otelhttp.NewHandler(b.routes(), "bank"),
		ReadHeaderTimeout: 10 * time.Second,
	}
	signaled, stop := signal.NotifyContext(ctx, syscall.SIGTERM, os.Interrupt)
	defer stop()
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-signaled.Done():
		return server.Shutdown(ctx) // The open requests finish before the client closes.
	}
}

// startTelemetry exports traces and metrics as the OTEL_* variables say.
func startTelemetry(ctx context.Context) (flush func() error, err error) {
	spans, err := otlptracehttp.New(ctx)
	if err != nil {
		return nil, err
	}
	metrics, err := otlpmetrichttp.New(ctx)
	if err != nil {
		return nil, err
	}
	tracers := trace.NewTracerProvider(trace.WithBatcher(spans))
	meters := metric.NewMeterProvider(metric.WithReader(metric.NewPeriodicReader(metrics)))
	otel.SetTracerProvider(tracers)
	otel.SetMeterProvider(meters)
	otel.SetTextMapPropagator(propagation.TraceContext{})
	return func() error { return errors.Join(tracers.Shutdown(ctx), meters.Shutdown(ctx)) }, nil
}
