package delivery

import (
	"strings"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/dispatch"
	"warren/internal/testwait"
	"warren/mq"
)

// publishRepeated publishes the same body count times and waits for the confirms.
func publishRepeated(t *testing.T, s *brokertest.Client, queue string, count int, body string) {
	t.Helper()
	acks := brokertest.NewConfirms()
	for i := range count {
		s.MustPublish(t, queue, body, acks, uint64(i+1))
	}
	testwait.For(t, "confirms", func() bool { return acks.Count() == count })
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
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := brokertest.NewCluster(t, 3, 1)
				s, in := h.Nodes[2].Connect(t), brokertest.NewInbox()
				s.MustDeclare(t, brokertest.DurableQueue)
				publishRepeated(t, s, "q", c.total, c.body)
				s.MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: noAck}, in)
				<-time.After(time.Second)
				for i := range 3 {
					h.SetLeader(1, h.Nodes[(i+1)%2])
					<-time.After(time.Second)
					if n := len(in.All()); n != c.credit {
						t.Fatalf("%s, noAck=%v: %d unread messages after %d leader changes, want the link credit", c.name, noAck, n, i+1)
					}
				}
				// Credit for messages read during leader changes is returned once.
				for done, i := 0, 0; done < c.total; i++ {
					go h.SetLeader(1, h.Nodes[i%2])
					nRead := s.ReturnCredit(in, done, c.credit/4)
					<-time.After(time.Second)
					if buffered := len(in.All()) - nRead; buffered > c.credit || buffered == 0 && nRead < c.total {
						t.Fatalf("%s, no ack %v: the client has %d messages left to read, and %d are buffered", c.name, noAck, c.total-nRead, buffered)
					}
					done = nRead
				}
			})
		}
	}
}

// The new group's leader receives the credit before it learns of the relocation.
func TestCreditReturnedDuringRelocationIsKept(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewRelocationCluster(t, 3, 2)
		s, in := h.Nodes[2].Connect(t), brokertest.NewInbox()
		owner := h.Nodes[0].Connect(t) // this node leads group 1
		owner.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: brokertest.Args("x-max-length", int32(0), "x-overflow", "reject-publish")})
		owner.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")})
		const total = dispatch.LinkMessages + 100
		publishRepeated(t, s, "q", total+1, "m")
		s.MustSettle(t, mq.Discard, s.MustGet(t, "q")) // the pending dead letter blocks the relocation
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		<-time.After(time.Second)
		relocationDone := make(chan error, 1)
		go func() { relocationDone <- h.RelocateQueue(t, h.Nodes[2], "q", 2) }()
		<-time.After(100 * time.Millisecond)
		catchUp := h.Lag(mq.MetadataGroup, h.Nodes[1])
		defer catchUp()
		s.MustChange(t, mq.QueueDelete{Name: "dead"})
		testwait.For(t, "the relocation", func() bool { return h.Nodes[2].View().Queue("/", "q").Group == 2 })
		<-time.After(time.Second)
		if n := len(in.All()); n != dispatch.LinkMessages {
			t.Fatalf("got %d messages, want the link credit", n)
		}
		s.ReturnCredit(in, 0, 100)
		<-time.After(time.Second)
		catchUp()
		if err := <-relocationDone; err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "the remaining messages", func() bool { return len(in.All()) == total })
	})
}
