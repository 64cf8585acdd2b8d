package broker

import (
	"strings"
	"testing"
	"time"

	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
)

// publishRepeated publishes the same body count times and waits for the confirms.
func (s *client) publishRepeated(t *testing.T, queue string, count int, body string) {
	t.Helper()
	acks := newConfirms()
	for i := range count {
		s.mustPublish(t, queue, body, acks, uint64(i+1))
	}
	testwait.For(t, "confirms", func() bool { return acks.count() == count })
}

// returnCredit returns link credit for the deliveries from index nRead on, step messages at a time. Its
// result is the new number of messages read.
func (s *client) returnCredit(in *inbox, nRead, step int) (newNRead int) {
	for all := in.all(); nRead < len(all); {
		n, bytes := min(step, len(all)-nRead), 0
		for _, d := range all[nRead:][:n] {
			bytes += len(d.Content)
		}
		s.Drained(all[nRead].Consumer, n, bytes)
		nRead += n
	}
	return nRead
}

func TestLeaderChangeRespectsUnreadDeliveries(t *testing.T) {
	for _, c := range []struct {
		name          string
		body          string
		total, credit int
	}{
		{"many", "m", 2 * dispatch.LinkMessages, dispatch.LinkMessages},
		{"large", strings.Repeat("m", 1<<20), 20, dispatch.LinkBytes >> 20},
	} {
		for _, noAck := range []bool{true, false} {
			runSimulated(t, func(t *testing.T) {
				h := newCluster(t, 3, 1)
				s, in := h.nodes[2].open(t), newInbox()
				s.mustDeclare(t, durableQueue)
				s.publishRepeated(t, "q", c.total, c.body)
				s.mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: noAck}, in)
				<-time.After(time.Second)
				for i := range 3 {
					h.setLeader(1, h.nodes[(i+1)%2])
					<-time.After(time.Second)
					if n := len(in.all()); n != c.credit {
						t.Fatalf("%s, noAck=%v: %d unread messages after %d leader changes, want the link credit", c.name, noAck, n, i+1)
					}
				}
				// Credit for messages read during leader changes is returned once.
				for done, i := 0, 0; done < c.total; i++ {
					go h.setLeader(1, h.nodes[i%2])
					nRead := s.returnCredit(in, done, c.credit/4)
					<-time.After(time.Second)
					if buffered := len(in.all()) - nRead; buffered > c.credit || buffered == 0 && nRead < c.total {
						t.Fatalf("%s, no ack %v: the client has %d messages left to read, and %d are buffered", c.name, noAck, c.total-nRead, buffered)
					}
					done = nRead
				}
			})
		}
	}
}

// An older node does not report unread deliveries, so the leader grants the full link credit.
func TestOlderNodeGetsFullCreditAfterLeaderChange(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 1)
		h.mu.Lock()
		h.alterFrame = func(_, _ mq.NodeID, frame []byte) []byte {
			if frame[0] != peer.FrameResume {
				return frame
			}
			p := fields.Read(frame[1:])
			p.Uint() // group
			p.Uint() // term
			p.Uint() // incarnation
			for range p.Count() {
				p.Uint() // queue
				peer.ReadAttachment(&p)
			}
			peer.ReadUnacked(&p)
			p.Uint() // metadata index
			return frame[:len(frame)-len(p.Rest())]
		}
		h.mu.Unlock()
		s, in := h.nodes[1].open(t), newInbox()
		s.mustDeclare(t, durableQueue)
		const total = 2*dispatch.LinkMessages + 100
		s.publishRepeated(t, "q", total, "m")
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		<-time.After(time.Second)
		h.setLeader(1, h.nodes[1])
		<-time.After(time.Second)
		if n := len(in.all()); n != 2*dispatch.LinkMessages {
			t.Errorf("got %d messages, want twice the link credit", n)
		}
		s.returnCredit(in, 0, 100)
		testwait.For(t, "the remaining messages", func() bool { return len(in.all()) == total })
	})
}

// The new group's leader receives the credit before it learns of the relocation.
func TestCreditReturnedDuringRelocationIsKept(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newRelocationCluster(t, 3, 2)
		s, in := h.nodes[2].open(t), newInbox()
		owner := h.nodes[0].open(t) // this node leads group 1
		owner.mustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: args("x-max-length", int32(0), "x-overflow", "reject-publish")})
		owner.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")})
		const total = dispatch.LinkMessages + 100
		s.publishRepeated(t, "q", total+1, "m")
		s.settle(t, mq.Discard, s.mustGet(t, "q")) // the pending dead letter blocks the relocation
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		<-time.After(time.Second)
		relocationDone := make(chan error, 1)
		go func() { relocationDone <- h.relocateQueue(t, h.nodes[2], "q", 2) }()
		<-time.After(100 * time.Millisecond)
		catchUp := h.lag(mq.MetadataGroup, h.nodes[1])
		defer catchUp()
		s.mustChange(t, mq.QueueDelete{Name: "dead"})
		testwait.For(t, "the relocation", func() bool { return h.nodes[2].View().Queue("/", "q").Group == 2 })
		<-time.After(time.Second)
		if n := len(in.all()); n != dispatch.LinkMessages {
			t.Fatalf("got %d messages, want the link credit", n)
		}
		s.returnCredit(in, 0, 100)
		<-time.After(time.Second)
		catchUp()
		if err := <-relocationDone; err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "the remaining messages", func() bool { return len(in.all()) == total })
	})
}
