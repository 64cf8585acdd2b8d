package stream_test

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"math"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/frontend/stream"
	"warren/frontend/stream/wire"
	"warren/mq"
)

// fake is a server whose broker has one stream of any name, and lets the test decide each Append.
type fake struct {
	*frontendtest.Broker
	server   *frontend.Server
	protocol *stream.Protocol
	t        *testing.T
	onAppend func(entries []mq.StreamEntry, settle func(mq.Outcome)) error
	served   sync.WaitGroup
}

type fakeSession struct {
	frontend.BrokerSession
	fake *fake
}

type fakeStream struct {
	mq.Stream
	fake *fake
}

func (f *fake) Open(ctx context.Context, user mq.User, vhost string, forced func(*mq.Error)) (frontend.BrokerSession, error) {
	s, err := f.Broker.Open(ctx, user, vhost, forced)
	return fakeSession{s, f}, err
}

func (s fakeSession) OpenStream(_ context.Context, _ string, access mq.StreamAccess) (mq.Stream, error) {
	if access != mq.StreamWrite {
		return nil, mq.Errorf(mq.AccessRefused, "not readable")
	}
	return fakeStream{fake: s.fake}, nil
}

func (s fakeStream) Append(_ context.Context, _ string, entries []mq.StreamEntry, c mq.Confirmer, tag uint64) error {
	return s.fake.onAppend(entries, func(o mq.Outcome) { c.Confirm(tag, o) })
}

func (fakeStream) Sequence(context.Context, string) (uint64, bool, error) { return 0, false, nil }
func (fakeStream) Done() <-chan struct{}                                  { return nil }
func (fakeStream) Close()                                                 {}

func onFake(t *testing.T, config stream.Config, test func(*fake)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{Broker: frontendtest.New(), protocol: stream.New(config, func() string { return "c" }), t: t}
		f.onAppend = func(_ []mq.StreamEntry, settle func(mq.Outcome)) error { settle(mq.Confirmed); return nil }
		f.server = frontend.New(f, frontend.Config{}, slog.New(slog.DiscardHandler))
		t.Cleanup(func() {
			f.served.Wait()
			equal(t, "panics", f.server.Stats().Crashes, 0)
		})
		test(f)
	})
}

func (f *fake) dial() net.Conn {
	server, conn := net.Pipe()
	f.served.Go(func() { f.server.ServeConn(f.t.Context(), server, f.protocol) })
	f.t.Cleanup(func() { conn.Close() })
	return conn
}

func (f *fake) connect() *client { return connectAs(f.t, f.dial(), "guest") }

func (f *fake) unauthenticated() *client {
	conn := f.dial()
	return &client{Client: wire.NewClient(conn), t: f.t, conn: conn}
}

func (f *fake) publisher() *client {
	c := f.connect()
	c.call(wire.OK, &wire.DeclarePublisher{Stream: "s", Reference: "p"})
	return c
}

func plain(user, password string) *wire.SaslAuthenticate {
	return &wire.SaslAuthenticate{Mechanism: "PLAIN", Data: []byte("\x00" + user + "\x00" + password)}
}

func TestNothingIsAppendedAfterAFailure(t *testing.T) {
	for name, fail := range map[string]func(settle func(mq.Outcome)) error{
		"error":    func(func(mq.Outcome)) error { return errors.New("failed") },
		"rejected": func(settle func(mq.Outcome)) error { settle(mq.Rejected); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			onFake(t, stream.Config{}, func(f *fake) {
				appends := 0
				f.onAppend = func(_ []mq.StreamEntry, settle func(mq.Outcome)) error { appends++; return fail(settle) }
				c := f.publisher()
				c.send(publishing(1, "a"), &wire.Heartbeat{}, publishing(2, "b"))
				c.expectEnded("s") // and no error for the entry whose outcome is unknown
				synctest.Wait()
				equal(t, "appends", appends, 1)
			})
		})
	}
}

func TestLateConfirmDoesNotReachANewPublisher(t *testing.T) {
	onFake(t, stream.Config{}, func(f *fake) {
		var late func(mq.Outcome)
		f.onAppend = func(_ []mq.StreamEntry, settle func(mq.Outcome)) error { late = settle; return nil }
		c := f.publisher()
		c.send(publishing(1, "a"))
		c.call(wire.OK, &wire.DeletePublisher{})
		c.call(wire.OK, &wire.DeclarePublisher{Stream: "other"})
		late(mq.Confirmed)
		c.expectSilence()
	})
}

func TestDrainSendsOutstandingConfirmsAndNoCloseFrame(t *testing.T) {
	onFake(t, stream.Config{}, func(f *fake) {
		f.onAppend = func(_ []mq.StreamEntry, settle func(mq.Outcome)) error {
			f.server.Drain("maintenance")
			time.AfterFunc(time.Second/2, func() { settle(mq.Confirmed) })
			return nil
		}
		c := f.publisher()
		c.publish(1, "a")
		c.expectError(io.EOF)
	})
}

func TestAlarmBlocksPublishersAndRefusesNewOnes(t *testing.T) {
	onFake(t, stream.Config{}, func(f *fake) {
		c := f.publisher()
		f.server.Block("low on disk")
		c.call(wire.PreconditionFailed, &wire.DeclarePublisher{Publisher: 1, Stream: "s"})
		c.publish(1, "a", "b")
		equal(t, "state", f.server.Connections()[0].State, "blocked")
		equal(t, "clients", f.server.StreamClients(), []frontend.StreamClient{{
			Connection: "pipe -> pipe", Conn: 1, User: "guest", VHost: "/", Stream: "s", Publisher: true, Reference: "p", Published: 2, Confirmed: 2,
		}})
	})
}

