package queue

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"unsafe"

	"warren/mq"
)

// testingT is implemented by testing.TB and *rapid.T.
type testingT interface {
	Helper()
	Fatal(args ...any)
	Fatalf(format string, args ...any)
}

// apply applies parts as one entry and returns the effects.
func apply(t testingT, s *State, parts ...[]byte) *Effects {
	t.Helper()
	fx := &Effects{}
	if err := s.Apply(term, append(AppendEntry(nil, term, 0), bytes.Join(parts, nil)...), fx); err != nil {
		t.Fatal(err)
	}
	return fx
}

func enqueueOps(n int, queues ...mq.QueueID) (ops []byte) {
	for range n {
		ops = AppendEnqueue(ops, queues, 0, 0, 0, nil)
	}
	return ops
}

func TestFanoutSharesContent(t *testing.T) {
	entry := AppendBatch(AppendEntry(nil, term, 0), Origin{1, 1, 1}, AppendEnqueue(nil, []mq.QueueID{4, 9, 5}, 1, 2, -3, []byte("content")))
	var fx Effects
	if err := New().Apply(term, entry, &fx); err != nil {
		t.Fatal(err)
	}
	if len(fx.Enqueued) != 3 {
		t.Fatalf("got %d messages, want 3", len(fx.Enqueued))
	}
	for i, e := range fx.Enqueued {
		if e.Queue != []mq.QueueID{4, 9, 5}[i] || e.Seq != 1 || e.Flags != 1 || e.Priority != 2 || e.ExpiryMs != -3 || string(e.Content) != "content" {
			t.Errorf("got %+v", e)
		}
		if &e.Content[0] != &entry[len(entry)-7] {
			t.Error("the content was copied")
		}
	}
}

func TestBatchAppliedOnce(t *testing.T) {
	s := New()
	steps := []struct {
		name             string
		incarnation, seq uint64
		code             Code
		last, count      uint64
	}{
		{"first batch", 5, 1, Applied, 1, 1},
		{"repeated batch", 5, 1, Duplicate, 1, 1},
		{"next batch", 5, 2, Applied, 2, 2},
		{"older batch", 5, 1, Duplicate, 2, 2},
		{"skipped seq", 5, 4, Gap, 2, 2},
		{"seq 0", 5, 0, Duplicate, 2, 2},
		{"new incarnation must start at 1", 6, 3, Gap, 0, 2},
		{"a gap still ends the old incarnation", 5, 3, Ended, 0, 2},
		{"new incarnation", 6, 1, Applied, 1, 3},
		{"old incarnation stays ended", 5, 1, Ended, 0, 3},
		{"much newer incarnation", 60, 1, Applied, 1, 4},
	}
	for _, step := range steps {
		o := Origin{7, mq.IncarnationID(step.incarnation), step.seq}
		fx := apply(t, s, AppendBatch(nil, o, enqueueOps(1, 1)))
		want := Result{Origin: o, Code: step.code, Last: step.last}
		if len(fx.Results) != 1 || !reflect.DeepEqual(fx.Results[0], want) {
			t.Errorf("%s: got %+v, want %+v", step.name, fx.Results, want)
		}
		if got := s.Queue(1).Count(); got != step.count {
			t.Errorf("%s: %d messages, want %d", step.name, got, step.count)
		}
	}
	if fx := apply(t, s, AppendBatch(nil, Origin{8, 1, 1}, nil)); fx.Results[0].Code != Applied {
		t.Errorf("code for another node = %v, want Applied", fx.Results[0].Code)
	}
}

