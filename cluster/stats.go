package cluster

import (
	"warren/cluster/lane"
	"warren/cluster/raftgroup"
	"warren/cluster/transport"
	"warren/storage/raftlog"
)

// Stats are the figures of the cluster side since the start.
type Stats struct {
	Dialed, Accepted, Refused uint64 // connections that got past, or not past, the hello
	// Detoured are the connections to other nodes that go by way of a third one now,
	// and Carried those of other nodes that go by way of this one.
	Detoured, Carried int
	Lane              lane.Stats
	WAL               raftlog.WALStats
	Fetch             transport.FetchStats
	Groups            []raftgroup.Stats
}

// Stats copies the figures.
func (c *Cluster) Stats() Stats {
	s := Stats{Lane: c.lanes.Stats(), Fetch: c.fetches.Stats(), WAL: c.LogStats()}
	_, s.Detoured, s.Carried = c.Detours()
	if c.advertised.Load() != nil { // the port is open
		s.Dialed, s.Accepted, s.Refused = c.port.Dialed.Load(), c.port.Accepted.Load(), c.port.Refused.Load()
	}
	for _, g := range c.groups.all() {
		s.Groups = append(s.Groups, g.Stats())
	}
	return s
}

// Detours are the peers that connections of this node go to by way of a third
// one, with that; and how many connections do, and how many this node carries for
// others.
func (c *Cluster) Detours() (via map[string]string, relayed, relaying int) {
	via, relayed = c.dialer.Detours()
	return via, relayed, int(c.relay.Carried.Load())
}

// FetchStats are the figures of the files of snapshots, which are in Stats, too.
func (c *Cluster) FetchStats() transport.FetchStats { return c.fetches.Stats() }

// LogStats are the figures of the log of queue groups; none with LogStoreBolt.
func (c *Cluster) LogStats() (s raftlog.WALStats) {
	if c.wal != nil {
		s = c.wal.Stats()
	}
	return s
}

// WrongSums is how many connections have ended because of damage to what they
// carried.
func (c *Cluster) WrongSums() uint64 {
	if c.advertised.Load() == nil { // the port is not open yet
		return 0
	}
	return c.port.WrongSums.Load()
}
