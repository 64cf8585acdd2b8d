package driver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"warren/frontend/stream/wire"
	"warren/mq"
	"warren/test/sim/remote"
	"warren/test/sim/runner"
	"warren/test/sim/stream/model"
	"warren/test/sim/stream/ops"
)

const (
	nativePort = 5552
	// attemptsMax is how many connections a named publisher uses for one step.
	attemptsMax = 6
)

// nativeConn is a connection of the stream protocol.
type nativeConn struct {
	*wire.Client
	conn    net.Conn
	pending []wire.Command // commands that arrived during a call
}

// connect opens a connection to the member at an index, and sends the requests.
func (p *program) connect(node int, requests ...wire.Request) (*nativeConn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), remote.ResponseWait)
	defer cancel()
	conn, err := p.cluster.Dial(ctx, p.cluster.Node(node), nativePort)
	if err != nil {
		return nil, err
	}
	n := &nativeConn{conn: conn}
	n.setTimeout(remote.ResponseWait)
	if n.Client, err = wire.Connect(conn, "guest", "guest", p.vhost); err == nil {
		n.OnFrame = func(c wire.Command) {
			if d, ok := c.(*wire.Deliver); ok {
				d.Chunk = slices.Clone(d.Chunk)
			}
			n.pending = append(n.pending, c)
		}
	}
	for i := 0; i < len(requests) && err == nil; i++ {
		_, err = n.Call(requests[i])
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return n, nil
}

func (n *nativeConn) setTimeout(d time.Duration) { _ = n.conn.SetDeadline(time.Now().Add(d)) }

// nextCommand returns the next command, or an error if that ends the connection or its use of the stream.
func (n *nativeConn) nextCommand() (c wire.Command, err error) {
	if len(n.pending) > 0 {
		c, n.pending = n.pending[0], n.pending[1:]
	} else {
		c, err = n.Next()
	}
	if credit, ok := c.(*wire.CreditResponse); ok && credit.Code == wire.PreconditionFailed {
		return n.nextCommand() // the credit arrived after the consumer's deactivation
	}
	switch c.(type) {
	case *wire.Close, *wire.MetadataUpdate, *wire.PublishError, *wire.CreditResponse:
		return nil, fmt.Errorf("%s: %+v", c.Key(), c)
	}
	return c, err
}

// queryOffsetOrSequence queries a stored offset or a publisher's sequence, and records the response. The result
// is 0 for an unknown name.
func (p *program) queryOffsetOrSequence(n *nativeConn, op model.NumberOp, name string, request wire.Request) (uint64, error) {
	span := p.beginSpan()
	response, err := n.Call(request)
	if err != nil && wire.CodeOf(err) != wire.NoOffset {
		return 0, err
	}
	span.To = p.Now()
	p.withHistory(func(h *model.History) {
		h.Numbers = append(h.Numbers, &model.Number{Span: span, Op: op, Name: name, Value: response.Number})
	})
	return response.Number, nil
}

// storeAndQueryOffset queries a stored offset. For a StoreOffset step, it stores a new value first.
func (p *program) storeAndQueryOffset(s ops.Step) error {
	n, err := p.connect(s.Node)
	if err != nil {
		return err
	}
	defer n.conn.Close()
	store := &model.Number{Span: p.beginSpan(), Op: model.Store, Name: s.Name}
	if s.Op == ops.StoreOffset {
		p.withHistory(func(h *model.History) {
			count := uint64(len(h.Numbers) + 1)
			store.Value, h.Numbers = count+count%3*1000, append(h.Numbers, store) // the values are distinct but not monotonic
		})
		_ = n.Send(&wire.StoreOffset{Reference: s.Name, Stream: streamName, Offset: store.Value}) // the query below reports a failed connection
	}
	value, err := p.queryOffsetOrSequence(n, model.QueryOffset, s.Name, &wire.QueryOffset{Reference: s.Name, Stream: streamName})
	p.withHistory(func(h *model.History) {
		if err == nil && value == store.Value {
			store.To = p.Now()
		} else if err == nil && store.Value != 0 && value == 0 && len(h.Resets(s.Name)) == 0 {
			err = errors.New("the stored offset is unknown")
		}
	})
	return err
}