func TestPurgeIgnoredInOtherTerm(t *testing.T) {
	s := New()
	apply(t, s, AppendBatch(nil, Origin{1, 1, 1}, enqueueOps(5, 1)))
	before := s.AppendTo(nil)
	var fx Effects
	for _, decidedTerm := range []uint64{term - 1, term + 1} {
		if err := s.Apply(term, appendOlderPurge(AppendEntry(nil, decidedTerm, 0), 1, 5, nil, 1), &fx); err != nil {
			t.Fatal(err)
		}
	}
	if len(fx.Purged)+len(fx.Settled) != 0 || !bytes.Equal(before, s.AppendTo(nil)) {
		t.Errorf("got %+v", fx)
	}
	got := apply(t, s, appendOlderPurge(nil, 1, 4, []mq.Seq{2}, 8))
	if want := []Range{{1, 1, 1}, {1, 3, 4}}; !slices.Equal(got.Settled, want) || got.Purged[0] != (Purged{1, 8, 3}) {
		t.Errorf("got %+v", got)
	}
}

func TestPurgeExceptions(t *testing.T) {
	for _, test := range []struct {
		upTo   mq.Seq
		except []mq.Seq
		want   []mq.Seq
	}{
		{10, nil, nil}, {0, nil, []mq.Seq{1, 2, 3, 4, 5}}, {3, nil, []mq.Seq{4, 5}},
		{5, []mq.Seq{1}, []mq.Seq{1}}, {5, []mq.Seq{5}, []mq.Seq{5}}, {4, []mq.Seq{4}, []mq.Seq{4, 5}}, {4, []mq.Seq{5, 9}, []mq.Seq{5}},
		{5, []mq.Seq{4, 2, 4}, []mq.Seq{2, 4}}, {math.MaxUint64, []mq.Seq{3, math.MaxUint64}, []mq.Seq{3}}, {5, []mq.Seq{0}, nil}, {0, []mq.Seq{0}, []mq.Seq{1, 2, 3, 4, 5}},
	} {
		s := New()
		apply(t, s, AppendBatch(nil, Origin{1, 1, 1}, enqueueOps(5, 1)), appendOlderPurge(nil, 1, test.upTo, test.except, 0))
		var got []mq.Seq
		for seq, ok := s.Queue(1).Next(0); ok; seq, ok = s.Queue(1).Next(seq + 1) {
			got = append(got, seq)
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("up to %d except %v: left %v, want %v", test.upTo, test.except, got, test.want)
		}
	}
}

func TestSettleEdgeCaseRanges(t *testing.T) {
	s := New()
	apply(t, s, AppendBatch(nil, Origin{1, 1, 1}, enqueueOps(3, 1)))
	for _, r := range [][2]mq.Seq{{3, 2}, {0, 0}, {4, math.MaxUint64}, {math.MaxUint64, 0}} {
		if fx := apply(t, s, appendDrop(nil, 1, r[0], r[1])); len(fx.Settled) != 0 {
			t.Errorf("range %v settled %v, want nothing", r, fx.Settled)
		}
	}
	if fx := apply(t, s, appendDrop(nil, 1, 0, math.MaxUint64)); !slices.Equal(fx.Settled, []Range{{1, 1, 3}}) {
		t.Errorf("full range settled %v, want 1..3", fx.Settled)
	}
	apply(t, s, appendDrop(nil, 77, 1, 5))
	if s.Queue(77) != nil {
		t.Error("a settlement created a queue")
	}
}

func TestDeleteQueue(t *testing.T) {
	s := New()
	apply(t, s, AppendBatch(nil, Origin{1, 1, 1}, enqueueOps(3, 1, 2)), appendDrop(nil, 1, 2, 2))
	fx := apply(t, s, AppendDelete(nil, 1), AppendDelete(nil, 5))
	if !slices.Equal(fx.Settled, []Range{{1, 1, 1}, {1, 3, 3}}) || !slices.Equal(fx.Deleted, []mq.QueueID{1, 5}) {
		t.Errorf("got %+v", fx)
	}
	if s.Queue(1) != nil || !slices.Equal(s.Queues(), []mq.QueueID{2}) {
		t.Errorf("queues = %v, want [2]", s.Queues())
	}
}

