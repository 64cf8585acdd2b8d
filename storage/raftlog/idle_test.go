package raftlog

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warren/internal/simtime"
	"warren/storage/vfs"
)

func countSpareFiles(t *testing.T, fs *vfs.Mem) (n int) {
	t.Helper()
	names, err := fs.List("/wal")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if strings.HasSuffix(name, spareSuffix) {
			n++
		}
	}
	return n
}

func TestSpareFilesKeptUntilIdle(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		w := openWAL(t, fs, walOptions(t))
		g := mustGroup(t, w, 1)
		next := uint64(1)
		burst := func() { // fills several files, which are kept for reuse after the deletion
			appendEntries(t, g, next, next+99, 1, 200)
			if err := g.DeleteRange(next, next+99); err != nil {
				t.Fatal(err)
			}
			next += 100
			synctest.Wait()
		}
		for range 5 {
			burst()
			time.Sleep(idleInterval * 2 / 3)
			if n := countSpareFiles(t, fs); n < sparesMax-1 { // one spare may have become the prepared file
				t.Fatalf("%d spare files between two bursts, want at least sparesMax-1", n)
			}
		}
		time.Sleep(3 * idleInterval)
		if n := countSpareFiles(t, fs); n != idleSpares {
			t.Errorf("%d spare files when idle, want idleSpares", n)
		}
		burst()
		want := logContents(t, g)
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		w = openWAL(t, fs, walOptions(t))
		if got := logContents(t, mustGroup(t, w, 1)); !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// Files are released in order, so an idle group's old entries also keep all later files from being released,
// until compaction rewrites those entries.
func TestIdleCompactionReleasesFiles(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		w := openWAL(t, fs, walOptions(t))
		idle, busy := mustGroup(t, w, 1), mustGroup(t, w, 2)
		appendEntries(t, idle, 1, 20, 1, 200)
		appendEntries(t, busy, 1, 300, 1, 200)
		if err := busy.DeleteRange(1, 290); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		before := w.Stats().Files
		if before < 15 {
			t.Fatalf("setup created %d files, want at least 15", before)
		}
		time.Sleep(3 * idleInterval)
		// 30 entries take two or three files; allow as much garbage again, plus idleFiles.
		if s := w.Stats(); s.Files > 7 {
			t.Errorf("%d of %d files are left, want at most 7", s.Files, before)
		}
		want := [][]string{logContents(t, idle), logContents(t, busy)}
		if len(want[0]) != 20 || len(want[1]) != 10 {
			t.Errorf("the logs have %d and %d entries, want 20 and 10", len(want[0]), len(want[1]))
		}
		recovered := openWAL(t, fs.Crash(vfs.LoseAll), walOptions(t))
		for i, g := range []*GroupLog{mustGroup(t, recovered, 1), mustGroup(t, recovered, 2)} {
			if got := logContents(t, g); !slices.Equal(got, want[i]) {
				t.Errorf("after a crash: %v, want %v", got, want[i])
			}
		}
		for _, w := range []*WAL{w, recovered} {
			if err := w.Close(); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestIdleCompactionTerminates(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		w := openWAL(t, vfs.NewMem(), walOptions(t))
		g := mustGroup(t, w, 1)
		for i := uint64(1); i <= 12; i++ { // one entry per file, which stays mostly empty
			appendEntries(t, g, i, i, 1, 2100)
		}
		time.Sleep(20 * idleInterval)
		rewritten := w.Stats().Carried
		if rewritten > 24 {
			t.Errorf("%d rewrites of 12 entries, want at most 24", rewritten)
		}
		time.Sleep(20 * idleInterval)
		if rewrittenLater := w.Stats().Carried; rewrittenLater != rewritten {
			t.Errorf("rewrites grew from %d to %d while idle", rewritten, rewrittenLater)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
	})
}
