package broker

import (
	"strconv"
	"strings"
	"testing"

	"warren/internal/testwait"
	"warren/mq"
)

func TestDropHead(t *testing.T) {
	for _, c := range []struct {
		name string
		args mq.Table
		want string // the bodies that remain after publishing "0".."9"
	}{
		{"messages", args("x-max-length", int32(3)), "789"},
		{"messages, explicit drop-head", args("x-max-length", int32(3), "x-overflow", "drop-head"), "789"},
		{"byte limit counts only bodies", args("x-max-length-bytes", int32(4)), "6789"},
		{"lower of both limits applies", args("x-max-length-bytes", int32(4), "x-max-length", int32(2)), "89"},
		{"zero limit", args("x-max-length", int32(0)), ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := newCluster(t, 3, 1)
			s := h.nodes[1].open(t)
			s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: c.args})
			for i := range 10 {
				s.publishTo(t, "", "q", strconv.Itoa(i), -1)
			}
			testwait.For(t, "the excess to be dropped", func() bool { return s.readyCount(t, "q") == uint32(len(c.want)) })
			for _, want := range c.want {
				if d := s.mustGet(t, "q"); string(d.Content.Body()) != string(want) {
					t.Fatalf("got %q, want %c", d.Content.Body(), want)
				}
			}
		})
	}
}

func TestUnackedDoesNotCountForDropHead(t *testing.T) {
	for _, a := range []mq.Table{args("x-max-length", int32(2)), args("x-max-length-bytes", int32(2))} {
		h := newCluster(t, 3, 1)
		s := h.nodes[2].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: a})
		var held []mq.Delivery
		for i := range 6 {
			s.publishTo(t, "", "q", strconv.Itoa(i), -1)
			if i < 4 {
				held = append(held, s.mustGet(t, "q"))
			}
		}
		if n := s.readyCount(t, "q"); n != 2 {
			t.Fatalf("%d ready, want 2", n)
		}
		s.settle(t, mq.Requeue, held[0], held[1]) // requeued messages count, and are at the head
		testwait.For(t, "the requeued messages to be dropped", func() bool { return h.nodes[0].Shard(1).Stats().Overflowed == 2 })
		s.settle(t, mq.Ack, held[2:]...)
		if d := s.mustGet(t, "q"); string(d.Content.Body()) != "4" {
			t.Fatalf("got %q, want 4", d.Content.Body())
		}
	}
}

func TestLengthLimitAfterLeaderChange(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		for _, a := range []mq.Table{args("x-max-length", int32(2)), args("x-max-length-bytes", int32(20))} {
			h := newCluster(t, 3, 1)
			s := h.nodes[2].open(t)
			s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: a})
			for i := range 12 {
				s.publishTo(t, "", "q", strings.Repeat(strconv.Itoa(i%10), 10), -1)
				if i%3 == 2 {
					h.setLeader(1, h.nodes[i/3%3])
				}
			}
			testwait.For(t, "the excess to be dropped", func() bool { return s.readyCount(t, "q") == 2 })
			if d := s.mustGet(t, "q"); d.Content.Body()[0] != '0' {
				t.Fatalf("got %q, want 0...", d.Content.Body())
			}
		}
	})
}

func TestDropHeadSparesDeliverableMessages(t *testing.T) {
	h := newCluster(t, 3, 1)
	s := h.nodes[1].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-max-length", int32(1))})
	in := newInbox()
	s.mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
	const n = belowLinkCredit
	acks := newConfirms()
	for i := range n {
		s.mustPublish(t, "q", strconv.Itoa(i), acks, uint64(i+1))
	}
	testwait.For(t, "all deliveries", func() bool { return len(in.all()) == n })
}

// belowLinkCredit is a message count below a consumer's link credit, and above the first high-water mark that
// a leader reserves.
const belowLinkCredit = 1900
