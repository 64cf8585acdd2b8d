// Package uri parses the AMQP URIs of links. A URI prints itself without its credentials.
package uri

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
)

// URI is the address of a broker and a vhost, with a login and connection options.
type URI struct {
	secure       bool
	host, port   string
	vhost        *string // nil if the URI names none
	defaultVHost string  // the vhost if the URI names none
	path         string  // the vhost as it was written
	// options is a function because fmt prints the unexported fields of a struct without calling
	// their String methods, and must not reach the passwords.
	options func() Options
}

// Local returns the URI of a vhost of this cluster.
func Local(vhost string) URI { return URI{vhost: &vhost, path: "/" + url.PathEscape(vhost)} }

// errSyntax does not quote the URI, which may contain a password.
var errSyntax = errors.New("the URI is malformed: write amqp://USER:PASSWORD@HOST:PORT/VHOST, and percent-encode characters such as @, / and # in each part")

// Parse parses an amqp or amqps URI. Its errors contain no part of the login.
func Parse(s string) (URI, error) {
	scheme, rest, _ := strings.Cut(s, "://")
	if scheme = strings.ToLower(scheme); scheme != "amqp" && scheme != "amqps" {
		return URI{}, errors.New("the URI must begin with amqp:// or amqps://")
	}
	// An @ after the authority suggests a password with an unescaped delimiter, which would
	// otherwise be shown as the host or the vhost.
	if end := strings.IndexAny(rest, "/?"); strings.Contains(rest, "#") || end >= 0 && strings.Contains(rest[end:], "@") {
		return URI{}, errSyntax
	}
	parsed, err := url.Parse(s)
	if err != nil {
		return URI{}, errSyntax
	}
	u := URI{secure: scheme == "amqps", host: parsed.Hostname(), port: parsed.Port(), path: parsed.EscapedPath()}
	if u.port != "" {
		if n, err := strconv.ParseUint(u.port, 10, 16); err != nil || n == 0 {
			return URI{}, errors.New("the URI's port must be a number from 1 to 65535")
		}
		u.host = cmp.Or(u.host, "localhost")
	}
	if u.vhost, err = parseVHost(parsed, rest); err != nil {
		return URI{}, err
	}
	options, err := parseOptions(parsed)
	if err != nil {
		return URI{}, err
	}
	u.options = func() Options { return options }
	return u, options.check(u)
}

func parseVHost(parsed *url.URL, raw string) (*string, error) {
	raw, _, _ = strings.Cut(raw, "?")
	vhost := strings.TrimPrefix(parsed.Path, "/")
	switch {
	case strings.Count(raw, "/") > 1:
		return nil, errors.New("a slash in the URI's vhost must be written as %2F")
	case len(vhost) > 255:
		return nil, errors.New("the URI's vhost is longer than 255 bytes")
	case vhost == "":
		return nil, nil
	}
	return &vhost, nil
}

// ParseList parses a decoded JSON value: one URI, or a list of at least one.
func ParseList(v any) ([]URI, error) {
	items, isList := v.([]any)
	if !isList {
		items = []any{v}
	}
	if len(items) == 0 {
		return nil, errors.New("the list of URIs is empty")
	}
	all := make([]URI, len(items))
	for i, item := range items {
		text, ok := item.(string)
		if !ok {
			return nil, errors.New("the value must be a URI or a list of URIs")
		}
		var err error
		if all[i], err = Parse(text); err != nil && isList {
			return nil, fmt.Errorf("item %d: %w", i+1, err)
		} else if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// IsLocal reports whether the URI has no host, and so means this cluster.
func (u URI) IsLocal() bool { return u.host == "" }

// IsSecure reports whether the connection uses TLS.
func (u URI) IsSecure() bool { return u.secure && !u.IsLocal() }

// HasLogin reports whether the URI has a user and a password, or names configured credentials.
func (u URI) HasLogin() bool {
	o := u.Options()
	return o.Password != "" || o.Credentials != ""
}

// Options returns the login and the query. They contain passwords.
func (u URI) Options() Options {
	if u.options == nil {
		return Options{}
	}
	return u.options()
}

// WithDefaultVHost returns a copy of u that uses vhost if u names none. String is not affected.
func (u URI) WithDefaultVHost(vhost string) URI {
	u.defaultVHost = vhost
	return u
}

// VHost returns the URI's vhost, or else the default set by WithDefaultVHost, or else "/".
func (u URI) VHost() string {
	if u.vhost == nil {
		return cmp.Or(u.defaultVHost, "/")
	}
	return *u.vhost
}

// Host returns the host name or IP address.
func (u URI) Host() string { return u.host }

// Address returns the host and the port to connect to.
func (u URI) Address() string {
	if u.secure {
		return net.JoinHostPort(u.host, cmp.Or(u.port, "5671"))
	}
	return net.JoinHostPort(u.host, cmp.Or(u.port, "5672"))
}

// String returns the URI without its login and its query.
func (u URI) String() string {
	s := "amqp://"
	if u.secure {
		s = "amqps://"
	}
	switch {
	case u.port != "":
		s += u.Address()
	case strings.Contains(u.host, ":"):
		s += "[" + u.host + "]"
	default:
		s += u.host
	}
	if u.vhost != nil {
		s += u.path
	}
	return s
}

// MarshalText returns the result of String.
func (u URI) MarshalText() ([]byte, error) { return []byte(u.String()), nil }
