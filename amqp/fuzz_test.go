package amqp_test

import (
	"fmt"
	"io"
	"reflect"
	"sync"
	"testing"
	"time"

	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/mq"
)

// fuzzer is a client that sends valid and invalid frames according to a byte script, and checks the server's
// responses against the protocol.
type fuzzer struct {
	t      *testing.T
	c      *amqptest.Client
	script []byte

	mu             sync.Mutex // guards all below, which the reader and the script share
	channels       map[uint16]*fuzzedChannel
	checksDisabled bool // set when the connection is closing, because responses are then unpredictable
	violations     []string
}

// fuzzedChannel is the client's model of one channel.
type fuzzedChannel struct {
	expectedReplies []reflect.Type // expected replies, in request order
	publishCount    uint64         // since confirm.select
	confirmed       map[uint64]bool
	confirmMode     bool
	lastTag         uint64 // of the last delivery
	checksDisabled  bool   // set while the channel may be closing
}

// nextByte returns the next byte of the script, or 0 at its end.
func (f *fuzzer) nextByte() byte {
	if len(f.script) == 0 {
		return 0
	}
	b := f.script[0]
	f.script = f.script[1:]
	return b
}

func (f *fuzzer) nextBool() bool { return f.nextByte()&1 == 1 }

// nextQueueName returns a name from a small set, so that the steps of a script interact.
func (f *fuzzer) nextQueueName() string {
	return []string{"q", "r", "", "none", "amq.no"}[f.nextByte()%5]
}

func (f *fuzzer) nextExchangeName() string {
	return []string{"", "x", "amq.direct", "amq.fanout", "none"}[f.nextByte()%5]
}

func (f *fuzzer) nextConsumerTag() string { return []string{"c", "d", ""}[f.nextByte()%3] }

func (f *fuzzer) nextMethod() wire.Method {
	switch f.nextByte() % 32 {
	case 0, 1, 2:
		return &wire.ChannelOpen{}
	case 3:
		return &wire.ChannelClose{ReplyCode: 200}
	case 4:
		return &wire.ChannelFlow{Active: f.nextBool()}
	case 5:
		return &wire.ExchangeDeclare{Exchange: f.nextExchangeName(), Type: []string{"fanout", "direct", "none"}[f.nextByte()%3], Passive: f.nextBool(), NoWait: f.nextBool()}
	case 6:
		return &wire.ExchangeDelete{Exchange: f.nextExchangeName(), IfUnused: f.nextBool(), NoWait: f.nextBool()}
	case 7, 8, 9:
		return &wire.QueueDeclare{Queue: f.nextQueueName(), Passive: f.nextBool(), Exclusive: f.nextBool(), NoWait: f.nextBool()}
	case 10:
		return &wire.QueueBind{Queue: f.nextQueueName(), Exchange: f.nextExchangeName(), RoutingKey: f.nextQueueName(), NoWait: f.nextBool()}
	case 11:
		return &wire.QueueUnbind{Queue: f.nextQueueName(), Exchange: f.nextExchangeName(), RoutingKey: f.nextQueueName()}
	case 12:
		return &wire.QueuePurge{Queue: f.nextQueueName(), NoWait: f.nextBool()}
	case 13:
		return &wire.QueueDelete{Queue: f.nextQueueName(), IfEmpty: f.nextBool(), NoWait: f.nextBool()}
	case 14:
		return &wire.BasicQos{PrefetchCount: uint16(f.nextByte() % 4), Global: f.nextBool()}
	case 15, 16, 17:
		return &wire.BasicConsume{Queue: f.nextQueueName(), ConsumerTag: f.nextConsumerTag(), NoAck: f.nextBool(), Exclusive: f.nextBool(), NoWait: f.nextBool()}
	case 18:
		return &wire.BasicCancel{ConsumerTag: f.nextConsumerTag(), NoWait: f.nextBool()}
	case 19, 20:
		return &wire.BasicGet{Queue: f.nextQueueName(), NoAck: f.nextBool()}
	case 21, 22, 23:
		return &wire.BasicAck{DeliveryTag: uint64(f.nextByte() % 8), Multiple: f.nextBool()}
	case 24:
		return &wire.BasicNack{DeliveryTag: uint64(f.nextByte() % 8), Multiple: f.nextBool(), Requeue: f.nextBool()}
	case 25:
		return &wire.BasicReject{DeliveryTag: uint64(f.nextByte() % 8), Requeue: f.nextBool()}
	case 26:
		return &wire.BasicRecover{Requeue: f.nextBool()}
	case 27:
		return &wire.ConfirmSelect{NoWait: f.nextBool()}
	case 28:
		return &wire.TxSelect{}
	case 29:
		return &wire.TxCommit{}
	case 30:
		return &wire.TxRollback{}
	default:
		return &wire.BasicRecoverAsync{Requeue: f.nextBool()}
	}
}

