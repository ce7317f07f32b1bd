package palisade

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"
)

const (
	lookupTime = 30 * time.Second      // A look-up outlives the request that began it, so a late answer serves the next.
	headStart  = 50 * time.Millisecond // How long a look-up is waited for when addresses are known.
	stagger    = 250 * time.Millisecond
)

// A dialer connects to one host. The addresses that its name had last serve while DNS is slow or down.
type dialer struct {
	resolve func(ctx context.Context, host string) ([]string, error)

	mu        sync.Mutex
	addresses []string
	failure   error
	lookup    chan struct{} // Closed at the end of the look-up that is under way.
	began     time.Time
}

func (d *dialer) dial(ctx context.Context, network, to string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	host, port, err := net.SplitHostPort(to)
	if network == "unix" || err != nil || net.ParseIP(host) != nil {
		return new(net.Dialer).DialContext(ctx, network, to)
	}
	addresses, err := d.await(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	return dialAny(ctx, network, addresses, port)
}

func (d *dialer) await(ctx context.Context, host string) ([]string, error) {
	d.mu.Lock()
	if d.lookup == nil {
		d.lookup, d.began = make(chan struct{}), time.Now()
		go d.lookUp(host)
	}
	lookup := d.lookup
	var enough <-chan time.Time
	if len(d.addresses) > 0 {
		enough = time.After(time.Until(d.began.Add(headStart)))
	}
	d.mu.Unlock()
	select {
	case <-lookup:
	case <-enough:
	case <-ctx.Done():
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case len(d.addresses) > 0:
		return d.addresses, nil
	case d.failure != nil:
		return nil, fmt.Errorf("DNS gives no address: %w", d.failure)
	}
	return nil, fmt.Errorf("DNS has not answered for %s yet", host)
}

func (d *dialer) lookUp(host string) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTime)
	defer cancel()
	addresses, err := d.resolve(ctx, host)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.failure = err; err == nil {
		d.addresses = addresses
	}
	close(d.lookup)
	d.lookup = nil
}

// dialAny tries the addresses one shortly after the other, and takes the first that answers.
func dialAny(ctx context.Context, network string, addresses []string, port string) (net.Conn, error) {
	type outcome struct {
		conn net.Conn
		err  error
	}
	outcomes, over := make(chan outcome), make(chan struct{})
	defer close(over)
	for failed, left := 0, addresses; ; {
		var next <-chan time.Time
		if len(left) > 0 {
			to := net.JoinHostPort(left[0], port)
			left, next = left[1:], time.After(stagger)
			go func() {
				conn, err := new(net.Dialer).DialContext(ctx, network, to)
				select {
				case outcomes <- outcome{conn, err}:
				case <-over:
					if err == nil {
						conn.Close()
					}
				}
			}()
		}
		select {
		case got := <-outcomes:
			if failed++; got.err == nil || failed == len(addresses) {
				return got.conn, got.err
			}
		case <-next:
		}
	}
}
