package transfer

import (
	"slices"
	"strings"
	"testing"
	"time"

	"warren/broker"
	"warren/broker/brokertest"
	"warren/internal/budget"
	"warren/internal/costtest"
	"warren/internal/longtest"
	"warren/internal/tuning"
	"warren/mq"
)

// withSmallBudget runs a test on nodes with the smallest memory budget. Afterwards it checks that no memory
// is still reserved for handovers.
func withSmallBudget(t *testing.T, groups int, l tuning.Limits, test func(t *testing.T, h *brokertest.Cluster)) {
	t.Helper()
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.BuildCluster(t, 3, groups, 0, func(_ int, o *broker.Options) { o.Budget, o.Limits = budget.New(0), l })
		h.AwaitLeaders(t)
		test(t, h)
		brokertest.AdvanceTime(10 * time.Second)
		for _, n := range h.Nodes {
			if used := n.Parts().Transit.Account.Used(); used != 0 {
				t.Errorf("%s still reserves %d bytes for handovers, want 0", n.ID, used)
			}
		}
	})
}

func atLeastOnceArgs(extraArgs ...any) mq.Table {
	return brokertest.DeadLetterArgs(append(extraArgs, "x-dead-letter-strategy", "at-least-once", "x-overflow", "reject-publish")...)
}

func TestWaitingDeadLettersTakeLittleMemory(t *testing.T) {
	longtest.Require(t, "needs 100,000 messages to tell their cost from the fixed cost")
	const n, bytesPerLetterMax = 100_000, 8 // the limit covers all three replicas
	// A full outbox takes 2 MiB, and scheduling decides whether pooled buffers of up to 1 MiB more are in use.
	// The heap therefore grows by 1.5 to 3 MB. One record for each letter would add 4.8 MB.
	const fixedBytesMax = 4 << 20
	for _, reason := range []string{"full", "missing", "leaderless"} {
		t.Run(reason, func(t *testing.T) {
			withSmallBudget(t, 2, tuning.Limits{WithdrawnMax: 512}, func(t *testing.T, h *brokertest.Cluster) {
				s := h.Nodes[0].Connect(t)
				s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: atLeastOnceArgs("x-message-ttl", int32(600_000))})
				switch reason {
				case "full":
					s.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: brokertest.RejectPublishArgs(0)})
				case "leaderless":
					h.Nodes[1].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true}) // in the other group
					h.RemoveLeader(2)
				}
				s.PublishBacklog(t, "q", n)
				before := costtest.LiveHeapBytes()
				brokertest.AdvanceTime(11 * time.Minute)
				if heapGrowth := costtest.LiveHeapBytes() - before; heapGrowth > n*bytesPerLetterMax+fixedBytesMax {
					t.Errorf("a waiting dead letter takes %d bytes more than a message in a backlog", heapGrowth/n)
				}
				if q := h.Nodes[0].View().Queue("/", "q"); h.Nodes[0].State(t, q.Group).Queue(q.ID).Count() != n || !h.Nodes[0].State(t, q.Group).Queue(q.ID).HasHandovers() {
					t.Error("the dead letters are not waiting in their queue")
				}
			})
		})
	}
}

// Every second message expires, and the others are pushed out by the length limit.
func TestDeadLettersWithAlternatingReasonsTakeLittleMemory(t *testing.T) {
	longtest.Require(t, "needs 30,000 messages to tell their cost from the fixed cost")
	withSmallBudget(t, 2, tuning.Limits{WithdrawnMax: 512}, func(t *testing.T, h *brokertest.Cluster) {
		const n = 30_000
		brokertest.SetUpDeadLettering(t, h)
		s, acks := h.Nodes[0].Connect(t), brokertest.NewConfirms()
		h.RemoveLeader(2)
		for i := range n {
			p := &mq.Publish{Content: mq.NewContent("", "q", []byte{0, 0}, 0), ExpirationMs: []int64{-1, 1}[i%2], Confirm: acks, Tag: uint64(i)}
			if _, err := s.Publish(t.Context(), p); err != nil {
				t.Fatal(err)
			}
		}
		s.Flush()
		brokertest.AdvanceTime(time.Second)
		before := costtest.LiveHeapBytes()
		h.Administer(brokertest.PolicyOf("^q$", "max-length", int64(0)))
		brokertest.AdvanceTime(10 * time.Second)
		if heapGrowth := costtest.LiveHeapBytes() - before; heapGrowth > 400*n { // about 210 bytes, mostly in the test's log; one object for each letter would add 500
			t.Errorf("a waiting dead letter takes %d bytes", heapGrowth/n)
		}
		h.SetLeader(2, h.Nodes[1])
		brokertest.AdvanceTime(10 * time.Second)
		s.WantReady(t, "dead", n)
	})
}

