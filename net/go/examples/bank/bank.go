package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"os/exec"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"palisade.invalid/palisade"
)

var errOverdrawn = errors.New("the balance would be negative")

type bank struct {
	locks         *palisade.Client
	db            *sql.DB
	reportCommand string
}

func (b *bank) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /health", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("POST /accounts/{account}/entries", b.book)
	mux.HandleFunc("POST /reports/{day}", b.report)
	return mux
}

func (b *bank) book(w http.ResponseWriter, r *http.Request) {
	account := r.PathValue("account")
	amount, err := strconv.ParseInt(r.FormValue("amount"), 10, 32)
	if err != nil {
		http.Error(w, "the amount must be an integer", http.StatusBadRequest)
		return
	}
	var balance int64
	// A request takes a connection only when it has the lock, so waiters cannot use up the pool.
	options := palisade.LockOptions{
		Resource: "bank://accounts/" + account, Wait: time.Minute, FenceAt: palisade.Postgres(b.db),
	}
	err = b.locks.WithLock(r.Context(), "account/"+account, options, func(ctx context.Context, lock *palisade.Lock) error {
		const sum = "SELECT coalesce(sum(amount), 0) FROM entries WHERE account = $1"
		if err := b.db.QueryRowContext(ctx, sum, account).Scan(&balance); err != nil {
			return err
		}
		if balance += amount; balance < 0 {
			return errOverdrawn
		}
		return b.write(ctx, lock.Fence, "INSERT INTO entries VALUES ($1, $2)", account, amount)
	})
	respond(w, map[string]int64{"balance": balance}, err)
}

// report is called by cron on every host, and runs on one.
func (b *bank) report(w http.ResponseWriter, r *http.Request) {
	job := palisade.Job{Key: "report", Slot: r.PathValue("day"), FenceAt: palisade.Postgres(b.db)}
	ran, err := b.locks.Once(r.Context(), job, func(ctx context.Context, run *palisade.Run) error {
		if err := exec.CommandContext(ctx, b.reportCommand).Run(); err != nil {
			return err
		}
		return b.write(ctx, run.Fence, "INSERT INTO reports VALUES ($1)", run.Slot)
	})
	respond(w, map[string]bool{"ran": ran}, err)
}

// write runs a statement, unless a newer holder has taken over.
func (b *bank) write(ctx context.Context, fence, statement string, values ...any) error {
	tx, err := b.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if _, err := tx.ExecContext(ctx, "SELECT palisade_admit($1)", fence); err != nil {
		return err
	}
	if _, err := tx.ExecContext(ctx, statement, values...); err != nil {
		return err
	}
	return tx.Commit()
}

func respond(w http.ResponseWriter, result any, err error) {
	refusal, isRefused := errors.AsType[*pgconn.PgError](err)
	switch {
	case err == nil:
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(result)
	case errors.Is(err, palisade.ErrBusy), errors.Is(err, palisade.ErrUnavailable), errors.Is(err, palisade.ErrLost),
		isRefused && refusal.Code == "PF412":
		http.Error(w, "the lock is busy, unavailable or lost", http.StatusServiceUnavailable)
	case errors.Is(err, errOverdrawn):
		http.Error(w, err.Error(), http.StatusConflict)
	default:
		slog.Error("a request has failed", "error", err)
		http.Error(w, "internal error", http.StatusInternalServerError)
	}
}
