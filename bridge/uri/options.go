package uri

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// frameBytesMin is the smallest frame_max that AMQP allows.
const frameBytesMin = 4096

// Options are the login and the query of a URI. A zero value selects the default.
type Options struct {
	User, Password string
	Credentials    string        // the name of a login in the node's configuration
	Mechanisms     []string      // in the order of preference
	Heartbeat      time.Duration // negative for none
	ConnectTimeout time.Duration
	ChannelMax     uint16
	FrameMax       uint32
	TLS            TLS
	AMQP10         AMQP10

	hasPassword bool     // it may be present and empty
	ineffective error    // see URI.CheckEffective
	keys        []string // of the query, in order
}

// Login returns the user and the password for a remote broker. An absent or empty user is guest, and so is an
// absent password. An empty password stays empty, except that of guest without the mechanism EXTERNAL.
func (o Options) Login() (user, password string) {
	user = cmp.Or(o.User, "guest")
	if !o.hasPassword || user == "guest" && !slices.Contains(o.Mechanisms, "EXTERNAL") {
		return user, cmp.Or(o.Password, "guest")
	}
	return user, o.Password
}

// TLS has the options of an amqps URI.
type TLS struct {
	CAFile, CertFile, KeyFile, KeyPassword string
	Verify, SkipVerify                     bool   // at most one is set
	ServerName                             string // the name to send and to verify, instead of the host
	NoServerName                           bool   // neither send nor verify a name
	Depth                                  *int   // maximum number of intermediate certificates
	VersionMin, VersionMax                 uint16 // 0 for the default
}

// Versions returns the allowed TLS versions, or defaults if the URI names none.
func (t TLS) Versions(defaults []uint16) []uint16 {
	if t.VersionMin == 0 {
		return defaults
	}
	return []uint16{t.VersionMin, t.VersionMax}
}

// optionSetters maps each query parameter to the function that applies it. All except credentials are RabbitMQ's.
var optionSetters = map[string]func(o *Options, value string) error{
	"credentials": func(o *Options, v string) error { o.Credentials = v; return nil },
	"cacertfile":  func(o *Options, v string) error { o.TLS.CAFile = v; return nil },
	"certfile":    func(o *Options, v string) error { o.TLS.CertFile = v; return nil },
	"keyfile":     func(o *Options, v string) error { o.TLS.KeyFile = v; return nil },
	"password":    func(o *Options, v string) error { o.TLS.KeyPassword = v; return nil },
	"auth_mechanism": func(o *Options, v string) error {
		v = strings.TrimPrefix(v, "amqp_auth_mechanisms:") // the Erlang module of these mechanisms
		o.Mechanisms = append(o.Mechanisms, strings.ToUpper(v))
		return checkOneOf(strings.ToLower(v), "plain", "amqplain", "external", "anonymous")
	},
	"verify": func(o *Options, v string) error {
		o.TLS.Verify, o.TLS.SkipVerify = v == "verify_peer", v == "verify_none"
		return checkOneOf(v, "verify_peer", "verify_none")
	},
	"server_name_indication": func(o *Options, v string) error {
		if o.TLS.NoServerName = v == "disable"; !o.TLS.NoServerName {
			o.TLS.ServerName = v
		}
		return nil
	},
	// This is a server option, but RabbitMQ's guides put it into URIs. A client always requires the server's
	// certificate, as RabbitMQ's does.
	"fail_if_no_peer_cert": func(_ *Options, v string) error { return checkOneOf(v, "true", "false") },
	// Names are always matched as in HTTPS, which allows wildcard certificates.
	"customize_hostname_check": func(_ *Options, v string) error { return checkOneOf(v, "https") },

	"depth":              numberSetter(8, func(o *Options, n uint64) { o.TLS.Depth = new(int(n)) }),
	"channel_max":        numberSetter(16, func(o *Options, n uint64) { o.ChannelMax = uint16(n) }),
	"frame_max":          numberSetter(32, func(o *Options, n uint64) { o.FrameMax = uint32(n) }),
	"connection_timeout": numberSetter(32, func(o *Options, n uint64) { o.ConnectTimeout = time.Duration(n) * time.Millisecond }),
	"heartbeat": numberSetter(16, func(o *Options, n uint64) {
		if o.Heartbeat = time.Duration(n) * time.Second; n == 0 {
			o.Heartbeat = -1
		}
	}),
}

