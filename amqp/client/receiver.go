package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"warren/amqp/v10/wire"
	"warren/mq/format"
)

// excessDeliveriesMax is how far a server may exceed its credit before the connection fails.
const excessDeliveriesMax = 1 << 10

// Receiver is an AMQP 1.0 link that receives messages. Its methods correspond to those of a Channel.
type Receiver struct {
	Deliveries *Inbox[Delivery]

	session        *Session
	discardContent atomic.Bool
	// setsFirstAcquirer is whether the server marks each first delivery. Other brokers pass on the publisher's value.
	setsFirstAcquirer bool

	// These belong to the connection's reader.
	incoming *incomingTransfer
	lastTag  uint64

	// The session's lock guards these.
	prefetch  int
	cancelled bool
	unsettled []unsettledDelivery // ordered by tag
}

type unsettledDelivery struct {
	tag        uint64
	id         uint32
	presettled bool // the server expects no disposition
}

// incomingTransfer is a delivery whose frames are arriving.
type incomingTransfer struct {
	unsettledDelivery
	delivery  Delivery
	assembler *assembler // nil if the content is being discarded
}

// AttachReceiver attaches the session's link to a source. Deliveries arrive after Receiver.Start.
func (s *Session) AttachReceiver(ctx context.Context, source Terminus) (*Receiver, error) {
	product, _ := s.serverProperties.String("product")
	r := &Receiver{Deliveries: newInbox[Delivery](), session: s, setsFirstAcquirer: product == "RabbitMQ"}
	response, err := s.attach(ctx, r, &wire.Attach{
		Name:             source.LinkName,
		Role:             wire.Receiver,
		SenderSettleMode: wire.SenderUnsettled,
		Source: &wire.Source{
			Terminus:       source.encode(),
			DefaultOutcome: wire.State{Kind: wire.Released},
			Outcomes:       wire.Symbols("amqp:accepted:list", "amqp:released:list"),
		},
		Target: &wire.Target{},
	})
	if err != nil {
		return nil, err
	}
	if response.SenderSettleMode == wire.SenderSettled {
		return nil, errors.New("the server would remove each message as it sends it, so a failure could lose messages: use an address that supports acknowledgements")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deliveryCount = response.InitialDeliveryCount.Value
	return r, nil
}

// Session returns the link's connection.
func (r *Receiver) Session() *Session { return r.session }

// Done is closed when the link or its connection has ended.
func (r *Receiver) Done() <-chan struct{} { return r.session.linkDone() }

// Err returns why the link has ended, or nil.
func (r *Receiver) Err() error { return r.session.linkErr() }

// Start lets the server send messages while fewer than prefetch are unsettled.
func (r *Receiver) Start(prefetch int) {
	r.session.mu.Lock()
	defer r.session.mu.Unlock()
	r.prefetch, r.cancelled = prefetch, false
	r.renewCreditLocked()
}

// renewCreditLocked grants credit once the server has at most half of what it may have.
func (r *Receiver) renewCreditLocked() {
	s := r.session
	free := r.prefetch - len(r.unsettled)
	if !r.cancelled && free > 0 && int(s.credit) <= free/2 {
		s.credit = uint32(free)
		s.sendFlowLocked(false)
	}
}

// Cancel withdraws the link's credit. It does not wait, because not every server responds. Close returns the messages
// that were already on their way.
func (r *Receiver) Cancel(context.Context) error {
	s := r.session
	s.mu.Lock()
	defer s.mu.Unlock()
	r.cancelled, s.credit = true, 0
	s.sendFlowLocked(false)
	return r.Err()
}

// DiscardContent is like Channel.DiscardContent.
func (r *Receiver) DiscardContent() {
	r.discardContent.Store(true)
	signal(r.session.flow.wake)
}

// Ack accepts a delivery, and with multiple all earlier ones. It does not wait.
func (r *Receiver) Ack(tag uint64, multiple bool) { r.settle(tag, multiple, wire.Accepted) }

// Requeue is like Ack, but releases the messages, which does not count as a failed delivery.
func (r *Receiver) Requeue(tag uint64, multiple bool) { r.settle(tag, multiple, wire.Released) }

func (r *Receiver) settle(tag uint64, multiple bool, outcome wire.StateKind) {
	r.session.mu.Lock()
	defer r.session.mu.Unlock()
	from, found := slices.BinarySearchFunc(r.unsettled, tag, func(d unsettledDelivery, tag uint64) int { return cmp.Compare(d.tag, tag) })
	to := from
	if found {
		to++
	}
	if multiple {
		from = 0
	}
	r.sendDispositionsLocked(r.unsettled[from:to], outcome)
	r.unsettled = slices.Delete(r.unsettled, from, to)
	r.renewCreditLocked()
}

// sendDispositionsLocked sends one disposition for each run of consecutive IDs. It overwrites deliveries.
func (r *Receiver) sendDispositionsLocked(deliveries []unsettledDelivery, outcome wire.StateKind) {
	deliveries = slices.DeleteFunc(deliveries, func(d unsettledDelivery) bool { return d.presettled })
	for len(deliveries) > 0 {
		first, n := deliveries[0].id, 1
		for n < len(deliveries) && deliveries[n].id == first+uint32(n) {
			n++
		}
		r.session.sendLocked(&wire.Disposition{Role: wire.Receiver, First: first, Last: deliveries[n-1].id, Settled: true, State: wire.State{Kind: outcome}}, nil)
		deliveries = deliveries[n:]
	}
}

// Close releases the unsettled deliveries, detaches the link, and waits until the server has processed that. It does
// not ask the server to close the link, which would delete a durable subscription with its messages.
func (r *Receiver) Close(ctx context.Context) error {
	s := r.session
	r.DiscardContent()
	s.mu.Lock()
	r.sendDispositionsLocked(r.unsettled, wire.Released)
	s.sendLocked(&wire.Detach{}, nil)
	r.unsettled, s.detaching = nil, true
	s.mu.Unlock()
	select {
	case <-r.Done():
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if err := r.Err(); err != ErrClosed {
		return err
	}
	return nil
}

func (r *Receiver) handle(p wire.Performative, payload []byte) error {
	switch p := p.(type) {
	case *wire.Transfer:
		return r.handleTransfer(p, payload)
	case *wire.Flow:
		if p.Echo {
			r.session.mu.Lock()
			defer r.session.mu.Unlock()
			return r.session.answerFlowLocked(false)
		}
	}
	return nil
}

func (r *Receiver) handleTransfer(t *wire.Transfer, payload []byte) error {
	if r.incoming == nil {
		if err := r.beginDelivery(t); err != nil {
			return err
		}
	}
	in := r.incoming
	in.presettled = in.presettled || t.Settled
	if t.Aborted {
		r.incoming = nil
		in.delivery.Lease.Release()
		return r.countDelivery(nil)
	}
	if in.assembler != nil {
		in.assembler.add(payload)
	}
	if t.More {
		return nil
	}
	r.incoming = nil
	if in.assembler != nil {
		r.finishContent(in.assembler)
	}
	if err := r.countDelivery(&in.unsettledDelivery); err != nil {
		return err
	}
	if r.Err() == nil { // Session.Close discards contents, also for a caller that still expects them
		r.Deliveries.put(in.delivery)
	}
	return nil
}

// beginDelivery reserves the space for a delivery. The reader pauses only here.
func (r *Receiver) beginDelivery(t *wire.Transfer) (err error) {
	if !t.DeliveryID.Set {
		return protocolError("a delivery has no ID")
	}
	r.lastTag++
	in := &incomingTransfer{unsettledDelivery: unsettledDelivery{tag: r.lastTag, id: t.DeliveryID.Value}, delivery: Delivery{Tag: r.lastTag}}
	if t.MessageFormat.Value != 0 {
		in.delivery.Err = fmt.Errorf("its message-format is %d, but only 0 is supported", t.MessageFormat.Value)
	}
	in.assembler, err = r.session.newAssembler(&in.delivery, func() bool { return !r.discardContent.Load() })
	r.incoming = in
	return err
}

// finishContent completes a delivery. It removes the source's delivery counts, so that each attempt forwards the same
// message.
func (r *Receiver) finishContent(a *assembler) {
	a.finish()
	d := a.delivery
	isFirst, failures := a.splitter.Acquisition()
	d.Redelivered = failures > 0 || (r.setsFirstAcquirer && !isFirst)
	if d.Redelivered && d.Err == nil {
		d.Content = format.WithoutCounts(d.Content)
	}
}

// countDelivery uses one credit. d is nil for an aborted delivery.
func (r *Receiver) countDelivery(d *unsettledDelivery) error {
	s := r.session
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deliveryCount++
	s.credit -= min(s.credit, 1)
	if d != nil {
		r.unsettled = append(r.unsettled, *d)
	}
	if len(r.unsettled) > r.prefetch+excessDeliveriesMax {
		return protocolError("it sends messages without credit")
	}
	if d == nil && s.out.unsentReplies.Add(1) > int32(r.prefetch)+excessDeliveriesMax {
		return protocolError("it aborts deliveries without reading its credit")
	}
	r.renewCreditLocked()
	return nil
}
