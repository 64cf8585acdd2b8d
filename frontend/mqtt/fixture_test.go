package mqtt

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/frontend/mqtt/mqtttest"
	"warren/frontend/mqtt/wire"
	"warren/internal/simtime"
	"warren/mq"
	core "warren/mq/mqtt"
)

// fakeBroker records the requests of connections. The topic of a message selects its fate: "denied" is not
// authorized, "unroutable" reaches no queue, and "held" waits for fakeBroker.decide.
type fakeBroker struct {
	*frontendtest.Broker
	present  bool // of each session
	hasQueue bool // each session has a queue, whose consumer is sink

	slowConnects chan struct{} // the client "slow" waits for it, and is then refused

	mu          sync.Mutex
	logins      []mq.Credentials
	connects    []core.Connect
	disconnects []core.Disconnect
	events      []string // such as "publish TOPIC"
	messages    []core.Message
	held        []func(mq.Outcome)
	retaining   []func(error)
	feed        []core.Delivery // see fakeSubscriber
	feedReady   func()
	sink        mq.Sink
	alarm       chan struct{} // if not nil, publishes wait until it is closed
}

func (b *fakeBroker) locked(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

func (b *fakeBroker) Login(ctx context.Context, c mq.Credentials) (mq.User, error) {
	b.locked(func() { b.logins = append(b.logins, c) })
	switch {
	case c.Mechanism == frontend.External:
		c.Password = c.User
	case c.User == "":
		c.User = c.Password // a token
	}
	return b.Broker.Login(ctx, c)
}

func (b *fakeBroker) Open(ctx context.Context, user mq.User, vhost string, forceClose func(*mq.Error)) (frontend.BrokerSession, error) {
	if vhost != "missing" {
		vhost = "/"
	}
	s, err := b.Broker.Open(ctx, user, vhost, forceClose)
	return fakeConnection{s, b}, err
}

func (b *fakeBroker) Connect(_ context.Context, _ frontend.Session, c core.Connect) (Session, error) {
	if c.ClientID == "slow" {
		<-b.slowConnects
	}
	if c.ClientID == "unavailable" || c.ClientID == "slow" {
		return nil, mq.Errorf(mq.InternalError, "no majority")
	}
	b.locked(func() { b.connects = append(b.connects, c) })
	return fakeSession{b: b, persistent: c.Expiry > 0}, nil
}

// decide gives the outcome to the held request with an index.
func (b *fakeBroker) decide(i int, o mq.Outcome) {
	synctest.Wait()
	var confirm func(mq.Outcome)
	b.locked(func() { confirm = b.held[i] })
	confirm(o)
}

func (b *fakeBroker) accept(event string, c mq.Confirmer, tag uint64) {
	confirm := func(o mq.Outcome) { c.Confirm(tag, o) }
	b.locked(func() {
		if b.events = append(b.events, event); strings.HasSuffix(event, "held") {
			b.held, confirm = append(b.held, confirm), nil
		}
	})
	if confirm != nil {
		confirm(mq.Confirmed)
	}
}

type fakeConnection struct {
	frontend.BrokerSession
	b *fakeBroker
}

func (fakeConnection) Check(_ context.Context, p *mq.Publish) error {
	if string(p.Content.RoutingKey()) == "denied" {
		return mq.Errorf(mq.AccessRefused, "write access refused")
	}
	return nil
}

func (s fakeConnection) TryPublish(ctx context.Context, p *mq.Publish) (mq.Outcome, error) {
	var alarm chan struct{}
	s.b.locked(func() { alarm = s.b.alarm })
	if alarm != nil {
		return mq.Throttled, nil
	}
	return s.Publish(ctx, p)
}

func (s fakeConnection) Publish(ctx context.Context, p *mq.Publish) (mq.Outcome, error) {
	var alarm chan struct{}
	if s.b.locked(func() { alarm = s.b.alarm }); alarm != nil {
		select {
		case <-alarm:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
	m := core.Decode(slices.Clone(p.Content))
	if err := s.Check(ctx, p); err != nil || m.Topic == "unroutable" {
		return mq.Unroutable, err
	}
	s.b.locked(func() { s.b.messages = append(s.b.messages, m) })
	s.b.accept("publish "+m.Topic, p.Confirm, p.Tag)
	p.Copied = true
	return mq.Pending, nil
}

type fakeSession struct {
	Session
	b          *fakeBroker
	persistent bool
}

func (s fakeSession) Present() bool    { return s.b.present }
func (s fakeSession) Persistent() bool { return s.persistent }
func (fakeSession) Epoch() uint64      { return 1 }

func (b *fakeBroker) OpenQueues(frontend.Session, string, string, core.KeyFormat) Queues {
	return fakeQueues{hasQueue: b.hasQueue}
}

func (s fakeSession) Store(_ context.Context, _ uint16, p *mq.Publish) error {
	s.b.accept("store "+core.Topic(p.Content), p.Confirm, p.Tag)
	return nil
}

func (s fakeSession) Release(_ context.Context, _ uint16, c mq.Confirmer, tag uint64) error {
	s.b.accept("release held", c, tag)
	return nil
}

func (s fakeSession) Retain(_ context.Context, r core.Retained) error {
	s.b.locked(func() {
		s.b.events, s.b.retaining = append(s.b.events, "retain "+r.Topic), append(s.b.retaining, r.Done)
	})
	return nil
}

func (fakeSession) AnnounceClose(core.Disconnect) {}

func (s fakeSession) Close(d core.Disconnect) {
	s.b.locked(func() { s.b.events, s.b.disconnects = append(s.b.events, "close"), append(s.b.disconnects, d) })
}

type fakeQueues struct {
	Queues
	hasQueue bool
}

func (fakeQueues) CheckSubscribe(context.Context, string) error {
	return mq.Errorf(mq.NotImplemented, "no queues")
}

func (q fakeQueues) Load(context.Context) (core.Stored, error) {
	return core.Stored{HasQueue: q.hasQueue}, nil
}

// fixture serves connections over pipes in simulated time.
type fixture struct {
	*testing.T
	broker   *fakeBroker
	protocol *Protocol
	server   *frontend.Server
	ctx      context.Context
	shutdown context.CancelFunc
}

// withFixture runs a test against a server that admits anonymous loopback clients, unless config has its own login.
func withFixture(t *testing.T, config Config, test func(*fixture)) {
	t.Helper()
	simtime.Test(t, func(t *testing.T) {
		if config.Anonymous == nil {
			config.Anonymous = &frontend.AnonymousLogin{User: "guest", Password: "guest"}
		}
		f := &fixture{T: t, broker: &fakeBroker{Broker: frontendtest.New()}}
		f.protocol, f.server = New(config, f.broker), frontend.New(f.broker, frontend.Config{}, slog.New(slog.DiscardHandler))
		f.ctx, f.shutdown = context.WithCancel(context.Background())
		defer func() {
			f.shutdown()
			time.Sleep(time.Minute)
			if stats := f.server.Stats(); stats.Connections > 0 || stats.Crashes > 0 || f.protocol.connections.Load() != 0 {
				t.Errorf("after the shutdown: %d connections, %d crashes, %d counted", stats.Connections, stats.Crashes, f.protocol.connections.Load())
			}
		}()
		test(f)
	})
}

// serve returns the client's end of a new connection. wrap adds layers to the server's end.
func (f *fixture) serve(wrap ...func(net.Conn) net.Conn) net.Conn {
	server, client := net.Pipe()
	for _, w := range wrap {
		server = w(server)
	}
	go f.server.ServeConn(f.ctx, server, f.protocol)
	return client
}

func (f *fixture) dial(v wire.Version, wrap ...func(net.Conn) net.Conn) testClient {
	return testClient{mqtttest.New(f.serve(wrap...), v), f.T}
}

// connect returns an accepted client.
func (f *fixture) connect(v wire.Version, p wire.Connect) testClient {
	f.Helper()
	c := f.dial(v)
	if p.ClientID == "" {
		p.ClientID, p.CleanStart = "c", true
	}
	c.expectConnack(p, wire.Success)
	return c
}

// expectEvents waits until all goroutines are idle, and compares the broker's events.
func (f *fixture) expectEvents(want ...string) {
	f.Helper()
	synctest.Wait()
	f.broker.locked(func() {
		f.Helper()
		if !slices.Equal(f.broker.events, want) {
			f.Fatalf("the broker got %q, want %q", f.broker.events, want)
		}
	})
}

// testClient fails the test on any unexpected event.
type testClient struct {
	*mqtttest.Client
	t *testing.T
}

func (c testClient) send(packets ...wire.Packet) {
	c.t.Helper()
	if err := c.Send(packets...); err != nil {
		c.t.Fatal(err)
	}
}

func expectPacket[P wire.Packet](c testClient) P {
	c.t.Helper()
	c.Conn.SetReadDeadline(time.Now().Add(time.Hour))
	p, err := mqtttest.Expect[P](c.Client)
	if err != nil {
		c.t.Fatal(err)
	}
	return p
}

func (c testClient) expectConnack(p wire.Connect, want wire.Reason) *wire.Connack {
	c.t.Helper()
	c.send(&p)
	connack := expectPacket[*wire.Connack](c)
	if connack.Reason != want {
		c.t.Fatalf("CONNACK has %v and %q, want %v", connack.Reason, connack.Properties, want)
	}
	if want.Failed() {
		c.expectEOF()
	}
	return connack
}

func (c testClient) expectAck(kind wire.Type, id uint16, r wire.Reason) *wire.Ack {
	c.t.Helper()
	p := expectPacket[*wire.Ack](c)
	if p.Kind != kind || p.ID != id || p.Reason != r {
		c.t.Fatalf("got %v %d with %v, want %v %d with %v", p.Kind, p.ID, p.Reason, kind, id, r)
	}
	return p
}

// expectClose expects the end of the connection, after a DISCONNECT if the version has one.
func (c testClient) expectClose(want wire.Reason) {
	c.t.Helper()
	if c.Version == wire.V5 {
		if p := expectPacket[*wire.Disconnect](c); p.Reason != want {
			c.t.Fatalf("DISCONNECT has %v and %q, want %v", p.Reason, p.Properties, want)
		}
	}
	c.expectEOF()
}

func (c testClient) expectEOF() {
	c.t.Helper()
	c.Conn.SetReadDeadline(time.Now().Add(time.Hour))
	if p, err := c.Next(); err != io.EOF {
		c.t.Fatalf("got %+v, %v; want the end of the connection", p, err)
	}
}

func (c testClient) expectSilence() {
	c.t.Helper()
	c.Conn.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
	if p, err := c.Next(); !errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Fatalf("got %+v, %v; want nothing", p, err)
	}
}

func (c testClient) ping() {
	c.t.Helper()
	c.send(&wire.Pingreq{})
	expectPacket[*wire.Pingresp](c)
}

func publishTo(topic string, qos uint8, id uint16) *wire.Publish {
	return &wire.Publish{Topic: []byte(topic), Payload: []byte("body"), QoS: qos, ID: id}
}
