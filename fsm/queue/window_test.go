package queue

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"warren/mq"
)

// dedupLog applies deduplicated enqueues to queue 1, one per batch.
type dedupLog struct {
	t   *testing.T
	s   *State
	seq uint64

	lastEntry []byte
	refused   []Span // the refusals of lastEntry
}

// enqueue enqueues a message and reports whether the queue accepted it.
func (l *dedupLog) enqueue(key string, nowMs int64, windows ...Window) bool {
	l.t.Helper()
	windows = slices.Clone(windows)
	for i := range windows {
		copy(windows[i].Key[:], key)
	}
	l.seq++
	ops := AppendEnqueueOnce(nil, nowMs, windows, []mq.QueueID{1}, 0, 0, 0, []byte("body"))
	if err := CheckOps(AppendEnqueueOnce(nil, nowMs, windows, []mq.QueueID{1}, 0, 0, 0, mq.NewContent("x", "k", []byte{0, 0}, 0)), nil); err != nil {
		l.t.Fatal(err)
	}
	var fx Effects
	l.lastEntry = AppendBatch(AppendEntry(nil, 1, 0), Origin{1, 1, l.seq}, ops)
	if err := l.s.Apply(1, l.lastEntry, &fx); err != nil {
		l.t.Fatal(err)
	}
	if fx.Results[0].Code != Applied {
		l.t.Fatalf("results = %v, want Applied", fx.Results)
	}
	l.refused = fx.Results[0].Refused
	return len(fx.Enqueued) == 1
}

// resend applies the last batch again and returns its refusals.
func (l *dedupLog) resend() []Span {
	l.t.Helper()
	var fx Effects
	if err := l.s.Apply(1, l.lastEntry, &fx); err != nil || fx.Results[0].Code != Duplicate {
		l.t.Fatal(err, fx.Results)
	}
	return fx.Results[0].Refused
}

func (l *dedupLog) settle(first, last mq.Seq) {
	l.t.Helper()
	var fx Effects
	if err := l.s.Apply(1, appendDrop(AppendEntry(nil, 1, 0), 1, first, last), &fx); err != nil {
		l.t.Fatal(err)
	}
}

// restart restores the state from a snapshot, and checks that its snapshot is identical.
func (l *dedupLog) restart() {
	l.t.Helper()
	raw := l.s.AppendTo(nil)
	l.s = New()
	if err := l.s.Restore(raw); err != nil {
		l.t.Fatal(err)
	}
	if !bytes.Equal(raw, l.s.AppendTo(nil)) {
		l.t.Fatal("restored state differs")
	}
}

func TestWindowDeduplicatesUntilEviction(t *testing.T) {
	l := &dedupLog{t: t, s: New()}
	window := Window{ID: 7, Keys: 2}
	for _, c := range []struct {
		key  string
		want bool
	}{
		{"a", true}, {"a", false}, {"b", true}, {"a", false}, {"c", true}, // evicts a
		{"a", true}, {"c", false}, {"b", true},
	} {
		l.restart()
		if got := l.enqueue(c.key, 0, window); got != c.want {
			t.Fatalf("key %s: enqueued = %v, want %v", c.key, got, !got)
		}
	}
}

func TestWindowKeyExpiry(t *testing.T) {
	l := &dedupLog{t: t, s: New()}
	expiringAt := func(ms int64) Window { return Window{ID: 7, Keys: 100, ExpiresMs: ms} }
	for _, c := range []struct {
		nowMs, expiresMs int64
		want             bool
	}{
		{10, 20, true}, {19, 30, false}, {20, 40, true}, {39, 50, false}, {41, 0, true}, {1 << 40, 0, false},
	} {
		l.restart()
		if got := l.enqueue("a", c.nowMs, expiringAt(c.expiresMs)); got != c.want {
			t.Fatalf("time %d: enqueued = %v, want %v", c.nowMs, got, !got)
		}
	}
}

