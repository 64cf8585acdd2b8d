package bench

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// bodyHeaderBytes is the size of a body's header: u32 publisher | u64 sequence number | i64 scheduled send time,
// in ns on the run's clock.
const bodyHeaderBytes = 20

// startConsumers starts the consumers. Queues are assigned round-robin to consumers, or consumers to queues
// if there are fewer queues.
func (r *benchRun) startConsumers() error {
	for i := range r.options.consumers {
		ch, err := r.connect(r.publishers+i, fmt.Sprintf("warren bench consumer %d", i))
		if err != nil {
			return err
		}
		if err := ch.Qos(r.prefetch, 0, false); err != nil {
			return fmt.Errorf("set prefetch: %w", err)
		}
		for q := i % r.queues; q < r.queues; q += r.options.consumers {
			deliveries, err := ch.Consume(r.queueName(q), fmt.Sprintf("%d-%d", i, q), r.autoAck, false, false, false, nil)
			if err != nil {
				return fmt.Errorf("consume from %s: %w", r.queueName(q), err)
			}
			r.consumerWG.Go(func() { r.consume(deliveries) })
		}
	}
	return nil
}

// ackFlushInterval is the longest time that an acknowledgement is delayed for batching.
const ackFlushInterval = 5 * time.Millisecond

// consume reads deliveries until the channel closes. The only consumer on a channel acknowledges in batches.
func (r *benchRun) consume(deliveries <-chan amqp091.Delivery) {
	batch := 1
	if r.queues <= r.options.consumers {
		batch = 64
		if r.prefetch > 0 {
			batch = max(1, min(batch, r.prefetch/4))
		}
	}
	tick := time.NewTicker(ackFlushInterval)
	defer tick.Stop()
	var last amqp091.Delivery // the newest unacknowledged delivery
	unacked := 0
	for {
		select {
		case d, ok := <-deliveries:
			if !ok {
				return
			}
			r.recordDelivery(d.Body)
			last, unacked = d, unacked+1
			if unacked < batch {
				continue
			}
		case <-tick.C:
		}
		if unacked > 0 && !r.autoAck && last.Ack(batch > 1) != nil {
			return // the connection is closing
		}
		unacked = 0
	}
}

func (r *benchRun) recordDelivery(body []byte) {
	if len(body) < bodyHeaderBytes {
		r.counters.foreignDeliveries.Add(1)
		return
	}
	due := time.Duration(binary.BigEndian.Uint64(body[12:]))
	r.endToEndLatency.add(r.counters.sinceStart() - due)
	r.counters.recordConsumed(int(binary.BigEndian.Uint32(body)), binary.BigEndian.Uint64(body[4:]))
}

// publisher is a connected publisher. window is nil without confirms.
type publisher struct {
	channel *amqp091.Channel
	window  *unconfirmedWindow
}

