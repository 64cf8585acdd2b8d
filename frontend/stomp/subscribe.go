package stomp

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"

	"warren/frontend"
	"warren/frontend/stomp/wire"
	"warren/mq"
)

// The prefixes of consumer tags, for subscriptions with and without an id.
const (
	idTagPrefix          = "T_"
	destinationTagPrefix = "Q_"
)

// idBytesMax bounds the id of a subscription, which each of its messages repeats.
const idBytesMax = 1024

// directReplyQueue is the pseudo-queue of RabbitMQ's direct reply-to.
const directReplyQueue = "amq.rabbitmq.reply-to"

type ackMode uint8

const (
	ackAuto   ackMode = iota
	ackClient         // cumulative
	ackIndividual
)

// subscription is one consumer of a connection, and the broker's mq.Sink for it.
type subscription struct {
	out         *writeQueue
	consumerTag string
	mode        ackMode

	// The reader owns these.
	destination destination
	queue       string

	// The writeQueue's lock guards these.
	id                 mq.ConsumerID // does not change after register
	started            bool          // the receipt of the SUBSCRIBE is queued, so messages may follow
	ended              bool
	earlyItems         []item        // items that arrived before started was set
	deliveryConsumerID mq.ConsumerID // the same as id, but taken from a delivery, which can arrive before register
	// With ack:client, the unacknowledged deliveries form a linked list, so that a cumulative acknowledgement
	// does not scan those of other subscriptions. The list may include deliveries that the broker has since
	// requeued.
	oldestUnacked, newestUnacked *unackedDelivery
	lastSettledTag               uint64 // with ack:client

	linkCredit frontend.Credit // owned by the writer
}

// consumerTagOf identifies the subscription of a SUBSCRIBE or an UNSUBSCRIBE.
func consumerTagOf(f *wire.Frame) (string, error) {
	id, hasID := f.Lookup("id")
	text, hasDestination := f.Lookup("destination")
	switch {
	case strings.HasPrefix(id, tempQueuePrefix):
		return "", rejection("Invalid id", "%s 'id' may not start with %s\n", f.Command, tempQueuePrefix)
	case len(id) > idBytesMax:
		return "", rejection("Invalid id", "%s 'id' may not be longer than %d bytes\n", f.Command, idBytesMax)
	case hasID:
		return idTagPrefix + id, nil
	case isDurable(f):
		return "", rejection("Missing Header", "Header 'id' is required for durable subscriptions")
	case hasDestination:
		return destinationTagPrefix + text, nil
	}
	return "", rejection("Missing destination or id", "%s must include a 'destination' or 'id' header", f.Command)
}

// describeTag names a subscription in an error.
func describeTag(consumerTag string) string {
	if id, ok := strings.CutPrefix(consumerTag, idTagPrefix); ok {
		return fmt.Sprintf("id='%s'", id)
	}
	return fmt.Sprintf("destination='%s'", consumerTag[len(destinationTagPrefix):])
}

func (s *subscription) cancelledFault() *fault {
	f := rejection("Server cancelled subscription", "The server has canceled a subscription.\nNo more messages will be delivered for %q.\n", describeTag(s.consumerTag))
	f.headers = []wire.Header{{Name: "subscription", Value: s.consumerTag[len(idTagPrefix):]}}
	return f
}

// parseConsumer returns the consumer that a SUBSCRIBE asks for, without its queue.
func parseConsumer(f *wire.Frame) (mode ackMode, spec mq.ConsumeSpec, err error) {
	values := headerValues{frame: f}
	prefetch := uint32(values.integer("prefetch-count", 0, math.MaxUint16))
	switch text := f.Get("ack", "auto"); text {
	case "auto":
		spec.NoAck = true
	case "client":
		mode, spec.Prefetch = ackClient, prefetch
	case "client-individual":
		mode, spec.Prefetch = ackIndividual, prefetch
	default:
		values.reject("ack", text, "auto, client or client-individual")
	}
	if _, ok := f.Lookup("x-priority"); ok {
		spec.Priority = int32(values.integer("x-priority", math.MinInt32, math.MaxInt32))
		spec.Args = mq.Table{{Key: "x-priority", Value: spec.Priority}}
	}
	spec.Args = append(spec.Args, parseStreamArguments(&values)...)
	return mode, spec, values.err
}

