package client

import (
	"bytes"
	"fmt"
	"math"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warren/amqp/v10/v10test"
	"warren/amqp/v10/wire"
	"warren/internal/simtime"
	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/basic"
	"warren/mq/format"
)

// fakePeer is the server of a Session. Its session window is two frames of the smallest size.
type fakePeer struct {
	conn   *v10test.Client
	frames chan wire.Performative
}

func (p fakePeer) serve() {
	_ = p.conn.ExchangeHeaders(wire.ProtocolHeader)
	for {
		f, err := p.conn.Next()
		if err != nil {
			return
		}
		switch request := f.Body.(type) {
		case *wire.Open:
			_ = p.conn.Send(0, &wire.Open{MaxFrameSize: wire.FrameSizeMin}, nil)
		case *wire.Begin:
			_ = p.conn.Send(0, &wire.Begin{IncomingWindow: 2}, nil)
		case *wire.Attach:
			request.Role = !request.Role
			_ = p.conn.Send(0, request, nil)
		default:
			p.frames <- request
		}
	}
}

// send sends a frame, and waits until the client has reacted.
func (p fakePeer) send(frame wire.Performative, payload []byte) {
	_ = p.conn.Send(0, frame, payload)
	synctest.Wait()
}

func (p fakePeer) deliver(id uint32, message []byte) {
	for piece := range slices.Chunk(message, 30_000) {
		p.send(&wire.Transfer{DeliveryID: wire.Some(id), More: true}, piece)
	}
	p.send(&wire.Transfer{}, nil)
}

// expectFrames checks the frames that the client has sent since the last call.
func (p fakePeer) expectFrames(t *testing.T, want ...string) {
	t.Helper()
	synctest.Wait()
	var got []string
	for len(p.frames) > 0 {
		switch f := (<-p.frames).(type) {
		case *wire.Flow:
			got = append(got, fmt.Sprintf("credit %d+%d", f.DeliveryCount.Value, f.LinkCredit.Value))
		case *wire.Disposition:
			got = append(got, fmt.Sprintf("settle %d-%d", f.First, f.Last))
		case *wire.Transfer:
			got = append(got, "transfer")
		}
	}
	if !slices.Equal(got, want) {
		t.Fatalf("the client sent %q, want %q", got, want)
	}
}

func withSession(t *testing.T, memory Memory, test func(*testing.T, fakePeer, *Session)) {
	simtime.Test(t, func(t *testing.T) {
		clientEnd, serverEnd := net.Pipe()
		peer := fakePeer{v10test.NewClient(serverEnd), make(chan wire.Performative, 100)}
		go peer.serve()
		s, err := OpenSession(t.Context(), clientEnd, Config{SkipSASL: true, Memory: memory})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		test(t, peer, s)
	})
}

func withReceiver(t *testing.T, memory Memory, test func(*testing.T, fakePeer, *Receiver)) {
	withSession(t, memory, func(t *testing.T, peer fakePeer, s *Session) {
		r, err := s.AttachReceiver(t.Context(), Terminus{Address: "a"})
		if err != nil {
			t.Fatal(err)
		}
		r.Start(4)
		peer.expectFrames(t, "credit 0+4")
		test(t, peer, r)
	})
}

// withSender keeps publishing messages that need two frames each.
func withSender(t *testing.T, test func(*testing.T, fakePeer, *Sender)) {
	withSession(t, Memory{}, func(t *testing.T, peer fakePeer, s *Session) {
		l, err := s.AttachSender(t.Context(), Terminus{Address: "a"}, amqp10.Overrides{})
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			for err == nil {
				_, err = l.Publish(t.Context(), Publishing{Content: format.Encode("", "", basic.Properties{}, make([]byte, 600))})
			}
		}()
		test(t, peer, l)
	})
}

func TestReceiverSettlesRangesAndRenewsCredit(t *testing.T) {
	withReceiver(t, Memory{}, func(t *testing.T, peer fakePeer, r *Receiver) {
		for _, id := range []uint32{math.MaxUint32, 0, 1, 2} {
			peer.deliver(id, v10test.Data(nil))
		}
		peer.expectFrames(t)
		r.Ack(3, false)
		peer.expectFrames(t, "settle 1-1", "credit 4+1")
		r.Ack(4, true)
		peer.expectFrames(t, "settle 4294967295-0", "settle 2-2", "credit 4+4")
	})
}

