package palisade

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

var (
	background = context.Background()
	fenced     = LockOptions{Resource: "test://go"}
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func is(t *testing.T, err error, targets ...error) {
	t.Helper()
	for _, target := range targets {
		if !errors.Is(err, target) {
			t.Fatalf("got %v, want %v", err, target)
		}
	}
}

func equal[T comparable](t *testing.T, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func says(t *testing.T, err error, words string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), words) {
		t.Fatalf("got %v, want %q", err, words)
	}
}

func writeFile(t *testing.T, text string) string {
	file := filepath.Join(t.TempDir(), "file")
	check(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

func clearEnvironment(t *testing.T) {
	for _, name := range strings.Fields("URL ENDPOINTS TOKEN_FILE TOKEN AUTHORITIES CLUSTER_ID OPEN_SECRETS") {
		t.Setenv("PALISADE_"+name, "")
	}
}

func cancelled() context.Context {
	ctx, cancel := context.WithCancel(background)
	cancel()
	return ctx
}

func connect(t *testing.T, config Config) *Client {
	t.Helper()
	config.Logger = cmp.Or(config.Logger, slog.New(slog.NewTextHandler(io.Discard, nil)))
	config.CloseGrace = cmp.Or(config.CloseGrace, -1)
	client, err := New(config)
	check(t, err)
	t.Cleanup(func() { _ = client.closeOnce(true) })
	return client
}

func needCluster(t *testing.T) {
	if os.Getenv("PALISADE_URL") == "" {
		fmt.Println("SKIPPED", t.Name()+": PALISADE_URL names no cluster")
		t.SkipNow()
	}
}

// cluster returns a client of the real cluster, and a key that nobody has used.
func cluster(t *testing.T) (*Client, string) {
	needCluster(t)
	return connect(t, Config{}), fmt.Sprintf("go/%s/%d", t.Name(), time.Now().UnixNano())
}

func lock(t *testing.T, client *Client, key string) *Lock {
	t.Helper()
	held, err := client.Lock(background, key, LockOptions{Resource: "test://" + key})
	check(t, err)
	return held
}

// suspender returns what moves the clock of a new client on, while its timers stand still.
func suspender(client *Client) func(time.Duration) {
	var slept atomic.Int64
	client.proxies.now = func() time.Duration { return sinceBoot() + time.Duration(slept.Load()) }
	return func(d time.Duration) { slept.Add(int64(d)) }
}

// A mock stands for a proxy where a test needs an answer that a real one gives only by chance.
type mock struct {
	*httptest.Server
	mu        sync.Mutex
	answers   map[string][]http.HandlerFunc
	bodies    map[string]chan string
	otherwise http.HandlerFunc
}

type object = map[string]any

// usual answers as a proxy does. It has every claim of a wait ask again.
func usual(w http.ResponseWriter, r *http.Request) {
	var asked object
	_ = json.NewDecoder(r.Body).Decode(&asked)
	read := object{"consistency": "linearizable", "revision": "1"}
	answer, has := map[string]object{
		"/v1/keys/shard": {"shard": 0, "shards": 1},
		clusterIDPath:    {"cluster": cmp.Or(w.Header().Get("Palisade-Cluster"), ours)},
		openPath:         {"session": "0-1." + fmt.Sprint(asked["secret"]), "session_id": "0-1", "ttl_ms": asked["ttl_ms"]},
		renewPath:        {"lost_tickets": []int{}},
		"/v1/release":    {"outcome": "released"},
		"/v1/keys/get":   read,
		waitPath:         {"granted": []int{}, "ask_again": asked["tickets"]},
		"/v1/locks/acquire": {
			"state": "granted", "ticket": asked["ticket"], "key": asked["key"],
			"fence": "k@1/1", "epoch": "1", "barrier": "1",
		},
	}[strings.NewReplacer(campaignPath, acquirePath, oncePath, acquirePath).Replace(r.URL.Path)]
	if !has {
		answer = object{}
	}
	_ = json.NewEncoder(w).Encode(answer)
}

func newMock(t *testing.T) *mock {
	m := unstartedMock(t)
	m.Start()
	return m
}

func unstartedMock(t *testing.T) *mock {
	clearEnvironment(t)
	m := &mock{answers: map[string][]http.HandlerFunc{}, bodies: map[string]chan string{}, otherwise: usual}
	m.Server = httptest.NewUnstartedServer(m)
	t.Cleanup(m.Close)
	return m
}

// will sets the next answers at a path.
func (m *mock) will(path string, answers ...http.HandlerFunc) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.answers[path] = append(m.answers[path], answers...)
}

// always sets the answer to all requests, or calls of a batch, that will has not covered.
func (m *mock) always(answer http.HandlerFunc) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.otherwise = answer
}

// got has the bodies of the requests to a path.
func (m *mock) got(path string) chan string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.bodies[path] == nil {
		m.bodies[path] = make(chan string, 10_000)
	}
	return m.bodies[path]
}

func (m *mock) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	m.mu.Lock()
	answer := m.otherwise
	if r.URL.Path == batchPath {
		answer = m.batch
	}
	if next := m.answers[r.URL.Path]; len(next) > 0 {
		answer, m.answers[r.URL.Path] = next[0], next[1:]
	}
	m.mu.Unlock()
	m.got(r.URL.Path) <- strings.TrimSpace(string(body))
	with("Palisade-Answer", r.Header.Get("Palisade-Request"), answer)(w, r)
}

func respond(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}
}

func with(header, value string, answer http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(header, value)
		answer(w, r)
	}
}

func events(text string) http.HandlerFunc {
	return with("Content-Type", "text/event-stream", respond(200, text))
}

// A journal takes the records of a logger, one line each.
type journal chan string

func newJournal() (journal, *slog.Logger) {
	j := make(journal, 1000)
	return j, slog.New(slog.NewTextHandler(j, nil))
}

func (j journal) Write(line []byte) (int, error) {
	j <- string(line)
	return len(line), nil
}

// await returns the next record that has these words.
func (j journal) await(words string) string {
	for {
		if line := <-j; strings.Contains(line, words) {
			return line
		}
	}
}

// until waits for a state that no event announces.
func until(isReached func() bool) {
	for !isReached() {
		time.Sleep(time.Millisecond)
	}
}

func problem(status int, code, more string) http.HandlerFunc {
	return respond(status, fmt.Sprintf(`{"status":%d,"code":%q%s}`, status, code, more))
}

func silence(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

func hangUp(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

func after(gate <-chan struct{}, answer http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-gate:
			answer(w, r)
		case <-r.Context().Done():
		}
	}
}

func has(t *testing.T, body, part string) {
	t.Helper()
	if !strings.Contains(body, part) {
		t.Fatalf("%s lacks %s", body, part)
	}
}
