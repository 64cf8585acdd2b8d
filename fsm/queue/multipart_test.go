package queue

import (
	"bytes"
	"slices"
	"testing"

	"warren/mq"
)

func testContent(body string) mq.Content {
	return append(mq.NewContent("x", "key", []byte{0, 0}, len(body)), body...)
}

// partOps splits c into EnqueuePart operations.
func partOps(c []byte, partBytes int) (ops [][]byte) {
	for offset := 0; offset < len(c); offset += partBytes {
		ops = append(ops, AppendPart(nil, offset, len(c), c[offset:min(offset+partBytes, len(c))]))
	}
	return ops
}

func wholeOp(c mq.Content, queues ...mq.QueueID) []byte {
	return AppendWhole(nil, len(c), len(c.Body()), AppendEnqueue(nil, queues, 1, 2, 3, nil))
}

// batchSender simulates a home node that sends consecutive batches.
type batchSender struct {
	t      *testing.T
	s      *State
	origin Origin
}

// send applies ops as one batch and returns the effects.
func (x *batchSender) send(ops ...[]byte) *Effects {
	x.t.Helper()
	x.origin.Seq++
	fx := new(Effects)
	if err := x.s.Apply(term, AppendBatch(AppendEntry(nil, term, 0), x.origin, slices.Concat(ops...)), fx); err != nil {
		x.t.Fatal(err)
	}
	if fx.Results[0].Code != Applied {
		x.t.Fatalf("batch %d: code %d", x.origin.Seq, fx.Results[0].Code)
	}
	return fx
}

func enqueuedContents(fx *Effects) (contents []string) {
	for i := range fx.Enqueued {
		contents = append(contents, string(fx.Enqueued[i].Content))
	}
	return contents
}

func (x *batchSender) checkRefused(fx *Effects, runs ...Span) {
	x.t.Helper()
	if got := fx.Results[0].Refused; !slices.Equal(got, runs) {
		x.t.Errorf("refused %v, want %v", got, runs)
	}
	if len(x.s.partialBuffers()) > 0 {
		x.t.Error("the partial message was not released")
	}
}

func TestMultipartEnqueuedOnCompletion(t *testing.T) {
	x := &batchSender{t: t, s: New(), origin: Origin{Node: 1, Incarnation: 5}}
	y := &batchSender{t: t, s: x.s, origin: Origin{Node: 2, Incarnation: 6}}
	a, b := testContent("the one of the first node"), testContent("another one")
	pa, pb := partOps(a, 10), partOps(b, 10)
	x.send(pa[0])
	y.send(pb[0], AppendEnqueue(nil, []mq.QueueID{1}, 0, 0, 0, []byte("between")))
	x.send(pa[1], pa[2])
	y.send(pb[1])
	y.send(slices.Concat(pb[2:]...))
	got := enqueuedContents(x.send(slices.Concat(pa[3:]...), AppendEnqueue(nil, []mq.QueueID{1}, 0, 0, 0, []byte("before")), wholeOp(a, 1, 2)))
	if want := []string{"before", string(a), string(a)}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	fx := y.send(wholeOp(b, 1))
	if got := enqueuedContents(fx); !slices.Equal(got, []string{string(b)}) {
		t.Errorf("got %q", got)
	}
	if e := fx.Enqueued[0]; e.Flags != 1 || e.Priority != 2 || e.ExpiryMs != 3 {
		t.Errorf("got %+v", e)
	}
	if len(x.s.partialBuffers()) > 0 {
		t.Error("a partial message remains")
	}
}

