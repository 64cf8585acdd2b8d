package uri

import (
	"cmp"
	"crypto/tls"
	"errors"
	"slices"
	"strings"
	"time"
)

// vhostPrefix begins a hostname that selects a vhost of RabbitMQ or Warren.
const vhostPrefix = "vhost:"

// AMQP10 has the options that only AMQP 1.0 uses.
type AMQP10 struct {
	Hostname, ContainerID string
	IdleTimeout           time.Duration // negative for none
	FrameMax              uint32
	SkipSASL              bool
}

// amqp10Setters has the query parameters of RabbitMQ's AMQP 1.0 client. sasl and versions restrict a connection, so
// they apply to AMQP 0-9-1 too.
var amqp10Setters = map[string]func(o *Options, value string) error{
	"sasl":           setSASL,
	"versions":       setTLSVersions,
	"hostname":       func(o *Options, v string) error { o.AMQP10.Hostname = v; return nil },
	"container_id":   func(o *Options, v string) error { o.AMQP10.ContainerID = v; return nil },
	"max_frame_size": numberSetter(32, func(o *Options, n uint64) { o.AMQP10.FrameMax = uint32(n) }),
	"idle_time_out":  numberSetter(32, func(o *Options, n uint64) { o.AMQP10.IdleTimeout = cmp.Or(time.Duration(n)*time.Millisecond, -1) }),
}

// amqp10OnlyKeys are the keys of amqp10Setters that AMQP 0-9-1 ignores.
var amqp10OnlyKeys = []string{"hostname", "container_id", "max_frame_size", "idle_time_out"}

func setSASL(o *Options, value string) error {
	switch mechanism := strings.ToUpper(value); mechanism {
	case "NONE":
		o.AMQP10.SkipSASL = true
	case "ANON", "ANONYMOUS":
		o.Mechanisms = append(o.Mechanisms, "ANONYMOUS")
	case "PLAIN", "EXTERNAL":
		o.Mechanisms = append(o.Mechanisms, mechanism)
	default:
		return errors.New("must be one of plain, external, anon, none")
	}
	return nil
}

// setTLSVersions skips the versions before 1.2, which are never used.
func setTLSVersions(o *Options, list string) error {
	var versions []uint16
	for name := range strings.SplitSeq(list, ",") {
		switch name {
		case "tlsv1.2":
			versions = append(versions, tls.VersionTLS12)
		case "tlsv1.3":
			versions = append(versions, tls.VersionTLS13)
		case "sslv3", "tlsv1", "tlsv1.0", "tlsv1.1":
		default:
			return errors.New("must be a list such as tlsv1.2,tlsv1.3")
		}
	}
	if versions == nil {
		return errors.New("must include tlsv1.2 or tlsv1.3")
	}
	o.TLS.VersionMin, o.TLS.VersionMax = slices.Min(versions), slices.Max(versions)
	return nil
}

// ForAMQP10 returns a copy of u for an AMQP 1.0 connection, whose query parameter hostname can name the vhost.
func (u URI) ForAMQP10() (URI, error) {
	u.amqp10 = true
	hostname := u.Options().AMQP10.Hostname
	if hostname != "" && u.vhost != nil && hostname != vhostPrefix+*u.vhost {
		return u, errors.New("AMQP 1.0 sends the URI's vhost as its hostname: remove either the vhost or the query parameter hostname")
	}
	if vhost, ok := strings.CutPrefix(hostname, vhostPrefix); ok {
		named := Local(vhost)
		u.vhost, u.path = named.vhost, named.path
	}
	return u, nil
}

// IsAMQP10 reports whether u is a result of ForAMQP10.
func (u URI) IsAMQP10() bool { return u.amqp10 }

// Hostname returns the hostname with which an AMQP 1.0 connection is opened.
func (u URI) Hostname() string {
	if u.vhost != nil || u.IsLocal() {
		return vhostPrefix + u.VHost()
	}
	return cmp.Or(u.Options().AMQP10.Hostname, u.host)
}
