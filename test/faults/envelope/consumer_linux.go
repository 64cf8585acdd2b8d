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
	// deadLetterQueue is the queue index that stands for the dead-letter queue.
	deadLetterQueue        = -1
	slowConsumerPause      = 5 * time.Millisecond // after each delivery
	earlyDisconnectDivisor = 50                   // in mode readThenDisconnect, a consumer disconnects after 1/50 of its deliveries
	deadLetterPrefetch     = 1000
	heldDeliveriesMax      = 20
	redeliveriesMax        = 4 // redeliveries per message that still count as progress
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
	token        string // the STOMP ack ID, used instead of tag
}

var receiverFactories = map[string]func(io.ReadWriter, *consumer) (receiver, error){amqp: newAMQPReceiver, amqpV10: newAMQP10Receiver, stomp: newSTOMPReceiver, stream: newStreamReceiver, mqtt: newMQTTReceiver}

// subscription identifies the queue to consume from, and the sink (a queue or a stream reader) that its
// deliveries count for.
type subscription struct{ queue, sink int }

func (s subscription) queueName() string {
	if s.queue == deadLetterQueue {
		return deadQueueName
	}
	return queueName(s.queue)
}

type consumer struct {
	run                  *run
	index, node          int
	protocol, acks       string
	prefetch             int
	polls                bool
	subscriptions        []subscription
	signalReady          func() // reports that publishing can start
	pendingSubscriptions int    // subscriptions that await a response

	mu             sync.Mutex
	socket         net.Conn
	receiver       receiver
	pendingAcks    []delivery // to acknowledge before the next read
	heldDeliveries map[int][]delivery
	writeBuffer    []byte
}

// errReconnect ends a connection on purpose.
var errReconnect = errors.New("the consumer reconnects")

func (r *run) startConsumers() {
	l := r.load
	for i := range l.consumerConnections() {
		// The offset puts a single consumer on a different node from a single publisher.
		r.consumers = append(r.consumers, &consumer{run: r, index: i, node: (i + 1) % l.Nodes, protocol: l.ConsumeProtocol, acks: l.AckMode, prefetch: l.Prefetch, polls: l.FetchMode == fetchGet})
	}
	for i := range l.consumerCount() {
		s, owner := subscription{queue: i % l.Queues, sink: i % l.sinkCount()}, i
		if l.Kind == exclusive {
			owner = s.queue
		}
		c := r.consumers[owner%len(r.consumers)]
		c.subscriptions = append(c.subscriptions, s)
	}
	if l.DeadLetterKind != none {
		r.consumers = append(r.consumers, &consumer{run: r, protocol: amqp, acks: ackMultiple, prefetch: deadLetterPrefetch, subscriptions: []subscription{{queue: deadLetterQueue}}})
	}
	var wg sync.WaitGroup
	for i, c := range r.consumers {
		wg.Add(1)
		c.signalReady = sync.OnceFunc(wg.Done)
		r.clients.Go(func() {
			defer c.signalReady()
			r.runWithRetry(fmt.Sprintf("consumer connection %d", i), c.consume)
		})
	}
	wg.Wait()
}

// consume uses one connection until it fails.
func (c *consumer) consume(ctx context.Context) error {
	r := c.run
	if r.deleteStarted.isOpen() {
		r.deleteDone.wait(ctx)
		c.subscriptions = slices.DeleteFunc(c.subscriptions, func(s subscription) bool { return r.load.deletesQueue(s.queue) })
	}
	wasDraining := r.drainGate.isOpen()
	err := c.subscribe(ctx)
	order := newOrderChecker(r.load)
	for received := 1; err == nil; received++ {
		var d delivery
		if d, err = c.receiver.nextDelivery(); err == nil {
			if s := c.subscriptions[d.subscription]; s.queue != deadLetterQueue && !order.recordInOrder(d.subscription, d.number) {
				r.fail("order", "%s delivered message %d after a later one of the same publisher", s.queueName(), d.number)
			}
			c.handleDelivery(d)
			err = c.applyReadMode(ctx, received, wasDraining)
		}
	}
	c.mu.Lock()
	c.pendingAcks, c.heldDeliveries = nil, nil
	c.mu.Unlock()
	if r.deleteStarted.isOpen() && !errors.As(err, new(corruptionError)) && slices.ContainsFunc(c.subscriptions, func(s subscription) bool { return r.load.deletesQueue(s.queue) }) {
		return errReconnect // each protocol reports a deleted queue differently, so any error is accepted
	}
	return err
}

