package v10

import (
	"context"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"warren/amqp/v10/v10test"
	"warren/amqp/v10/wire"
	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/internal/simtime"
	"warren/mq"
	"warren/mq/amqp10/codec"
)

// publishFixture is a session of a broker that has the queues q and other.
type publishFixture struct {
	*v10test.Session
	t      *testing.T
	broker *frontendtest.Broker
	admin  frontend.BrokerSession
}

const fixtureMessageBytesMax = 1 << 20

func runWithPublisher(t *testing.T, config Config, test func(t *testing.T, f *publishFixture)) {
	simtime.Test(t, func(t *testing.T) {
		f := &publishFixture{t: t, broker: frontendtest.New()}
		f.admin, _ = f.broker.Open(t.Context(), mq.User{}, "/", nil)
		f.change(mq.QueueDeclare{Name: "q"})
		f.change(mq.QueueDeclare{Name: "other"})
		limits := frontend.Config{MaxMessageBytes: fixtureMessageBytesMax, CloseTimeout: time.Second}
		f.Session = v10test.Begin(t, frontendtest.Pipe(t, f.broker, limits, New(func() Config { return config })))
		test(t, f)
	})
}

func (f *publishFixture) change(op mq.Op) {
	f.t.Helper()
	if _, err := f.admin.Change(f.t.Context(), op); err != nil {
		f.t.Fatal(err)
	}
}

func (f *publishFixture) send(handle uint32, a v10test.Addressing, body string) uint32 {
	return f.Transfer(wire.Transfer{Handle: handle}, append(a.Section(), v10test.Data([]byte(body))...))
}

func (f *publishFixture) wantOutcome(id uint32, kind wire.StateKind, condition string) {
	f.t.Helper()
	d := v10test.Expect[*wire.Disposition](f.Session)
	if d.First != id || d.Last != id || !d.Settled || d.State.Kind != kind || condition != "" && d.State.Error.Condition != condition {
		f.t.Fatalf("got %+v (%v), want outcome %#x %s for delivery %d", d, d.State.Error, kind, condition, id)
	}
}

func (f *publishFixture) wantDetach(condition string) {
	f.t.Helper()
	if e := v10test.Expect[*wire.Detach](f.Session).Error; e == nil || e.Condition != condition {
		f.t.Fatalf("the link is detached with %v, want %s", e, condition)
	}
}

// takeBodies removes the messages of a queue, and returns their bodies.
func (f *publishFixture) takeBodies(queue string) (all string) {
	for {
		d, ok, _ := f.admin.Get(f.t.Context(), queue, true)
		if !ok {
			return all
		}
		all += string(d.Content.Body())
	}
}

// stallFirstPublish makes every publish go through a backlog, and the first one wait until resume is called.
func (f *publishFixture) stallFirstPublish() (resume func()) {
	var stalled atomic.Bool
	resumed := make(chan struct{})
	f.broker.PostponePublishes = true
	f.broker.BeforeCall = func(ctx context.Context, call string) error {
		if call == "publish" && !stalled.Swap(true) {
			select {
			case <-resumed:
			case <-ctx.Done():
			}
		}
		return ctx.Err()
	}
	return func() { close(resumed) }
}

func TestPublisherGetsTheOutcomeOfEachUnsettledMessage(t *testing.T) {
	runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
		f.broker.HoldConfirms()
		link := f.AttachSender("/queues/q")
		for _, c := range []struct {
			outcome   mq.Outcome
			kind      wire.StateKind
			condition string
		}{
			{mq.Confirmed, wire.Accepted, ""},
			{mq.Refused, wire.Rejected, wire.ResourceLimitExceeded},
			{mq.Rejected, wire.Rejected, wire.PreconditionFailed},
			{mq.Gone, wire.Rejected, wire.PreconditionFailed},
		} {
			id := f.send(link, v10test.Addressing{}, "m")
			synctest.Wait()
			f.broker.Decide(uint64(id), c.outcome)
			f.wantOutcome(id, c.kind, c.condition)
		}
	})
}

func TestSettledMessageHasNoOutcome(t *testing.T) {
	runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
		link := f.AttachSender("/queues/q")
		f.Transfer(wire.Transfer{Handle: link, Settled: true}, v10test.Data([]byte("a")))
		f.wantOutcome(f.send(link, v10test.Addressing{}, "b"), wire.Accepted, "")
		if got := f.takeBodies("q"); got != "ab" {
			t.Errorf("the queue has %q", got)
		}
	})
}