func TestOwnWindowTracksLiveMessages(t *testing.T) {
	l := &dedupLog{t: t, s: New()}
	ownWindow := Window{ID: OwnWindow}
	for i := range 3000 {
		if !l.enqueue(fmt.Sprint(i), 0, ownWindow) {
			t.Fatalf("key %d was not enqueued", i)
		}
	}
	l.settle(10, 2900)
	l.restart()
	for key, want := range map[string]bool{"0": false, "8": false, "9": true, "1500": true, "2899": true, "2900": false, "2999": false} {
		if got := l.enqueue(key, 0, ownWindow); got != want {
			t.Errorf("key %s: enqueued = %v, want %v", key, got, !got)
		}
	}
	l.settle(1, 1<<40)
	if w := l.s.Queue(1).window(OwnWindow); len(w.entries) != 0 || len(w.byKey) != 0 {
		t.Errorf("empty queue has %d keys in %d slots", len(w.byKey), len(w.entries))
	}
}

func TestWindowLimits(t *testing.T) {
	l := &dedupLog{t: t, s: New()}
	l.enqueue("own", 0, Window{ID: OwnWindow})
	for id := range uint64(3 * windowsMax) {
		for i := range 200 {
			l.enqueue(fmt.Sprint(i), 0, Window{ID: id + 1, Keys: 3})
		}
	}
	q := l.s.Queue(1)
	windows := q.windows()
	if len(windows) != windowsMax || windows[0].id != OwnWindow {
		t.Fatalf("%d windows, the first is %d", len(windows), windows[0].id)
	}
	for _, w := range windows[1:] {
		if len(w.byKey) != 3 || len(w.entries) > 3+64 {
			t.Fatalf("%d keys in %d slots", len(w.byKey), len(w.entries))
		}
	}
}

// A deposed leader's copy of a message may arrive after the new leader's copy was accepted and its key
// evicted. The window must refuse it by its term.
func TestWindowRefusesEarlierTerms(t *testing.T) {
	l := &dedupLog{t: t, s: New()}
	withTerm := func(term uint64) Window { return Window{ID: 7, Keys: 2, Term: term} }
	for i, c := range []struct {
		key     string
		term    uint64
		want    bool
		refused bool
	}{
		{"a", 3, true, false}, {"b", 5, true, false}, {"c", 5, true, false},
		{"a", 3, false, true},  // evicted, so possibly a duplicate
		{"z", 4, false, true},  // a new key, but from an outdated term
		{"c", 3, false, false}, // a known duplicate
		{"z", 5, true, false},
		{"y", 0, true, false}, // from a build without terms
		{"x", 4, false, true},
	} {
		l.restart()
		if got := l.enqueue(c.key, 0, withTerm(c.term)); got != c.want || (len(l.refused) > 0) != c.refused {
			t.Fatalf("step %d, key %s, term %d: enqueued = %v, refused = %v", i, c.key, c.term, got, l.refused)
		}
	}
	l.restart()
	if l.resend() == nil {
		t.Error("resent batch lost its refusals")
	}
	if !l.enqueue("x", 0, Window{ID: 8, Keys: 2, Term: 1}) {
		t.Error("message was refused because of another source's term")
	}
}

func TestOwnWindowLimit(t *testing.T) {
	l := &dedupLog{t: t, s: New()}
	ownWindow := Window{ID: OwnWindow, Keys: 3}
	for i := range 500 {
		if !l.enqueue(fmt.Sprint(i), 0, ownWindow) {
			t.Fatalf("key %d was not enqueued", i)
		}
	}
	l.restart()
	if w := l.s.Queue(1).window(OwnWindow); len(w.byKey) != 3 || len(w.entries) > 3+64 {
		t.Fatalf("%d keys in %d slots", len(w.byKey), len(w.entries))
	}
	l.settle(499, 499) // key "498"
	for _, c := range []struct {
		key  string
		want bool
	}{{"499", false}, {"497", false}, {"498", true}, {"3", true}} {
		if got := l.enqueue(c.key, 0, ownWindow); got != c.want {
			t.Errorf("key %s: enqueued = %v, want %v", c.key, got, !got)
		}
	}
}

// EnqueueOnce predates the limit on OwnWindow. It must still ignore that limit, so that older logs replay
// unchanged.
func TestEnqueueOnceIgnoresOwnWindowLimit(t *testing.T) {
	b := AppendEnqueueOnce(nil, 1, []Window{{ID: OwnWindow}}, []mq.QueueID{1}, 0, 0, 0, nil)
	keysOffset := 1 + 1 + 1 + 1 + 1 // opcode, length, NowMs, n, id
	b[keysOffset] = 2               // keys
	s, fx := New(), Effects{}
	for i := range uint64(4) {
		b[keysOffset+2] = byte(i) // key
		if err := s.Apply(1, AppendBatch(AppendEntry(nil, 1, 0), Origin{1, 1, i + 1}, b), &fx); err != nil {
			t.Fatal(err)
		}
	}
	if w := s.Queue(1).window(OwnWindow); len(w.byKey) != 4 {
		t.Errorf("keys = %d, want 4", len(w.byKey))
	}
}

