package queues

import (
	"strconv"
	"strings"
	"testing"

	"warren/broker/brokertest"
	"warren/internal/testwait"
	"warren/mq"
)

func TestDropHead(t *testing.T) {
	for _, c := range []struct {
		name string
		args mq.Table
		want string // the bodies that remain after publishing "0".."9"
	}{
		{"messages", brokertest.Args("x-max-length", int32(3)), "789"},
		{"messages, explicit drop-head", brokertest.Args("x-max-length", int32(3), "x-overflow", "drop-head"), "789"},
		{"byte limit counts only bodies", brokertest.Args("x-max-length-bytes", int32(4)), "6789"},
		{"lower of both limits applies", brokertest.Args("x-max-length-bytes", int32(4), "x-max-length", int32(2)), "89"},
		{"zero limit", brokertest.Args("x-max-length", int32(0)), ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := brokertest.NewCluster(t, 3, 1)
			s := h.Nodes[1].Connect(t)
			s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: c.args})
			for i := range 10 {
				s.PublishTo(t, "", "q", strconv.Itoa(i), -1)
			}
			testwait.For(t, "the excess to be dropped", func() bool { return s.ReadyCount(t, "q") == uint32(len(c.want)) })
			for _, want := range c.want {
				if d := s.MustGet(t, "q"); string(d.Content.Body()) != string(want) {
					t.Fatalf("got %q, want %c", d.Content.Body(), want)
				}
			}
		})
	}
}

func TestUnackedDoesNotCountForDropHead(t *testing.T) {
	for _, a := range []mq.Table{brokertest.Args("x-max-length", int32(2)), brokertest.Args("x-max-length-bytes", int32(2))} {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[2].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: a})
		var held []mq.Delivery
		for i := range 6 {
			s.PublishTo(t, "", "q", strconv.Itoa(i), -1)
			if i < 4 {
				held = append(held, s.MustGet(t, "q"))
			}
		}
		if n := s.ReadyCount(t, "q"); n != 2 {
			t.Fatalf("%d ready, want 2", n)
		}
		s.MustSettle(t, mq.Requeue, held[0], held[1]) // requeued messages count, and are at the head
		testwait.For(t, "the requeued messages to be dropped", func() bool { return h.Nodes[0].Shard(1).Stats().Overflowed == 2 })
		s.MustSettle(t, mq.Ack, held[2:]...)
		if d := s.MustGet(t, "q"); string(d.Content.Body()) != "4" {
			t.Fatalf("got %q, want 4", d.Content.Body())
		}
	}
}

func TestLengthLimitAfterLeaderChange(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		for _, a := range []mq.Table{brokertest.Args("x-max-length", int32(2)), brokertest.Args("x-max-length-bytes", int32(20))} {
			h := brokertest.NewCluster(t, 3, 1)
			s := h.Nodes[2].Connect(t)
			s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: a})
			for i := range 12 {
				s.PublishTo(t, "", "q", strings.Repeat(strconv.Itoa(i%10), 10), -1)
				if i%3 == 2 {
					h.SetLeader(1, h.Nodes[i/3%3])
				}
			}
			testwait.For(t, "the excess to be dropped", func() bool { return s.ReadyCount(t, "q") == 2 })
			if d := s.MustGet(t, "q"); d.Content.Body()[0] != '0' {
				t.Fatalf("got %q, want 0...", d.Content.Body())
			}
		}
	})
}

func TestDropHeadSparesDeliverableMessages(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 1)
	s := h.Nodes[1].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-max-length", int32(1))})
	in := brokertest.NewInbox()
	s.MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
	const n = belowLinkCredit
	acks := brokertest.NewConfirms()
	for i := range n {
		s.MustPublish(t, "q", strconv.Itoa(i), acks, uint64(i+1))
	}
	testwait.For(t, "all deliveries", func() bool { return len(in.All()) == n })
}

// belowLinkCredit is a message count below a consumer's link credit, and above the first high-water mark that
// a leader reserves.
const belowLinkCredit = 1900
