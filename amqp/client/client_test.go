package client

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"warren/amqp/wire"
	"warren/internal/simtime"
	"warren/mq"
)

// fakeServer is a server that a test scripts frame by frame.
type fakeServer struct {
	t  *testing.T
	nc net.Conn
	in *wire.Reader
}

func (server *fakeServer) send(channel uint16, m wire.Method) {
	_, _ = server.nc.Write(wire.AppendMethod(nil, channel, m))
}

// respond waits for a method and sends m on the same channel, unless m is nil.
func (server *fakeServer) respond(m wire.Method) {
	for {
		f, err := server.in.Next()
		if err != nil {
			return
		}
		if f.Type == wire.FrameMethod {
			if m != nil {
				server.send(f.Channel, m)
			}
			return
		}
	}
}

func (server *fakeServer) deliver(tag uint64, properties, body []byte) error {
	frames := wire.AppendMethod(nil, 1, &wire.BasicDeliver{DeliveryTag: tag, Exchange: []byte("x"), RoutingKey: []byte("k")})
	frames = wire.AppendHeader(frames, 1, classBasic, uint64(len(body)), properties)
	_, err := server.nc.Write(wire.AppendBody(frames, 1, body, wire.FrameMaxDefault))
	return err
}

// withConn runs a test with a connection whose channel 1 is open.
func withConn(t *testing.T, test func(*testing.T, *fakeServer, *Conn, *Channel)) {
	withConnMemory(t, Memory{}, test)
}

