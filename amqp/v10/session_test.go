package v10

import (
	"bytes"
	"math"
	"testing"
	"testing/synctest"

	"warren/amqp/v10/v10test"
	"warren/amqp/v10/wire"
	"warren/frontend"
	"warren/internal/budget"
	"warren/mq"
)

// publishBodies publishes to q through a connection of its own, and waits for the outcomes.
func (s *pipeServer) publishBodies(bodies ...[]byte) {
	s.t.Helper()
	session := v10test.Begin(s.t, s.dial())
	link := session.AttachSender("/queues/q")
	for _, body := range bodies {
		session.Transfer(wire.Transfer{Handle: link}, v10test.Data(body))
		if d := v10test.Expect[*wire.Disposition](session); d.State.Kind != wire.Accepted {
			s.t.Fatalf("got %+v", d)
		}
	}
}

// framesUntilEcho returns the frames that the server sends until it is idle.
func framesUntilEcho(s *v10test.Session) (frames []v10test.Frame) {
	synctest.Wait()
	s.Send(&wire.Attach{Name: "echo", Handle: 255}, nil) // unlike a flow, this leaves the window as it is
	for {
		f := s.Next()
		if _, ok := f.Body.(*wire.Attach); ok {
			v10test.Expect[*wire.Detach](s)
			s.Send(&wire.Detach{Handle: 255}, nil)
			return frames
		}
		frames = append(frames, f)
	}
}

func patternedBody(size int) []byte {
	body := make([]byte, size)
	for i := range body {
		body[i] = byte(i % 251)
	}
	return body
}

func TestBadFrameEndsOnlyItsSession(t *testing.T) {
	for name, c := range map[string]struct {
		frame     wire.Performative
		condition string
	}{
		"transfer without link": {&wire.Transfer{Handle: 9}, wire.UnattachedHandle},
		"flow without link":     {&wire.Flow{Handle: wire.Some(9)}, wire.UnattachedHandle},
		"detach without link":   {&wire.Detach{Handle: 9}, wire.UnattachedHandle},
		"handle in use":         {&wire.Attach{}, wire.HandleInUse},
		"transfer by receiver":  {&wire.Transfer{DeliveryID: wire.Some(0)}, wire.IllegalState},
		"window ahead":          {&wire.Flow{NextIncomingID: wire.Some(1)}, wire.WindowViolation},
		"long link name":        {&wire.Attach{Handle: 1, Name: string(make([]byte, nameBytesMax+1))}, wire.InvalidField},
	} {
		t.Run(name, func(t *testing.T) {
			runWithServer(t, frontend.Config{}, Config{}, func(t *testing.T, s *pipeServer) {
				session := v10test.Begin(t, s.dial())
				session.AttachReceiver("/queues/q")
				session.Send(c.frame, nil)
				session.Send(c.frame, nil) // discarded, because the session has ended
				wantCondition(t, v10test.Expect[*wire.End](session).Error, c.condition)
				session.Send(&wire.End{}, nil)
				session.Client.Begin(t, 0, 1)
				if stats := s.Stats(); stats.Channels != 1 || stats.Consumers != 0 {
					t.Errorf("%d channels, %d consumers", stats.Channels, stats.Consumers)
				}
			})
		})
	}
}

func TestLargeMessageIsSplitInBothDirections(t *testing.T) {
	runWithServer(t, frontend.Config{}, Config{}, func(t *testing.T, s *pipeServer) {
		body := patternedBody(3 * firstReservationBytes)
		s.publishBodies(body)
		session := v10test.Connect(t, s.dial(), v10test.Login{Open: &wire.Open{MaxFrameSize: 1000}}).Begin(t, 0, math.MaxUint32)
		session.Grant(session.AttachReceiver("/queues/q"), 1)
		var message []byte
		for more := true; more; {
			f := session.Next()
			if transfer, ok := f.Body.(*wire.Transfer); ok {
				if size := len(wire.AppendFrame(nil, 0, transfer, f.Payload)); size > 1000 {
					t.Fatalf("a frame has %d bytes", size)
				}
				message, more = append(message, f.Payload...), transfer.More
			}
		}
		if !bytes.HasSuffix(message, v10test.Data(body)) {
			t.Error("the body has changed")
		}
	})
}

