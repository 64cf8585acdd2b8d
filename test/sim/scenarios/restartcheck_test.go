package scenarios

import (
	"slices"
	"testing"
	"time"
)

// killUnshared kills the nodes that have a replica of group, but none of other.
func (f instantsFixture) killUnshared(group, other []int) (restart func()) {
	var restarts []func()
	for _, i := range group {
		if slices.Contains(other, i) {
			f.Via = i
		} else {
			restarts = append(restarts, f.Kill(f.Node(i)))
		}
	}
	return func() {
		for _, restart := range restarts {
			restart()
		}
	}
}

func TestGroupsThatStartInTurnAreCompared(t *testing.T) {
	skipIfShort(t, "it restarts five nodes")
	simulateInstants(t, 5, func(f instantsFixture) {
		images := f.snapshotAround(deadGroup, f.rejectOne)
		ofJobs, ofDead := f.replicasOf(jobsGroup), f.replicasOf(deadGroup)
		restartDead := f.killUnshared(ofDead, ofJobs)
		check(f.t, f.restore(images))
		f.AwaitReady("jobs", 2)

		restartJobs := f.killUnshared(ofJobs, ofDead)
		restartDead()
		<-time.After(15 * time.Second)
		restartJobs()
		f.Await("the mismatch", func() bool { return f.login() != nil })
	})
}
