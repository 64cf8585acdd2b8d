package handover

import (
	"testing"

	"warren/broker/route"
)

func TestAGroupCountsAsSilentOnlyWhileAnOverdueLetterWaitsForIt(t *testing.T) {
	var transit Transit
	x := &Letter{parcel: route.Parcel{Targets: []route.Target{{Group: 2}}}}
	overdue, follower := stalled{letter: x, overdue: true}, stalled{letter: x}
	transit.countStalled(overdue, 1)
	transit.countStalled(follower, 1)
	if silent, _ := transit.silence(x.parcel.Targets); !silent {
		t.Error("the group is not silent while a letter is overdue")
	}
	transit.countStalled(overdue, -1)
	if silent, _ := transit.silence(x.parcel.Targets); silent {
		t.Error("the group is silent after it has answered")
	}
}
