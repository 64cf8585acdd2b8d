package meta

import (
	"bytes"
	"testing"

	"warren/mq"
)

func delayedDeclare(name string) ExchangeDeclareWithQueue {
	return ExchangeDeclareWithQueue{ExchangeDeclare: ExchangeDeclare{VHost: "/", Name: name, Type: "x-delayed-message", Durable: true}, Role: RoleDelayed, Group: 1}
}

func TestInternalQueueLifecycle(t *testing.T) {
	l := newLog(t)
	l.mustApply(delayedDeclare("later"))
	q := l.state.View().InternalQueueOf("/", "later")
	if q == nil || q.Role != RoleDelayed || q.Group != 1 {
		t.Fatalf("internal queue = %+v, want RoleDelayed in group 1", q)
	}
	if v := l.state.View(); v.QueueByID(q.ID) != q || v.Queue("/", "later") != nil || v.QueueCount() != 0 {
		t.Error("an internal queue must be found by ID only")
	}
	l.mustApply(delayedDeclare("later"))
	if got := l.state.View().InternalQueueOf("/", "later"); got != q {
		t.Errorf("a second declaration created %+v, want the existing queue", got)
	}
	_, changes := l.apply(ExchangeDelete{VHost: "/", Name: "later"})
	if len(changes) != 1 || changes[0] != (QueueDeleted{q}) || l.state.View().QueueByID(q.ID) != nil {
		t.Errorf("changes after ExchangeDelete = %v, want only the deletion of the internal queue", changes)
	}
}

func TestInternalQueueIndependentOfClientQueue(t *testing.T) {
	l := newLog(t)
	l.mustApply(delayedDeclare("orders"))
	l.mustApply(fanoutExchange("x"))
	l.mustApply(durableQueue("orders"))
	l.mustApply(Bind{queueBinding("x", "orders")})
	l.mustApply(ExchangeDelete{VHost: "/", Name: "orders"})
	if v := l.state.View(); v.Queue("/", "orders") == nil || !v.HasBinding(queueBinding("x", "orders")) {
		t.Error("the client's queue, or its binding, was deleted with the internal queue of the same name")
	}
}

func TestInternalQueueCascadingDelete(t *testing.T) {
	l := newLog(t)
	autoDelete := delayedDeclare("auto")
	autoDelete.AutoDelete = true
	l.mustApply(autoDelete)
	l.mustApply(durableQueue("q"))
	l.mustApply(Bind{queueBinding("auto", "q")})
	l.mustApply(Unbind{queueBinding("auto", "q")})
	if l.state.View().InternalQueueOf("/", "auto") != nil {
		t.Error("the internal queue of an auto-deleted exchange remains")
	}
	l.mustApply(delayedDeclare("later"))
	l.mustApply(VHostDelete{Name: "/"})
	for q := range l.state.View().AllQueues() {
		t.Errorf("queue %s remains after VHostDelete", q.Name)
	}
}

// Without the Role flags, an internal queue would be restored as a client queue.
func TestInternalQueuesSurviveSnapshot(t *testing.T) {
	l := newLog(t)
	l.mustApply(delayedDeclare("later"))
	recentHistory := ExchangeDeclareWithQueue{ExchangeDeclare: ExchangeDeclare{VHost: "/", Name: "news", Type: "x-recent-history"}, Role: RoleRecentHistory, Group: 1}
	l.mustApply(recentHistory)
	l.mustApply(ExchangeDeclareWithQueue{ExchangeDeclare: ExchangeDeclare{VHost: "/", Name: "once", Type: "x-message-deduplication"}, Role: RoleDeduplication, Group: 1})
	l.mustApply(durableQueue("later"))
	raw := l.state.AppendTo(nil)
	s := New()
	if err := s.Restore(raw); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(raw, s.AppendTo(nil)) {
		t.Error("restored state differs")
	}
	v := s.View()
	if q := v.InternalQueueOf("/", "later"); q == nil || q.Role != RoleDelayed {
		t.Errorf("internal queue of the delayed exchange = %+v, want RoleDelayed", q)
	}
	if q := v.InternalQueueOf("/", "news"); q == nil || q.Role != RoleRecentHistory {
		t.Errorf("internal queue of the recent-history exchange = %+v, want RoleRecentHistory", q)
	}
	if q := v.InternalQueueOf("/", "once"); q == nil || q.Role != RoleDeduplication {
		t.Errorf("internal queue of the deduplication exchange = %+v, want RoleDeduplication", q)
	}
	if q := v.Queue("/", "later"); q == nil || q.Role != ClientQueue {
		t.Errorf("client queue = %+v, want the role ClientQueue", q)
	}
}

func TestParseUnknownRole(t *testing.T) {
	op := delayedDeclare("later")
	op.Role = 9
	if _, err := ParseOps(AppendOps(nil, op)); err == nil {
		t.Error("ParseOps accepted an unknown role")
	}
}

func TestInternalQueueRequiresGroup(t *testing.T) {
	l := newLog(t)
	op := delayedDeclare("later")
	op.Group = 99
	if r := l.applyOne(op); r.Err == nil || r.Err.Code != mq.InternalError {
		t.Errorf("declaration in a missing group = %+v, want an internal error", r)
	}
	if l.state.View().Exchange("/", "later") != nil {
		t.Error("the exchange was created without its internal queue")
	}
}
