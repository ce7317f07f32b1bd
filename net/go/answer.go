package palisade

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

const restMax = time.Minute // A longer Retry-After would keep a released lock held for that long.

// A reply is a real answer: one that a proxy of Palisade has given to this attempt.
type reply struct {
	isForced bool     // Of a release: an operator had released the key before.
	cluster  string   // Empty if the proxy names none.
	refusal  *refusal // If the request has failed.
	result   any      // Of a success. Its type depends on the request. A watch and a tie have a *stream.
	parts    []reply  // The answers to the calls of a batch.
}

// A stream is a body that goes on. It lasts until its attempt is cancelled.
type stream struct {
	io.Reader
	from *attempt
}

// exchange makes one attempt, and returns a success of the client's own cluster. The caller must end ctx afterwards.
func (ps *proxies) exchange(ctx context.Context, a *attempt) (reply, error) {
	r := a.request
	answer, err := ps.send(ctx, a)
	for i, c := range a.calls {
		if hadNoEffect(cmp.Or(err, answer.part(i).err())) {
			c.unheard.Add(-1)
		}
	}
	if err == nil {
		err = ps.recognize(a.route, answer)
	}
	if err != nil {
		return reply{}, err
	}
	if r.path == batchPath {
		for i, part := range r.parts {
			part.endSessionIfGone(answer.part(i).refusal, answer.cluster)
		}
	}
	r.endSessionIfGone(answer.refusal, answer.cluster)
	return answer, answer.err()
}

func (r *request) endSessionIfGone(no *refusal, cluster string) {
	switch {
	case no == nil || no.Status != http.StatusGone || r.session == nil:
	case cluster != "" && cluster != r.session.cluster:
		// A restored cluster calls the old sessions evicted, and its answer can overtake startOver.
		r.session.end(errRestored)
	default:
		r.session.end(no)
	}
}

// part is the answer to one call of an attempt. The refusal of a whole batch is that of each call.
func (answer *reply) part(i int) *reply {
	if answer.parts == nil {
		return answer
	}
	return &answer.parts[i]
}

func (answer *reply) err() error {
	if answer.refusal == nil {
		return nil
	}
	return answer.refusal
}

func (answer *reply) isRefused(codes ...string) bool {
	return answer.refusal != nil && slices.Contains(codes, answer.refusal.Code)
}

// send makes one attempt, and fails unless it gets a real answer.
func (ps *proxies) send(ctx context.Context, a *attempt) (reply, error) {
	if err := ps.awaitCheck(ctx, a); err != nil {
		return reply{}, err
	}
	response, err := ps.post(ctx, a)
	if err != nil {
		return reply{}, err
	}
	answer, err := receive(response, a)
	if status := response.StatusCode; a.request.parts != nil && (status == 403 || status == 404 || status == 405) {
		err = ps.blameGateway(a.request.path, status, answer.refusal, err)
	}
	rest := parseRetryAfter(response.Header.Get("Retry-After"))
	if err != nil {
		return reply{}, deferral{err, rest}
	}
	if answer.refusal != nil && answer.refusal.RetryAfterMs == 0 {
		answer.refusal.RetryAfterMs = rest.Milliseconds()
	}
	return answer, nil
}

// blameGateway names the refused path of a batch or a wait, which no caller knows of. It logs a warning too, because
// other requests still succeed, so that a caller may never get the error.
func (ps *proxies) blameGateway(path string, status int, no *refusal, failure error) error {
	advice := fmt.Sprintf(" (for %s); hint: let the gateway pass %s and %s to a proxy", path, batchPath, waitPath)
	ps.gatewayWarning.Do(func() { ps.log(slog.LevelWarn, "a request was refused"+advice, "status", status) })
	if failure != nil {
		return misfit{fmt.Errorf("%w%s", page(status), advice)}
	}
	no.Detail += " (for " + path + ")"
	return nil
}

