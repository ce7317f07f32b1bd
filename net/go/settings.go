package palisade

import (
	"cmp"
	"fmt"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
)

const defaultURL = "127.0.0.1:7701,127.0.0.1:7702,127.0.0.1:7703"

// An address is one entry of the list of URLs.
type address struct {
	base       string // The URL.
	authority  string // What requests send as their Host.
	socket     string // The path of a Unix socket, if it is one.
	host, port string // If it is not a socket.
	private    bool   // Whether nobody on a network can read along.
}

func (a address) String() string {
	if a.socket != "" {
		return "unix:" + a.socket
	}
	return a.base
}

func (a address) isSecure() bool { return strings.HasPrefix(a.base, "https:") }

// isName tells whether the host has to be looked up.
func (a address) isName() bool {
	_, err := netip.ParseAddr(a.host)
	return a.socket == "" && err != nil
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
			return nil, fmt.Errorf("palisade: invalid URL %q; "+
				"hint: use http://HOST:PORT, https://HOST:PORT or unix:/PATH, and separate URLs with commas",
				unhinted(typed))
		}
		addresses = append(addresses, a)
	}
	if len(addresses) == 0 {
		return nil, fmt.Errorf("palisade: the list of URLs %q is empty; "+
			"hint: pass a URL such as http://127.0.0.1:7701", unhinted(list))
	}
	return addresses, nil
}

func parseAddress(typed string) (address, bool) {
	if scheme, path, _ := strings.Cut(typed, ":"); strings.EqualFold(scheme, "unix") {
		path = strings.TrimRight(strings.TrimPrefix(path, "//"), "/")
		return address{base: "http://localhost", authority: "localhost", socket: path, private: true}, path != ""
	}
	if !strings.Contains(typed, "://") {
		typed = "http://" + typed
	}
	u, err := url.Parse(typed)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "" {
		return address{}, false
	}
	if u.User != nil || strings.ContainsAny(typed, " ;") || u.RawQuery != "" || u.Fragment != "" {
		return address{}, false
	}
	port := cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return address{}, false
	}
	ip, _ := netip.ParseAddr(u.Hostname())
	private := u.Scheme == "https" || ip.IsLoopback() || strings.EqualFold(u.Hostname(), "localhost")
	prefix, authority := strings.TrimRight(u.EscapedPath(), "/"), u.Host
	if ip.Zone() != "" { // It has a meaning only on this host.
		authority = strings.Replace(authority, "%"+ip.Zone(), "", 1)
	}
	return address{
		base:      (&url.URL{Scheme: u.Scheme, Host: u.Host}).String() + prefix,
		authority: authority,
		host:      u.Hostname(),
		port:      port,
		private:   private,
	}, true
}

// trim removes what editors and shells leave around a value.
func trim(text string) string {
	return strings.TrimSpace(strings.TrimPrefix(text, "\ufeff"))
}
