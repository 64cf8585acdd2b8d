package broker

import (
	"testing"
	"time"

	"warren/mq"
)

// fullQueue is the full queue "q", to which the queue "source" dead-letters.
type fullQueue struct {
	*client
	t *testing.T
}

// newFullQueue limits the queue to one message of one byte, and fills it with "0".
func newFullQueue(t *testing.T, h *testCluster) fullQueue {
	q := fullQueue{h.nodes[0].open(t), t}
	q.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-max-length-bytes", int32(1), "x-overflow", "reject-publish")})
	q.mustDeclare(t, mq.QueueDeclare{Name: "source", Durable: true, Args: args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "q")})
	q.publishTo(t, "", "q", "0", -1)
	return q
}

func (q fullQueue) deadLetter(bodies ...string) {
	for _, body := range bodies {
		q.publishTo(q.t, "", "source", body, -1)
		q.settle(q.t, mq.Discard, q.mustGet(q.t, "source"))
	}
	advanceTime(20 * time.Second)
}

// want takes one message for each letter, and tries to fill each free place with "x".
func (q fullQueue) want(letters string) {
	q.t.Helper()
	got := ""
	for range letters {
		got += string(q.mustGet(q.t, "q").Content.Body())
		q.mustPublish(q.t, "q", "x", newConfirms(), 1)
		q.Flush()
		advanceTime(50 * time.Millisecond)
	}
	if got != letters {
		q.t.Errorf("got %q, want %q", got, letters)
	}
}

func TestDeadLettersGetFreePlacesInOrder(t *testing.T) {
	for name, event := range map[string]func(*testing.T, *testCluster){
		"no event": func(*testing.T, *testCluster) {},
		"failover": func(_ *testing.T, h *testCluster) {
			h.setLeader(1, h.nodes[1])
			advanceTime(100 * time.Millisecond)
		},
		"move": func(t *testing.T, h *testCluster) { h.relocateWithLag(t, h.nodes[2], 2)() },
	} {
		t.Run(name, func(t *testing.T) {
			atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
				q := newFullQueue(t, h)
				q.deadLetter("1", "2", "3", "4")
				event(t, h)
				q.want("01234x")
			})
		})
	}
}

func TestGroupKeepsItsPlaceInLineThroughAFailover(t *testing.T) {
	atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		q, view := newFullQueue(t, h), h.nodes[0].View
		h.relocateWithLag(t, h.nodes[2], 2)()
		h.setLeader(2, h.nodes[1])
		advanceTime(time.Second)
		h.nodes[1].open(t).mustDeclare(t, mq.QueueDeclare{Name: "later", Durable: true, Args: view().Queue("/", "source").Args})
		group := view().Queue("/", "source").Group
		if group == view().Queue("/", "q").Group || group == view().Queue("/", "later").Group {
			t.Fatal("the source must have a group of its own")
		}
		q.deadLetter("1", "2")
		q.publishTo(t, "", "later", "3", -1)
		q.settle(t, mq.Discard, q.mustGet(t, "later"))
		advanceTime(time.Second)
		for _, n := range h.nodes[1:] {
			h.setLeader(group, n)
			advanceTime(time.Second)
		}
		q.want("0123x")
	})
}

func TestOversizedDeadLetterDoesNotBlockTheLine(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		q := newFullQueue(t, h)
		q.deadLetter("too large", "1", "2")
		q.want("012x")
	})
}

func TestLeaderWaitsForRulesOfNewQueue(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		h.setLeader(1, h.nodes[1])
		s := h.nodes[0].open(t)
		catchUp := h.lag(mq.MetadataGroup, h.nodes[1])
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-max-length", int32(1), "x-overflow", "reject-publish")})
		for range 3 {
			s.mustPublish(t, "q", "m", newConfirms(), 1)
		}
		s.Flush()
		advanceTime(100 * time.Millisecond)
		catchUp()
		advanceTime(time.Second)
		got := s.readyCount(t, "q")
		if got != 1 {
			t.Errorf("a queue with a limit of 1 has %d messages", got)
		}
	})
}

func TestUnavailableQueueDoesNotStallTheLineOfAnother(t *testing.T) {
	atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		q := newFullQueue(t, h)
		h.nodes[2].open(t).mustDeclare(t, mq.QueueDeclare{Name: "remote"})
		q.mustChange(t, mq.QueueDeclare{Name: "fanning", Durable: true, Args: args("x-dead-letter-exchange", "amq.fanout")},
			mq.QueueBind{Queue: "q", Exchange: "amq.fanout"}, mq.QueueBind{Queue: "remote", Exchange: "amq.fanout"})
		q.deadLetter("1")
		q.publishTo(t, "", "fanning", "f", -1)
		defer h.nodes[2].pause()()
		q.settle(t, mq.Discard, q.mustGet(t, "fanning"))
		q.deadLetter("2")
		q.want("012x")
	})
}