// subscribe handles SUBSCRIBE. The receipt is sent after the consumer and the binding exist, and before the
// first message.
func (c *connection) subscribe(f *wire.Frame, r receipt) error {
	d, err := c.config.destinationOf(f)
	if err != nil {
		return err
	}
	d.exchange, d.key = strings.Clone(d.exchange), strings.Clone(d.key)
	s := &subscription{out: c.out, destination: d}
	if s.consumerTag, err = consumerTagOf(f); err != nil {
		return err
	}
	var spec mq.ConsumeSpec
	if s.mode, spec, err = parseConsumer(f); err != nil {
		return err
	}
	if c.out.findSubscription(s.consumerTag) != nil {
		return fatal(mq.NotAllowed, "Duplicated subscription identifier", "A subscription identified by '%s' already exists.", s.consumerTag)
	}
	switch {
	case d.exchange != "":
		err = c.subscribeToExchange(f, s, spec)
	case d.key == directReplyQueue:
		err = c.subscribeToDirectReplies(s)
	default:
		err = c.subscribeToQueue(f, s, spec)
	}
	switch {
	case err != nil:
		return err
	case r.requested:
		c.out.queueResponse(response{receipt: r, subscriptionToStart: s})
	default:
		c.out.startSubscription(s)
	}
	return nil
}

func (c *connection) subscribeToQueue(f *wire.Frame, s *subscription, spec mq.ConsumeSpec) error {
	s.queue = s.destination.key
	declaredEarlier := s.destination.kind == kindQueue && c.declaredQueues[s.queue]
	if err := c.declareOnce(f, s.destination); err != nil {
		return err
	}
	err := c.consume(s, spec)
	if e, ok := errors.AsType[*mq.Error](err); ok && e.Code == mq.NotFound && declaredEarlier { // deleted since it was declared
		delete(c.declaredQueues, s.queue)
		return c.subscribeToQueue(f, s, spec)
	}
	return err
}

// subscribeToExchange declares a queue, consumes from it and then binds it. The consumer precedes the binding
// so that, if the binding is refused, an auto-delete queue is deleted together with the consumer.
func (c *connection) subscribeToExchange(f *wire.Frame, s *subscription, spec mq.ConsumeSpec) error {
	q, err := parseQueueDeclaration(f, s.destination)
	if err != nil {
		return err
	}
	s.queue = q.Name
	if _, err := c.changeTopology(q); err != nil {
		return err
	}
	if err := c.consume(s, spec); err != nil {
		return err
	}
	_, err = c.changeTopology(mq.QueueBind{Queue: s.queue, Exchange: s.destination.exchange, RoutingKey: s.destination.key})
	return err
}

func (c *connection) subscribeToDirectReplies(s *subscription) error {
	switch {
	case s.mode != ackAuto:
		return mq.Errorf(mq.PreconditionFailed, "reply consumer cannot acknowledge")
	case c.directReply != nil:
		return mq.Errorf(mq.PreconditionFailed, "reply consumer already set")
	}
	id, name, err := c.channel.ConsumeReplies(s.consumerTag, s)
	if err == nil {
		s.queue, c.directReply = name, s
		c.out.register(s, id)
	}
	return err
}

func (c *connection) consume(s *subscription, spec mq.ConsumeSpec) error {
	spec.Queue = s.queue
	return c.callBroker(func(ctx context.Context) error {
		id, err := c.channel.Consume(ctx, s.consumerTag, spec, s)
		if err == nil && !c.out.register(s, id) {
			c.channel.RemoveConsumer(id)
		}
		return err
	})
}