func TestWindowHoldsTransfersInTheMiddleOfAMessage(t *testing.T) {
	runWithServer(t, frontend.Config{}, Config{}, func(t *testing.T, s *pipeServer) {
		body := patternedBody(2000)
		s.publishBodies(body, body)
		session := v10test.Connect(t, s.dial(), v10test.Login{Open: &wire.Open{MaxFrameSize: 512}}).Begin(t, 0, 1)
		session.Grant(session.AttachReceiver("/queues/q"), 2)
		var messages [2][]byte
		for done := false; !done; session.Flow(wire.Flow{}) {
			frames := framesUntilEcho(session)
			if len(frames) != 1 {
				t.Fatalf("got %d frames for a window of 1", len(frames))
			}
			transfer := frames[0].Body.(*wire.Transfer)
			id := transfer.DeliveryID.Value
			messages[id], done = append(messages[id], frames[0].Payload...), id == 1 && !transfer.More
		}
		if !bytes.Equal(messages[0], messages[1]) || !bytes.HasSuffix(messages[0], body) {
			t.Errorf("got %q", messages)
		}
	})
}

func TestDetachPassesAClosedWindowAndLeavesNoGapInDeliveryIDs(t *testing.T) {
	runWithServer(t, frontend.Config{}, Config{}, func(t *testing.T, s *pipeServer) {
		s.publishBodies([]byte("a"), []byte("b"))
		session := v10test.Connect(t, s.dial(), v10test.Login{}).Begin(t, 0, 0)
		first := session.AttachReceiver("/queues/q")
		session.Grant(first, 2)
		synctest.Wait()
		session.Send(&wire.Detach{Handle: first, Closed: true}, nil)
		v10test.Expect[*wire.Detach](session)
		session.Window = 10
		session.Grant(session.AttachReceiver("/queues/q"), 2)
		for want := range uint32(2) {
			if transfer, _ := session.Receive(); transfer.DeliveryID.Value != want {
				t.Errorf("got delivery %d, want %d", transfer.DeliveryID.Value, want)
			}
		}
	})
}

func TestFlowsBehindAClosedWindowAreBounded(t *testing.T) {
	runWithServer(t, frontend.Config{}, Config{}, func(t *testing.T, s *pipeServer) {
		session := v10test.Connect(t, s.dial(), v10test.Login{}).Begin(t, 0, 0)
		m := session.AttachManagement()
		session.Grant(m.Responses, 10)
		session.Transfer(wire.Transfer{Handle: m.Requests, Settled: true}, v10test.Request("GET", "/queues/q", nil))
		synctest.Wait()
		for range 2 * waitingBytesMax / frontend.ItemBytes {
			_ = session.Client.Send(0, &wire.Flow{Handle: wire.Some(m.Responses), LinkCredit: wire.Some(10), Echo: true}, nil)
		}
		wantCondition(t, awaitClose(session.Client), wire.ResourceLimitExceeded)
	})
}

func TestIncomingWindowIsRenewedAcrossTheWrapOfIDs(t *testing.T) {
	runWithServer(t, frontend.Config{}, Config{MaxIncomingWindow: 4}, func(t *testing.T, s *pipeServer) {
		c, next := v10test.Connect(t, s.dial(), v10test.Login{}), uint32(math.MaxUint32-5)
		_ = c.Send(0, &wire.Begin{NextOutgoingID: next}, nil)
		_ = c.Send(0, &wire.Attach{SenderSettleMode: wire.SenderSettled, Target: &wire.Target{Terminus: wire.Terminus{Address: "/queues/q"}}}, nil)
		for next < 20 || next > 1<<31 {
			f, err := c.Next()
			if _, ended := f.Body.(*wire.End); ended || err != nil {
				t.Fatalf("got %+v, %v", f.Body, err)
			}
			for flow, ok := f.Body.(*wire.Flow); ok && next != flow.NextIncomingID.Value+flow.IncomingWindow; next++ {
				_ = c.Send(0, &wire.Transfer{DeliveryID: wire.Some(next), Settled: true}, v10test.Data(nil))
			}
		}
	})
}

