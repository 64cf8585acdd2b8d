package integration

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
	"warren/internal/budget"
	"warren/internal/simtime"
	"warren/mq"
)

// fakeServer is a server whose broker accepts any stream name, and lets the test decide the outcome of each
// Append.
type fakeServer struct {
	*frontendtest.Broker
	server      *frontend.Server
	protocol    *stream.Protocol
	t           *testing.T
	onAppend    func(entries []mq.StreamEntry, settle func(mq.Outcome)) error
	connections sync.WaitGroup
}

type fakeSession struct {
	frontend.BrokerSession
	fake *fakeServer
}

type fakeStream struct {
	mq.Stream
	fake *fakeServer
}

func (f *fakeServer) Open(ctx context.Context, user mq.User, vhost string, forceClose func(*mq.Error)) (frontend.BrokerSession, error) {
	s, err := f.Broker.Open(ctx, user, vhost, forceClose)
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

func withFakeServer(t *testing.T, config stream.Config, test func(*fakeServer)) {
	simtime.Test(t, func(t *testing.T) {
		f := &fakeServer{Broker: frontendtest.New(), protocol: stream.New(config, func() string { return "c" }), t: t}
		f.onAppend = func(_ []mq.StreamEntry, settle func(mq.Outcome)) error { settle(mq.Confirmed); return nil }
		f.server = frontend.New(f, frontend.Config{}, slog.New(slog.DiscardHandler))
		t.Cleanup(func() {
			f.connections.Wait()
			checkEqual(t, "panics", f.server.Stats().Crashes, 0)
		})
		test(f)
	})
}

func (f *fakeServer) dial() net.Conn {
	server, conn := net.Pipe()
	f.connections.Go(func() { f.server.ServeConn(f.t.Context(), server, f.protocol) })
	f.t.Cleanup(func() { conn.Close() })
	return conn
}

func (f *fakeServer) connect() *client { return connectAs(f.t, f.dial(), "guest") }

func (f *fakeServer) dialWithoutLogin() *client {
	conn := f.dial()
	return &client{Client: wire.NewClient(conn), t: f.t, conn: conn}
}

func (f *fakeServer) connectPublisher() *client {
	c := f.connect()
	c.call(wire.OK, &wire.DeclarePublisher{Stream: "s", Reference: "p"})
	return c
}

func plainLogin(user, password string) *wire.SaslAuthenticate {
	return &wire.SaslAuthenticate{Mechanism: "PLAIN", Data: []byte("\x00" + user + "\x00" + password)}
}

func TestNoAppendAfterFailure(t *testing.T) {
	for name, fail := range map[string]func(settle func(mq.Outcome)) error{
		"error":    func(func(mq.Outcome)) error { return errors.New("failed") },
		"rejected": func(settle func(mq.Outcome)) error { settle(mq.Rejected); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			withFakeServer(t, stream.Config{}, func(f *fakeServer) {
				appends := 0
				f.onAppend = func(_ []mq.StreamEntry, settle func(mq.Outcome)) error { appends++; return fail(settle) }
				c := f.connectPublisher()
				c.send(publishFrame(1, "a"), &wire.Heartbeat{}, publishFrame(2, "b"))
				c.expectStreamUnavailable("s") // no PublishError is sent, because the entry's outcome is unknown
				synctest.Wait()
				checkEqual(t, "appends", appends, 1)
			})
		})
	}
}

func TestLateConfirmNotSentToNewPublisher(t *testing.T) {
	withFakeServer(t, stream.Config{}, func(f *fakeServer) {
		var confirmLate func(mq.Outcome)
		f.onAppend = func(_ []mq.StreamEntry, settle func(mq.Outcome)) error { confirmLate = settle; return nil }
		c := f.connectPublisher()
		c.send(publishFrame(1, "a"))
		c.call(wire.OK, &wire.DeletePublisher{})
		c.call(wire.OK, &wire.DeclarePublisher{Stream: "other"})
		confirmLate(mq.Confirmed)
		c.expectNoFrame()
	})
}

