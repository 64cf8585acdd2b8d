// Package uri parses the AMQP URIs of links. A URI prints itself without its credentials.
package uri

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"unicode"
)

// URI is the address of a broker and a vhost, with a login and connection options.
type URI struct {
	secure       bool
	amqp10       bool // see ForAMQP10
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
//
// It does not use url.Parse, which refuses URIs that RabbitMQ's specification allows, such as a percent-encoded
// host. Parameters are stored as text, so Parse must accept every URI that an earlier version accepted.
func Parse(s string) (URI, error) {
	scheme, rest, found := strings.Cut(s, "://")
	if scheme = strings.ToLower(scheme); !found || scheme != "amqp" && scheme != "amqps" {
		return URI{}, errors.New("the URI must begin with amqp:// or amqps://")
	}
	if strings.ContainsFunc(rest, func(r rune) bool { return r == '#' || r < ' ' }) {
		return URI{}, errSyntax
	}
	rest, query, _ := strings.Cut(rest, "?")
	authority, vhost, _ := strings.Cut(rest, "/")
	u, o := URI{secure: scheme == "amqps"}, Options{}
	at := strings.LastIndex(authority, "@")
	err := cmp.Or(u.parseAddress(authority[at+1:]), u.parseVHost(vhost), o.parseQuery(query))
	if at >= 0 {
		err = cmp.Or(o.parseLogin(authority[:at]), err)
	}
	// An @ is valid in a vhost or a query, but may also end a login with an unescaped delimiter. Parts of that
	// login must be shown neither in an error, nor as the host or the vhost.
	beforeAt := vhost[:strings.LastIndex(vhost, "@")+1]
	resemblesLogin := strings.Contains(beforeAt, ":") || beforeAt != "" && at < 0 && u.port != ""
	if resemblesLogin || err != nil && strings.Contains(vhost+query, "@") {
		return URI{}, errSyntax
	}
	if err != nil {
		return URI{}, err
	}
	u.options = func() Options { return o }
	return u, o.check(u)
}

func (u *URI) parseAddress(text string) (err error) {
	if i := strings.LastIndex(text, ":"); i > strings.LastIndex(text, "]") {
		text, u.port = text[:i], text[i+1:]
	}
	if u.host, err = url.PathUnescape(text); err != nil {
		return errSyntax
	}
	if strings.HasPrefix(text, "[") && strings.HasSuffix(text, "]") {
		u.host = u.host[1 : len(u.host)-1]
		if _, err := netip.ParseAddr(u.host); err != nil {
			return errSyntax
		}
	} else if strings.ContainsAny(u.host, `:/?#[]@\`) {
		return errSyntax
	}
	if strings.ContainsFunc(u.host, func(r rune) bool { return r == ' ' || unicode.IsControl(r) }) {
		return errSyntax
	}
	if u.port != "" {
		if n, err := strconv.ParseUint(u.port, 10, 16); err != nil || n == 0 {
			return errors.New("the URI's port must be a number from 1 to 65535")
		}
		u.host = cmp.Or(u.host, "localhost")
	}
	return nil
}

// parseVHost treats an empty vhost as absent, because no broker has a vhost without a name.
func (u *URI) parseVHost(text string) error {
	vhost, err := url.PathUnescape(text)
	switch {
	case err != nil:
		return errSyntax
	case strings.Contains(text, "/"):
		return errors.New("a slash in the URI's vhost must be written as %2F")
	case len(vhost) > 255:
		return errors.New("the URI's vhost is longer than 255 bytes")
	case vhost != "":
		u.vhost, u.path = &vhost, (&url.URL{Path: "/" + vhost, RawPath: "/" + text}).EscapedPath()
	}
	return nil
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

// CheckEffective refuses a URI with a query parameter that cannot take effect. It is for new values: Parse
// accepts such a URI, so that a stored link keeps running.
func (u URI) CheckEffective() error {
	o := u.Options()
	if o.TLS.Verify && !u.IsSecure() {
		return errNeedsTLS
	}
	return o.ineffective
}

// IsLocal reports whether the URI has no host, and so means this cluster.
func (u URI) IsLocal() bool { return u.host == "" }

// IsSecure reports whether the connection uses TLS.
func (u URI) IsSecure() bool { return u.secure && !u.IsLocal() }

// HasLogin reports whether the URI has a user and a password, or names configured credentials.
func (u URI) HasLogin() bool {
	o := u.Options()
	return o.Password != "" || o.User != "" && o.hasPassword || o.Credentials != ""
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
