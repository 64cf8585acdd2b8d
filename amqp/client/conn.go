package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"warren/amqp/wire"
	"warren/mq"
)

// ErrClosed is the error of a connection or a channel that its user has closed.
var ErrClosed = errors.New("the connection or channel is closed")

// Conn is a connection to a broker.
type Conn struct {
	*transport
	serverProperties mq.Table
	hasLinkExtension bool
	keepsEncoding    bool // both peers announced wire.EncodingCapability
	frameMax         uint32
	channelMax       uint16
	in               *wire.Reader
	lastRunNumber    atomic.Uint64 // the wire.LinkDeduplicate.Run that Channel.Deduplicate last sent
	blockedReason    atomic.Pointer[string]

	mu          sync.Mutex // guards channels and lastChannel
	channels    map[uint16]*Channel
	lastChannel uint16
}

// Open performs the handshake on nc, which it then owns. ctx limits only the handshake.
func Open(ctx context.Context, nc net.Conn, config Config) (*Conn, error) {
	c := &Conn{transport: newTransport(nc, config.Memory), channels: map[uint16]*Channel{}}
	c.in = wire.NewReader(timedReader{c.transport}, 0)
	if err := c.runHandshake(ctx, func() error { return c.handshake(config) }); err != nil {
		return nil, err
	}
	c.keepsEncoding = config.KeepsEncoding && hasCapability(c.serverProperties, wire.EncodingCapability)
	c.hasLinkExtension = !config.Ordinary && hasCapability(c.serverProperties, wire.LinkCapability)
	c.lastRunNumber.Store(initialRunNumber(config.Serial))
	go func() { c.lifetime.end(c.readLoop()) }()
	go func() { c.lifetime.end(c.out.run(c.lifetime.ctx, nc, c.heartbeat/2, wire.AppendHeartbeat, c.frameMax)) }()
	return c, nil
}

// Server returns the server's properties.
func (c *Conn) Server() mq.Table { return c.serverProperties }

// ClusterName returns the cluster name from the server's properties.
func (c *Conn) ClusterName() string {
	name, _ := c.serverProperties.String("cluster_name")
	return name
}

// Blocked returns the reason why the server blocks publishes, or "" if it does not.
func (c *Conn) Blocked() string {
	if reason := c.blockedReason.Load(); reason != nil {
		return *reason
	}
	return ""
}

// Done is closed when the connection has ended.
func (c *Conn) Done() <-chan struct{} { return c.lifetime.ctx.Done() }

// Err returns why the connection has ended, or nil. An *mq.Error comes from the server.
func (c *Conn) Err() error { return context.Cause(c.lifetime.ctx) }

// Close sends the frames that are still buffered, and closes the connection. It waits at most closeTimeout
// for the server. It releases the Lease of every delivery, so it must also be called after a failure.
func (c *Conn) Close() {
	c.closeWith(wire.AppendMethod(nil, 0, &wire.ConnectionClose{ReplyCode: replySuccess, ReplyText: "closed"}))
}

// Channel opens a channel.
func (c *Conn) Channel(ctx context.Context) (*Channel, error) {
	ch, err := c.addChannel()
	if err != nil {
		return nil, err
	}
	if _, err := call[*wire.ChannelOpenOk](ctx, ch, &wire.ChannelOpen{}); err != nil {
		return nil, err
	}
	return ch, nil
}

// addChannel assigns numbers round-robin, so that a late frame of a closed channel does not reach a new one.
func (c *Conn) addChannel() (*Channel, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for range c.channelMax {
		c.lastChannel = c.lastChannel%c.channelMax + 1
		if c.channels[c.lastChannel] == nil {
			ch := newChannel(c, c.lastChannel)
			c.channels[ch.number] = ch
			return ch, nil
		}
	}
	return nil, fmt.Errorf("the link needs more than %d channels: raise channel_max", c.channelMax)
}

func (c *Conn) findChannel(number uint16) *Channel {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.channels[number]
}

func (c *Conn) removeChannel(number uint16) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.channels, number)
}
