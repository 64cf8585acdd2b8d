package envelope

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"
)

const (
	deadQueue    = -1
	slowPause    = 5 * time.Millisecond // after each delivery
	leavingShare = 50                   // leaving consumers take one in this many deliveries
	deadPrefetch = 1000
	heldMax      = 20
	repeatsMax   = 4 // redeliveries per message that still count as progress
)

// receiver implements the consuming side of one protocol.
type receiver interface {
	appendSubscribe(dst []byte, index int) []byte
	nextDelivery() (delivery, error)
	appendAck(dst []byte, d delivery) []byte
}

type delivery struct {
	subscription int // an index of consumer.subscriptions
	number       int
	origin       int // the queue that a dead letter comes from
	tag          uint64
	token        string // instead of tag, in STOMP
}

var receivers = map[string]func(io.ReadWriter, *consumer) (receiver, error){amqp: newAMQPReceiver, stomp: newSTOMPReceiver, stream: newStreamReceiver}

type subscription struct{ queue, sink int }

func (s subscription) name() string {
	if s.queue == deadQueue {
		return "dead"
	}
	return queueName(s.queue)
}

// consumer is a connection with subscriptions.
type consumer struct {
	run            *run
	node           int
	protocol, acks string
	prefetch       int
	subscriptions  []subscription
	ready          func() // reports that publishing can start
	unconfirmed    int    // subscriptions that await a response

	mu       sync.Mutex
	socket   net.Conn
	receiver receiver
	pending  []delivery // to acknowledge before the next read
	held     map[int][]delivery
	out      []byte
}

// errReconnect ends a connection on purpose.
var errReconnect = errors.New("the consumer reconnects")

func (r *run) startConsumers() {
	l := r.load
	for i := range l.consumerConnections() {
		// The offset puts a single consumer on a different node from a single publisher.
		r.consumers = append(r.consumers, &consumer{run: r, node: (i + 1) % l.Nodes, protocol: l.Protocol, acks: l.Acks, prefetch: l.Prefetch})
	}
	for i := range l.consumers() {
		s, owner := subscription{queue: i % l.Queues, sink: i % l.sinks()}, i
		if l.Kind == exclusive {
			owner = s.queue
		}
		c := r.consumers[owner%len(r.consumers)]
		c.subscriptions = append(c.subscriptions, s)
	}
	if l.Dead != none {
		r.consumers = append(r.consumers, &consumer{run: r, protocol: amqp, acks: multiple, prefetch: deadPrefetch, subscriptions: []subscription{{queue: deadQueue}}})
	}
	var starting sync.WaitGroup
	for i, c := range r.consumers {
		starting.Add(1)
		c.ready = sync.OnceFunc(starting.Done)
		r.clients.Go(func() {
			defer c.ready()
			r.retry(fmt.Sprintf("consumer connection %d", i), c.consume)
		})
	}
	starting.Wait()
}

// consume uses one connection until it fails.
func (c *consumer) consume(ctx context.Context) error {
	r := c.run
	if r.deleting.isOpen() {
		r.deleted.wait(ctx)
		c.subscriptions = slices.DeleteFunc(c.subscriptions, func(s subscription) bool { return r.load.deletesQueue(s.queue) })
	}
	wasDraining := r.draining.isOpen()
	err := c.subscribe(ctx)
	order := newOrderChecker(r.load)
	for taken := 1; err == nil; taken++ {
		var d delivery
		if d, err = c.receiver.nextDelivery(); err == nil {
			if s := c.subscriptions[d.subscription]; s.queue != deadQueue && !order.recordInOrder(d.subscription, d.number) {
				r.fail("order", "%s delivered message %d after a later one of the same publisher", s.name(), d.number)
			}
			c.record(d)
			err = c.pace(ctx, taken, wasDraining)
		}
	}
	c.mu.Lock()
	c.pending, c.held = nil, nil
	c.mu.Unlock()
	if r.deleting.isOpen() && !errors.As(err, new(corruptionError)) && slices.ContainsFunc(c.subscriptions, func(s subscription) bool { return r.load.deletesQueue(s.queue) }) {
		return errReconnect // each protocol has its own way to report a deleted queue
	}
	return err
}

