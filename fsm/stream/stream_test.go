package stream

import (
	"bytes"
	"fmt"
	"testing"

	"warren/mq"
	"warren/mq/chunk"
)

// testGroup wraps a State. Each call of apply is one log entry.
type testGroup struct {
	*State
	t     testing.TB
	entry LogEntry
	fx    Effects
}

func newTestGroup(t testing.TB) *testGroup {
	return &testGroup{State: New(), t: t, entry: LogEntry{Term: 1, NowMs: 1000}}
}

func (g *testGroup) apply(commands ...mq.Content) *Stream {
	g.fx.Reset()
	g.entry.Index++
	for _, c := range commands {
		if err := g.Command(g.entry, 1, c, &g.fx); err != nil {
			g.t.Fatal(err)
		}
	}
	return g.Stream(1)
}

func publishCommand(reference string, size int, ids ...uint64) mq.Content {
	var entries []mq.StreamEntry
	for _, id := range ids {
		entries = append(entries, mq.StreamEntry{ID: id, Entry: chunk.AppendEntry(nil, make([]byte, size))})
	}
	return Publish(nil, reference, entries)
}

func TestDeduplicatesOnlyNamedPublishers(t *testing.T) {
	g := newTestGroup(t)
	for _, step := range []struct {
		reference string
		ids       []uint64
		wantNext  uint64
	}{{"a", []uint64{0, 0, 2, 1}, 2}, {"a", []uint64{2, 3}, 3}, {"b", []uint64{1}, 4}, {"", []uint64{1, 1}, 6}} {
		if next := g.apply(publishCommand(step.reference, 1, step.ids...)).Stats().Next; next != step.wantNext {
			t.Fatalf("after %q %v the next offset is %d, want %d", step.reference, step.ids, next, step.wantNext)
		}
	}
	if id, _ := g.Stream(1).Sequence("a"); id != 3 {
		t.Errorf("sequence = %d, want 3", id)
	}
}

func TestChunkBoundaries(t *testing.T) {
	g := newTestGroup(t)
	g.apply(publishCommand("", 200<<10, 1, 2, 3), publishCommand("", 1, 4))
	g.Add(g.entry, 1, mq.NewContent("", "", nil, 0), &g.fx)
	g.entry.Index++
	g.Add(g.entry, 1, mq.NewContent("", "", nil, 0), &g.fx)
	var entries []uint16
	for _, w := range g.fx.Writes {
		entries = append(entries, w.Header.Entries)
	}
	if fmt.Sprint(entries) != "[2 2 1 1]" {
		t.Errorf("entries per chunk = %v, want [2 2 1 1]", entries)
	}
}

func TestChunkSizeGrowsWithStream(t *testing.T) {
	g := newTestGroup(t)
	g.apply(publishCommand("", 1, make([]uint64, 600)...))
	var entries []uint16
	for _, w := range g.fx.Writes {
		entries = append(entries, w.Header.Entries)
	}
	if fmt.Sprint(entries) != "[64 64 128 256 88]" {
		t.Errorf("entries per chunk = %v, want [64 64 128 256 88]", entries)
	}
}

func TestTimesNeverDecrease(t *testing.T) {
	g := newTestGroup(t)
	g.apply(publishCommand("", 1, 1))
	g.entry.NowMs = 5
	if last := g.apply(publishCommand("", 1, 1)).Stats().LastMs; last != 1000 {
		t.Errorf("LastMs = %d, want 1000", last)
	}
}

func TestTrimKeepsLastSegment(t *testing.T) {
	g := newTestGroup(t)
	g.apply(Configure(Config{SegmentBytes: 1, FilterBytes: 16}))
	for range 3 {
		g.apply(publishCommand("", 1, 1, 2))
	}
	for _, step := range []struct{ trim, first uint64 }{{1, 0}, {3, 2}, {0, 2}, {99, 4}} {
		if first := g.apply(Trim(step.trim)).Stats().First; first != step.first {
			t.Errorf("after a trim to %d the first offset is %d, want %d", step.trim, first, step.first)
		}
	}
}