func TestIncompleteMultipartRefused(t *testing.T) {
	c := testContent("0123456789012345678901234567890123456789")
	parts := partOps(c, 10)
	malformed := slices.Clone(c)
	malformed[0] = 200
	for name, ops := range map[string][][]byte{
		"no parts":                    nil,
		"first part missing":          parts[1:],
		"middle part missing":         {parts[0], slices.Concat(parts[2:]...)},
		"last part missing":           parts[:len(parts)-1],
		"out of order":                {parts[1], parts[0], slices.Concat(parts[2:]...)},
		"duplicate part":              {parts[0], parts[1], parts[1], slices.Concat(parts[2:]...)},
		"new message started":         {slices.Concat(parts...), AppendPart(nil, 0, 9, []byte("x"))},
		"total differs between parts": {slices.Concat(parts[:2]...), AppendPart(nil, 20, len(c)+1, c[20:])},
		"malformed content":           partOps(malformed, 10),
		"total differs at the end":    partOps(append(slices.Clone(c), '!'), 10),
		"parts of another message":    partOps(testContent("of another message"), 10),
		"incarnation changed":         {slices.Concat(parts[:2]...), nil},
	} {
		t.Run(name, func(t *testing.T) {
			x := &batchSender{t: t, s: New(), origin: Origin{Node: 1, Incarnation: 5}}
			for _, op := range ops {
				if op == nil {
					x.origin.Incarnation, x.origin.Seq = 6, 0
					op = slices.Concat(parts[2:]...)
				}
				x.send(op)
			}
			before := AppendEnqueue(nil, []mq.QueueID{1}, 0, 0, 0, []byte("before"))
			fx := x.send(before, wholeOp(c, 1, 2), before)
			if got := enqueuedContents(fx); !slices.Equal(got, []string{"before", "before"}) {
				t.Errorf("got %q", got)
			}
			x.checkRefused(fx, Span{First: 1, Last: 1, Result: Incomplete})
			x.send(slices.Concat(parts...))
			if got := enqueuedContents(x.send(wholeOp(c, 1))); !slices.Equal(got, []string{string(c)}) {
				t.Errorf("next message: got %q", got)
			}
		})
	}
}

func TestMultipartWithRefusals(t *testing.T) {
	c := testContent("0123456789012345678901234567890123456789")
	for name, x := range map[string]struct {
		refusals []Refusal
		want     []string
	}{
		"one of two queues": {[]Refusal{{0, 1, Full}}, []string{string(c)}},
		"all queues":        {[]Refusal{{0, 0, Full}, {0, 1, Full}}, nil},
		"buried":            {[]Refusal{{0, 0, Buried}, {0, 1, Full}}, []string{string(c)}},
		"following message": {[]Refusal{{1, 0, Full}}, []string{string(c), string(c)}},
	} {
		t.Run(name, func(t *testing.T) {
			y := &batchSender{t: t, s: New(), origin: Origin{Node: 1, Incarnation: 5}}
			y.send(slices.Concat(partOps(c, 10)...))
			y.origin.Seq++
			ops := append(wholeOp(c, 1, 2), AppendEnqueue(nil, []mq.QueueID{3}, 0, 0, 0, []byte("next"))...)
			entry := appendOlderBatch(AppendEntry(nil, term, 0), partRefusalBatch, y.origin, x.refusals, ops)
			var fx Effects
			if err := y.s.Apply(term, entry, &fx); err != nil {
				t.Fatal(err)
			}
			got := slices.DeleteFunc(enqueuedContents(&fx), func(c string) bool { return c == "next" })
			if !slices.Equal(got, x.want) {
				t.Errorf("got %q, want %q", got, x.want)
			}
			m := x.refusals[0].Message
			y.checkRefused(&fx, Span{First: m, Last: m})
			if got, _ := y.s.ensureNode(1).resultOf(y.origin.Seq); !slices.Equal(got, []Span{{First: m, Last: m}}) {
				t.Errorf("recorded refusals = %v", got)
			}
		})
	}
}

