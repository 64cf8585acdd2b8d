package meta

import (
	"bytes"
	"slices"
	"strconv"
	"testing"

	"warren/mq"
)

func TestAQueueIsInOneGroupWhateverIsSaidOfItsWay(t *testing.T) {
	l := newLog(t)
	id := l.must(durable("q")).Value.(Declared).Queue.ID
	queue := func() *Queue { return l.state.View().QueueByID(id) }
	l.must(QueueLeave{ID: id, To: 2})
	first := queue().Leaving.Attempt
	l.must(QueueLeave{ID: id, To: 2}) // asked again
	if queue().Leaving.Attempt != first || AttemptedAt(first) == 0 {
		t.Errorf("a question that comes twice begins twice: %d", queue().Leaving.Attempt)
	}
	if r := l.must(QueueRegroup{ID: id, Attempt: first, Stays: true}); r.Value != true || queue().Group != 1 || queue().Leaving != nil {
		t.Errorf("it does not stay: %+v", queue())
	}
	if r := l.must(QueueRegroup{ID: id, Attempt: first}); r.Value != false || queue().Group != 1 {
		t.Error("it goes after it was said that it stays")
	}
	l.must(QueueLeave{ID: id, To: 2})
	second := queue().Leaving.Attempt
	if second <= first {
		t.Errorf("attempt %d follows %d", second, first)
	}
	_, changes := l.apply(QueueRegroup{ID: id, Attempt: second})
	if c, ok := changes[0].(QueueRegrouped); !ok || c.From != 1 || c.Queue != queue() || queue().Group != 2 || queue().Arrived != l.index {
		t.Errorf("it does not go: %+v", changes)
	}
	if r := l.must(QueueRegroup{ID: id, Attempt: second, Stays: true}); r.Value != false || queue().Group != 2 {
		t.Error("it comes back after it has gone")
	}
	in := func(g mq.GroupID) int { return len(slices.Collect(l.state.View().QueuesOf(g))) }
	if in(1) != 0 || in(2) != 1 || len(slices.Collect(l.state.View().LeavingOf(1))) != 0 {
		t.Errorf("%d queues in the first group, %d in the second", in(1), in(2))
	}
}

func TestOnlyADurableQueueGoesToAGroupThatIsThere(t *testing.T) {
	l := newLog(t)
	id := l.must(durable("q")).Value.(Declared).Queue.ID
	own := l.must(exclusive("own", l.session("n1"), 1)).Value.(Declared).Queue.ID
	for _, op := range []QueueLeave{{id, 1}, {id, 3}, {own, 1}, {id + 1, 2}} {
		if r := l.do(op); r.Err == nil {
			t.Errorf("%+v is not refused", op)
		}
	}
	l.must(QueueLeave{ID: id, To: 2})
	l.must(QueueDelete{VHost: "/", Name: "q"})
	if len(slices.Collect(l.state.View().LeavingOf(1))) != 0 {
		t.Error("a deleted queue is still on its way")
	}
}

func TestTheWayOfAQueueIsInSnapshots(t *testing.T) {
	l := newLog(t)
	a, b := l.must(durable("a")).Value.(Declared).Queue.ID, l.must(durable("b")).Value.(Declared).Queue.ID
	for _, id := range []mq.QueueID{a, b} {
		l.must(QueueLeave{ID: id, To: 2})
	}
	l.must(QueueRegroup{ID: b, Attempt: l.state.View().QueueByID(b).Leaving.Attempt})
	s := New()
	if err := s.Restore(l.state.View().AppendTo(nil)); err != nil {
		t.Fatal(err)
	}
	v := s.View()
	if q := v.QueueByID(a); q.Leaving == nil || *q.Leaving != *l.state.View().QueueByID(a).Leaving || len(slices.Collect(v.LeavingOf(1))) != 1 {
		t.Errorf("got %+v", q)
	}
	if q := v.QueueByID(b); q.Group != 2 || q.Arrived == 0 {
		t.Errorf("got %+v", q)
	}
	if !bytes.Equal(v.AppendTo(nil), l.state.View().AppendTo(nil)) {
		t.Error("a restored replica differs")
	}
}

func TestALeadersOperationChangesNothingInAStateThatItDoesNotExpect(t *testing.T) {
	move := func(l *log, id mq.QueueID, to mq.GroupID) {
		l.must(QueueLeave{ID: id, To: to})
		l.must(QueueRegroup{ID: id, Attempt: l.state.View().QueueByID(id).Leaving.Attempt})
	}
	expires := PolicySet{Policy{VHost: "/", Name: "p", Pattern: "q", ApplyTo: ApplyToAll, Definition: mq.Table{{Key: "expires", Value: int64(5)}}}}
	for name, c := range map[string]struct {
		meanwhile       func(l *log, id mq.QueueID)
		leaves, deletes bool
	}{
		"unchanged":      {func(*log, mq.QueueID) {}, true, true},
		"moved":          {func(l *log, id mq.QueueID) { move(l, id, 2) }, false, false},
		"moved and back": {func(l *log, id mq.QueueID) { move(l, id, 2); move(l, id, 1) }, false, false},
		"policy cleared": {func(l *log, _ mq.QueueID) { l.must(PolicyClear{VHost: "/", Name: "p"}) }, true, false},
	} {
		l := newLog(t)
		l.must(SettingPut{Name: LevelSetting, Value: strconv.Itoa(LevelExpectations)})
		l.must(expires)
		q := l.must(durable("q")).Value.(Declared).Queue
		decided := Certify(l.state.View())
		c.meanwhile(l, q.ID)
		l.must(decided.LeaveOp(q, 2))
		if leaves := l.state.View().QueueByID(q.ID).Leaving != nil; leaves != c.leaves {
			t.Errorf("%s: the move begins: %v", name, leaves)
		}
		l.must(decided.DeleteOp(q))
		if deleted := l.state.View().QueueByID(q.ID) == nil; deleted != c.deletes {
			t.Errorf("%s: the queue is deleted: %v", name, deleted)
		}
	}
}

func TestALeadersOperationsStayReadableForOlderNodes(t *testing.T) {
	l := newLog(t)
	l.must(SettingPut{Name: LevelSetting, Value: strconv.Itoa(LevelExpectations - 1)})
	q := l.must(durable("q")).Value.(Declared).Queue
	c := Certify(l.state.View())
	if leave, del := c.LeaveOp(q, 2), c.DeleteOp(q); leave != (QueueLeave{ID: q.ID, To: 2}) || del != (QueueDelete{IfID: q.ID}) {
		t.Errorf("got %T and %T", leave, del)
	}
}
