package raftlog

import (
	"bytes"
	"cmp"
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/internal/simtime"
)

func openTestBolt(t testing.TB, path string, o Options) *Bolt {
	t.Helper()
	o.Log = slog.New(slog.DiscardHandler)
	o.HungAfter = cmp.Or(o.HungAfter, testHungAfter)
	if o.Fatal == nil {
		o.Fatal = func(err error) { t.Errorf("fatal: %v", err) }
	}
	b, err := OpenBolt(path, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	return b
}

func testEntry(index, term uint64, n int) *raft.Log {
	return &raft.Log{Index: index, Term: term, Type: raft.LogCommand,
		Data: bytes.Repeat([]byte{byte(index)}, n), AppendedAt: time.Unix(int64(index), 0).UTC()}
}

func storeEntries(t testing.TB, b *Bolt, first, last, term uint64, n int) {
	t.Helper()
	for i := first; i <= last; i++ {
		if err := b.StoreLog(testEntry(i, term, n)); err != nil {
			t.Fatal(err)
		}
	}
}

func wantEntry(t testing.TB, b *Bolt, index, term uint64, n int) {
	t.Helper()
	var got raft.Log
	if err := b.GetLog(index, &got); err != nil {
		t.Fatalf("GetLog(%d): %v", index, err)
	}
	if want := testEntry(index, term, n); got.Index != index || got.Term != term || !bytes.Equal(got.Data, want.Data) ||
		!got.AppendedAt.Equal(want.AppendedAt) {
		t.Fatalf("entry %d: got index %d term %d with %d bytes", index, got.Index, got.Term, len(got.Data))
	}
}

func TestBoltReadsFromCacheAndFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	b := openTestBolt(t, path, Options{CacheBytes: 10 * (1000 + entryOverhead)})
	storeEntries(t, b, 1, 50, 1, 1000)
	for i := uint64(1); i <= 50; i++ {
		wantEntry(t, b, i, 1, 1000)
	}
	if s := b.Stats(); s.CacheHits != 10 || s.CacheMisses != 40 {
		t.Errorf("hits %d, misses %d; want 10, 40: the cache is bounded in bytes", s.CacheHits, s.CacheMisses)
	}
	b.Close()
	b = openTestBolt(t, path, Options{})
	for i := uint64(1); i <= 50; i++ {
		wantEntry(t, b, i, 1, 1000)
	}
}

func TestBoltDeleteRangeEvictsCache(t *testing.T) {
	for _, c := range []struct {
		name        string
		first, last uint64
	}{
		{"prefix", 1, 20}, {"prefix within the cache", 1, 45}, {"suffix", 48, 50}, {"suffix beyond the cache", 10, 50}, {"everything", 1, 50},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := openTestBolt(t, filepath.Join(t.TempDir(), "log"), Options{CacheBytes: 10 * (10 + entryOverhead)})
			storeEntries(t, b, 1, 50, 1, 10)
			if err := b.DeleteRange(c.first, c.last); err != nil {
				t.Fatal(err)
			}
			for i := uint64(1); i <= 50; i++ {
				var l raft.Log
				err := b.GetLog(i, &l)
				if deleted := i >= c.first && i <= c.last; deleted != errors.Is(err, raft.ErrLogNotFound) {
					t.Errorf("GetLog(%d) = %v, want ErrLogNotFound exactly for deleted entries", i, err)
				}
			}
		})
	}
}

func TestBoltReplacesConflictingSuffix(t *testing.T) {
	b := openTestBolt(t, filepath.Join(t.TempDir(), "log"), Options{})
	storeEntries(t, b, 1, 10, 1, 10)
	if err := b.DeleteRange(6, 10); err != nil {
		t.Fatal(err)
	}
	storeEntries(t, b, 6, 8, 2, 20)
	wantEntry(t, b, 5, 1, 10)
	wantEntry(t, b, 6, 2, 20)
	wantEntry(t, b, 8, 2, 20)
	if last, _ := b.LastIndex(); last != 8 {
		t.Errorf("last index %d, want 8", last)
	}
}

func TestBoltRestartsLogAfterSnapshot(t *testing.T) {
	b := openTestBolt(t, filepath.Join(t.TempDir(), "log"), Options{})
	storeEntries(t, b, 1, 3, 1, 10)
	storeEntries(t, b, 100, 102, 2, 10)
	wantEntry(t, b, 101, 2, 10)
	var l raft.Log
	for _, i := range []uint64{3, 50} { // the old, possibly uncommitted end, and the gap
		if err := b.GetLog(i, &l); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("GetLog(%d) = %v, want ErrLogNotFound", i, err)
		}
	}
}

func TestBoltMissingKeyErrorText(t *testing.T) {
	b := openTestBolt(t, filepath.Join(t.TempDir(), "log"), Options{})
	if _, err := b.GetUint64([]byte("CurrentTerm")); err == nil || err.Error() != "not found" {
		t.Errorf("err = %v, want the text that Raft compares", err)
	}
	if err := b.SetUint64([]byte("CurrentTerm"), 7); err != nil {
		t.Fatal(err)
	}
	if got, err := b.GetUint64([]byte("CurrentTerm")); err != nil || got != 7 {
		t.Errorf("GetUint64 = %d, %v; want 7", got, err)
	}
}

func TestBoltWriteErrorIsFatal(t *testing.T) {
	var fatal []error
	b := openTestBolt(t, filepath.Join(t.TempDir(), "log"), Options{Fatal: func(err error) { fatal = append(fatal, err) }})
	storeEntries(t, b, 1, 3, 1, 10)
	b.BoltStore.Close() // every write fails from here on
	if err := b.StoreLog(testEntry(4, 1, 10)); err == nil {
		t.Fatal("StoreLog succeeded on a closed file")
	}
	if err := b.SetUint64([]byte("CurrentTerm"), 2); err == nil {
		t.Fatal("SetUint64 succeeded on a closed file")
	}
	if len(fatal) != 2 {
		t.Errorf("Fatal was called %d times, want 2: %v", len(fatal), fatal)
	}
	var l raft.Log
	if err := b.GetLog(4, &l); err == nil {
		t.Error("an entry that was not stored can be read")
	}
}

func TestBoltHungWriteIsFatal(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		fatal := make(chan error, 1)
		b := openTestBolt(t, filepath.Join(t.TempDir(), "log"), Options{HungAfter: 5 * time.Second, Fatal: func(err error) { fatal <- err }})
		var fatalErr error
		if err := b.write("store entries", func() error { fatalErr = <-fatal; return nil }); err != nil {
			t.Fatal(err)
		}
		if fatalErr == nil || !strings.Contains(fatalErr.Error(), "has not responded") {
			t.Errorf("Fatal was called with %v, want a hung disk error", fatalErr)
		}
		if got := b.Stats().SlowWrites; got != 1 {
			t.Errorf("slow writes %d, want 1", got)
		}
	})
}
