package meta

import (
	"bytes"
	"slices"
	"testing"

	"warren/mq"
)

func TestRelocationFirstOutcomeWins(t *testing.T) {
	l := newLog(t)
	id := l.mustApply(durableQueue("q")).Value.(Declared).Queue.ID
	queue := func() *Queue { return l.state.View().QueueByID(id) }
	l.mustApply(QueueLeave{ID: id, To: 2})
	first := queue().Leaving.Attempt
	l.mustApply(QueueLeave{ID: id, To: 2}) // retry
	if queue().Leaving.Attempt != first || AttemptedAt(first) == 0 {
		t.Errorf("a repeated QueueLeave began attempt %d, want the first attempt to continue", queue().Leaving.Attempt)
	}
	if r := l.mustApply(QueueRelocate{ID: id, Attempt: first, Abort: true}); r.Value != true || queue().Group != 1 || queue().Leaving != nil {
		t.Errorf("queue after abort = %+v, want it in group 1 with no pending relocation", queue())
	}
	if r := l.mustApply(QueueRelocate{ID: id, Attempt: first}); r.Value != false || queue().Group != 1 {
		t.Error("an aborted attempt was completed")
	}
	l.mustApply(QueueLeave{ID: id, To: 2})
	second := queue().Leaving.Attempt
	if second <= first {
		t.Errorf("second attempt number = %d, want more than %d", second, first)
	}
	_, changes := l.apply(QueueRelocate{ID: id, Attempt: second})
	if c, ok := changes[0].(QueueRelocated); !ok || c.From != 1 || c.Queue != queue() || queue().Group != 2 || queue().Arrived != l.index {
		t.Errorf("queue was not relocated: changes = %+v", changes)
	}
	if r := l.mustApply(QueueRelocate{ID: id, Attempt: second, Abort: true}); r.Value != false || queue().Group != 2 {
		t.Error("a completed attempt was aborted")
	}
	countIn := func(g mq.GroupID) int { return len(slices.Collect(l.state.View().QueuesOf(g))) }
	if countIn(1) != 0 || countIn(2) != 1 || len(slices.Collect(l.state.View().RelocatingQueuesOf(1))) != 0 {
		t.Errorf("%d queues in the first group, %d in the second; want 0 and 1, and no pending relocation", countIn(1), countIn(2))
	}
}

func TestQueueLeaveValidation(t *testing.T) {
	l := newLog(t)
	id := l.mustApply(durableQueue("q")).Value.(Declared).Queue.ID
	transient := l.mustApply(exclusiveQueue("own", l.beginIncarnation("n1"), 1)).Value.(Declared).Queue.ID
	for _, op := range []QueueLeave{{id, 1}, {id, 3}, {transient, 1}, {id + 1, 2}} {
		if r := l.applyOne(op); r.Err == nil {
			t.Errorf("%+v succeeded, want an error", op)
		}
	}
	l.mustApply(QueueLeave{ID: id, To: 2})
	l.mustApply(QueueDelete{VHost: "/", Name: "q"})
	if len(slices.Collect(l.state.View().RelocatingQueuesOf(1))) != 0 {
		t.Error("a deleted queue has a pending relocation")
	}
}

func TestRelocationSurvivesSnapshot(t *testing.T) {
	l := newLog(t)
	a, b := l.mustApply(durableQueue("a")).Value.(Declared).Queue.ID, l.mustApply(durableQueue("b")).Value.(Declared).Queue.ID
	for _, id := range []mq.QueueID{a, b} {
		l.mustApply(QueueLeave{ID: id, To: 2})
	}
	l.mustApply(QueueRelocate{ID: b, Attempt: l.state.View().QueueByID(b).Leaving.Attempt})
	s := New()
	if err := s.Restore(l.state.View().AppendTo(nil)); err != nil {
		t.Fatal(err)
	}
	v := s.View()
	if q := v.QueueByID(a); q.Leaving == nil || *q.Leaving != *l.state.View().QueueByID(a).Leaving || len(slices.Collect(v.RelocatingQueuesOf(1))) != 1 {
		t.Errorf("restored queue a = %+v, want its relocation still pending", q)
	}
	if q := v.QueueByID(b); q.Group != 2 || q.Arrived == 0 {
		t.Errorf("restored queue b = %+v, want it relocated to group 2", q)
	}
	if !bytes.Equal(v.AppendTo(nil), l.state.View().AppendTo(nil)) {
		t.Error("a restored replica differs")
	}
}

