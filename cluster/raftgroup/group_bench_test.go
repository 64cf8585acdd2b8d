//go:build unix

package raftgroup

import (
	"fmt"
	"sync"
	"testing"

	"warren/cluster/clustertest"
)

type discardMachine struct{ journal }

func (*discardMachine) Apply(batch []Entry) []any { return make([]any, len(batch)) }

// BenchmarkPropose measures the combined cost of Raft, its log and proposals for a group of three in one
// process, without sockets.
func BenchmarkPropose(b *testing.B) {
	for _, size := range []int{1 << 10, 16 << 10, 64 << 10, 256 << 10} {
		b.Run(fmt.Sprintf("%dKiB, 2 in flight", size>>10), func(b *testing.B) {
			c := newMemCluster(b, 3, 3, false)
			for _, n := range c.nodes {
				if err := c.open(n); err != nil {
					b.Fatal(err)
				}
				n.group.fsm.machine = &discardMachine{}
			}
			l := c.leader()
			var wg sync.WaitGroup
			window := make(chan struct{}, 2)
			b.SetBytes(int64(size))
			b.ReportAllocs()
			b.ResetTimer()
			before := clustertest.CPUTime()
			for range b.N {
				window <- struct{}{}
				wg.Add(1)
				l.group.Propose(make([]byte, size), func(_ any, err error) {
					if err != nil {
						b.Error(err)
					}
					<-window
					wg.Done()
				})
			}
			wg.Wait()
			b.StopTimer()
			b.ReportMetric(float64((clustertest.CPUTime()-before).Microseconds())/float64(b.N), "cpu-µs/op")
			s := l.group.stores.log.Stats()
			b.ReportMetric(float64(s.StoreNanos)/1e3/float64(max(s.Stores, 1)), "store-µs")
			b.ReportMetric(100*float64(s.CacheHits)/float64(max(s.CacheHits+s.CacheMisses, 1)), "cache-%")
			for _, n := range c.nodes {
				c.close(n)
			}
		})
	}
}
