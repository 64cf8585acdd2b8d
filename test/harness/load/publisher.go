package load

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

const (
	// confirmTimeout is how long a message may stay unconfirmed after the cluster has recovered.
	confirmTimeout = 45 * time.Second
	// dedupKeyPeriod is how often the publishers of a deduplicated flow switch to a new message ID.
	dedupKeyPeriod = 250 * time.Millisecond
	delayMin       = 200 * time.Millisecond
)

// publish publishes to a flow from a node, with confirms, until publishing ends.
func (w *Workload) publish(node int, f Flow) {
	rnd := w.newRand("p"+f.Queue, node)
	number := 0
	w.runClient(w.publishCtx, "p"+f.Queue, node, func(s *Session) error {
		if f.Tx {
			return s.publishTransactions(f, &number, rnd)
		}
		if err := s.Channel.Confirm(false); err != nil {
			return err
		}
		go s.watchReturns(s.Channel.NotifyReturn(make(chan amqp091.Return, 1)))
		var confirms sync.WaitGroup
		for w.publishCtx.Err() == nil {
			if err := s.publishBurst(f, &number, rnd, &confirms); err != nil {
				break // the connection has ended
			}
			s.waitForNextPublish(f, rnd)
		}
		if w.publishCtx.Err() != nil && s.isOpen() {
			defer s.startConfirmTimer()()
		} else {
			s.Close() // resolves all pending confirms
		}
		confirms.Wait()
		return nil
	})
}

// waitForNextPublish sleeps for a random interval around the flow's period.
func (s *Session) waitForNextPublish(f Flow, rnd *rand.Rand) {
	period := s.w.scaleInterval(f.Period) * time.Duration(len(s.w.urls)) / 3 // the total load is independent of the number of nodes
	Pause(s.w.publishCtx, period/2+time.Duration(rnd.Int64N(int64(period))))
}

// startConfirmTimer closes the session unless stop is called within confirmTimeout.
func (s *Session) startConfirmTimer() (stop func()) {
	timer := time.AfterFunc(confirmTimeout, func() {
		if s.serviceGuaranteed() { // a node with a full disk may stop accepting messages
			s.w.AddViolation("every publish is acked or nacked", "%v has waited %v for confirms", s, confirmTimeout)
		}
		s.Close()
	})
	return func() { timer.Stop() }
}

func (s *Session) publishBurst(f Flow, number *int, rnd *rand.Rand, confirms *sync.WaitGroup) error {
	for range max(f.Burst, 1) {
		*number++
		if err := s.publishOne(f, *number, rnd, confirms); err != nil {
			return err
		}
	}
	return nil
}

func (s *Session) publishOne(f Flow, number int, rnd *rand.Rand, confirms *sync.WaitGroup) error {
	m, p := s.newMessage(f, number, rnd)
	confirm, err := s.send(f, p)
	if err != nil {
		return err
	}
	confirms.Go(func() {
		<-confirm.Done()
		if ack := confirm.Acked(); ack || s.isOpen() {
			s.w.recordConfirm(m, ack)
		}
	})
	return nil
}

func (s *Session) newMessage(f Flow, number int, rnd *rand.Rand) (*Message, amqp091.Publishing) {
	m := &Message{
		ID: fmt.Sprintf("%s/%v/%d", f.Queue, s, number), Queue: f.destination(),
		Publisher: s.clientName(), Session: s.sessionNumber, Number: number, Node: s.node, SentAt: time.Now(),
		RejectsWhenFull: f.RejectsWhenFull, Delay: f.TTL,
	}
	size := f.Bytes
	if size == 0 {
		size = defaultBodyBytes
	}
	p := amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: make([]byte, size/2+rnd.IntN(size)), Headers: amqp091.Table{}}
	if f.DelayMax > 0 {
		m.Delay = (delayMin + time.Duration(rnd.Int64N(int64(f.DelayMax)))).Truncate(time.Millisecond)
		p.Headers["x-delay"] = int32(m.Delay.Milliseconds())
	}
	if f.TTL > 0 && rnd.IntN(2) == 0 { // a shorter per-message TTL
		m.Delay = f.TTL / 2
		p.Expiration = fmt.Sprint(m.Delay.Milliseconds())
	}
	if f.Priorities > 0 {
		m.Priority = uint8(rnd.IntN(f.Priorities))
		p.Priority = m.Priority
	}
	if f.Deduplicated {
		m.ID, m.Deduplicated = fmt.Sprintf("%s/%d", f.Queue, m.SentAt.UnixNano()/int64(s.w.scaleInterval(dedupKeyPeriod))), true
		p.Headers[dedupeHeader] = m.ID
	}
	p.MessageId = m.ID
	return s.w.RecordPublish(m), p
}

// send publishes p to the flow's exchange or queue.
func (s *Session) send(f Flow, p amqp091.Publishing) (*amqp091.DeferredConfirmation, error) {
	exchange, key := "", s.w.Prefix+f.Queue
	if f.Exchange != "" {
		exchange, key = s.w.Prefix+f.Exchange, f.Queue
	}
	mandatory := !f.Deduplicated // a dropped duplicate reaches no queue
	return s.Channel.PublishWithDeferredConfirmWithContext(context.Background(), exchange, key, mandatory, false, p)
}

// watchReturns records each returned message as a violation, since all messages are routable.
func (s *Session) watchReturns(returns <-chan amqp091.Return) {
	for r := range returns {
		s.w.recordReturn(r.MessageId)
		s.w.AddViolation("declared queues are routable", "%s was returned to %v: %d %s", r.MessageId, s, r.ReplyCode, r.ReplyText)
	}
}
