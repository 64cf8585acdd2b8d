package queue

import (
	"reflect"
	"slices"
	"testing"

	"warren/mq"
)

func typedBatch(seq uint64, refusals []Refusal, ops []byte) []byte {
	return AppendBatch(nil, Origin{1, 1, seq}, ops, refusals...)
}

// restoreCopy returns the state that a snapshot of s restores, and checks that it has the same digest.
func restoreCopy(t *testing.T, s *State) *State {
	t.Helper()
	r := New()
	if err := r.Restore(s.AppendTo(nil)); err != nil {
		t.Fatal(err)
	}
	if r.Digest() != s.Digest() || r.Audit() != nil {
		t.Fatalf("digest = %x, want %x; audit: %v", r.Digest(), s.Digest(), r.Audit())
	}
	return r
}

func TestCloseHasNoEffectUnlessCurrent(t *testing.T) {
	closeEmpty := AppendClose(nil, &CloseOp{Queue: 1, IfUnchanged: true})
	for name, parts := range map[string][][]byte{
		"a message came first": {typedBatch(1, nil, enqueueOps(1, 1)), closeEmpty},
		"the queue is frozen":  {AppendStep(nil, StepFreeze, 1, 1, nil), closeEmpty},
	} {
		if s := New(); len(apply(t, s, parts...).Closed) > 0 || s.IsClosed(1) {
			t.Errorf("%s: the queue is closed", name)
		}
	}
	s := New()
	if err := s.Apply(term+1, append(AppendEntry(nil, term, 0), closeEmpty...), &Effects{}); err != nil || s.IsClosed(1) {
		t.Errorf("in a later term: closed = %v, err = %v", s.IsClosed(1), err)
	}
}

func TestClosedQueueStoresNothing(t *testing.T) {
	s, closure := New(), Closure{AtMs: 7, Address: []byte("address")}
	apply(t, s, typedBatch(1, nil, AppendReject(enqueueOps(3, 1), 1, 2, 2)), AppendClose(nil, &CloseOp{Queue: 1, Closure: closure, Held: []mq.Seq{1, 2}}))
	s = restoreCopy(t, s)
	if q := s.Queue(1); q.Live(1) || !q.Live(2) || !q.Live(3) || !reflect.DeepEqual(q.Closure(), &closure) {
		t.Errorf("%d messages and closure %v, want the rejected and the ready one, and %v", q.Count(), q.Closure(), closure)
	}
	if apply(t, s, AppendStep(nil, StepFreeze, 1, 1, nil)).Relocations[0].Done {
		t.Error("the closed queue was frozen for a relocation")
	}
	for seq := range uint64(2) {
		fx := apply(t, s, typedBatch(2+seq, nil, enqueueOps(1, 1)))
		if want := []Span{{Result: Closed}}; !slices.Equal(fx.Results[0].Refused, want) || len(fx.Enqueued) > 0 {
			t.Errorf("refused %v and stored %d, want %v", fx.Results[0].Refused, len(fx.Enqueued), want)
		}
		apply(t, s, AppendDelete(nil, 1)) // the second message meets the tombstone
		s = restoreCopy(t, s)
	}
}

func TestTombstonesAreBounded(t *testing.T) {
	s := New()
	for id := range mq.QueueID(tombstonesMax + 1) {
		apply(t, s, AppendClose(nil, &CloseOp{Queue: id + 1}), AppendDelete(nil, id+1))
	}
	if s = restoreCopy(t, s); s.IsClosed(1) || !s.IsClosed(2) || len(s.ClosedQueues()) != tombstonesMax {
		t.Errorf("%d tombstones, want the latest %d", len(s.ClosedQueues()), tombstonesMax)
	}
}

