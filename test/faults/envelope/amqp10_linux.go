package envelope

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"warren/mq/amqp10/codec"
	"warren/mq/format"
	v10 "warren/test/harness/amqp10"
)

const (
	amqp10FrameMax  = 64 << 10
	linksPerSession = 200 // below the broker's limit of 256
	unlimitedCredit = 1 << 30
)

// openAMQP10 opens a connection, and sends heartbeats until its socket is closed.
func openAMQP10(socket io.ReadWriter, vhost string, window uint32) (*v10.Conn, error) {
	c, err := v10.Connect(socket, v10.Options{VHost: vhost, User: "guest", Password: "guest", FrameMax: amqp10FrameMax, Window: window})
	go func(err error) {
		for ; err == nil; _, err = io.WriteString(socket, v10.Heartbeat) {
			time.Sleep(v10.HeartbeatInterval)
		}
	}(err)
	return c, err
}

// trackFrame applies a frame to its connection. It returns an error if the node ends the connection or a session.
func trackFrame(c *v10.Conn, f *v10.Frame) error {
	if err := c.Track(f); err != nil {
		return corruptionError(err.Error())
	}
	if f.Code == v10.Close || f.Code == v10.End {
		return fmt.Errorf("the node closed the connection or a session: %w", f.Error())
	}
	return nil
}

// amqp10Sender writes to the socket itself when it has to wait for credit.
type amqp10Sender struct {
	messageCodec
	socket  io.Writer
	changed chan struct{} // signals a frame, and is closed when reading has failed

	// The remaining outcomes of the latest disposition. Only nextReceipt uses them.
	nextOutcome, outcomesEnd int
	refused                  bool

	mu                sync.Mutex
	conn              *v10.Conn
	link, coordinator *v10.Link
	inTransaction     bool
	transaction       []byte // nil until it is declared
	dischargeID       int    // -1 unless a discharge awaits its outcome
	commitSequence    int
}

func newAMQP10Sender(socket io.ReadWriter, m messageCodec) (sender, error) {
	c, err := openAMQP10(socket, m.load.sourceVHost(), 1)
	if err != nil {
		return nil, err
	}
	s, mode := &amqp10Sender{messageCodec: m, socket: socket, conn: c, changed: make(chan struct{}, 1), dischargeID: -1}, v10.Unsettled
	switch m.load.PublishMode {
	case publishUnconfirmed:
		mode = v10.Settled
	case publishTx:
		s.coordinator = c.Session(0).AttachSender(v10.Composite(v10.Coordinator), mode)
	}
	s.link = c.Session(0).AttachSender(v10.Composite(v10.Target, v10.Address(m.load.entryExchange(), "")), mode)
	return s, nil
}

func (s *amqp10Sender) encode(number int) []byte {
	message := v10.Append(make([]byte, 0, len(s.body)+overheadBytes), v10.Composite(v10.Header, true, s.priority(number)))
	if s.load.Delay > 0 {
		message = v10.Append(message, v10.Described{Code: v10.MessageAnnotations, Value: v10.Map{v10.Symbol(format.DelayHeader), int64(s.load.Delay)}})
	}
	message = v10.Append(message, v10.Composite(v10.Properties, idTemplate))
	if s.load.Keys > 0 {
		message = v10.Append(message, v10.Described{Code: v10.ApplicationProperties, Value: v10.Map{keyHeader, keyTemplate}})
	}
	message = v10.Append(message, v10.Described{Code: v10.Data, Value: s.body})
	s.writeNumber(message, len(message)-len(s.body), number)
	return message
}

func (s *amqp10Sender) appendMessage(dst []byte, number, _ int) []byte {
	s.mu.Lock()
	if s.coordinator != nil && !s.inTransaction {
		s.inTransaction = true
		s.coordinator.Send(false, func(uint32) ([]byte, any) { return v10.DeclareMessage(), nil })
		s.link.Session.Enqueue(func() bool { return s.transaction != nil })
	}
	s.link.Send(s.load.PublishMode == publishUnconfirmed, func(uint32) ([]byte, any) {
		if s.inTransaction {
			return s.encode(number), v10.Composite(v10.Transactional, s.transaction)
		}
		return s.encode(number), nil
	})
	s.mu.Unlock()
	return s.appendBacklog(dst)
}

