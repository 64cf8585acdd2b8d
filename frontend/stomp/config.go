package stomp

import "cmp"

// Config holds the settings of the protocol. The zero value selects RabbitMQ's defaults.
type Config struct {
	// DefaultVHost serves a CONNECT without a host header. The default is "/".
	DefaultVHost string
	// DefaultUser and DefaultPass replace a missing login or passcode header. Both default to "guest".
	// DefaultPass is never tried for another user.
	DefaultUser, DefaultPass string
	// TopicExchange is the exchange behind /topic destinations. The default is "amq.topic".
	TopicExchange string
	// NackDiscards makes a NACK without a requeue header discard its messages instead of requeueing them.
	NackDiscards bool
	// ImplicitConnect logs a client in with the defaults if its first frame is not CONNECT.
	ImplicitConnect bool
	// CertificateLogin takes the user from the client's certificate if CONNECT has no login header.
	CertificateLogin bool
	// HideServerInfo omits the server header from CONNECTED.
	HideServerInfo bool
	// FrameBytesMax is the size of the largest frame that a client may send. The default is 4 MiB.
	FrameBytesMax int
	// TopicSlashes accepts slashes in the routing key of a /topic destination.
	TopicSlashes bool
	// ConnectionMax limits the open connections of the node. The default is no limit.
	ConnectionMax int
}

func (c Config) withDefaults() Config {
	c.DefaultVHost = cmp.Or(c.DefaultVHost, "/")
	c.DefaultUser, c.DefaultPass = cmp.Or(c.DefaultUser, "guest"), cmp.Or(c.DefaultPass, "guest")
	c.TopicExchange = cmp.Or(c.TopicExchange, standardTopicExchange)
	c.FrameBytesMax = cmp.Or(c.FrameBytesMax, 4<<20)
	return c
}
