package keyorder

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"warren/internal/costtest"
	"warren/mq"
)

type message struct {
	seq mq.Seq
	key Key
}

// list is the reference implementation of Window.
type list []message

func (l list) waits(m message) bool {
	return slices.ContainsFunc(l, func(x message) bool { return x.key == m.key && x.seq < m.seq })
}

func (l list) check(t *rapid.T, w *Window) {
	var waiting int
	var bytes int64
	var oldest, largest Blocker
	for _, m := range l {
		if w.Waits(m.seq) != l.waits(m) {
			t.Fatalf("Waits(%d) = %v in %v", m.seq, w.Waits(m.seq), l)
		}
		if l.waits(m) {
			waiting, bytes = waiting+1, bytes+int64(m.seq)
			continue
		}
		b := Blocker{m.seq, len(slices.DeleteFunc(slices.Clone(l), func(x message) bool { return x.key != m.key })) - 1}
		if oldest.Head == 0 && b.Waiting > 0 {
			oldest = b
		}
		if b.Waiting > largest.Waiting {
			largest = b
		}
	}
	if n, size := w.Waiting(); n != waiting || size != bytes || w.Len() != len(l) {
		t.Fatalf("%d of %d messages wait, with %d bytes; want %d of %d, with %d", n, w.Len(), size, waiting, len(l), bytes)
	}
	if a, b := w.Blockers(); a != oldest || b != largest {
		t.Fatalf("Blockers = %v, %v, want %v, %v", a, b, oldest, largest)
	}
}

func TestWindowMatchesList(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var w Window
		var l list
		var last mq.Seq
		keys := rapid.SampledFrom([]int{1, 3, 100}).Draw(t, "keys")
		t.Repeat(map[string]func(*rapid.T){
			"add": func(t *rapid.T) {
				for _, key := range rapid.SliceOfN(rapid.IntRange(1, keys), 1, 40).Draw(t, "added") {
					last += mq.Seq(1 + key%2)
					m := message{last, Key(key)}
					if l = append(l, m); w.Add(m.seq, m.key, int(m.seq)) == l.waits(m) {
						t.Fatalf("Add(%v) is wrong about the head in %v", m, l)
					}
				}
			},
			"remove": func(t *rapid.T) {
				first := mq.Seq(rapid.Uint64Range(0, uint64(last)).Draw(t, "first"))
				end := first + rapid.SampledFrom([]mq.Seq{0, 0, 3, 50, 1000}).Draw(t, "length")
				before := slices.Clone(l)
				l = slices.DeleteFunc(l, func(m message) bool { return m.seq >= first && m.seq <= end })
				var got, want []mq.Seq
				for _, m := range l {
					if before.waits(m) && !l.waits(m) {
						want = append(want, m.seq)
					}
				}
				w.Remove(first, end, func(seq mq.Seq) { got = append(got, seq) })
				if slices.Sort(got); !slices.Equal(got, want) {
					t.Fatalf("new heads = %v, want %v", got, want)
				}
			},
			"": func(t *rapid.T) { l.check(t, &w) },
		})
	})
}

func TestMemoryFollowsLength(t *testing.T) {
	const length = 50_000
	var w Window
	before := costtest.LiveHeapBytes()
	for seq := range mq.Seq(10 * length) {
		w.Add(seq+1, Key(seq), 0)
		if seq >= length {
			w.Remove(seq+1-length, seq+1-length, nil)
		}
	}
	if used := costtest.LiveHeapBytes() - before; used > length*EntryBytes {
		t.Errorf("%d distinct keys use %d bytes each, want at most %d", length, used/length, EntryBytes)
	}
	w.Remove(0, 10*length-1, nil)
	if used := costtest.LiveHeapBytes() - before; used > length*EntryBytes/8 || w.Len() != 1 { // the entries alone took 2 MB
		t.Errorf("%d messages use %d bytes, want one message and little memory", w.Len(), used)
	}
}