func (s *amqp10Sender) appendCommit(dst []byte, sequence int) []byte {
	s.mu.Lock()
	if s.commitSequence = sequence; s.inTransaction {
		s.coordinator.Send(false, func(id uint32) ([]byte, any) {
			message := v10.DischargeMessage(s.transaction, false)
			s.inTransaction, s.transaction, s.dischargeID = false, nil, int(id)
			return message, nil
		})
	} else {
		s.link.Detach()
	}
	s.mu.Unlock()
	return s.appendBacklog(dst)
}

// appendBacklog waits until flow control has permitted all frames, or reading has failed.
func (s *amqp10Sender) appendBacklog(dst []byte) []byte {
	for {
		s.mu.Lock()
		dst = s.conn.TakeOutput(dst)
		blocked := s.link.Session.Blocked()
		s.mu.Unlock()
		if !blocked {
			return dst
		}
		_, _ = s.socket.Write(dst) // the reader notices a broken connection
		if _, reading := <-s.changed; !reading {
			return dst[:0]
		}
		dst = dst[:0]
	}
}

func (s *amqp10Sender) nextReceipt() (receipt, error) {
	for s.nextOutcome == s.outcomesEnd {
		f, err := s.conn.Read()
		committed := 0
		if err == nil {
			committed, err = s.handle(f)
		}
		if err != nil {
			close(s.changed)
			return receipt{}, err
		}
		select {
		case s.changed <- struct{}{}:
		default:
		}
		if committed > 0 {
			return receipt{sequence: committed, cumulative: true}, nil
		}
	}
	s.nextOutcome++
	return receipt{sequence: s.nextOutcome, refused: s.refused}, nil
}

// handle returns the sequence number of a commit that the frame completes, or 0.
func (s *amqp10Sender) handle(f *v10.Frame) (committed int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := trackFrame(s.conn, f); err != nil {
		return 0, err
	}
	first, last := f.Range()
	switch state := f.Fields[4]; {
	case f.Code == v10.Detach && f.Error().Condition == "" && s.commitSequence > 0:
		return s.commitSequence, nil
	case f.Code == v10.Detach:
		return 0, fmt.Errorf("the node detached a link: %w", f.Error())
	case f.Code != v10.Disposition:
	case s.coordinator == nil:
		s.nextOutcome, s.outcomesEnd, s.refused = int(first), int(last)+1, v10.CodeOf(state) == v10.Rejected
	case v10.CodeOf(state) == v10.Rejected:
		return 0, fmt.Errorf("the transaction failed: %w", v10.ErrorOf(v10.Field(state, 0)))
	case v10.CodeOf(state) == v10.Declared:
		s.transaction = bytes.Clone(v10.Field(state, 0).Data)
	case int(last) == s.dischargeID:
		s.dischargeID = -1
		return s.commitSequence, nil
	}
	return 0, nil
}

// amqp10Receiver has a link for each subscription. consumer.mu guards its connection.
type amqp10Receiver struct {
	messageCodec
	*consumer
	conn    *v10.Conn
	links   []*amqp10Link
	indexes map[*v10.Link]int
}

// amqp10Link has as much credit as the prefetch count permits.
type amqp10Link struct {
	*v10.Link
	unsettled  uint32
	cumulative []uint32 // the IDs of the unsettled deliveries, in mode ackMultiple
}

func newAMQP10Receiver(socket io.ReadWriter, c *consumer) (receiver, error) {
	// With an unlimited prefetch, only the socket holds back the node. Otherwise the session's window does too.
	window := uint32(unlimitedCredit)
	if c.prefetch > 0 {
		window = uint32(max(c.prefetch/2, 64))
	}
	conn, err := openAMQP10(socket, "/", window)
	return &amqp10Receiver{messageCodec: c.run.messages, consumer: c, conn: conn, indexes: map[*v10.Link]int{}}, err
}

