package queue

import (
	"bytes"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"warren/mq"
)

// testLog applies entries of one term to a state.
type testLog struct {
	t     testingT
	s     *State
	term  uint64
	batch uint64
}

func (l *testLog) apply(parts ...[]byte) *Effects {
	fx := &Effects{}
	if err := l.s.Apply(l.term, append(AppendEntry(nil, l.term, 0), slices.Concat(parts...)...), fx); err != nil {
		l.t.Fatalf("%v", err)
	}
	return fx
}

func (l *testLog) applyBatch(ops []byte) *Effects {
	l.batch++
	return l.apply(AppendBatch(nil, Origin{Node: 1, Incarnation: 1, Seq: l.batch}, ops))
}

func (l *testLog) applyStage(stage Stage, ticket Ticket, seqs ...mq.Seq) []Staged {
	op := HandoverOp{Stage: stage, Queue: 1, Seqs: seqs, Ticket: ticket, Source: 7}
	if stage != Abandon {
		op.Address = []byte{'a', byte(stage)}
	}
	return l.apply(AppendHandover(nil, &op)).Staged
}

// receive applies a handover from another group to queue 1, and reports whether the message was enqueued. It uses an
// EnqueueHandover, so that the receipts alone decide.
func (l *testLog) receive(ticket, after Ticket) bool {
	id := &Identity{Source: 7, Ticket: ticket, After: []Ticket{after}}
	op := AppendEnqueueHandover(nil, id, 0, nil, []mq.QueueID{1}, 0, 0, 0, mq.NewContent("", "", nil, 0))
	op[0] = byte(EnqueueHandover)
	return len(l.applyBatch(op).Enqueued) == 1
}

func newLogWithMessages(t testingT, n int) *testLog {
	l := &testLog{t: t, s: New(), term: 1}
	l.applyBatch(enqueueOps(n, 1))
	return l
}

func TestRouteIdempotent(t *testing.T) {
	l := newLogWithMessages(t, 1)
	l.applyStage(Begin, 0, 1)
	first := l.applyStage(Route, 0, 1)[0]
	if repeated := append(l.applyStage(Begin, 0, 1), l.applyStage(Route, 0, 1)...); len(repeated) > 0 {
		t.Errorf("applied again: %v", repeated)
	}
	if got, _ := l.s.Queue(1).Handover(1); got.Ticket != first.Ticket || !bytes.Equal(got.Address, first.Address) {
		t.Errorf("the handover is %v, want %v", got, first.Handover)
	}
}

func TestHandoverIgnoredInLaterTerm(t *testing.T) {
	l := newLogWithMessages(t, 1)
	entry := AppendHandover(AppendEntry(nil, 1, 0), &HandoverOp{Stage: Begin, Queue: 1, Seqs: []mq.Seq{1}, Address: []byte("a")})
	if err := l.s.Apply(2, entry, &Effects{}); err != nil || l.s.Queue(1).HasHandovers() {
		t.Errorf("Apply = %v; want nil and no handover for an entry from an earlier term", err)
	}
}

// `warren recover` reverts a group to an older state and continues in a much later term. Its new tickets must
// differ from those of the lost state.
func TestTicketsUniqueAfterRecovery(t *testing.T) {
	lostLog, receiver := newLogWithMessages(t, 100), &testLog{t: t, s: New(), term: 1}
	survivor := newLogWithMessages(t, 100)
	survivor.term += 1 << 20
	for _, source := range []*testLog{lostLog, survivor} {
		for seq := mq.Seq(1); seq <= 100; seq++ {
			source.applyStage(Begin, 0, seq)
			if !receiver.receive(source.applyStage(Route, 0, seq)[0].Ticket, 0) {
				t.Fatalf("message %d of term %d was dropped as a duplicate", seq, source.term)
			}
		}
	}
}

