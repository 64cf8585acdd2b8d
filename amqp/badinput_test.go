package amqp_test

import (
	"bytes"
	"encoding/binary"
	"strings"
	"testing"
	"time"

	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/internal/costtest"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/fieldtable"
)

// rawFrame builds a frame without validation.
func rawFrame(typ byte, channel uint16, size uint32, payload []byte, end ...byte) []byte {
	b := []byte{typ, byte(channel >> 8), byte(channel)}
	b = binary.BigEndian.AppendUint32(b, size)
	return append(append(b, payload...), end...)
}

func methodPayload(class, id uint16, args ...byte) []byte {
	b := binary.BigEndian.AppendUint16(nil, class)
	return append(binary.BigEndian.AppendUint16(b, id), args...)
}

// The expected errors are RabbitMQ's (rabbit_reader.erl, rabbit_command_assembler.erl, rabbit_channel.erl).
// Each case has its own connection with channel 1 open, and must not affect another connection.
func TestMalformedInput(t *testing.T) {
	var nestedTable []byte
	for levels := uint32(10_000); levels > 0; levels-- { // each level takes 7 bytes
		nestedTable = append(binary.BigEndian.AppendUint32(nestedTable, 7*levels), 1, 'k', 'F')
	}
	nestedTable = fieldtable.Append(nestedTable, nil)
	declare := func(args []byte) []byte {
		return wire.AppendFrame(nil, wire.Frame{Type: wire.FrameMethod, Channel: 1, Payload: methodPayload(50, 10, append([]byte{0, 0, 1, 'q', 0}, args...)...)})
	}
	publish := wire.AppendMethod(nil, 1, &wire.BasicPublish{RoutingKey: []byte("q")})
	cases := []struct {
		name          string
		send          []byte
		channel       uint16 // the channel that is closed; 0 for the connection
		code          mq.Code
		text          string // substring of the reply text
		class, method uint16
	}{
		{"a bad frame end", rawFrame(1, 1, 4, methodPayload(20, 10), 0x00), 0, mq.FrameError, "invalid_frame_end_marker", 0, 0},
		{"an oversized frame", rawFrame(1, 1, 1<<31, nil), 0, mq.FrameError, "frame_too_large", 0, 0},
		{"an unknown frame type", rawFrame(9, 1, 0, nil, wire.FrameEnd), 0, mq.FrameError, "unknown_frame", 0, 0},
		{"a heartbeat on a channel", rawFrame(8, 1, 0, nil, wire.FrameEnd), 0, mq.UnexpectedFrame, "type 8", 0, 0},
		{"a body without a method", rawFrame(3, 1, 1, []byte{1}, wire.FrameEnd), 0, mq.UnexpectedFrame, "expected method frame, got non method frame instead", 0, 0},
		{"a body on channel 0", rawFrame(3, 0, 1, []byte{1}, wire.FrameEnd), 0, mq.UnexpectedFrame, "", 0, 0},
		{"a method instead of a header", append(bytes.Clone(publish), publish...), 0, mq.UnexpectedFrame, "expected content header for class 60, got non content header frame instead", 60, 40},
		{"a method instead of a body", append(wire.AppendHeader(bytes.Clone(publish), 1, 60, 5, nil), publish...), 0, mq.UnexpectedFrame, "expected content body, got non content body frame instead", 60, 40},
		{"a header of another class", wire.AppendHeader(bytes.Clone(publish), 1, 50, 5, nil), 0, mq.UnexpectedFrame, "expected content header for class 60, got one for class 50 instead", 60, 40},
		{"more body than announced", wire.AppendBody(wire.AppendHeader(bytes.Clone(publish), 1, 60, 1, nil), 1, []byte("xx"), 0), 0, mq.FrameError, "content body frame exceeds remaining content size", 60, 40},
		{"an unknown method", wire.AppendFrame(nil, wire.Frame{Type: 1, Channel: 1, Payload: methodPayload(50, 99)}), 0, mq.CommandInvalid, "", 50, 99},
		{"an unknown class", wire.AppendFrame(nil, wire.Frame{Type: 1, Channel: 1, Payload: methodPayload(77, 10)}), 0, mq.CommandInvalid, "", 77, 10},
		{"a server-only method", wire.AppendMethod(nil, 1, &wire.QueueDeclareOk{}), 0, mq.CommandInvalid, "unimplemented method", 50, 11},
		{"a method that is too short", wire.AppendFrame(nil, wire.Frame{Type: 1, Channel: 1, Payload: methodPayload(50, 10, 0)}), 0, mq.SyntaxError, "", 50, 10},
		{"a method frame without ids", wire.AppendFrame(nil, wire.Frame{Type: 1, Channel: 1, Payload: []byte{0}}), 0, mq.SyntaxError, "", 0, 0},
		{"a method on a channel that is not open", wire.AppendMethod(nil, 7, &wire.BasicQos{}), 0, mq.ChannelError, "expected 'channel.open'", 60, 10},
		{"a second channel.open", wire.AppendMethod(nil, 1, &wire.ChannelOpen{}), 0, mq.ChannelError, "second 'channel.open' seen", 20, 10},
		{"a channel method on channel 0", wire.AppendMethod(nil, 0, &wire.BasicQos{}), 0, mq.ChannelError, "unexpected method in connection state running", 60, 10},
		{"a connection method on a channel", wire.AppendMethod(nil, 1, &wire.ConnectionTuneOk{}), 0, mq.CommandInvalid, "unimplemented method", 10, 31},
		{"deeply nested tables", declare(nestedTable), 0, mq.SyntaxError, "", 50, 10},
		{"a table of 4 GiB", declare([]byte{0xff, 0xff, 0xff, 0xff}), 0, mq.SyntaxError, "", 50, 10},
		{"a string of 4 GiB in a table", declare([]byte{0, 0, 0, 9, 1, 'k', 'S', 0xff, 0xff, 0xff, 0xff, 'x', 'y'}), 0, mq.SyntaxError, "", 50, 10},
		{"a body of 2^63 bytes", wire.AppendHeader(bytes.Clone(publish), 1, 60, 1<<63, nil), 1, mq.PreconditionFailed, "message size 9223372036854775808 is larger than configured max size 16777216", 60, 40},
	}
	s := amqptest.Serve(t, frontendtest.New(), amqptest.Config{})
	other := s.Dial(t).Open(1)
	for _, tt := range cases {
		t.Run(tt.name, func(t *testing.T) {
			c := s.Dial(t).Open(1)
			var closed wire.ConnectionClose
			allocated := costtest.AllocatedBytes(func() {
				c.Write(tt.send)
				closed = c.ExpectClose(tt.channel, tt.code)
			})
			if allocated > 16<<20 { // the declared sizes are 2 GiB or more
				t.Errorf("%d bytes were allocated", allocated)
			}
			if !strings.Contains(closed.ReplyText, tt.text) || closed.ClassID != tt.class || closed.MethodID != tt.method {
				t.Errorf("close = %+v, want the case's text, class and method", closed)
			}
			other.ExpectNothing(1)
		})
	}
	if n := s.Stats().Crashes; n != 0 {
		t.Errorf("panics = %d, want 0", n)
	}
}