func TestOutcomesThatWaitForTheWriterShareAFrame(t *testing.T) {
	runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
		const count = 100
		link := f.AttachSender("/queues/q")
		for range count {
			f.send(link, v10test.Addressing{}, "m")
		}
		synctest.Wait() // the writer is blocked on the pipe
		frames := 0
		for next := uint32(0); next < count; frames++ {
			d := v10test.Expect[*wire.Disposition](f.Session)
			if d.First != next {
				t.Fatalf("got %+v, want a range from %d", d, next)
			}
			next = d.Last + 1
		}
		if frames > count/4 {
			t.Errorf("%d outcomes took %d frames", count, frames)
		}
	})
}

func TestSenderThatSettlesSecondGetsAnUnsettledOutcome(t *testing.T) {
	runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
		a := &wire.Attach{ReceiverSettleMode: wire.ReceiverSecond, Target: &wire.Target{Terminus: wire.Terminus{Address: "/queues/q"}}}
		if answer := f.Attach(a); answer.ReceiverSettleMode != wire.ReceiverSecond {
			t.Fatalf("the answer is %+v", answer)
		}
		for range 2 {
			id := f.send(a.Handle, v10test.Addressing{}, "m")
			if d := v10test.Expect[*wire.Disposition](f.Session); d.First != id || d.Settled || d.State.Kind != wire.Accepted {
				t.Fatalf("got %+v", d)
			}
			f.Send(&wire.Disposition{Role: wire.Sender, First: id, Last: id, Settled: true}, nil)
		}
	})
}

func TestAnonymousRelayRejectsOnlyTheMessageWithABadAddress(t *testing.T) {
	runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
		link := f.AttachSender("")
		for _, c := range []struct {
			to        string
			kind      wire.StateKind
			condition string
		}{
			{"", wire.Rejected, wire.PreconditionFailed},
			{"/queue/q", wire.Rejected, wire.PreconditionFailed},
			{"/exchanges/missing", wire.Rejected, wire.NotFound},
			{"/queues/missing", wire.Released, ""},
			{"/queues/q", wire.Accepted, ""},
			{"other", wire.Accepted, ""},
		} {
			f.wantOutcome(f.send(link, v10test.Addressing{To: c.to}, c.to), c.kind, c.condition)
		}
		if q, other := f.takeBodies("q"), f.takeBodies("other"); q != "/queues/q" || other != "other" {
			t.Errorf("the queues have %q and %q", q, other)
		}
		f.Transfer(wire.Transfer{Handle: link, Settled: true}, v10test.Data(nil))
		f.wantDetach(wire.PreconditionFailed)
	})
}

func TestVersion1TargetTakesItsKeyFromTheSubject(t *testing.T) {
	runWithPublisher(t, Config{PermitAddressV1: true}, func(t *testing.T, f *publishFixture) {
		link := f.AttachSender("/queue")
		f.wantOutcome(f.send(link, v10test.Addressing{Subject: "other"}, "m"), wire.Accepted, "")
		f.wantOutcome(f.send(link, v10test.Addressing{}, "m"), wire.Released, "")
		f.wantOutcome(f.send(link, v10test.Addressing{Subject: strings.Repeat("k", 256)}, "m"), wire.Rejected, wire.PreconditionFailed)
		if got := f.takeBodies("other"); got != "m" {
			t.Errorf("the queue has %q", got)
		}
	})
}

func TestBadTargetRefusesTheLink(t *testing.T) {
	runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
		for target, condition := range map[string]string{
			"/queues/missing": wire.NotFound, "missing": wire.NotFound, "/exchanges/missing/k": wire.NotFound, "/queue/q": wire.InvalidField,
		} {
			if answer := f.Attach(&wire.Attach{Target: &wire.Target{Terminus: wire.Terminus{Address: target}}}); answer.Target != nil {
				t.Fatalf("%s is accepted", target)
			}
			f.wantDetach(condition)
		}
	})
}

func TestDeletedTargetDetachesThePublisher(t *testing.T) {
	runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
		f.change(mq.ExchangeDeclare{Name: "x", Type: "fanout"})
		f.AttachSender("/queues/q")
		toExchange := f.AttachSender("/exchanges/x")
		f.change(mq.QueueDelete{Name: "q"})
		f.wantDetach(wire.ResourceDeleted)
		f.change(mq.ExchangeDelete{Name: "x"})
		f.wantOutcome(f.send(toExchange, v10test.Addressing{}, "m"), wire.Released, "")
		f.wantDetach(wire.NotFound)
	})
}

