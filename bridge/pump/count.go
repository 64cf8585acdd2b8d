package pump

import (
	"context"
	"fmt"
	"math"
)

// limitProgress is the progress towards Config.Limit.
type limitProgress struct {
	admitted            int64 // deliveries within the limit
	settled             int64 // acknowledged, and committed if the channel has transactions
	settledAtCheckpoint int64
	checkpointRunning   bool
	checkpointDue       bool // a tick has passed since the last checkpoint
}

// admitDelivery reports whether another delivery is within the limit, and counts it.
func (p *pump) admitDelivery() bool {
	if p.Limit > 0 && p.count.admitted == p.Limit {
		return false
	}
	p.count.admitted++
	return true
}

func (p *pump) remainingCount() int64 {
	if p.Limit <= 0 {
		return -1
	}
	return p.Limit - p.count.settled
}

func (p *pump) isFinished() bool {
	if p.pendingCount() > 0 {
		return false
	}
	return p.remainingCount() == 0 || p.UntilEmpty && p.backlog.drained && !p.backlog.sawDeliveries && p.unsettledCount() == 0
}

func (p *pump) usesCheckpoints() bool { return p.Limit > 0 && p.Checkpoint != nil }

// checkpointCapacity returns the number of messages that may be published before the next checkpoint.
func (p *pump) checkpointCapacity() int {
	if !p.usesCheckpoints() {
		return math.MaxInt
	}
	published := p.count.admitted - int64(len(p.waiting))
	return int(p.count.settledAtCheckpoint + 3*int64(p.Prefetch) - published)
}

// checkpointIfDue stores the remaining count when that is due. The count includes only acknowledged messages, so a
// crash makes the link forward too many messages rather than too few.
func (p *pump) checkpointIfDue() {
	c := &p.count
	if !p.usesCheckpoints() || c.checkpointRunning || c.settled == c.settledAtCheckpoint || !c.checkpointDue && c.settled-c.settledAtCheckpoint < int64(p.Prefetch) {
		return
	}
	c.checkpointDue = false
	settled, remaining := c.settled, p.remainingCount()
	p.startCall(&c.checkpointRunning, func(ctx context.Context) error {
		if err := p.Checkpoint(ctx, remaining); err != nil {
			return fmt.Errorf("cannot store the remaining count: %w", err)
		}
		return nil
	}, func() { c.settledAtCheckpoint = settled })
}
