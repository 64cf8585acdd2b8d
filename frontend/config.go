package frontend

import (
	"cmp"
	"crypto/x509"
	"errors"
	"slices"
	"time"

	"warren/frontend/intercept"
	"warren/frontend/spool"
	"warren/internal/budget"
	"warren/internal/wallclock"
	"warren/mq"
)

// Config has the settings that apply to every protocol. A zero field selects its default.
type Config struct {
	Product, Version string // reported to clients; default "Warren" and "0.0.0"

	HandshakeTimeout time.Duration // limits the handshakes of the layers below a protocol, and then its own; default 10 s
	SlowTimeout      time.Duration // limits the time that a request to the broker, such as a declaration, makes no progress; default 15 s
	// CloseTimeout limits each step of a close: outstanding requests to the broker, the last writes, and the
	// client's response. The default is 1 s.
	CloseTimeout time.Duration

	MaxMessageBytes int64 // maximum body size; default 16 MiB
	ConsumerMax     int   // maximum consumers per channel; default unlimited
	TxMessageMax    int   // maximum publishes per transaction, enforced by the protocol; default unlimited
	// Entrance limits the acceptance of new connections, by address and by rate.
	Entrance AcceptLimits
	Socket   Socket
	// CPUScarcity, if set, is settings.Config.CPUScarcity.
	CPUScarcity func() float64
	// Spool, if not nil, stores on disk the output of clients that do not read. A listener that adds layers
	// such as TLS must have Spool.Listener below them.
	Spool *spool.Spool

	Budget *budget.Budget // limits the memory of incoming messages and open transactions; nil for no limit
	// SpareMemory, if set, returns the bytes that the process leaves for socket buffers. It must not block.
	SpareMemory func() int64
	// FreeDisk, if set, returns the free bytes on the disk of the Spool.
	FreeDisk func() uint64
	// DiskHeadroom, if set, returns how many of those bytes can be written before the disk alarm.
	DiskHeadroom func() int64

	Clock wallclock.Clock // the cluster's time; by default this machine's

	Interceptors intercept.Options // the timestamp and node name to add to each published message; default none
	Node         string            // the node name that Interceptors adds

	// Mechanisms are the configured SASL mechanisms. If they name only External, no protocol accepts a password.
	Mechanisms []string
	// Anonymous, if not nil, lets clients log in without credentials.
	Anonymous *AnonymousLogin
	// CertificateUser returns the user name in a client certificate. By default it refuses all.
	CertificateUser func(*x509.Certificate) (string, error)
	// Audit receives logins and clients' errors.
	Audit func(mq.Event)
	// RefusedMessage receives the messages that an error has kept from being published. It must not block, or retain them.
	// A message is nil if it is unknown.
	RefusedMessage func(vhost, user string, code mq.Code, message mq.Content)
	// Observe is called for logins, and when connections, channels and consumers start and end. It must not
	// block or call the Server.
	Observe func(Activity)
}

// AllowsPasswords reports whether Mechanisms lets clients log in with their own password.
func (c *Config) AllowsPasswords() bool {
	return len(c.Mechanisms) == 0 || slices.ContainsFunc(c.Mechanisms, func(m string) bool { return m != External && m != Anonymous })
}

func (c *Config) isCPUScarce() bool {
	const scarcityMin = 0.9
	return c.CPUScarcity != nil && c.CPUScarcity() >= scarcityMin
}

func (c Config) withDefaults() Config {
	c.Product = cmp.Or(c.Product, "Warren")
	c.Version = cmp.Or(c.Version, "0.0.0")
	c.HandshakeTimeout = cmp.Or(c.HandshakeTimeout, 10*time.Second)
	c.SlowTimeout = cmp.Or(c.SlowTimeout, 15*time.Second)
	c.CloseTimeout = cmp.Or(c.CloseTimeout, time.Second)
	c.MaxMessageBytes = cmp.Or(c.MaxMessageBytes, 16<<20)
	if c.Clock == nil {
		c.Clock = wallclock.Local()
	}
	if c.CertificateUser == nil {
		c.CertificateUser = func(*x509.Certificate) (string, error) {
			return "", errors.New("certificate logins are not configured")
		}
	}
	if c.Audit == nil {
		c.Audit = func(mq.Event) {}
	}
	if c.RefusedMessage == nil {
		c.RefusedMessage = func(string, string, mq.Code, mq.Content) {}
	}
	if c.Observe == nil {
		c.Observe = func(Activity) {}
	}
	return c
}
