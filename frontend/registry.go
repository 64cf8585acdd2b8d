package frontend

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"warren/mq"
)

// Details are the results of a protocol's handshake.
type Details struct {
	Protocol         string   // with its version, such as "AMQP 0-9-1"
	ClientProperties mq.Table // as the client sent them; read-only
	FrameMax         uint32   // bytes
	ChannelMax       uint16
	Heartbeat        time.Duration
	Session          string // the protocol's own name for the connection, if it has one
	ContainerID      string // the client's name for itself in AMQP 1.0
	Implicit         bool   // the client was logged in without asking for it
	CleanStart       bool   // an MQTT client asked for a new session
	HasWill          bool   // an MQTT client has set a will
	Resends          bool   // an MQTT client has a persistent session, and sends its unacknowledged messages again
}

// ConnectionInfo is a snapshot of an open connection.
type ConnectionInfo struct {
	Details
	ID        uint64 // unique in the Server, in the order of arrival
	SessionID uint64 // see BrokerSession.ID
	Name      string // the client's address and the node's: "127.0.0.1:46202 -> 127.0.0.1:5672"

	PeerHost, Host string
	PeerPort, Port int

	User, VHost string
	ClientID    string               // see Conn.Identify
	Mechanism   string               // the SASL mechanism of the login
	TLS         *tls.ConnectionState // nil without TLS; read-only
	OpenedAt    time.Time

	// OutsideAdministrator is set if an external authentication backend gave the user the tag administrator.
	// It is never set for internal users, whose tags are in the metadata.
	OutsideAdministrator bool

	State                    string // running or blocked
	Channels                 int
	BytesReceived, BytesSent uint64 // protocol bytes, without the overhead of TLS or a Transport
	BytesPending             int    // message bytes not yet written; set only by Connections
}

// ChannelState is the part of a ChannelInfo that the protocol supplies.
type ChannelState struct {
	Transactional, Confirm       bool
	Unacked, Unconfirmed         int
	Prefetch, GlobalLimit        int // per-consumer and channel-wide prefetch counts; 0 for no limit
	Uncommitted, AcksUncommitted int // in the open transaction
}

// ClientName returns the name that the client gave its connection, or "".
func (c *ConnectionInfo) ClientName() string {
	name, _ := c.ClientProperties.String("connection_name")
	return name
}

// ChannelInfo is a snapshot of an open channel.
type ChannelInfo struct {
	ChannelState
	Connection ConnectionInfo
	Number     uint16
	Consumers  int
	Messages   mq.MessageStats
}

// ConsumerInfo links a consumer of the broker to its client.
type ConsumerInfo struct {
	ID         mq.ConsumerID
	Connection string // the connection's name
	Client     string // see ConnectionInfo.ClientName
	User       string
	Channel    uint16
	Tag        string // the client's name for the consumer
}

func (s *Server) register(c *Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.conns) == 0 {
		s.connectionCheck = s.wheel.Add(time.Now().Add(departureCheckInterval), s.checkConnections)
	}
	s.conns[c.info.Name] = append(s.conns[c.info.Name], c)
}

// connections returns the registered connections, in no order.
func (s *Server) connections() []*Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.connectionsLocked()
}

func (s *Server) connectionsLocked() []*Conn {
	all := make([]*Conn, 0, len(s.conns))
	for _, conns := range s.conns {
		all = append(all, conns...)
	}
	return all
}

// listedConnections returns the connections that lists show, in no order. A closing connection is omitted at once,
// with its channels and consumers, although it stays registered until its client responds or CloseTimeout passes.
func (s *Server) listedConnections() []*Conn {
	return slices.DeleteFunc(s.connections(), (*Conn).Closing)
}

// connectionsNamed returns the connections with a name. There can be several behind a proxy.
func (s *Server) connectionsNamed(name string) []*Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.conns[name])
}

