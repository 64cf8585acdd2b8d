package v10

import (
	"bytes"
	"context"
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"warren/amqp/v10/v10test"
	"warren/amqp/v10/wire"
	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/internal/simtime"
	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/amqp10/codec"
)

// consumerFixture is a session of a broker that has the queue q. The tests with real nodes are in package node.
type consumerFixture struct {
	*v10test.Session
	*frontendtest.Broker
	t     *testing.T
	admin frontend.BrokerSession

	losesGrants, revoked atomic.Bool
	inTransit            chan func() // see distantSink
}

// faultySession applies the faults of its fixture.
type faultySession struct {
	frontend.BrokerSession
	fixture *consumerFixture
}

func (f *consumerFixture) Open(ctx context.Context, u mq.User, vhost string, forceClose func(*mq.Error)) (frontend.BrokerSession, error) {
	s, err := f.Broker.Open(ctx, u, vhost, forceClose)
	return faultySession{s, f}, err
}

func (s faultySession) Grant(id mq.ConsumerID, g mq.Grant) {
	if !s.fixture.losesGrants.Swap(false) {
		s.BrokerSession.Grant(id, g)
	}
}

func (s faultySession) CheckConsumer(mq.ConsumerID) error {
	if s.fixture.revoked.Load() {
		return mq.Errorf(mq.AccessRefused, "access to queue 'q' refused")
	}
	return nil
}

func runWithConsumer(t *testing.T, window uint32, test func(*testing.T, *consumerFixture)) {
	runWithLimits(t, frontend.Config{}, window, test)
}

func runWithLimits(t *testing.T, limits frontend.Config, window uint32, test func(*testing.T, *consumerFixture)) {
	simtime.Test(t, func(t *testing.T) { test(t, newConsumerFixture(t, limits, window)) })
}

func newConsumerFixture(t *testing.T, limits frontend.Config, window uint32) *consumerFixture {
	f := &consumerFixture{Broker: frontendtest.New(), t: t}
	f.admin, _ = f.Broker.Open(t.Context(), mq.User{}, "/", nil)
	if _, err := f.admin.Change(t.Context(), mq.QueueDeclare{Name: "q"}); err != nil {
		t.Fatal(err)
	}
	nc := frontendtest.Pipe(t, f, limits, New(func() Config { return Config{} }))
	f.Session = v10test.Connect(t, nc, v10test.Login{}).Begin(t, 0, window)
	return f
}

// enqueue publishes an encoded message to a queue.
func (f *consumerFixture) enqueue(queue string, encoded []byte) {
	f.t.Helper()
	var m amqp10.Message
	err := m.Parse(encoded)
	if err == nil {
		_, err = f.admin.Publish(f.t.Context(), &mq.Publish{Content: m.ContentIn(nil, "", queue)})
	}
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *consumerFixture) expectMessage(suffix []byte) {
	f.t.Helper()
	if _, message := f.Receive(); !bytes.HasSuffix(message, suffix) {
		f.t.Fatalf("got %.100q, want it to end with %.100q", message, suffix)
	}
}

func (f *consumerFixture) openWindow() {
	f.Window = math.MaxInt32
	f.Flow(wire.Flow{})
}

func TestDeliveryWithoutCreditGoesBackUnsent(t *testing.T) {
	runWithConsumer(t, math.MaxInt32, func(t *testing.T, f *consumerFixture) {
		h := f.AttachReceiver("/queues/q")
		f.Grant(h, 1)
		synctest.Wait()
		f.losesGrants.Store(true) // as if the delivery crossed the lower grant
		f.Grant(h, 0)
		synctest.Wait()
		f.enqueue("q", v10test.Data([]byte("m")))
		synctest.Wait()
		if got := f.Settled(); !slices.Equal(got, []mq.Verdict{mq.Unsent}) || f.Ready("q") != 1 || f.Undrained() != 0 {
			t.Fatalf("verdicts %v, %d ready, %d without link credit", got, f.Ready("q"), f.Undrained())
		}
		f.Grant(h, 1)
		f.expectMessage(v10test.Data([]byte("m")))
	})
}

func TestFooterFollowsABodyOfSeveralFrames(t *testing.T) {
	const footerSection = 0x78
	runWithConsumer(t, 1, func(t *testing.T, f *consumerFixture) {
		footer, start := codec.Begin(codec.AppendDescriptor(v10test.Data(make([]byte, 300<<10)), footerSection), codec.Map)
		message := codec.Finish(codec.AppendString(codec.AppendSymbol(footer, "x-signature"), "s"), start, 2)
		f.enqueue("q", message)
		f.Grant(f.AttachReceiver("/queues/q"), 1)
		synctest.Wait()
		f.openWindow()
		f.expectMessage(message)
	})
}

