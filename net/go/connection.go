package palisade

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	idleMax        = 1024 // Connections of one route and pool. Only plain requests need more than a few.
	idleTime       = time.Minute
	headerBytesMax = 64 << 10
	stagger        = 250 * time.Millisecond // How long a connection may take before another address is tried too.
)

// Renewals have connections of their own, which other requests cannot use up.
const (
	callPool = iota
	renewalPool
	pools
)

var errHungUp = errors.New("the connection closed without a response")

// A connection carries one HTTP/1.1 request at a time. [http.Transport] cannot be told to use a new connection, or
// one address of a name.
type connection struct {
	socket net.Conn
	output io.Writer
	input  io.LimitedReader
	reader *bufio.Reader
	buffer []byte      // For requests.
	expiry *time.Timer // Runs while the connection is idle.
}

func (c *connection) close() { c.socket.Close() }

// connect makes a new connection for an attempt.
func (ps *proxies) connect(ctx context.Context, a *attempt) (*connection, error) {
	socket, err := ps.dial(ctx, a)
	if err != nil {
		return nil, err
	}
	stream := socket
	if a.isSecure() {
		secure := tls.Client(socket, &tls.Config{ServerName: a.host, RootCAs: ps.authorities.get()})
		if err := secure.HandshakeContext(ctx); err != nil {
			socket.Close()
			return nil, explain(err)
		}
		stream = secure
	}
	c := &connection{socket: socket, output: stream, input: io.LimitedReader{R: stream}}
	c.reader = bufio.NewReader(&c.input)
	return c, nil
}

func (ps *proxies) dial(ctx context.Context, a *attempt) (net.Conn, error) {
	if a.socket != "" {
		return new(net.Dialer).DialContext(ctx, "unix", a.socket)
	}
	ip, hasOthers, err := ps.locate(ctx, a.route)
	if err != nil {
		return nil, err
	}
	if hasOthers && a.flight != nil {
		defer time.AfterFunc(stagger, func() { a.flight.hurry(a) }).Stop()
	}
	return new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(ip, a.port))
}

// take returns the connection that was used last, or nil.
func (ps *proxies) take(r *route, pool int) *connection {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for idle := &r.idle[pool]; len(*idle) > 0; {
		c := (*idle)[len(*idle)-1]
		if *idle = (*idle)[:len(*idle)-1]; c.expiry.Stop() {
			return c
		}
	}
	return nil
}

// keep takes a connection whose answer has been read to its end.
func (ps *proxies) keep(r *route, pool int, c *connection) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if len(r.idle[pool]) == idleMax {
		r.idle[pool][0].discard()
		r.idle[pool] = r.idle[pool][1:]
	}
	if c.expiry == nil {
		c.expiry = time.AfterFunc(idleTime, c.close)
	} else {
		c.expiry.Reset(idleTime)
	}
	r.idle[pool] = append(r.idle[pool], c)
}

func (c *connection) discard() {
	c.expiry.Stop()
	c.close()
}

// hangUp closes the idle connections. The next connection may reach another proxy.
func (r *route) hangUp() {
	for pool, idle := range r.idle {
		for _, c := range idle {
			c.discard()
		}
		r.idle[pool] = nil
	}
}

// post sends a request and reads the head of the answer. The connection is closed when ctx ends, unless the body has
// been read to its end and closed before. It follows no redirect, and uses no web proxy.
func (ps *proxies) post(ctx context.Context, a *attempt) (*http.Response, error) {
	pool := callPool
	if a.request.lease != nil {
		pool = renewalPool
	}
	var c *connection
	if !a.isFresh {
		c = ps.take(a.route, pool)
	}
	for ; ; c = nil {
		wasIdle := c != nil
		if !wasIdle {
			var err error
			if c, err = ps.connect(ctx, a); err != nil {
				return nil, unsent{err}
			}
		}
		detach := context.AfterFunc(ctx, c.close)
		response, err := c.roundTrip(ps.encode(c, a))
		// A server may close an idle connection, and some say 408 first. That is no failure of the route. But a call
		// that has ended must not be sent again.
		isStale := errors.Is(err, errHungUp) || (err == nil && response.StatusCode == 408 && response.Close)
		if wasIdle && isStale && ctx.Err() == nil && !slices.ContainsFunc(a.calls, (*call).isOver) {
			c.close()
			countSending(a.calls) // The first sending may have arrived.
			continue
		}
		if err != nil {
			return nil, explain(err)
		}
		response.Body = reusable{response.Body, func() {
			if !a.isLast && !response.Close && c.reader.Buffered() == 0 && detach() {
				ps.keep(a.route, pool, c)
			}
		}}
		return response, nil
	}
}

// reusable is a body whose Close keeps the connection for the next request.
type reusable struct {
	io.Reader
	keep func()
}

func (b reusable) Close() error {
	b.keep()
	return nil
}

// encode gives the attempt a new ID, and returns its request in the connection's buffer.
func (ps *proxies) encode(c *connection, a *attempt) []byte {
	a.id = fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64())
	b := a.request.appendBody(c.buffer[:0])
	size := len(b)
	add := func(parts ...string) {
		for _, part := range parts {
			b = append(b, part...)
		}
	}
	add("POST ", a.prefix, a.request.path, " HTTP/1.1\r\nHost: ", a.authority, "\r\nUser-Agent: Go-http-client/1.1",
		"\r\nContent-Type: application/json\r\nContent-Length: ", strconv.Itoa(size), "\r\nPalisade-Request: ", a.id)
	add("\r\nAccept-Encoding: identity") // Without the header, a gateway may choose any compression.
	if id := ps.clusterID(); id != "" {
		add("\r\nPalisade-Cluster: ", id)
	}
	if token := ps.token.get(); token != "" {
		add("\r\nAuthorization: Bearer ", token)
	}
	if a.request.job != "" {
		add("\r\nPalisade-Job: ", a.request.job)
	}
	add("\r\n\r\n")
	c.buffer = append(b, b[:size]...)
	return c.buffer[size:]
}

func (c *connection) roundTrip(request []byte) (*http.Response, error) {
	c.input.N = headerBytesMax
	// A server may refuse a request before it has read all of it, so an answer counts even if the write has failed.
	_, unwritten := c.output.Write(request)
	if _, err := c.reader.Peek(1); err != nil {
		return nil, fmt.Errorf("%w: %w", errHungUp, cmp.Or(unwritten, err))
	}
	for {
		response, err := http.ReadResponse(c.reader, nil)
		if err != nil || response.StatusCode >= http.StatusOK {
			c.input.N = math.MaxInt64
			return response, err
		}
	}
}

const portAdvice = "use the HTTP port (7701 under `palisade dev`)"

// explain adds the next step to a failure that the configuration has caused.
func explain(err error) error {
	var untrusted *tls.CertificateVerificationError
	var notTLS tls.RecordHeaderError
	switch {
	case errors.As(err, &untrusted):
		return misfit{fmt.Errorf("the server's certificate is not trusted (%w); "+
			"hint: set PALISADE_AUTHORITIES to the CA file, and use a host name that is in the certificate", err)}
	case errors.As(err, &notTLS):
		return misfit{errors.New("the server does not speak TLS; hint: use http://, or check the port")}
	case strings.Contains(err.Error(), "malformed HTTP"): // Package http has no type for it.
		return misfit{errors.New("the server does not speak HTTP; hint: " + portAdvice +
			", not the binary port, with https:// if the port has TLS")}
	}
	return err
}