func TestDynamicTargetEndsWithItsLink(t *testing.T) {
	runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
		a := &wire.Attach{Target: &wire.Target{Terminus: wire.Terminus{Dynamic: true, Capabilities: codec.ValueOf(codec.AppendSymbol(nil, "temporary-queue"))}}}
		queue := strings.TrimPrefix(f.Attach(a).Target.Address, "/queues/")
		f.wantOutcome(f.send(a.Handle, v10test.Addressing{}, "m"), wire.Accepted, "")
		if n := f.broker.Ready(queue); n != 1 {
			t.Errorf("queue %q has %d messages", queue, n)
		}
		f.Send(&wire.Detach{Handle: a.Handle, Closed: true}, nil)
		if e := v10test.Expect[*wire.Detach](f.Session).Error; e != nil {
			t.Error(e)
		}
		if _, err := f.admin.InspectQueue(t.Context(), queue); err == nil {
			t.Error("the queue outlives its link")
		}
	})
}

func TestDynamicTerminusIsAQueueUnlessItAsksForAnotherKind(t *testing.T) {
	runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
		a := &wire.Attach{Target: &wire.Target{Terminus: wire.Terminus{Dynamic: true}}}
		if target := f.Attach(a).Target; target == nil || !strings.HasPrefix(target.Address, "/queues/") {
			t.Fatalf("without capabilities, the target is %+v, want a queue", target)
		}
		f.Attach(&wire.Attach{Target: &wire.Target{Terminus: wire.Terminus{Dynamic: true, Capabilities: codec.ValueOf(codec.AppendSymbol(nil, "temporary-topic"))}}})
		f.wantDetach(wire.NotImplemented)
	})
}

func TestMalformedMessageIsRejectedAndAnAbortedOneIgnored(t *testing.T) {
	runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
		link := f.AttachSender("/queues/q")
		f.wantOutcome(f.Transfer(wire.Transfer{Handle: link}, v10test.Data([]byte("truncated"))[:8]), wire.Rejected, wire.DecodeError)
		f.wantOutcome(f.Transfer(wire.Transfer{Handle: link, MessageFormat: wire.Some(1)}, v10test.Data(nil)), wire.Rejected, wire.NotImplemented)
		f.Send(&wire.Transfer{Handle: link, DeliveryID: wire.Some(2), DeliveryTag: []byte{2}, More: true}, v10test.Data([]byte("aborted")))
		f.Send(&wire.Transfer{Handle: link, Aborted: true}, nil)
		large := strings.Repeat("m", fixtureMessageBytesMax)
		f.wantOutcome(f.send(link, v10test.Addressing{}, large), wire.Accepted, "")
		if got := f.takeBodies("q"); got != large {
			t.Errorf("the queue has %d bytes, want %d", len(got), len(large))
		}
	})
}

func TestOversizedMessageLeavesTheOtherLinksOfItsSession(t *testing.T) {
	runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
		link, other := f.AttachSender("/queues/q"), f.AttachSender("/queues/q")
		f.wantOutcome(f.send(link, v10test.Addressing{}, strings.Repeat("m", fixtureMessageBytesMax+1)), wire.Rejected, wire.MessageSizeExceeded)
		f.send(link, v10test.Addressing{}, strings.Repeat("m", 2*fixtureMessageBytesMax)) // too large to be read to its end
		f.wantDetach(wire.MessageSizeExceeded)
		f.wantOutcome(f.send(other, v10test.Addressing{}, "small"), wire.Accepted, "")
		if got := f.takeBodies("q"); got != "small" {
			t.Errorf("the queue holds %.20q, want only the small message", got)
		}
	})
}

func TestStalledLinkLosesItsCreditAndDelaysNoOtherLink(t *testing.T) {
	const credit = 10
	runWithPublisher(t, Config{MaxLinkCredit: credit}, func(t *testing.T, f *publishFixture) {
		stalled, other := f.AttachSender("/queues/q"), f.AttachSender("/queues/other")
		resume := f.stallFirstPublish()
		for _, body := range "0123456789" {
			f.Transfer(wire.Transfer{Handle: stalled, Settled: true}, v10test.Data([]byte{byte(body)}))
		}
		synctest.Wait()
		id := f.send(other, v10test.Addressing{}, "m")
		if d, ok := f.Next().Body.(*wire.Disposition); !ok || d.First != id {
			t.Fatalf("got %+v, want the other link's outcome and no credit", d)
		}
		resume()
		if flow := v10test.Expect[*wire.Flow](f.Session); flow.Handle.Value != stalled || flow.LinkCredit.Value == 0 {
			t.Errorf("got %+v, want credit", flow)
		}
		if synctest.Wait(); f.takeBodies("q") != "0123456789" {
			t.Error("the backlog is not published in order")
		}
	})
}

func TestCreditShrinksForLargeMessages(t *testing.T) {
	var p publisher
	p.link = &link{conn: &connection{config: Config{}.withDefaults()}}
	for bytes, want := range map[int64]uint32{0: 2048, 64 << 10: 64, math.MaxInt32: creditMin} {
		if p.averageBytes.Store(bytes); p.fullCredit() != want {
			t.Errorf("messages of %d bytes get %d credits, want %d", bytes, p.fullCredit(), want)
		}
	}
}