func TestInterleavedMessagesReleaseTheirMemory(t *testing.T) {
	memory := budget.New(1 << 30)
	runWithServer(t, frontend.Config{Budget: memory}, Config{}, func(t *testing.T, s *pipeServer) {
		session := v10test.Begin(t, s.dial())
		links := []uint32{session.AttachSender("/queues/q"), session.AttachSender("/queues/q"), session.AttachSender("/queues/q")}
		message := v10test.Data(patternedBody(500_000))
		for rest := message; len(rest) > 0; rest = rest[min(len(rest), 100_000):] {
			for _, link := range links {
				session.Send(&wire.Transfer{Handle: link, DeliveryID: wire.Some(link), More: true}, rest[:min(len(rest), 100_000)])
			}
		}
		synctest.Wait()
		if used := memory.Account(budget.Publishes).Used(); used < int64(len(links)*len(message)) {
			t.Errorf("only %d bytes are reserved", used)
		}
		session.Send(&wire.Transfer{Handle: links[0]}, nil)
		if d := v10test.Expect[*wire.Disposition](session); d.State.Kind != wire.Accepted {
			t.Errorf("got %+v", d)
		}
		session.Send(&wire.Transfer{Handle: links[1], Aborted: true}, nil)
		session.Send(&wire.Detach{Handle: links[2]}, nil)
		v10test.Expect[*wire.Detach](session)
		if used := memory.Account(budget.Publishes).Used(); used != 0 {
			t.Errorf("%d bytes stay reserved", used)
		}
	})
}

func TestAlarmClosesOnlyThePublishersWindow(t *testing.T) {
	runWithServer(t, frontend.Config{}, Config{}, func(t *testing.T, s *pipeServer) {
		s.publishBodies([]byte("a"))
		publisher, consumer := v10test.Begin(t, s.dial()), v10test.Begin(t, s.dial())
		publisher.AttachSender("/queues/q")
		s.Block(mq.Alarm{Memory: true, Text: "low on memory"})
		if f := v10test.Expect[*wire.Flow](publisher); f.IncomingWindow != 0 {
			t.Errorf("the publisher's window is %d during the alarm", f.IncomingWindow)
		}
		if consumer.Flow(wire.Flow{Echo: true}); v10test.Expect[*wire.Flow](consumer).IncomingWindow == 0 {
			t.Error("the consumer's window is closed")
		}
		publisher.Grant(publisher.AttachReceiver("/queues/q"), 1)
		publisher.Receive()
		if all := s.Connections(); all[1].State != "blocked" || all[2].State != "running" {
			t.Errorf("the publisher is %s, and the consumer %s", all[1].State, all[2].State)
		}
		s.Unblock()
		if f := v10test.Expect[*wire.Flow](publisher); f.IncomingWindow == 0 || s.Connections()[1].State != "running" {
			t.Error("the publisher stays blocked")
		}
	})
}

func TestAlarmLetsAMessageUnderWayFinish(t *testing.T) {
	runWithServer(t, frontend.Config{}, Config{}, func(t *testing.T, s *pipeServer) {
		publisher := v10test.Begin(t, s.dial())
		link, message := publisher.AttachSender("/queues/q"), v10test.Data([]byte("body"))
		s.Block(mq.Alarm{Memory: true, Text: "low on memory"})
		v10test.Expect[*wire.Flow](publisher)
		publisher.Send(&wire.Transfer{Handle: link, DeliveryID: wire.Some(0), Settled: true, More: true}, message[:2])
		if v10test.Expect[*wire.Flow](publisher).IncomingWindow == 0 {
			t.Error("the window is closed in the middle of a message")
		}
		publisher.Send(&wire.Transfer{Handle: link}, message[2:])
		if v10test.Expect[*wire.Flow](publisher).IncomingWindow != 0 {
			t.Error("the window stays open after the message")
		}
	})
}