func TestApplyMalformedEntry(t *testing.T) {
	good := AppendEntry(nil, term, 77)
	good = AppendBatch(good, Origin{1, 1, 1}, enqueueOps(2, 1, 2))
	good = AppendDelete(appendOlderPurge(AppendReserve(appendDrop(good, 1, 1, 1), 1, 900), 2, 1, []mq.Seq{1, 2}, 3), 2)
	s := New()
	want := s.AppendTo(nil)
	var fx Effects
	bad := [][]byte{{entryMagic, 2, 0, 0}, {0xB6, 1, 0, 0}, append(slices.Clone(good), 0x99, 0), append(slices.Clone(good), partDrop, 200)}
	bad = append(bad, append(AppendDelete(slices.Clone(good), 2), AppendBatch(nil, Origin{1, 1, 2}, []byte{0x77, 0})...))
	starts := map[int]bool{} // truncation at a part boundary gives a valid entry
	for b := good[len(AppendEntry(nil, term, 77)):]; ; {
		starts[len(good)-len(b)] = true
		if len(b) == 0 {
			break
		}
		_, _, b, _ = nextPart(b)
	}
	for n := range good {
		if !starts[n] {
			bad = append(bad, good[:n])
		}
	}
	for _, b := range bad {
		if err := s.Apply(term, b, &fx); err == nil {
			t.Errorf("no error for %x", b)
		}
		if !bytes.Equal(s.AppendTo(nil), want) {
			t.Fatalf("%x was partly applied", b)
		}
	}
}

func TestCheckOps(t *testing.T) {
	content := append(mq.NewContent("ex", "key", []byte{0, 0}, 4), "body"...)
	ops := AppendSettle(AppendEnqueue(nil, []mq.QueueID{3, 700}, 1, 9, -5, content), 4, 10, 20)
	var got []Op
	if err := CheckOps(ops, func(op Op) { op.Queues = slices.Clone(op.Queues); got = append(got, op) }); err != nil {
		t.Fatal(err)
	}
	e, r := got[0], got[1]
	if e.Kind != Enqueue || !slices.Equal(e.Queues, []mq.QueueID{3, 700}) || e.Flags != 1 || e.Priority != 9 || e.ExpiryMs != -5 || string(e.Content.Body()) != "body" {
		t.Errorf("got %+v", e)
	}
	if r.Kind != Settle || r.Queue != 4 || r.First != 10 || r.Last != 20 {
		t.Errorf("got %+v", r)
	}
	for _, bad := range [][]byte{
		ops[:len(ops)-1], {0x30, 0}, AppendDelete(nil, 1), AppendEnqueue(nil, []mq.QueueID{1}, 0, 0, 0, []byte("no content")),
		{byte(Enqueue), 3, 9, 1, 1}, {byte(Enqueue), 0}, {byte(Settle), 1, 1}, {byte(Settle), 4, 1, 1, 1, 1},
	} {
		if CheckOps(bad, nil) == nil {
			t.Errorf("no error for %x", bad)
		}
	}
}

func TestRestoreCorruptSnapshot(t *testing.T) {
	s := New()
	apply(t, s, AppendBatch(nil, Origin{1, 1, 1}, enqueueOps(3000, 1)), AppendBatch(nil, Origin{2, 1, 1}, enqueueOps(2, 2)), appendDrop(nil, 1, 500, 1500))
	good := s.AppendTo(nil)
	r := New()
	apply(t, r, AppendBatch(nil, Origin{9, 9, 1}, enqueueOps(1, 9)))
	before := r.AppendTo(nil)
	for n := range good {
		if r.Restore(good[:n]) == nil {
			t.Errorf("cut at %d: no error", n)
		}
	}
	if r.Restore(append(slices.Clone(good), 0)) == nil || r.Restore(append([]byte{9}, good[1:]...)) == nil {
		t.Error("Restore accepted a trailing byte or a wrong version")
	}
	if !bytes.Equal(before, r.AppendTo(nil)) {
		t.Error("a failed Restore changed the state")
	}
}

