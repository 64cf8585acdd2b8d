package frontendtest

import (
	"context"
	"fmt"
	"iter"
	"slices"

	"warren/mq"
)

type session struct {
	broker     *Broker
	user       string
	forceClose func(*mq.Error)
	consumers  map[mq.ConsumerID]*consumer // guarded by Broker.mu
	closed     bool                        // guarded by Broker.mu
}

// queue is guarded by Broker.mu.
type queue struct {
	broker    *Broker
	name      string
	id        mq.QueueID
	owner     *session // nil unless the queue is exclusive
	lastSeq   mq.Seq
	ready     []message // sorted by seq
	unacked   map[mq.Seq]unackedMessage
	consumers []*consumer
	watches   map[*func()]struct{}
}

type message struct {
	seq         mq.Seq
	redelivered bool
	content     mq.Content
}

type unackedMessage struct {
	message
	consumer *consumer // nil for basic.get
	session  *session
}

type consumer struct {
	id           mq.ConsumerID
	session      *session
	queue        *queue
	spec         mq.ConsumeSpec
	sink         mq.Sink
	unackedCount int
	grant        mq.Grant // applies if spec.Grant is set
	delivered    uint64
}

func (s *session) runBeforeHook(ctx context.Context, call string) error {
	if s.broker.BeforeCall == nil {
		return nil
	}
	return s.broker.BeforeCall(ctx, call)
}

func (s *session) Change(ctx context.Context, op mq.Op) (mq.Reply, error) {
	if err := s.runBeforeHook(ctx, "change"); err != nil {
		return mq.Reply{}, err
	}
	s.broker.mu.Lock()
	defer s.broker.mu.Unlock()
	return s.broker.applyOp(s, op)
}

// ChangeTogether leaves all operations to Change.
func (s *session) ChangeTogether(context.Context, iter.Seq[mq.Op]) ([]mq.Reply, error) {
	return nil, nil
}

func (s *session) TryPublish(ctx context.Context, p *mq.Publish) (mq.Outcome, error) {
	switch {
	case s.broker.PostponePublishes:
		return mq.Postponed, nil
	case s.broker.Alarm != nil:
		return mq.Throttled, nil
	}
	return s.Publish(ctx, p)
}

func (s *session) Publish(ctx context.Context, p *mq.Publish) (mq.Outcome, error) {
	if err := s.runBeforeHook(ctx, "publish"); err != nil {
		return 0, err
	}
	if err := s.Check(ctx, p); err != nil {
		return 0, err
	}
	b := s.broker
	if b.Alarm != nil {
		if b.Alarm(p.Waits); ctx.Err() != nil {
			return 0, ctx.Err()
		}
	}
	b.mu.Lock()
	queues, err := b.route(string(p.Content.Exchange()), string(p.Content.RoutingKey()))
	for _, q := range queues {
		q.lastSeq++
		q.ready = append(q.ready, message{seq: q.lastSeq, content: p.Content})
		q.dispatch()
	}
	hold := b.holdConfirms && p.Confirm != nil && len(queues) > 0
	if hold {
		b.heldConfirms = append(b.heldConfirms, heldConfirm{p.Confirm, p.Tag})
	}
	b.mu.Unlock()
	switch {
	case err != nil:
		return 0, err
	case len(queues) == 0:
		return mq.Unroutable, nil
	case !hold && p.Confirm != nil:
		p.Confirm.Confirm(p.Tag, mq.Confirmed)
	}
	return mq.Pending, nil
}

// Check returns an error for a missing exchange, or else p.Fault.
func (s *session) Check(_ context.Context, p *mq.Publish) error {
	s.broker.mu.Lock()
	defer s.broker.mu.Unlock()
	_, err := s.broker.route(string(p.Content.Exchange()), string(p.Content.RoutingKey()))
	if err == nil && p.Fault != nil {
		err = p.Fault
	}
	return err
}

// CommitAtomically fails, because no queue of this broker has atomic transactions.
func (s *session) CommitAtomically(context.Context, *mq.AtomicTransaction) error {
	return mq.NotCommitted("no queue has atomic transactions")
}

func (s *session) Flush() {
	s.broker.mu.Lock()
	defer s.broker.mu.Unlock()
	s.broker.flushCount++
}