// A message that names a window twice could produce a snapshot that cannot be restored, so CheckOps rejects
// it. Apply still accepts such a message if it is already in the log.
func TestCheckOpsRejectsDuplicateWindow(t *testing.T) {
	content := mq.NewContent("x", "k", []byte{0, 0}, 0)
	for _, term := range []uint64{0, 300} {
		for _, id := range []uint64{OwnWindow, 7} {
			windows := []Window{{ID: id, Key: Key{1}, Term: term}, {ID: 9, Key: Key{1}}, {ID: id, Key: Key{2}, Term: term}}
			ops := AppendEnqueueOnce(nil, 5, windows, []mq.QueueID{1}, 0, 0, 0, content)
			if err := CheckOps(ops, nil); !errors.Is(err, errWindowTwice) {
				t.Errorf("window %d, term %d: %v", id, term, err)
			}
			if err := CheckOps(AppendEnqueueOnce(nil, 5, windows[1:], []mq.QueueID{1}, 0, 0, 0, content), nil); err != nil {
				t.Errorf("two windows: %v", err)
			}
			s := New()
			apply(t, s, AppendBatch(nil, Origin{1, 1, 1}, ops))
			if err := New().Restore(s.AppendTo(nil)); (err != nil) != (id == OwnWindow) {
				t.Errorf("window %d, term %d: Restore = %v", id, term, err)
			}
		}
	}
}

func TestCheckOpsMalformedEnqueueOnce(t *testing.T) {
	for _, term := range []uint64{0, 300} {
		whole := AppendEnqueueOnce(nil, 5, []Window{{ID: 7, Keys: 3, ExpiresMs: 9, Key: Key{1}, Term: term}}, []mq.QueueID{1}, 0, 0, 0, mq.NewContent("x", "k", []byte{0, 0}, 0))
		if err := CheckOps(whole, nil); err != nil {
			t.Fatal(err)
		}
		_, payload, _, _ := nextPart(whole)
		for n := range payload {
			cut := append([]byte{whole[0], byte(n)}, payload[:n]...)
			if err := CheckOps(cut, nil); err == nil {
				t.Errorf("cut after %d bytes: no error", n)
			}
		}
	}
	withoutWindow := AppendEnqueueOnce(nil, 5, nil, []mq.QueueID{1}, 0, 0, 0, mq.NewContent("x", "k", []byte{0, 0}, 0))
	if err := CheckOps(withoutWindow, nil); err == nil {
		t.Error("without a window: no error")
	}
}

// A buried message was refused, and is enqueued only to be dead-lettered. The test checks which windows
// record its key.
func TestBuriedMessageKeys(t *testing.T) {
	exchange, source := Window{ID: 7, Keys: 10}, Window{ID: 2, Keys: 10, Term: 1}
	for name, c := range map[string]struct {
		format      byte
		window      Window
		wantKeyKept bool
	}{
		"exchange window":            {partRefusalBatchNoKeys, exchange, false},
		"own window":                 {partRefusalBatchNoKeys, Window{ID: OwnWindow}, false},
		"source group window":        {partRefusalBatchNoKeys, source, true},
		"exchange window, older log": {partRefusalBatch, exchange, true},
	} {
		l := &dedupLog{t: t, s: New(), seq: 1}
		ops := AppendEnqueueOnce(nil, 0, []Window{c.window}, []mq.QueueID{1}, 0, 0, 0, []byte("body"))
		if err := l.s.Apply(1, appendOlderBatch(AppendEntry(nil, 1, 0), c.format, Origin{1, 1, 1}, []Refusal{{Result: Buried}}, ops), &Effects{}); err != nil {
			t.Fatal(err)
		}
		l.restart()
		if enqueued := l.enqueue("", 0, c.window); enqueued == c.wantKeyKept {
			t.Errorf("%s: retry enqueued = %v, want %v", name, enqueued, !enqueued)
		}
	}
}