func TestDeleteKeepsBegunHandovers(t *testing.T) {
	l := newLogWithMessages(t, 5)
	l.applyStage(Begin, 0, 2, 4)
	l.applyBatch(AppendReject(nil, 1, 5, 5))
	fx := l.apply(AppendDelete(nil, 1))
	if q := l.s.Queue(1); len(fx.Deleted) > 0 || q.Count() != 2 || !q.Live(2) || !q.Live(4) {
		t.Fatalf("deleted %v, settled %v", fx.Deleted, fx.Settled)
	}
	if fx = l.apply(AppendRemove(nil, 1, 1, 5, mq.DeadLettered), AppendDelete(nil, 1)); len(fx.Deleted) != 1 || l.s.Queue(1) != nil {
		t.Error("queue not deleted after its handovers finished")
	}
}

func TestHandoverBlocksRelocation(t *testing.T) {
	l := newLogWithMessages(t, 1)
	l.applyBatch(AppendReject(nil, 1, 1, 1))
	if fx := l.apply(AppendStep(nil, StepFreeze, 1, 1, nil)); fx.Relocations[0].Done {
		t.Error("StepFreeze succeeded with a pending handover")
	}
}

func TestRemovalsOfOlderPartsAreNotCounted(t *testing.T) {
	l := &testLog{t: t, s: New(), term: 1, batch: 1}
	l.apply(appendPlainBatch(nil, Origin{1, 1, 1}, AppendSettle(enqueueOps(10, 1), 1, 1, 3)))
	l.apply(AppendRemove(nil, 1, 3, 5, mq.Expired), AppendRemove(nil, 1, 3, 5, mq.Expired), appendOlderPurge(nil, 1, 6, nil, 1))
	l.applyBatch(AppendSettle(nil, 1, 7, 7))
	if got, want := l.s.Removals(1), (mq.Removals{mq.Acknowledged: 1, mq.Expired: 2, mq.Purged: 1}); got != want {
		t.Errorf("removals are %v, want %v", got, want)
	}
}

// The source group sends its pending handovers in any order and any number of times, and abandons some of
// them.
func TestReceiptsAcceptEachTicketOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := &testLog{t: t, s: New(), term: 1}
		var pending []Ticket
		var sent [][2]Ticket
		last, accepted := Ticket(0), map[Ticket]bool{}
		send := func(ticket, after Ticket) {
			enqueued := l.receive(ticket, after)
			if enqueued && accepted[ticket] || !enqueued && !accepted[ticket] && slices.Contains(pending, ticket) {
				t.Fatalf("ticket %d: accepted = %v, accepted earlier = %v", ticket, enqueued, accepted[ticket])
			}
			accepted[ticket] = accepted[ticket] || enqueued
		}
		for range rapid.IntRange(1, 200).Draw(t, "steps") {
			i, kind := rapid.IntRange(0, max(0, len(pending)-1)).Draw(t, "which"), rapid.IntRange(0, 4).Draw(t, "kind")
			switch {
			case kind == 0 || len(pending) == 0:
				last += Ticket(rapid.IntRange(1, 3).Draw(t, "tickets of other queues"))
				pending = append(pending, last)
			case kind == 1:
				pending = slices.Delete(pending, i, i+1)
			case kind == 2 && len(sent) > 0:
				resent := rapid.SampledFrom(sent).Draw(t, "late")
				send(resent[0], resent[1])
			default:
				sent = append(sent, [2]Ticket{pending[i], append([]Ticket{0}, pending...)[i]})
				send(pending[i], sent[len(sent)-1][1])
			}
		}
		l.s = snapshotRoundTrip(t, l.s)
		send(last+1, 0)
		if len(l.s.Queue(1).receiptsOf(7).doneRanges) != 1 {
			t.Fatalf("receipts = %v with no open tickets, want one range", l.s.Queue(1).receiptsOf(7).doneRanges)
		}
	})
}

