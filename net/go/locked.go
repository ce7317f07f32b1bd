package palisade

import (
	"context"
	"errors"
)

// Locking says how [Locked] locks a call with an argument of type A.
type Locking[A any] struct {
	// Key returns the key and the options of the lock for this argument.
	Key func(A) (string, LockOptions)
	// SkipIfBusy makes a call return the zero value and no error if the key is held, where it would otherwise wait.
	SkipIfBusy bool
}

// Locked returns a function that calls work under a lock, and releases the lock afterwards, also after a panic. The
// context of work ends with the caller's context and with the lock. If the lock was lost, the error matches [ErrLost].
func Locked[A, R any](
	c *Client, locking Locking[A], work func(context.Context, *Lock, A) (R, error),
) func(context.Context, A) (R, error) {
	return func(ctx context.Context, argument A) (result R, err error) {
		if locking.Key == nil {
			return result, errors.New("palisade: Locking.Key is nil; hint: set it to a function that returns the key")
		}
		key, options := locking.Key(argument)
		lock, err := c.lock(ctx, key, options, !locking.SkipIfBusy)
		if locking.SkipIfBusy && errors.Is(err, ErrBusy) {
			return result, nil
		} else if err != nil {
			return result, err
		}
		locked, cancel := lock.under(ctx)
		defer func() {
			cancel()
			// If only ctx has ended, the work was done under the lock, and the release goes on in the background.
			ended := lock.Unlock(ctx)
			if (errors.Is(ended, ErrLost) || errors.Is(ended, ErrClosed)) && !errors.Is(err, ended) {
				err = errors.Join(err, ended)
			}
		}()
		return work(locked, lock, argument)
	}
}
