//go:build unix

package raftlog

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/storage/vfs"
)

func cpuTime() time.Duration {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func openLogs(b *testing.B, kind string, n int) (logs []raft.LogStore) {
	if kind == "boltdb" {
		for i := range n {
			logs = append(logs, openTestBolt(b, filepath.Join(b.TempDir(), fmt.Sprint(i)), Options{}))
		}
		return logs
	}
	w, err := OpenWAL(vfs.OS{}, filepath.Join(b.TempDir(), "wal"), Options{
		Log: slog.New(slog.DiscardHandler), Fatal: func(err error) { b.Error(err) },
	})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		if err := w.Close(); err != nil {
			b.Error(err)
		}
	})
	for i := range n {
		logs = append(logs, mustGroup(b, w, uint64(i+1)))
	}
	return logs
}

// BenchmarkStoreLogs stores single entries in several groups concurrently.
func BenchmarkStoreLogs(b *testing.B) {
	for _, kind := range []string{"boltdb", "wal"} {
		for _, groups := range []int{1, 6} {
			for _, size := range []int{1 << 10, 16 << 10, 256 << 10} {
				b.Run(fmt.Sprintf("%s/groups=%d/%dKiB", kind, groups, size>>10), func(b *testing.B) {
					logs := openLogs(b, kind, groups)
					data := make([]byte, size)
					entriesPerGroup := (b.N + groups - 1) / groups
					latencies := make([][]time.Duration, groups)
					b.SetBytes(int64(size))
					b.ReportAllocs()
					b.ResetTimer()
					before := cpuTime()
					var wg sync.WaitGroup
					for i, s := range logs {
						wg.Go(func() { latencies[i] = storeMany(b, s, entriesPerGroup, data) })
					}
					wg.Wait()
					b.ReportMetric(float64((cpuTime()-before).Microseconds())/float64(b.N), "cpu-µs/op")
					all := slices.Concat(latencies...)
					slices.Sort(all)
					b.ReportMetric(float64(all[len(all)/2].Nanoseconds())/1e3, "p50-µs")
					b.ReportMetric(float64(all[len(all)*99/100].Nanoseconds())/1e3, "p99-µs")
				})
			}
		}
	}
}

func storeMany(b *testing.B, s raft.LogStore, n int, data []byte) (latencies []time.Duration) {
	for i := range n {
		index, start := uint64(i+1), time.Now()
		if err := s.StoreLog(&raft.Log{Index: index, Term: 1, Data: data}); err != nil {
			b.Error(err)
			return latencies
		}
		latencies = append(latencies, time.Since(start))
		if index%2000 == 0 {
			first, _ := s.FirstIndex()
			if err := s.DeleteRange(first, index-256); err != nil {
				b.Error(err)
			}
		}
	}
	return latencies
}

func BenchmarkGetLog(b *testing.B) {
	for _, size := range []int{16 << 10, 64 << 10, 256 << 10} {
		for _, cache := range []int64{4 << 20, -1} {
			b.Run(fmt.Sprintf("%dKiB/cache=%v", size>>10, cache > 0), func(b *testing.B) {
				s := openTestBolt(b, filepath.Join(b.TempDir(), "log"), Options{CacheBytes: cache})
				storeEntries(b, s, 1, 4, 1, size)
				b.ReportAllocs()
				b.ResetTimer()
				for range b.N {
					var l raft.Log
					if err := s.GetLog(4, &l); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
