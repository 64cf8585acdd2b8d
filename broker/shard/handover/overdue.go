package handover

import (
	"sync"

	"warren/broker/route"
)

// awaitedTargets tracks which targets of a sent transfer have not responded. While the transfer is overdue, their
// groups count as unresponsive. The groups of its other targets must not, because the node would then hold back all
// handovers to them for as long as one unrelated group is unavailable.
type awaitedTargets struct {
	transit *Transit
	targets []route.Target

	mu      sync.Mutex // precedes Transit.mu
	results []int      // by target, the number of its queues that have a result
	overdue bool
}

func (t *Transit) awaitTargets(targets []route.Target) *awaitedTargets {
	return &awaitedTargets{transit: t, targets: targets, results: make([]int, len(targets))}
}

func (a *awaitedTargets) hasResponded(target int) bool {
	return a.results[target] == len(a.targets[target].Queues)
}

// CountResults implements route.ParcelProgress.
func (a *awaitedTargets) CountResults(target, queues int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.results[target] += queues
	if a.overdue && queues > 0 && a.hasResponded(target) {
		a.transit.countOverdue(a.targets[target].Group, -1)
	}
}

// setOverdue starts or stops counting the groups that have not responded.
func (a *awaitedTargets) setOverdue(overdue bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.overdue == overdue {
		return
	}
	a.overdue = overdue
	change := -1
	if overdue {
		change = 1
	}
	for i := range a.targets {
		if !a.hasResponded(i) {
			a.transit.countOverdue(a.targets[i].Group, change)
		}
	}
}
