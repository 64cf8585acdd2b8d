package handover

import (
	"testing"

	"warren/broker/route"
)

func TestGroupUnresponsiveOnlyWhileOverdue(t *testing.T) {
	var transit Transit
	x := &Transfer{parcel: route.Parcel{Targets: []route.Target{{Group: 2}}}}
	overdue, follower := stalledTransfer{transfer: x, overdue: true}, stalledTransfer{transfer: x}
	transit.countStalled(overdue, 1)
	transit.countStalled(follower, 1)
	if transit.stallStatus(x.parcel.Targets).group != 2 {
		t.Error("unresponsive = false with an overdue transfer, want true")
	}
	transit.countStalled(overdue, -1)
	if transit.stallStatus(x.parcel.Targets).group != noGroup {
		t.Error("unresponsive = true without an overdue transfer, want false")
	}
}