func TestFileCountBoundedWithTinySegments(t *testing.T) {
	g := newTestGroup(t)
	g.apply(Configure(Config{SegmentBytes: 1}))
	for range 20_000 {
		g.apply(publishCommand("", 1, 1))
	}
	if g.fileCount > 500 || g.fileCount != g.Stream(1).Stats().Segments {
		t.Errorf("file count = %d, want at most 500 and one per segment", g.fileCount)
	}
}

func TestNameTableEvictsOldest(t *testing.T) {
	var ns nameTable
	for i := range NamesMax {
		ns.put(fmt.Sprint(i), 1)
	}
	ns.put("0", 2)
	ns.put("new", 1)
	_, updatedKept := ns.get("0")
	if _, oldestKept := ns.get("1"); oldestKept || !updatedKept {
		t.Errorf("oldest name kept = %v, updated name kept = %v; want false, true", oldestKept, updatedKept)
	}
}

func TestRaiseOffset(t *testing.T) {
	g := newTestGroup(t)
	g.apply(publishCommand("", 1, 1, 2, 3))
	for i, step := range []struct {
		command    mq.Content
		wantStored uint64
	}{{RaiseOffset("a", 2), 2}, {RaiseOffset("a", 1), 2}, {StoreOffset("a", 9), 9}, {RaiseOffset("a", 3), 3}, {StoreOffset("a", 0), 0}} {
		if stored, _ := g.apply(step.command).Offset("a"); stored != step.wantStored {
			t.Errorf("step %d: stored %d, want %d", i, stored, step.wantStored)
		}
	}
}

func sampleGroup(t testing.TB) *testGroup {
	g := newTestGroup(t)
	g.apply(Configure(Config{SegmentBytes: 300, FilterBytes: 20}), StoreOffset("b", 1), StoreOffset("a", 7))
	for id := range uint64(5) {
		g.apply(publishCommand("p", 100, id))
	}
	return g
}

func TestRestoredStateMatchesOriginal(t *testing.T) {
	g := sampleGroup(t)
	state, err := Restore(g.AppendTo(nil))
	if err != nil {
		t.Fatal(err)
	}
	restored := &testGroup{State: state, t: t, entry: g.entry}
	for _, x := range []*testGroup{g, restored} {
		x.apply(publishCommand("p", 100, 4, 5), Trim(2))
		x.apply(publishCommand("p", 100, 6))
	}
	if !bytes.Equal(g.AppendTo(nil), restored.AppendTo(nil)) || g.Digest() != restored.Digest() || g.fileCount != restored.fileCount {
		t.Error("the states differ")
	}
}

func TestDigestCoversEveryCommand(t *testing.T) {
	for i, c := range []mq.Content{publishCommand("", 1, 1), StoreOffset("a", 8), Configure(DefaultConfig), Trim(3)} {
		g := sampleGroup(t)
		before := g.Digest()
		g.apply(c)
		if g.Digest() == before {
			t.Errorf("command %d did not change the digest", i)
		}
	}
}

func FuzzCommand(f *testing.F) {
	for _, c := range []mq.Content{publishCommand("p", 3, 9, 10), StoreOffset("a", 8), Configure(DefaultConfig), Trim(3)} {
		f.Add(c.Body())
		f.Add(c.Body()[:len(c.Body())-1])
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		g := sampleGroup(t)
		before := g.AppendTo(nil)
		g.entry.Index++
		err := g.Command(g.entry, 1, append(mq.NewContent("", "", nil, 0), body...), &g.fx)
		if err != nil && !bytes.Equal(before, g.AppendTo(nil)) {
			t.Fatal("a rejected command changed the state")
		}
		if _, err := Restore(g.AppendTo(nil)); err != nil {
			t.Fatal(err)
		}
	})
}

func FuzzRestore(f *testing.F) {
	f.Add(sampleGroup(f).AppendTo(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := Restore(b); err == nil {
			if again, err := Restore(s.AppendTo(nil)); err != nil || again.Digest() != s.Digest() {
				t.Fatalf("the state does not survive a second restore: %v", err)
			}
		}
	})
}