func TestConditionalOpsCheckExpectedState(t *testing.T) {
	move := func(l *testLog, id mq.QueueID, to mq.GroupID) {
		l.mustApply(QueueLeave{ID: id, To: to})
		l.mustApply(QueueRelocate{ID: id, Attempt: l.state.View().QueueByID(id).Leaving.Attempt})
	}
	expiresPolicy := PolicySet{Policy{VHost: "/", Name: "p", Pattern: "q", ApplyTo: ApplyToAll, Definition: mq.Table{{Key: "expires", Value: int64(5)}}}}
	for name, c := range map[string]struct {
		interleave                  func(l *testLog, id mq.QueueID)
		wantRelocation, wantDeleted bool
	}{
		"unchanged":      {func(*testLog, mq.QueueID) {}, true, true},
		"moved":          {func(l *testLog, id mq.QueueID) { move(l, id, 2) }, false, false},
		"moved and back": {func(l *testLog, id mq.QueueID) { move(l, id, 2); move(l, id, 1) }, false, false},
		"policy cleared": {func(l *testLog, _ mq.QueueID) { l.mustApply(PolicyClear{VHost: "/", Name: "p"}) }, true, false},
	} {
		l := newLog(t)
		l.mustApply(expiresPolicy)
		q := l.mustApply(durableQueue("q")).Value.(Declared).Queue
		decisionView := Certify(l.state.View())
		c.interleave(l, q.ID)
		l.mustApply(decisionView.LeaveOp(q, 2))
		if relocating := l.state.View().QueueByID(q.ID).Leaving != nil; relocating != c.wantRelocation {
			t.Errorf("%s: relocation begun = %v, want %v", name, relocating, c.wantRelocation)
		}
		l.mustApply(olderDeletion(q))
		if deleted := l.state.View().QueueByID(q.ID) == nil; deleted != c.wantDeleted {
			t.Errorf("%s: deleted = %v, want %v", name, deleted, c.wantDeleted)
		}
	}
}

func TestTransientQueueRelocation(t *testing.T) {
	l := newLog(t)
	l.mustApply(NodePut{ID: "n3", Name: "n3"})
	first, second, third := l.beginIncarnation("n1"), l.beginIncarnation("n2"), l.beginIncarnation("n3")
	declare := func(op QueueDeclare) mq.QueueID { return l.mustApply(op).Value.(Declared).Queue.ID }
	id := declare(QueueDeclare{VHost: "/", Name: "q", Owner: first, Group: mq.LocalGroup(first)})
	queue := func() *Queue { return l.state.View().QueueByID(id) }
	if l.applyOne(QueueLeave{id, mq.LocalGroup(second)}).Err == nil {
		t.Error("a transient queue began to move in the log of an older release")
	}
	l.mustApply(SetLevel(levelEvacuation))
	for _, op := range []QueueLeave{
		{id, 1}, {id, mq.LocalGroup(third + 100)},
		{declare(exclusiveQueue("exclusive", first, 1)), mq.LocalGroup(second)},
		{declare(durableQueue("durable")), mq.LocalGroup(second)},
	} {
		if l.applyOne(op).Err == nil {
			t.Errorf("%+v succeeded, want an error", op)
		}
	}

	l.mustApply(QueueLeave{id, mq.LocalGroup(third)})
	l.mustApply(IncarnationEnd{Incarnation: third})
	l.mustApply(QueueRelocate{ID: id, Attempt: queue().Leaving.Attempt})
	if q := queue(); q.Owner != first || q.Group != mq.LocalGroup(first) || q.Leaving != nil {
		t.Fatalf("queue after a move to an ended incarnation = %+v, want it with its first owner", q)
	}

	l.mustApply(QueueLeave{id, mq.LocalGroup(second)})
	l.mustApply(QueueRelocate{ID: id, Attempt: queue().Leaving.Attempt})
	l.mustApply(IncarnationEnd{Incarnation: first})
	if q := queue(); q == nil || q.Owner != second || q.Group != mq.LocalGroup(second) {
		t.Fatalf("moved queue = %+v, want it with its second owner", q)
	}
	l.mustApply(IncarnationEnd{Incarnation: second})
	if queue() != nil {
		t.Error("the queue outlived its second owner")
	}
}
