package uri

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// HTTP is the URL of another cluster's management port. It takes the login and the TLS options of a link's URI.
type HTTP struct {
	// Endpoint has the address, the login and the options.
	Endpoint URI
	// Base is the URL without its login, its query and a final slash.
	Base string
}

// httpKeys are the query parameters that do not depend on AMQP.
var httpKeys = []string{"cacertfile", "certfile", "keyfile", "password", "verify", "server_name_indication", "depth", "credentials", "connection_timeout"}

var httpSchemes = map[string]struct{ amqp, port string }{"http": {"amqp", "80"}, "https": {"amqps", "443"}}

var errHTTPSyntax = errors.New("the URL is malformed: write https://USER:PASSWORD@HOST:PORT, and percent-encode characters such as @, / and # in each part")

// ParseHTTP parses an http or https URL. Its errors contain no part of the login.
func ParseHTTP(s string) (HTTP, error) {
	u, err := url.Parse(s)
	if err != nil {
		return HTTP{}, errHTTPSyntax
	}
	scheme, known := httpSchemes[u.Scheme]
	// An unescaped delimiter in a password leaves the rest of it in a later part of the URL.
	hasSplitLogin := strings.Contains(u.EscapedPath()+u.RawQuery, "@") || strings.Contains(s, "#")
	if !known || u.Hostname() == "" || hasSplitLogin {
		return HTTP{}, errHTTPSyntax
	}
	for pair := range strings.SplitSeq(u.RawQuery, "&") {
		key, _, _ := strings.Cut(pair, "=")
		if pair != "" && !slices.Contains(httpKeys, key) {
			return HTTP{}, fmt.Errorf("the URL has an unknown query parameter; known are %s", strings.Join(httpKeys, ", "))
		}
	}
	address := net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), scheme.port))
	equivalent := url.URL{Scheme: scheme.amqp, User: u.User, Host: address, RawQuery: u.RawQuery}
	endpoint, err := Parse(equivalent.String())
	switch err := cmp.Or(err, endpoint.CheckEffective()); {
	case errors.Is(err, errSyntax):
		return HTTP{}, errHTTPSyntax
	case errors.Is(err, errNeedsTLS):
		return HTTP{}, errors.New("the URL has TLS options, which need https://")
	case err != nil:
		return HTTP{}, err
	}
	base := url.URL{Scheme: u.Scheme, Host: u.Host, Path: strings.TrimSuffix(strings.TrimRight(u.Path, "/"), "/api")}
	return HTTP{Endpoint: endpoint, Base: base.String()}, nil
}

// CheckConfidential refuses a URL whose traffic would cross a network unencrypted.
func (h HTTP) CheckConfidential() error {
	if h.Endpoint.IsSecure() || IsLoopback(h.Endpoint.Host()) {
		return nil
	}
	return fmt.Errorf("%s would carry messages and password hashes unencrypted: use https://", h.Base)
}

// IsLoopback reports whether a host is localhost or a loopback address. It resolves no names.
func IsLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return strings.EqualFold(host, "localhost")
	}
	return ip.IsLoopback()
}