// replyType returns the type of the reply to a method, or nil if it has none.
func replyType(m wire.Method) reflect.Type {
	v := reflect.ValueOf(m).Elem()
	if w := v.FieldByName("NoWait"); w.IsValid() && w.Bool() {
		return nil
	}
	switch m.(type) {
	case *wire.ChannelOpen:
		return reflect.TypeFor[wire.ChannelOpenOk]()
	case *wire.ChannelClose:
		return reflect.TypeFor[wire.ChannelCloseOk]()
	case *wire.ChannelFlow:
		return reflect.TypeFor[wire.ChannelFlowOk]()
	case *wire.ExchangeDeclare:
		return reflect.TypeFor[wire.ExchangeDeclareOk]()
	case *wire.ExchangeDelete:
		return reflect.TypeFor[wire.ExchangeDeleteOk]()
	case *wire.QueueDeclare:
		return reflect.TypeFor[wire.QueueDeclareOk]()
	case *wire.QueueBind:
		return reflect.TypeFor[wire.QueueBindOk]()
	case *wire.QueueUnbind:
		return reflect.TypeFor[wire.QueueUnbindOk]()
	case *wire.QueuePurge:
		return reflect.TypeFor[wire.QueuePurgeOk]()
	case *wire.QueueDelete:
		return reflect.TypeFor[wire.QueueDeleteOk]()
	case *wire.BasicQos:
		return reflect.TypeFor[wire.BasicQosOk]()
	case *wire.BasicConsume:
		return reflect.TypeFor[wire.BasicConsumeOk]()
	case *wire.BasicCancel:
		return reflect.TypeFor[wire.BasicCancelOk]()
	case *wire.BasicGet:
		return reflect.TypeFor[wire.BasicGetOk]() // or get-empty
	case *wire.BasicRecover:
		return reflect.TypeFor[wire.BasicRecoverOk]()
	case *wire.ConfirmSelect:
		return reflect.TypeFor[wire.ConfirmSelectOk]()
	case *wire.TxSelect:
		return reflect.TypeFor[wire.TxSelectOk]()
	case *wire.TxCommit:
		return reflect.TypeFor[wire.TxCommitOk]()
	case *wire.TxRollback:
		return reflect.TypeFor[wire.TxRollbackOk]()
	}
	return nil
}

// write sends b and reports whether it succeeded. The server may close the socket at any time.
func (f *fuzzer) write(b []byte) bool {
	_ = f.c.Conn.SetWriteDeadline(time.Now().Add(10 * time.Second))
	_, err := f.c.Conn.Write(b)
	return err == nil
}

// sendNextFrame sends the next frame or message of the script, and reports whether the write succeeded.
func (f *fuzzer) sendNextFrame() bool {
	number := uint16(f.nextByte() % 4) // channel 0 is invalid for most methods
	f.mu.Lock()
	ch := f.channels[number]
	if ch == nil {
		ch = &fuzzedChannel{confirmed: map[uint64]bool{}}
		f.channels[number] = ch
	}
	var out []byte
	switch kind := f.nextByte() % 16; {
	case kind == 0: // an arbitrary frame
		payload := make([]byte, f.nextByte()%32)
		for i := range payload {
			payload[i] = f.nextByte()
		}
		out = append([]byte{f.nextByte() % 9, 0, byte(number), 0, 0, 0, byte(len(payload))}, payload...)
		out = append(out, 0xCE-f.nextByte()%2)
		ch.checksDisabled = true
		f.stopChecking()
	case kind < 5: // a message, or part of one
		body := make([]byte, f.nextByte()%16)
		m := &wire.BasicPublish{Exchange: []byte(f.nextExchangeName()), RoutingKey: []byte(f.nextQueueName()), Mandatory: f.nextBool()}
		out = wire.AppendMethod(nil, number, m)
		header := wire.AppendHeader(nil, number, 60, uint64(len(body)), []byte{0, 0})
		complete := f.nextByte()%8 != 0
		if complete {
			out = wire.AppendBody(append(out, header...), number, body, wire.FrameMin)
		} else {
			ch.checksDisabled = true
			f.stopChecking() // any further frame on this channel closes the connection
		}
		if ch.confirmMode {
			ch.publishCount++
		}
	default:
		m := f.nextMethod()
		out = wire.AppendMethod(nil, number, m)
		if r := replyType(m); r != nil {
			ch.expectedReplies = append(ch.expectedReplies, r)
		}
		if _, ok := m.(*wire.ConfirmSelect); ok {
			ch.confirmMode = true
		}
	}
	f.mu.Unlock()
	return f.write(out)
}

