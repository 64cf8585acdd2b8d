package envelope

import (
	"math/rand/v2"
	"time"

	"warren/mq/queuearg"
)

// At the peak, a load with Change changes all of its queues at once. Meanwhile its Redeclarers keep declaring them as before.

// The values of Load.Change.
const (
	changeLimit    = "limit"    // a limit in bytes that the load does not reach
	changePriority = "priority" // adds or removes the priorities
	changeSingle   = "single"   // a single active consumer
	changeDurable  = "durable"
)

const (
	unreachedBytes = 1 << 50
	// singlePrefetchMin keeps one consumer from needing far longer than all of them together.
	singlePrefetchMin = 20
	// redeclarationCost is the CPU time that the nodes may need for one redeclaration.
	redeclarationCost = 100 * time.Microsecond
)

// addChange has its own random numbers, so that it changes nothing else in a load.
func addChange(l Load, seed uint64) Load {
	g := generator{rand.New(rand.NewPCG(seed, 0x6368616e6765))}
	if !g.oneIn(3) {
		return l
	}

	l.Change = g.pick(changeLimit, changePriority, changePriority, changeSingle)
	if l.Kind == transient && !g.oneIn(3) {
		l.Change = changeDurable
	}
	if g.oneIn(2) {
		l.Redeclarers = g.logUniform(1, 100)
	}
	l.fitChange()
	return l
}

func (l *Load) fitChange() {
	if !l.canChange() {
		l.Change = changeLimit
	}

	hasOwnPhases := l.Disk > 0 || l.Quota > 0
	if l.Kind == exclusive || l.usesMQTT() || hasOwnPhases {
		l.Change = none
	}
	if l.Change == none {
		l.Redeclarers = 0
	}
}

func (l Load) canChange() bool {
	hasOwnOrder := l.Kind == stream || l.Keys > 0
	switch l.Change {
	case changePriority:
		return !hasOwnOrder
	case changeSingle:
		// The active consumer waits for the deliveries that the others hold.
		isFastAlone := l.Prefetch == 0 || l.Prefetch >= singlePrefetchMin
		return !hasOwnOrder && isFastAlone && l.AckMode != ackHolding
	case changeDurable:
		return l.Kind == transient && l.DeadLimit == 0 // a queue does not move while its dead letters wait
	}
	return true
}

// changeRequest returns the body of the request that changes a queue.
func (l Load) changeRequest() map[string]any {
	set := func(name string, value any) map[string]any { return map[string]any{"set": map[string]any{name: value}} }
	switch {
	case l.Change == changeDurable:
		return map[string]any{"durable": true}
	case l.Change == changeSingle:
		return set("x-single-active-consumer", true)
	case l.Change == changePriority && l.UrgentEvery > 0:
		return map[string]any{"unset": []string{"x-max-priority"}}
	case l.Change == changePriority:
		return set("x-max-priority", 1)
	}
	return set(queuearg.MaxBytes, int64(unreachedBytes))
}

// changeCost is the CPU time that a change may add to estimatedCost. At most, each message is read or stored once more.
func (l Load) changeCost() time.Duration {
	if l.Change == none {
		return 0
	}

	const change, connection = time.Millisecond, 300 * time.Microsecond
	cost := time.Duration(l.Queues*l.Nodes)*change + time.Duration(l.Redeclarers)*connection
	if l.Change != changeLimit {
		l.Kind = durable
		cost += l.estimatedCost()
	}
	return cost
}
