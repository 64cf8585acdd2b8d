package meta

import (
	"slices"
	"testing"
)

func TestCompactedQueueIsHiddenAndEndsWithItsVHost(t *testing.T) {
	l := newLog(t)
	l.mustApply(CompactedQueueDeclare{VHost: "/", Name: "x", Group: 1})
	id := l.state.View().CompactedQueue("/", "x").ID
	l.mustApply(CompactedQueueDeclare{VHost: "/", Name: "x", Group: 1})
	l.mustApply(delayedDeclare("x")) // an exchange's internal queue may have the same name
	l.mustApply(ExchangeDelete{VHost: "/", Name: "x"})
	l.mustApply(QueueDelete{VHost: "/", Name: "x"})
	restored := New()
	if err := restored.Restore(l.state.AppendTo(nil)); err != nil {
		t.Fatal(err)
	}
	v := restored.View()
	if q := v.CompactedQueue("/", "x"); q == nil || q.ID != id || q.Role != RoleCompacted {
		t.Fatalf("queue = %+v, want compacted queue %d", q, id)
	}
	if v.Queue("/", "x") != nil || v.QueueCountIn("/") != 0 || len(slices.Collect(v.EachQueue("/"))) != 0 {
		t.Error("the queue is visible to clients")
	}
	l.mustApply(VHostDelete{Name: "/"})
	if v := l.state.View(); !v.IsDeleted(id) || v.CompactedQueue("/", "x") != nil {
		t.Error("the queue has outlived its vhost")
	}
}
