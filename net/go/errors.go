package palisade

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strings"
)

// These errors identify the kind of a failure. The client usually wraps them, so compare with [errors.Is], not with ==.
var (
	// ErrBusy means that another caller holds the key. The error is a [*BusyError], which names the holder.
	ErrBusy = errors.New("palisade: the key is held")
	// ErrLost means that a lock, leadership, job run or registration is no longer held. The session ended, the lease
	// ran out, the maximum hold time passed, or an operator took the key away. Work that ends after the signal of
	// [Client.Close] fails with ErrLost too. For a guarded write, ErrLost means that the grant in the guard is not held
	// and that nothing was changed.
	ErrLost = errors.New("palisade: the key is no longer held")
	// ErrReleased means that you released the key. It is the cause of a lock's context after Unlock.
	ErrReleased = errors.New("palisade: the key was released")
	// ErrClosed means that [Client.Close] was called. It is also the cause with which [Client.Share] stops a place.
	ErrClosed = errors.New("palisade: the client is closed")
	// ErrUnavailable means that the cluster did not respond in time at any URL. To find out whether a write may have
	// been applied, check for [ErrUnknownOutcome].
	//
	// If a call's deadline was less than 250 ms away and the cluster was not known to be failing, the call returns only
	// the context's error.
	ErrUnavailable = errors.New("palisade: the cluster is unavailable")
	// ErrUnknownOutcome means that a write was sent but not confirmed. The write may have been applied, and can still
	// arrive until a later write of this client to the same shard has been confirmed.
	//
	// [Grant.SetNote], [Leadership.Proclaim] and [Registration.Set] report this error too. Check for it first, because
	// the error of these calls can match [ErrLost] as well.
	ErrUnknownOutcome = errors.New("palisade: the write was not confirmed but may have been applied")
	// ErrUnauthenticated means that the bearer token is missing or invalid.
	ErrUnauthenticated = errors.New("palisade: unauthenticated")
	// ErrNotAllowed means that the access policy does not give the client the required permission.
	ErrNotAllowed = errors.New("palisade: not allowed")
	// ErrTaken means that the ephemeral key belongs to another session, or that this client has already registered it.
	ErrTaken = errors.New("palisade: the key is taken")
	// ErrConflict means that a key does not have the revision that a write required, so nothing was changed. The error
	// is a [*ConflictError].
	ErrConflict = errors.New("palisade: conflict")
	// ErrNotFound means that the key or note does not exist, or that the election has no leader.
	ErrNotFound = errors.New("palisade: not found")
	// ErrGivenUp means that a job's slot has not succeeded and cannot start again. Either the slot has used all its
	// attempts, or [Job.RetryAfter] delays the next attempt for longer than the call can wait.
	ErrGivenUp = errors.New("palisade: gave up")
)

// errNoAnswer is the cause of the deadlines that the client sets itself.
var errNoAnswer = errors.New("no response in time")

// hintMark separates a message from its hint, which comes last.
const hintMark = "; hint: "

// unhinted is for a text that quotes keys or owners, whose authors must not be able to write a hint.
func unhinted(text string) string { return strings.ReplaceAll(text, hintMark, ", hint: ") }

// An unhintedError is an error of the system, which may quote the name of a file.
type unhintedError struct{ error }

func (u unhintedError) Error() string { return unhinted(u.error.Error()) }

func (u unhintedError) Unwrap() error { return u.error }

// withHint replaces the message's hint, if it has one, so that the message ends with a single hint.
func withHint(message, hint string) string {
	message, _, _ = strings.Cut(message, hintMark)
	return message + hintMark + hint
}

// A BusyError reports that a key was not granted because another caller holds it. The error matches [ErrBusy].
type BusyError struct {
	// Key is the key that was requested.
	Key string
	// Holder is the most recent holder that the client knows of.
	Holder Holder

	cause error // What ended the wait, if there was one.
}

// Error returns a message that names the key and its holder.
func (e *BusyError) Error() string {
	holder := cmp.Or(e.Holder.Owner, "session "+e.Holder.SessionID)
	text := unhinted(fmt.Sprintf("palisade: %q is held by %s", e.Key, holder))
	if e.Holder.Standing == "quarantined" {
		return withHint(text+", and is in quarantine", "make sure that the holder has stopped, and then run "+
			"`palisade report-dead` or `palisade force-release`")
	}
	return text
}

