// Package frontendtest has an in-memory Broker and a running Server for the tests of protocols.
// The Broker has no replication and no persistence, and only the features that these tests use.
package frontendtest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"warren/frontend"
	"warren/mq"
)

// Broker is an in-memory broker with direct, fanout and topic exchanges, queues, and consumers with prefetch. It
// is safe for concurrent use.
type Broker struct {
	// BeforeCall, if set, is called with the method name before each Session.Change, Consume, Get and
	// Publish. It may block, and the method returns its error.
	BeforeCall func(ctx context.Context, call string) error
	// Alarm, if set, is called by each publish to simulate a resource alarm. It may pass a reason to onWait,
	// and block.
	Alarm func(onWait func(reason string))
	// PostponePublishes makes TryPublish return mq.Postponed.
	PostponePublishes bool
	// Rights are given to each user that logs in; nil for internal users.
	Rights mq.Rights

	mu             sync.Mutex
	queues         map[string]*queue
	exchanges      map[string]*exchange
	sessions       map[*session]struct{}
	nextID         uint64
	holdConfirms   bool // confirms are withheld until Decide is called
	heldConfirms   []heldConfirm
	undrainedCount int
	lateSeqs       []mq.Seq
	verdicts       []mq.Verdict
	flushCount     int
	renewalCount   int
}

// RenewalCount returns the number of renewed logins.
func (b *Broker) RenewalCount() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.renewalCount
}

type heldConfirm struct {
	confirmer mq.Confirmer
	tag       uint64
}

type exchange struct {
	kind     string
	internal bool
	bindings []binding
}

type binding struct{ queue, key string }

// New returns a Broker with the user guest, the vhost / and amq.direct,
// amq.fanout and amq.topic.
func New() *Broker {
	return &Broker{
		queues: map[string]*queue{}, sessions: map[*session]struct{}{},
		exchanges: map[string]*exchange{
			"amq.direct": {kind: "direct"}, "amq.fanout": {kind: "fanout"}, "amq.topic": {kind: "topic"},
		},
	}
}

// Login implements frontend.Broker. It accepts any user whose password equals its name, such as guest.
func (b *Broker) Login(_ context.Context, c mq.Credentials) (mq.User, error) {
	if c.User == "" || c.User != c.Password {
		return mq.User{}, mq.Errorf(mq.AccessRefused, "%s login refused: user '%s' - invalid credentials", c.Mechanism, c.User)
	}
	if c.User == "panic" {
		panic("asked for")
	}
	return mq.User{Name: c.User, Rights: b.Rights}, nil
}

// Open implements frontend.Broker.
func (b *Broker) Open(_ context.Context, user mq.User, vhost string, forceClose func(*mq.Error)) (frontend.BrokerSession, error) {
	if vhost != "/" {
		return nil, mq.Errorf(mq.NotAllowed, "vhost %s not found", vhost)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	s := &session{broker: b, user: user.Name, forceClose: forceClose, consumers: map[mq.ConsumerID]*consumer{}}
	b.sessions[s] = struct{}{}
	return s, nil
}

// HoldConfirms withholds the confirm of each later publish until Decide is called for it.
func (b *Broker) HoldConfirms() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.holdConfirms = true
}

// HeldConfirmCount returns the number of publishes that wait for Decide.
func (b *Broker) HeldConfirmCount() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.heldConfirms)
}

// Decide sends the withheld confirm of the publish with the given tag, with outcome o.
func (b *Broker) Decide(tag uint64, o mq.Outcome) {
	b.mu.Lock()
	var confirmer mq.Confirmer
	for i, h := range b.heldConfirms {
		if h.tag == tag {
			confirmer = h.confirmer
			b.heldConfirms = append(b.heldConfirms[:i], b.heldConfirms[i+1:]...)
			break
		}
	}
	b.mu.Unlock()
	if confirmer == nil {
		panic(fmt.Sprintf("no publish %d waits", tag))
	}
	confirmer.Confirm(tag, o)
}

// Sessions returns the number of open sessions.
func (b *Broker) Sessions() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.sessions)
}

// Undrained returns the number of deliveries whose link credit has not been returned by Session.Drained.
func (b *Broker) Undrained() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.undrainedCount
}

// Settled returns the verdicts of all settlements so far, one for each message.
func (b *Broker) Settled() []mq.Verdict {
	b.mu.Lock()
	defer b.mu.Unlock()
	return append([]mq.Verdict(nil), b.verdicts...)
}

// Ready returns the number of ready messages in a queue.
func (b *Broker) Ready(name string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	if q := b.queues[name]; q != nil {
		return len(q.ready)
	}
	return 0
}

// Revoke requeues all unacknowledged deliveries of a queue's consumers, as a consumer timeout does, and
// delivers them again.
func (b *Broker) Revoke(name string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	q := b.queues[name]
	seqsByConsumer := map[*consumer][]mq.Seq{}
	for seq, u := range q.unacked {
		if u.consumer != nil {
			seqsByConsumer[u.consumer] = append(seqsByConsumer[u.consumer], seq)
		}
	}
	for c, seqs := range seqsByConsumer {
		for _, seq := range seqs {
			q.settle(seq, mq.Requeue)
		}
		c.sink.(mq.Revoker).Revoked(seqs)
	}
	q.dispatch()
}

// SettledLate returns the messages of all late settlements, which have no other effect.
func (b *Broker) SettledLate() []mq.Seq {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.lateSeqs)
}

