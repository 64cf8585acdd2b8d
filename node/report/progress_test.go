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

func TestEarlierCommitIsRemembered(t *testing.T) {
	p := observeFor(30, func(i uint64) replicaSample { return replicaSample{commit: 100 * i} })
	if p.EarlierCommit != 2600 {
		t.Errorf("got %+v, want the commit index of four seconds ago", p)
	}
}

func TestBusyReplicaIsNotStuck(t *testing.T) {
	var tracker progressTracker
	for i := range uint64(10) {
		tracker.observe(time.Unix(int64(i), 0), []replicaSample{{group: 1, commit: 100 * i, applied: i}})
		if tracker.isStuck(1) {
			t.Fatalf("stuck after %d s", i)
		}
	}
}

func TestReplicaThatReceivesOnlyHeartbeatsIsStuck(t *testing.T) {
	var tracker progressTracker
	for i := range int64(3) {
		tracker.observe(time.Unix(i, 0), []replicaSample{{group: 1, commit: 5, applied: 5, leaderCommit: 6}})
	}
	if !tracker.isStuck(1) {
		t.Error("the replica is not stuck")
	}
}

func TestReplicaChangeIsTimedFromItsLastStep(t *testing.T) {
	desired := []string{"a", "b", "c", "d", "e"}
	sample := func(i uint64) replicaSample { return replicaSample{voters: desired[:3+i/20], desired: desired} }
	if during, after := observeFor(30, sample), observeFor(50, sample); during.ChangingMs != 9000 || after.ChangingMs != 0 {
		t.Errorf("changing for %d ms and then %d ms, want 9000 and 0", during.ChangingMs, after.ChangingMs)
	}
}
