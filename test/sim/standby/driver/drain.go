package driver

import (
	"fmt"
	"math"
	"net"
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

// drain consumes the messages that remain on the primary, and then those in a former primary's backup, if any.
func (w *workload) drain(stranded []byte) error {
	side := w.operator.primary
	if len(w.history.Recreations) > 0 { // one may have ended after its deletion
		if err := remote.CallOnce(w.Clusters[side], 0, vhost, w.declaration(ops.Recreated)); err != nil {
			return err
		}
	}
	if err := w.readRegisters(side); err != nil {
		return fmt.Errorf("read the MQTT state of side %d: %w", side, err)
	}
	w.history.Last = w.site(side).branch
	var consumers sync.WaitGroup
	defer consumers.Wait()
	start := w.Now()
	for node, source := range w.finalSources() {
		conn, run, err := w.openFinalConsumer(side, node, source)
		if err != nil {
			return fmt.Errorf("consume from %s on side %d: %w", source.queue, side, err)
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Time{}) // cannot fail on the simulated network
		consumers.Go(run)
	}
	for !w.isDrained(start) {
		time.Sleep(max(pollInterval, (w.Now()-start)/4))
	}
	if stranded != nil {
		if err := w.rescue(side, stranded); err != nil {
			return fmt.Errorf("rescue: %w", err)
		}
	}
	w.drained = true
	return nil
}

// source is a queue, or the part of the stream that follows a delivery.
type source struct {
	queue string
	after *model.Delivery
}

func (w *workload) finalSources() (sources []source) {
	for _, queue := range w.allQueues() {
		if queue != ops.Expiring {
			sources = append(sources, source{queue: queue})
		}
	}
	for _, position := range w.streamPositions() {
		sources = append(sources, source{ops.Stream, position})
	}
	return sources
}

func (w *workload) openFinalConsumer(side, node int, s source) (_ net.Conn, run func(), _ error) {
	start, step := w.Now(), ops.Step{Queue: s.queue, Count: math.MaxInt, Settlement: ops.Read, Prefetch: 100}
	if s.queue == ops.Session {
		d, err := w.openDevice(side, node, subscriberID)
		if err != nil {
			return nil, nil, err
		}
		return d.Conn, func() { d.receive(step, start, true) }, nil
	}
	session, err := remote.Connect(w.Clusters[side], node, vhost, subscription(step, s.after)...)
	if err != nil {
		return nil, nil, err
	}
	c := consumer{client: &client{w.newConnection(side), session}, step: step, startedAt: start, final: s.after == nil}
	if s.after != nil {
		c.beginReading(s.after, true)
	}
	return session, c.run, nil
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