func receive(response *http.Response, a *attempt) (answer reply, err error) {
	isEchoed, err := checkEnvelope(response, a.id)
	if err != nil {
		return answer, err
	}
	answer.cluster = strings.ToLower(response.Header.Get("Palisade-Cluster"))
	r, status := a.request, response.StatusCode
	var isReal bool
	switch {
	case status == http.StatusOK && r.path == watchPath:
		kind, _, _ := mime.ParseMediaType(response.Header.Get("Content-Type"))
		answer.result, isReal = &stream{response.Body, a}, kind == "text/event-stream"
	case status == http.StatusOK && r.path == tiePath:
		lines := bufio.NewReader(response.Body)
		first, _ := lines.ReadSlice('\n')
		answer.result = &stream{lines, a}
		isReal = answer.readBody(r, status, first)
	default:
		body, err := readUpTo(response, int64(r.answerSize()))
		if err != nil {
			return answer, err
		}
		isReal = answer.readBody(r, status, body)
	}
	switch {
	case isReal && isEchoed:
		return answer, nil
	case isReal && !isPassing(status):
		return answer, misfit{unechoed{page(status)}}
	}
	return answer, unreal(status)
}

func readUpTo(response *http.Response, most int64) ([]byte, error) {
	defer response.Body.Close()
	body := bytes.NewBuffer(make([]byte, 0, min(response.ContentLength, answerBytesMax)+bytes.MinRead))
	size, err := body.ReadFrom(io.LimitReader(response.Body, most+1))
	if size > most {
		return nil, fmt.Errorf("the response is too large (more than %d bytes)", most)
	}
	return body.Bytes(), err
}

// checkEnvelope checks the headers, and tells whether they prove that the answer is to this attempt.
func checkEnvelope(response *http.Response, sent string) (isEchoed bool, err error) {
	echoes := response.Header.Values("Palisade-Answer")
	if slices.ContainsFunc(echoes, func(echo string) bool { return echo != sent }) {
		return false, errors.New("the response belongs to another request; " +
			"hint: disable any cache in front of the proxy")
	}
	if id := response.Header.Get("Palisade-Cluster"); id != "" && !isHex(id, idDigits) {
		return false, unreal(response.StatusCode)
	}
	return len(echoes) > 0, nil
}

// A page is the status of an answer that is not real.
type page int

func (status page) Error() string {
	return fmt.Sprintf("the response (status %d) is not from Palisade's HTTP API", int(status))
}

// An unechoed is a page that would be a real answer if it named its request.
type unechoed struct{ status page }

func (u unechoed) Error() string {
	return fmt.Sprintf("the response is not from a proxy of 0.1.5 or later (status %d); "+
		"hint: upgrade the proxy, or let the gateway pass the header Palisade-Answer", int(u.status))
}

func (u unechoed) Unwrap() error { return u.status }

func unreal(status int) error {
	if status < http.StatusMultipleChoices || isPassing(status) {
		return page(status)
	}
	if status < http.StatusBadRequest {
		return misfit{fmt.Errorf("%w; hint: use the proxy's own URL, with https:// if it has TLS, "+
			"because the client does not follow redirects", page(status))}
	}
	return misfit{fmt.Errorf("%w; hint: check the URL's path, and %s, not the admin port", page(status), portAdvice)}
}

// parseRetryAfter reads seconds or a date. Anything else is no pause.
func parseRetryAfter(value string) time.Duration {
	if value == "" {
		return 0
	}
	if date, err := http.ParseTime(value); err == nil {
		return time.Until(date)
	}
	seconds, _ := strconv.ParseUint(value, 10, 32)
	return time.Duration(seconds) * time.Second
}

// A deferral is an answer that is not real, with the pause that it asks for.
type deferral struct {
	error
	rest time.Duration
}

func (d deferral) Unwrap() error { return d.error }

// retryAfter is how long the URL that has failed in this way wants to be left alone.
func retryAfter(err error) time.Duration {
	d, isDeferral := errors.AsType[deferral](err)
	if no, ok := errors.AsType[*refusal](err); ok && !isDeferral {
		d.rest = time.Duration(min(no.RetryAfterMs, restMax.Milliseconds())) * time.Millisecond
	}
	return min(max(d.rest, 0), restMax)
}