func (s *session) Get(ctx context.Context, name string, noAck bool) (mq.Delivery, bool, error) {
	if err := s.runBeforeHook(ctx, "get"); err != nil {
		return mq.Delivery{}, false, err
	}
	s.broker.mu.Lock()
	defer s.broker.mu.Unlock()
	q, err := s.broker.findQueue(name)
	if err != nil || len(q.ready) == 0 {
		return mq.Delivery{}, false, err
	}
	d := q.dequeue(s, nil, noAck)
	d.Remaining = uint32(len(q.ready))
	return d, true, nil
}

func (s *session) Consume(ctx context.Context, spec mq.ConsumeSpec, sink mq.Sink) (mq.ConsumerID, error) {
	if err := s.runBeforeHook(ctx, "consume"); err != nil {
		return 0, err
	}
	b := s.broker
	b.mu.Lock()
	defer b.mu.Unlock()
	q, err := b.findQueue(spec.Queue)
	if err != nil {
		return 0, err
	}
	b.nextID++
	c := &consumer{id: mq.ConsumerID(b.nextID), session: s, queue: q, spec: spec, sink: sink}
	if spec.Grant != nil {
		c.grant = *spec.Grant
	}
	s.consumers[c.id] = c
	q.consumers = append(q.consumers, c)
	q.dispatch() // may deliver before Consume returns, which mq.Sink allows
	return c.id, nil
}

// Replies returns a name that is valid only in this Broker.
func (s *session) Replies(sink mq.Sink) (mq.ConsumerID, string, error) {
	b := s.broker
	b.mu.Lock()
	defer b.mu.Unlock()
	b.nextID++
	name := fmt.Sprintf("amq.rabbitmq.reply-to.%d", b.nextID)
	q := &queue{broker: b, name: name, id: mq.QueueID(b.nextID), unacked: map[mq.Seq]unackedMessage{}}
	c := &consumer{id: mq.ConsumerID(b.nextID), session: s, queue: q, spec: mq.ConsumeSpec{NoAck: true}, sink: sink}
	s.consumers[c.id], q.consumers, b.queues[name] = c, []*consumer{c}, q
	return c.id, name, nil
}

func (s *session) Resize(_ context.Context, id mq.ConsumerID, prefetch, credit uint32) {
	s.broker.mu.Lock()
	defer s.broker.mu.Unlock()
	if c := s.consumers[id]; c != nil {
		c.spec.Prefetch, c.spec.Credit = prefetch, credit
		c.queue.dispatch()
	}
}

func (s *session) Grant(id mq.ConsumerID, g mq.Grant) {
	s.broker.mu.Lock()
	defer s.broker.mu.Unlock()
	c := s.consumers[id]
	if c == nil || g.Number <= c.grant.Number {
		return
	}
	c.grant = g
	c.queue.dispatch()
	if g.Drain {
		c.grant.Limit = c.delivered
	}
	if sink, ok := c.sink.(mq.GrantSink); ok && (g.Drain || g.Echo) {
		sink.Report(mq.GrantReport{Number: g.Number, Available: uint64(len(c.queue.ready)), Drained: g.Drain, Echoed: g.Echo})
	}
}

// AwaitPublishes returns at once, because Publish enqueues synchronously.
func (s *session) AwaitPublishes(context.Context, mq.ConsumerID) error { return nil }

func (s *session) Pause(_ context.Context, ids ...mq.ConsumerID) error {
	s.broker.mu.Lock()
	defer s.broker.mu.Unlock()
	for _, id := range ids {
		if c := s.consumers[id]; c != nil {
			c.queue.consumers = slices.DeleteFunc(c.queue.consumers, func(k *consumer) bool { return k == c })
		}
	}
	return nil
}

func (s *session) Cancel(_ context.Context, id mq.ConsumerID) error {
	s.broker.mu.Lock()
	defer s.broker.mu.Unlock()
	if c := s.consumers[id]; c != nil {
		delete(s.consumers, id)
		c.queue.consumers = slices.DeleteFunc(c.queue.consumers, func(k *consumer) bool { return k == c })
	}
	return nil
}

