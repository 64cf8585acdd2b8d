package amqp

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"

	"warren/amqp/wire"
	"warren/frontend"
	"warren/internal/simtime"
	"warren/mq"
	"warren/mq/basic"
)

// nullSession accepts and counts all operations. Methods that it does not define panic.
type nullSession struct {
	frontend.BrokerSession
	retain                                   bool
	retained                                 []mq.Content
	publishCount, settledCount, drainedCount int
	autoConfirm                              bool
}

func (s *nullSession) TryPublish(ctx context.Context, p *mq.Publish) (mq.Outcome, error) {
	return s.Publish(ctx, p)
}

func (s *nullSession) Publish(_ context.Context, p *mq.Publish) (mq.Outcome, error) {
	s.publishCount++
	if p.Copied = !s.retain; s.retain {
		s.retained = append(s.retained, p.Content)
	}
	if s.autoConfirm {
		p.Confirm.Confirm(p.Tag, mq.Confirmed)
	}
	return mq.Pending, nil
}
func (s *nullSession) Settle(_ context.Context, t mq.Settlement) error {
	s.settledCount += len(t.Held)
	return nil
}
func (s *nullSession) Drained(_ mq.ConsumerID, messages, _ int) { s.drainedCount += messages }
func (s *nullSession) ID() uint64                               { return 1 }
func (s *nullSession) Flush()                                   {}
func (s *nullSession) OpenChannel(context.Context) error        { return nil }
func (s *nullSession) Close() error                             { return nil }

// Login and Open let a nullSession also serve as the broker.
func (s *nullSession) Login(context.Context, mq.Credentials) (mq.User, error) {
	return mq.User{Name: "guest"}, nil
}
func (s *nullSession) Open(context.Context, mq.User, string, func(*mq.Error)) (frontend.BrokerSession, error) {
	return s, nil
}

// nullSocket discards writes, or copies them to output if that is set.
type nullSocket struct {
	net.Conn
	output *bytes.Buffer
}

func (s *nullSocket) Write(b []byte) (int, error) {
	if s.output != nil {
		s.output.Write(b)
	}
	return len(b), nil
}

// captureProtocol passes each accepted connection to the test.
type captureProtocol chan *frontend.Conn

func (captureProtocol) Name() string { return "amqp" }
func (h captureProtocol) Serve(c *frontend.Conn) {
	h <- c
	<-c.Shutdown().Done()
}

// harness is a connection without a real socket, with channel 1 open. Its writer runs only when the test
// calls flushOutput.
type harness struct {
	server  *frontend.Server
	socket  *nullSocket
	conn    *conn
	slot    *slot
	session *nullSession
	encode  func([]item) error
}

func newHarness(t testing.TB) *harness {
	pipe, _ := net.Pipe()
	h, accepted := &harness{socket: &nullSocket{Conn: pipe}, session: &nullSession{}}, make(captureProtocol)
	h.server = frontend.New(h.session, frontend.Config{}, slog.New(slog.DiscardHandler))
	go h.server.ServeConn(t.Context(), h.socket, accepted)
	c := newConn(New(func() Config { return Config{} }), <-accepted)
	err := c.Login("PLAIN", "guest", "guest")
	if err == nil {
		c.session, err = c.Open("/", "connection.open")
	}
	if err != nil {
		t.Fatal(err)
	}
	c.frameMax, c.channelMax = 131072, 2047
	h.conn, h.encode = c, newEncoder(c).encode
	c.dispatchFrame(methodFrame(&wire.ChannelOpen{}))
	h.slot = c.slots[1]
	h.flushOutput()
	return h
}

// flushOutput encodes and flushes everything in the write queue, as the writer does.
func (h *harness) flushOutput() { _ = h.conn.out.WriteQueued(h.encode) } // a nullSocket never fails

func methodFrame(m wire.Method) wire.Frame { return decodeFrame(wire.AppendMethod(nil, 1, m)) }

func decodeFrame(b []byte) wire.Frame {
	return wire.Frame{Type: b[0], Channel: 1, Payload: b[7 : len(b)-1]}
}

func publishFrames(bodyBytes int) [3]wire.Frame {
	props := basic.Append(nil, basic.Properties{Present: basic.HasContentType | basic.HasDeliveryMode, ContentType: "text/plain", DeliveryMode: 2})
	return [3]wire.Frame{
		methodFrame(&wire.BasicPublish{Exchange: []byte("amq.topic"), RoutingKey: []byte("a.routing.key.of.more.than.thirty-two.bytes")}),
		decodeFrame(wire.AppendHeader(nil, 1, 60, uint64(bodyBytes), props)),
		decodeFrame(wire.AppendBody(nil, 1, make([]byte, bodyBytes), 0)),
	}
}

func (h *harness) publish(frames *[3]wire.Frame) {
	for _, f := range frames {
		h.conn.dispatchFrame(f)
	}
}

func (h *harness) startConsumer() *consumer {
	k := &consumer{out: h.conn.out, ch: h.slot.ch, tag: "amq.ctag-0123456789012345678901"}
	h.conn.out.startConsumer(k, 1, nil)
	return k
}

func TestPublishAllocs(t *testing.T) {
	h := newHarness(t)
	frames := publishFrames(1024)
	if n := testing.AllocsPerRun(1000, func() { h.publish(&frames) }); n > 0 {
		t.Errorf("%v allocations per publish, want 0", n)
	}
}

