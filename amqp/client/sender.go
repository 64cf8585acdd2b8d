package client

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"time"

	"warren/amqp/v10/wire"
	"warren/mq"
	"warren/mq/amqp10"
)

const (
	// transferOverheadBytes bounds a frame's header and the transfer that precedes its payload.
	transferOverheadBytes = 64
	// blockedAfter is how long a message waits for credit before the link counts as blocked.
	blockedAfter = time.Second
)

// Sender is an AMQP 1.0 link that sends messages. Its methods correspond to those of a Channel. Only the outcome
// accepted is reported as mq.Confirmed, and every other one as mq.Rejected.
type Sender struct {
	Confirms *Inbox[Confirm]

	session        *Session
	overrides      amqp10.Overrides
	maxMessageSize uint64 // 0 for no limit
	flowChanged    chan struct{}

	// The session's lock guards these.
	publishCount uint64
	unsettled    map[uint32]uint64 // the sequence number for each delivery-id
	waitingSince time.Time         // zero unless a transfer waits for credit or for the session's window
	refusal      string            // describes the latest outcome, unless that was accepted
}

// AttachSender attaches the session's link to a target. The overrides apply to each message.
func (s *Session) AttachSender(ctx context.Context, target Terminus, overrides amqp10.Overrides) (*Sender, error) {
	l := &Sender{Confirms: newInbox[Confirm](), session: s, overrides: overrides, flowChanged: make(chan struct{}, 1), unsettled: map[uint32]uint64{}}
	response, err := s.attach(ctx, l, &wire.Attach{
		Name:                 target.LinkName,
		Role:                 wire.Sender,
		SenderSettleMode:     wire.SenderUnsettled,
		Source:               &wire.Source{Outcomes: wire.Symbols("amqp:accepted:list", "amqp:rejected:list", "amqp:released:list", "amqp:modified:list")},
		Target:               &wire.Target{Terminus: target.encode()},
		InitialDeliveryCount: wire.Some(0),
	})
	if err != nil {
		return nil, err
	}
	l.maxMessageSize = response.MaxMessageSize
	return l, nil
}

// Done is closed when the link or its connection has ended.
func (l *Sender) Done() <-chan struct{} { return l.session.linkDone() }

// Err returns why the link has ended, or nil.
func (l *Sender) Err() error { return l.session.linkErr() }

// Blocked returns why the server accepts no messages, or "". It is only a status: the caller must keep trying.
func (l *Sender) Blocked() string {
	l.session.mu.Lock()
	defer l.session.mu.Unlock()
	if !l.waitingSince.IsZero() && time.Since(l.waitingSince) >= blockedAfter {
		return "the server grants no credit; it may be full or have a resource alarm"
	}
	return l.refusal
}

// Publish buffers the Content and Spooled of p, and returns the message's sequence number, which starts at 1. It waits
// for credit, and while the buffer is full. It must not be called concurrently, or again after an error.
func (l *Sender) Publish(ctx context.Context, p Publishing) (seq uint64, _ error) {
	s := l.session
	payload := amqp10.NewPayload(p.Content, p.body(), l.overrides)
	if l.maxMessageSize > 0 && uint64(payload.Len()) > l.maxMessageSize {
		return 0, fmt.Errorf("a message has %d bytes, but the server accepts at most %d", payload.Len(), l.maxMessageSize)
	}
	buffer := s.out.getBuffer()
	defer s.out.putBuffer(buffer)
	for isFirst := true; payload.Len() > 0; isFirst = false {
		size := min(payload.Len(), min(s.frameMax, transferBytes(s.flow.Account))-transferOverheadBytes)
		*buffer = slices.Grow((*buffer)[:0], size)[:size]
		if _, err := io.ReadFull(payload, *buffer); err != nil {
			return 0, err
		}
		if err := l.transfer(ctx, piece{bytes: *buffer, isFirst: isFirst, isLast: payload.Len() == 0}); err != nil {
			return 0, err
		}
	}
	return l.publishCount, nil // only Publish changes it
}

// piece is the part of a message that one frame carries.
type piece struct {
	bytes           []byte
	isFirst, isLast bool
}

