package protocols

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/amqp/v10/v10test"
	"warren/amqp/v10/wire"
	"warren/broker/dispatch"
	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/amqp10/codec"
	"warren/node/nodetest"
)

// receiverFixture is an AMQP 1.0 session and an AMQP 0-9-1 channel on a node with the quorum queue "q".
type receiverFixture struct {
	*v10test.Session
	t    *testing.T
	node *nodetest.Node
	ch   *amqp091.Channel
}

func withReceiver(t *testing.T, args amqp091.Table, messages int, test func(*testing.T, *receiverFixture)) {
	t.Helper()
	nodetest.RunSimulated(t, func(t *testing.T) {
		test(t, newReceiverFixture(t, nodetest.Start(t, nodetest.SingleNodeConfig(t, "a")).AwaitReady(), args, messages))
	})
}

func newReceiverFixture(t *testing.T, n *nodetest.Node, args amqp091.Table, messages int) *receiverFixture {
	t.Helper()
	f := &receiverFixture{t: t, node: n, ch: n.Channel()}
	all := amqp091.Table{"x-queue-type": "quorum"}
	for key, value := range args {
		all[key] = value
	}
	_, err := f.ch.QueueDeclare("q", true, false, false, false, all)
	nodetest.MustSucceed(t, err)
	for i := range messages {
		nodetest.Publish(t, f.ch, "q", fmt.Sprint("m", i))
	}
	f.connect(math.MaxInt32)
	return f
}

func (f *receiverFixture) connect(window uint32) {
	nc, err := f.node.DialTCP("tcp", f.node.AMQP)
	nodetest.MustSucceed(f.t, err)
	f.Session = v10test.Connect(f.t, nc, v10test.Login{}).Begin(f.t, 0, window)
}

// attach attaches a receiver to "q", after edit has changed the frame.
func (f *receiverFixture) attach(edit func(*wire.Attach)) (handle uint32, answer *wire.Attach) {
	f.t.Helper()
	a := &wire.Attach{Role: wire.Receiver, Source: &wire.Source{Terminus: wire.Terminus{Address: "/queues/q"}}, Target: &wire.Target{}}
	edit(a)
	answer = f.Attach(a)
	return a.Handle, answer
}

// receive expects deliveries with these bodies, and returns their IDs.
func (f *receiverFixture) receive(bodies ...string) (ids []uint32) {
	f.t.Helper()
	for _, body := range bodies {
		transfer, message := f.Receive()
		if !bytes.HasSuffix(message, v10test.Data([]byte(body))) {
			f.t.Fatalf("got %.200q, want the body %.20q", message, body)
		}
		ids = append(ids, transfer.DeliveryID.Value)
	}
	return ids
}

// expectAttempt expects a delivery with the given header fields.
func (f *receiverFixture) expectAttempt(firstAcquirer bool, deliveryCount uint64) (id uint32, message []byte) {
	f.t.Helper()
	transfer, message := f.Receive()
	var header [5]codec.Value
	codec.ValueOf(message).ReadFields(header[:])
	if header[3].IsTrue() != firstAcquirer || header[4].Uint64() != deliveryCount {
		f.t.Fatalf("got %q, want first-acquirer %v and delivery-count %d", message, firstAcquirer, deliveryCount)
	}
	return transfer.DeliveryID.Value, message
}

func (f *receiverFixture) expectDetach(condition string) {
	f.t.Helper()
	if e := v10test.Expect[*wire.Detach](f.Session).Error; e == nil || e.Condition != condition {
		f.t.Fatalf("detached with %v, want %s", e, condition)
	}
}

func (f *receiverFixture) detach(handle uint32) {
	f.t.Helper()
	f.Send(&wire.Detach{Handle: handle, Closed: true}, nil)
	v10test.Expect[*wire.Detach](f.Session)
}

