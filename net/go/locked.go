package palisade

import (
	"context"
	"errors"
	"fmt"
	"reflect"
)

// WithLock acquires the lock on key as [Client.Lock] does, calls work, and releases the lock, even if work panics.
//
// The context that work receives ends when ctx ends, the lock is lost, or [Client.Close] gives its signal. To
// limit only the wait, use [LockOptions.Wait]. After a loss or the signal, the error matches [ErrLost], even if work
// returned nil.
func (c *Client) WithLock(
	ctx context.Context, key string, options LockOptions, work func(context.Context, *Lock) error,
) error {
	lock, err := c.Lock(ctx, key, options)
	if err != nil {
		return err
	}
	return lock.during(ctx, work)
}

// during calls work, and then releases the lock.
func (l *Lock) during(ctx context.Context, work func(context.Context, *Lock) error) (err error) {
	defer func() {
		// If only ctx has ended, the work was done under the lock, and the release goes on in the background.
		if ended := l.release(ctx); errors.Is(ended, ErrLost) && !errors.Is(err, ended) {
			err = errors.Join(err, ended)
		}
	}()
	return l.runAndLeave(ctx, func(ctx context.Context) error { return work(ctx, l) })
}

// Locking tells [Locked] which lock to take for an argument of type A.
type Locking[A any] struct {
	// Key returns the key and the lock options for the argument of a call. Key is required.
	Key func(A) (string, LockOptions)
	// SkipIfBusy makes a call skip the work instead of waiting if the key is held. A skipped call returns the zero
	// value and a nil error.
	SkipIfBusy bool
}

// Locked wraps work in a function that acquires a lock, calls work, and releases the lock. The lock is released even if
// work panics.
//
// The context that work receives ends as in [Client.WithLock]. If the lock was lost, the error of the wrapped function
// matches [ErrLost], even if work returned nil. An outage that only delays the release is not an error.
//
// The wrapped function fails if R is a channel or an iterator, whose values would be made after the release.
func Locked[A, R any](
	c *Client, locking Locking[A], work func(context.Context, *Lock, A) (R, error),
) func(context.Context, A) (R, error) {
	t := reflect.TypeFor[R]()
	isUnfinished := t.Kind() == reflect.Chan || (t.Kind() == reflect.Func && (t.CanSeq() || t.CanSeq2()))
	return func(ctx context.Context, argument A) (result R, err error) {
		if locking.Key == nil {
			return result, errors.New("palisade: Locking.Key is nil; hint: set it to a function that returns the key")
		}
		if isUnfinished {
			return result, fmt.Errorf("palisade: the work of Locked returns a %T, which would run on after the release; "+
				"hint: return the values in a slice", result)
		}
		key, options := locking.Key(argument)
		lock, err := c.lock(ctx, key, options, !locking.SkipIfBusy)
		if locking.SkipIfBusy && errors.Is(err, ErrBusy) {
			return result, nil
		} else if err != nil {
			return result, err
		}
		err = lock.during(ctx, func(ctx context.Context, lock *Lock) (err error) {
			result, err = work(ctx, lock, argument)
			return err
		})
		return result, err
	}
}
