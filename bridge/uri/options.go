package uri

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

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
}

// TLS has the options of an amqps URI.
type TLS struct {
	CAFile, CertFile, KeyFile, KeyPassword string
	SkipVerify                             bool
	ServerName                             string // the name to send and to verify, instead of the host
	NoServerName                           bool   // send no server name
	Depth                                  *int   // maximum number of intermediate certificates
}

// optionSetters maps each query parameter to the function that applies it. All except credentials are RabbitMQ's.
var optionSetters = map[string]func(o *Options, value string) error{
	"credentials": func(o *Options, v string) error { o.Credentials = v; return nil },
	"cacertfile":  func(o *Options, v string) error { o.TLS.CAFile = v; return nil },
	"certfile":    func(o *Options, v string) error { o.TLS.CertFile = v; return nil },
	"keyfile":     func(o *Options, v string) error { o.TLS.KeyFile = v; return nil },
	"password":    func(o *Options, v string) error { o.TLS.KeyPassword = v; return nil },
	"auth_mechanism": func(o *Options, v string) error {
		o.Mechanisms = append(o.Mechanisms, strings.ToUpper(v))
		return checkOneOf(strings.ToLower(v), "plain", "amqplain", "external")
	},
	"verify": func(o *Options, v string) error {
		o.TLS.SkipVerify = v == "verify_none"
		return checkOneOf(v, "verify_peer", "verify_none")
	},
	"server_name_indication": func(o *Options, v string) error {
		if o.TLS.NoServerName = v == "disable"; !o.TLS.NoServerName {
			o.TLS.ServerName = v
		}
		return nil
	},
	// This is a server option, but RabbitMQ's guides put it into URIs. It is ignored, because a client always
	// requires the server's certificate.
	"fail_if_no_peer_cert": func(_ *Options, v string) error { return checkOneOf(v, "true", "false") },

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

func parseOptions(u *url.URL) (Options, error) {
	o := Options{User: u.User.Username()}
	o.Password, _ = u.User.Password()
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return o, errSyntax
	}
	for _, key := range slices.Sorted(maps.Keys(query)) {
		set := optionSetters[key]
		if set == nil {
			return o, fmt.Errorf("the URI has the unknown query parameter %q; known are %s", key, strings.Join(slices.Sorted(maps.Keys(optionSetters)), ", "))
		}
		for _, value := range query[key] {
			if err := set(&o, value); err != nil {
				return o, fmt.Errorf("the URI's query parameter %s %w", key, err)
			}
		}
	}
	return o, nil
}

// check refuses options that could not take effect.
func (o Options) check(u URI) error {
	switch {
	case o.TLS != TLS{} && !u.IsSecure():
		return errors.New("the URI has TLS options, which need amqps:// and a host")
	case o.TLS.NoServerName && !o.TLS.SkipVerify:
		return errors.New("server_name_indication=disable needs verify=verify_none; to verify the server, set it to the name in its certificate")
	case o.Credentials != "" && o.TLS.SkipVerify:
		return errors.New("a URI with the query parameter credentials must not have verify=verify_none")
	case o.Credentials != "" && (o.User != "" || o.Password != "" || u.IsLocal()):
		return errors.New("a URI with the query parameter credentials needs a host, and no user or password")
	case o.User != "" && o.Password == "" && u.IsLocal():
		return errors.New("a URI without a host needs both a user and a password, or neither")
	}
	return nil
}