// stopChecking must be called with mu held.
func (f *fuzzer) stopChecking() { f.checksDisabled = true }

func (f *fuzzer) recordViolation(format string, args ...any) {
	f.violations = append(f.violations, fmt.Sprintf(format, args...))
}

// checkOutput checks the server's output until the server closes the socket.
func (f *fuzzer) checkOutput() {
	r := wire.NewReader(f.c.Conn, 0)
	for {
		_ = f.c.Conn.SetReadDeadline(time.Now().Add(20 * time.Second))
		fr, err := r.Next()
		if err != nil {
			if ne, ok := err.(interface{ Timeout() bool }); ok && ne.Timeout() {
				f.mu.Lock()
				f.recordViolation("read timed out: the server neither responded nor closed the connection")
				f.mu.Unlock()
				f.c.Conn.Close()
			}
			_, _ = io.Copy(io.Discard, f.c.Conn)
			return
		}
		if fr.Type != wire.FrameMethod {
			continue
		}
		m, err := wire.ParseMethod(append([]byte(nil), fr.Payload...))
		f.mu.Lock()
		if err != nil {
			f.recordViolation("cannot parse method: %v", err)
		} else {
			f.checkMethod(fr.Channel, m)
		}
		f.mu.Unlock()
	}
}

// checkMethod checks one method from the server. The caller holds mu.
func (f *fuzzer) checkMethod(number uint16, m wire.Method) {
	ch := f.channels[number]
	if ch == nil {
		ch = &fuzzedChannel{}
	}
	switch m := m.(type) {
	case *wire.ConnectionClose:
		f.checksDisabled = true
		go func() {
			f.write(wire.AppendMethod(nil, 0, &wire.ConnectionCloseOk{}))
			f.c.Conn.Close() // as clients do
		}()
	case *wire.ConnectionCloseOk:
		f.c.Conn.Close()
	case *wire.ConnectionBlocked, *wire.ConnectionUnblocked, *wire.BasicCancel, *wire.BasicReturn, *wire.AccessRequestOk:
	case *wire.ChannelClose:
		// The server ignores frames until it receives close-ok, and then rejects them because the channel is
		// not open.
		ch.checksDisabled, f.checksDisabled = true, true
		go f.write(wire.AppendMethod(nil, number, &wire.ChannelCloseOk{}))
	case *wire.BasicDeliver:
		f.checkDeliveryTag(number, ch, m.DeliveryTag)
	case *wire.BasicAck:
		f.checkConfirm(number, ch, m.DeliveryTag, m.Multiple)
	case *wire.BasicNack:
		f.checkConfirm(number, ch, m.DeliveryTag, m.Multiple)
	default:
		if got, ok := m.(*wire.BasicGetOk); ok {
			f.checkDeliveryTag(number, ch, got.DeliveryTag)
		}
		f.checkReply(number, ch, m)
	}
}

