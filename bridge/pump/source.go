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

// consumer is a client.Channel or a client.Receiver.
type consumer interface {
	Ack(tag uint64, multiple bool)
	Requeue(tag uint64, multiple bool)
	DiscardContent()
	Cancel(context.Context) error
	Close(context.Context) error
	Done() <-chan struct{}
	Err() error
}

// source is the state of the consuming end.
type source struct {
	consumer
	deliveries *client.Inbox[client.Delivery]
	ch         *client.Channel // the consumer, unless it speaks AMQP 1.0

	requestInFlight    bool
	transactional      bool // acknowledgements take effect at a commit
	active             bool // the pump is not paused
	consuming          bool
	established        bool  // the pump has consumed, or has been paused from the start
	firstDeliveryCount int64 // the delivery count of the first message
	notStream          bool  // see checkReadable
	holdErr            error // why a message and all later ones stay at the source; ends the run once the earlier ones are forwarded

	stopReadAhead func() // see readAheadIfStuck; nil unless the connection reads ahead

	getDelay time.Duration // the last wait between two gets
	getTimer <-chan time.Time
}

func (s *source) open(ctx context.Context, ends *Ends) error {
	if r := ends.receiver; r != nil {
		s.consumer, s.deliveries = r, r.Deliveries
		return nil
	}
	ch, err := ends.Source.Channel(ctx)
	if err != nil {
		return err
	}
	s.consumer, s.deliveries, s.ch = ch, ch.Deliveries, ch
	return nil
}

// ErrSource marks a failure of the source's channel.
var ErrSource = errors.New("source")

func sourceError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrSource, err)
}

// updateConsumer starts or cancels the consumer.
func (p *pump) updateConsumer() {
	s := &p.source
	s.established = s.established || s.consuming || !s.active
	switch {
	case p.Poll:
		p.getMessage()
	case s.requestInFlight || s.active == s.consuming:
	case s.consuming:
		p.cancelConsumer()
	case p.unsettledCount() == 0: // a new consumer gets a full prefetch, so wait until the former one's deliveries are settled
		p.startCall(&s.requestInFlight, p.startConsumer, func() { s.consuming, s.established = true, true })
	}
}

func (p *pump) startConsumer(ctx context.Context) error {
	if p.BeforeConsume != nil {
		if err := p.BeforeConsume(ctx); err != nil {
			return sourceError(err)
		}
	}
	if p.ends.receiver != nil {
		return nil // see updateCredit
	}
	view, _ := p.host.View()
	spec := mq.ConsumeSpec{Queue: p.Queue, Prefetch: uint32(p.consumerPrefetch()), Args: p.consumerArgs(view, p.ends.Source)}
	return sourceError(p.source.ch.Consume(ctx, p.Tag, spec))
}

func (p *pump) consumerPrefetch() int {
	if p.Limit > 0 {
		return int(min(int64(p.Prefetch), p.Limit))
	}
	return int(p.Prefetch)
}

func (p *pump) cancelConsumer() {
	s := &p.source
	p.startCall(&s.requestInFlight, func(ctx context.Context) error { return sourceError(s.Cancel(ctx)) }, func() { s.consuming, p.credit.limit = false, 0 })
}

// receiveDeliveries moves the deliveries from the channel's inbox to the tracker. The connection bounds their size.
func (p *pump) receiveDeliveries() {
	deliveries := p.source.deliveries.Take(math.MaxInt)
	if len(deliveries) == 0 {
		return
	}
	p.backlog.sawDeliveries = true
	if first := &deliveries[0]; first.Tag == 1 && first.Err == nil {
		p.inspectFirstDelivery(first)
	}
	entries, now := make([]entry, len(deliveries)), time.Now()
	var m Message
	for i := range deliveries {
		d, e := &deliveries[i], &entries[i]
		e.tag, e.receivedAt, e.maybeDuplicate = d.Tag, now, d.Redelivered
		m = Message{Content: d.Content, Redelivered: d.Redelivered}
		switch {
		case !p.admitDelivery() || p.mustHoldDelivery(d):
			p.trackUnacked(e)
		case p.Transform != nil && !p.Transform(&m):
			e.ackable = !m.Hold
			p.trackUnacked(e)
		default:
			publishing := p.preparePublishing(&m)
			if p.mustHold(publishing.Content, p.Check) {
				p.trackUnacked(e)
				break
			}
			e.publishing, e.lease, d.Lease = publishing, d.Lease, client.Lease{}
			e.publishing.Spooled = e.lease.Spooled()
			e.lease.Grow(len(publishing.Content) - len(d.Content))
			p.assignNumberAndKey(&e.publishing, d)
			p.enqueue(e)
		}
		d.Lease.Release()
		*d = client.Delivery{}
	}
}

