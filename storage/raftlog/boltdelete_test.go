package raftlog

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
)

// A large deletion is split into many transactions, so that other writes can proceed. The log must have no
// gap after any of these transactions.
func TestBoltDeleteRangeInStepsWithoutGap(t *testing.T) {
	const last = 8 * deleteStep
	for _, c := range []struct {
		name                string
		from, to, low, high uint64 // the deleted range and the remaining range
	}{{"prefix", 1, last - 10, last - 9, last}, {"suffix", 11, last, 1, 10}, {"all", 1, last, 0, 0}} {
		t.Run(c.name, func(t *testing.T) {
			b := openTestBolt(t, filepath.Join(t.TempDir(), "log"), Options{CacheBytes: -1})
			logs := make([]*raft.Log, last)
			for i := range logs {
				logs[i] = testEntry(uint64(i)+1, 1, 0)
			}
			for chunk := range slices.Chunk(logs, deleteStep) {
				if err := b.StoreLogs(chunk); err != nil {
					t.Fatal(err)
				}
			}
			firstTx := lastTransactionID(t, b)
			var wg sync.WaitGroup
			wg.Go(func() {
				if err := b.DeleteRange(c.from, c.to); err != nil {
					t.Error(err)
				}
			})
			for low, high := uint64(1), uint64(last); low != c.low || high != c.high; {
				var err error
				if low, high, err = b.bounds(); err != nil {
					t.Fatal(err)
				}
				if deletesSuffix := c.high < last; high > 0 && (deletesSuffix && low != 1 || !deletesSuffix && high != last) {
					t.Fatalf("bounds = %d..%d: deleted from the wrong end", low, high)
				}
			}
			wg.Wait()
			if steps := lastTransactionID(t, b) - firstTx; steps < last/deleteStep {
				t.Errorf("deleted in %d transactions, want at least %d", steps, last/deleteStep)
			}
		})
	}
}

// lastTransactionID reads the ID of the last commit from bbolt's two meta pages, which commits write in turn.
func lastTransactionID(t *testing.T, b *Bolt) uint64 {
	t.Helper()
	const idOffset = 64 // in a meta page
	file, err := os.ReadFile(b.path)
	if err != nil {
		t.Fatal(err)
	}
	return max(binary.NativeEndian.Uint64(file[idOffset:]), binary.NativeEndian.Uint64(file[os.Getpagesize()+idOffset:]))
}