func TestNoFlowCountsASkippedDelivery(t *testing.T) {
	runWithConsumer(t, 0, func(t *testing.T, f *consumerFixture) {
		f.enqueue("q", v10test.Data([]byte("too large")))
		source := &wire.Source{Terminus: wire.Terminus{Address: "/queues/q", HasAddress: true}}
		attach := &wire.Attach{Name: "small", Role: wire.Receiver, Source: source, MaxMessageSize: 1}
		f.Attach(attach)
		f.Flow(wire.Flow{Handle: wire.Some(attach.Handle), DeliveryCount: wire.Some(0), LinkCredit: wire.Some(2), Drain: true})
		synctest.Wait()
		f.openWindow()
		for {
			switch frame := f.Next().Body.(type) {
			case *wire.Flow:
				if frame.Handle.Set {
					t.Fatalf("got the delivery count %d without a transfer", frame.DeliveryCount.Value)
				}
			case *wire.Detach:
				return
			}
		}
	})
}

func TestDeliveryRevokedBehindTheWindowIsReleased(t *testing.T) {
	runWithConsumer(t, 0, func(t *testing.T, f *consumerFixture) {
		f.enqueue("q", v10test.Data([]byte("m")))
		f.Grant(f.AttachReceiver("/queues/q"), 1)
		synctest.Wait()
		f.Revoke("q")
		f.openWindow()
		f.Receive()
		if d := v10test.Expect[*wire.Disposition](f.Session); d.State.Kind != wire.Released {
			t.Fatalf("got %+v", d)
		}
		f.Settle(0, wire.State{Kind: wire.Accepted})
		synctest.Wait()
		if got := f.Settled(); len(got) != 0 {
			t.Errorf("the late outcome reached the broker as %v", got)
		}
	})
}

func TestRenewalWithoutReadPermissionDetachesTheConsumer(t *testing.T) {
	runWithConsumer(t, math.MaxInt32, func(t *testing.T, f *consumerFixture) {
		m := f.AttachManagement()
		f.enqueue("q", v10test.Data([]byte("m")))
		f.Grant(f.AttachReceiver("/queues/q"), 5)
		f.Receive()
		f.revoked.Store(true)
		m.Call("PUT", "/auth/tokens", []byte("guest"), "204")
		if e := v10test.Expect[*wire.Detach](f.Session).Error; e == nil || e.Condition != wire.UnauthorizedAccess || f.Ready("q") != 1 {
			t.Fatalf("detached with %v, and %d messages are ready", e, f.Ready("q"))
		}
	})
}

func TestRepliesBehindAClosedWindowAreBounded(t *testing.T) {
	runWithConsumer(t, 0, func(t *testing.T, f *consumerFixture) {
		a := &wire.Attach{Role: wire.Receiver, SenderSettleMode: wire.SenderSettled, Source: &wire.Source{Terminus: wire.Terminus{
			Dynamic: true, ExpiryPolicy: "link-detach", Capabilities: codec.ValueOf(codec.AppendSymbol(nil, volatileQueueCapability)),
		}}}
		queue := f.Attach(a).Source.Address[len("/queues/"):]
		f.Grant(a.Handle, 1000)
		synctest.Wait()
		const replyBytes = 1 << 20
		for range 2 * waitingRepliesBytesMax / replyBytes {
			f.enqueue(queue, v10test.Data(make([]byte, replyBytes)))
		}
		synctest.Wait()
		if got := f.Undrained(); got != waitingRepliesBytesMax/replyBytes {
			t.Errorf("%d replies wait", got)
		}
	})
}

func TestBackwardRangeSettlesNothing(t *testing.T) {
	runWithConsumer(t, math.MaxInt32, func(t *testing.T, f *consumerFixture) {
		f.enqueue("q", v10test.Data([]byte("a")))
		f.enqueue("q", v10test.Data([]byte("b")))
		f.Grant(f.AttachReceiver("/queues/q"), 2)
		f.Receive()
		f.Receive()
		f.Send(&wire.Disposition{Role: wire.Receiver, First: 1, Last: 0, Settled: true, State: wire.State{Kind: wire.Accepted}}, nil)
		if synctest.Wait(); slices.Contains(f.Settled(), mq.Ack) {
			t.Fatal("a message was acknowledged")
		}
		wantCondition(t, v10test.Expect[*wire.End](f.Session).Error, wire.InvalidField)
	})
}

func TestFiltersOfAConnectionAreBounded(t *testing.T) {
	runWithConsumer(t, 0, func(t *testing.T, f *consumerFixture) {
		const valueBytes = 100_000
		set, start := codec.Begin(nil, codec.Map)
		set = codec.Finish(codec.AppendString(codec.AppendSymbol(set, "rabbitmq:stream-filter"), string(make([]byte, valueBytes))), start, 2)
		attach := func() bool {
			return f.Attach(&wire.Attach{Role: wire.Receiver, Source: &wire.Source{Terminus: wire.Terminus{Address: "q"}, Filter: codec.ValueOf(set)}}).Source != nil
		}
		for links := 1; attach(); links++ {
			if links*valueBytes > 4<<20 {
				t.Fatalf("%d links are attached", links)
			}
		}
		wantCondition(t, v10test.Expect[*wire.Detach](f.Session).Error, wire.ResourceLimitExceeded)
		f.Send(&wire.Detach{Handle: 0, Closed: true}, nil)
		if v10test.Expect[*wire.Detach](f.Session); !attach() {
			t.Error("a detached link's filter still counts")
		}
	})
}