func TestPublishingAllocatesNothingForEachMessage(t *testing.T) {
	onFake(t, stream.Config{}, func(f *fake) {
		c, frame := f.publisher(), publishing(1, strings.Fields(strings.Repeat("m ", 1000))...)
		if n := testing.AllocsPerRun(20, func() { c.send(frame); must(c.Frames.Next()) }); n > 50 {
			t.Errorf("%v allocations for 1000 messages", n)
		}
	})
}

func TestHandshakeRefusals(t *testing.T) {
	onFake(t, stream.Config{ConnectionMax: 1, Advertised: stream.Address{Host: "balancer", Port: 1}}, func(f *fake) {
		for want, login := range map[wire.Code]*wire.SaslAuthenticate{
			wire.AuthenticationFailure: plain("guest", "wrong"), wire.SaslError: {Mechanism: "PLAIN"}, wire.MechanismNotSupported: {Mechanism: "EXTERNAL"},
		} {
			c := f.unauthenticated()
			c.call(want, login)
			c.expectError(io.EOF)
		}
		for want, first := range map[wire.Code]wire.Command{wire.UnknownFrame: &wire.Open{VHost: "/"}, wire.FrameTooLarge: plain("guest", strings.Repeat("x", 8192))} {
			c := f.unauthenticated()
			go c.Send(first)
			equal(t, "code", receive[*wire.Close](c).Code, want)
		}
		_, err := wire.Connect(f.dial(), "guest", "guest", "none")
		equal(t, "unknown vhost", wire.CodeOf(err), wire.VHostAccessFailure)
		synctest.Wait()
		properties := f.connect().Properties
		equal(t, "address", properties.Get("advertised_host")+":"+properties.Get("advertised_port"), "balancer:1")
		_, err = wire.Connect(f.dial(), "guest", "guest", "/")
		equal(t, "beyond the limit", wire.CodeOf(err), wire.VHostAccessFailure)
	})
}

func TestSecretUpdate(t *testing.T) {
	onFake(t, stream.Config{}, func(f *fake) {
		for want, update := range map[wire.Code]*wire.SaslAuthenticate{
			wire.AuthenticationFailure: plain("guest", "wrong"), wire.CannotChangeUser: plain("other", "other"), wire.CannotChangeMechanism: {Mechanism: "EXTERNAL"},
		} {
			c := f.connect()
			c.call(wire.OK, plain("guest", "guest"))
			c.call(want, update)
			c.expectError(io.EOF)
		}
		equal(t, "renewals", f.Renewed(), 3)
	})
}

func TestSilentClientIsClosed(t *testing.T) {
	onFake(t, stream.Config{}, func(f *fake) {
		c := f.unauthenticated()
		c.call(wire.OK, plain("guest", "guest"))
		c.expect(&wire.Tune{FrameBytesMax: 1 << 20, HeartbeatSeconds: 60})
		c.send(&wire.Tune{HeartbeatSeconds: 4})
		c.call(wire.OK, &wire.Open{VHost: "/"})
		begin := time.Now()
		c.expect(&wire.Heartbeat{})
		must(io.Copy(io.Discard, c.conn))
		if d := time.Since(begin); d < 8*time.Second || d > 12*time.Second {
			t.Errorf("closed after %v", d)
		}
	})
}

func TestClientCannotNegotiateAnUnlimitedFrame(t *testing.T) {
	onFake(t, stream.Config{FrameBytesMax: stream.Off}, func(f *fake) {
		for _, tune := range []uint32{0, math.MaxUint32} {
			c := f.unauthenticated()
			c.call(wire.OK, plain("guest", "guest"))
			c.expect(&wire.Tune{HeartbeatSeconds: 60})
			c.send(&wire.Tune{FrameBytesMax: tune})
			c.call(wire.OK, &wire.Open{VHost: "/"})
			c.call(wire.OK, &wire.DeclarePublisher{Stream: "s"})
			c.publish(1, strings.Repeat("x", 2<<20))
			must(c.conn.Write(binary.BigEndian.AppendUint32(nil, 17<<20))) // above max_message_size
			equal(t, "code", receive[*wire.Close](c).Code, wire.FrameTooLarge)
		}
	})
}

func TestUnreadResponsesBlockReader(t *testing.T) {
	onFake(t, stream.Config{}, func(f *fake) {
		c, frame := f.connect(), publishing(1, make([]string, 10_000)...) // each entry gets an error of 10 bytes
		c.conn.SetWriteDeadline(time.Now().Add(patience))
		for sent := 0; c.Send(frame) == nil; sent++ {
			if sent > 30 {
				t.Fatal("the server buffers responses without a limit")
			}
		}
	})
}

// FuzzOpenConnection checks that no input makes a connection panic or hang.
func FuzzOpenConnection(f *testing.F) {
	for _, cmd := range []wire.Command{
		publishing(1, "a", "b"), fromFirst(1), &wire.Create{Stream: "s"}, &wire.Metadata{Streams: []string{"s"}}, plain("guest", "guest"),
		&wire.StoreOffset{}, &wire.DeletePublisher{}, &wire.Deliver{}, &wire.Response{To: wire.KeyConsumerUpdate}, &wire.Close{},
	} {
		f.Add(wire.Append(nil, cmd))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		onFake(t, stream.Config{}, func(f *fake) {
			c := f.publisher()
			go io.Copy(io.Discard, c.conn)
			c.conn.Write(input)
		})
	})
}
