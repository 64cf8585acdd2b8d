package load

import (
	"math/rand/v2"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

const (
	maxTxMessages       = 4
	rollbackProbability = 0.2
)

// publishTransactions publishes in transactions until publishing ends.
func (g *Session) publishTransactions(f Flow, number *int, rnd *rand.Rand) error {
	if err := g.Channel.Tx(); err != nil {
		return err
	}
	go g.watchReturns(g.Channel.NotifyReturn(make(chan amqp091.Return, 1)))
	for g.w.publishCtx.Err() == nil {
		if err := g.runTransaction(f, number, rnd); err != nil {
			return err
		}
		g.waitForNextPublish(f, rnd)
	}
	return nil
}

// runTransaction publishes a few messages in one transaction, and commits or rolls it back.
func (g *Session) runTransaction(f Flow, number *int, rnd *rand.Rand) error {
	var sent []*Message
	rollback := rnd.Float64() < rollbackProbability
	for range 1 + rnd.IntN(maxTxMessages) {
		*number++
		m, p := g.newMessage(f, *number, rnd)
		g.w.Mu.Lock()
		m.RolledBack = rollback
		g.w.Mu.Unlock()
		if _, err := g.send(f, p); err != nil {
			return err
		}
		sent = append(sent, m)
	}
	defer g.startConfirmTimer()()
	if rollback {
		return g.Channel.TxRollback()
	}
	if err := g.Channel.TxCommit(); err != nil {
		return err // outcome unknown
	}
	for _, m := range sent {
		g.w.recordConfirm(m, true)
	}
	return nil
}

// pendingAck is a delivery that has not been acknowledged yet.
type pendingAck struct {
	record   *Delivery
	delivery amqp091.Delivery
}

// commitLoop acknowledges deliveries in transactions. Each covers the deliveries that arrived during the
// previous commit.
func (g *Session) commitLoop(deliveries <-chan pendingAck) {
	for first := range deliveries {
		batch := []pendingAck{first}
		for len(deliveries) > 0 {
			next, ok := <-deliveries
			if !ok {
				break
			}
			batch = append(batch, next)
		}
		if err := g.commitAcks(batch); err != nil {
			continue // outcome unknown
		}
		g.w.Mu.Lock()
		for _, ack := range batch {
			ack.record.AckedAt, ack.record.Committed = time.Now(), true
		}
		g.w.Mu.Unlock()
	}
}

func (g *Session) commitAcks(batch []pendingAck) error {
	for _, ack := range batch {
		if err := ack.delivery.Ack(false); err != nil {
			return err
		}
	}
	return g.Channel.TxCommit()
}
