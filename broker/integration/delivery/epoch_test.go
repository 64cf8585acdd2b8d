package delivery

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/mq"
)

func consumeInEpoch(t *testing.T, s *brokertest.Client, epoch uint64, prefetch uint32) *brokertest.Inbox {
	t.Helper()
	in := brokertest.NewInbox()
	s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Epoch: epoch, Prefetch: prefetch}, in)
	return in
}

// expectSeqs checks the seqs of all deliveries. A redelivery has the suffix r, and one with the note 2 R.
func expectSeqs(t *testing.T, i *brokertest.Inbox, want string) {
	t.Helper()
	brokertest.AdvanceTime(3 * time.Second)
	var got []string
	for _, d := range i.All() {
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

func expectSuperseded(t *testing.T, i *brokertest.Inbox) {
	t.Helper()
	brokertest.AdvanceTime(3 * time.Second)
	i.Mu.Lock()
	defer i.Mu.Unlock()
	expectResourceLocked(t, i.CancelErr)
}

func expectResourceLocked(t *testing.T, err error) {
	t.Helper()
	if e, ok := errors.AsType[*mq.Error](err); !ok || e.Code != mq.ResourceLocked {
		t.Fatalf("got the error %v, want RESOURCE_LOCKED", err)
	}
}

func TestHigherEpochTakesOver(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[1].Connect(t)
		fillQueue(t, s, 4, nil)
		old := consumeInEpoch(t, s, 5, 3)
		expectSeqs(t, old, "1 2 3")
		s.MustSettle(t, mq.Ack, old.All()[1])
		expectSeqs(t, old, "1 2 3 4")
		expectSeqs(t, consumeInEpoch(t, h.Nodes[2].Connect(t), 6, 0), "1r 3r 4r")
		expectSuperseded(t, old)
		h.SetLeader(1, h.Nodes[1])
		_, err := s.Consume(t.Context(), mq.ConsumeSpec{Queue: "q", Epoch: 5}, brokertest.NewInbox())
		expectResourceLocked(t, err)
	})
}

func TestNewLeaderRefusesResumeOfOlderEpoch(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[2].Connect(t)
		fillQueue(t, s, 2, nil)
		old := consumeInEpoch(t, h.Nodes[1].Connect(t), 1, 0)
		expectSeqs(t, old, "1 2")
		h.Disconnect(h.Nodes[0], h.Nodes[1])
		expectSeqs(t, consumeInEpoch(t, s, 2, 0), "1r 2r")
		s.Close()
		h.SetLeader(1, h.Nodes[2])
		expectSuperseded(t, old)
		expectSeqs(t, consumeInEpoch(t, h.Nodes[2].Connect(t), 2, 0), "1r 2r")
		expectSeqs(t, old, "1 2")
	})
}

func TestConsumeWaitsForCommitOfEpoch(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[2].Connect(t)
		fillQueue(t, s, 1, nil)
		h.SetCommitDelay(1, 200*time.Millisecond)
		consumeInEpoch(t, s, 9, 0)
		if got := h.Nodes[0].State(t, 1).Queue(h.Nodes[0].View().Queue("/", "q").ID).Epoch(); got != 9 {
			t.Errorf("the committed epoch is %d, want 9", got)
		}
	})
}

func TestNoteFollowsMessage(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[2].Connect(t)
		fillQueue(t, s, 2, nil)
		publishRepeated(t, s, "q", 1, lentBody("large"))
		in, c := consumeInEpoch(t, s, 1, 0), brokertest.NewConfirms()
		expectSeqs(t, in, "1 2 3")
		held := []mq.Held{in.All()[0].Held(), in.All()[2].Held()}
		if err := s.Settle(t.Context(), mq.Settlement{Verdict: mq.Keep, Note: 2, Held: held, Confirm: c, Tag: 1}); err != nil {
			t.Fatal(err)
		}
		s.Flush()
		if brokertest.AdvanceTime(time.Second); c.Outcome(1) != mq.Confirmed {
			t.Fatalf("the note has the outcome %v", c.Outcome(1))
		}
		g := h.GroupOf("q")
		h.RestoreFromOwnSnapshot(g, h.Nodes[2])
		h.SetLeader(g, h.Nodes[2])
		expectSeqs(t, in, "1 2 3") // they are still held
		if err := h.RelocateQueue(t, h.Nodes[2], "q", 3-g); err != nil {
			t.Fatal(err)
		}
		expectSeqs(t, consumeInEpoch(t, h.Nodes[1].Connect(t), 2, 0), "1R 2r 3R")
		expectSuperseded(t, in)
	})
}

func TestEpochKeepsDeliveredMessages(t *testing.T) {
	for name, c := range map[string]struct {
		args mq.Table
		want string
	}{
		"TTL":            {brokertest.Args("x-message-ttl", int32(20_000)), "1r"},
		"length limit":   {brokertest.Args("x-max-length", int32(2)), "1r 4"},
		"delivery limit": {brokertest.Args("x-queue-type", "quorum", "x-delivery-limit", int32(0)), "1r 2 3 4"},
		"timeout":        {brokertest.Args("x-consumer-timeout", int32(1000)), "1r 2 3 4"},
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
				s := h.Nodes[2].Connect(t)
				fillQueue(t, s, 1, c.args)
				expectSeqs(t, consumeInEpoch(t, s, 1, 0), "1")
				s.Close()
				brokertest.AdvanceTime(time.Second)
				s = h.Nodes[1].Connect(t)
				publishConfirmed(t, s, 3)
				h.SetLeader(1, h.Nodes[1]) // it must know that only the first message was delivered
				brokertest.AdvanceTime(30 * time.Second)
				expectSeqs(t, consumeInEpoch(t, s, 2, 0), c.want)
			})
		})
	}
}
