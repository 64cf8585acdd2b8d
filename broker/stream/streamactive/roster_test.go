package streamactive

import (
	"context"
	"slices"
	"testing"
	"time"

	"warren/mq"
)

// submit reports one consumer for a node of the cluster a, b, c, some time after the term began.
func submit(r *roster, from mq.NodeID, after time.Duration, c ...*Consumer) (granted bool, wake []mq.NodeID) {
	r.leaseHolders = []mq.NodeID{"a", "b", "c"}
	verdicts, wake := r.receive(from, c, r.began.Add(after), func(mq.NodeID) bool { return false })
	return len(verdicts) > 0 && verdicts[0].granted, wake
}

func consumer(rank uint64, p phase) *Consumer {
	return &Consumer{Partition: NoPartition, rank: rank, phase: p}
}

func TestNewLeaderWaitsForUnknownLeases(t *testing.T) {
	r := newRoster(2, time.Now())
	if granted, wake := submit(r, "a", 0, consumer(1, waiting)); granted || !slices.Equal(wake, []mq.NodeID{"b", "c"}) {
		t.Errorf("before the other nodes have reported: granted %v, woke %v", granted, wake)
	}
	submit(r, "b", 0)
	if granted, _ := submit(r, "a", leaseDuration, consumer(1, waiting)); granted {
		t.Error("granted while node c may hold a lease")
	}
	if granted, _ := submit(r, "a", leaseWithMargin+1, consumer(1, waiting)); !granted {
		t.Error("not granted after all earlier leases")
	}
}

func TestNewLeaderKeepsTheActiveConsumer(t *testing.T) {
	r := newRoster(2, time.Now())
	submit(r, "a", 0, consumer(1, waiting))
	early, _ := submit(r, "b", 0, consumer(2, active))
	submit(r, "c", 0)
	first, _ := submit(r, "a", 0, consumer(1, waiting))
	late, _ := submit(r, "b", 0, consumer(2, active))
	if !early || first || !late {
		t.Errorf("the active consumer was granted %v and %v, and the first one %v", early, late, first)
	}
}

func TestStoppingConsumerDelaysSuccessor(t *testing.T) {
	r := newRoster(2, time.Now())
	submit(r, "c", 0)
	submit(r, "b", 0, consumer(2, stopping))
	if granted, _ := submit(r, "a", 0, consumer(1, waiting)); granted {
		t.Error("granted while another consumer stops")
	}
	if _, wake := submit(r, "b", 0, consumer(2, waiting)); !slices.Equal(wake, []mq.NodeID{"a"}) {
		t.Errorf("woke %v instead of the successor's node", wake)
	}
}

// Another leader may have chosen a successor since the lease ended.
func TestLateRenewalDoesNotActivateConsumer(t *testing.T) {
	m := &member{Consumer: *consumer(1, waiting), reported: active, turns: make(chan context.Context, 1), client: NewClient(nil, nil)}
	defer m.client.Close()
	m.applyLocked(verdict{rank: 1, granted: true}, time.Now().Add(time.Hour))
	if m.Active() {
		t.Error("the consumer is active")
	}
}
