package frontend

import "warren/mq"

// ActivityKind is a step in the life of a connection, channel or consumer.
type ActivityKind int

// The kinds of activities. If a connection fails during its handshake, only its login is reported.
const (
	LoginAccepted ActivityKind = iota
	LoginRefused
	ConnectionOpened
	ConnectionClosed
	ChannelOpened
	ChannelClosed
	ConsumerStarted
	ConsumerEnded
)

// Activity describes one step for Config.Observe.
type Activity struct {
	Kind ActivityKind
	// Connection is read-only, and valid only during the call. For a login, its Details hold only the
	// protocol's name, without a version.
	Connection *ConnectionInfo
	Channel    uint16
	Tag        string         // the consumer tag
	Consumer   mq.ConsumeSpec // for ConsumerEnded, only Queue is set
	Reason     string         // why a login was refused
}

func (c *Conn) observeLogin(kind ActivityKind, mechanism, reason string) {
	info := c.info
	info.Protocol, info.Mechanism = c.protocol, mechanism
	c.Config.Observe(Activity{Kind: kind, Connection: &info, Reason: reason})
}

// observeLocked reports an activity if the connection has started. The caller holds Conn.mu, which keeps the
// connection's activities in order.
func (c *Conn) observeLocked(a Activity) {
	if a.Connection = &c.info; c.client != nil {
		c.Config.Observe(a)
	}
}

// observeConsumerLocked reports a consumer's activity. It skips consumers of direct replies, which have no
// queue.
func (ch *Channel) observeConsumerLocked(kind ActivityKind, tag string, spec mq.ConsumeSpec) {
	if spec.Queue != "" {
		ch.conn.observeLocked(Activity{Kind: kind, Channel: ch.number, Tag: tag, Consumer: spec})
	}
}