func TestDrainSendsOutstandingConfirmsAndNoCloseFrame(t *testing.T) {
	withFakeServer(t, stream.Config{}, func(f *fakeServer) {
		f.onAppend = func(_ []mq.StreamEntry, settle func(mq.Outcome)) error {
			f.server.Drain("maintenance")
			time.AfterFunc(time.Second/2, func() { settle(mq.Confirmed) })
			return nil
		}
		c := f.connectPublisher()
		c.publish(1, "a")
		c.expectError(io.EOF)
	})
}

func TestAlarmBlocksNewPublishers(t *testing.T) {
	withFakeServer(t, stream.Config{}, func(f *fakeServer) {
		f.server.Block(mq.Alarm{Disk: true, Text: "low on disk"})
		c := f.connectPublisher()
		c.publish(1, "a", "b")
		checkEqual(t, "state", f.server.Connections()[0].State, "blocked")
		checkEqual(t, "clients", f.server.StreamClients(), []frontend.StreamClient{{
			Connection: "pipe -> pipe", Conn: 1, User: "guest", VHost: "/", Stream: "s", Publisher: true, Reference: "p", Published: 2, Confirmed: 2,
		}})
	})
}

func TestMembersAreRefusedWhileMemoryIsExhausted(t *testing.T) {
	withFakeServer(t, stream.Config{}, func(f *fakeServer) {
		memory := budget.New(1 << 30)
		f.server = frontend.New(f, frontend.Config{Budget: memory}, slog.New(slog.DiscardHandler))
		c := f.connect()
		memory.Backstop().SetExhausted(true)
		c.call(wire.StreamNotAvailable, &wire.DeclarePublisher{Stream: "s"})
		c.call(wire.StreamNotAvailable, &wire.Subscribe{Stream: "s", Offset: wire.OffsetSpec{Type: wire.OffsetFirst}})
		memory.Backstop().SetExhausted(false)
		c.call(wire.OK, &wire.DeclarePublisher{Stream: "s"})
	})
}

func TestPublishHasNoPerMessageAllocs(t *testing.T) {
	withFakeServer(t, stream.Config{}, func(f *fakeServer) {
		c, frame := f.connectPublisher(), publishFrame(1, strings.Fields(strings.Repeat("m ", 1000))...)
		if n := testing.AllocsPerRun(20, func() { c.send(frame); must(c.Frames.Next()) }); n > 250 {
			t.Errorf("%v allocations for 1000 messages, want at most 250", n)
		}
	})
}

func TestHandshakeRefusals(t *testing.T) {
	withFakeServer(t, stream.Config{ConnectionMax: 1, Advertised: stream.Address{Host: "balancer", Port: 1}}, func(f *fakeServer) {
		for want, login := range map[wire.Code]*wire.SaslAuthenticate{
			wire.AuthenticationFailure: plainLogin("guest", "wrong"), wire.SaslError: {Mechanism: "PLAIN"}, wire.MechanismNotSupported: {Mechanism: "EXTERNAL"},
		} {
			c := f.dialWithoutLogin()
			c.call(want, login)
			c.expectError(io.EOF)
		}
		for _, first := range []wire.Command{&wire.Open{VHost: "/"}, plainLogin("guest", strings.Repeat("x", 8192))} {
			c := f.dialWithoutLogin()
			go c.Send(first)
			c.expectError(io.EOF)
		}
		_, err := wire.Connect(f.dial(), "guest", "guest", "none")
		checkEqual(t, "unknown vhost", wire.CodeOf(err), wire.VHostAccessFailure)
		synctest.Wait()
		properties := f.connect().Properties
		checkEqual(t, "address", properties.Get("advertised_host")+":"+properties.Get("advertised_port"), "balancer:1")
		_, err = wire.Connect(f.dial(), "guest", "guest", "/")
		checkEqual(t, "code beyond the connection limit", wire.CodeOf(err), wire.VHostAccessFailure)
	})
}

func TestSecretUpdate(t *testing.T) {
	withFakeServer(t, stream.Config{}, func(f *fakeServer) {
		for want, update := range map[wire.Code]*wire.SaslAuthenticate{
			wire.AuthenticationFailure: plainLogin("guest", "wrong"), wire.CannotChangeUser: plainLogin("other", "other"), wire.CannotChangeMechanism: {Mechanism: "EXTERNAL"},
		} {
			c := f.connect()
			c.call(wire.OK, plainLogin("guest", "guest"))
			c.call(want, update)
			c.expectError(io.EOF)
		}
		checkEqual(t, "renewals", f.RenewalCount(), 3)
	})
}

