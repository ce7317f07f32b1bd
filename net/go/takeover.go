package palisade

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net"
	"reflect"
	"regexp"
	"slices"
)

// A FenceTarget is a resource that checks fences, for [LockOptions.FenceAt]. Use [Postgres], [MySQL], [SQLite], [Gate],
// a [TakeOverFunc], or [FenceTargets] for several resources.
type FenceTarget interface {
	check() error
	takeOver(context.Context, *Grant) error
}

// A Database is a [*sql.DB] or a [*sql.Conn]. A [*sql.Tx] does not fit, because a takeover must commit on its own.
type Database interface {
	// ExecContext runs the takeover.
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	// PingContext is never called. It only keeps transactions out.
	PingContext(ctx context.Context) error
}

// Postgres takes over in a PostgreSQL database that has the migration of "palisade sql postgres".
func Postgres(db Database) FenceTarget { return database{db, "CALL palisade_take_over($1, $2)"} }

// MySQL takes over in a MySQL or MariaDB database that has the migration of "palisade sql mysql".
func MySQL(db Database) FenceTarget { return database{db, mysqlTakeover} }

// SQLite takes over in a SQLite database that has the migration of "palisade sql sqlite".
func SQLite(db Database) FenceTarget {
	return database{db, "INSERT INTO palisade_take_over VALUES (?, ?)"}
}

const mysqlTakeover = "CALL palisade_take_over(?)"

type database struct {
	db        Database
	statement string
}

func (d database) check() error {
	if d.db == nil || d.db == (*sql.DB)(nil) {
		return errors.New("palisade: the database in FenceAt is nil; hint: open the database first")
	}
	return nil
}

func (d database) takeOver(ctx context.Context, g *Grant) error {
	values := []any{g.Fence, g.Cluster}
	if d.statement == mysqlTakeover {
		values = []any{g.Fence + " " + g.Cluster}
	}
	_, err := d.db.ExecContext(ctx, d.statement, values...)
	return err
}

// A TakeOverFunc takes over at any other resource, such as a pool of pgx. It gets [Grant.Fence] and [Grant.Cluster],
// and must return when ctx ends. It is called again whenever a call with this function re-enters the lock.
type TakeOverFunc func(ctx context.Context, fence, cluster string) error

func (f TakeOverFunc) check() error {
	if f == nil {
		return errors.New("palisade: the function in FenceAt is nil")
	}
	return nil
}

func (f TakeOverFunc) takeOver(ctx context.Context, g *Grant) error {
	return f(ctx, g.Fence, g.Cluster)
}

// FenceTargets takes over at several resources, in order.
type FenceTargets []FenceTarget

func (all FenceTargets) check() (err error) {
	for _, at := range all {
		if at == nil {
			return errors.New("palisade: one of the FenceTargets is nil")
		}
		err = cmp.Or(err, at.check())
	}
	return err
}

func (all FenceTargets) takeOver(ctx context.Context, g *Grant) error {
	for _, at := range all {
		if err := g.takeOverOnce(ctx, at); err != nil {
			return err
		}
	}
	return nil
}

func checkFenceAt(at FenceTarget) error {
	if at == nil {
		return nil
	}
	return at.check()
}

// A TakeoverError reports that the takeover of [LockOptions.FenceAt] has failed. The key was released, and no work ran.
type TakeoverError struct {
	// Key is the key whose fence was to take over.
	Key string
	// MayRetry reports whether a later grant can succeed: the resource was down or busy, or the fence was superseded.
	MayRetry bool

	cause error
}

var unprepared = regexp.MustCompile(`palisade_take_over.* does not exist|no such table: palisade_take_over`)

// Error returns a message that names the key and the cause.
func (e *TakeoverError) Error() string {
	text := fmt.Sprintf("palisade: cannot take over with the fence of %q: %v", unhinted(e.Key), e.cause)
	if unprepared.MatchString(text) {
		return withHint(text, "apply the migration that `palisade sql` prints to this database")
	}
	// PostgreSQL's drivers keep the hint, which has the command that adopts a cluster, out of their messages.
	if refusal := reflect.Indirect(reflect.ValueOf(sqlErrorIn(e.cause))); refusal.Kind() == reflect.Struct {
		if hint := refusal.FieldByName("Hint"); hint.Kind() == reflect.String && hint.String() != "" {
			return withHint(text, hint.String())
		}
	}
	return text
}

// Unwrap returns the error of the driver, the gate or the function, or the cause of the context's end.
func (e *TakeoverError) Unwrap() error { return e.cause }

type sqlError interface{ SQLState() string }

func sqlErrorIn(err error) (found sqlError) {
	errors.As(err, &found)
	return found
}

// takeOverOnce skips a resource that the grant has taken over, where an outer level may have a transaction open.
func (g *Grant) takeOverOnce(ctx context.Context, at FenceTarget) error {
	hasIdentity := reflect.ValueOf(at).Comparable()
	g.mu.Lock()
	isDone := hasIdentity && slices.Contains(g.takenOver, at)
	g.mu.Unlock()
	if isDone || ctx.Err() != nil {
		return ctx.Err()
	}
	err := at.takeOver(ctx, g)
	if err == nil && hasIdentity {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.takenOver = append(g.takenOver, at)
	}
	return err
}

// takeOver takes over with each grant in turn, until ctx or a grant ends.
func takeOver(ctx context.Context, at FenceTarget, grants ...*Grant) error {
	if at == nil {
		return nil
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	for _, g := range grants {
		defer context.AfterFunc(g.ctx, func() { stop(context.Cause(g.ctx)) })()
	}
	for _, g := range grants {
		err := g.takeOverOnce(ctx, at)
		for _, held := range grants {
			if lost := held.Err(); lost != nil {
				return lost
			}
		}
		if err = cmp.Or(context.Cause(ctx), err); err != nil {
			return &TakeoverError{Key: g.Key, MayRetry: mayPass(err), cause: err}
		}
	}
	return nil
}

var (
	// The SQLSTATEs of a superseded fence, and of a database that is down, full or busy.
	passingStates = regexp.MustCompile(`^(PF412|08|40|53|55|57)`)
	// The drivers for MySQL and SQLite have no method for that.
	passingMessages = regexp.MustCompile(
		`superseded|database is locked|invalid connection|^Error (1040|1053|1205|1213)\b`)
)

// mayPass tells whether a takeover that has failed in this way can succeed with a later grant.
func mayPass(err error) bool {
	if refusal, ok := errors.AsType[*gateRefusal](err); ok {
		return refusal.mayPass
	}
	if refusal := sqlErrorIn(err); refusal != nil {
		return passingStates.MatchString(refusal.SQLState())
	}
	outages := []error{io.EOF, io.ErrUnexpectedEOF, driver.ErrBadConn, context.DeadlineExceeded}
	return slices.ContainsFunc(outages, func(outage error) bool { return errors.Is(err, outage) }) ||
		errors.As(err, new(*net.OpError)) || errors.As(err, new(*net.DNSError)) ||
		passingMessages.MatchString(err.Error())
}
