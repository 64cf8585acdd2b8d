package streamactive

import (
	"context"
	"slices"
	"testing"
	"time"

	"warren/mq"
)

// submit sends r a report from one node of the cluster a, b, c, at the given time after the term began.
// granted is the verdict for the report's first consumer.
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
		t.Error("not granted after all earlier leases have expired")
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
		t.Errorf("active consumer granted = %v, then %v; waiting consumer granted = %v; want true, true, false", early, late, first)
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

// A renewal that arrives after the lease has expired must not activate the consumer, because another leader
// may have chosen a successor meanwhile.
func TestLateRenewalDoesNotActivateConsumer(t *testing.T) {
	m := &member{Consumer: *consumer(1, waiting), reported: active, turns: make(chan context.Context, 1), client: NewClient(nil, nil)}
	defer m.client.Close()
	m.applyLocked(verdict{rank: 1, granted: true}, time.Now().Add(time.Hour))
	if m.Active() {
		t.Error("the consumer became active after a late renewal")
	}
}