// Memory use depends on the body bytes received, not on the declared size.
func TestDeclaredBodySizeIsNotPreallocated(t *testing.T) {
	s := amqptest.Serve(t, frontendtest.New(), amqptest.Config{Frontend: frontend.Config{MaxMessageBytes: 1 << 30}})
	c := s.Dial(t).Open(100)
	before := costtest.LiveHeapBytes()
	for ch := uint16(1); ch <= 100; ch++ {
		b := wire.AppendMethod(nil, ch, &wire.BasicPublish{RoutingKey: []byte("q")})
		c.Write(wire.AppendBody(wire.AppendHeader(b, ch, 60, 1<<30, nil), ch, []byte("x"), 0))
	}
	c.Send(0, &wire.ConnectionUpdateSecret{NewSecret: "guest"})
	amqptest.Expect[wire.ConnectionUpdateSecretOk](c)
	if growth := costtest.LiveHeapBytes() - before; growth > 160<<20 {
		t.Errorf("memory grew by %d MiB for 100 GiB of declared bodies, want at most 160 MiB", growth>>20)
	}
}

func TestTooManyChannelsClosesConnection(t *testing.T) {
	s := amqptest.Serve(t, frontendtest.New(), amqptest.Config{})
	c := s.Dial(t).Open(0)
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		for n := 1; n <= 70_000; n++ {
			if _, err := c.Conn.Write(wire.AppendMethod(nil, uint16(n), &wire.ChannelOpen{})); err != nil {
				return // the server closed the connection
			}
		}
	}()
	for n := uint16(1); n <= 2047; n++ {
		amqptest.Expect[wire.ChannelOpenOk](c)
	}
	closed := c.ExpectClose(0, mq.NotAllowed)
	if want := "NOT_ALLOWED - number of channels opened (2047) has reached the negotiated channel_max (2047)"; closed.ReplyText != want || closed.ClassID != 0 {
		t.Errorf("reply text = %q, want the channel_max error without a class id", closed.ReplyText)
	}
	c.Conn.Close()
	<-sent
}