func TestMemoryFootprint(t *testing.T) {
	if got := unsafe.Sizeof(chunk{}); got > 16 {
		t.Errorf("a chunk is %d B", got)
	}
	if got := unsafe.Sizeof(Queue{}); got > 128 {
		t.Errorf("a queue is %d B", got)
	}
	s := New()
	for i := range uint64(1_000) {
		apply(t, s, AppendBatch(nil, Origin{1, 1, i + 1}, enqueueOps(1000, 1)))
	}
	q := s.Queue(1)
	for _, c := range q.chunks {
		if c.bitmap != nil {
			t.Fatal("a full chunk has a bitmap")
		}
	}
	if got := cap(q.chunks) * int(unsafe.Sizeof(chunk{})); got > 40_000 {
		t.Errorf("a million messages take %d B", got)
	}
	if got := len(s.AppendTo(nil)); got > 48 {
		t.Errorf("a million messages are %d B in a snapshot", got)
	}
	apply(t, s, appendDrop(nil, 1, 1, q.Last()-1))
	if cap(q.chunks) > 64 {
		t.Errorf("one message keeps %d chunks", cap(q.chunks))
	}
	apply(t, s, appendDrop(nil, 1, 1, q.Last()))
	if cap(q.chunks) > 4 {
		t.Errorf("an empty queue keeps %d chunks", cap(q.chunks))
	}
}

// steadyStateEntries returns entries that each enqueue 64 messages and settle the previous 64.
func steadyStateEntries(entries, queues int) [][]byte {
	content := append(mq.NewContent("", "q", []byte{0, 0}, 1024), strings.Repeat("x", 1024)...)
	out := make([][]byte, entries)
	for i := range out {
		var ops []byte
		q := mq.QueueID(1 + i%queues)
		for range 64 {
			ops = AppendEnqueue(ops, []mq.QueueID{q}, 1, 0, 0, content)
		}
		round := uint64(i / queues)
		for k := range uint64(64) {
			if seq := mq.Seq(round*64 + k ^ 1); round > 0 { // slightly out of order
				ops = AppendSettle(ops, q, seq-64+1, seq-64+1)
			}
		}
		out[i] = AppendBatch(AppendEntry(nil, term, int64(i)), Origin{1, 1, uint64(i + 1)}, ops)
	}
	return out
}

func TestApplyDoesNotAllocatePerMessage(t *testing.T) {
	entries := steadyStateEntries(2100, 3)
	s := New()
	var fx Effects
	i := 0
	applyNext := func() {
		fx.Reset()
		if err := s.Apply(term, entries[i], &fx); err != nil {
			t.Fatal(err)
		}
		i++
	}
	for range 100 {
		applyNext()
	}
	if got := testing.AllocsPerRun(1900, applyNext); got > 0.1 {
		t.Errorf("%v allocations per entry of 64 enqueues and 64 settlements", got)
	}
}

func BenchmarkApply(b *testing.B) {
	for _, queues := range []int{1, 50} {
		b.Run(map[int]string{1: "1queue", 50: "50queues"}[queues], func(b *testing.B) {
			entries := steadyStateEntries(3000, queues)
			var s *State
			var fx Effects
			b.ReportAllocs()
			b.ResetTimer()
			for i := range b.N {
				if i%len(entries) == 0 {
					s = New()
				}
				fx.Reset()
				if err := s.Apply(term, entries[i%len(entries)], &fx); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/64, "ns/msg")
		})
	}
}

func BenchmarkAppendTo(b *testing.B) {
	s := New()
	for i := range uint64(100_000) {
		var fx Effects
		e := AppendBatch(AppendEntry(nil, 1, 0), Origin{1, 1, i + 1}, enqueueOps(10, mq.QueueID(i<<12)))
		if err := s.Apply(1, e, &fx); err != nil {
			b.Fatal(err)
		}
	}
	buf := s.AppendTo(nil)
	b.ReportMetric(float64(len(buf)), "B")
	for b.Loop() {
		buf = s.AppendTo(buf[:0])
	}
}

func BenchmarkNext(b *testing.B) {
	s := New()
	for i := range uint64(100) {
		apply(b, s, AppendBatch(nil, Origin{1, 1, i + 1}, enqueueOps(1000, 1)))
	}
	for seq := mq.Seq(2); seq < 100_000; seq += 3 {
		apply(b, s, appendDrop(nil, 1, seq, seq))
	}
	q, seq := s.Queue(1), mq.Seq(1)
	for b.Loop() {
		var ok bool
		if seq, ok = q.Next(seq + 1); !ok {
			seq = 0
		}
	}
}

