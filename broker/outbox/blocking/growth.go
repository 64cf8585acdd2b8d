package blocking

import (
	"math"
	"sync/atomic"
)

// A step is at least 1/stepsPerQuotaMax of a quota, so that a vhost at its quota is not measured for each message.
const stepsPerQuotaMax = 200

// growthSignal asks for a measurement before a quota can be passed unnoticed. A timer could not do that: it would have to
// wake an idle node a hundred times a second to keep up with a fast publisher.
type growthSignal struct {
	step  atomic.Int64 // 0 while no vhost has a quota
	grown atomic.Int64 // since the last signal
	due   chan struct{}
}

// setStep lets all nodes together take half of the least that any quota has left.
func (g *growthSignal) setStep(quotas map[string]Quota, nodes int) {
	if len(quotas) == 0 {
		g.step.Store(0)
		return
	}

	step := int64(math.MaxInt64)
	for _, q := range quotas {
		share := (q.MaxBytes - q.UsedBytes) / int64(2*max(nodes, 1))
		step = min(step, max(share, q.MaxBytes/stepsPerQuotaMax, 1))
	}

	g.step.Store(step)
	g.add(0)
}

func (g *growthSignal) add(bytes int64) {
	if g.grown.Add(bytes) < g.step.Load() {
		return
	}

	g.grown.Store(0)
	select {
	case g.due <- struct{}{}:
	default:
	}
}

// CountsGrowth reports whether CountGrowth is needed. The Table may be nil.
func (t *Table) CountsGrowth() bool { return t != nil && t.growth.step.Load() != 0 }

// CountGrowth is called with the bytes that a group under this node's leadership has gained. It does not block.
func (t *Table) CountGrowth(bytes int64) { t.growth.add(bytes) }

// GrowthSignal receives a value when this node's QuotaReport must be renewed.
func (t *Table) GrowthSignal() <-chan struct{} { return t.growth.due }
