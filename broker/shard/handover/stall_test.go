package handover

import (
	"testing"

	"warren/broker/route"
)

func TestGroupUnresponsiveOnlyWhileOverdue(t *testing.T) {
	var transit Transit
	x := &Letter{parcel: route.Parcel{Targets: []route.Target{{Group: 2}}}}
	overdue, follower := stalled{transfer: x, overdue: true}, stalled{transfer: x}
	transit.countStalled(overdue, 1)
	transit.countStalled(follower, 1)
	if unresponsive, _ := transit.stallStatus(x.parcel.Targets); !unresponsive {
		t.Error("the group is not silent while a letter is overdue")
	}
	transit.countStalled(overdue, -1)
	if unresponsive, _ := transit.stallStatus(x.parcel.Targets); unresponsive {
		t.Error("the group is silent after it has answered")
	}
}
