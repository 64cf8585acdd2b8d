package raftgroup

import (
	"math"
	"strings"
	"testing"

	"warren/cluster/clustertest"
)

// uniformLog is an unbounded log whose entries all have the same size.
type uniformLog int64

func (r uniformLog) CountNewestWithin(bytes int64, limit int) uint64 {
	return uint64(min(bytes/int64(r), int64(limit)))
}
func (uniformLog) RecentEntryCount() uint64 { return math.MaxUint64 }
func (uniformLog) BytesBefore(uint64) int64 { return 0 }

func TestTrailingCount(t *testing.T) {
	const kib, mib, gib = 1 << 10, 1 << 20, 1 << 30
	for _, c := range []struct {
		name                   string
		entryBytes, stateBytes int64
		want                   uint64
	}{
		{"small entries, empty state", 100, 0, 256},
		{"small entries, small state", 1 * kib, 100 * kib, 256},
		{"ordinary entries", 256 * kib, 0, 128},
		{"large entries", 1 * mib, 0, 32},
		{"entries of one huge message each", 16 * mib, 0, 16},
		{"half of the state", 256 * kib, 100 * mib, 200},
		{"a deep queue", 256 * kib, 10 * gib, 1024},
		{"a deep queue of huge messages", 64 * mib, 10 * gib, 16},
		{"many small entries in a deep queue", 100, 10 * gib, 64 * kib},
	} {
		if got := trailingCount(uniformLog(c.entryBytes), c.stateBytes, 100*gib); got != c.want {
			t.Errorf("%s: %d entries, want %d", c.name, got, c.want)
		}
	}
}

func TestTrailingLogsTakeLittleOfASmallDisk(t *testing.T) {
	const entryBytes, diskBytes = 256 << 10, 1 << 30
	if got := trailingCount(uniformLog(entryBytes), diskBytes*3/4, diskBytes) * entryBytes; got != diskBytes/16 {
		t.Errorf("%d MiB of entries are kept", got>>20)
	}
}

func TestTrailingLogsScaleWithState(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, machines, l := startBodyCluster(t, 1)
		before := l.group.raft.Load().ReloadableConfig()
		c.mustProposeMany(l, strings.Repeat("x", 1000), 1000)
		entriesKept := func(stateBytes int64) uint64 {
			machines[l].bodyBytes.Store(stateBytes)
			c.mustPropose(l, "more")
			clustertest.Must(t, l.group.Snapshot(t.Context()))
			s := l.group.Stats()
			return s.LastIndex - s.FirstIndex + 1
		}
		// Half of a 1 MiB state is the size of about 480 entries.
		if n := entriesKept(1 << 20); n < 400 || n > 600 {
			t.Errorf("large state: %d entries kept", n)
		}
		if n := entriesKept(0); n != trailingEntries {
			t.Errorf("empty state: %d entries kept", n)
		}
		after := l.group.raft.Load().ReloadableConfig()
		if after.TrailingLogs = before.TrailingLogs; after != before {
			t.Errorf("other settings have changed: %+v, it was %+v", after, before)
		}
	})
}
