package queue

import (
	"slices"
	"strings"
	"testing"

	"warren/mq"
)

// annotatedReturn returns the parts with which a leader logs the return of one message.
func annotatedReturn(q mq.QueueID, seq mq.Seq, acquired uint32, annotations string) []byte {
	return AppendReturn(AppendAnnotate(nil, q, []Annotated{{seq, acquired, annotations}}), q, []Returned{{q, seq, 0, acquired, 0}})
}

func wantAnnotations(t *testing.T, s *State, want ...string) {
	t.Helper()
	var got []string
	for i := range want {
		got = append(got, s.Queue(1).Annotations(mq.Seq(i+1)))
	}
	if !slices.Equal(got, want) {
		t.Errorf("annotations = %q, want %q", got, want)
	}
}

func TestAnnotationsIndependentOfReturnOrder(t *testing.T) {
	first, second := annotatedReturn(1, 1, 1, "first"), annotatedReturn(1, 1, 2, "second")
	for _, order := range [][][]byte{{first, second}, {second, first}, {first, second, first}, {first, first, second, second}} {
		l := newLogWithMessages(t, 1)
		l.apply(order...)
		wantAnnotations(t, l.s, "second")
	}
}

func TestAnnotationsStayWithTheirMessage(t *testing.T) {
	l := newLogWithMessages(t, 5)
	l.apply(annotatedReturn(1, 4, 1, "four"), annotatedReturn(1, 2, 1, "two"), AppendReturn(nil, 1, []Returned{{1, 3, 1, 1, 0}}), annotatedReturn(1, 9, 1, "not live"))
	wantAnnotations(t, restoreCopy(t, l.s), "", "two", "", "four", "")
	l.applyBatch(AppendSettle(nil, 1, 2, 2))
	wantAnnotations(t, restoreCopy(t, l.s), "", "", "", "four", "")
}

func TestDigestCoversAnnotations(t *testing.T) {
	a, b := newLogWithMessages(t, 1), newLogWithMessages(t, 1)
	a.apply(annotatedReturn(1, 1, 1, "a"))
	b.apply(annotatedReturn(1, 1, 1, "b"))
	if a.s.Digest() == b.s.Digest() {
		t.Error("different annotations have the same digest")
	}
}

func TestOnlyFirstRejectPrependsAnnotations(t *testing.T) {
	l := newLogWithMessages(t, 3)
	l.apply(annotatedReturn(1, 1, 1, "old"))
	ops := AppendRejectAnnotated(nil, 1, 1, 2, []byte("new "))
	if err := CheckOps(ops, func(op Op) {
		if op.Kind != Settle || !op.Rejected || op.Queue != 1 || op.First != 1 || op.Last != 2 {
			t.Errorf("op = %+v, want a reject of 1..2", op)
		}
	}); err != nil {
		t.Fatal(err)
	}
	if staged := l.applyBatch(ops).Staged; len(staged) != 2 {
		t.Errorf("%d messages were rejected, want 2", len(staged))
	}
	l.applyBatch(ops)
	wantAnnotations(t, restoreCopy(t, l.s), "new old", "new ", "")
}

func TestOnlyCommitThatSucceedsAnnotatesItsRejects(t *testing.T) {
	l := newLogWithMessages(t, 4)
	op := CommitOp{ID: 1, Source: 1, Acknowledged: []mq.Seq{9}, Rejected: []mq.Seq{1, 2, 3}}
	op.Annotated = []AnnotatedRejects{{[]mq.Seq{1, 3}, []byte("a\x00")}, {[]mq.Seq{2}, []byte("b")}}
	l.applyBatch(AppendCommit(nil, &op))
	wantAnnotations(t, l.s, "", "", "", "")
	op.Acknowledged = nil
	l.applyBatch(AppendCommit(nil, &op))
	wantAnnotations(t, restoreCopy(t, l.s), "a\x00", "b", "a\x00", "")
}

func TestRelocationKeepsAnnotations(t *testing.T) {
	l, destination := newLogWithMessages(t, 2), New()
	l.apply(annotatedReturn(1, 2, 1, "kept"), AppendRequireView(nil, 1, 7))
	applyStep(t, destination, StepPrepare, 1, nil)
	applyStep(t, destination, StepCopy, 1, copyPayload(l.s, 1, 0))
	if !applyStep(t, destination, StepActivate, 1, l.s.AppendQueue(nil, 1, 2)) {
		t.Fatal("the queue was not activated")
	}
	wantAnnotations(t, restoreCopy(t, destination), "", "kept")
	if got, source := destination.Queue(1).RequiredView(), l.s.Queue(1).RequiredView(); got != 0 || source != 7 {
		t.Errorf("required views = %d at the destination and %d at the source, want 0 and 7", got, source)
	}
}

func TestAnnotationsAreLimited(t *testing.T) {
	const queues, perQueue = groupAnnotationsBytesMax/queueAnnotationsBytesMax + 1, queueAnnotationsBytesMax / annotationsBytesMax
	large := []byte(strings.Repeat("a", annotationsBytesMax-annotationsOverheadBytes))
	l := &testLog{t: t, s: New(), term: 1}
	for id := mq.QueueID(1); id <= queues; id++ {
		l.applyBatch(enqueueOps(perQueue+1, id))
		if fx := l.applyBatch(AppendRejectAnnotated(nil, id, 1, perQueue+1, large)); len(fx.Staged) != perQueue+1 || !slices.Equal(fx.Unannotated, []mq.QueueID{id}) {
			t.Errorf("queue %d: %d messages were rejected, want all; the queues %v are reported as full", id, len(fx.Staged), fx.Unannotated)
		}
		q := l.s.Queue(id)
		if hasSpace := id < queues; (q.Annotations(1) != "") != hasSpace || (q.Annotations(perQueue) != "") != hasSpace || q.Annotations(perQueue+1) != "" {
			t.Errorf("queue %d has %d bytes of annotations", id, q.annotationsBytes())
		}
	}
	l.applyBatch(AppendSettle(nil, 1, 1, 1))
	if got := l.s.AnnotationSpace(l.s.Queue(queues)); got != annotationsBytesMax {
		t.Errorf("space = %d after a message was removed, want %d", got, annotationsBytesMax)
	}
}

func TestMalformedAnnotationsAreRefused(t *testing.T) {
	for _, payload := range [][]byte{nil, {1, 1}, {1, 1, 1}, {1, 1, 1, 0}, {1, 1, 1, 2, 'a'}, {1, 1, 1, 1, 'a', 2}} {
		if New().Apply(term, append(append(AppendEntry(nil, term, 0), partAnnotate, byte(len(payload))), payload...), &Effects{}) == nil {
			t.Errorf("the part %v was applied", payload)
		}
	}
	for _, payload := range [][]byte{nil, {0, 1, 1, 0}, {1, 'a'}, {1, 'a', 1, 1}, {9, 'a', 1, 1, 0}} {
		if CheckOps(append([]byte{byte(RejectAnnotated), byte(len(payload))}, payload...), nil) == nil {
			t.Errorf("the operation %v passed", payload)
		}
	}
}