func (f *receiverFixture) expectCounts(ready, unacked uint64) {
	f.t.Helper()
	<-time.After(time.Second)
	got, err := f.node.Broker.Queues.Stat(f.t.Context(), f.node.Broker.View().Queue("/", "q"))
	if err != nil || got.Ready != ready || got.Unacked != unacked {
		f.t.Fatalf("got %+v (%v), want %d ready and %d unsettled", got, err, ready, unacked)
	}
}

func (f *receiverFixture) expectFlow(deliveryCount, credit, available uint32, drain bool) {
	f.t.Helper()
	got := v10test.Expect[*wire.Flow](f.Session)
	if got.DeliveryCount.Value != deliveryCount || got.LinkCredit.Value != credit || got.Available.Value != available || got.Drain != drain {
		f.t.Fatalf("got %+v, want delivery-count %d, link-credit %d, available %d, drain %v", got, deliveryCount, credit, available, drain)
	}
}

func intMap(key string, n int32) codec.Value {
	b, start := codec.Begin(nil, codec.Map)
	return codec.ValueOf(codec.Finish(codec.AppendInt(codec.AppendSymbol(b, key), n), start, 2))
}

func TestAMQP10CreditEchoAndDrain(t *testing.T) {
	withReceiver(t, nil, 4, func(t *testing.T, f *receiverFixture) {
		h := f.AttachReceiver("/queues/q")
		f.Grant(h, 2)
		f.Settle(f.receive("m0", "m1")[0], wire.State{Kind: wire.Accepted})
		f.expectCounts(2, 1)
		f.Flow(wire.Flow{Handle: wire.Some(h), DeliveryCount: wire.Some(0), LinkCredit: wire.Some(2), Echo: true}) // crosses the transfers
		f.expectFlow(2, 0, 2, false)
		f.Flow(wire.Flow{Handle: wire.Some(h), LinkCredit: wire.Some(10), Drain: true})
		f.receive("m2", "m3")
		f.expectFlow(12, 0, 0, true)
		nodetest.Publish(t, f.ch, "q", "m4")
		f.Flow(wire.Flow{Handle: wire.Some(h), DeliveryCount: wire.Some(12), LinkCredit: wire.Some(math.MaxUint32), Drain: true})
		f.receive("m4")
		f.expectFlow(11, 0, 0, true)
	})
}

func TestAMQP10Outcomes(t *testing.T) {
	withReceiver(t, amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}, 2, func(t *testing.T, f *receiverFixture) {
		nodetest.Declare(t, f.ch, "dead")
		h := f.AttachReceiver("/queues/q")
		f.Grant(h, 1)
		id, message := f.expectAttempt(true, 0)
		for _, step := range []struct {
			outcome wire.State
			count   uint64
		}{
			{wire.State{Kind: wire.Released}, 0},
			{wire.State{}, 0},
			{wire.State{Kind: wire.Modified}, 0},
			{wire.State{Kind: wire.Modified, DeliveryFailed: true, Annotations: intMap("x-opt-reason", 7)}, 1},
		} {
			f.Settle(id, step.outcome)
			f.Grant(h, 1)
			id, message = f.expectAttempt(false, step.count)
		}
		if !bytes.Contains(message, []byte("x-opt-reason")) {
			t.Errorf("the annotation is missing in %q", message)
		}
		f.Settle(id, wire.State{Kind: wire.Rejected})
		f.Grant(h, 1)
		f.Settle(f.receive("m1")[0], wire.State{Kind: wire.Modified, UndeliverableHere: true})
		f.Grant(f.AttachReceiver("/queues/dead"), 2)
		f.receive("m0", "m1")
		f.expectCounts(0, 0)
	})
}

func TestAMQP10DispositionRanges(t *testing.T) {
	withReceiver(t, nil, 6, func(t *testing.T, f *receiverFixture) {
		accept := func(first, last uint32) {
			f.Send(&wire.Disposition{Role: wire.Receiver, First: first, Last: last, Settled: true, State: wire.State{Kind: wire.Accepted}}, nil)
		}
		accept(0, math.MaxUint32)
		f.Grant(f.AttachReceiver("/queues/q"), 6)
		f.receive("m0", "m1", "m2", "m3", "m4", "m5")
		accept(6, 1000)
		accept(math.MaxUint32-5, 1)
		f.expectCounts(0, 4)
		accept(4, math.MaxUint32)
		f.expectCounts(0, 2)
	})
}

