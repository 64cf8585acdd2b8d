package membership

import (
	"context"
	"time"

	"warren/broker"
	"warren/internal/tick"
	"warren/management/api"
)

// evacuateRetryDelay is how long a drained node waits after it has failed to move a transient queue. An attempt
// copies the queue and can pause its clients.
const evacuateRetryDelay = 30 * time.Second

// evacuation lets a drain wait for the goroutine that moves the transient queues.
type evacuation struct {
	broker   *broker.Broker
	requests chan chan struct{} // each is closed after an attempt that has begun later
	stopped  chan struct{}
}

func newEvacuation(b *broker.Broker) evacuation {
	return evacuation{broker: b, requests: make(chan chan struct{}), stopped: make(chan struct{})}
}

// Evacuate moves transient queues to other nodes while this node is drained, until ctx ends. It looks for them once in
// each interval.
func (m *Maintenance) Evacuate(ctx context.Context, interval time.Duration) {
	e := &m.evacuation
	defer close(e.stopped)

	for due := tick.After(interval); ; {
		var done chan struct{}
		select {
		case <-due:
		case done = <-e.requests:
		case <-ctx.Done():
			return
		}

		if e.broker.EvacuateDrained(ctx) {
			due = tick.After(interval)
		} else {
			due = time.After(evacuateRetryDelay)
		}
		if done != nil && ctx.Err() == nil { // a stop has interrupted the attempt otherwise
			close(done)
		}
	}
}

// UnmovedQueues returns how many transient queues a drained node has not been able to move yet.
func (m *Maintenance) UnmovedQueues() int { return m.evacuation.broker.CountUnevacuated() }

// await returns when each transient queue that can move has had an attempt. A stop has only seconds for them, which is
// too little for a backlog on disk. The end of ctx is no error: the moves go on, and UnmovedQueues counts them.
func (e *evacuation) await(ctx context.Context) error {
	done := make(chan struct{})
	for requests := e.requests; ; {
		select {
		case requests <- done:
			requests = nil
		case <-done:
			return nil
		case <-e.stopped:
			return api.Refused(api.ExitUnavailable, "the node began to stop while it was draining")
		case <-ctx.Done():
			return nil
		}
	}
}