// publisher sends the messages of one step.
type publisher struct {
	*program
	step      ops.Step
	entries   []sentEntry
	sentCount int
	confirmed map[uint64]bool // on the current connection
}

type sentEntry struct {
	mq.StreamEntry
	messages []*model.Message
}

// publishNative publishes until it is done or its connection fails. A named publisher then continues on the
// next member, and first resends the unconfirmed entries and one confirmed entry.
func (p *program) publishNative(step ops.Step) error {
	pub := &publisher{program: p, step: step}
	for attempt := 1; step.Name != "" && attempt < attemptsMax; attempt++ {
		if p.runRecordingFailure(pub.step, pub.run) == nil && (attempt > 1 || step.Count > 8) { // short steps always reconnect once, to test a resend without a failure
			return nil
		}
		pub.step.Node++
		time.Sleep(time.Duration(attempt-1) * pollInterval)
	}
	return pub.run()
}

func (b *publisher) run() error {
	s := b.step
	n, err := b.connect(s.Node, &wire.DeclarePublisher{Reference: s.Name, Stream: streamName})
	if err != nil {
		return err
	}
	defer n.conn.Close()
	if s.Name != "" {
		if _, err := b.queryOffsetOrSequence(n, model.QuerySequence, s.Name, &wire.QueryPublisherSequence{Reference: s.Name, Stream: streamName}); err != nil {
			return err
		}
	}
	b.confirmed = map[uint64]bool{}
	firstEntry := b.resend(n)
	for b.sentCount < s.Count {
		frame := &wire.Publish{Filtered: s.Filter != ""}
		for len(frame.Entries) < s.Batch && b.sentCount < s.Count {
			frame.Entries = append(frame.Entries, b.newEntry())
		}
		_ = n.Send(frame) // the next read reports a failed connection
		if s.GapMs > 0 {
			if err := b.awaitConfirms(n, firstEntry, s.Ahead); err != nil {
				return err
			}
			time.Sleep(runner.Milliseconds(s.GapMs))
		}
	}
	return b.awaitConfirms(n, firstEntry, 0)
}

// resend sends earlier entries again on a new connection, and returns the index of the first entry that it
// resent.
func (b *publisher) resend(n *nativeConn) (firstEntry int) {
	b.withHistory(func(*model.History) {
		for firstEntry+1 < len(b.entries) && b.entries[firstEntry].messages[0].To != model.Never && b.entries[firstEntry+1].messages[0].To != model.Never {
			firstEntry++
		}
		for _, e := range b.entries[firstEntry:] {
			for _, m := range e.messages {
				m.Resent = true
			}
			_ = n.Send(&wire.Publish{Filtered: e.Filter != nil, Entries: []mq.StreamEntry{e.StreamEntry}})
		}
	})
	return firstEntry
}

func (b *publisher) newEntry() mq.StreamEntry {
	var e sentEntry
	var first *model.Message
	if len(b.entries) > 0 {
		first = b.entries[0].messages[0]
	}
	for ; len(e.messages) < max(1, b.step.SubBatch) && b.sentCount < b.step.Count; b.sentCount++ {
		m := b.newMessage(b.step, first)
		e.messages = append(e.messages, m)
		if first == nil {
			first = m
		}
	}
	e.ID, e.Entry = uint64(e.messages[0].ID+1), encodeEntry(e.messages, b.step)
	if b.step.Filter != "" {
		e.Filter = []byte(b.step.Filter)
	}
	b.withHistory(func(*model.History) { e.messages[0].Sequence = e.ID })
	b.entries = append(b.entries, e)
	return e.StreamEntry
}

// awaitConfirms waits until at most unconfirmedMax of the entries from index firstEntry on are unconfirmed on
// this connection.
func (b *publisher) awaitConfirms(n *nativeConn, firstEntry, unconfirmedMax int) error {
	for len(b.confirmed) < len(b.entries)-firstEntry-unconfirmedMax {
		n.setTimeout(remote.ResponseWait)
		c, err := n.nextCommand()
		confirm, ok := c.(*wire.PublishConfirm)
		if !ok {
			return errors.Join(errors.New("confirms are missing"), err)
		}
		for _, e := range b.entries[firstEntry:] {
			if slices.Contains(confirm.IDs, e.ID) {
				b.confirmed[e.ID] = true
				b.recordConfirms(e.messages...)
			}
		}
	}
	return nil
}