func TestAMQP10SettleModeSecondWaitsForCommit(t *testing.T) {
	withReceiver(t, nil, 2, func(t *testing.T, f *receiverFixture) {
		h, answer := f.attach(func(a *wire.Attach) { a.ReceiverSettleMode = wire.ReceiverSecond })
		f.Grant(h, 2)
		f.receive("m0", "m1")
		f.Send(&wire.Disposition{Role: wire.Receiver, First: 0, Last: 9, State: wire.State{Kind: wire.Accepted}}, nil)
		d := v10test.Expect[*wire.Disposition](f.Session)
		if answer.ReceiverSettleMode != wire.ReceiverSecond || d.Role != wire.Sender || d.First != 0 || d.Last != 1 || !d.Settled || d.State.Kind != wire.Accepted {
			t.Fatalf("got %+v and %+v", answer, d)
		}
		cfg := *f.node.Config
		f.node.Kill()
		f.node = nodetest.Start(t, cfg).AwaitReady()
		f.expectCounts(0, 0)
	})
}

func TestAMQP10EndOfLinkRequeues(t *testing.T) {
	withReceiver(t, nil, 1, func(t *testing.T, f *receiverFixture) {
		attachWith := func(defaultOutcome wire.State, firstAcquirer bool, count uint64) uint32 {
			t.Helper()
			h, _ := f.attach(func(a *wire.Attach) { a.Source.DefaultOutcome = defaultOutcome })
			f.Grant(h, 5)
			f.expectAttempt(firstAcquirer, count)
			return h
		}
		f.detach(attachWith(wire.State{Kind: wire.Accepted}, true, 0))
		f.detach(attachWith(wire.State{Kind: wire.Modified, DeliveryFailed: true}, false, 0))
		attachWith(wire.State{}, false, 1)
		f.Grant(f.AttachReceiver("/queues/q"), 5) // it must not get the message while the session ends
		f.Send(&wire.End{}, nil)
		v10test.Expect[*wire.End](f.Session)
		f.connect(100)
		attachWith(wire.State{}, false, 2)
		f.Client.Close()
		f.connect(100)
		attachWith(wire.State{Kind: wire.Accepted}, false, 3)
		f.Settle(0, wire.State{})
		f.expectCounts(0, 0)
	})
}

func TestAMQP10SettledLink(t *testing.T) {
	withReceiver(t, nil, 3, func(t *testing.T, f *receiverFixture) {
		f.connect(2)
		h, answer := f.attach(func(a *wire.Attach) { a.SenderSettleMode = wire.SenderSettled })
		f.Grant(h, 3)
		if transfer, _ := f.Receive(); !transfer.Settled || answer.SenderSettleMode != wire.SenderSettled {
			t.Fatalf("got %+v and %+v", answer, transfer)
		}
		f.receive("m1")
		f.expectCounts(0, 1)
		f.detach(h)
		f.Grant(f.AttachReceiver("/queues/q"), 3)
		f.expectAttempt(true, 0) // it waited for the window
	})
}

func TestAMQP10ClosedWindowBoundsDeliveries(t *testing.T) {
	const total = dispatch.LinkMessages + 500
	withReceiver(t, nil, 0, func(t *testing.T, f *receiverFixture) {
		var bodies []string
		for i := range total {
			bodies = append(bodies, fmt.Sprint("m", i))
			nodetest.MustSucceed(t, f.ch.Publish("", "q", false, false, amqp091.Publishing{Body: []byte(bodies[i])}))
		}
		f.connect(0)
		h := f.AttachReceiver("/queues/q")
		f.Grant(h, math.MaxUint32)
		f.expectCounts(500, dispatch.LinkMessages)
		f.Window = math.MaxInt32
		f.Flow(wire.Flow{})
		f.receive(bodies...)
	})
}

