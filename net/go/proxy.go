package palisade

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"
)

const (
	answerTime     = 5 * time.Second // How long an answer may take, beyond the wait that was asked for.
	answerBytesMax = 64 << 20
)

// fields are the JSON object of a request.
type fields map[string]any

// withValue adds bytes, which need not be UTF-8.
func (f fields) withValue(value string) fields {
	if utf8.ValidString(value) {
		f["value"] = value
	} else {
		f["value_hex"] = hex.EncodeToString([]byte(value))
	}
	return f
}

func (f fields) encode() ([]byte, error) {
	for name, value := range f {
		// Package json would replace the bytes, and so make one key of two.
		if text, is := value.(string); is && !utf8.ValidString(text) {
			return nil, fmt.Errorf("palisade: the %s %q is not UTF-8", name, text)
		}
	}
	var body bytes.Buffer
	encoder := json.NewEncoder(&body)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(f)
	return body.Bytes(), err
}

// hexBytes is the field value_hex of an answer. At most one of it and the field value is set.
type hexBytes string

func (h *hexBytes) UnmarshalText(digits []byte) error {
	value, err := hex.AppendDecode(nil, digits)
	*h = hexBytes(value)
	return err
}

// A proxy is one place that serves the API.
type proxy struct {
	address
	token    *token
	calls    *http.Transport
	renewals *http.Transport // Keeps a connection that no other request can take.
	failure  atomic.Pointer[error]
}

func newProxy(a address, token *token, authorities *x509.CertPool) *proxy {
	dialer := &dialer{resolve: net.DefaultResolver.LookupHost}
	// A transport by itself follows no redirect. This one uses no web proxy, and no HTTP/2, where one stalled
	// connection would stall all requests.
	transport := func() *http.Transport {
		return &http.Transport{
			DialContext: func(ctx context.Context, network, to string) (net.Conn, error) {
				if a.socket != "" {
					network, to = "unix", a.socket
				}
				return dialer.dial(ctx, network, to)
			},
			TLSClientConfig:     &tls.Config{RootCAs: authorities},
			TLSHandshakeTimeout: answerTime,
			MaxIdleConnsPerHost: 64,
			IdleConnTimeout:     time.Minute,
			DisableCompression:  true,
		}
	}
	return &proxy{address: a, token: token, calls: transport(), renewals: transport()}
}

// send makes one request, and returns the body of a success.
func (p *proxy) send(ctx context.Context, by *http.Transport, path string, body []byte) (io.ReadCloser, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, p.base+path, bytes.NewReader(body))
	if err != nil {
		return nil, misfit{err}
	}
	request.Header.Set("Content-Type", "application/json")
	if token := p.token.get(); token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := by.RoundTrip(request)
	if err != nil {
		return nil, explain(err)
	}
	if response.StatusCode == http.StatusOK || response.StatusCode == http.StatusAccepted {
		return response.Body, nil
	}
	defer response.Body.Close()
	text, err := io.ReadAll(io.LimitReader(response.Body, 1<<20))
	if err != nil {
		return nil, err
	}
	if r := decodeRefusal(text); r != nil {
		return nil, r
	}
	if isPassing(response.StatusCode) || response.StatusCode >= 500 {
		return nil, fmt.Errorf("status %s", response.Status)
	}
	return nil, misfit{fmt.Errorf("status %s is no answer of the HTTP API. Is this the administration port? %s",
		response.Status, portAdvice)}
}

// exchange makes one request, and decodes its answer.
func exchange[T any](ctx context.Context, p *proxy, by *http.Transport, path string, body []byte) (T, error) {
	var answer T
	stream, err := p.send(ctx, by, path, body)
	if err != nil {
		return answer, err
	}
	defer stream.Close()
	text, err := io.ReadAll(io.LimitReader(stream, answerBytesMax))
	if err != nil {
		return answer, err
	}
	if err := json.Unmarshal(text, &answer); err != nil {
		return answer, fmt.Errorf("the answer is not one of the HTTP API: %w", err)
	}
	return answer, nil
}

func decodeRefusal(text []byte) *refusal {
	var r refusal
	if json.Unmarshal(text, &r) != nil || r.Code == "" || r.Status == 0 {
		return nil
	}
	return &r
}

const portAdvice = "Give the address of `palisade proxy` or a node's HTTP port, 7701 under `palisade dev`"

// explain adds the next step to a failure that the configuration has caused.
func explain(err error) error {
	var untrusted *tls.CertificateVerificationError
	var notTLS tls.RecordHeaderError
	switch {
	case errors.As(err, &untrusted):
		return misfit{fmt.Errorf("%w. Check the host's name, and PALISADE_AUTHORITIES", err)}
	case errors.As(err, &notTLS):
		return misfit{errors.New("it does not speak TLS: try http://")}
	case strings.Contains(err.Error(), "malformed HTTP"): // Package http has no type for it.
		return misfit{errors.New("it does not speak HTTP. Is this the binary port, or does it need https://? " + portAdvice)}
	}
	return err
}