func (p *program) subscribeRequest(r *model.Reading) *wire.Subscribe {
	s := r.Step
	request := &wire.Subscribe{Stream: streamName, Credit: uint16(s.Credit), Offset: map[ops.Start]wire.OffsetSpec{
		ops.First:  {Type: wire.OffsetFirst},
		ops.Last:   {Type: wire.OffsetLast},
		ops.Next:   {Type: wire.OffsetNext},
		ops.Active: {Type: wire.OffsetNext},
		ops.Offset: {Type: wire.OffsetAbsolute, Value: uint64(s.Offset)},
		ops.Time:   {Type: wire.OffsetTimestamp, Value: uint64(p.Epoch.Add(r.StartTimestamp).UnixMilli())},
	}[s.Start]}
	if s.Start == ops.Active {
		request.Properties = wire.Properties{{Key: "single-active-consumer", Value: "true"}, {Key: "name", Value: s.Name}}
		if s.Super {
			request.Properties = append(request.Properties, wire.Property{Key: "super-stream", Value: superName})
		}
	} else if s.Filter != "" {
		request.Properties = wire.Properties{{Key: "filter.0", Value: s.Filter}, {Key: "match-unfiltered", Value: strconv.FormatBool(s.Unfiltered)}}
	}
	return request
}

func (p *program) readNative(ctx context.Context, subscribed *model.Reading) error {
	n, err := p.connect(subscribed.Step.Node, p.subscribeRequest(subscribed))
	if err != nil {
		return err
	}
	defer n.conn.Close()
	r, singleActive := subscribed, subscribed.Step.Start == ops.Active
	if singleActive {
		member := &model.Reading{Span: model.Span{From: r.From, To: p.Now()}, Step: r.Step, EndedAt: model.Never}
		p.withHistory(func(h *model.History) { h.Members = append(h.Members, member) })
		defer p.recordEnded(member)
	} else {
		p.recordSubscribed(r)
	}
	defer func() { p.recordEnded(r) }()
	n.setTimeout(time.Hour)
	defer context.AfterFunc(ctx, func() { n.conn.Close() })()
	for err == nil {
		var c wire.Command
		switch c, err = n.nextCommand(); c := c.(type) {
		case *wire.ConsumerUpdate:
			p.withHistory(func(*model.History) { r.Deactivated = !c.Active })
			p.recordEnded(r)
			r, err = p.handleConsumerUpdate(n, c, subscribed)
		case *wire.Deliver:
			if singleActive && r == subscribed {
				return errors.New("a chunk arrived for a consumer that is not active")
			}
			for i, message := range decodeChunk(c) {
				p.recordDelivery(r, int(c.First())+i, message)
			}
			if singleActive {
				_ = n.Send(&wire.StoreOffset{Reference: r.Step.Name, Stream: streamName, Offset: c.First() + uint64(c.Records()) - 1})
			}
			err = n.Send(&wire.Credit{Credit: 1})
		}
	}
	return err
}

// handleConsumerUpdate responds to a ConsumerUpdate. It returns the record of the new active period, or
// subscribed if the consumer is inactive.
func (p *program) handleConsumerUpdate(n *nativeConn, update *wire.ConsumerUpdate, subscribed *model.Reading) (*model.Reading, error) {
	response := wire.ResponseTo(update, wire.OK)
	if !update.Active {
		return subscribed, n.Send(response)
	}
	activePeriod := &model.Reading{Span: subscribed.Span, Step: subscribed.Step, ActivatedAt: p.Now(), EndedAt: model.Never}
	stored, err := n.Call(&wire.QueryOffset{Reference: activePeriod.Step.Name, Stream: streamName})
	if err == nil {
		activePeriod.Step.Offset = int(stored.Number) + 1
	} else if wire.CodeOf(err) != wire.NoOffset {
		return subscribed, err
	}
	p.recordSubscribed(activePeriod)
	response.Offset = wire.OffsetSpec{Type: wire.OffsetAbsolute, Value: uint64(activePeriod.Step.Offset)}
	return activePeriod, n.Send(response)
}
