package transfer

import (
	"strings"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/internal/tuning"
	"warren/mq"
)

// fullQueue is the full queue "q", to which the queue "source" dead-letters.
type fullQueue struct {
	*brokertest.Client
	t *testing.T
}

// newFullQueue limits the queue to one message of one byte, and fills it with "0".
func newFullQueue(t *testing.T, h *brokertest.Cluster) fullQueue {
	q := fullQueue{h.Nodes[0].Connect(t), t}
	q.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-max-length-bytes", int32(1), "x-overflow", "reject-publish")})
	q.MustDeclare(t, mq.QueueDeclare{Name: "source", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "q")})
	q.PublishTo(t, "", "q", "0", -1)
	return q
}

func (q fullQueue) deadLetter(bodies ...string) {
	for _, body := range bodies {
		q.PublishTo(q.t, "", "source", body, -1)
		q.MustSettle(q.t, mq.Discard, q.MustGet(q.t, "source"))
	}
	brokertest.AdvanceTime(20 * time.Second)
}

// want takes one message for each letter. A publisher sends "x" whenever the line has had time to take the free place.
func (q fullQueue) want(letters string) {
	q.t.Helper()
	got := ""
	for len(got) < len(letters) {
		got += string(q.MustGet(q.t, "q").Content.Body())
		brokertest.AdvanceTime(50 * time.Millisecond)
		q.MustPublish(q.t, "q", "x", brokertest.NewConfirms(), 1)
		q.Flush()
		brokertest.AdvanceTime(50 * time.Millisecond)
	}
	if got != letters {
		q.t.Errorf("got %q, want %q", got, letters)
	}
}

func TestDeadLettersGetFreePlacesInOrder(t *testing.T) {
	for name, event := range map[string]func(*testing.T, *brokertest.Cluster){
		"no event": func(*testing.T, *brokertest.Cluster) {},
		"failover": func(_ *testing.T, h *brokertest.Cluster) {
			h.SetLeader(1, h.Nodes[1])
			brokertest.AdvanceTime(100 * time.Millisecond)
		},
		"move": func(t *testing.T, h *brokertest.Cluster) { h.RelocateWithLag(t, h.Nodes[2], 2)() },
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
				q := newFullQueue(t, h)
				q.deadLetter("1", "2", "3", "4")
				event(t, h)
				q.want("012x3x4x")
			})
		})
	}
}

func TestLineUsesPlacesOfPublisherThatHasGone(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		q := newFullQueue(t, h)
		q.deadLetter("1", "2", "3", "4")
		q.want("01")
		q.MustGet(t, "q")
		brokertest.AdvanceTime(2 * time.Second)
		q.want("34")
	})
}

func TestBacklogAndPublisherShareFullQueue(t *testing.T) {
	for _, publishesPerGet := range []float64{0.1, 3} {
		brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
			const gets = 300
			s := h.Nodes[0].Connect(t)
			s.MustChange(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: brokertest.RejectPublishArgs(10)},
				mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.DeadLetterArgs("x-message-ttl", int32(1))})
			s.PublishNumbers(t, "q", 2*gets)
			published, live := 0.0, 0.0
			for i := range gets {
				brokertest.AdvanceTime(10 * time.Millisecond)
				for ; published < float64(i)*publishesPerGet; published++ {
					s.MustPublish(t, "dead", "live", brokertest.NewConfirms(), 1)
				}
				if string(s.MustGet(t, "dead").Content.Body()) == "live" {
					live++
				}
			}
			if live < 0.8*min(published, gets/2) || live > gets/2 {
				t.Errorf("%v of %v publishes got one of %d places, want nearly all, up to half of the places", live, published, gets)
			}
		})
	}
}

func TestLargePublishGetsPlaceBesideSmallDeadLetters(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s, large := h.Nodes[0].Connect(t), strings.Repeat("x", 30)
		s.MustChange(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: brokertest.Args("x-max-length-bytes", int32(40), "x-overflow", "reject-publish")},
			mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.DeadLetterArgs("x-message-ttl", int32(1))})
		s.PublishNumbers(t, "q", 200)
		for range 100 {
			brokertest.AdvanceTime(300 * time.Millisecond)
			s.MustPublish(t, "dead", large, brokertest.NewConfirms(), 1)
			if string(s.MustGet(t, "dead").Content.Body()) == large {
				return
			}
		}
		t.Error("every publish was refused")
	})
}