func TestTypedResults(t *testing.T) {
	s := New()
	apply(t, s, AppendClose(nil, &CloseOp{Queue: 3}), AppendStep(nil, StepFreeze, 4, 1, nil))
	ops := slices.Concat(enqueueOps(3, 1, 2), enqueueOps(2, 2, 3, 4), enqueueOps(1, 1, 2), AppendWhole(nil, 9, 1, enqueueOps(1, 1)))
	batch := typedBatch(1, []Refusal{{0, 0, Full}, {1, 0, Full}, {2, 0, Full}, {2, 1, Full}, {5, 0, Buried}, {5, 1, Closed}}, ops)
	want := []Span{{0, 1, 1, Full}, {2, 2, AllQueues, Full}, {3, 4, 3, Closed}, {3, 4, 4, Moved}, {5, 5, 1, Buried}, {5, 5, 2, Closed}, {6, 6, AllQueues, Incomplete}}
	for _, code := range []Code{Applied, Duplicate} {
		if r := apply(t, s, batch).Results[0]; r.Code != code || !slices.Equal(r.Refused, want) {
			t.Errorf("result %v with %v, want %v with %v", r.Code, r.Refused, code, want)
		}
		s = restoreCopy(t, s)
	}
	if !s.Queue(1).Note(1).Buried || s.Queue(1).Count() != 1 || s.Queue(2).Count() != 4 {
		t.Errorf("the queues have %d and %d messages, want a buried one and 4", s.Queue(1).Count(), s.Queue(2).Count())
	}
}

func TestRestoreCorruptSnapshotWithClosures(t *testing.T) {
	s := New()
	apply(t, s, AppendClose(nil, &CloseOp{Queue: 1, Closure: Closure{1, []byte("a")}}), AppendClose(nil, &CloseOp{Queue: 2}), AppendDelete(nil, 2),
		typedBatch(1, nil, enqueueOps(2, 1, 3)))
	good := s.AppendTo(nil)
	for n := range good {
		if New().Restore(good[:n]) == nil {
			t.Errorf("cut at %d: no error", n)
		}
		for _, v := range []byte{0, 1, 7, 0xff} {
			r, bad := New(), slices.Clone(good)
			bad[n] = v
			if r.Restore(bad) == nil && New().Restore(r.AppendTo(nil)) != nil {
				t.Errorf("setting byte %d to %d yields a state that cannot be restored", n, v)
			}
		}
	}
}

func TestPurgeReadyKeepsListedMessagesAndHandovers(t *testing.T) {
	s := New()
	apply(t, s, typedBatch(1, nil, enqueueOps(10, 1)), AppendHandover(nil, &HandoverOp{Stage: Begin, Queue: 1, Seqs: []mq.Seq{1, 4, 5}, Address: []byte("a")}),
		AppendPurgeReady(nil, 1, 9, []mq.Seq{3, 7}, 0))
	var live []mq.Seq
	for seq, ok := s.Queue(1).Next(1); ok; seq, ok = s.Queue(1).Next(seq + 1) {
		live = append(live, seq)
	}
	if want := []mq.Seq{1, 3, 4, 5, 7, 10}; !slices.Equal(live, want) {
		t.Errorf("live = %v, want %v", live, want)
	}
}

func TestNarrowRevokesOnlyItsTicket(t *testing.T) {
	s := New()
	stage := func(stage Stage, ticket Ticket, address string) Handover {
		apply(t, s, AppendHandover(nil, &HandoverOp{Stage: stage, Queue: 1, Seqs: []mq.Seq{1}, Ticket: ticket, Address: []byte(address), Source: 1}))
		h, _ := restoreCopy(t, s).Queue(1).Handover(1)
		return h
	}
	apply(t, s, typedBatch(1, nil, enqueueOps(1, 1)))
	stage(Begin, 0, "exchange")
	first := stage(Route, 0, "both").Ticket
	if h := stage(Narrow, first, "one"); h.Ticket != 0 || string(h.Address) != "one" {
		t.Errorf("narrowed record = %+v, want the new address and no ticket", h)
	}
	second := stage(Route, 0, "one").Ticket
	if h := stage(Narrow, first, "one"); h.Ticket != second || second <= first {
		t.Errorf("ticket after a repeated Narrow = %d, want the new ticket %d", h.Ticket, second)
	}
}
