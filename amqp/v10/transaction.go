package v10

import (
	"bytes"
	"context"
	"encoding/binary"
	"sync/atomic"

	"warren/amqp/v10/wire"
	"warren/frontend"
	"warren/mq"
)

// The memory of an open transaction, and of each delivery that it settles.
const transactionBytes, settlementBytes = 512, 192

// transactionTable holds the open transactions of a connection. Any of its sessions can add work to them.
type transactionTable struct {
	open   map[uint64]*transaction
	lastID uint64
}

// transactionState has the totals of the transactions that a session has declared. They share one limit on their
// size. Any goroutine may access it.
type transactionState struct {
	used                          atomic.Bool // the session has had a coordinator
	bytes, publishes, settlements atomic.Int64
}

func (t *transactionState) fillState(s *frontend.ChannelState) {
	s.Transactional, s.Uncommitted, s.AcksUncommitted = t.used.Load(), int(t.publishes.Load()), int(t.settlements.Load())
}

// transaction holds the messages and outcomes that take effect at a commit. The handler owns it until end, and
// the goroutine of its discharge afterwards.
type transaction struct {
	id          uint64
	coordinator *coordinator
	failure     error // the first cause for which it cannot be committed

	publishes *frontend.Transaction
	// transferCount counts the messages that the client has sent. The transaction cannot be committed unless all of
	// them are in publishes, whatever has become of their links.
	transferCount int
	backlogs      map[<-chan struct{}]struct{} // closed when earlier messages of its links are published

	// settlements holds the deliveries that the transaction has taken from their sessions. Until the commit, those
	// are the ones that the client has settled. The others are in provisional, and stay with their sessions, because
	// the client still has them after a rollback (§4.4.4.2).
	settlements []mq.Settlement
	provisional map[deliveryKey]provisionalOutcome
	answers     []settlementAnswer // for the deliveries that prepare has moved from provisional

	bytes, publishCount, settlementCount int64 // its part of the transactionState
}

type deliveryKey struct {
	session *session
	id      uint64
}

type provisionalOutcome struct {
	verdict     mq.Verdict
	annotations []byte
}

func unknownTransactionError(id []byte) error {
	return wire.Errorf(wire.TransactionUnknownID, "transaction 0x%.32x was not declared here, or has ended", id)
}

func (table *transactionTable) begin(k *coordinator) (*transaction, error) {
	table.lastID++
	t := &transaction{id: table.lastID, coordinator: k, publishes: k.session.channel.NewTransaction()}
	if err := t.grow(0, transactionBytes); err != nil {
		return nil, err
	}
	if table.open == nil {
		table.open = map[uint64]*transaction{}
	}
	table.open[t.id], k.open[t.id] = t, t
	return t, nil
}

// find returns an open transaction, or nil.
func (table *transactionTable) find(wireID []byte) *transaction {
	if len(wireID) != 8 {
		return nil
	}
	return table.open[binary.BigEndian.Uint64(wireID)]
}

func (t *transaction) wireID() []byte { return binary.BigEndian.AppendUint64(nil, t.id) }

func (t *transaction) totals() *transactionState { return &t.coordinator.session.transactions }

// end makes the transaction unknown to the client's further frames.
func (t *transaction) end() {
	delete(t.coordinator.open, t.id)
	delete(t.coordinator.conn.transactions.open, t.id)
	t.publishes.Detach()
}

// fail makes a commit roll back.
func (t *transaction) fail(cause error) {
	if t.failure == nil {
		t.failure = cause
	}
}

// grow accounts for a message's content, and for metadata, which cannot be spooled.
func (t *transaction) grow(contentBytes, metadataBytes int) error {
	bytes := int64(contentBytes + metadataBytes)
	if t.totals().bytes.Load()+bytes > frontend.TxBytesMax {
		return wire.Errorf(wire.ResourceLimitExceeded, "the open transactions of this session are larger than %d bytes; commit earlier", frontend.TxBytesMax)
	}
	if metadataBytes > 0 {
		if err := t.publishes.ReserveMetadata(metadataBytes); err != nil {
			return wire.Errorf(wire.ResourceLimitExceeded, "%s", t.coordinator.conn.ClientError(err, actionDischarge).Text)
		}
	}
	t.bytes += bytes
	t.totals().bytes.Add(bytes)
	return nil
}

// discard frees the transaction's memory, and records the messages that an error has kept from being committed.
func (t *transaction) discard() {
	if t.failure != nil {
		t.publishes.RecordDiscarded(failureOf(t.failure, actionPublish))
	}

	t.publishes.Discard()
	totals := t.totals()
	totals.bytes.Add(-t.bytes)
	totals.publishes.Add(-t.publishCount)
	totals.settlements.Add(-t.settlementCount)
}

// countTransfer adds n to the number of messages that the client has sent in a transaction.
func (c *connection) countTransfer(state *wire.State, n int) {
	if t := c.transactions.find(state.TxnID); t != nil {
		t.transferCount += n
	}
}

