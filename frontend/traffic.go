package frontend

import (
	"maps"
	"slices"

	"warren/mq"
)

// Traffic holds the totals of a connection or a channel since it was opened. For a connection, Messages
// counts only its closed channels, because open channels are reported separately.
type Traffic struct {
	VHost                    string
	Connection               string // the connection's name; "" for the sum of the vhost's closed connections
	Channel                  uint16 // 0 for the connection itself
	First                    bool   // this is the first sample of the connection or channel
	BytesReceived, BytesSent uint64
	Messages                 mq.MessageStats
}

// EachTraffic visits the totals of each vhost's closed connections, and then every open connection followed
// by its channels. If sample is set, Traffic.First reports whether this is the first such visit.
func (s *Server) EachTraffic(sample bool, visit func(*Traffic)) {
	s.mu.Lock()
	closedTraffic := maps.Clone(s.closedTraffic)
	conns := s.connectionsLocked()
	s.mu.Unlock()
	for vhost, t := range closedTraffic {
		t.VHost = vhost
		visit(&t)
	}
	for _, c := range conns {
		c.eachTraffic(sample, visit)
	}
}

// TrafficOf visits the connections with a name, each followed by its channels.
func (s *Server) TrafficOf(name string, visit func(*Traffic)) {
	for _, c := range s.connectionsNamed(name) {
		c.eachTraffic(false, visit)
	}
}

func (c *Conn) eachTraffic(sample bool, visit func(*Traffic)) {
	openChannels, closedStats := c.listChannels()
	visit(&Traffic{
		VHost: c.VHost(), Connection: c.info.Name, First: sample && !c.sampled.Swap(true),
		BytesReceived: c.in.bytesReceived.Load(), BytesSent: c.bytesSent.Load(), Messages: closedStats,
	})
	for _, ch := range openChannels {
		visit(&Traffic{VHost: c.VHost(), Connection: c.info.Name, Channel: ch.number, First: sample && !ch.sampled.Swap(true), Messages: ch.stats()})
	}
}

// Add adds the counts of o to t.
func (t *Traffic) Add(o *Traffic) {
	t.BytesReceived, t.BytesSent = t.BytesReceived+o.BytesReceived, t.BytesSent+o.BytesSent
	t.Messages.Add(&o.Messages)
}

// unregister removes a connection that has ended, and adds its traffic to that of its vhost.
func (s *Server) unregister(c *Conn) {
	var total Traffic
	c.eachTraffic(false, total.Add)
	s.mu.Lock()
	defer s.mu.Unlock()
	name := c.info.Name
	if s.conns[name] = slices.DeleteFunc(s.conns[name], func(other *Conn) bool { return other == c }); len(s.conns[name]) == 0 {
		delete(s.conns, name)
	}
	if len(s.conns) == 0 {
		s.wheel.Remove(s.connectionCheck)
	}
	sum := s.closedTraffic[c.VHost()]
	sum.Add(&total)
	s.closedTraffic[c.VHost()] = sum
}

// ForgetVHosts drops the totals of deleted vhosts.
func (s *Server) ForgetVHosts(deleted func(vhost string) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.closedTraffic, func(vhost string, _ Traffic) bool { return deleted(vhost) })
}
