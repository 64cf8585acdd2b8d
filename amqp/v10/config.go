package v10

import (
	"cmp"
	"sync"
	"time"

	"warren/frontend"
	"warren/internal/buffer"
	"warren/mq"
)

// Config holds the settings that are specific to AMQP 1.0. A zero field selects its default.
type Config struct {
	// ClusterName returns the name for the properties of open; nil for none.
	ClusterName func() string
	// DefaultVHost serves a client whose hostname is not "vhost:NAME". The default is "/".
	DefaultVHost string

	FrameMax      uint32 // maximum frame size in bytes; default 131072, minimum 8192
	FirstFrameMax uint32 // maximum frame size before the login; default and minimum 8192
	// Heartbeat is twice the idle time-out that is announced to clients. The default is 60 s; negative for none.
	Heartbeat time.Duration

	SessionMax        uint16 // maximum sessions per connection; default 64
	LinkMax           uint32 // maximum links per session; default 256
	MaxIncomingWindow uint32 // the transfer frames that a session may send ahead; default 4096
	MaxLinkCredit     uint32 // the messages that a publisher may send ahead; default 2048

	// PermitAddressV1 accepts the address format that RabbitMQ 4 has deprecated.
	PermitAddressV1 bool
	// Refusal, if set, is why the cluster serves no clients.
	Refusal *mq.Error
}

// frameMin is the lowest limit on frames that can be configured, as for AMQP 0-9-1.
const frameMin = 8192

func (c Config) withDefaults() Config {
	if c.ClusterName == nil {
		c.ClusterName = func() string { return "" }
	}
	c.DefaultVHost = cmp.Or(c.DefaultVHost, "/")
	c.FrameMax, c.FirstFrameMax = max(cmp.Or(c.FrameMax, 131072), frameMin), max(c.FirstFrameMax, frameMin)
	c.Heartbeat = max(cmp.Or(c.Heartbeat, time.Minute), 0)
	c.SessionMax, c.LinkMax = cmp.Or(c.SessionMax, 64), cmp.Or(c.LinkMax, 256)
	c.MaxIncomingWindow, c.MaxLinkCredit = cmp.Or(c.MaxIncomingWindow, 4096), cmp.Or(c.MaxLinkCredit, 2048)
	return c
}

// Protocol is AMQP 1.0 as a frontend.Protocol. It holds the pools that its connections share.
type Protocol struct {
	config   func() Config
	itemPool sync.Pool   // *[]item for write queues
	buffers  buffer.Pool // for incoming messages
}

// New returns the protocol. It calls config for each new connection.
func New(config func() Config) *Protocol { return &Protocol{config: config} }

// Name implements frontend.Protocol.
func (*Protocol) Name() string { return "amqp10" }

// Serve implements frontend.Protocol.
func (p *Protocol) Serve(c *frontend.Conn) { newConnection(p, c).serve() }

// Recognizes implements frontend.Alternative. It accepts the headers of all layers of AMQP 1.0: the protocol
// itself (0), TLS (2) and SASL (3). Older versions of AMQP have the protocol id 1, or the major version 0.
func (*Protocol) Recognizes(header [frontend.HeaderBytes]byte) bool {
	return string(header[:4]) == "AMQP" && header[4] != 1 && header[5] == 1
}