// stage adds a message to its transaction. The outcome tells the client what a commit would do. A message that is
// refused fails the transaction, because a client need not wait for that outcome before it commits.
func (p *publisher) stage(m *incomingMessage) error {
	c := p.link.conn
	t := c.transactions.find(m.state.TxnID)
	if t == nil {
		return unknownTransactionError(m.state.TxnID)
	}
	outcome := wire.State{Kind: wire.Accepted, Transactional: true, TxnID: m.state.TxnID}
	if err := t.addMessage(p, m); err != nil {
		outcome.Kind, outcome.Error = wire.Rejected, c.toWireError(err, actionPublish)
		t.fail(outcome.Error)
		if outcome.Error.Condition == wire.UnauthorizedAccess || scopeOf(err) != 0 {
			return sessionError(outcome.Error)
		}
	}
	if !m.settled {
		p.queueOutcome(m.id, outcome)
	}
	return nil
}

func (t *transaction) addMessage(p *publisher, m *incomingMessage) error {
	c, publish := p.link.conn, &p.publish
	if t.failure != nil { // the rejection counts it
		c.RecordRefusedMessage(&mq.Error{Code: mq.ChannelError}, p.link.identify(m.payload))
		return t.failure
	}
	if err := p.buildPublish(m, false); err != nil {
		return err
	}
	publish.Mandatory = isAddressedToQueue(publish.Content)
	if err := c.callBroker(func(ctx context.Context) error { return p.link.session.channel.Stage(ctx, publish) }); err != nil {
		return err
	}
	if limit := c.Config.TxMessageMax; limit > 0 && t.publishes.Len() >= limit {
		return wire.Errorf(wire.ResourceLimitExceeded, "transaction has reached the maximum of %d uncommitted publishes", limit)
	}
	if err := t.grow(len(publish.Content)+frontend.ItemBytes, 0); err != nil {
		return err
	}
	if err := t.publishes.Add(c.Context(), publish, c.flushPending); err != nil {
		return err
	}
	t.publishCount++
	t.totals().publishes.Add(1)
	idle := p.backlog.Idle()
	if idle != nil {
		if t.backlogs == nil {
			t.backlogs = map[<-chan struct{}]struct{}{}
		}
		t.backlogs[idle] = struct{}{}
	}
	return nil
}

// directReplyPrefix begins the routing key of a direct reply.
const directReplyPrefix = "amq.rabbitmq.reply-to."

// isAddressedToQueue reports whether a message names its queue. A commit fails if that queue does not exist. An
// exchange may route a message to no queue, and a direct reply may be dropped.
func isAddressedToQueue(c mq.Content) bool {
	return len(c.Exchange()) == 0 && !bytes.HasPrefix(c.RoutingKey(), []byte(directReplyPrefix))
}

// stageDisposition adds the outcome of a receiver's disposition to its transaction.
func (s *session) stageDisposition(d *wire.Disposition, settlement mq.Settlement) error {
	t := s.conn.transactions.find(d.State.TxnID)
	if t == nil {
		return unknownTransactionError(d.State.TxnID)
	}
	s.conn.out.Lock()
	defer s.conn.out.Unlock()
	found, hasOutcome := uint64(0), isOutcome(&d.State)
	first, last := s.deliveries.widenRange(d.First, d.Last)
	s.deliveries.unsettled.TakeFunc(first, last, func(id uint64, h mq.Held, k *consumerLink) bool {
		found++
		key, outcome := deliveryKey{s, id}, provisionalOutcome{settlement.Verdict, settlement.Annotations}
		earlier, repeated := t.provisional[key]
		switch {
		case !hasOutcome && repeated:
			outcome = earlier
		case !hasOutcome:
			outcome = provisionalOutcome{k.defaultOutcome.Verdict, k.defaultOutcome.Annotations}
		}
		if !repeated {
			t.settlementCount++
			t.totals().settlements.Add(1)
		}
		t.fail(t.grow(0, settlementBytes+len(outcome.annotations)))
		if t.failure != nil {
			outcome.annotations = nil // they are not accounted for
		}
		if d.Settled {
			delete(t.provisional, key)
			t.take(h, k, outcome)
		} else if t.failure == nil {
			if t.provisional == nil {
				t.provisional = map[deliveryKey]provisionalOutcome{}
			}
			t.provisional[key] = outcome
		}
		return d.Settled
	})
	if found <= uint64(d.Last-d.First) && hasOutcome && settlement.Verdict.Removes() {
		t.fail(errDeliveryLost)
	}
	return nil
}

// take adds a delivery that leaves its session's unsettled set. The caller holds the write queue's lock.
func (t *transaction) take(h mq.Held, k *consumerLink, outcome provisionalOutcome) {
	k.unsettledCount--
	if n := len(t.settlements); n == 0 || t.settlements[n-1].Verdict != outcome.verdict || !bytes.Equal(t.settlements[n-1].Annotations, outcome.annotations) {
		t.settlements = append(t.settlements, mq.Settlement{Verdict: outcome.verdict, Annotations: outcome.annotations})
	}
	last := &t.settlements[len(t.settlements)-1]
	last.Held = append(last.Held, h)
}
