package palisade

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
)

// Errors for [errors.Is].
var (
	// ErrBusy says that somebody else holds the key. The error is a [*BusyError].
	ErrBusy = errors.New("palisade: the key is held")
	// ErrLost says that the session has ended, that its lease ran out, that the longest hold has passed, or that an
	// operator took the key. From a guarded write it says that the grant is not held, and that nothing was changed.
	ErrLost = errors.New("palisade: the key is no longer held")
	// ErrReleased is the cause of a context whose key you have given up.
	ErrReleased = errors.New("palisade: the key was released")
	// ErrClosed says that the client was closed.
	ErrClosed = errors.New("palisade: the client is closed")
	// ErrUnavailable says that no proxy of the cluster has answered in time. A write may have taken effect, as it may
	// whenever its context has ended. A deadline that leaves a sound cluster less than 250 ms gives only the error of
	// the context.
	ErrUnavailable = errors.New("palisade: the cluster is unavailable")
	// ErrUnauthenticated says that the token is missing or wrong.
	ErrUnauthenticated = errors.New("palisade: unauthenticated")
	// ErrNotAllowed says that a right is missing.
	ErrNotAllowed = errors.New("palisade: not allowed")
	// ErrTaken says that the ephemeral key is registered already.
	ErrTaken = errors.New("palisade: the key is taken")
	// ErrConflict says that a key does not have the revision that a write expected. The error is a [*ConflictError].
	ErrConflict = errors.New("palisade: conflict")
	// ErrNotFound says that there is no such key, note or leader.
	ErrNotFound = errors.New("palisade: not found")
	// ErrGivenUp says that the slot of a job has had all its tries, and none succeeded.
	ErrGivenUp = errors.New("palisade: gave up")
)

// errNoAnswer is the cause of the deadlines that the client sets itself.
var errNoAnswer = errors.New("no response in time")

// hintMark separates a message from its hint, which comes last.
const hintMark = "; hint: "

// withHint replaces the message's hint, if it has one, so that the message ends with a single hint.
func withHint(message, hint string) string {
	message, _, _ = strings.Cut(message, hintMark)
	return message + hintMark + hint
}

// A BusyError tells who held the key when the client last heard.
type BusyError struct {
	Key    string
	Holder Holder

	cause error // What ended the wait, if there was one.
}

func (e *BusyError) Error() string {
	return fmt.Sprintf("palisade: %q is held by %s", e.Key, cmp.Or(e.Holder.Owner, "session "+e.Holder.SessionID))
}

// Is matches [ErrBusy].
func (e *BusyError) Is(target error) bool { return target == ErrBusy }

// Unwrap returns the error of the context that ended the wait.
func (e *BusyError) Unwrap() error { return e.cause }

// A ConflictError names the key whose revision has stopped a write. Nothing was changed.
type ConflictError struct {
	Key string
	// Modified is the key's present revision, or 0 if the key is absent.
	Modified uint64
}

func (e *ConflictError) Error() string {
	state := "does not exist"
	if e.Modified != 0 {
		state = fmt.Sprintf("has revision %d", e.Modified)
	}
	return fmt.Sprintf("palisade: nothing was written, because %q %s; hint: read the key again and retry", e.Key, state)
}

// Is matches [ErrConflict].
func (e *ConflictError) Is(target error) bool { return target == ErrConflict }

// A Problem is a refusal by a proxy or the cluster. The manual's page on the HTTP API lists the codes.
type Problem struct {
	Status int    `json:"status"`
	Code   string `json:"code"`
	Detail string `json:"detail"`
	Field  string `json:"field"` // Of bad_request: the field at fault.
	Limit  uint64 `json:"limit"` // Of limit_reached: its value.
}

func (p *Problem) Error() string {
	text := fmt.Sprintf("palisade: %s: %s", p.Code, p.Detail)
	switch {
	case p.Code == "limit_reached" && strings.HasPrefix(p.Detail, "the session is full"):
		return withHint(text, "release some keys, or use an additional client")
	case p.Code == "not_yet":
		return withHint(text, "finish the upgrade of the cluster")
	case p.Code == "no_route":
		return withHint(text, "check the URL, and upgrade the proxy if it runs an older release")
	case p.Code == "unauthenticated":
		return withHint(text, "check the token in Config.Token, Config.TokenFile or PALISADE_TOKEN_FILE")
	}
	return text
}

// Is matches the error of this package that the problem stands for.
func (p *Problem) Is(target error) bool {
	switch target {
	case ErrLost:
		return p.Status == http.StatusGone
	case ErrUnavailable:
		return p.Code == "unavailable"
	case ErrUnauthenticated:
		return p.Code == "unauthenticated"
	case ErrNotAllowed:
		return p.Code == "not_allowed"
	case ErrTaken:
		return p.Code == "owned_by_other"
	}
	return false
}

// refusal is a Problem with the fields that only the client needs.
type refusal struct {
	Problem
	Holder       Holder `json:"holder"`
	Ticket       uint64 `json:"ticket"`
	Outcome      string `json:"outcome"`
	SessionID    string `json:"session_id"`
	RetryAfterMs int64  `json:"retry_after_ms"`
	Guard        int    `json:"guard"`
	Key          string `json:"key"`
	Modified     uint64 `json:"modified,string"`
}

func (r *refusal) Unwrap() error { return &r.Problem }

// refused returns the refusal in err if it has this code.
func refused(err error, code string) *refusal {
	if err == nil {
		return nil // Before r, which is allocated.
	}
	var r *refusal
	if errors.As(err, &r) && r.Code == code {
		return r
	}
	return nil
}

// hasStatus tells whether err is an answer with this status, whether it is real or not.
func hasStatus(err error, status int) bool {
	var r *refusal
	return errors.Is(err, page(status)) || (errors.As(err, &r) && r.Status == status)
}

// isFinal tells whether asking again, here or at another proxy, would get the same answer.
func (r *refusal) isFinal() bool { return !isPassing(r.Status) && !r.isDoubtful() }

// isDoubtful tells whether the refusal may be the fault of one proxy.
func (r *refusal) isDoubtful() bool {
	return r.Status == http.StatusUnauthorized || r.Code == "no_route" || r.Code == "foreign_origin" ||
		(r.Code == "bad_request" && r.Field == "")
}

func isFinal(err error) bool {
	var r *refusal
	return errors.As(err, &r) && r.isFinal()
}

func isDoubtful(err error) bool {
	var r *refusal
	return errors.As(err, &r) && r.isDoubtful()
}

// hadNoEffect tells whether an attempt that has ended in this way is known to have changed nothing.
func hadNoEffect(err error) bool {
	if err == nil {
		return false // Before r and op, which are allocated.
	}
	var r *refusal
	if errors.As(err, &r) {
		return (r.Status < 500 && r.Status != http.StatusGone) || r.Code == "not_yet"
	}
	var op *net.OpError
	return (errors.As(err, &op) && op.Op == "dial") || errors.As(err, new(misfit))
}

func isPassing(status int) bool {
	return status == 408 || status == 421 || status == 429 || status >= 500
}

// A misfit is a failure that waiting does not mend, but another URL may: a wrong port, a foreign certificate.
type misfit struct{ error }

func (m misfit) Unwrap() error { return m.error }
