package pump

import (
	"context"
	"fmt"
	"math"
)

// count is the progress towards Config.Limit.
type count struct {
	admitted int64 // deliveries within the limit
	settled  int64 // acknowledged, and committed if the channel has transactions
	saved    int64 // the value of settled at the last checkpoint
	saving   bool
	due      bool // a tick has passed since the last checkpoint
}

// admit reports whether another delivery is within the limit, and counts it.
func (p *pump) admit() bool {
	if p.Limit > 0 && p.count.admitted == p.Limit {
		return false
	}
	p.count.admitted++
	return true
}

func (p *pump) remaining() int64 {
	if p.Limit <= 0 {
		return -1
	}
	return p.Limit - p.count.settled
}

func (p *pump) finished() bool {
	if p.pending() > 0 {
		return false
	}
	return p.remaining() == 0 || p.UntilEmpty && p.backlog.drained && !p.backlog.changed && p.unsettled() == 0
}

func (p *pump) usesCheckpoints() bool { return p.Limit > 0 && p.Checkpoint != nil }

// checkpointCapacity returns the number of messages that may be published before the next checkpoint.
func (p *pump) checkpointCapacity() int {
	if !p.usesCheckpoints() {
		return math.MaxInt
	}
	published := p.count.admitted - int64(len(p.waiting))
	return int(p.count.saved + 3*int64(p.Prefetch) - published)
}

// checkpoint stores the remaining count when that is due. The count includes only acknowledged messages, so a
// crash makes the link forward too many messages rather than too few.
func (p *pump) checkpoint() {
	c := &p.count
	if !p.usesCheckpoints() || c.saving || c.settled == c.saved || !c.due && c.settled-c.saved < int64(p.Prefetch) {
		return
	}
	c.due = false
	settled, remaining := c.settled, p.remaining()
	p.startCall(&c.saving, func(ctx context.Context) error {
		if err := p.Checkpoint(ctx, remaining); err != nil {
			return fmt.Errorf("cannot store the remaining count: %w", err)
		}
		return nil
	}, func() { c.saved = settled })
}
