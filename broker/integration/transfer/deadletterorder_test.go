package transfer

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/format"
)

func TestUnreadableDeadLetterBlocksOnlyItsQueue(t *testing.T) {
	h := brokertest.NewPagingCluster(t, 3, 2, brokertest.TinyMemory)
	brokertest.SetUpDeadLettering(t, h)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "other", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "dlx")})
	if got := h.Nodes[0].View().Queue("/", "other").Group; got != 1 {
		t.Fatalf("the other queue is in group %d, want 1", got)
	}
	s.PublishBacklog(t, "q", 2000)
	h.AwaitPageOut(t)
	h.Nodes[0].CorruptSegments(t, 1)
	h.Administer(brokertest.PolicyOf("^q$", "max-length", int64(10)))
	testwait.For(t, "the damage to be noticed", func() bool { return h.Nodes[0].Shard(1).Damaged() != nil })
	s.PublishTo(t, "", "other", "of the other queue", 1)
	testwait.For(t, "the other queue's dead letter", func() bool { return s.ReadyCount(t, "dead") == 1 })
	if d := s.MustGet(t, "dead"); string(d.Content.Body()) != "of the other queue" {
		t.Errorf("body = %q, want %q", d.Content.Body(), "of the other queue")
	}
}

func TestScatteredDelayedMessagesReadFromDisk(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewPagingCluster(t, 3, 2, brokertest.TinyMemory)
		brokertest.SetUpDelayedExchange(t, h)
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "free", Durable: true})
		const count = 500
		order := rand.New(rand.NewPCG(3, 4)).Perm(count)
		due := h.Nodes[0].Parts().NowMs() + 1500
		for i := range count {
			delay := due + int64(order[i]) - h.Nodes[0].Parts().NowMs()
			s.PublishWithHeaders(t, "later", "k", fmt.Sprint(i), brokertest.Args(format.DelayHeader, max(1, delay)))
		}
		s.PublishBacklog(t, "free", 2000)
		testwait.For(t, "all delayed messages", func() bool { return s.ReadyCount(t, "q") == count })
		seen := map[string]bool{}
		for _, b := range s.GetAll(t, "q") {
			seen[b] = true
		}
		if len(seen) != count {
			t.Errorf("%d of %d messages arrived", len(seen), count)
		}
	})
}

func TestDeadLetterOrderAcrossFailover(t *testing.T) {
	for commits := 1; commits <= 4; commits++ { // fail over after the commit of the rejects, and after each stage of the handovers
		t.Run(fmt.Sprint(commits, " entries"), func(t *testing.T) {
			brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
				brokertest.SetUpDeadLettering(t, h)
				s := h.Nodes[2].Connect(t)
				s.PublishNumbers(t, "q", 5)
				_, all := s.ConsumeUnacked(t, "q", 5)
				brokertest.AdvanceTime(time.Second)
				l := h.Groups[1]
				l.Mu.Lock()
				maxEntries := len(l.Entries) + commits
				l.ShouldFail = func() bool { return l.Leader == h.Nodes[0].ID && len(l.Entries) >= maxEntries }
				l.Mu.Unlock()
				s.MustSettle(t, mq.Discard, all[4], all[2], all[0])
				brokertest.AdvanceTime(time.Second)
				h.SetLeader(1, h.Nodes[1])
				if got, want := s.GetUntilIdle(t, "dead"), []string{"4", "2", "0"}; !slices.Equal(got, want) {
					t.Errorf("got %q, want %q", got, want)
				}
			})
		})
	}
}