func TestWaitingDeadLettersSurviveFailoverAndDeletion(t *testing.T) {
	withSmallBudget(t, 2, tuning.Limits{WithdrawnMax: 8}, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[0].Connect(t)
		s.MustChange(t, mq.QueueDeclare{Name: "q", Durable: true, Args: atLeastOnceArgs("x-message-ttl", int32(1))},
			mq.QueueDeclare{Name: "dead", Durable: true, Args: brokertest.RejectPublishArgs(50)})
		want := s.PublishNumbers(t, "q", 1000)
		brokertest.AdvanceTime(10 * time.Second)
		q := h.Nodes[0].View().Queue("/", "q")
		h.SetLeader(q.Group, h.Nodes[2])
		brokertest.AdvanceTime(10 * time.Second)
		s.MustChange(t, mq.QueueDelete{Name: "q"})
		brokertest.WantSameElements(t, s.GetUntilIdle(t, "dead"), want)
		if h.Nodes[2].State(t, q.Group).Queue(q.ID) != nil {
			t.Error("the deleted queue is still in its group")
		}
	})
}

func TestLeaderlessDestinationBoundsMemory(t *testing.T) {
	withSmallBudget(t, 2, tuning.Limits{}, func(t *testing.T, h *brokertest.Cluster) {
		const n, size = 200, 100 << 10
		brokertest.SetUpDeadLettering(t, h, "x-message-ttl", int32(1))
		s := h.Nodes[0].Connect(t)
		s.MustChange(t, mq.QueueDeclare{Name: "near", Durable: true},
			mq.QueueDeclare{Name: "other", Durable: true, Args: brokertest.Args("x-message-ttl", int32(1), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "near")})
		h.RemoveLeader(2)
		var want []string
		for i := range n {
			want = append(want, strings.Repeat("x", size+i))
			s.PublishTo(t, "", "q", want[i], -1)
		}
		brokertest.AdvanceTime(10 * time.Second)
		s.PublishNumbers(t, "other", 1)
		brokertest.AdvanceTime(time.Second)
		s.WantReady(t, "near", 1)
		for _, node := range h.Nodes {
			if got := int64(node.OutboxBytes()); got > 3*node.Parts().Transit.Account.Limit() {
				t.Errorf("%s has %d bytes in its outboxes, want at most three times the handover budget", node.ID, got)
			}
		}
		h.SetLeader(2, h.Nodes[1])
		if got := s.GetUntilIdle(t, "dead"); !slices.Equal(got, want) {
			t.Errorf("got %d dead letters, want %d in the original order", len(got), n)
		}
	})
}

func TestHandoversWaitForBudget(t *testing.T) {
	withSmallBudget(t, 2, tuning.Limits{}, func(t *testing.T, h *brokertest.Cluster) {
		brokertest.SetUpDeadLettering(t, h, "x-message-ttl", int32(1))
		s := h.Nodes[0].Connect(t)
		for _, n := range h.Nodes {
			n.Parts().Transit.Account.Add(1 << 30)
		}
		want := s.PublishNumbers(t, "q", 3000)
		brokertest.AdvanceTime(time.Second)
		s.WantReady(t, "dead", 0)
		for _, n := range h.Nodes {
			n.Parts().Transit.Account.Release(1 << 30)
		}
		if got := s.GetUntilIdle(t, "dead"); !slices.Equal(got, want) {
			t.Errorf("got %d dead letters, want %d in the original order", len(got), len(want))
		}
	})
}

func TestDeadLettersToTransientQueueWaitForMemoryAlarm(t *testing.T) {
	withSmallBudget(t, 1, tuning.Limits{WithdrawnMax: 8}, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[1].Connect(t)
		s.MustChange(t, mq.QueueDeclare{Name: "dead", Exclusive: true}, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.DeadLetterArgs("x-message-ttl", int32(60_000))})
		want := s.PublishNumbers(t, "q", 1000)
		h.Nodes[1].SetAlarm(mq.Alarm{Memory: true, Text: "low on memory"})
		brokertest.AdvanceTime(2 * time.Minute)
		s.WantReady(t, "dead", 0)
		h.Nodes[1].SetAlarm(mq.Alarm{Disk: true, Text: "low on disk"})
		if got := s.GetUntilIdle(t, "dead"); !slices.Equal(got, want) {
			t.Errorf("got %d dead letters, want %d in the original order", len(got), len(want))
		}
	})
}

func TestLocalDeadLettersProceedDuringMemoryAlarm(t *testing.T) {
	withSmallBudget(t, 1, tuning.Limits{}, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[1].Connect(t)
		s.MustChange(t, mq.QueueDeclare{Name: "dead", Exclusive: true}, mq.QueueDeclare{Name: "q", Exclusive: true, Args: brokertest.DeadLetterArgs("x-message-ttl", int32(60_000))})
		want := s.PublishNumbers(t, "q", 2000)
		h.Nodes[1].SetAlarm(mq.Alarm{Memory: true, Text: "low on memory"})
		brokertest.AdvanceTime(2 * time.Minute)
		if got := s.GetUntilIdle(t, "dead"); !slices.Equal(got, want) {
			t.Errorf("got %d dead letters, want %d in the original order", len(got), len(want))
		}
	})
}
