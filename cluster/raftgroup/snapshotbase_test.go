package raftgroup

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
	"warren/cluster/transport"
)

// scriptedLeader sends the requests of a leader to one replica.
type scriptedLeader struct {
	*memTransport
	to   *memNode
	term uint64
}

func (c *memCluster) scriptedLeader(to *memNode, term uint64) scriptedLeader {
	return scriptedLeader{c.net.join("scripted", new(transport.Health)), to, term}
}

// send sends entries of the given terms after prev, and reports whether the replica accepts them.
func (l scriptedLeader) send(prev, prevTerm uint64, terms ...uint64) bool {
	a := raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(l.id), Addr: []byte(l.id)},
		Term:      l.term, PrevLogEntry: prev, PrevLogTerm: prevTerm, LeaderCommitIndex: prev + uint64(len(terms)),
	}
	for i, term := range terms {
		a.Entries = append(a.Entries, &raft.Log{Index: prev + 1 + uint64(i), Term: term, Data: []byte("sent")})
	}
	var r raft.AppendEntriesResponse
	return l.AppendEntries("", raft.ServerAddress(l.to.id), &a, &r) == nil && r.Success
}

// seedSnapshot stores an empty snapshot, with the members a and b, in a closed replica.
func seedSnapshot(t *testing.T, n *memNode, index, term uint64) {
	withStores(t, n, func(s *groupStores) { storeSnapshot(t, s, index, term) })
}

// storeSnapshot is like seedSnapshot, but for stores that are already open.
func storeSnapshot(t *testing.T, s *groupStores, index, term uint64) {
	members := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}, {ID: "b", Address: "b"}}}
	sink, err := s.snapshots.Create(raft.SnapshotVersionMax, index, term, members, 1, nil)
	clustertest.Must(t, err)
	clustertest.Must(t, sink.Close())
	clustertest.Must(t, s.stable.SetUint64(keyCurrentTerm, term))
}

// A leader repeats a request whose response was lost. If the follower rejected the repeat, the leader would
// send the snapshot again.
func TestAppendStartingWithinSnapshotAccepted(t *testing.T) {
	t.Parallel()
	for _, wal := range []bool{true, false} {
		clustertest.RunWithFakeClock(t, func(t *testing.T) {
			c := newMemCluster(t, 2, 2, false)
			c.wal = wal
			b := c.nodes[1]
			seedSnapshot(t, b, 20, 3)
			if !wal {
				clustertest.Must(t, os.Rename(filepath.Join(Folder(b.dir).Dir(testGroup), stableFile), filepath.Join(Folder(b.dir).Dir(testGroup), LogFile)))
			}
			clustertest.Must(t, c.open(b))
			defer c.stop()
			l := c.scriptedLeader(b, 4)
			defer l.Close()
			for _, q := range []struct {
				name           string
				prev, prevTerm uint64
				terms          []uint64
			}{
				{"the first entries after the snapshot", 20, 3, []uint64{3, 4}},
				{"a repeated request", 20, 3, []uint64{3, 4}},
				{"no entries", 20, 3, nil},
				{"entries within the snapshot", 10, 2, []uint64{2, 3}},
				{"the first entries of the log", 0, 0, []uint64{1, 2}},
				{"entries across the end of the snapshot", 18, 3, []uint64{3, 3, 3, 4, 4}},
			} {
				if !l.send(q.prev, q.prevTerm, q.terms...) {
					t.Fatalf("wal %v: refused: %s", wal, q.name)
				}
			}
			c.eventually("the entries to be applied", func() bool { return b.group.AppliedIndex() == 23 })
			if got, _ := b.machine.Read(); !slices.Equal(got, []string{"sent", "sent", "sent"}) {
				t.Errorf("applied %q", got)
			}
			if l.send(20, 2, 4) {
				t.Error("accepted a request that names another term at the snapshot's index")
			}
		})
	}
}