func (p *pump) inspectFirstDelivery(d *client.Delivery) {
	if d.Redelivered {
		p.source.firstDeliveryCount, _ = format.Headers(d.Content).Int("x-delivery-count")
	}
	p.warnOfForeignStream(d.Content)
}

// readAheadIfStuck lets the source's connection exceed its memory window while the pump can publish nothing
// until a response from the source arrives. The response may be queued behind deliveries that the connection
// would otherwise not read. The prefetch limit normally prevents this state (see leadMax), but not if the
// source repeats deliveries.
func (p *pump) readAheadIfStuck() {
	s := &p.source
	stuck := s.requestInFlight && len(p.waiting) > 0 && p.inFlight+len(p.nacked) == 0 && p.awaitsCommit()
	if stuck && s.stopReadAhead == nil {
		s.stopReadAhead = p.ends.Source.ReadAhead()
	} else if !stuck {
		s.endReadAhead()
	}
}

func (s *source) endReadAhead() {
	if s.stopReadAhead != nil {
		s.stopReadAhead()
		s.stopReadAhead = nil
	}
}

// mustHold reports whether a message must stay at the source, because it or an earlier one has failed a check.
func (p *pump) mustHold(c mq.Content, check func(mq.Content) error) bool {
	if p.source.holdErr == nil && check != nil {
		p.source.holdErr = check(c)
	}
	return p.source.holdErr != nil
}

// mustHoldDelivery is mustHold with the check that a delivery is readable.
func (p *pump) mustHoldDelivery(d *client.Delivery) bool {
	return p.mustHold(d.Content, func(c mq.Content) error {
		switch {
		case d.Err != nil:
			return sourceError(fmt.Errorf("a message stays at the source, because it cannot be read: %v", d.Err))
		case d.Lease.Spooled() != nil: // it cannot be a stream's placeholder, which has no body
			return nil
		}
		return p.checkReadable(c)
	})
}

func (p *pump) sendAcks() {
	s := &p.source
	if s.transactional && s.requestInFlight {
		p.extendPrefix()
		return
	}
	// While a message is being retried, also acknowledge the confirmed messages behind it. A failure would
	// otherwise duplicate them.
	n := p.ackDeliveries(p.destination.backoff > 0)
	if n > 0 {
		p.commitAcks(n)
	}
}

// ackDeliveries acknowledges the leading run of ackable deliveries with one frame. If outOfOrder is set and
// deduplication is off, it also acknowledges the ackable deliveries behind that run. It returns the number of
// acknowledged deliveries.
func (p *pump) ackDeliveries(outOfOrder bool) (n int) {
	n, last := p.takePrefix()
	if n > 0 {
		p.source.Ack(last, true)
	}
	if outOfOrder && !p.dedup.enabled {
		for _, tag := range p.takeAckable() {
			p.source.Ack(tag, false)
			n++
		}
	}
	return n
}

// commitAcks counts n acknowledgements as settled, after a commit if the channel needs one.
func (p *pump) commitAcks(n int) {
	s := &p.source
	countSettled := func() { p.count.settled += int64(n) }
	if !s.transactional {
		countSettled()
		return
	}
	p.startCall(&s.requestInFlight, func(ctx context.Context) error { return sourceError(s.ch.Commit(ctx)) }, countSettled)
}
