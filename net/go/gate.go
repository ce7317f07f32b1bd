package palisade

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

const (
	gateTime     = time.Minute
	gateBytesMax = 64 << 10
)

// An older gate forwards the request, so any other error can be the service's response to OPTIONS.
var gateErrors = strings.Fields(
	"superseded other_cluster bad_cluster bad_fence bad_signature bad_path unsigned unverified wrong_key")

// Gate takes over at a "palisade gate". The URL begins with http:// or https://, and has a path that the lock protects.
// The client verifies the gate's certificate with [Config.Authorities], and never sends its token to the gate.
func Gate(url string) FenceTarget { return gateURL(url) }

type gateURL string

// A gateRefusal is a response that shows that the takeover has failed.
type gateRefusal struct {
	error
	mayPass bool
}

func (at gateURL) check() error {
	if u, err := url.Parse(string(at)); err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
		// The message must not repeat the password of a database's URL.
		return errors.New("palisade: the URL in FenceAt must begin with http:// or https:// and name a host; " +
			"hint: for a database, use Postgres, MySQL or SQLite")
	}
	return nil
}

func (at gateURL) takeOver(ctx context.Context, g *Grant) error {
	ctx, cancel := context.WithTimeout(ctx, gateTime)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodOptions, string(at), nil)
	if err != nil {
		return err
	}
	request.Header.Set("Palisade-Fence", g.Fence)
	request.Header.Set("Palisade-Cluster", g.Cluster)
	if g.Signature != "" {
		request.Header.Set("Palisade-Signature", g.Signature)
	}
	trust := &tls.Config{RootCAs: g.session.client.proxies.authorities.get()}
	client := http.Client{
		// The default transport uses a proxy from the environment, and retries on a connection that has gone stale.
		Transport:     &http.Transport{TLSClientConfig: trust, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, gateBytesMax))
	return cmp.Or(err, checkGateResponse(request.URL.Host, response.StatusCode, body))
}

func checkGateResponse(host string, status int, body []byte) error {
	if strings.HasPrefix(string(body), "this gate requires TLS") {
		return &gateRefusal{fmt.Errorf("the gate at %s requires TLS; hint: use https://", host), false}
	}
	var said struct{ Error, Message string }
	_ = json.Unmarshal(body, &said) // The body can be anything.
	isOutage := http.StatusBadGateway <= status && status <= http.StatusGatewayTimeout
	if !isOutage && status/100 != 3 && (status < 400 || !slices.Contains(gateErrors, said.Error)) {
		return nil
	}
	err := fmt.Errorf("the gate at %s responded with status %d", host, status)
	if detail := cmp.Or(said.Message, said.Error); detail != "" {
		err = fmt.Errorf("%w: %s", err, detail)
	}
	return &gateRefusal{err, isOutage || said.Error == "superseded"}
}