func TestSilentClientIsClosed(t *testing.T) {
	withFakeServer(t, stream.Config{}, func(f *fakeServer) {
		c := f.dialWithoutLogin()
		c.call(wire.OK, plainLogin("guest", "guest"))
		c.expect(&wire.Tune{FrameBytesMax: 1 << 20, HeartbeatSeconds: 60})
		c.send(&wire.Tune{HeartbeatSeconds: 4})
		c.call(wire.OK, &wire.Open{VHost: "/"})
		begin := time.Now()
		c.expect(&wire.Heartbeat{})
		must(io.Copy(io.Discard, c.conn))
		if d := time.Since(begin); d < 12*time.Second || d > 14*time.Second {
			t.Errorf("closed after %v, want 12 s to 14 s", d)
		}
	})
}

func TestEachHandshakeStepHasOwnTimeout(t *testing.T) {
	withFakeServer(t, stream.Config{}, func(f *fakeServer) {
		c := f.dialWithoutLogin()
		for _, step := range []wire.Request{&wire.PeerProperties{}, &wire.SaslHandshake{}, &wire.SaslHandshake{}} {
			time.Sleep(9 * time.Second)
			c.call(wire.OK, step)
		}
		begin := time.Now()
		c.expectError(io.EOF)
		checkEqual(t, "time left after a repeated step", time.Since(begin), time.Second)
	})
}

func TestServerCloseAwaitsResponse(t *testing.T) {
	withFakeServer(t, stream.Config{}, func(f *fakeServer) {
		for responds, want := range map[bool]time.Duration{true: 0, false: 10 * time.Second} {
			c := f.connect()
			c.send(&wire.Tune{})
			request, begin := receive[*wire.Close](c), time.Now()
			checkEqual(t, "code", request.Code, wire.UnknownFrame)
			if c.send(&wire.Heartbeat{}); responds {
				c.send(wire.ResponseTo(request, wire.OK))
			}
			c.expectError(io.EOF)
			checkEqual(t, "wait, with a second to linger", time.Since(begin), want+time.Second)
		}
	})
}

func TestClientCannotNegotiateUnlimitedFrameSize(t *testing.T) {
	withFakeServer(t, stream.Config{FrameBytesMax: stream.Off}, func(f *fakeServer) {
		for _, tune := range []uint32{0, math.MaxUint32} {
			c := f.dialWithoutLogin()
			c.call(wire.OK, plainLogin("guest", "guest"))
			c.expect(&wire.Tune{HeartbeatSeconds: 60})
			c.send(&wire.Tune{FrameBytesMax: tune})
			c.call(wire.OK, &wire.Open{VHost: "/"})
			c.call(wire.OK, &wire.DeclarePublisher{Stream: "s"})
			c.publish(1, strings.Repeat("x", 2<<20))
			must(c.conn.Write(binary.BigEndian.AppendUint32(nil, 17<<20))) // above max_message_size
			checkEqual(t, "code", receive[*wire.Close](c).Code, wire.FrameTooLarge)
		}
	})
}

func TestUnreadResponsesBlockReader(t *testing.T) {
	withFakeServer(t, stream.Config{}, func(f *fakeServer) {
		c, frame := f.connect(), publishFrame(1, make([]string, 10_000)...) // each entry gets an error of 10 bytes
		c.conn.SetWriteDeadline(time.Now().Add(waitTimeout))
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
		publishFrame(1, "a", "b"), subscribeFromFirst(1), &wire.Create{Stream: "s"}, &wire.Metadata{Streams: []string{"s"}}, plainLogin("guest", "guest"),
		&wire.StoreOffset{}, &wire.DeletePublisher{}, &wire.Deliver{}, &wire.Response{To: wire.KeyConsumerUpdate}, &wire.Close{},
	} {
		f.Add(wire.Append(nil, cmd))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		withFakeServer(t, stream.Config{}, func(f *fakeServer) {
			c := f.connectPublisher()
			go io.Copy(io.Discard, c.conn)
			c.conn.Write(input)
		})
	})
}