// resolveReplyTo returns the property for a reply-to header. The first use of a /temp-queue destination
// creates a private queue, and subscribes to it with that destination as the id.
func (c *connection) resolveReplyTo(replyTo string) (string, error) {
	if replyTo == directReplyQueue {
		if c.directReply == nil {
			return "", mq.Errorf(mq.PreconditionFailed, "fast reply consumer does not exist")
		}
		return c.directReply.queue, nil
	}
	if !strings.HasPrefix(replyTo, tempQueuePrefix) {
		return replyTo, nil
	}
	d, err := c.config.parseDestination(replyTo)
	if err != nil {
		return "", err
	}
	consumerTag := idTagPrefix + tempQueuePrefix + d.key
	if s := c.out.findSubscription(consumerTag); s != nil {
		return s.queue, nil
	}
	declared, err := c.changeTopology(mq.QueueDeclare{Exclusive: true, AutoDelete: true})
	if err != nil {
		return "", err
	}
	s := &subscription{out: c.out, consumerTag: consumerTag, queue: declared.Queue, started: true}
	return s.queue, c.consume(s, mq.ConsumeSpec{NoAck: true})
}

// unsubscribe handles UNSUBSCRIBE. The client may still acknowledge the messages that it has received.
func (c *connection) unsubscribe(f *wire.Frame, r receipt) error {
	consumerTag, err := consumerTagOf(f)
	if err != nil {
		return err
	}
	s := c.out.findSubscription(consumerTag)
	if s == nil {
		return rejection("No subscription found", "UNSUBSCRIBE must refer to an existing subscription.\nSubscription to %q not found.\n", describeTag(consumerTag))
	}
	if s == c.directReply {
		c.directReply = nil
	}
	err = c.callBroker(func(ctx context.Context) error {
		if err := c.session.AwaitPublishes(ctx, s.id); err != nil {
			return err
		}
		c.out.unregister(s)
		defer c.channel.RemoveConsumer(s.id)
		defer c.out.addEndMarker(s)
		return c.session.Cancel(ctx, s.id)
	})
	named, _ := subscriptionQueueName(f, s.destination)
	if err == nil && s.destination.kind == kindTopic && isDurable(f) && named == s.queue {
		_, err = c.changeTopology(mq.QueueDelete{Name: s.queue})
	}
	if err == nil {
		c.out.sendReceipt(r)
	}
	return err
}

// requeueUnacked stops the consumers of a closing connection, and then requeues the unacknowledged messages.
// This order lets the next single active consumer start with those messages. Messages with ack:auto cannot be
// requeued; once the consumers are paused, all of them are in the writeQueue.
func (c *connection) requeueUnacked() {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.conn.Context()), pauseTimeout)
	defer cancel()
	var ids []mq.ConsumerID
	for _, s := range c.out.allSubscriptions() {
		ids = append(ids, s.id)
	}
	if err := c.session.Pause(ctx, ids...); err != nil {
		c.conn.Log.Warn("failed to pause the consumers of a closed connection", "err", err)
	}
	var code mq.Code
	if reason := c.closeReason.Load(); reason != nil {
		code = reason.cause.Code
	}
	sent, unsent := c.out.takeAllUnacked()
	c.channel.CountSettled(mq.Requeue, len(sent))
	// Unsent deliveries are also requeued as redeliveries: later messages may have reached other consumers,
	// and only a redelivered message may arrive out of order.
	for _, requeue := range [...]mq.Settlement{{Verdict: c.conn.VerdictAtClose(code), Held: sent}, {Verdict: mq.Requeue, Held: unsent}} {
		if len(requeue.Held) == 0 {
			continue
		}
		if err := c.session.Settle(ctx, requeue); err != nil {
			c.conn.Log.Warn("failed to requeue the messages of a closed connection", "messages", len(requeue.Held), "err", err)
		}
	}
}