func TestRetainedContentIsNotReused(t *testing.T) {
	h := newHarness(t)
	frames := publishFrames(1)
	for i := range 100 {
		h.session.retain, frames[2].Payload[0] = i%2 == 0, byte(i)
		h.publish(&frames)
	}
	for i := range 50 {
		if got := h.session.retained[i].Body()[0]; got != byte(2*i) {
			t.Fatalf("message %d has the body of message %d", 2*i, got)
		}
	}
}

func TestConfirmedPublishAllocs(t *testing.T) {
	h := newHarness(t)
	h.session.autoConfirm = true
	h.conn.dispatchFrame(methodFrame(&wire.ConfirmSelect{NoWait: true}))
	frames := publishFrames(1024)
	n := testing.AllocsPerRun(1000, func() {
		for range 64 {
			h.publish(&frames)
		}
		h.flushOutput()
	})
	if n > 48 { // normally 0, but 32 with the race detector, under which sync.Pool drops items; one for each publish is 64
		t.Errorf("%v allocations for 64 publishes, want at most 48", n)
	}
}

func TestDeliverAndAckAllocs(t *testing.T) {
	h := newHarness(t)
	k := h.startConsumer()
	d := mq.Delivery{Consumer: 1, Queue: 1, Content: append(mq.NewContent("x", "key", []byte{0, 0}, 1024), make([]byte, 1024)...)}
	tag := uint64(0)
	ack := wire.AppendMethod(nil, 1, &wire.BasicAck{DeliveryTag: 1})
	f := decodeFrame(ack)
	n := testing.AllocsPerRun(1000, func() {
		for range 64 {
			d.Seq++
			k.Deliver(d)
		}
		h.flushOutput()
		for range 64 {
			tag++
			f.Payload[11] = byte(tag)
			f.Payload[10] = byte(tag >> 8)
			f.Payload[9] = byte(tag >> 16)
			h.conn.dispatchFrame(f)
		}
		h.conn.flushPending()
	})
	if n > 1 {
		t.Errorf("%v allocations for 64 deliveries, want at most 1", n)
	}
	if h.session.settledCount != int(tag) || h.session.drainedCount != int(tag) {
		t.Errorf("settled = %d, link credit returned = %d, want %d each", h.session.settledCount, h.session.drainedCount, tag)
	}
}

func TestBuffersIncludesUnwrittenDeliveries(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		h := newHarness(t)
		allocated := func() int { n, _ := h.conn.Buffers(); return n }
		before := allocated()
		content := append(mq.NewContent("x", "key", []byte{0, 0}, 1024), make([]byte, 1024)...)
		h.startConsumer().Deliver(mq.Delivery{Consumer: 1, Queue: 1, Content: content})
		queuedBytes, batchBytes := allocated()-before, 0
		defer h.conn.out.Finish()
		go h.conn.out.Run(func(batch []item) error {
			batchBytes = allocated() - before
			return h.encode(batch)
		}, frontend.Keepalive{})
		synctest.Wait()
		if queuedBytes != len(content) || batchBytes != len(content) || allocated() != 0 {
			t.Errorf("%d-byte message: allocated = %d while queued, %d in the writer's batch, %d afterwards", len(content), queuedBytes, batchBytes, allocated())
		}
	})
}

func BenchmarkPublish(b *testing.B) {
	h := newHarness(b)
	frames := publishFrames(1024)
	b.ReportAllocs()
	for b.Loop() {
		h.publish(&frames)
	}
}

func BenchmarkConfirmedPublish(b *testing.B) {
	h := newHarness(b)
	h.session.autoConfirm = true
	h.conn.dispatchFrame(methodFrame(&wire.ConfirmSelect{NoWait: true}))
	frames := publishFrames(1024)
	b.ReportAllocs()
	n := 0
	for b.Loop() {
		h.publish(&frames)
		if n++; n%64 == 0 {
			h.flushOutput()
		}
	}
}

func BenchmarkDelivery(b *testing.B) {
	h := newHarness(b)
	k := h.startConsumer()
	d := mq.Delivery{Consumer: 1, Queue: 1, Content: append(mq.NewContent("x", "key", []byte{0, 0}, 1024), make([]byte, 1024)...)}
	ack := methodFrame(&wire.BasicAck{Multiple: true})
	b.ReportAllocs()
	n := 0
	for b.Loop() {
		d.Seq++
		k.Deliver(d)
		if n++; n%64 == 0 {
			h.flushOutput()
			h.conn.dispatchFrame(ack)
			h.conn.flushPending()
		}
	}
}

// clearingMemory zeroes its content on Release, to simulate immediate reuse.
type clearingMemory struct {
	content  mq.Content
	releases int
}

func (m *clearingMemory) Release() {
	m.releases++
	clear(m.content)
}

func TestDeliveryMemoryReleasedOnceAfterCopy(t *testing.T) {
	const bodyBytes = 300_000 // several frames, and several writes
	h := newHarness(t)
	h.socket.output = new(bytes.Buffer)
	m := &clearingMemory{content: append(mq.NewContent("x", "key", []byte{0, 0}, bodyBytes), bytes.Repeat([]byte{0xAA}, bodyBytes)...)}
	h.startConsumer().Deliver(mq.Delivery{Consumer: 1, Queue: 1, Seq: 1, Content: m.content, Memory: m})
	h.flushOutput()
	if n := bytes.Count(h.socket.output.Bytes(), []byte{0xAA}); n != bodyBytes || m.releases != 1 {
		t.Errorf("%d bytes of the body were written, and it was released %d times", n, m.releases)
	}
}
