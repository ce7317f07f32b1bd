package palisade

import (
	"cmp"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"unicode/utf16"
)

const defaultURL = "127.0.0.1:7701,127.0.0.1:7702,127.0.0.1:7703"

// An address is one entry of the list of URLs.
type address struct {
	base    string // What a request's path is added to.
	socket  string // The path of a Unix socket, if it is one.
	private bool   // Whether nobody on a network can read along.
}

func (a address) String() string {
	if a.socket != "" {
		return "unix:" + a.socket
	}
	return a.base
}

func parseAddresses(list string) ([]address, error) {
	var addresses []address
	for _, typed := range strings.Split(cmp.Or(trim(list), defaultURL), ",") {
		if typed = trim(typed); typed == "" {
			continue
		}
		a, ok := parseAddress(typed)
		if !ok {
			if at := strings.LastIndex(typed, "@"); at >= 0 {
				typed = "…" + typed[at:] // It may be a password.
			}
			return nil, fmt.Errorf("palisade: %q is no URL: give http://HOST:PORT, https://HOST:PORT or unix:/PATH, "+
				"and commas between several", typed)
		}
		addresses = append(addresses, a)
	}
	if len(addresses) == 0 {
		return nil, fmt.Errorf("palisade: %q names no URL: give one such as http://127.0.0.1:7701", list)
	}
	return addresses, nil
}

func parseAddress(typed string) (address, bool) {
	if scheme, path, _ := strings.Cut(typed, ":"); strings.EqualFold(scheme, "unix") {
		path = strings.TrimRight(strings.TrimPrefix(path, "//"), "/")
		return address{base: "http://localhost", socket: path, private: true}, path != ""
	}
	if !strings.Contains(typed, "://") {
		typed = "http://" + typed
	}
	u, err := url.Parse(typed)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "" {
		return address{}, false
	}
	if u.User != nil || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "" {
		return address{}, false
	}
	if u.Port() != "" {
		_, _, notSplit := net.SplitHostPort(u.Host)
		if _, err := strconv.ParseUint(u.Port(), 10, 16); err != nil || notSplit != nil {
			return address{}, false
		}
	}
	ip, _ := netip.ParseAddr(u.Hostname())
	private := u.Scheme == "https" || ip.IsLoopback() || strings.EqualFold(u.Hostname(), "localhost")
	return address{base: (&url.URL{Scheme: u.Scheme, Host: u.Host}).String(), private: private}, true
}

// trim removes what editors and shells leave around a value.
func trim(text string) string {
	return strings.TrimSpace(strings.TrimPrefix(text, "\ufeff"))
}

// readText reads a file as the command line does: PowerShell's > writes UTF-16, and cat leaves byte order marks in the
// middle.
func readText(file string) (string, error) {
	saved, err := os.ReadFile(file)
	text := string(saved)
	if strings.HasPrefix(text, "\xff\xfe") {
		units := make([]uint16, len(saved)/2)
		for i := range units {
			units[i] = binary.LittleEndian.Uint16(saved[2*i:])
		}
		text = string(utf16.Decode(units))
	}
	return strings.ReplaceAll(text, "\ufeff", ""), err
}

// readAuthorities returns nil, which stands for those of the system, if there is no file.
func readAuthorities(file string) (*x509.CertPool, error) {
	if file == "" {
		return nil, nil
	}
	pem, err := readText(file)
	if err != nil {
		return nil, fmt.Errorf("palisade: cannot read the authorities: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM([]byte(trim(pem))) {
		return nil, fmt.Errorf("palisade: %s holds no certificate: give a PEM file such as ca.crt", file)
	}
	return pool, nil
}

// A token is a fixed one, that of a file, or none.
type token struct {
	file string
	last atomic.Value // A string.
}

func newToken(config Config) (*token, error) {
	t := &token{}
	t.last.Store("")
	if config.Token != "" {
		return t, t.accept(config.Token)
	}
	t.file = cmp.Or(config.TokenFile, os.Getenv("PALISADE_TOKEN_FILE"))
	if text := os.Getenv("PALISADE_TOKEN"); t.file == "" && trim(text) != "" {
		return t, t.accept(text)
	}
	return t, t.read()
}

// get keeps the last token while the file is being replaced.
func (t *token) get() string {
	_ = t.read()
	return t.last.Load().(string)
}

func (t *token) read() error {
	if t.file == "" {
		return nil
	}
	text, err := readText(t.file)
	if err != nil {
		return fmt.Errorf("palisade: cannot read the token: %w", err)
	}
	if err := t.accept(text); err != nil {
		return fmt.Errorf("%w: see %s", err, t.file)
	}
	return nil
}

func (t *token) accept(text string) error {
	text = trim(text)
	if text == "" || strings.ContainsFunc(text, func(c rune) bool { return c <= ' ' || c > '~' }) {
		return errors.New("palisade: a token is one word of ASCII, and this is not")
	}
	t.last.Store(text)
	return nil
}