func (r *amqp10Receiver) appendSubscribe(dst []byte, index int) []byte {
	if index > 0 && index%linksPerSession == 0 {
		r.conn.Begin()
	}
	mode, filters := v10.Unsettled, v10.Map{}
	if r.acks == ackAuto {
		mode = v10.Settled
	}
	if r.load.Kind == stream {
		const offset = v10.Symbol("rabbitmq:stream-offset-spec")
		filters = v10.Map{offset, v10.Encoded(v10.Append([]byte{codec.Described}, offset, "first"))}
	}
	source := v10.Composite(v10.Source, v10.Address("", r.subscriptions[index].queueName()), nil, nil, nil, nil, nil, nil, filters)
	link := r.conn.Session(index/linksPerSession).AttachReceiver(source, mode, v10.First, nil)
	r.links, r.indexes[link] = append(r.links, &amqp10Link{Link: link}), index
	return r.conn.TakeOutput(dst)
}

func (r *amqp10Receiver) nextDelivery() (d delivery, err error) {
	for {
		f, err := r.conn.Read()
		if err == nil {
			err = r.handle(f)
		}
		if err != nil {
			return d, err
		}
		if f.Message != nil {
			return r.parseDelivery(f)
		}
	}
}

func (r *amqp10Receiver) handle(f *v10.Frame) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	err := trackFrame(r.conn, f)
	switch index := r.indexes[f.Link]; {
	case err != nil:
	case f.Code == v10.Attach && f.Link.Attached:
		r.onSubscribed()
		r.renewCredit(r.links[index])
	case f.Code == v10.Detach && (!f.Link.Attached || r.onCancelled(index) != nil):
		err = fmt.Errorf("the node detached the consumer of %s: %w", r.subscriptions[index].queueName(), f.Error())
	case f.Message != nil:
		if r.links[index].unsettled++; r.acks == ackMultiple {
			r.links[index].cumulative = append(r.links[index].cumulative, f.DeliveryID)
		}
	}
	if frames := r.conn.TakeOutput(nil); len(frames) > 0 {
		_, _ = r.socket.Write(frames) // the next read reports the reason
	}
	return err
}

func (r *amqp10Receiver) parseDelivery(f *v10.Frame) (delivery, error) {
	d := delivery{subscription: r.indexes[f.Link], tag: uint64(f.DeliveryID)}
	m, err := v10.ParseMessage(f.Message)
	if err != nil {
		return d, corruptionError(err.Error())
	}
	if d.number, err = r.parseNumber(m.Properties.Data); err != nil {
		return d, err
	}
	return d, cmp.Or(r.checkSize(d.number, len(m.Body)), r.checkBody(d.number, 0, m.Body))
}

// renewCredit restores a link's credit once that adds a quarter of the prefetch count.
func (r *amqp10Receiver) renewCredit(l *amqp10Link) {
	window := uint32(cmp.Or(r.prefetch, unlimitedCredit))
	if credit := window - l.unsettled; credit-l.Credit() >= max(1, window/4) {
		l.Grant(credit, false)
	}
}

func (r *amqp10Receiver) appendAck(dst []byte, d delivery) []byte {
	l, ids, outcome := r.links[d.subscription], []uint32{uint32(d.tag)}, v10.Composite(v10.Accepted)
	switch r.acks {
	case ackReject:
		outcome = v10.Composite(v10.Rejected)
	case ackMultiple:
		covered := slices.Index(l.cumulative, ids[0]) + 1
		ids, l.cumulative = l.cumulative[:covered], l.cumulative[covered:]
	}
	for first, i := 0, 0; i < len(ids); i++ {
		if i+1 == len(ids) || ids[i+1] != ids[i]+1 {
			l.Session.Dispose(ids[first], ids[i], true, outcome)
			first = i + 1
		}
	}
	l.unsettled -= uint32(len(ids))
	r.renewCredit(l)
	return r.conn.TakeOutput(dst)
}
