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
	w.runClient(w.consumeCtx, "c"+f.Queue, node, func(s *Session) error {
		if f.Get {
			return s.pollQueue(f)
		}
		if err := s.Channel.Qos(f.Prefetch, 0, false); err != nil {
			return err
		}
		var commits chan pendingAck
		if f.Tx {
			if err := s.Channel.Tx(); err != nil {
				return err
			}
			// Commit in the background, so that deliveries are recorded as they arrive.
			commits = make(chan pendingAck, f.Prefetch)
			defer close(commits)
			w.consumers.Go(func() { s.commitLoop(commits) })
		}
		go s.watchCancels(s.Channel.NotifyCancel(make(chan string, 1)))
		deliveries, err := s.Channel.Consume(w.Prefix+f.Queue, s.String(), false, false, false, false, nil)
		if err != nil {
			return fmt.Errorf("consume: %w", err)
		}
		for {
			select {
			case d, ok := <-deliveries:
				if !ok {
					return nil
				}
				record := s.recordDelivery(f, d)
				if f.Tx {
					commits <- pendingAck{record, d}
				} else {
					s.settle(f, d, record, rnd)
				}
			case <-w.consumeCtx.Done():
				return nil
			}
		}
	})
}

func (s *Session) recordDelivery(f Flow, d amqp091.Delivery) *Delivery {
	record := &Delivery{At: time.Now(), Consumer: s.String(), Node: s.node, Redelivered: d.Redelivered}
	s.w.RecordDelivery(d.MessageId, f.Queue, s.clientName(), record)
	return record
}

// settle acks or requeues a delivery, immediately or after a random delay.
func (s *Session) settle(f Flow, d amqp091.Delivery, record *Delivery, rnd *rand.Rand) {
	settle := func() { _ = s.w.timestampOnSuccess(&record.AckedAt, func() error { return d.Ack(false) }) } // fails only if the connection has closed
	if rnd.Float64() < f.RequeueProbability {
		settle = func() { _ = s.w.timestampOnSuccess(&record.RequeuedAt, func() error { return d.Nack(false, true) }) }
	}
	if rnd.Float64() < f.HoldProbability {
		time.AfterFunc(settleDelayMin+time.Duration(rnd.Int64N(int64(settleDelayMax-settleDelayMin))), settle)
		return
	}
	settle()
}

func (s *Session) pollQueue(f Flow) error {
	for s.w.consumeCtx.Err() == nil {
		requestedAt := time.Now()
		d, ok, err := s.Channel.Get(s.w.Prefix+f.Queue, false)
		if err != nil {
			return fmt.Errorf("get: %w", err)
		}
		if ok {
			record := &Delivery{At: time.Now(), RequestedAt: requestedAt, Consumer: s.String(), Node: s.node, Redelivered: d.Redelivered}
			s.w.RecordDelivery(d.MessageId, f.Queue, s.clientName(), record)
			if err := s.w.timestampOnSuccess(&record.AckedAt, func() error { return d.Ack(false) }); err != nil {
				return fmt.Errorf("ack: %w", err)
			}
		} else {
			s.w.recordEmpty(s.clientName(), s.node, f.Queue)
		}
		if !ok || s.w.publishCtx.Err() == nil { // drain without pausing once publishing has stopped
			Pause(s.w.consumeCtx, s.w.scaleInterval(getPause))
		}
	}
	return nil
}