func (c *consumer) subscribe(ctx context.Context) error {
	socket, err := c.run.dial(ctx, c.node, c.protocol)
	if err != nil {
		return err
	}
	receiver, err := receivers[c.protocol](ackingSocket{socket, c}, c)
	if err != nil {
		return err
	}
	c.mu.Lock()
	c.socket, c.receiver, c.held = socket, receiver, map[int][]delivery{}
	c.mu.Unlock()
	if c.run.load.Start == late {
		c.ready()
		c.run.consuming.wait(ctx)
	}
	var out []byte
	for i := range c.subscriptions {
		out = receiver.appendSubscribe(out, i)
	}
	c.unconfirmed = len(c.subscriptions)
	_, err = socket.Write(out)
	return err
}

// onSubscribed is called for the response to each subscription.
func (c *consumer) onSubscribed() {
	if !c.run.disrupted.Load() { // otherwise endless reconnects would count as progress
		c.run.recordProgress()
	}
	if c.unconfirmed--; c.unconfirmed == 0 {
		c.ready()
	}
}

// onCancelled is called when the node ends a subscription.
func (c *consumer) onCancelled(index int) error {
	if s := c.subscriptions[index]; !c.run.deleting.isOpen() || !c.run.load.deletesQueue(s.queue) {
		return fmt.Errorf("the node cancelled the consumer of %s", s.name())
	}
	return nil
}

func (c *consumer) record(d delivery) {
	r, s := c.run, c.subscriptions[d.subscription]
	if s.queue == deadQueue {
		s.sink = d.origin
	}
	awaitsDeadLetter := c.acks == rejecting && r.load.Dead != none
	if !awaitsDeadLetter && r.tracker.recordArrival(s.sink, d.number) || r.repeats.Add(1) <= repeatsMax*int64(r.load.Messages*r.load.sinks()) {
		r.recordProgress()
	}
	if c.acks == automatic {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.acks == holding && !r.releasing.isOpen() {
		held := append(c.held[d.subscription], d)
		if c.held[d.subscription] = held; len(held) <= c.heldMax() {
			return
		}
		d = held[1]
		c.held[d.subscription] = slices.Delete(held, 1, 2)
	}
	if last := len(c.pending) - 1; c.acks == multiple && last >= 0 && c.pending[last].subscription == d.subscription {
		c.pending = c.pending[:last]
	}
	c.pending = append(c.pending, d)
}

// heldMax returns how many deliveries a subscription leaves unacknowledged in the ack mode holding. These are
// its first delivery and its most recent ones.
func (c *consumer) heldMax() int {
	if c.prefetch == 0 {
		return heldMax
	}
	return min(heldMax, c.prefetch/2)
}

// pace applies the load's Reading mode after a delivery.
func (c *consumer) pace(ctx context.Context, taken int, wasDraining bool) error {
	r, l := c.run, &c.run.load
	switch {
	case wasDraining || l.Reading == fast:
	case r.draining.isOpen():
		if l.Reading == reconnecting {
			return errReconnect
		}
	case l.Reading == stalled:
		r.draining.wait(ctx)
	case l.Reading != leaving:
		sleep(ctx, slowPause*time.Duration(1+len(r.consumers)/20))
	case taken > l.Messages*l.sinks()/len(r.consumers)/leavingShare:
		_ = c.acknowledge() // unacknowledged messages are redelivered
		c.socket.Close()
		r.draining.wait(ctx)
		return errReconnect
	}
	return nil
}

// acknowledge sends the pending acknowledgements.
func (c *consumer) acknowledge() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.pending) == 0 {
		return nil
	}
	if c.acks == reversed {
		slices.Reverse(c.pending)
	}
	c.out = c.out[:0]
	for _, d := range c.pending {
		c.out = c.receiver.appendAck(c.out, d)
	}
	c.pending = c.pending[:0]
	_, err := c.socket.Write(c.out)
	return err
}

// release acknowledges the held deliveries.
func (c *consumer) release() {
	c.mu.Lock()
	for _, held := range c.held {
		c.pending = append(c.pending, held...)
	}
	clear(c.held)
	c.mu.Unlock()
	_ = c.acknowledge() // the reader notices a broken connection
}

// ackingSocket sends a consumer's acknowledgements before each read, which may block.
type ackingSocket struct {
	net.Conn
	consumer *consumer
}

func (s ackingSocket) Read(p []byte) (int, error) {
	_ = s.consumer.acknowledge() // if the node has closed the connection, the read finds its reason
	return s.Conn.Read(p)
}