func TestVarintLen(t *testing.T) {
	for _, v := range []int64{0, 1, -1, 63, 64, -64, -65, math.MaxInt64, math.MinInt64} {
		if got, want := varintLen(v), len(binary.AppendVarint(nil, v)); got != want {
			t.Errorf("varint %d: got %d, want %d", v, got, want)
		}
		if got, want := uvarintLen(uint64(v)), len(binary.AppendUvarint(nil, uint64(v))); got != want {
			t.Errorf("uvarint %d: got %d, want %d", v, got, want)
		}
	}
}

func TestApplyMalformedRefusals(t *testing.T) {
	o := Origin{1, 1, 1}
	for name, refusals := range map[string][]Refusal{
		"twice":               {{0, 0, Full}, {0, 0, Buried}},
		"queues out of order": {{1, 2, Full}, {1, 1, Full}},
	} {
		s := New()
		err := s.Apply(term, appendOlderBatch(AppendEntry(nil, term, 0), partRefusalBatch, o, refusals, enqueueOps(2, 1, 2, 3)), &Effects{})
		if err == nil || len(s.Queues()) != 0 {
			t.Errorf("%s: applied, %v", name, err)
		}
	}
	for _, payload := range [][]byte{
		{1, 1, 1, 200},
		{1, 1, 1, 2, 0, 0},
		binary.AppendUvarint([]byte{1, 1, 1, 2, 1, 0}, 1<<63),
		binary.AppendUvarint([]byte{1, 1, 1, 1, 0}, 1<<40),
	} {
		entry := append(AppendEntry(nil, term, 0), partRefusalBatch, byte(len(payload)))
		if New().Apply(term, append(entry, payload...), &Effects{}) == nil {
			t.Errorf("%v was applied", payload)
		}
	}
}

func TestRefusalRetention(t *testing.T) {
	s := New()
	const n = RefusalsKept + 5
	for seq := range uint64(n) {
		// Batches without refusals do not count towards the limit.
		apply(t, s,
			appendOlderBatch(nil, partRefusalBatch, Origin{1, 1, 2*seq + 1}, []Refusal{{1, 0, Full}}, enqueueOps(3, 1)),
			AppendBatch(nil, Origin{1, 1, 2*seq + 2}, enqueueOps(1, 1)))
	}
	for seq := range uint64(n) {
		fx := apply(t, s, AppendBatch(nil, Origin{1, 1, 2*seq + 1}, enqueueOps(3, 1)))
		want := []Span{{First: 1, Last: 1}}
		if seq < n-RefusalsKept {
			want = nil
		}
		if r := fx.Results[0]; r.Code != Duplicate || !slices.Equal(r.Refused, want) {
			t.Errorf("batch %d: got %+v", 2*seq+1, r)
		}
	}
	if got := len(s.nodes[0].refusedBatches); got != RefusalsKept {
		t.Errorf("%d batches kept, want RefusalsKept", got)
	}
}

func TestSpansRoundTrip(t *testing.T) {
	for _, runs := range [][]Span{nil, {{First: 0, Last: 0}}, {{First: 0, Last: math.MaxUint32}}, {{First: 3, Last: 4}, {First: 6, Last: 6}, {First: 100, Last: 1 << 31}}, {{First: math.MaxUint32, Last: math.MaxUint32}}} {
		got, rest := parseUntypedSpans(append(appendUntypedSpans(nil, runs), 'x'))
		if !slices.Equal(got, runs) || string(rest) != "x" {
			t.Errorf("%v: got %v and %q", runs, got, rest)
		}
	}
	for _, b := range [][]byte{nil, {1}, {1, 0}, {2, 0, 0, 0, 0}, {2, 0, 0, 1, 0}, {200, 1, 0}, binary.AppendUvarint([]byte{1, 1}, math.MaxUint32), binary.AppendUvarint([]byte{1, 0}, math.MaxUint64)} {
		if runs, rest := parseUntypedSpans(b); rest != nil {
			t.Errorf("%v was read as %v", b, runs)
		}
	}
}