func TestLineUsesPartOfPlaceWhosePublisherHasGone(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[0].Connect(t)
		s.MustChange(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: brokertest.Args("x-max-length-bytes", int32(5), "x-overflow", "reject-publish")},
			mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.DeadLetterArgs("x-message-ttl", int32(1))})
		s.PublishNumbers(t, "q", 10)
		brokertest.AdvanceTime(time.Second)
		s.MustPublish(t, "dead", "large", brokertest.NewConfirms(), 1)
		for range 3 {
			s.MustGet(t, "dead")
			brokertest.AdvanceTime(100 * time.Millisecond)
		}
		brokertest.AdvanceTime(10 * time.Second)
		s.WantReady(t, "dead", 5)
	})
}

func TestBacklogIsNotDroppedWhileConsumerKeepsUp(t *testing.T) {
	brokertest.WithLimits(t, tuning.Limits{RefusedMax: 4, RefusedWaitMs: 5000}, func(t *testing.T, h *brokertest.Cluster) {
		const n = 200
		s, in := h.Nodes[0].Connect(t), brokertest.NewInbox()
		s.MustChange(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: brokertest.RejectPublishArgs(2)},
			mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.DeadLetterArgs("x-message-ttl", int32(1))})
		s.PublishNumbers(t, "q", n)
		brokertest.AdvanceTime(time.Second)
		h.SetCommitDelay(h.GroupOf("dead"), 200*time.Millisecond)
		s.MustConsume(t, mq.ConsumeSpec{Queue: "dead", Prefetch: 2}, in)
		acknowledged := 0
		for range 6000 {
			brokertest.AdvanceTime(10 * time.Millisecond)
			for _, d := range in.All()[acknowledged:] {
				s.MustSettle(t, mq.Ack, d)
				acknowledged++
			}
		}
		if acknowledged != n {
			t.Errorf("got %d of %d dead letters", acknowledged, n)
		}
	})
}

func TestGroupKeepsItsPlaceInLineThroughAFailover(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		q, view := newFullQueue(t, h), h.Nodes[0].View
		h.RelocateWithLag(t, h.Nodes[2], 2)()
		h.SetLeader(2, h.Nodes[1])
		brokertest.AdvanceTime(time.Second)
		h.Nodes[1].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "later", Durable: true, Args: view().Queue("/", "source").Args})
		group := view().Queue("/", "source").Group
		if group == view().Queue("/", "q").Group || group == view().Queue("/", "later").Group {
			t.Fatal("the source must have a group of its own")
		}
		q.deadLetter("1", "2")
		q.PublishTo(t, "", "later", "3", -1)
		q.MustSettle(t, mq.Discard, q.MustGet(t, "later"))
		brokertest.AdvanceTime(time.Second)
		for _, n := range h.Nodes[1:] {
			h.SetLeader(group, n)
			brokertest.AdvanceTime(time.Second)
		}
		q.want("012x3x")
	})
}

func TestOversizedDeadLetterEntersAloneAndInOrder(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		q := newFullQueue(t, h)
		q.deadLetter("too large", "1", "2")
		q.want("0too large1x2x")
	})
}

func TestLeaderWaitsForRulesOfNewQueue(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		h.SetLeader(1, h.Nodes[1])
		s := h.Nodes[0].Connect(t)
		catchUp := h.Lag(mq.MetadataGroup, h.Nodes[1])
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-max-length", int32(1), "x-overflow", "reject-publish")})
		for range 3 {
			s.MustPublish(t, "q", "m", brokertest.NewConfirms(), 1)
		}
		s.Flush()
		brokertest.AdvanceTime(100 * time.Millisecond)
		catchUp()
		brokertest.AdvanceTime(time.Second)
		got := s.ReadyCount(t, "q")
		if got != 1 {
			t.Errorf("a queue with a limit of 1 has %d messages", got)
		}
	})
}

func TestUnavailableQueueDoesNotStallTheLineOfAnother(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		q := newFullQueue(t, h)
		h.Nodes[2].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "remote"})
		q.MustChange(t, mq.QueueDeclare{Name: "fanning", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "amq.fanout")},
			mq.QueueBind{Queue: "q", Exchange: "amq.fanout"}, mq.QueueBind{Queue: "remote", Exchange: "amq.fanout"})
		q.deadLetter("1")
		q.PublishTo(t, "", "fanning", "f", -1)
		defer h.Nodes[2].Pause()()
		q.MustSettle(t, mq.Discard, q.MustGet(t, "fanning"))
		q.deadLetter("2")
		q.want("01fx2x")
	})
}