func TestHandoversAndRemovalsSurviveSnapshots(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const n = 12
		original, restarted := newLogWithMessages(t, n), newLogWithMessages(t, n)
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			kind, seq := rapid.IntRange(0, 7).Draw(t, "kind"), mq.Seq(rapid.IntRange(1, n).Draw(t, "seq"))
			for _, l := range []*testLog{original, restarted} {
				h, _ := l.s.Queue(1).Handover(seq)
				switch kind {
				case int(Begin), int(Route), int(Abandon):
					l.applyStage(Stage(kind), h.Ticket, seq, seq+1)
				case 3:
					l.applyBatch(AppendReject(nil, 1, seq, seq+2))
				case 4:
					l.applyBatch(AppendSettle(nil, 1, seq, seq))
				case 5:
					l.apply(AppendRemove(nil, 1, seq, seq+1, mq.Moved))
				default:
					l.receive(Ticket(2*seq), Ticket(2*seq-1))
				}
			}
			restarted.s = snapshotRoundTrip(t, restarted.s)
			if original.s.Digest() != restarted.s.Digest() || !bytes.Equal(original.s.AppendTo(nil), restarted.s.AppendTo(nil)) {
				t.Fatalf("the states differ after a snapshot")
			}
			if err := original.s.Audit(); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestCorruptHandoverDataDoesNotPanic(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := newLogWithMessages(t, 4)
		handoverOp := AppendEnqueueHandover(nil, &Identity{Source: 7, Ticket: 9, After: []Ticket{3, 4}}, 0, nil, []mq.QueueID{1, 2}, 0, 0, 0, mq.NewContent("", "", nil, 0))
		entry := AppendBatch(AppendEntry(nil, 1, 0), Origin{Node: 2, Incarnation: 1, Seq: 1}, AppendReject(handoverOp, 1, 1, 2))
		entry = AppendHandover(entry, &HandoverOp{Stage: Begin, Queue: 1, Seqs: []mq.Seq{1, 3}, Address: []byte("a")})
		entry = AppendRemove(appendStartCounting(entry), 1, 4, 4, mq.Expired)
		before := l.s.Hash()
		if err := l.s.Apply(1, corrupt(t, entry), &Effects{}); err != nil && l.s.Hash() != before {
			t.Fatalf("a failed entry changed the state: %v", err)
		}
		_ = New().Restore(corrupt(t, snapshotRoundTrip(t, l.s).AppendTo(nil))) // must not panic
	})
}

func TestQueueAcceptsTicketOnlyAfterItsPredecessor(t *testing.T) {
	l := &testLog{t: t, s: New(), term: 1}
	for i, step := range []struct {
		ticket, after, wantReceived Ticket
		want                        EnqueueResult
	}{{5, 3, 0, OutOfOrder}, {3, 0, 3, Stored}, {9, 5, 3, OutOfOrder}, {5, 3, 5, Stored}, {3, 0, 5, Stored}, {12, 0, 12, Stored}} {
		id := &Identity{Source: 7, Ticket: step.ticket, After: []Ticket{step.after}}
		op := AppendEnqueueHandover(nil, id, 0, nil, []mq.QueueID{1}, 0, 0, 0, mq.NewContent("", "", nil, 0))
		got := Stored
		for _, x := range l.apply(AppendBatch(nil, Origin{Node: 1, Incarnation: 1, Seq: uint64(i + 1)}, op)).Results[0].Refused {
			got = x.Result
		}
		received := l.s.Queue(1).ReceivedUpTo(7)
		if got != step.want || received != step.wantReceived {
			t.Errorf("step %+v has the result %d, and the queue has the tickets up to %d", step, got, received)
		}
		l.restart()
	}
}

// restart replaces the state by its snapshot.
func (l *testLog) restart() {
	err := l.s.Restore(l.s.AppendTo(nil))
	if err != nil {
		l.t.Fatalf("%v", err)
	}
}

func TestReplicasAgreeOnTurnsOnceTheyAreKept(t *testing.T) {
	running, restarted := newLogWithMessages(t, 4), newLogWithMessages(t, 4)
	for _, seq := range []mq.Seq{1, 4, 2, 3} {
		for _, l := range []*testLog{running, restarted} {
			if seq != 1 {
				l.apply(AppendKeepTurns(nil))
			}
			l.applyBatch(AppendReject(nil, 1, seq, seq))
		}
		restarted.restart()
	}
	var turns []uint64
	for h := range restarted.s.Queue(1).Handovers() {
		turns = append(turns, h.Turn)
	}
	if !slices.Equal(turns, []uint64{0, 2, 3, 1}) || running.s.Hash() != restarted.s.Hash() {
		t.Errorf("the turns are %v, want the order of the rejects on both replicas", turns)
	}
}
