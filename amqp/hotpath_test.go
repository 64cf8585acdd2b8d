package amqp

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"testing"

	"warren/amqp/wire"
	"warren/mq"
)

// nullSession takes everything and does nothing. Unused methods are nil.
type nullSession struct {
	Session
	keeps                       bool
	kept                        []mq.Content
	published, settled, drained int
	confirm                     bool
}

func (s *nullSession) Publish(_ context.Context, p *mq.Publish) (mq.Outcome, error) {
	s.published++
	if p.Copied = !s.keeps; s.keeps {
		s.kept = append(s.kept, p.Content)
	}
	if s.confirm {
		p.Confirm.Confirm(p.Tag, mq.Confirmed)
	}
	return mq.Pending, nil
}
func (s *nullSession) Settle(_ context.Context, t mq.Settlement) error {
	s.settled += len(t.Held)
	return nil
}
func (s *nullSession) Drained(_ mq.ConsumerID, messages, _ int) { s.drained += messages }
func (s *nullSession) Flush()                                   {}
func (s *nullSession) OpenChannel(context.Context) error        { return nil }
func (s *nullSession) Close() error                             { return nil }

// nullSocket swallows what is written.
type nullSocket struct{ net.Conn }

func (nullSocket) Write(b []byte) (int, error) { return len(b), nil }
func (nullSocket) RemoteAddr() net.Addr        { return &net.TCPAddr{} }

// bench is a connection without a socket, with channel 1 open, and its writer,
// which runs when a test says so.
type bench struct {
	conn    *conn
	slot    *slot
	session *nullSession
	writer  *writer
	batch   []item
}

func newBench(t testing.TB) *bench {
	s := New(nil, Config{}, slog.New(slog.NewTextHandler(io.Discard, nil)))
	c := newConn(t.Context(), s, s.config.Load(), nullSocket{})
	session := &nullSession{}
	c.session, c.user, c.frameMax, c.channelMax = session, "guest", 131072, 2047
	b := &bench{conn: c, session: session}
	b.writer = &writer{out: c.out, nc: c.nc, server: s, session: session, frameMax: c.frameMax, sent: &c.sent}
	c.channelFrame(methodFrame(&wire.ChannelOpen{}))
	b.slot = c.slots[1]
	b.write()
	return b
}

// write does what the writer does for what is in the mailbox.
func (b *bench) write() {
	for {
		var over bool
		if b.batch, _, over = b.writer.out.take(b.batch, false); over || len(b.batch) == 0 {
			b.writer.tellLoose()
			b.writer.flush()
			b.writer.report(true)
			return
		}
		b.writer.encode(b.batch)
	}
}

func methodFrame(m wire.Method) wire.Frame { return frameOf(wire.AppendMethod(nil, 1, m)) }

func frameOf(b []byte) wire.Frame {
	return wire.Frame{Type: b[0], Channel: 1, Payload: b[7 : len(b)-1]}
}

func publishFrames(bodyBytes int) [3]wire.Frame {
	props := wire.AppendProperties(nil, wire.Properties{Present: wire.HasContentType | wire.HasDeliveryMode, ContentType: "text/plain", DeliveryMode: 2})
	return [3]wire.Frame{
		methodFrame(&wire.BasicPublish{Exchange: []byte("amq.topic"), RoutingKey: []byte("a.routing.key.of.more.than.thirty-two.bytes")}),
		frameOf(wire.AppendHeader(nil, 1, 60, uint64(bodyBytes), props)),
		frameOf(wire.AppendBody(nil, 1, make([]byte, bodyBytes), 0)),
	}
}

func (b *bench) publish(frames *[3]wire.Frame) {
	for _, f := range frames {
		b.conn.channelFrame(f)
	}
}

// consumer starts a consumer of the bench's channel.
func (b *bench) consumer() *consumer {
	k := &consumer{out: b.conn.out, ch: b.slot.ch, tag: "amq.ctag-0123456789012345678901", count: &b.conn.server.count.consumers}
	b.conn.out.start(k, 1, nil)
	return k
}

