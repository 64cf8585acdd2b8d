package transport

import (
	"testing"
	"time"

	"warren/cluster/clustertest"
)

func TestLeaseRequiresQuorumInTerm(t *testing.T) {
	now := time.Now()
	var a ackTable
	a.record("b", 5, now.Add(-time.Second))
	voters := []string{"a", "b", "c"}
	for _, c := range []struct {
		name string
		term uint64
		self string
		age  time.Duration
		want bool
	}{
		{"recent ack", 5, "a", 2 * time.Second, true},
		{"too old", 5, "a", time.Second / 2, false},
		{"another term", 6, "a", 2 * time.Second, false},
		{"not a voter itself", 5, "x", 2 * time.Second, false},
	} {
		if got := a.hasLease(c.term, voters, c.self, now.Add(-c.age)); got != c.want {
			t.Errorf("%s: hasLease = %t", c.name, got)
		}
	}
	if !a.hasLease(9, []string{"a"}, "a", now) {
		t.Error("a lone voter has no lease")
	}
	a.suspend()
	if a.hasLease(5, voters, "a", now.Add(-2*time.Second)) {
		t.Error("hasLease = true while the lease is suspended")
	}
	a.record("b", 6, now)
	if !a.hasLease(6, voters, "a", now.Add(-time.Second)) {
		t.Error("no lease in a later term")
	}
}

func TestLeaseIgnoresInvalidatedAcks(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		var a ackTable
		voters, begin := []string{"a", "b", "c"}, time.Now()
		hasLease := func(term uint64) bool { return a.hasLease(term, voters, "a", begin.Add(-time.Minute)) }
		a.record("b", 5, begin)
		if !hasLease(5) {
			t.Fatal("no lease after an ack")
		}
		clustertest.Pause(time.Second)
		a.invalidate("b")
		if hasLease(5) {
			t.Error("the invalidated ack still counts")
		}
		for _, term := range []uint64{5, 6} {
			a.record("b", term, begin.Add(time.Second/2))
			if hasLease(term) {
				t.Errorf("term %d: an ack that was in flight counts", term)
			}
		}
		clustertest.Pause(time.Millisecond)
		a.record("b", 6, time.Now())
		if !hasLease(6) {
			t.Error("an ack sent after the invalidation does not count")
		}
	})
}