func withConnMemory(t *testing.T, memory Memory, test func(*testing.T, *fakeServer, *Conn, *Channel)) {
	simtime.Test(t, func(t *testing.T) {
		clientEnd, serverEnd := net.Pipe()
		defer serverEnd.Close()
		server := &fakeServer{t, serverEnd, wire.NewReader(serverEnd, 0)}
		go func() {
			_, _ = io.ReadFull(serverEnd, make([]byte, len(wire.ProtocolHeader)))
			server.send(0, &wire.ConnectionStart{Mechanisms: "PLAIN"})
			server.respond(&wire.ConnectionTune{FrameMax: math.MaxUint32})
			server.respond(nil)
			server.respond(&wire.ConnectionOpenOk{})
			server.respond(&wire.ChannelOpenOk{})
		}()
		c, err := Open(t.Context(), clientEnd, Config{Memory: memory})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		ch, err := c.Channel(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		test(t, server, c, ch)
	})
}

func TestDeliveryPreservesPropertyBytes(t *testing.T) {
	withConn(t, func(t *testing.T, server *fakeServer, _ *Conn, ch *Channel) {
		properties := []byte{0x88, 0, 0, 0} // an empty content type and priority 0, both explicitly present
		body := bytes.Repeat([]byte("b"), 3*wire.FrameMaxDefault)
		_ = server.deliver(7, properties, body)
		<-ch.Deliveries.Ready()
		got := ch.Deliveries.Take(10)
		if want := append(mq.NewContent("x", "k", properties, 0), body...); len(got) != 1 || got[0].Tag != 7 || !bytes.Equal(got[0].Content, want) {
			t.Errorf("got %d deliveries that differ from the one sent", len(got))
		}
	})
}

// deliverInBackground delivers 1 MiB messages and then calls onDone. It returns the count of messages sent.
func (server *fakeServer) deliverInBackground(messages int, onDone func()) *atomic.Int64 {
	sent := new(atomic.Int64)
	go func() {
		for tag := range messages {
			if server.deliver(uint64(tag+1), nil, make([]byte, 1<<20)) != nil {
				return
			}
			sent.Add(1)
		}
		onDone()
	}()
	synctest.Wait()
	return sent
}

func TestReaderPausesUntilLeasesAreReleased(t *testing.T) {
	withConn(t, func(t *testing.T, server *fakeServer, _ *Conn, ch *Channel) {
		sent := server.deliverInBackground(24, func() {})
		if n := sent.Load(); n != windowMax>>20 {
			t.Fatalf("the client read %d MiB, want windowMax", n)
		}
		for _, d := range ch.Deliveries.Take(5) {
			d.Lease.Release()
		}
		synctest.Wait()
		if sent.Load() != 24 {
			t.Errorf("the client read %d of 24 messages after 5 were released", sent.Load())
		}
	})
}

func TestResponseNotBlockedByUntakenDeliveries(t *testing.T) {
	withConn(t, func(t *testing.T, server *fakeServer, _ *Conn, ch *Channel) {
		server.deliverInBackground(24, func() { server.respond(&wire.TxCommitOk{}) })
		if err := ch.Commit(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestPublishBlocksWhenServerDoesNotRead(t *testing.T) {
	withConn(t, func(t *testing.T, _ *fakeServer, _ *Conn, ch *Channel) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		message := append(mq.NewContent("", "q", nil, 0), make([]byte, unsentBodyBytesMax/4)...)
		for range 20 {
			if _, err := ch.Publish(ctx, Publishing{Content: message}); errors.Is(err, context.DeadlineExceeded) {
				return
			}
		}
		t.Error("Publish buffered 5 MiB without blocking")
	})
}

func TestUnsentRepliesAreBounded(t *testing.T) {
	for _, request := range []wire.Method{&wire.ChannelFlow{}, &wire.ChannelClose{}} {
		withConn(t, func(t *testing.T, server *fakeServer, c *Conn, ch *Channel) {
			ch.Ack(1, false) // blocks the writer
			synctest.Wait()
			if _, closing := request.(*wire.ChannelClose); closing {
				server.send(1, &wire.BasicCancel{})
			}
			_, _ = server.nc.Write(bytes.Repeat(wire.AppendMethod(nil, 1, request), 10_000))
			synctest.Wait()
			if n := c.out.meter.Bytes(); n > 1<<10 {
				t.Errorf("%T: %d bytes of replies are buffered", request, n)
			}
		})
	}
}

func TestOversizedFrameRejected(t *testing.T) {
	withConn(t, func(t *testing.T, server *fakeServer, c *Conn, _ *Channel) {
		_, _ = server.nc.Write([]byte{wire.FrameBody, 0, 1, 0x10, 0, 0, 0}) // 256 MiB
		synctest.Wait()
		if c.Err() == nil {
			t.Error("connection is still open after an oversized frame header")
		}
	})
}

func TestReadAheadIsBounded(t *testing.T) {
	withConn(t, func(t *testing.T, server *fakeServer, c *Conn, ch *Channel) {
		c.flow.meter.Add(overrunBytesMax - 1<<20) // simulate earlier deliveries
		server.deliverInBackground(4, func() { server.respond(&wire.TxCommitOk{}) })
		if err := ch.Commit(t.Context()); err == nil || !strings.Contains(err.Error(), "prefetch") {
			t.Errorf("Commit error = %v, want one that mentions the prefetch count", err)
		}
	})
}

func TestMissedHeartbeatsCloseConnection(t *testing.T) {
	withConn(t, func(t *testing.T, _ *fakeServer, _ *Conn, ch *Channel) {
		begin := time.Now()
		<-ch.Done()
		if waited := time.Since(begin); waited != 2*heartbeatDefault || !strings.Contains(ch.Err().Error(), "heartbeats") {
			t.Errorf("closed after %v with %v, want missed heartbeats after two intervals", waited, ch.Err())
		}
	})
}

func TestChannelErrorKeepsConnectionOpen(t *testing.T) {
	withConn(t, func(t *testing.T, server *fakeServer, c *Conn, ch *Channel) {
		go server.respond(&wire.ChannelClose{ReplyCode: mq.NotFound, ReplyText: "NOT_FOUND - no queue 'q'"})
		_, err := ch.Change(t.Context(), mq.QueueDeclare{Name: "q", Passive: true})
		if e, ok := errors.AsType[*mq.Error](err); !ok || e.Error() != "NOT_FOUND - no queue 'q'" || c.Err() != nil {
			t.Errorf("err = %v, connection error = %v", err, c.Err())
		}
	})
}

func TestAbandonedRequestClosesChannel(t *testing.T) {
	withConn(t, func(t *testing.T, server *fakeServer, _ *Conn, ch *Channel) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_ = ch.Commit(ctx)
		server.respond(&wire.TxCommitOk{})
		if err := ch.Commit(t.Context()); err == nil {
			t.Error("second Commit succeeded with the late response to the first")
		}
	})
}

func TestHandshakeErrorOmitsPeerBytes(t *testing.T) {
	clientEnd, serverEnd := net.Pipe()
	defer serverEnd.Close()
	go func() {
		_, _ = serverEnd.Read(make([]byte, 8))
		_, _ = serverEnd.Write([]byte("SSH-2.0-private banner\r\n"))
	}()
	if _, err := Open(t.Context(), clientEnd, Config{}); err != errNotAMQP {
		t.Errorf("Open error = %v, want errNotAMQP", err)
	}
}