func TestCloseWaitsForSettledMessagesInABacklog(t *testing.T) {
	for wait, wantLoss := range map[time.Duration]bool{lingerTimeout / 2: false, lingerTimeout + 5*time.Second: true} {
		runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
			link := f.AttachSender("/queues/q")
			defer time.AfterFunc(wait, f.stallFirstPublish()).Stop()
			f.Transfer(wire.Transfer{Handle: link, Settled: true}, v10test.Data([]byte("m")))
			f.Send(&wire.Detach{Handle: link, Closed: true}, nil)
			v10test.Expect[*wire.Detach](f.Session)
			f.Send(&wire.Close{}, nil)
			e := v10test.Expect[*wire.Close](f.Session).Error
			if lost := f.broker.Ready("q") == 0; lost != wantLoss || lost != (e != nil) {
				t.Errorf("stalled for %v: lost %v, and close has the error %v", wait, lost, e)
			}
		})
	}
}

func TestCloseDoesNotWaitForUnsettledMessagesInABacklog(t *testing.T) {
	runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
		link, start := f.AttachSender("/queues/q"), time.Now()
		f.stallFirstPublish()
		f.send(link, v10test.Addressing{}, "m")
		f.Send(&wire.Close{}, nil)
		if e := v10test.Expect[*wire.Close](f.Session).Error; e != nil || time.Since(start) > time.Second {
			t.Errorf("closed after %v with %v", time.Since(start), e)
		}
	})
}

func TestTopicIsNotMistakenForTheQueueOfItsName(t *testing.T) {
	topic := wire.Terminus{Address: "q", Capabilities: codec.ValueOf(codec.AppendArray(nil, codec.Symbol, "topic"))}
	runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
		for _, a := range []*wire.Attach{{Role: wire.Receiver, Source: &wire.Source{Terminus: topic}}, {Target: &wire.Target{Terminus: topic}}} {
			if answer := f.Attach(a); answer.Source != nil || answer.Target != nil {
				t.Fatalf("the link is attached: %+v", answer)
			}
			f.wantDetach(wire.InvalidField)
		}
		topic.Address = "/exchanges/amq.topic/k"
		if f.Attach(&wire.Attach{Target: &wire.Target{Terminus: topic}}).Target == nil {
			t.Error("an exchange is refused as a topic")
		}
	})
}

// annotated returns a message with one annotation, whose value is encoded.
func annotated(key string, value []byte, a v10test.Addressing) []byte {
	const annotationsSection = 0x72
	b, start := codec.Begin(codec.AppendDescriptor(nil, annotationsSection), codec.Map)
	b = codec.Finish(append(codec.AppendSymbol(b, key), value...), start, 2)
	return append(append(b, a.Section()...), v10test.Data([]byte("m"))...)
}

func TestRelayDoesNotMistakeATopicForAQueue(t *testing.T) {
	runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
		const byteCode = 0x51
		relay := &wire.Attach{Target: &wire.Target{}}
		f.Attach(relay)
		for kind, want := range []wire.StateKind{wire.Accepted, wire.Rejected} {
			message := annotated("x-opt-jms-dest", []byte{byteCode, byte(kind)}, v10test.Addressing{To: "q"})
			f.wantOutcome(f.Transfer(wire.Transfer{Handle: relay.Handle}, message), want, "")
		}
	})
}

func TestErrorsOfLimitsNameTheirSettings(t *testing.T) {
	runWithPublisher(t, Config{LinkMax: 1}, func(t *testing.T, f *publishFixture) {
		f.Send(&wire.Attach{Handle: 1}, nil)
		if e := v10test.Expect[*wire.Close](f.Session).Error; !strings.Contains(e.Description, "link_max_per_session") {
			t.Error(e)
		}
	})
	runWithPublisher(t, Config{SessionMax: 1}, func(t *testing.T, f *publishFixture) {
		f.Channel = 1
		f.Send(&wire.Begin{}, nil)
		if e := v10test.Expect[*wire.Close](f.Session).Error; !strings.Contains(e.Description, "session_max_per_connection") {
			t.Error(e)
		}
	})
}

func TestLargeCCIsRejected(t *testing.T) {
	runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
		keys, start := codec.Begin(nil, codec.List)
		for range 1000 {
			keys = codec.AppendString(keys, strings.Repeat("k", 200))
		}
		message := annotated("x-cc", codec.Finish(keys, start, 1000), v10test.Addressing{})
		f.wantOutcome(f.Transfer(wire.Transfer{Handle: f.AttachSender("/queues/q")}, message), wire.Rejected, wire.MessageSizeExceeded)
	})
}
