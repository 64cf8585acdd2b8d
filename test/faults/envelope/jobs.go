package envelope

import "math/rand/v2"

// addJobs sometimes lets several messages of a key be out at once, and lets the queues schedule the messages. It has its
// own random numbers, so that it changes nothing else in a load.
func addJobs(l Load, seed uint64) Load {
	g := generator{rand.New(rand.NewPCG(seed, 0x6a6f6273))}
	withJobs := l
	if g.oneIn(2) {
		withJobs.Concurrency = g.logUniform(2, 1000)
	}

	scheduled := withJobs
	scheduled.DelayedBy, scheduled.Delay = delayedByQueue, g.logUniform(100, 3000)
	scheduled = scheduled.nearestFeasible()
	if g.oneIn(3) && scheduled.DelayedBy == delayedByQueue && scheduled.estimatedCost() <= costMax {
		return scheduled
	}
	return withJobs.nearestFeasible()
}

func (l *Load) fitJobs() {
	if l.Keys == 0 {
		l.Concurrency = 1
	}

	// A message that is published after its time is not delayed, so a full queue would refuse it.
	reachesQueues := l.PublishProtocol == amqp && l.Link == none && l.Relay == 0 && l.Kind != stream && !l.usesMQTT()
	if l.Delay == 0 || l.Limit > 0 || !reachesQueues {
		l.DelayedBy = delayedByExchange
	}
}