func TestAMQP10CreditTakenBackLosesNothing(t *testing.T) {
	const total = 200
	withReceiver(t, nil, total, func(t *testing.T, f *receiverFixture) {
		h, seen := f.AttachReceiver("/queues/q"), map[string]bool{}
		for len(seen) < total {
			f.Grant(h, 7)
			for range len(seen) % 5 {
				f.Flow(wire.Flow{})
			}
			f.Flow(wire.Flow{Handle: wire.Some(h), LinkCredit: wire.Some(1), Drain: true})
			for {
				frame := f.Next()
				transfer, ok := frame.Body.(*wire.Transfer)
				if !ok {
					if skipped := frame.Body.(*wire.Flow).DeliveryCount.Value - uint32(len(seen)); skipped != 0 {
						t.Fatalf("the drain skipped %d after %d deliveries", skipped, len(seen))
					}
					break
				}
				body := string(frame.Payload[bytes.LastIndexByte(frame.Payload, 'm'):])
				if seen[body] {
					t.Fatalf("got %s twice", body)
				}
				seen[body] = true
				f.Settle(transfer.DeliveryID.Value, wire.State{Kind: wire.Accepted})
			}
		}
		f.expectCounts(0, 0)
	})
}

func TestAMQP10MaxMessageSizeKeepsTheMessage(t *testing.T) {
	withReceiver(t, nil, 1, func(t *testing.T, f *receiverFixture) {
		large := strings.Repeat("x", 300<<10)
		nodetest.Publish(t, f.ch, "q", large)
		nodetest.Publish(t, f.ch, "q", "m2")
		h, _ := f.attach(func(a *wire.Attach) { a.MaxMessageSize = 1000 })
		f.Grant(h, 3)
		f.receive("m0")
		f.expectDetach(wire.MessageSizeExceeded)
		f.Grant(f.AttachReceiver("/queues/q"), 3)
		f.receive("m0", large, "m2")
	})
}

func TestAMQP10ConsumerTimeoutKeepsTheLink(t *testing.T) {
	withReceiver(t, nil, 1, func(t *testing.T, f *receiverFixture) {
		h, _ := f.attach(func(a *wire.Attach) { a.Properties = intMap("rabbitmq:consumer-timeout", 1000) })
		f.Grant(h, 1)
		f.receive("m0")
		for range 2 { // the second time, the late outcome is answered
			if d := v10test.Expect[*wire.Disposition](f.Session); d.First != 0 || d.State.Kind != wire.Released {
				t.Fatalf("got %+v", d)
			}
			f.Send(&wire.Disposition{Role: wire.Receiver, State: wire.State{Kind: wire.Accepted}}, nil)
		}
		v10test.Expect[*wire.Disposition](f.Session)
		f.Grant(h, 1)
		f.expectAttempt(false, 1)
	})
}

func TestAMQP10ActiveConsumerIsAnnounced(t *testing.T) {
	withReceiver(t, amqp091.Table{"x-single-active-consumer": true}, 0, func(t *testing.T, f *receiverFixture) {
		expectActive := func(s *v10test.Session, want bool) {
			t.Helper()
			if got := v10test.Expect[*wire.Flow](s).Properties.Lookup("rabbitmq:active"); got.IsNull() || got.IsTrue() != want {
				t.Fatalf("rabbitmq:active is %v, want %v", got, want)
			}
		}
		first := f.Session
		f.AttachReceiver("/queues/q")
		expectActive(first, true)
		f.connect(100)
		h, _ := f.attach(func(a *wire.Attach) { a.Properties = intMap("rabbitmq:priority", 5) })
		expectActive(f.Session, true)
		expectActive(first, false)
		f.detach(h)
		expectActive(first, true)
	})
}

