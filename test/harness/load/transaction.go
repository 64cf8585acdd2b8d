package load

import (
	"math/rand/v2"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

const (
	txMessages = 4   // of one transaction, at most
	txUndone   = 0.2 // how often one is rolled back
)

// transactAll publishes in transactions until publishing ends.
func (g *Guest) transactAll(f Flow, number *int, rnd *rand.Rand) error {
	if err := g.Channel.Tx(); err != nil {
		return err
	}
	go g.hearReturns(g.Channel.NotifyReturn(make(chan amqp091.Return, 1)))
	for g.w.publishing.Err() == nil {
		if err := g.transact(f, number, rnd); err != nil {
			return err
		}
		g.rest(f, rnd)
	}
	return nil
}

// transact publishes some messages in one transaction, and commits them or not.
func (g *Guest) transact(f Flow, number *int, rnd *rand.Rand) error {
	var sent []*Message
	undo := rnd.Float64() < txUndone
	for range 1 + rnd.IntN(txMessages) {
		*number++
		m, p := g.write(f, *number, rnd)
		g.w.Mu.Lock()
		m.Undone = undo
		g.w.Mu.Unlock()
		if _, err := g.send(f, p); err != nil {
			return err
		}
		sent = append(sent, m)
	}
	defer g.impatient()()
	if undo {
		return g.Channel.TxRollback()
	}
	if err := g.Channel.TxCommit(); err != nil {
		return err // nobody knows
	}
	for _, m := range sent {
		g.w.answered(m, true)
	}
	return nil
}

// taken is a delivery that waits for its ack.
type taken struct {
	got *Delivery
	d   amqp091.Delivery
}

// commitAll acknowledges deliveries, in one transaction what has come during the last one.
func (g *Guest) commitAll(deliveries <-chan taken) {
	for first := range deliveries {
		all := []taken{first}
		for len(deliveries) > 0 {
			next, ok := <-deliveries
			if !ok {
				break
			}
			all = append(all, next)
		}
		if err := g.commit(all); err != nil {
			continue // nobody knows
		}
		g.w.Mu.Lock()
		for _, t := range all {
			t.got.Acked, t.got.Committed = time.Now(), true
		}
		g.w.Mu.Unlock()
	}
}

func (g *Guest) commit(all []taken) error {
	for _, t := range all {
		if err := t.d.Ack(false); err != nil {
			return err
		}
	}
	return g.Channel.TxCommit()
}
