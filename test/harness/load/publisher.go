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
	// confirmTimeout is how long a message may be unanswered once all is well again.
	confirmTimeout = 45 * time.Second
	// copyPeriod is how often there is a new message of those that all send.
	copyPeriod = 250 * time.Millisecond
	delayMin   = 200 * time.Millisecond
)

// publish publishes to a flow from a node, with confirms, until publishing ends.
func (w *World) publish(node int, f Flow) {
	rnd := w.newRand("p"+f.Queue, node)
	number := 0
	w.runClient(w.publishing, "p"+f.Queue, node, func(g *Guest) error {
		if f.Tx {
			return g.transactAll(f, &number, rnd)
		}
		if err := g.Channel.Confirm(false); err != nil {
			return err
		}
		go g.watchReturns(g.Channel.NotifyReturn(make(chan amqp091.Return, 1)))
		var confirms sync.WaitGroup
		for w.publishing.Err() == nil {
			if err := g.publishBurst(f, &number, rnd, &confirms); err != nil {
				break // the connection has ended
			}
			g.pace(f, rnd)
		}
		if w.publishing.Err() != nil && g.alive() {
			defer g.startConfirmTimer()()
		} else {
			g.Leave() // which answers all
		}
		confirms.Wait()
		return nil
	})
}

// pace is the time between two messages of a flow.
func (g *Guest) pace(f Flow, rnd *rand.Rand) {
	period := g.w.scaleInterval(f.Period) * time.Duration(len(g.w.urls)) / 3 // the same load whatever the number of nodes
	Pause(g.w.publishing, period/2+time.Duration(rnd.Int64N(int64(period))))
}

// startConfirmTimer waits no longer for answers than they may take, until it is told that
// all have come.
func (g *Guest) startConfirmTimer() (stop func()) {
	late := time.AfterFunc(confirmTimeout, func() {
		if g.serviceGuaranteed() { // a node whose disk is full may take no more
			g.w.Breach("every message is answered", "%v has waited %v for answers", g, confirmTimeout)
		}
		g.Leave()
	})
	return func() { late.Stop() }
}

// publishBurst publishes what a flow has at a time.
func (g *Guest) publishBurst(f Flow, number *int, rnd *rand.Rand, confirms *sync.WaitGroup) error {
	for range max(f.Burst, 1) {
		*number++
		if err := g.publishOne(f, *number, rnd, confirms); err != nil {
			return err
		}
	}
	return nil
}

func (g *Guest) publishOne(f Flow, number int, rnd *rand.Rand, confirms *sync.WaitGroup) error {
	m, p := g.newMessage(f, number, rnd)
	confirm, err := g.send(f, p)
	if err != nil {
		return err
	}
	confirms.Go(func() {
		<-confirm.Done()
		if ack := confirm.Acked(); ack || g.alive() {
			g.w.recordConfirm(m, ack)
		}
	})
	return nil
}

// newMessage makes a message of a flow, and notes it.
func (g *Guest) newMessage(f Flow, number int, rnd *rand.Rand) (*Message, amqp091.Publishing) {
	m := &Message{
		ID: fmt.Sprintf("%s/%v/%d", f.Queue, g, number), Queue: f.destination(),
		Publisher: g.clientName(), Session: g.session, Number: number, Node: g.node, Sent: time.Now(),
		Limited: f.Limited, Delay: f.TTL,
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
	if f.TTL > 0 && rnd.IntN(2) == 0 { // its own, which is shorter
		m.Delay = f.TTL / 2
		p.Expiration = fmt.Sprint(m.Delay.Milliseconds())
	}
	if f.Ranks > 0 {
		m.Priority = uint8(rnd.IntN(f.Ranks))
		p.Priority = m.Priority
	}
	if f.Copies {
		m.ID, m.Copies = fmt.Sprintf("%s/%d", f.Queue, m.Sent.UnixNano()/int64(g.w.scaleInterval(copyPeriod))), true
		p.Headers[dedupeHeader] = m.ID
	}
	p.MessageId = m.ID
	return g.w.Sending(m), p
}

// send publishes to where a flow does.
func (g *Guest) send(f Flow, p amqp091.Publishing) (*amqp091.DeferredConfirmation, error) {
	exchange, key := "", g.w.Prefix+f.Queue
	if f.Exchange != "" {
		exchange, key = g.w.Prefix+f.Exchange, f.Queue
	}
	mandatory := !f.Copies // what is dropped as a copy reaches no queue
	return g.Channel.PublishWithDeferredConfirmWithContext(context.Background(), exchange, key, mandatory, false, p)
}

// watchReturns notes what a node found no queue for: there is one for everything.
func (g *Guest) watchReturns(returns <-chan amqp091.Return) {
	for r := range returns {
		g.w.recordReturn(r.MessageId)
		g.w.Breach("what is declared is routed to", "%s was returned to %v: %d %s", r.MessageId, g, r.ReplyCode, r.ReplyText)
	}
}