func numberSetter(bits int, set func(*Options, uint64)) func(*Options, string) error {
	return func(o *Options, v string) error {
		n, err := strconv.ParseUint(v, 10, bits)
		if err != nil {
			return fmt.Errorf("must be a whole number from 0 to %d", uint64(1)<<bits-1)
		}
		set(o, n)
		return nil
	}
}

func checkOneOf(v string, allowed ...string) error {
	if !slices.Contains(allowed, v) {
		return fmt.Errorf("must be one of %s", strings.Join(allowed, ", "))
	}
	return nil
}

func (o *Options) parseLogin(text string) error {
	user, password, hasPassword := strings.Cut(text, ":")
	o.hasPassword = hasPassword
	var userErr, passwordErr error
	o.User, userErr = url.PathUnescape(user)
	o.Password, passwordErr = url.PathUnescape(password)
	if userErr != nil || passwordErr != nil {
		return errSyntax
	}
	return nil
}

// parseQuery applies the query parameters. Unlike in an HTML form, + and ; are ordinary characters.
func (o *Options) parseQuery(query string) error {
	seen := map[string]string{}
	for pair := range strings.FieldsFuncSeq(query, func(r rune) bool { return r == '&' }) {
		key, value, _ := strings.Cut(pair, "=")
		key, keyErr := url.PathUnescape(key)
		value, valueErr := url.PathUnescape(value)
		if keyErr != nil || valueErr != nil {
			return errSyntax
		}
		o.keys = append(o.keys, key)
		set := setterOf(key)
		if set == nil && isForOtherClients(key) {
			continue
		}
		if set == nil {
			return unknownKeyError(key)
		}
		if err := set(o, value); err != nil {
			return fmt.Errorf("the URI's query parameter %s %w", key, err)
		}
		if earlier, repeated := seen[key]; repeated && earlier != value && key != "auth_mechanism" {
			o.ineffective = fmt.Errorf("the URI's query parameter %s has two different values: remove one", key)
		} else if value == "" && key != "password" {
			o.ineffective = fmt.Errorf("the URI's query parameter %s is empty: give it a value, or remove it", key)
		}
		seen[key] = value
	}
	if o.FrameMax > 0 && o.FrameMax < frameBytesMin {
		o.ineffective = cmp.Or(o.ineffective, fmt.Errorf("the URI's query parameter frame_max must be 0 or at least %d", frameBytesMin))
	}
	return nil
}

// setterOf returns nil for a query parameter that links do not use.
func setterOf(key string) func(*Options, string) error {
	if set, ok := optionSetters[key]; ok {
		return set
	}
	return amqp10Setters[key]
}

func unknownKeyError(key string) error {
	known := slices.AppendSeq(slices.Collect(maps.Keys(optionSetters)), maps.Keys(amqp10Setters))
	slices.Sort(known)
	return fmt.Errorf("the URI has the unknown query parameter %q, which may restrict the connection: correct it or remove it; known are %s", key, strings.Join(known, ", "))
}

var errNeedsTLS = errors.New("the URI has TLS options, which need amqps:// and a host")

// check refuses options that contradict each other or the rest of the URI.
func (o Options) check(u URI) error {
	switch {
	case o.TLS != TLS{Verify: o.TLS.Verify} && !u.IsSecure():
		return errNeedsTLS
	case o.Credentials != "" && (o.TLS.SkipVerify || o.TLS.NoServerName):
		return errors.New("a URI with the query parameter credentials must not have verify=verify_none or server_name_indication=disable")
	case o.Credentials != "" && (o.User != "" || o.Password != "" || u.IsLocal()):
		return errors.New("a URI with the query parameter credentials needs a host, and no user or password")
	}
	return nil
}
