package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"palisade.invalid/palisade/palisadetest"
)

// start returns a bank that has a cluster of its own, and uses the database in DATABASE_URL.
func start(t *testing.T) (*bank, *palisadetest.Cluster) {
	if os.Getenv("DATABASE_URL") == "" {
		t.Fatal("set DATABASE_URL to a test database")
	}
	db, err := sql.Open("pgx", os.Getenv("DATABASE_URL"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	cluster := palisadetest.Start(t)
	return &bank{locks: cluster.Client, db: db, reportCommand: "true"}, cluster
}

func expect(ctx context.Context, t *testing.T, b *bank, path, want string) {
	t.Helper()
	response := httptest.NewRecorder()
	b.routes().ServeHTTP(response, httptest.NewRequestWithContext(ctx, "POST", path, nil))
	if got := fmt.Sprint(response.Code, " ", response.Body); !strings.HasPrefix(got, want) {
		t.Fatalf("%s: got %q, want %q", path, got, want)
	}
}

func TestAnAccountCannotBeOverdrawn(t *testing.T) {
	b, _ := start(t)
	entries := "/accounts/" + rand.Text() + "/entries?amount="
	expect(t.Context(), t, b, entries+"10", `200 {"balance":10}`)
	expect(t.Context(), t, b, entries+"-11", "409")
	expect(t.Context(), t, b, entries+"-10", `200 {"balance":0}`)
}

func TestAReportRunsOnceADay(t *testing.T) {
	b, _ := start(t)
	expect(t.Context(), t, b, "/reports/2026-03-01", `200 {"ran":true}`)
	expect(t.Context(), t, b, "/reports/2026-03-01", `200 {"ran":false}`)
}

func TestNothingIsBookedInAnOutage(t *testing.T) {
	b, cluster := start(t)
	entry := "/accounts/" + rand.Text() + "/entries?amount=1"
	expect(t.Context(), t, b, entry, `200 {"balance":1}`)
	cluster.Interrupt(t)
	impatient, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	expect(impatient, t, b, entry, "503")
	cluster.Resume(t)
	expect(t.Context(), t, b, entry, `200 {"balance":2}`)
}