// transfer waits until a piece may be sent, and buffers it.
func (l *Sender) transfer(ctx context.Context, p piece) error {
	for ctx.Err() == nil && l.Err() == nil {
		notFull := l.session.out.waitChanIfFull()
		if notFull == nil && l.tryTransfer(p) {
			return nil
		}
		select {
		case <-notFull:
		case <-l.flowChanged:
		case <-l.Done():
		case <-ctx.Done():
		}
	}
	return cmp.Or(l.Err(), context.Cause(ctx))
}

// tryTransfer buffers a piece if the server's window and credit allow it.
func (l *Sender) tryTransfer(p piece) bool {
	s := l.session
	s.mu.Lock()
	defer s.mu.Unlock()
	lacksCredit := p.isFirst && s.credit == 0
	if lacksCredit || s.peerWindow == 0 {
		l.waitingSince = cmp.Or(l.waitingSince, time.Now())
		return false
	}
	l.waitingSince = time.Time{}
	t := wire.Transfer{More: !p.isLast}
	if p.isFirst {
		t.DeliveryID = wire.Some(uint32(l.publishCount))
		t.DeliveryTag = binary.BigEndian.AppendUint64(nil, l.publishCount)
		t.MessageFormat = wire.Some(0)
		l.publishCount++
		l.unsettled[t.DeliveryID.Value] = l.publishCount
		s.deliveryCount++
		s.credit--
	}
	s.nextOutgoingID++
	s.peerWindow--
	s.sendLocked(&t, p.bytes)
	return true
}

func (l *Sender) handle(p wire.Performative, _ []byte) error {
	l.session.mu.Lock()
	defer l.session.mu.Unlock()
	switch p := p.(type) {
	case *wire.Flow:
		return l.handleFlowLocked(p)
	case *wire.Disposition:
		l.handleDispositionLocked(p)
		return nil
	}
	return protocolError("it sent a message to a sender")
}

func (l *Sender) handleFlowLocked(f *wire.Flow) error {
	s := l.session
	signal(l.flowChanged)
	if f.Handle.Set && f.LinkCredit.Set {
		s.credit = unused(f.LinkCredit.Value, f.DeliveryCount.Value, s.deliveryCount)
	}
	if f.Drain {
		l.drainLocked()
	}
	if f.Drain || f.Echo {
		return s.answerFlowLocked(f.Drain)
	}
	return nil
}

// drainLocked gives up the link's credit, except for a message that already waits for it.
func (l *Sender) drainLocked() {
	s := l.session
	var kept uint32
	if !l.waitingSince.IsZero() {
		kept = min(s.credit, 1)
	}
	s.deliveryCount += s.credit - kept
	s.credit = kept
}

func (l *Sender) handleDispositionLocked(d *wire.Disposition) {
	hasOutcome := d.State.Kind != 0 && d.State.Kind != wire.Received
	if d.Role != wire.Receiver || (!hasOutcome && !d.Settled) {
		return
	}
	ids := l.unsettledInLocked(d.First, d.Last)
	if len(ids) == 0 {
		return
	}
	outcome := mq.Confirmed
	l.refusal = describeRefusal(&d.State)
	if l.refusal != "" {
		outcome = mq.Rejected
	}
	for _, id := range ids {
		l.Confirms.put(Confirm{Seq: l.unsettled[id], Outcome: outcome})
		delete(l.unsettled, id)
	}
	if !d.Settled {
		l.session.sendLocked(&wire.Disposition{Role: wire.Sender, First: d.First, Last: d.Last, Settled: true}, nil)
	}
}

// unsettledInLocked returns the unsettled deliveries in a range of serial numbers. Its time does not depend on the
// size of a range that is larger than their number.
func (l *Sender) unsettledInLocked(first, last uint32) (ids []uint32) {
	span := last - first
	switch {
	case int32(span) < 0: // last precedes first
	case int(span) < len(l.unsettled):
		for i := range span + 1 {
			if _, ok := l.unsettled[first+i]; ok {
				ids = append(ids, first+i)
			}
		}
	default:
		for id := range l.unsettled {
			if id-first <= span {
				ids = append(ids, id)
			}
		}
	}
	return ids
}

// describeRefusal returns "" for the outcome accepted.
func describeRefusal(state *wire.State) string {
	switch state.Kind {
	case wire.Accepted:
		return ""
	case wire.Rejected:
		return peerError("rejects messages", state.Error).Error()
	case wire.Released:
		return "the server releases messages; the address may lead to no queue"
	}
	return "the server settles messages without accepting them"
}
