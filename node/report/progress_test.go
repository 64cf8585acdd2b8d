package report

import (
	"testing"
	"time"

	"warren/management/api"
)

// observeFor observes a replica once a second, and returns its description at the last observation.
func observeFor(seconds int, sample func(second uint64) replicaSample) api.ReplicaProgress {
	var t progressTracker
	var samples []replicaSample
	for i := range seconds + 1 {
		samples = []replicaSample{sample(uint64(i))}
		t.observe(time.Unix(int64(i), 0), samples)
	}
	return t.describe(time.Unix(int64(seconds), 0), samples)[0]
}

func TestBusyGroupIsNotStalled(t *testing.T) {
	p := observeFor(30, func(i uint64) replicaSample { return replicaSample{leads: true, commit: 100 * i, last: 100*i + 50} })
	if p.UncommittedMs != 0 || p.EarlierCommit != 2600 {
		t.Errorf("got %+v, want no stall and the commit index of four seconds ago", p)
	}
}

func TestLeaderThatCommitsNothing(t *testing.T) {
	for _, c := range []struct {
		sample replicaSample
		wantMs int64
	}{{replicaSample{leads: true, commit: 5, last: 6}, 29_000}, {replicaSample{leads: true, commit: 5, last: 5}, 0}, {replicaSample{commit: 5, last: 6}, 0}} {
		if p := observeFor(30, func(uint64) replicaSample { return c.sample }); p.UncommittedMs != c.wantMs {
			t.Errorf("%+v: uncommitted for %d ms, want %d", c.sample, p.UncommittedMs, c.wantMs)
		}
	}
}

func TestReplicaChangeIsTimedFromItsLastStep(t *testing.T) {
	desired := []string{"a", "b", "c", "d", "e"}
	sample := func(i uint64) replicaSample { return replicaSample{voters: desired[:3+i/20], desired: desired} }
	if during, after := observeFor(30, sample), observeFor(50, sample); during.ChangingMs != 9000 || after.ChangingMs != 0 {
		t.Errorf("changing for %d ms and then %d ms, want 9000 and 0", during.ChangingMs, after.ChangingMs)
	}
}