// The fixture was written by the first release.
func TestRestoreVersion1(t *testing.T) {
	old, err := hex.DecodeString("010101010303802004810801040480400100008060000100")
	if err != nil {
		t.Fatal(err)
	}
	s := New()
	if err := s.Restore(old); err != nil {
		t.Fatal(err)
	}
	if got, want := s.Queues(), []mq.QueueID{4096, 8192, 12288}; !slices.Equal(got, want) {
		t.Errorf("queues = %v, want %v", got, want)
	}
}

func TestRestoreCorruptSnapshotWithNotes(t *testing.T) {
	s := New()
	apply(t, s, appendOlderBatch(nil, partRefusalBatch, Origin{1, 1, 1}, []Refusal{{0, 0, Buried}, {2, 0, Buried}, {2, 1, Full}}, enqueueOps(1500, 1, 2)),
		AppendReturn(nil, 1, []Returned{{1, 1, 1, 2, 0}, {1, 1400, 0, 1, 0}}), AppendReturnDelayed(nil, 1, []Returned{{1, 3, 0, 1, 9}, {1, 1300, 0, 1, 1 << 50}}))
	good := s.AppendTo(nil)
	for n := range good {
		if New().Restore(good[:n]) == nil {
			t.Errorf("cut at %d: no error", n)
		}
		for _, v := range []byte{0, 1, 7, 0xff} {
			r := New()
			bad := slices.Clone(good)
			bad[n] = v
			if r.Restore(bad) == nil && New().Restore(r.AppendTo(nil)) != nil {
				t.Errorf("setting byte %d to %d yields a state that cannot be restored", n, v)
			}
		}
	}
}

func TestApplyMalformedReturn(t *testing.T) {
	for _, payload := range [][]byte{
		nil, {1}, {1, 1}, {1, 1, 0, 1, 1}, {1, 1, 1, 0, 0}, {1, 1, 1, 1}, {1, 1, 1, 1, 1, 7}, {1, 200, 1, 1, 1, 1},
		binary.AppendUvarint([]byte{1, 1, 1, 0}, 1<<32),
		append(binary.AppendUvarint([]byte{1, 2, 9, 0, 1}, math.MaxUint64), 0, 1),
	} {
		entry := append(AppendEntry(nil, term, 0), partReturn, byte(len(payload)))
		if New().Apply(term, append(entry, payload...), &Effects{}) == nil {
			t.Errorf("%v was applied", payload)
		}
	}
}

func TestRefusedContentNotLogged(t *testing.T) {
	content := bytes.Repeat([]byte("x"), 100)
	ops := AppendEnqueue(nil, []mq.QueueID{1, 2}, 0, 0, 0, content)
	ops = AppendSettle(ops, 1, 5, 5)
	ops = AppendEnqueue(ops, []mq.QueueID{1}, 0, 0, 0, content)
	for _, c := range []struct {
		refusals []Refusal
		contents int // copies of content expected in the entry
	}{
		{[]Refusal{{0, 0, Full}, {0, 1, Full}, {1, 0, Full}}, 0},
		{[]Refusal{{0, 1, Full}, {1, 0, Full}}, 1},
		{[]Refusal{{1, 0, Buried}}, 2},
		{[]Refusal{{0, 0, Buried}, {0, 1, Full}, {1, 0, Full}}, 1},
	} {
		part := appendOlderBatch(nil, partRefusalBatch, Origin{1, 1, 1}, c.refusals, ops)
		if got := bytes.Count(part, content); got != c.contents {
			t.Errorf("%v: %d contents in the entry, want %d", c.refusals, got, c.contents)
		}
		s := New()
		fx := apply(t, s, part)
		want := []Span{{First: c.refusals[0].Message, Last: 1}}
		if got := fx.Results[0].Refused; !slices.Equal(got, want) {
			t.Errorf("%v: refused %v, want %v", c.refusals, got, want)
		}
	}
}