func TestAMQP10ConsumerLearnsOfAChangedSingleActiveConsumer(t *testing.T) {
	withReceiver(t, nil, 0, func(t *testing.T, f *receiverFixture) {
		const argument = "x-single-active-consumer"
		isActiveAfter := func(change mq.QueueChange) bool {
			_, err := f.node.Broker.Operator().ChangeQueue(t.Context(), "/", change)
			nodetest.MustSucceed(t, err)
			return v10test.Expect[*wire.Flow](f.Session).Properties.Lookup("rabbitmq:active").IsTrue()
		}

		f.AttachReceiver("/queues/q")
		f.connect(100)
		f.AttachReceiver("/queues/q")

		if isActiveAfter(mq.QueueChange{Name: "q", Set: mq.Table{{Key: argument, Value: true}}}) {
			t.Error("the second consumer is active")
		}
		if !isActiveAfter(mq.QueueChange{Name: "q", Unset: []string{argument}}) {
			t.Error("the second consumer still waits")
		}
	})
}

func TestAMQP10ReadsAStream(t *testing.T) {
	withReceiver(t, amqp091.Table{"x-queue-type": "stream"}, 1, func(t *testing.T, f *receiverFixture) {
		h, _ := f.attach(func(a *wire.Attach) { a.Source.DistributionMode = "copy" })
		nodetest.Publish(t, f.ch, "q", "next")
		f.Flow(wire.Flow{Handle: wire.Some(h), LinkCredit: wire.Some(5), Drain: true})
		f.receive("next")
		f.expectFlow(5, 0, 0, true)
	})
}

func TestAMQP10RefusedReceivers(t *testing.T) {
	withReceiver(t, nil, 1, func(t *testing.T, f *receiverFixture) {
		_, err := f.ch.QueueDeclare("private", false, false, true, false, nil)
		nodetest.MustSucceed(t, err)
		selector, start := codec.Begin(nil, codec.Map)
		selector = codec.AppendString(codec.AppendDescriptor(codec.AppendSymbol(selector, "jms-selector"), 0x0000468C00000004), "color = 'red'")
		for _, c := range []struct {
			condition string
			edit      func(*wire.Attach)
		}{
			{wire.NotFound, func(a *wire.Attach) { a.Source.Address = "/queues/missing" }},
			{wire.ResourceLocked, func(a *wire.Attach) { a.Source.Address = "/queues/private" }},
			{wire.InvalidField, func(a *wire.Attach) { a.Source = nil }},
			{wire.InvalidField, func(a *wire.Attach) { a.Properties = intMap("rabbitmq:consumer-timeout", -1) }},
			{wire.InvalidField, func(a *wire.Attach) { askForReplies(a); a.SenderSettleMode = wire.SenderUnsettled }},
			{wire.NotImplemented, func(a *wire.Attach) { a.Source.DistributionMode = "copy" }},
			{wire.NotImplemented, func(a *wire.Attach) { a.Source.Filter = codec.ValueOf(codec.Finish(selector, start, 2)) }},
		} {
			if _, answer := f.attach(c.edit); answer.Source != nil {
				t.Fatalf("got %+v, want %s", answer, c.condition)
			}
			f.expectDetach(c.condition)
		}
		f.AttachReceiver("/queues/q")
		_, err = f.ch.QueueDelete("q", false, false, false)
		nodetest.MustSucceed(t, err)
		f.expectDetach(wire.ResourceDeleted)
	})
}

func askForReplies(a *wire.Attach) {
	a.SenderSettleMode = wire.SenderSettled
	a.Source.Terminus = wire.Terminus{Dynamic: true, ExpiryPolicy: "link-detach", Capabilities: codec.ValueOf(codec.AppendSymbol(nil, "rabbitmq:volatile-queue"))}
}