// ForceCloseAll closes every connection with e.
func (b *Broker) ForceCloseAll(e *mq.Error) {
	b.mu.Lock()
	var closeFuncs []func(*mq.Error)
	for s := range b.sessions {
		closeFuncs = append(closeFuncs, s.forceClose)
	}
	b.mu.Unlock()
	for _, f := range closeFuncs {
		f(e)
	}
}

// applyOp applies a topology operation. The caller holds mu.
func (b *Broker) applyOp(s *session, op mq.Op) (mq.Reply, error) {
	switch op := op.(type) {
	case mq.QueueDeclare:
		return b.declareQueue(s, op)
	case mq.QueueDelete:
		q := b.queues[op.Name]
		if q == nil {
			return mq.Reply{}, nil
		}
		if op.IfEmpty && len(q.ready) > 0 {
			return mq.Reply{}, mq.Errorf(mq.PreconditionFailed, "queue '%s' in vhost '/' not empty", op.Name)
		}
		return mq.Reply{Messages: uint32(len(q.ready))}, b.deleteQueue(q)
	case mq.QueuePurge:
		q, err := b.findQueue(op.Name)
		if err != nil {
			return mq.Reply{}, err
		}
		n := len(q.ready)
		q.ready = nil
		return mq.Reply{Messages: uint32(n)}, nil
	case mq.QueueBind:
		if _, err := b.findQueue(op.Queue); err != nil {
			return mq.Reply{}, err
		}
		x, err := b.findExchange(op.Exchange)
		if err == nil {
			x.bindings = append(x.bindings, binding{op.Queue, op.RoutingKey})
		}
		return mq.Reply{}, err
	case mq.ExchangeDeclare:
		if _, err := b.findExchange(op.Name); err != nil && op.Passive {
			return mq.Reply{}, err
		} else if err != nil {
			b.exchanges[op.Name] = &exchange{kind: op.Type, internal: op.Internal}
		}
	case mq.ExchangeDelete:
		delete(b.exchanges, op.Name)
	}
	return mq.Reply{}, nil
}

func (b *Broker) declareQueue(s *session, op mq.QueueDeclare) (mq.Reply, error) {
	q := b.queues[op.Name]
	created := q == nil
	switch {
	case q == nil && op.Passive:
		return mq.Reply{}, queueNotFoundError(op.Name)
	case q != nil && q.owner != nil && q.owner != s:
		return mq.Reply{}, mq.Errorf(mq.ResourceLocked, "cannot obtain exclusive access to locked queue '%s' in vhost '/'", op.Name)
	case q == nil:
		if op.Name == "" {
			b.nextID++
			op.Name = fmt.Sprintf("amq.gen-%d", b.nextID)
		}
		b.nextID++
		q = &queue{broker: b, name: op.Name, id: mq.QueueID(b.nextID), unacked: map[mq.Seq]unackedMessage{}}
		if op.Exclusive {
			q.owner = s
		}
		b.queues[op.Name] = q
	}
	return mq.Reply{Queue: q.name, Messages: uint32(len(q.ready)), Consumers: uint32(len(q.consumers)), Created: created}, nil
}

func (b *Broker) deleteQueue(q *queue) error {
	delete(b.queues, q.name)
	for deleted := range q.watches {
		go (*deleted)()
	}
	for _, c := range q.consumers {
		delete(c.session.consumers, c.id)
		go c.sink.Cancelled(mq.Errorf(mq.NotFound, "queue '%s' is gone", q.name)) // without holding mu
	}
	return nil
}

func (b *Broker) findQueue(name string) (*queue, error) {
	if q := b.queues[name]; q != nil {
		return q, nil
	}
	return nil, queueNotFoundError(name)
}

func queueNotFoundError(name string) error {
	return mq.Errorf(mq.NotFound, "no queue '%s' in vhost '/'", name)
}

func (b *Broker) findExchange(name string) (*exchange, error) {
	if x := b.exchanges[name]; x != nil {
		return x, nil
	}
	return nil, mq.Errorf(mq.NotFound, "no exchange '%s' in vhost '/'", name)
}

// route returns the queues that an exchange routes a key to. The caller holds mu.
func (b *Broker) route(name, key string) ([]*queue, error) {
	if name == "" {
		if q := b.queues[key]; q != nil {
			return []*queue{q}, nil
		}
		return nil, nil
	}
	x, err := b.findExchange(name)
	if err != nil {
		return nil, err
	}
	var queues []*queue
	for _, bind := range x.bindings {
		if q := b.queues[bind.queue]; q != nil && bindingMatches(x.kind, bind.key, key) {
			queues = append(queues, q)
		}
	}
	return queues, nil
}

func bindingMatches(kind, pattern, key string) bool {
	switch kind {
	case "fanout":
		return true
	case "topic":
		return matchesTopic(strings.Split(pattern, "."), strings.Split(key, "."))
	}
	return pattern == key
}

func matchesTopic(pattern, words []string) bool {
	switch {
	case len(pattern) == 0:
		return len(words) == 0
	case pattern[0] == "#":
		return matchesTopic(pattern[1:], words) || len(words) > 0 && matchesTopic(pattern, words[1:])
	}
	return len(words) > 0 && (pattern[0] == "*" || pattern[0] == words[0]) && matchesTopic(pattern[1:], words[1:])
}
