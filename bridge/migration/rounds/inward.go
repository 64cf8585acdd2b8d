package rounds

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"

	"warren/amqp/client"
	"warren/mq"
)

var errRefused = errors.New("the queue in this cluster refuses messages; it may be full")

func (s *session) prepareInward(ctx context.Context) error {
	s.ledger.transactional, s.ledger.onQueueDelivery = true, s.holdDelivery
	if err := s.ledger.SelectTx(ctx); err != nil {
		return err
	}
	return s.openDestination(ctx) // open it before consuming, so that a failure causes no redelivery
}

func (s *session) openDestination(ctx context.Context) error {
	if s.local != nil {
		return nil
	}
	local, err := s.OpenLocal(ctx)
	if err != nil {
		return err
	}
	s.local = local
	if _, err := s.queueCounts(ctx, local); err != nil {
		return err
	}
	if err := local.SelectConfirms(ctx); err != nil {
		return err
	}
	return local.Deduplicate(ctx, s.Window, s.Epoch, roundMax)
}

// moveInward moves a round from RabbitMQ to this cluster:
//
//  1. It gives each message a new deduplication key, and records the keys in the ledger.
//  2. It publishes the messages with their keys. The queue accepts each key once.
//  3. In one transaction, it acknowledges the messages and removes their keys from the ledger.
//
// After an interruption, the ledger has a key if and only if RabbitMQ still has its message, so the message
// is published under the same key again. A key is never used after its message has been acknowledged, so it
// cannot cause another message to be dropped as a duplicate.
func (s *session) moveInward(ctx context.Context, round []*message) error {
	write := func(ctx context.Context) error { return s.writeManifest(ctx, nil) }
	if assignKeys(round) {
		if err := withStepTimeout(ctx, write); err != nil {
			return err
		}
	}
	refusal := withStepTimeout(ctx, func(ctx context.Context) error { return s.publishLocally(ctx, round) })
	// Keep the channel open after a mere refusal. Each closed channel leaves its keys in the queue's
	// deduplication window, where they displace the keys of an interrupted round.
	if refusal != nil && !errors.Is(refusal, errRefused) {
		s.closeLocal()
	}
	s.ackAccepted(round)
	if s.lastRoundAcks > 0 {
		if err := withStepTimeout(ctx, write); err != nil {
			return err
		}
	}
	s.finishRound(s.lastRoundAcks, refusal)
	return nil
}

// assignKeys gives a deduplication key to each message that has none, and marks it for the next manifest. It
// reports whether there were such messages.
func assignKeys(round []*message) (assigned bool) {
	for _, m := range round {
		if m.inManifest {
			continue
		}
		if m.Key = m.ID; !m.hasIdentity {
			rand.Read(m.Key[:])
		}
		m.inManifest, assigned = true, true
	}
	return assigned
}

// publishLocally publishes a round in this cluster, and marks the messages that the queue has taken.
func (s *session) publishLocally(ctx context.Context, round []*message) (err error) {
	for _, m := range round {
		if m.seq = 0; m.number == 0 { // a retry keeps its number, so the queue keeps the keys of its round
			s.lastNumber++
			m.number = s.lastNumber
		}
	}
	if err := s.openDestination(ctx); err != nil {
		return err
	}
	for _, m := range round {
		if m.seq, err = s.local.Publish(ctx, client.Publishing{Content: m.content, Spooled: m.lease.Spooled(), Mandatory: true, Key: m.Key, Number: m.number, Queue: s.Queue}); err != nil {
			return err
		}
	}
	for complete := false; !complete; {
		_, confirms, err := s.local.Receive(ctx, pollInterval)
		// A basic.return does not identify its message, but it arrives before that message's confirm.
		if slices.ContainsFunc(confirms, func(c client.Confirm) bool { return c.Outcome == mq.Unroutable }) {
			return errors.New("the queue does not exist in this cluster")
		}
		if complete = applyConfirms(round, confirms); err != nil {
			return err
		}
	}
	if !allAccepted(round) {
		return errRefused
	}
	return nil
}

// publishLastDeliveries is called after a session has failed. It publishes the held messages that have
// reached RabbitMQ's delivery limit, because RabbitMQ removes them when the channel ends. Messages for which
// the destination has no capacity are left to RabbitMQ's dead-letter route.
func (s *session) publishLastDeliveries(ctx context.Context) {
	if s.direction != Inward || s.remoteRules.DeliveryLimit < 0 {
		return
	}
	_ = s.ledger.receive(ctx, 0) // the channel has usually failed, but keeps its last deliveries
	atLimit := slices.DeleteFunc(s.held, func(m *message) bool { return m.failures < s.remoteRules.DeliveryLimit })
	if len(atLimit) > 0 {
		atLimit, _ = s.admissiblePrefix(ctx, atLimit) // the caller reports the session's error instead
	}
	assignKeys(atLimit)
	if len(atLimit) > 0 {
		_ = withStepTimeout(ctx, func(ctx context.Context) error { // the error is ignored, because no further attempt is possible
			return errors.Join(s.publishLocally(ctx, atLimit), s.RecordInDoubt(ctx, len(atLimit))) // in doubt, because RabbitMQ may also dead-letter them
		})
	}
}
