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

func (s *Session) publishTransactions(f Flow, number *int, rnd *rand.Rand) error {
	if err := s.Channel.Tx(); err != nil {
		return err
	}
	go s.watchReturns(s.Channel.NotifyReturn(make(chan amqp091.Return, 1)))
	for s.w.publishCtx.Err() == nil {
		if err := s.runTransaction(f, number, rnd); err != nil {
			return err
		}
		s.waitForNextPublish(f, rnd)
	}
	return nil
}

// runTransaction publishes a few messages in one transaction, and commits or rolls it back.
func (s *Session) runTransaction(f Flow, number *int, rnd *rand.Rand) error {
	var sent []*Message
	rollback := rnd.Float64() < rollbackProbability
	for range 1 + rnd.IntN(maxTxMessages) {
		*number++
		m, p := s.newMessage(f, *number, rnd)
		s.w.Mu.Lock()
		m.RolledBack = rollback
		s.w.Mu.Unlock()
		if _, err := s.send(f, p); err != nil {
			return err
		}
		sent = append(sent, m)
	}
	defer s.startConfirmTimer()()
	if rollback {
		return s.Channel.TxRollback()
	}
	if err := s.Channel.TxCommit(); err != nil {
		return err // outcome unknown
	}
	for _, m := range sent {
		s.w.recordConfirm(m, true)
	}
	return nil
}

type pendingAck struct {
	record   *Delivery
	delivery amqp091.Delivery
}

// commitLoop acknowledges deliveries in transactions. Each covers the deliveries that arrived during the
// previous commit.
func (s *Session) commitLoop(deliveries <-chan pendingAck) {
	for first := range deliveries {
		batch := []pendingAck{first}
		for len(deliveries) > 0 {
			next, ok := <-deliveries
			if !ok {
				break
			}
			batch = append(batch, next)
		}
		if err := s.commitAcks(batch); err != nil {
			continue // outcome unknown
		}
		s.w.Mu.Lock()
		for _, ack := range batch {
			ack.record.AckedAt, ack.record.Committed = time.Now(), true
		}
		s.w.Mu.Unlock()
	}
}

func (s *Session) commitAcks(batch []pendingAck) error {
	for _, ack := range batch {
		if err := ack.delivery.Ack(false); err != nil {
			return err
		}
	}
	return s.Channel.TxCommit()
}
