package mqtt

import (
	"cmp"
	"crypto/x509"
	"time"

	"warren/frontend"
	"warren/frontend/mqtt/wire"
	core "warren/mq/mqtt"
)

// Config holds the settings of the protocol. A zero field selects its default.
type Config struct {
	// VHost serves the clients for which neither the user name nor a global parameter selects one. The default
	// is "/".
	VHost string
	// GlobalParameter returns the JSON value of a global parameter, or nil if it is not set.
	GlobalParameter func(name string) []byte
	// Exchange is the topic exchange of all messages. The default is "amq.topic".
	Exchange string
	// Keys is the format of its routing keys, which topic permissions see too.
	Keys core.KeyFormat

	// Anonymous, if not nil, is the login of a client that sends no user name. It applies only to loopback
	// clients, unless RemoteAnonymous is set.
	Anonymous       *frontend.AnonymousLogin
	RemoteAnonymous bool
	// CertificateLogin takes the user from the client's certificate, if it presents one.
	CertificateLogin bool
	// CertificateClientID, if not nil, returns the only client identifier that a client with that certificate may use.
	CertificateClientID func(*x509.Certificate) (string, error)
	// KeepUnauthorized leaves a connection open after it was refused a publish or a subscription.
	KeepUnauthorized bool

	// Prefetch limits the unacknowledged deliveries to a client. The default is 128.
	Prefetch int
	// QueuedBytesMax limits the messages that wait for the client of a transient session. The default is 16 MiB.
	QueuedBytesMax int64
	// SessionExpiryMax is the longest time for which a session outlives its connection. The default is a day, and
	// a negative value means no limit.
	SessionExpiryMax time.Duration
	// KeepAliveMax replaces a longer or disabled keep-alive of a 5.0 client. The default is no limit.
	KeepAliveMax time.Duration
	// PacketBytesMaxUnauthenticated limits a CONNECT, and PacketBytesMax all later packets. The defaults are 64 KiB
	// and 16 MiB.
	PacketBytesMaxUnauthenticated, PacketBytesMax int
	// TopicAliasMax limits the topic aliases in each direction. The default is 16, and a negative value means none.
	TopicAliasMax int
	// ConnectionsMax limits the connections of the Protocol. The default is no limit.
	ConnectionsMax int
}

func (c Config) withDefaults() Config {
	c.VHost, c.Exchange = cmp.Or(c.VHost, "/"), cmp.Or(c.Exchange, "amq.topic")
	c.Prefetch, c.QueuedBytesMax = cmp.Or(c.Prefetch, 128), cmp.Or(c.QueuedBytesMax, 16<<20)
	c.SessionExpiryMax = cmp.Or(c.SessionExpiryMax, 24*time.Hour)
	c.PacketBytesMaxUnauthenticated = cmp.Or(c.PacketBytesMaxUnauthenticated, 64<<10)
	c.PacketBytesMax = min(cmp.Or(c.PacketBytesMax, 16<<20), wire.PacketBytesMax)
	c.TopicAliasMax = min(max(cmp.Or(c.TopicAliasMax, 16), 0), 1<<16-1)
	if c.GlobalParameter == nil {
		c.GlobalParameter = func(string) []byte { return nil }
	}
	return c
}