func TestRestoreBetweenParts(t *testing.T) {
	c := testContent("0123456789012345678901234567890123456789")
	parts := partOps(c, 10)
	x := &batchSender{t: t, s: New(), origin: Origin{Node: 3, Incarnation: 5}}
	y := &batchSender{t: t, s: x.s, origin: Origin{Node: 9, Incarnation: 6}}
	y.send(parts[0])
	for i, p := range append(parts, wholeOp(c, 1)) {
		r := New()
		if err := r.Restore(slices.Concat(encodeCaptured(t, x.s.Capture())...)); err != nil {
			t.Fatal(err)
		}
		if r.Digest() != x.s.Digest() || r.Hash() != x.s.Hash() {
			t.Fatalf("before part %d: restored state differs", i)
		}
		x.s, y.s = r, r
		fx := x.send(p)
		if last := i == len(parts); last != slices.Equal(enqueuedContents(fx), []string{string(c)}) {
			t.Fatalf("part %d: enqueued %q", i, enqueuedContents(fx))
		}
	}
	y.send(slices.Concat(parts[1:]...))
	if got := enqueuedContents(y.send(wholeOp(c, 1))); !slices.Equal(got, []string{string(c)}) {
		t.Errorf("second node: got %q", got)
	}
}

func TestCaptureUnaffectedByLaterParts(t *testing.T) {
	c := testContent("0123456789012345678901234567890123456789")
	parts := partOps(c, 10)
	x := &batchSender{t: t, s: New(), origin: Origin{Node: 1, Incarnation: 5}}
	x.send(parts[0], parts[1])
	captured := encodeCaptured(t, x.s.Capture())
	want := slices.Concat(captured...)
	if !bytes.Equal(want, x.s.AppendTo(nil)) {
		t.Fatal("Capture differs from AppendTo")
	}
	x.send(slices.Concat(parts[2:]...))
	x.send(wholeOp(c, 1))
	other := testContent("another message that has as many bytes as that")
	x.send(slices.Concat(partOps(other, 10)...))
	if !bytes.Equal(slices.Concat(captured...), want) {
		t.Error("captured bytes changed")
	}
	if &captured[1][0] == &x.s.partialBuffers()[0][0] {
		t.Error("staging buffer was reused")
	}
}

func TestRestoreMalformedStagedParts(t *testing.T) {
	x := &batchSender{t: t, s: New(), origin: Origin{Node: 1, Incarnation: 5}}
	x.send(partOps(testContent("0123456789"), 100)[0])
	good := x.s.AppendTo(nil)
	n := len(testContent("0123456789"))
	for name, b := range map[string][]byte{
		"truncated":        good[:len(good)-1],
		"trailing byte":    append(slices.Clone(good), 0),
		"unknown node":     bytes.Replace(good, append([]byte{1, 1, byte(n), byte(n)}, testContent("0")[0]), append([]byte{1, 2, byte(n), byte(n)}, testContent("0")[0]), 1),
		"size above total": bytes.Replace(good, []byte{1, 1, byte(n), byte(n)}, []byte{1, 1, byte(n - 1), byte(n)}, 1),
		"zero size":        append(slices.Clone(good[:len(good)-n-1]), 0),
	} {
		if bytes.Equal(b, good) {
			t.Fatalf("%s: nothing was changed", name)
		}
		if err := New().Restore(b); err == nil {
			t.Errorf("%s: Restore succeeded, want an error", name)
		}
	}
}

func TestDiscardPartialMatchesIncarnation(t *testing.T) {
	parts := partOps(testContent("0123456789012345678901234567890123456789"), 10)
	x := &batchSender{t: t, s: New(), origin: Origin{Node: 1, Incarnation: 5}}
	x.send(parts[0])
	var node uint32
	var incarnation mq.IncarnationID
	x.s.EachStaged(func(n uint32, s mq.IncarnationID) { node, incarnation = n, s })
	if node != 1 || incarnation != 5 {
		t.Fatalf("the partial message belongs to node %d, incarnation %d, want 1, 5", node, incarnation)
	}
	apply(t, x.s, AppendDiscardPartial(AppendDiscardPartial(nil, 1, 4), 2, 5))
	if len(x.s.partialBuffers()) != 1 {
		t.Fatal("parts dropped for another node or incarnation")
	}
	apply(t, x.s, AppendDiscardPartial(nil, 1, 5))
	if len(x.s.partialBuffers()) != 0 {
		t.Error("parts were not dropped")
	}
}

