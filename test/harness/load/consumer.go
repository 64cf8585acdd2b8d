package load

import (
	"fmt"
	"math/rand/v2"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

const (
	getPause       = 30 * time.Millisecond
	settleDelayMin = 50 * time.Millisecond
	settleDelayMax = 1500 * time.Millisecond
)

// consume consumes a flow's messages at a node until consuming is stopped.
func (w *Workload) consume(node int, f Flow) {
	rnd := w.newRand("c"+f.Queue, node)
	w.runClient(w.consumeCtx, "c"+f.Queue, node, func(g *Session) error {
		if f.Get {
			return g.pollQueue(f)
		}
		if err := g.Channel.Qos(f.Prefetch, 0, false); err != nil {
			return err
		}
		var commits chan pendingAck
		if f.Tx {
			if err := g.Channel.Tx(); err != nil {
				return err
			}
			// Commit in the background, so that deliveries are recorded as they arrive.
			commits = make(chan pendingAck, f.Prefetch)
			defer close(commits)
			w.consumers.Go(func() { g.commitLoop(commits) })
		}
		go g.watchCancels(g.Channel.NotifyCancel(make(chan string, 1)))
		deliveries, err := g.Channel.Consume(w.Prefix+f.Queue, g.String(), false, false, false, false, nil)
		if err != nil {
			return fmt.Errorf("consume: %w", err)
		}
		for {
			select {
			case d, ok := <-deliveries:
				if !ok {
					return nil
				}
				record := g.recordDelivery(f, d)
				if f.Tx {
					commits <- pendingAck{record, d}
				} else {
					g.settle(f, d, record, rnd)
				}
			case <-w.consumeCtx.Done():
				return nil
			}
		}
	})
}

func (g *Session) recordDelivery(f Flow, d amqp091.Delivery) *Delivery {
	record := &Delivery{At: time.Now(), Consumer: g.String(), Node: g.node, Redelivered: d.Redelivered}
	g.w.RecordDelivery(d.MessageId, f.Queue, g.clientName(), record)
	return record
}

// settle acks or requeues a delivery, immediately or after a random delay.
func (g *Session) settle(f Flow, d amqp091.Delivery, record *Delivery, rnd *rand.Rand) {
	settle := func() { _ = g.w.timestampOnSuccess(&record.AckedAt, func() error { return d.Ack(false) }) } // fails only if the connection has closed
	if rnd.Float64() < f.RequeueProbability {
		settle = func() { _ = g.w.timestampOnSuccess(&record.RequeuedAt, func() error { return d.Nack(false, true) }) }
	}
	if rnd.Float64() < f.HoldProbability {
		time.AfterFunc(settleDelayMin+time.Duration(rnd.Int64N(int64(settleDelayMax-settleDelayMin))), settle)
		return
	}
	settle()
}

// pollQueue polls the flow's queue with basic.get.
func (g *Session) pollQueue(f Flow) error {
	for g.w.consumeCtx.Err() == nil {
		requestedAt := time.Now()
		d, ok, err := g.Channel.Get(g.w.Prefix+f.Queue, false)
		if err != nil {
			return fmt.Errorf("get: %w", err)
		}
		if ok {
			record := &Delivery{At: time.Now(), RequestedAt: requestedAt, Consumer: g.String(), Node: g.node, Redelivered: d.Redelivered}
			g.w.RecordDelivery(d.MessageId, f.Queue, g.clientName(), record)
			if err := g.w.timestampOnSuccess(&record.AckedAt, func() error { return d.Ack(false) }); err != nil {
				return fmt.Errorf("ack: %w", err)
			}
		} else {
			g.w.recordEmpty(g.clientName(), g.node, f.Queue)
		}
		if !ok || g.w.publishCtx.Err() == nil { // drain without pausing once publishing has stopped
			Pause(g.w.consumeCtx, g.w.scaleInterval(getPause))
		}
	}
	return nil
}