func TestAMQP10DirectReplies(t *testing.T) {
	withReceiver(t, nil, 0, func(t *testing.T, f *receiverFixture) {
		h, answer := f.attach(askForReplies)
		nodetest.Publish(t, f.ch, strings.TrimPrefix(answer.Source.Address, "/queues/"), "dropped")
		<-time.After(time.Second)
		f.Flow(wire.Flow{Handle: wire.Some(h), LinkCredit: wire.Some(3), Echo: true})
		f.expectFlow(0, 3, 0, false)
		nodetest.Publish(t, f.ch, strings.TrimPrefix(answer.Source.Address, "/queues/"), "from 0-9-1")
		f.receive("from 0-9-1")
		f.Transfer(wire.Transfer{Handle: f.AttachSender(answer.Source.Address), Settled: true}, v10test.Data([]byte("from 1.0")))
		f.receive("from 1.0")
		f.Flow(wire.Flow{Handle: wire.Some(h), LinkCredit: wire.Some(1), Drain: true})
		f.expectFlow(3, 0, 0, true)

		f.node.API("guest").Must(t, "PUT", "/api/permissions/%2F/guest", map[string]any{"configure": ".*", "write": ".*", "read": "^q$"})
		a := &wire.Attach{Name: "refused", Handle: 9, Role: wire.Receiver, Source: &wire.Source{}}
		askForReplies(a)
		f.Send(a, nil)
		if e := v10test.Expect[*wire.End](f.Session).Error; e == nil || e.Condition != wire.UnauthorizedAccess {
			t.Fatalf("the session ended with %v", e)
		}
	})
}

func TestAMQP10AnswersDirectReplyTo(t *testing.T) {
	withReceiver(t, nil, 0, func(t *testing.T, f *receiverFixture) {
		replies, err := f.ch.Consume("amq.rabbitmq.reply-to", "", true, false, false, false, nil)
		nodetest.MustSucceed(t, err)
		nodetest.MustSucceed(t, f.ch.Publish("", "q", false, false, amqp091.Publishing{ReplyTo: "amq.rabbitmq.reply-to"}))
		f.Grant(f.AttachReceiver("/queues/q"), 1)
		_, message := f.Receive()
		var request amqp10.Message
		nodetest.MustSucceed(t, request.Parse(message))
		f.Transfer(wire.Transfer{Handle: f.AttachSender(string(request.Property(amqp10.FieldReplyTo).Data))}, v10test.Data([]byte("reply")))
		if d := v10test.Expect[*wire.Disposition](f.Session); d.State.Kind != wire.Accepted {
			t.Fatalf("got %+v", d)
		}
		if got := <-replies; string(got.Body) != "reply" {
			t.Errorf("got %q", got.Body)
		}
	})
}

func TestAMQP10LinkOutlivesItsLeader(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		_, nodes := nodetest.StartOnOwnHosts(t, 3)
		newReceiverFixture(t, nodes[0], nil, 4)
		leader := nodes[0].Source.API.Queues.Leader(nodes[0].Broker.View().Queue("/", "q"))
		at := slices.IndexFunc(nodes, func(n *nodetest.Node) bool { return n.Cluster.ID() == string(leader) })
		f := newReceiverFixture(t, nodes[(at+1)%3], nil, 0)
		h := f.AttachReceiver("/queues/q")
		f.Grant(h, 2)
		f.receive("m0", "m1")
		nodes[at].Kill()
		f.Send(&wire.Disposition{Role: wire.Receiver, First: 0, Last: 1, State: wire.State{Kind: wire.Accepted}}, nil)
		if d := v10test.Expect[*wire.Disposition](f.Session); d.State.Kind != wire.Accepted {
			t.Fatalf("got %+v", d)
		}
		f.Flow(wire.Flow{Handle: wire.Some(h), LinkCredit: wire.Some(5), Drain: true})
		f.receive("m2", "m3")
		f.expectFlow(7, 0, 0, true)
	})
}

func TestAMQP10DeletionIsAnsweredBeforeItsDetach(t *testing.T) {
	withReceiver(t, nil, 0, func(_ *testing.T, f *receiverFixture) {
		m := f.AttachManagement()
		for range 20 {
			m.Call("PUT", "/queues/brief", nil, "201")
			f.AttachReceiver("/queues/brief")
			m.Call("DELETE", "/queues/brief", nil, "200")
			f.expectDetach(wire.ResourceDeleted)
		}
	})
}
