package amqp

import (
	"cmp"
	"context"
	"sync"
	"time"

	"warren/frontend"
	"warren/internal/buffer"
)

// Config holds the settings that are specific to AMQP 0-9-1. A zero field selects its default.
type Config struct {
	// ClusterName returns the name for the server properties; nil for none.
	ClusterName func() string
	// Lineage is a string that identifies the cluster and its history. A non-empty value enables the protocol
	// extension for links. It must differ between any two clusters, and must change whenever the cluster may
	// reuse queue ids or message sequence numbers.
	Lineage string
	// CheckAvailable, if set, returns why the node can serve no client at present. It must not block for long.
	CheckAvailable func(context.Context) error

	FrameMax      uint32        // maximum frame size in bytes; default 131072, minimum 8192
	FirstFrameMax uint32        // maximum frame size before negotiation; default and minimum 8192
	ChannelMax    uint16        // maximum channels per connection; default 2047
	Heartbeat     time.Duration // proposed to clients, in whole seconds; default 60 s, negative for none
	// LingerTimeout is how long a client that has closed its connection may take to read the remaining
	// frames, and then to close its socket. The default is 30 s.
	LingerTimeout time.Duration
	// RefusalDelay delays closing the socket after a failed login that cannot be reported to the client. The
	// default is 3 s.
	RefusalDelay time.Duration
	// Mechanisms are the SASL mechanisms: PLAIN, AMQPLAIN, ANONYMOUS and EXTERNAL. The default is the first
	// three. See frontend.Conn.OfferMechanisms for when the last two are offered.
	Mechanisms []string
}

// Protocol is AMQP 0-9-1 as a frontend.Protocol. It holds the pools that its connections share.
type Protocol struct {
	config      func() Config
	itemPool    sync.Pool   // *[]item for write queues
	contentPool buffer.Pool // buffers for published content, reused once the broker has copied it
}

// New returns the protocol. It calls config for each new connection.
func New(config func() Config) *Protocol {
	return &Protocol{config: config}
}

// Name implements frontend.Protocol.
func (*Protocol) Name() string { return "amqp" }

// Serve implements frontend.Protocol.
func (p *Protocol) Serve(c *frontend.Conn) { newConn(p, c).serve() }

// frameMin is the smallest frame_max that can be negotiated, and the limit before negotiation (RabbitMQ 4:
// FRAME_MIN_SIZE).
const frameMin = 8192

func (c Config) withDefaults() Config {
	if c.ClusterName == nil {
		c.ClusterName = func() string { return "" }
	}
	c.FrameMax = cmp.Or(c.FrameMax, 131072)
	c.FrameMax = max(c.FrameMax, frameMin)
	c.FirstFrameMax = max(c.FirstFrameMax, frameMin)
	c.ChannelMax = cmp.Or(c.ChannelMax, 2047)
	c.Heartbeat = cmp.Or(c.Heartbeat, 60*time.Second)
	c.Heartbeat = max(c.Heartbeat, 0)
	c.LingerTimeout = cmp.Or(c.LingerTimeout, 30*time.Second)
	c.RefusalDelay = cmp.Or(c.RefusalDelay, 3*time.Second)
	return c
}

// DefaultMechanisms returns the SASL mechanisms that are offered if Config.Mechanisms is empty.
func DefaultMechanisms() []string { return frontend.DefaultMechanisms() }
