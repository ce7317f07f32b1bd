package palisade

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"
	"unicode/utf8"
)

const pipeTime = 10 * time.Second // How long the writer of a pipe may take.

var errExposed = errors.New("other users can access the file; " +
	"hint: run `chmod 600` on the file, and replace the token if others may have read it. " +
	"In Kubernetes, set `defaultMode: 0440` and `fsGroup`. To accept the file, set PALISADE_OPEN_SECRETS=yes")

// A credential is a fixed value, or the last good content of a file.
type credential[T any] struct {
	file  string
	parse func(text string) (T, error)
	warn  func(error) // Is told why a changed file is not used. May be nil.

	mu        sync.Mutex
	text      string
	value     T
	isFailing bool
}

// authorities are nil, which stands for the CAs of the system, if there is no file.
type authorities = credential[*x509.CertPool]

func newAuthorities(config Config) (*authorities, error) {
	c := &authorities{file: cmp.Or(config.Authorities, config.getenv("PALISADE_AUTHORITIES")), parse: parseAuthorities}
	return c, c.load("CA file")
}

func parseAuthorities(text string) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM([]byte(trim(text))) {
		return nil, errors.New("the file has no valid certificate; hint: use a PEM file such as the cluster's ca.crt")
	}
	return pool, nil
}

func newToken(config Config) (c *credential[string], err error) {
	c = &credential[string]{}
	c.parse = func(text string) (string, error) {
		if isLeftOpen(c.file) {
			return "", errExposed
		}
		return parseToken(text)
	}
	text := config.Token
	if text == "" {
		c.file = cmp.Or(config.TokenFile, config.getenv("PALISADE_TOKEN_FILE"))
		if text = trim(config.getenv("PALISADE_TOKEN")); c.file != "" || text == "" {
			return c, c.load("token file")
		}
	}
	if c.value, err = parseToken(text); err != nil {
		return c, fmt.Errorf("palisade: cannot use the token: %w", err)
	}
	return c, nil
}

func parseToken(text string) (string, error) {
	text = trim(text)
	if text == "" || strings.ContainsFunc(text, func(c rune) bool { return c <= ' ' || c > '~' }) {
		return "", errors.New("a token must be one word of printable ASCII")
	}
	return text, nil
}

// load reads the file for the first time, if there is one.
func (c *credential[T]) load(what string) error {
	if c.file == "" {
		return nil
	}
	info, err := os.Stat(c.file)
	if err == nil && (info.Mode().IsRegular() || info.IsDir()) {
		c.text, err = readText(c.file)
	} else if err == nil {
		c.text, err = readPipe(c.file, info)
	}
	if err != nil {
		return fmt.Errorf("palisade: cannot read the %s: %w", what, unhintedError{err})
	}
	if c.value, err = c.decode(c.text); err != nil {
		return fmt.Errorf("palisade: cannot use the %s %s: %w", what, unhinted(c.file), err)
	}
	return nil
}

// get compares the content of the file, because a swapped link or a copy may keep its time and size.
func (c *credential[T]) get() T {
	if c.file == "" {
		return c.value
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if info, err := os.Stat(c.file); err != nil || !info.Mode().IsRegular() {
		return c.value
	}
	text, err := readText(c.file)
	if err == nil && text != c.text {
		var value T
		if value, err = c.decode(text); err == nil {
			c.text, c.value = text, value
		}
	}
	if err != nil && !c.isFailing && c.warn != nil {
		c.warn(err)
	}
	c.isFailing = err != nil
	return c.value
}

// A pipe can be read only once, so all clients of the process share what it has given.
type pipe struct {
	info os.FileInfo
	done chan struct{}
	text string
	err  error
}

var (
	pipesMu sync.Mutex
	pipes   = map[string]*pipe{}
)

func readPipe(file string, info os.FileInfo) (string, error) {
	pipesMu.Lock()
	p := pipes[file]
	if p == nil || !os.SameFile(p.info, info) {
		p = &pipe{info: info, done: make(chan struct{})}
		pipes[file] = p
		// Nothing can interrupt the open of a pipe that has no writer.
		go func() {
			defer close(p.done)
			if p.text, p.err = readText(file); p.err != nil || p.text == "" {
				pipesMu.Lock()
				defer pipesMu.Unlock()
				delete(pipes, file)
			}
		}()
	}
	pipesMu.Unlock()
	select {
	case <-p.done:
		return p.text, p.err
	case <-time.After(pipeTime):
		return "", fmt.Errorf("no program has written to the pipe %s and closed it within %v", file, pipeTime)
	}
}

func readText(file string) (string, error) {
	saved, err := os.ReadFile(file)
	return string(saved), err
}

// decode parses the content of the file.
func (c *credential[T]) decode(saved string) (value T, err error) {
	// UTF-16 without a byte order mark is valid UTF-8 with many zeros.
	if !utf8.ValidString(saved) || strings.Contains(saved, "\x00") {
		return value, errors.New("the file is not UTF-8 text; hint: save the file as UTF-8")
	}
	// cat leaves byte order marks in the middle too.
	return c.parse(strings.ReplaceAll(saved, "\ufeff", ""))
}
