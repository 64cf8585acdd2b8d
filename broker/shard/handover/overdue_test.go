package handover

import (
	"maps"
	"slices"
	"testing"

	"warren/broker/route"
	"warren/mq"
)

func TestGroupUnresponsiveOnlyWhileOverdue(t *testing.T) {
	var transit Transit
	targets := []route.Target{{Group: 1, Queues: []mq.QueueID{1}}, {Group: 2, Queues: []mq.QueueID{2, 3}}, {Group: 3, Queues: []mq.QueueID{4}}}
	wantUnresponsive := func(want ...mq.GroupID) {
		t.Helper()
		got := slices.Sorted(maps.Keys(transit.overdueByGroup))
		if !slices.Equal(got, want) {
			t.Errorf("unresponsive groups = %v, want %v", got, want)
		}
	}
	awaited := transit.awaitTargets(targets)
	awaited.setOverdue(false)
	awaited.CountResults(0, 1)
	wantUnresponsive()
	awaited.setOverdue(true)
	awaited.CountResults(1, 1)
	wantUnresponsive(2, 3)
	awaited.CountResults(1, 1)
	wantUnresponsive(3)
	awaited.setOverdue(false)
	awaited.CountResults(2, 1)
	wantUnresponsive()
}
