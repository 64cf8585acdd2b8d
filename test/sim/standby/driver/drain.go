package driver

import (
	"fmt"
	"math"
	"sync"
	"time"

	"warren/test/sim/remote"
	"warren/test/sim/standby/model"
	"warren/test/sim/standby/ops"
)

const (
	// quietTime is how long the final consumers wait for duplicates after the last delivery or due time.
	quietTime = 500 * time.Millisecond
	// drainTimeout is how long they wait for missing messages.
	drainTimeout = 30 * time.Second
)

// drain consumes the messages that remain on the primary.
func (w *workload) drain() error {
	side := w.operator.primary
	if len(w.history.Recreations) > 0 { // one may have ended after its deletion
		if err := remote.CallOnce(w.Clusters[side], 0, vhost, w.declaration(ops.Recreated)); err != nil {
			return err
		}
	}
	var consumers sync.WaitGroup
	defer consumers.Wait()
	start := w.Now()
	for node, queue := range w.allQueues() {
		if queue == ops.Expiring {
			continue
		}
		step := ops.Step{Queue: queue, Count: math.MaxInt, Settlement: ops.Read, Prefetch: 100}
		session, err := remote.Connect(w.Clusters[side], node, vhost, subscription(step)...)
		if err != nil {
			return fmt.Errorf("consume from %s on side %d: %w", queue, side, err)
		}
		defer session.Close()
		session.SetTimeout(time.Hour)
		c := consumer{client: &client{workload: w, session: session, side: side}, step: step, startedAt: start, final: true}
		consumers.Go(c.run)
	}
	for !w.isDrained(start) {
		time.Sleep(max(pollInterval, (w.Now()-start)/4))
	}
	w.drained = true
	return nil
}

func (w *workload) isDrained(start time.Duration) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	last := start
	for _, m := range w.history.Messages {
		last = max(last, m.From+m.Due)
	}
	for _, d := range w.history.Deliveries {
		last = max(last, d.To)
	}
	quiet := w.Now() - last
	return quiet > drainTimeout || (quiet > quietTime && len(model.Check(&w.history)) == 0)
}
