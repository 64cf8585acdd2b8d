package cluster

import (
	"time"

	"warren/cluster/lane"
	"warren/cluster/raftgroup"
	"warren/cluster/transport"
	"warren/storage/raftlog"
)

// Stats are the cluster's counters since the start.
type Stats struct {
	Dialed, Accepted, Refused uint64 // connections that completed the handshake, or were refused
	// Relayed is the current number of this node's connections that go through a relay, and Relaying the
	// number that it relays for other nodes.
	Relayed, Relaying int
	Lane              lane.Stats
	WAL               raftlog.WALStats
	Fetch             transport.FetchStats
	Groups            []raftgroup.Stats
}

// Stats returns the current counters.
func (c *Cluster) Stats() Stats {
	s := Stats{Lane: c.lanes.Stats(), Fetch: c.fetches.Stats(), WAL: c.LogStats()}
	_, s.Relayed, s.Relaying = c.RelayStats()
	if c.advertisedAddr.Load() != nil { // the port is open
		s.Dialed, s.Accepted, s.Refused = c.port.Dialed.Load(), c.port.Accepted.Load(), c.port.Refused.Load()
	}
	for _, g := range c.groups.all() {
		s.Groups = append(s.Groups, g.Stats())
	}
	return s
}

// RelayStats returns the relay node of each relayed peer, the number of this node's relayed connections, and
// the number that it relays for other nodes.
func (c *Cluster) RelayStats() (via map[string]string, relayed, relaying int) {
	via, relayed = c.dialer.RelayStats()
	return via, relayed, int(c.relay.Active.Load())
}

// FetchStats returns the counters of snapshot transfers, which are also in Stats.
func (c *Cluster) FetchStats() transport.FetchStats { return c.fetches.Stats() }

// LogStats returns the WAL's counters, or zeros with LogStoreBolt.
func (c *Cluster) LogStats() (s raftlog.WALStats) {
	if c.wal != nil {
		s = c.wal.Stats()
	}
	return s
}

// LogWrites returns the number and the total time of the appends to the logs of the open groups, in either store.
func (c *Cluster) LogWrites() (count uint64, total time.Duration) {
	for _, g := range c.groups.all() {
		s := g.Stats()
		count += s.Appends
		total += s.AppendTime
	}
	return count, total
}

// ChecksumErrors returns the number of connections that were closed because of corrupt data.
func (c *Cluster) ChecksumErrors() uint64 {
	if c.advertisedAddr.Load() == nil { // the port is not open yet
		return 0
	}
	return c.port.ChecksumErrors.Load()
}