// §1.5.2.5: after channel.close only close-ok is processed, and then the channel number can be reused.
func TestClosingChannelIgnoresFramesUntilCloseOk(t *testing.T) {
	c := amqptest.Pipe(t, frontendtest.New(), amqptest.Config{}).Open(2)
	c.Send(1, &wire.QueueDeclare{Queue: "missing", Passive: true})
	closed := c.ExpectClose(1, mq.NotFound)
	if closed.ReplyText != "NOT_FOUND - no queue 'missing' in vhost '/'" || closed.ClassID != 50 || closed.MethodID != 10 {
		t.Errorf("close = %+v, want NOT_FOUND for queue.declare", closed)
	}
	c.Publish(1, wire.BasicPublish{Exchange: []byte("missing")}, basic.Properties{}, "late")
	c.Send(1, &wire.QueueDeclare{Queue: "late"})
	c.Send(1, &wire.BasicAck{DeliveryTag: 99})
	c.ExpectNothing(2)
	c.Send(1, &wire.ChannelClose{}) // simultaneous with the server's close
	amqptest.Expect[wire.ChannelCloseOk](c)
	c.Send(1, &wire.ChannelCloseOk{})
	c.Send(1, &wire.ChannelOpen{})
	amqptest.Expect[wire.ChannelOpenOk](c)
	c.Declare(1, "again")
}

// One thread of a client may send on a channel while another closes it. Such frames are ignored for a grace
// period, and are an error afterwards.
func TestFramesIgnoredDuringCloseGrace(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		c := amqptest.Pipe(t, frontendtest.New(), amqptest.Config{}).Open(2)
		b := wire.AppendMethod(nil, 1, &wire.ChannelClose{})
		b = wire.AppendMethod(b, 1, &wire.BasicAck{DeliveryTag: 1})
		b = wire.AppendMethod(b, 1, &wire.BasicPublish{RoutingKey: []byte("q")})
		b = wire.AppendBody(wire.AppendHeader(b, 1, 60, 1, nil), 1, []byte("x"), 0)
		b = wire.AppendMethod(b, 1, &wire.QueueDeclare{Queue: "late"})
		c.Write(b)
		amqptest.Expect[wire.ChannelCloseOk](c)
		c.ExpectNothing(2)
		c.Send(1, &wire.ChannelOpen{})
		amqptest.Expect[wire.ChannelOpenOk](c)
		c.Declare(1, "again")
		c.Send(1, &wire.ChannelClose{})
		amqptest.Expect[wire.ChannelCloseOk](c)
		deadline := time.Now().Add(10 * time.Second)
		for closed := false; !closed; <-time.After(time.Millisecond) { // until the grace period ends
			if time.Now().After(deadline) {
				t.Fatal("frames on a closed channel are still ignored after 10 s")
			}
			c.Write(wire.AppendMethod(wire.AppendMethod(nil, 1, &wire.BasicQos{}), 2, &wire.BasicQos{}))
			_, got := c.Next()
			_, isQosOk := got.Method.(*wire.BasicQosOk)
			closed = !isQosOk
		}
	})
}

