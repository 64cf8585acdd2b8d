package handover

import (
	"testing"

	"warren/broker/route"
	"warren/mq"
)

func TestAGroupCountsAsSilentOnlyWhileAnOverdueLetterWaitsForIt(t *testing.T) {
	s := stalls{letters: map[uint64]stalled{}, groups: map[mq.GroupID]int{}}
	x := &Letter{parcel: route.Parcel{Targets: []route.Target{{Group: 2}}}}
	for tag, overdue := range map[uint64]bool{1: true, 2: false} {
		s.letters[tag] = stalled{letter: x, overdue: overdue}
		s.count(s.letters[tag], 1)
	}
	if !s.awaits(x) {
		t.Error("the group is not silent while a letter is overdue")
	}
	if s.remove(1); s.awaits(x) {
		t.Error("the group is silent after it has answered")
	}
}
