package broker

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"warren/mq"
)

func (s *client) consumeInEpoch(t *testing.T, epoch uint64, prefetch uint32) *inbox {
	t.Helper()
	in := newInbox()
	s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Epoch: epoch, Prefetch: prefetch}, in)
	return in
}

// expectSeqs checks the seqs of all deliveries. A redelivery has the suffix r, and one with the note 2 R.
func (i *inbox) expectSeqs(t *testing.T, want string) {
	t.Helper()
	elapse(3 * time.Second)
	var got []string
	for _, d := range i.all() {
		switch {
		case d.Note == 2:
			got = append(got, fmt.Sprint(d.Seq, "R"))
		case d.Redelivered:
			got = append(got, fmt.Sprint(d.Seq, "r"))
		default:
			got = append(got, fmt.Sprint(d.Seq))
		}
	}
	if got := strings.Join(got, " "); got != want {
		t.Fatalf("got the deliveries %q, want %q", got, want)
	}
}

func (i *inbox) expectSuperseded(t *testing.T) {
	t.Helper()
	elapse(3 * time.Second)
	i.mu.Lock()
	defer i.mu.Unlock()
	expectResourceLocked(t, i.cancelErr)
}

func expectResourceLocked(t *testing.T, err error) {
	t.Helper()
	if e, ok := errors.AsType[*mq.Error](err); !ok || e.Code != mq.ResourceLocked {
		t.Fatalf("got the error %v, want RESOURCE_LOCKED", err)
	}
}

func TestHigherEpochTakesOver(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s := h.nodes[1].open(t)
		s.fillQueue(t, 4, nil)
		old := s.consumeInEpoch(t, 5, 3)
		old.expectSeqs(t, "1 2 3")
		s.settle(t, mq.Ack, old.all()[1])
		old.expectSeqs(t, "1 2 3 4")
		h.nodes[2].open(t).consumeInEpoch(t, 6, 0).expectSeqs(t, "1r 3r 4r")
		old.expectSuperseded(t)
		h.setLeader(1, h.nodes[1])
		_, err := s.Consume(t.Context(), mq.ConsumeSpec{Queue: "q", Epoch: 5}, newInbox())
		expectResourceLocked(t, err)
	})
}

func TestNewLeaderRefusesResumeOfOlderEpoch(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s := h.nodes[2].open(t)
		s.fillQueue(t, 2, nil)
		old := h.nodes[1].open(t).consumeInEpoch(t, 1, 0)
		old.expectSeqs(t, "1 2")
		h.disconnect(h.nodes[0], h.nodes[1])
		s.consumeInEpoch(t, 2, 0).expectSeqs(t, "1r 2r")
		s.Close()
		h.setLeader(1, h.nodes[2])
		old.expectSuperseded(t)
		h.nodes[2].open(t).consumeInEpoch(t, 2, 0).expectSeqs(t, "1r 2r")
		old.expectSeqs(t, "1 2")
	})
}

func TestConsumeWaitsForCommitOfEpoch(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s := h.nodes[2].open(t)
		s.fillQueue(t, 1, nil)
		h.setCommitDelay(1, 200*time.Millisecond)
		s.consumeInEpoch(t, 9, 0)
		if got := h.nodes[0].state(t, 1).Queue(h.nodes[0].View().Queue("/", "q").ID).Epoch(); got != 9 {
			t.Errorf("the committed epoch is %d, want 9", got)
		}
	})
}

func TestNoteFollowsMessage(t *testing.T) {
	atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		s := h.nodes[2].open(t)
		s.fillQueue(t, 2, nil)
		s.publishRepeated(t, "q", 1, lentBody("large"))
		in, c := s.consumeInEpoch(t, 1, 0), newConfirms()
		in.expectSeqs(t, "1 2 3")
		held := []mq.Held{in.all()[0].Held(), in.all()[2].Held()}
		if err := s.Settle(t.Context(), mq.Settlement{Verdict: mq.Keep, Note: 2, Held: held, Confirm: c, Tag: 1}); err != nil {
			t.Fatal(err)
		}
		s.Flush()
		if elapse(time.Second); c.outcome(1) != mq.Confirmed {
			t.Fatalf("the note has the outcome %v", c.outcome(1))
		}
		g := h.groupOf("q")
		h.restoreFromOwnSnapshot(g, h.nodes[2])
		h.setLeader(g, h.nodes[2])
		in.expectSeqs(t, "1 2 3") // they are still held
		if err := h.relocateQueue(t, h.nodes[2], "q", 3-g); err != nil {
			t.Fatal(err)
		}
		h.nodes[1].open(t).consumeInEpoch(t, 2, 0).expectSeqs(t, "1R 2r 3R")
		in.expectSuperseded(t)
	})
}

func TestEpochKeepsDeliveredMessages(t *testing.T) {
	for name, c := range map[string]struct {
		args mq.Table
		want string
	}{
		"TTL":            {args("x-message-ttl", int32(20_000)), "1r"},
		"length limit":   {args("x-max-length", int32(2)), "1r 4"},
		"delivery limit": {args("x-queue-type", "quorum", "x-delivery-limit", int32(0)), "1r 2 3 4"},
		"timeout":        {args("x-consumer-timeout", int32(1000)), "1r 2 3 4"},
	} {
		t.Run(name, func(t *testing.T) {
			atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
				s := h.nodes[2].open(t)
				s.fillQueue(t, 1, c.args)
				s.consumeInEpoch(t, 1, 0).expectSeqs(t, "1")
				s.Close()
				elapse(time.Second)
				s = h.nodes[1].open(t)
				s.publishConfirmed(t, 3)
				h.setLeader(1, h.nodes[1]) // it must know that only the first message was delivered
				elapse(30 * time.Second)
				s.consumeInEpoch(t, 2, 0).expectSeqs(t, c.want)
			})
		})
	}
}