func TestChannelErrors(t *testing.T) {
	b := frontendtest.New()
	s := amqptest.Serve(t, b, amqptest.Config{})
	s.Dial(t).Open(1).Declare(1, "q")
	publish := func(p basic.Properties, m wire.BasicPublish) []byte {
		b := wire.AppendMethod(nil, 1, &m)
		return wire.AppendHeader(b, 1, 60, 0, basic.Append(nil, p))
	}
	encodeMethods := func(ms ...wire.Method) (b []byte) {
		for _, m := range ms {
			b = wire.AppendMethod(b, 1, m)
		}
		return b
	}
	cases := []struct {
		name             string
		send             []byte
		closesConnection bool
		code             mq.Code
		text             string
	}{
		{"missing exchange", publish(basic.Properties{}, wire.BasicPublish{Exchange: []byte("x")}), false, mq.NotFound, "no exchange 'x' in vhost '/'"},
		{"immediate", publish(basic.Properties{}, wire.BasicPublish{Immediate: true}), true, mq.NotImplemented, "immediate=true"},
		{"non-numeric expiration", publish(basic.Properties{Present: basic.HasExpiration, Expiration: "1s"}, wire.BasicPublish{}), false, mq.PreconditionFailed, `invalid expiration '1s': {leftover_string,"s"}`},
		{"a negative expiration", publish(basic.Properties{Present: basic.HasExpiration, Expiration: "-1"}, wire.BasicPublish{}), false, mq.PreconditionFailed, "invalid expiration '-1': {value_negative,-1}"},
		{"an empty expiration", publish(basic.Properties{Present: basic.HasExpiration}, wire.BasicPublish{}), false, mq.PreconditionFailed, "invalid expiration '': no_integer"},
		{"an expiration of eleven years", publish(basic.Properties{Present: basic.HasExpiration, Expiration: "0346896000000"}, wire.BasicPublish{}), false, mq.PreconditionFailed, "invalid expiration '0346896000000': {value_too_large,346896000000}"},
		{"an expiration beyond 64 bits", publish(basic.Properties{Present: basic.HasExpiration, Expiration: "99999999999999999999"}, wire.BasicPublish{}), false, mq.PreconditionFailed, "{value_too_large,99999999999999999999}"},
		{"consumer priority as a string", encodeMethods(&wire.BasicConsume{Queue: "q", Arguments: mq.Table{{Key: "x-priority", Value: "1"}}}), false, mq.PreconditionFailed, "invalid arg 'x-priority' for queue 'q' in vhost '/': \"expected integer, got longstr\""},
		{"missing exchange is reported before bad expiration", publish(basic.Properties{Present: basic.HasExpiration, Expiration: "x"}, wire.BasicPublish{Exchange: []byte("x")}), false, mq.NotFound, "no exchange 'x' in vhost '/'"},
		{"an unknown delivery tag", encodeMethods(&wire.BasicAck{DeliveryTag: 1}), false, mq.PreconditionFailed, "unknown delivery tag 1"},
		{"a nack of an unknown tag", encodeMethods(&wire.BasicNack{DeliveryTag: 3, Multiple: true}), false, mq.PreconditionFailed, "unknown delivery tag 3"},
		{"a reject of an unknown tag", encodeMethods(&wire.BasicReject{DeliveryTag: 0}), false, mq.PreconditionFailed, "unknown delivery tag 0"},
		{"prefetch_size", encodeMethods(&wire.BasicQos{PrefetchSize: 9}), true, mq.NotImplemented, "prefetch_size!=0 (9)"},
		{"recover without requeue", encodeMethods(&wire.BasicRecover{}), true, mq.NotImplemented, "requeue=false"},
		{"channel.flow with active=false", encodeMethods(&wire.ChannelFlow{}), true, mq.NotImplemented, "active=false"},
		{"no current queue", encodeMethods(&wire.QueuePurge{}), false, mq.NotFound, "no previously declared queue"},
		{"tx on a confirm channel", encodeMethods(&wire.ConfirmSelect{NoWait: true}, &wire.TxSelect{}), false, mq.PreconditionFailed, "cannot switch from confirm to tx mode"},
		{"commit without select", encodeMethods(&wire.TxCommit{}), false, mq.PreconditionFailed, "channel is not transactional"},
		{"rollback without select", encodeMethods(&wire.TxRollback{}), false, mq.PreconditionFailed, "channel is not transactional"},
		{"duplicate consumer tag", encodeMethods(&wire.BasicConsume{Queue: "q", ConsumerTag: "t", NoWait: true}, &wire.BasicConsume{Queue: "q", ConsumerTag: "t"}), true, mq.NotAllowed, "attempt to reuse consumer tag 't'"},
		{"non-numeric consumer priority", encodeMethods(&wire.BasicConsume{Queue: "q", Arguments: mq.Table{{Key: "x-priority", Value: "high"}}}), false, mq.PreconditionFailed, "invalid arg 'x-priority'"},
	}
	for _, tt := range cases {
		t.Run(tt.name, func(t *testing.T) {
			c := s.Dial(t).Open(2)
			c.Write(tt.send)
			channel := uint16(1)
			if tt.closesConnection {
				channel = 0
			}
			if closed := c.ExpectClose(channel, tt.code); !strings.Contains(closed.ReplyText, tt.text) {
				t.Errorf("reply text = %q, want it to contain %q", closed.ReplyText, tt.text)
			}
			if !tt.closesConnection {
				c.ExpectNothing(2)
			}
		})
	}
}