func (s *session) Settle(_ context.Context, settlement mq.Settlement) error {
	b := s.broker
	b.mu.Lock()
	for _, h := range settlement.Late {
		b.lateSeqs = append(b.lateSeqs, h.Seq)
	}
	for _, h := range settlement.Held {
		b.verdicts = append(b.verdicts, settlement.Verdict)
		for _, q := range b.queues {
			if q.id == h.Queue {
				q.settle(h.Seq, settlement.Verdict)
				q.dispatch()
			}
		}
	}
	b.mu.Unlock()
	if settlement.Confirm != nil {
		settlement.Confirm.Confirm(settlement.Tag, mq.Confirmed)
	}
	return nil
}

func (s *session) Drained(_ mq.ConsumerID, messages, _ int) {
	s.broker.mu.Lock()
	defer s.broker.mu.Unlock()
	s.broker.undrainedCount -= messages
}

func (s *session) OpenChannel(context.Context) error { return nil }
func (s *session) CloseChannel()                     {}
func (s *session) Exchanges() []string               { return nil }

func (s *session) MarkInterrupted() {}

func (s *session) Close() error {
	b := s.broker
	b.mu.Lock()
	defer b.mu.Unlock()
	if s.closed {
		panic("session closed twice")
	}
	s.closed = true
	delete(b.sessions, s)
	for _, q := range b.queues {
		q.consumers = slices.DeleteFunc(q.consumers, func(c *consumer) bool { return c.session == s })
		for seq, u := range q.unacked {
			if u.session == s {
				q.settle(seq, mq.Requeue)
			}
		}
		if q.owner == s {
			_ = b.deleteQueue(q) // never fails
		} else {
			q.dispatch()
		}
	}
	return nil
}

// dispatch delivers round robin while a consumer has credit.
func (q *queue) dispatch() {
	for len(q.ready) > 0 {
		i := slices.IndexFunc(q.consumers, func(c *consumer) bool {
			return c.spec.NoAck || c.hasCredit(c.spec.Prefetch) && c.hasCredit(c.spec.Credit) && (c.spec.Grant == nil || c.delivered < c.grant.Limit)
		})
		if i < 0 {
			return
		}
		c := q.consumers[i]
		q.consumers = append(slices.Delete(q.consumers, i, i+1), c)
		q.broker.undrainedCount++
		c.delivered++
		c.sink.Deliver(q.dequeue(c.session, c, c.spec.NoAck))
	}
}

// hasCredit reports whether c may receive another delivery under the limit n; see mq.ConsumeSpec.
func (c *consumer) hasCredit(n uint32) bool {
	return n == 0 || n != mq.NoCredit && c.unackedCount < int(n)
}

// dequeue removes the first ready message and returns it as a delivery.
func (q *queue) dequeue(s *session, c *consumer, noAck bool) mq.Delivery {
	m := q.ready[0]
	q.ready = q.ready[1:]
	d := mq.Delivery{Queue: q.id, Seq: m.seq, Redelivered: m.redelivered, Content: m.content}
	if c != nil {
		d.Consumer = c.id
	}
	if !noAck {
		q.unacked[m.seq] = unackedMessage{m, c, s}
		if c != nil {
			c.unackedCount++
		}
	}
	return d
}

func (q *queue) settle(seq mq.Seq, v mq.Verdict) {
	u, ok := q.unacked[seq]
	if !ok {
		return
	}
	delete(q.unacked, seq)
	if u.consumer != nil {
		u.consumer.unackedCount--
	}
	if v != mq.Requeue && v != mq.Fail && v != mq.Unsent {
		return
	}
	u.redelivered = u.redelivered || v != mq.Unsent
	i, _ := slices.BinarySearchFunc(q.ready, seq, func(m message, s mq.Seq) int { return int(m.seq) - int(s) })
	q.ready = slices.Insert(q.ready, i, u.message)
}

func (s *session) Renew(mq.User) error {
	s.broker.mu.Lock()
	defer s.broker.mu.Unlock()
	s.broker.renewalCount++
	return nil
}

func (s *session) CheckConsumer(mq.ConsumerID) error { return nil }

// OpenStream always fails, because the Broker has no streams.
func (s *session) OpenStream(ctx context.Context, name string, _ mq.StreamAccess) (mq.Stream, error) {
	_, err := s.FindStream(ctx, name)
	return nil, err
}

func (s *session) FindStream(_ context.Context, name string) ([]string, error) {
	return nil, mq.Errorf(mq.NotFound, "no stream '%s'", name)
}

func (s *session) ID() uint64 { return 0 }
