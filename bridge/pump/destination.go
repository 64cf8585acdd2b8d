package pump

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"warren/amqp/client"
	"warren/mq"
	"warren/mq/format"
)

// The bounds of the wait before nacked messages are published again.
const (
	backoffMin = 20 * time.Millisecond
	backoffMax = 5 * time.Second
)

// publisher is a client.Channel or a client.Sender.
type publisher interface {
	Publish(context.Context, client.Publishing) (seq uint64, _ error)
	Done() <-chan struct{}
	Err() error
}

// destination is the state of the publishing end.
type destination struct {
	publisher
	confirms *client.Inbox[client.Confirm]
	ch       *client.Channel // the publisher, unless it speaks AMQP 1.0

	writingBatch bool
	// window is the number of messages that may await a confirm. It starts at 1, returns to 1 after a nack,
	// and grows with each confirm. A message that is always refused is therefore eventually retried alone, so
	// later messages neither overtake it nor are repeated with it.
	window      int
	backoff     time.Duration // the last wait; 0 if the latest response was a confirm
	retryTimer  <-chan time.Time
	sawReturn   bool // a message was returned as unroutable, so later confirms do not prove delivery
	hasAccepted bool // the destination has accepted a message in this run

	unreportedAccepted, unreportedInDoubt uint64 // counted since the last report
}

func (d *destination) open(ctx context.Context, ends *Ends) error {
	if s := ends.sender; s != nil {
		d.publisher, d.confirms = s, s.Confirms
		return nil
	}
	ch, err := ends.Destination.Channel(ctx)
	if err != nil {
		return err
	}
	d.publisher, d.confirms, d.ch = ch, ch.Confirms, ch
	return ch.SelectConfirms(ctx)
}

func destinationError(err error) error {
	if refusal, ok := errors.AsType[*mq.Error](err); ok && !refusal.Hard() {
		return fmt.Errorf("the destination refused a message: %w", err)
	}
	return fmt.Errorf("destination: %w", err)
}

// preparePublishing sets the final address of a message, and returns the request that publishes it.
func (p *pump) preparePublishing(m *Message) client.Publishing {
	if p.ToQueue != "" {
		m.Content = format.WithoutCopies(m.Content)
		if len(m.Content.Exchange()) > 0 || string(m.Content.RoutingKey()) != p.ToQueue {
			m.Content = format.WithAddress(m.Content, "", p.ToQueue)
		}
	}
	return client.Publishing{Content: m.Content, Queue: m.Queue, Mandatory: m.Queue != "" || len(m.Content.Exchange()) == 0}
}

func (p *pump) publishBatch() {
	d := &p.destination
	capacity := min(d.window-p.inFlight, p.checkpointCapacity(), p.windowCapacity())
	isBlocked := p.ends.Destination != nil && p.ends.Destination.Blocked() != ""
	if d.writingBatch || capacity <= 0 || len(p.waiting) == 0 || len(p.nacked) > 0 || isBlocked {
		return
	}
	batch := p.takeBatch(capacity)
	publishings := make([]client.Publishing, len(batch))
	for i, e := range batch {
		publishings[i] = e.publishing
		publishings[i].Evidence.Round = p.dedup.fenceRound
	}
	// Acknowledge before the confirm only if the destination is known to accept messages. Otherwise a broken
	// link would lose messages on each attempt.
	ackEarly := d.hasAccepted && d.backoff == 0
	markAckableInMode := func(mode AckMode) {
		if ackEarly && p.AckMode == mode {
			for _, e := range batch {
				e.ackable = true
			}
		}
	}
	markAckableInMode(NoAck)
	p.startCall(&d.writingBatch, func(ctx context.Context) error {
		for i, m := range publishings {
			publishings[i] = client.Publishing{} // drop the reference, because the message's memory may be released before the batch ends
			if _, err := d.Publish(ctx, m); err != nil {
				return destinationError(err)
			}
		}
		return nil
	}, func() { markAckableInMode(OnPublish) })
}

func (p *pump) processConfirms() error {
	d := &p.destination
	if d.sawReturn {
		return nil
	}
	for _, c := range d.confirms.Take(math.MaxInt) {
		if c.Outcome == mq.Unroutable {
			// A return precedes the confirm of its message, but does not identify that message.
			d.sawReturn = true
			return p.returnError(c.Returned)
		}
		accepted, inDoubt := p.recordConfirm(c.Seq, c.Multiple, c.Outcome.Nacked())
		d.unreportedAccepted, d.unreportedInDoubt = d.unreportedAccepted+uint64(accepted), d.unreportedInDoubt+uint64(inDoubt)
		if accepted > 0 {
			p.credit.idleTicks = 0
		}
		if accepted > 0 && len(p.nacked) == 0 {
			d.window, d.backoff, d.hasAccepted = min(d.window+accepted, int(p.Prefetch)), 0, true
		}
	}
	if len(p.nacked) > 0 && p.inFlight == 0 && d.retryTimer == nil && !p.dedup.confirmingHost {
		d.window, d.backoff = 1, min(max(2*d.backoff, backoffMin), backoffMax)
		d.retryTimer = time.After(d.backoff)
	}
	return nil
}

func (p *pump) returnError(c mq.Content) error {
	if len(c) == 0 || len(c.Exchange()) > 0 {
		return errors.New("the destination returned a message because its queue does not exist")
	}
	return fmt.Errorf("the destination returned a message because the queue %q does not exist", c.RoutingKey())
}

// blockedReason returns why the destination accepts no messages, or "".
func (p *pump) blockedReason() string {
	if s := p.ends.sender; s != nil {
		return s.Blocked()
	}
	if reason := p.ends.Destination.Blocked(); reason != "" {
		return reason
	}
	if p.destination.backoff > 0 {
		return "the destination rejects messages; a queue is full or unavailable"
	}
	return ""
}