func TestAPublishAllocatesNothing(t *testing.T) {
	b := newBench(t)
	frames := publishFrames(1024)
	if n := testing.AllocsPerRun(1000, func() { b.publish(&frames) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestAMessageThatTheBrokerKeepsIsNotOverwritten(t *testing.T) {
	b := newBench(t)
	frames := publishFrames(1)
	for i := range 100 {
		b.session.keeps, frames[2].Payload[0] = i%2 == 0, byte(i)
		b.publish(&frames)
	}
	for i := range 50 {
		if got := b.session.kept[i].Body()[0]; got != byte(2*i) {
			t.Fatalf("message %d has the body of message %d", 2*i, got)
		}
	}
}

func TestAConfirmedPublishAllocatesNothing(t *testing.T) {
	b := newBench(t)
	b.session.confirm = true
	b.conn.channelFrame(methodFrame(&wire.ConfirmSelect{NoWait: true}))
	frames := publishFrames(1024)
	n := testing.AllocsPerRun(1000, func() {
		for range 64 {
			b.publish(&frames)
		}
		b.write()
	})
	if n > 36 { // none, and 32 with the race detector, which has pools forget
		t.Errorf("%v allocations for 64 publishes", n)
	}
}

func TestADeliveryAndItsAckAllocateNothing(t *testing.T) {
	b := newBench(t)
	k := b.consumer()
	d := mq.Delivery{Consumer: 1, Queue: 1, Content: append(mq.NewContent("x", "key", []byte{0, 0}, 1024), make([]byte, 1024)...)}
	tag := uint64(0)
	ack := wire.AppendMethod(nil, 1, &wire.BasicAck{DeliveryTag: 1})
	f := frameOf(ack)
	n := testing.AllocsPerRun(1000, func() {
		for range 64 {
			d.Seq++
			k.Deliver(d)
		}
		b.write()
		for range 64 {
			tag++
			f.Payload[11] = byte(tag)
			f.Payload[10] = byte(tag >> 8)
			f.Payload[9] = byte(tag >> 16)
			b.conn.channelFrame(f)
		}
		b.conn.beforeWaiting()
	})
	if n > 1 {
		t.Errorf("%v allocations for 64 deliveries", n)
	}
	if b.session.settled != int(tag) || b.session.drained != int(tag) {
		t.Errorf("settled %d, drained %d of %d", b.session.settled, b.session.drained, tag)
	}
}

func TestADeliveryCountsAsMemoryUntilItIsWritten(t *testing.T) {
	b := newBench(t)
	out, before := b.conn.out, b.conn.out.bytes()
	content := append(mq.NewContent("x", "key", []byte{0, 0}, 1024), make([]byte, 1024)...)
	b.consumer().Deliver(mq.Delivery{Consumer: 1, Queue: 1, Content: content})
	waiting := out.bytes() - before
	batch, _, _ := out.take(nil, false)
	taken := out.bytes() - before
	out.take(batch, true)
	if waiting != len(content) || taken != len(content) || out.bytes() != 0 {
		t.Errorf("%d bytes count for %d while they wait, %d with the writer, and %d afterwards", len(content), waiting, taken, out.bytes())
	}
}

func BenchmarkPublish(b *testing.B) {
	bb := newBench(b)
	frames := publishFrames(1024)
	b.ReportAllocs()
	for b.Loop() {
		bb.publish(&frames)
	}
}

func BenchmarkConfirmedPublish(b *testing.B) {
	bb := newBench(b)
	bb.session.confirm = true
	bb.conn.channelFrame(methodFrame(&wire.ConfirmSelect{NoWait: true}))
	frames := publishFrames(1024)
	b.ReportAllocs()
	n := 0
	for b.Loop() {
		bb.publish(&frames)
		if n++; n%64 == 0 {
			bb.write()
		}
	}
}

func BenchmarkDelivery(b *testing.B) {
	bb := newBench(b)
	k := bb.consumer()
	d := mq.Delivery{Consumer: 1, Queue: 1, Content: append(mq.NewContent("x", "key", []byte{0, 0}, 1024), make([]byte, 1024)...)}
	ack := methodFrame(&wire.BasicAck{Multiple: true})
	b.ReportAllocs()
	n := 0
	for b.Loop() {
		d.Seq++
		k.Deliver(d)
		if n++; n%64 == 0 {
			bb.write()
			bb.conn.channelFrame(ack)
			bb.conn.beforeWaiting()
		}
	}
}

// scribbled is memory that others write to as soon as it is released.
type scribbled struct {
	content  mq.Content
	releases int
}

func (m *scribbled) Release() {
	m.releases++
	clear(m.content)
}

// keptSocket keeps what is written.
type keptSocket struct {
	net.Conn
	got []byte
}

func (s *keptSocket) Write(b []byte) (int, error) {
	s.got = append(s.got, b...)
	return len(b), nil
}

func TestTheMemoryOfADeliveryIsReleasedOnceWhenAllOfItIsCopied(t *testing.T) {
	const bodyBytes = 300_000 // several frames, and several writes
	b, socket := newBench(t), new(keptSocket)
	b.writer.nc = socket
	m := &scribbled{content: append(mq.NewContent("x", "key", []byte{0, 0}, bodyBytes), bytes.Repeat([]byte{0xAA}, bodyBytes)...)}
	b.consumer().Deliver(mq.Delivery{Consumer: 1, Queue: 1, Seq: 1, Content: m.content, Memory: m})
	b.write()
	if n := bytes.Count(socket.got, []byte{0xAA}); n != bodyBytes || m.releases != 1 {
		t.Errorf("%d bytes of the body were written, and it was released %d times", n, m.releases)
	}
}