func (c *consumer) subscribe(ctx context.Context) error {
	if l := c.run.load; l.usesMQTT() && l.Start == startLate && l.Subscribers != retained && !c.run.consumeGate.isOpen() {
		if err := c.subscribeOffline(ctx); err != nil {
			return err
		}
		c.signalReady()
		c.run.consumeGate.wait(ctx)
	}
	socket, err := c.run.dial(ctx, c.node, c.protocol)
	if err != nil {
		return err
	}
	receiver, err := receiverFactories[c.protocol](ackingSocket{socket, c}, c)
	if err != nil {
		return err
	}
	c.mu.Lock()
	c.socket, c.receiver, c.heldDeliveries = socket, receiver, map[int][]delivery{}
	c.mu.Unlock()
	if c.run.load.Start == startLate {
		c.signalReady()
		c.run.consumeGate.wait(ctx)
	}
	var out []byte
	for i := range c.subscriptions {
		out = receiver.appendSubscribe(out, i)
	}
	c.pendingSubscriptions = len(c.subscriptions)
	_, err = socket.Write(out)
	return err
}

// onSubscribed is called for the response to each subscription.
func (c *consumer) onSubscribed() {
	if !c.run.nodeFailed.Load() { // otherwise endless reconnects would count as progress
		c.run.recordProgress()
	}
	if c.pendingSubscriptions--; c.pendingSubscriptions == 0 {
		c.signalReady()
	}
}

// onCancelled is called when the node ends a subscription.
func (c *consumer) onCancelled(index int) error {
	if s := c.subscriptions[index]; !c.run.deleteStarted.isOpen() || !c.run.load.deletesQueue(s.queue) {
		return fmt.Errorf("the node cancelled the consumer of %s", s.queueName())
	}
	return nil
}

func (c *consumer) handleDelivery(d delivery) {
	r, s := c.run, c.subscriptions[d.subscription]
	if s.queue == deadLetterQueue {
		s.sink = d.origin
	}
	awaitsDeadLetter := c.acks == ackReject && r.load.DeadLetterKind != none
	if !awaitsDeadLetter && r.tracker.recordArrival(s.sink, d.number) || r.redeliveries.Add(1) <= redeliveriesMax*int64(r.load.Messages*r.load.sinkCount()) {
		r.recordProgress()
	}
	if c.acks == ackAuto {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.acks == ackHolding && !r.releaseGate.isOpen() {
		held := append(c.heldDeliveries[d.subscription], d)
		if c.heldDeliveries[d.subscription] = held; len(held) <= c.heldLimit() {
			return
		}
		d = held[1]
		c.heldDeliveries[d.subscription] = slices.Delete(held, 1, 2)
	}
	if last := len(c.pendingAcks) - 1; c.acks == ackMultiple && last >= 0 && c.pendingAcks[last].subscription == d.subscription {
		c.pendingAcks = c.pendingAcks[:last]
	}
	c.pendingAcks = append(c.pendingAcks, d)
}

// heldLimit returns how many deliveries a subscription leaves unacknowledged in mode ackHolding. These are
// its first delivery and its most recent ones.
func (c *consumer) heldLimit() int {
	if c.prefetch == 0 {
		return heldDeliveriesMax
	}
	return min(heldDeliveriesMax, c.prefetch/2)
}

// applyReadMode pauses or disconnects the consumer after a delivery, as Load.ReadMode specifies.
func (c *consumer) applyReadMode(ctx context.Context, received int, wasDraining bool) error {
	r, l := c.run, &c.run.load
	switch {
	case wasDraining || l.ReadMode == readFast || l.ReadMode == readWithholding || l.hasFastSink() && c.subscriptions[0].sink == 0:
	case r.drainGate.isOpen():
		if l.ReadMode == readThenReconnect {
			return errReconnect
		}
	case l.ReadMode == readStalled:
		r.drainGate.wait(ctx)
	case l.ReadMode != readThenDisconnect:
		sleep(ctx, slowConsumerPause*time.Duration(1+len(r.consumers)/20))
	case received > l.Messages*l.sinkCount()/len(r.consumers)/earlyDisconnectDivisor:
		_ = c.flushAcks() // unacknowledged messages are redelivered
		c.socket.Close()
		r.drainGate.wait(ctx)
		return errReconnect
	}
	return nil
}

func (c *consumer) flushAcks() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.pendingAcks) == 0 || c.run.load.ReadMode == readWithholding && !c.run.drainGate.isOpen() {
		return nil
	}
	if c.acks == ackReversed {
		slices.Reverse(c.pendingAcks)
	}
	c.writeBuffer = c.writeBuffer[:0]
	for _, d := range c.pendingAcks {
		c.writeBuffer = c.receiver.appendAck(c.writeBuffer, d)
	}
	c.pendingAcks = c.pendingAcks[:0]
	_, err := c.socket.Write(c.writeBuffer)
	return err
}

func (c *consumer) ackHeldDeliveries() {
	c.mu.Lock()
	for _, held := range c.heldDeliveries {
		c.pendingAcks = append(c.pendingAcks, held...)
	}
	clear(c.heldDeliveries)
	c.mu.Unlock()
	_ = c.flushAcks() // the reader notices a broken connection
}

// ackingSocket sends a consumer's acknowledgements before each read, which may block.
type ackingSocket struct {
	net.Conn
	consumer *consumer
}

func (s ackingSocket) Read(p []byte) (int, error) {
	_ = s.consumer.flushAcks() // if the node has closed the connection, the read reports the reason
	return s.Conn.Read(p)
}