func TestMalformedMultipartOps(t *testing.T) {
	inner := AppendEnqueue(nil, []mq.QueueID{1}, 0, 0, 0, nil)
	for name, ops := range map[string][]byte{
		"empty part":             AppendPart(nil, 0, 9, nil),
		"ends beyond total":      AppendPart(nil, 5, 9, []byte("12345")),
		"starts beyond total":    AppendPart(nil, 10, 9, []byte("1")),
		"part total too large":   AppendPart(nil, 0, WholeBytesMax+1, []byte("1")),
		"part too large":         AppendPart(nil, 0, WholeBytesMax, make([]byte, PartBytesMax+1)),
		"message too large":      AppendWhole(nil, WholeBytesMax+1, 0, inner),
		"body larger than total": AppendWhole(nil, 10, 11, inner),
		"no nested enqueue":      AppendWhole(nil, 10, 1, nil),
		"nested settlement":      AppendWhole(nil, 10, 1, AppendSettle(nil, 1, 1, 1)),
		"nested EnqueueWhole":    AppendWhole(nil, 10, 1, AppendWhole(nil, 10, 1, inner)),
		"nested content":         AppendWhole(nil, 10, 1, AppendEnqueue(nil, nil, 0, 0, 0, []byte("x"))),
		"two nested enqueues":    AppendWhole(nil, 10, 1, append(slices.Clone(inner), inner...)),
		"truncated":              {byte(EnqueuePart), 1, 0},
	} {
		if CheckOps(ops, nil) == nil {
			t.Errorf("%s: CheckOps succeeded", name)
		}
		if New().Apply(term, AppendBatch(AppendEntry(nil, term, 0), Origin{1, 1, 1}, ops), new(Effects)) == nil {
			t.Errorf("%s: Apply succeeded", name)
		}
	}
}

func TestCheckOpsReportsMultipartAsEnqueue(t *testing.T) {
	c := testContent("0123456789")
	windows := []Window{{ID: 9, Keys: 4, Key: Key{2}, Term: 6}}
	ops := slices.Concat(slices.Concat(partOps(c, 9)...), wholeOp(c, 1, 300),
		AppendWhole(nil, len(c), 10, AppendEnqueueOnce(nil, 5, windows, []mq.QueueID{7}, 9, 8, 7, nil)))
	var parts, messages int
	err := CheckOps(ops, func(op Op) {
		switch op.Kind {
		case EnqueuePart:
			parts++
		case Enqueue:
			messages++
			if op.BodyBytes() != 10 {
				t.Errorf("BodyBytes() = %d, want 10", op.BodyBytes())
			}
			if want := []mq.QueueID{1, 300}; messages == 1 && (!slices.Equal(op.Queues, want) || op.Flags != 1 || op.Priority != 2 || op.ExpiryMs != 3) {
				t.Errorf("got %+v", op)
			}
			if messages == 2 && (!slices.Equal(op.Queues, []mq.QueueID{7}) || op.Flags != 9 || op.Priority != 8 || op.ExpiryMs != 7) {
				t.Errorf("got %+v", op)
			}
		}
	})
	if err != nil || parts != 3 || messages != 2 {
		t.Errorf("%d parts, %d messages: %v", parts, messages, err)
	}
}

func BenchmarkMultipart128MiB(b *testing.B) {
	c := append(mq.NewContent("", "q", []byte{0, 0}, BodyBytesMax), make([]byte, BodyBytesMax)...)
	s, o := New(), Origin{Node: 1, Incarnation: 1}
	var fx Effects
	for b.Loop() {
		const part = 256 << 10
		for offset := 0; offset < len(c); offset += part {
			o.Seq++
			entry := AppendBatch(AppendEntry(nil, term, 0), o, AppendPart(nil, offset, len(c), c[offset:min(offset+part, len(c))]))
			fx.Reset()
			if err := s.Apply(term, entry, &fx); err != nil {
				b.Fatal(err)
			}
		}
		s.ensureNode(1).partialMessage = nil
	}
}