// Connections returns the connections that are past their handshake and not closing, oldest first.
func (s *Server) Connections() (all []ConnectionInfo) {
	for _, c := range s.listedConnections() {
		info := c.snapshot()
		_, info.BytesPending = c.client.Buffers()
		all = append(all, info)
	}
	slices.SortFunc(all, func(a, b ConnectionInfo) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// CloseConnection closes the connection with a name, and reports whether there is one.
// It does not wait for the client.
func (s *Server) CloseConnection(name, reason string) (found bool) {
	for _, c := range s.connectionsNamed(name) {
		found = true
		c.Log.Info("closing connection at an operator's request", "reason", reason)
		c.forceClose(&mq.Error{Code: mq.ConnectionForced, Text: reason})
	}
	return found
}

// Channels returns all that EachChannel yields.
func (s *Server) Channels() []ChannelInfo { return slices.Collect(s.EachChannel) }

// EachChannel yields the open channels, ordered by connection and number. It makes no list of them, which could take more
// memory than the channels do.
func (s *Server) EachChannel(yield func(ChannelInfo) bool) {
	conns := s.listedConnections()
	slices.SortFunc(conns, func(a, b *Conn) int { return cmp.Compare(a.info.ID, b.info.ID) })
	var state ChannelState
	for _, c := range conns {
		connection := c.snapshot()
		open, _ := c.listChannels()
		for _, ch := range open {
			state = ChannelState{}
			ch.fillState(&state)
			if !yield(ChannelInfo{ChannelState: state, Connection: connection, Number: ch.number, Consumers: ch.consumerCount(), Messages: ch.stats()}) {
				return
			}
		}
	}
}

// Consumers returns the clients' consumers, ordered by ID.
func (s *Server) Consumers() (all []ConsumerInfo) {
	all = slices.Grow(all, max(int(s.Stats().Consumers), 0))
	for _, c := range s.listedConnections() {
		c.mu.Lock()
		for _, ch := range c.channels {
			for id, entry := range ch.consumers {
				all = append(all, ConsumerInfo{ID: id, Connection: c.info.Name, Client: c.info.ClientName(), User: c.User(), Channel: ch.number, Tag: entry.tag})
			}
		}
		c.mu.Unlock()
	}
	slices.SortFunc(all, func(a, b ConsumerInfo) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// recordDetails completes the constant part of the connection's info.
func (c *Conn) recordDetails(d Details) {
	if t, ok := findLayer[Transport](c.nc); ok {
		d.Protocol = t.TransportName() + " " + d.Protocol
	}
	c.info.Details, c.info.Mechanism, c.info.OpenedAt = d, c.credentials.Mechanism, time.Now()
}

func (c *Conn) recordAddresses() {
	info, peer, local := &c.info, c.nc.RemoteAddr(), c.nc.LocalAddr()
	info.Name = peer.String() + " -> " + local.String()
	_, isInternal := c.nc.(Internal)
	_, isUnix := peer.(*net.UnixAddr)
	if isInternal || isUnix { // it has no port, but statistics and operators identify a connection by its name
		info.Name = fmt.Sprintf("%s.%012x -> %s", peer, rand.Uint64N(1<<48), local)
	}
	info.PeerHost, info.PeerPort = hostPort(peer)
	info.Host, info.Port = hostPort(local)
}

// hostPort splits an address. A pipe has no port.
func hostPort(a net.Addr) (host string, port int) {
	if t, ok := a.(*net.TCPAddr); ok {
		return t.IP.String(), t.Port
	}
	return a.String(), 0
}

// Endpoint returns the address that the client connected to. Behind a proxy, the PROXY header names it.
func (c *Conn) Endpoint() (host string, port int) { return c.info.Host, c.info.Port }

func (c *Conn) snapshot() ConnectionInfo {
	info := c.info
	info.State = "running"
	if c.blocked.Load() {
		info.State = "blocked"
	}
	info.OutsideAdministrator = c.isExternalAdmin.Load()
	info.Channels = c.ChannelCount()
	info.BytesReceived, info.BytesSent = c.in.bytesReceived.Load(), c.bytesSent.Load()
	return info
}

// listChannels returns the open channels by number, and the summed counts of the closed ones.
func (c *Conn) listChannels() (open []*Channel, closed mq.MessageStats) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.SortedFunc(maps.Values(c.channels), func(a, b *Channel) int { return cmp.Compare(a.number, b.number) }), c.closedChannelStats
}