func (f *fuzzer) checkReply(number uint16, ch *fuzzedChannel, m wire.Method) {
	if f.checksDisabled || ch.checksDisabled {
		return
	}
	got := reflect.TypeOf(m).Elem()
	if got == reflect.TypeFor[wire.BasicGetEmpty]() {
		got = reflect.TypeFor[wire.BasicGetOk]()
	}
	if len(ch.expectedReplies) == 0 || ch.expectedReplies[0] != got {
		f.recordViolation("channel %d: got reply %v, want the first of %v", number, got, ch.expectedReplies)
		f.checksDisabled = true
		return
	}
	ch.expectedReplies = ch.expectedReplies[1:]
	if got == reflect.TypeFor[wire.ChannelCloseOk]() {
		remainingReplies := ch.expectedReplies
		*ch = fuzzedChannel{expectedReplies: remainingReplies, confirmed: map[uint64]bool{}}
		ch.checksDisabled = true // it may already be reopened, with tags starting from 1
	}
}

// checkDeliveryTag checks that delivery tags are consecutive.
func (f *fuzzer) checkDeliveryTag(number uint16, ch *fuzzedChannel, tag uint64) {
	if !f.checksDisabled && !ch.checksDisabled && tag != ch.lastTag+1 {
		f.recordViolation("channel %d: delivery tag %d follows %d, want consecutive tags", number, tag, ch.lastTag)
	}
	ch.lastTag = tag
}

// checkConfirm checks that a confirm covers a published message that was not confirmed before.
func (f *fuzzer) checkConfirm(number uint16, ch *fuzzedChannel, tag uint64, multiple bool) {
	if f.checksDisabled || ch.checksDisabled {
		return
	}
	first := tag
	if multiple {
		first = 1
	}
	newlyConfirmed := 0
	for n := first; n <= tag && n < 1<<16; n++ {
		if ch.confirmed[n] {
			continue
		}
		newlyConfirmed++
		ch.confirmed[n] = true
	}
	if tag > ch.publishCount || newlyConfirmed == 0 {
		f.recordViolation("channel %d: duplicate or unknown confirm of tag %d (multiple=%v) after %d publishes", number, tag, multiple, ch.publishCount)
	}
}

// FuzzConnection checks that arbitrary input gets valid responses and does not affect other connections.
func FuzzConnection(f *testing.F) {
	f.Add([]byte("\x01\x05\x07\x00\x00\x00\x00\x01\x01\x00\x00\x00\x00\x01\x05\x0f\x00\x00\x00\x00\x00\x01\x05\x15\x01\x00"))
	f.Add([]byte("\x01\x05\x1b\x00\x01\x01\x03\x00\x00\x00\x01\x02\x05\x07\x00\x00\x00\x00\x02\x05\x13\x00\x00"))
	f.Add([]byte("\x01\x05\x1c\x01\x01\x02\x00\x00\x00\x01\x01\x05\x1d\x01\x05\x1e\x01\x05\x03\x01\x05\x00"))
	f.Add([]byte("\x01\x00\x08\x00\x3c\x00\x28\x00\x00\x01q\x00\x01\x00"))
	b := frontendtest.New()
	s := amqptest.Serve(f, b, amqptest.Config{Frontend: frontend.Config{CloseTimeout: time.Second}})
	f.Fuzz(func(t *testing.T, script []byte) {
		client := &fuzzer{t: t, c: s.Dial(t), script: script[:min(len(script), 1024)], channels: map[uint16]*fuzzedChannel{}}
		client.c.Open(3)
		var reader sync.WaitGroup
		reader.Go(client.checkOutput)
		for len(client.script) > 0 && client.sendNextFrame() {
		}
		client.write(wire.AppendMethod(nil, 0, &wire.ConnectionClose{ReplyCode: 200}))
		reader.Wait()
		client.c.Conn.Close()
		for _, violation := range client.violations {
			t.Error(violation)
		}
		if n := s.Stats().Crashes; n != 0 {
			t.Fatalf("panics = %d, want 0", n)
		}
		other := s.Dial(t).Open(1)
		other.Send(1, &wire.QueueDelete{Queue: "q"})
		if code := readDeleteResult(other); code != 0 && code != mq.ResourceLocked {
			t.Errorf("queue.delete on another connection failed with code %d", code)
		}
		other.Conn.Close()
	})
}

// readDeleteResult reads the response to queue.delete. It returns the code of the close, or 0 on success.
func readDeleteResult(c *amqptest.Client) mq.Code {
	_, got := c.Next()
	if m, ok := got.Method.(*wire.ChannelClose); ok {
		return m.ReplyCode
	}
	return 0
}