// Is reports whether target is [ErrBusy].
func (e *BusyError) Is(target error) bool { return target == ErrBusy }

// Unwrap returns [context.DeadlineExceeded] if a deadline ended the wait, and nil otherwise.
func (e *BusyError) Unwrap() error { return e.cause }

// A ConflictError reports that a write was rejected because a key does not have the required revision. Nothing was
// changed. The error matches [ErrConflict].
type ConflictError struct {
	// Key is the key whose revision did not match.
	Key string
	// Modified is the key's current revision, or 0 if the key does not exist.
	Modified uint64
}

// Error returns a message that names the key and its current revision.
func (e *ConflictError) Error() string {
	state := "does not exist"
	if e.Modified != 0 {
		state = fmt.Sprintf("has revision %d", e.Modified)
	}
	return fmt.Sprintf("palisade: nothing was written, because %q %s; hint: read the key again and retry",
		unhinted(e.Key), state)
}

// Is reports whether target is [ErrConflict].
func (e *ConflictError) Is(target error) bool { return target == ErrConflict }

// A Problem is an error response from a proxy or the cluster. Use [errors.As] to get the Problem from an error. The
// manual's HTTP API reference lists all codes.
//
// With the code "other_cluster", the client has sent no request, because its URLs lead to different clusters.
type Problem struct {
	// Status is the HTTP status of the response.
	Status int `json:"status"`
	// Code identifies the kind of error, such as "not_allowed". Codes are stable across releases.
	Code string `json:"code"`
	// Detail describes the error for people. The wording can change between releases.
	Detail string `json:"detail"`
	// Field names the invalid field of the request, if Code is "bad_request".
	Field string `json:"field"`
	// Limit is the value of the limit, if Code is "limit_reached".
	Limit uint64 `json:"limit"`
	// Cause says which cause of the code applies, such as "keys_per_session" for "limit_reached". It is empty if the
	// response names none. Causes are stable across releases.
	Cause string `json:"cause"`
}

// Error returns a message with the problem's code and detail, and for some codes a hint.
func (p *Problem) Error() string {
	text := fmt.Sprintf("palisade: %s: %s", p.Code, p.Detail)
	switch {
	case p.Code == "limit_reached" && p.Cause == "keys_per_session":
		return withHint(text, "release some keys, or use an additional client")
	case p.Code == "no_route":
		return withHint(text, "check the URL")
	case p.Code == "unauthenticated":
		return withHint(text, "check the token in Config.Token, Config.TokenFile or PALISADE_TOKEN_FILE")
	}
	return text
}

// Is reports whether the problem corresponds to target, which can be [ErrLost], [ErrUnavailable], [ErrUnauthenticated],
// [ErrNotAllowed] or [ErrTaken].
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
	if r, ok := errors.AsType[*refusal](err); ok && r.Code == code {
		return r
	}
	return nil
}

// hasStatus tells whether err is an answer with this status, whether it is real or not.
func hasStatus(err error, status int) bool {
	r, ok := errors.AsType[*refusal](err)
	return errors.Is(err, page(status)) || (ok && r.Status == status)
}

// isFinal tells whether err is a refusal that asking again, here or at another proxy, would get too.
func isFinal(err error) bool {
	r, ok := errors.AsType[*refusal](err)
	return ok && !isPassing(r.Status) && !isDoubtful(r)
}

// isDoubtful tells whether err is a refusal that may be the fault of one proxy.
func isDoubtful(err error) bool {
	r, ok := errors.AsType[*refusal](err)
	return ok && (r.Status == http.StatusUnauthorized || r.Code == "no_route" ||
		r.Code == "foreign_origin" || (r.Code == "bad_request" && r.Field == ""))
}

// hadNoEffect tells whether an attempt that has ended in this way is known to have changed nothing.
func hadNoEffect(err error) bool {
	if r, ok := errors.AsType[*refusal](err); ok {
		return (r.Status < 500 && r.Status != http.StatusGone) || r.Code == "not_yet"
	}
	_, isUnsent := errors.AsType[unsent](err)
	return isUnsent
}

// unsent is the failure of an attempt that got no connection.
type unsent struct{ error }

func (u unsent) Unwrap() error { return u.error }

func isPassing(status int) bool {
	return status == 408 || status == 421 || status == 429 || status >= 500
}

// A misfit is a failure that waiting does not mend, but another URL may: a wrong port, a foreign certificate.
type misfit struct{ error }

func (m misfit) Unwrap() error { return m.error }