func TestReceiverSpoolsLargeMessageAndPauses(t *testing.T) {
	memory, body := newMemory(t, 256<<10), randomBytes(spoolWindow+1)
	withReceiver(t, memory, func(t *testing.T, peer fakePeer, r *Receiver) {
		peer.deliver(0, v10test.Data(body))
		peer.deliver(1, v10test.Data(nil))
		if r.Deliveries.Len() != 1 || memory.Account.Used() > memory.Account.Limit() {
			t.Fatalf("%d deliveries use %d bytes", r.Deliveries.Len(), memory.Account.Used())
		}
		d := r.Deliveries.Take(1)[0]
		if c, err := d.Load(); err != nil || !bytes.Equal(c.Body(), body) {
			t.Errorf("the body differs (error: %v)", err)
		}
		d.Lease.Release()
		synctest.Wait()
		if r.Deliveries.Len() != 1 {
			t.Error("the reader did not resume")
		}
	})
}

func TestReceiverSkipsAbortedAndReportsMalformedMessage(t *testing.T) {
	withReceiver(t, Memory{}, func(t *testing.T, peer fakePeer, r *Receiver) {
		peer.send(&wire.Transfer{DeliveryID: wire.Some(0), More: true}, v10test.Data(nil))
		peer.send(&wire.Transfer{Aborted: true}, nil)
		peer.deliver(1, []byte("plain text"))
		peer.deliver(2, v10test.Data(nil))
		if got := r.Deliveries.Take(9); len(got) != 2 || got[0].Err == nil || got[1].Err != nil {
			t.Errorf("got %+v", got)
		}
	})
}

func TestSilentPeerEndsSession(t *testing.T) {
	withReceiver(t, Memory{}, func(t *testing.T, _ fakePeer, r *Receiver) {
		<-r.Done()
		if !strings.Contains(r.Err().Error(), "heartbeats") {
			t.Error(r.Err())
		}
	})
}

func TestSenderWaitsForCreditAndWindow(t *testing.T) {
	withSender(t, func(t *testing.T, peer fakePeer, l *Sender) {
		time.Sleep(blockedAfter)
		peer.expectFrames(t)
		if l.Blocked() == "" {
			t.Error("a link without credit is not blocked")
		}
		peer.send(&wire.Flow{IncomingWindow: 3, Handle: wire.Some(0), LinkCredit: wire.Some(2)}, nil)
		peer.expectFrames(t, "transfer", "transfer", "transfer")
		peer.send(&wire.Flow{IncomingWindow: math.MaxUint32, Handle: wire.Some(0), LinkCredit: wire.Some(2)}, nil)
		peer.expectFrames(t, "transfer")
	})
}

func TestOnlyAcceptedConfirms(t *testing.T) {
	withSender(t, func(t *testing.T, peer fakePeer, l *Sender) {
		peer.send(&wire.Flow{IncomingWindow: 99, Handle: wire.Some(0), LinkCredit: wire.Some(5)}, nil)
		peer.send(&wire.Disposition{Role: wire.Receiver, Last: 4, State: wire.State{Kind: wire.Received}}, nil)
		for id, kind := range []wire.StateKind{wire.Rejected, wire.Released, wire.Modified, 0} {
			peer.send(&wire.Disposition{Role: wire.Receiver, First: uint32(id), Last: uint32(id), Settled: true, State: wire.State{Kind: kind}}, nil)
		}
		peer.send(&wire.Disposition{Role: wire.Receiver, Last: math.MaxInt32, State: wire.State{Kind: wire.Accepted}}, nil)
		var got []mq.Outcome
		for _, c := range l.Confirms.Take(9) {
			got = append(got, c.Outcome)
		}
		if want := []mq.Outcome{mq.Rejected, mq.Rejected, mq.Rejected, mq.Rejected, mq.Confirmed}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