// forEachPublisher calls do concurrently with the number of each publisher.
func (r *benchRun) forEachPublisher(do func(id int) error) error {
	errs := make([]error, r.publishers)
	var wg sync.WaitGroup
	for id := range r.publishers {
		wg.Go(func() { errs[id] = do(id) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// connectPublishers connects all publishers. It is called before the measurement starts, so that slow logins
// do not count as latency.
func (r *benchRun) connectPublishers() ([]publisher, error) {
	publishers := make([]publisher, r.publishers)
	err := r.forEachPublisher(func(id int) (err error) {
		p := &publishers[id]
		if p.channel, err = r.connect(id, fmt.Sprintf("warren bench publisher %d", id)); err == nil && r.confirmWindow > 0 {
			p.window, err = openWindow(p.channel, r, id)
		}
		return err
	})
	return publishers, err
}

// publish runs the publishers until the time is up.
func (r *benchRun) publish(ctx context.Context, publishers []publisher, begin time.Time) error {
	ctx, cancel := context.WithDeadline(ctx, begin.Add(r.duration))
	defer cancel()
	return r.forEachPublisher(func(id int) error { return r.runPublisher(ctx, publishers[id], id, begin.Sub(r.counters.start)) })
}

// runPublisher publishes until ctx ends, and waits for the last confirm. start is when the first message is due.
func (r *benchRun) runPublisher(ctx context.Context, p publisher, id int, start time.Duration) error {
	ch, w := p.channel, p.window
	msg := amqp091.Publishing{Body: make([]byte, r.sizeBytes), DeliveryMode: amqp091.Transient}
	if r.durable {
		msg.DeliveryMode = amqp091.Persistent
	}
	if r.keys > 0 {
		msg.Headers = amqp091.Table{}
	}
	for seq := uint64(0); ctx.Err() == nil; seq++ {
		due, ok := r.awaitSendTime(ctx, w, start, seq)
		if !ok {
			break
		}
		binary.BigEndian.PutUint32(msg.Body, uint32(id))
		binary.BigEndian.PutUint64(msg.Body[4:], seq)
		binary.BigEndian.PutUint64(msg.Body[12:], uint64(due))
		if r.keys > 0 {
			msg.Headers[keyHeader] = rand.Int64N(int64(r.keys))
		}
		queue := r.queueName((id + int(seq)*r.publishers) % r.queues)
		if err := ch.PublishWithContext(context.WithoutCancel(ctx), "", queue, false, false, msg); err != nil {
			return fmt.Errorf("publish: %w", err)
		}
		r.counters.recordSent(id)
	}
	if w == nil {
		return nil
	}
	return w.awaitConfirms()
}

// awaitSendTime waits until a publisher may send a message and returns its scheduled send time. With a rate limit
// that time follows from the rate; otherwise it is when a slot in w becomes free. w is nil without confirms.
// ok is false if ctx ended first.
func (r *benchRun) awaitSendTime(ctx context.Context, w *unconfirmedWindow, start time.Duration, seq uint64) (due time.Duration, ok bool) {
	publisherRate := r.rate / float64(r.publishers) // 0 is no limit
	if publisherRate > 0 {
		due = start + time.Duration(float64(seq)/publisherRate*float64(time.Second))
		if !r.awaitDue(ctx, due) {
			return 0, false
		}
	}
	if w != nil && !w.acquire(ctx) {
		return 0, false
	}
	if publisherRate == 0 {
		due = r.counters.sinceStart()
	}
	if w != nil {
		w.sendTimes <- due
	}
	return due, true
}

// awaitDue waits until a message is due. It returns false if ctx ends first.
func (r *benchRun) awaitDue(ctx context.Context, due time.Duration) bool {
	wait := due - r.counters.sinceStart()
	if wait <= 0 {
		return true
	}
	t := time.NewTimer(wait)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-t.C:
		return true
	}
}

// confirmTimeout is how long after the last publish the confirms may take.
const confirmTimeout = 30 * time.Second

// unconfirmedWindow tracks the unconfirmed messages of one publisher.
type unconfirmedWindow struct {
	slots     chan struct{}      // one per unconfirmed message; the publisher blocks when it is full
	sendTimes chan time.Duration // scheduled send times, oldest first
	done      chan struct{}      // closed when the confirm channel closes
}

func newWindow(messages int) *unconfirmedWindow {
	return &unconfirmedWindow{
		slots:     make(chan struct{}, messages),
		sendTimes: make(chan time.Duration, messages+1), // one extra for a publish that finds the connection closed
		done:      make(chan struct{}),
	}
}

// openWindow puts ch in confirm mode. The client library delivers one confirm per message, in order.
func openWindow(ch *amqp091.Channel, r *benchRun, id int) (*unconfirmedWindow, error) {
	if err := ch.Confirm(false); err != nil {
		return nil, fmt.Errorf("select confirm mode: %w", err)
	}
	w := newWindow(r.confirmWindow)
	confirms := ch.NotifyPublish(make(chan amqp091.Confirmation, r.confirmWindow))
	go func() {
		defer close(w.done)
		for c := range confirms {
			r.confirmLatency.add(r.counters.sinceStart() - <-w.sendTimes)
			<-w.slots
			r.counters.recordConfirm(id, c.DeliveryTag-1, c.Ack)
		}
	}()
	return w, nil
}

// acquire takes a slot in the window. It returns false if ctx ends first.
func (w *unconfirmedWindow) acquire(ctx context.Context) bool {
	select {
	case w.slots <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	case <-w.done:
		return true // the connection is closed; the publish returns the error
	}
}

// awaitConfirms returns when every message has its confirm.
func (w *unconfirmedWindow) awaitConfirms() error {
	timeout := time.NewTimer(confirmTimeout)
	defer timeout.Stop()
	tick := time.NewTicker(drainPoll)
	defer tick.Stop()
	for len(w.sendTimes) > 0 {
		select {
		case <-tick.C:
		case <-w.done:
			return fmt.Errorf("the connection closed with %d messages unconfirmed", len(w.sendTimes))
		case <-timeout.C:
			return fmt.Errorf("%d messages were not confirmed within %v", len(w.sendTimes), confirmTimeout)
		}
	}
	return nil
}
