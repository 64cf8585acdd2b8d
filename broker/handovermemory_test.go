package broker

import (
	"slices"
	"strings"
	"testing"
	"time"

	"warren/internal/budget"
	"warren/internal/costtest"
	"warren/internal/longtest"
	"warren/internal/tuning"
	"warren/mq"
)

// withSmallBudget runs a test on nodes with the smallest memory budget. Afterwards it checks that no memory
// is still reserved for handovers.
func withSmallBudget(t *testing.T, groups int, l tuning.Limits, test func(t *testing.T, h *testCluster)) {
	t.Helper()
	runSimulated(t, func(t *testing.T) {
		h := buildCluster(t, 3, groups, 0, func(_ int, o *Options) { o.Budget, o.Limits = budget.New(0), l }).withNewestLevel(t)
		h.awaitLeaders(t)
		test(t, h)
		advanceTime(10 * time.Second)
		for _, n := range h.nodes {
			if used := n.transit.Account.Used(); used != 0 {
				t.Errorf("%s still reserves %d bytes for handovers, want 0", n.id, used)
			}
		}
	})
}

func atLeastOnceArgs(extraArgs ...any) mq.Table {
	return deadLetterArgs(append(extraArgs, "x-dead-letter-strategy", "at-least-once", "x-overflow", "reject-publish")...)
}

func TestWaitingDeadLettersTakeLittleMemory(t *testing.T) {
	longtest.Require(t, "needs 100,000 messages to tell their cost from the fixed cost")
	const n, bytesPerLetterMax = 100_000, 8 // the limit covers all three replicas
	// A full outbox takes 2 MiB, and scheduling decides whether pooled buffers of up to 1 MiB more are in use.
	// The heap therefore grows by 1.5 to 3 MB. One record for each letter would add 4.8 MB.
	const fixedBytesMax = 4 << 20
	for _, reason := range []string{"full", "missing", "leaderless"} {
		t.Run(reason, func(t *testing.T) {
			withSmallBudget(t, 2, tuning.Limits{WithdrawnMax: 512}, func(t *testing.T, h *testCluster) {
				s := h.nodes[0].open(t)
				s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: atLeastOnceArgs("x-message-ttl", int32(600_000))})
				switch reason {
				case "full":
					s.mustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: rejectPublishArgs(0)})
				case "leaderless":
					h.nodes[1].open(t).mustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true}) // in the other group
					h.removeLeader(2)
				}
				s.publishBacklog(t, "q", n)
				before := costtest.LiveHeapBytes()
				advanceTime(11 * time.Minute)
				if heapGrowth := costtest.LiveHeapBytes() - before; heapGrowth > n*bytesPerLetterMax+fixedBytesMax {
					t.Errorf("a waiting dead letter takes %d bytes more than a message in a backlog", heapGrowth/n)
				}
				if q := h.nodes[0].View().Queue("/", "q"); h.nodes[0].state(t, q.Group).Queue(q.ID).Count() != n || !h.nodes[0].state(t, q.Group).Queue(q.ID).HasHandovers() {
					t.Error("the dead letters are not waiting in their queue")
				}
			})
		})
	}
}

// Every second message expires, and the others are pushed out by the length limit.
func TestDeadLettersWithAlternatingReasonsTakeLittleMemory(t *testing.T) {
	longtest.Require(t, "needs 30,000 messages to tell their cost from the fixed cost")
	withSmallBudget(t, 2, tuning.Limits{WithdrawnMax: 512}, func(t *testing.T, h *testCluster) {
		const n = 30_000
		setUpDeadLettering(t, h)
		s, acks := h.nodes[0].open(t), newConfirms()
		h.removeLeader(2)
		for i := range n {
			p := &mq.Publish{Content: mq.NewContent("", "q", []byte{0, 0}, 0), ExpirationMs: []int64{-1, 1}[i%2], Confirm: acks, Tag: uint64(i)}
			if _, err := s.Publish(t.Context(), p); err != nil {
				t.Fatal(err)
			}
		}
		s.Flush()
		advanceTime(time.Second)
		before := costtest.LiveHeapBytes()
		h.administer(policyOf("^q$", "max-length", int64(0)))
		advanceTime(10 * time.Second)
		if heapGrowth := costtest.LiveHeapBytes() - before; heapGrowth > 200*n { // most of it is the test's log, with one operation for each message
			t.Errorf("a waiting dead letter takes %d bytes", heapGrowth/n)
		}
		h.setLeader(2, h.nodes[1])
		advanceTime(10 * time.Second)
		s.wantReady(t, "dead", n)
	})
}

func TestBundledDeadLettersSurviveFailoverAndDeletion(t *testing.T) {
	withSmallBudget(t, 2, tuning.Limits{WithdrawnMax: 8}, func(t *testing.T, h *testCluster) {
		s := h.nodes[0].open(t)
		s.mustChange(t, mq.QueueDeclare{Name: "q", Durable: true, Args: atLeastOnceArgs("x-message-ttl", int32(1))},
			mq.QueueDeclare{Name: "dead", Durable: true, Args: rejectPublishArgs(50)})
		want := s.publishNumbers(t, "q", 1000)
		advanceTime(10 * time.Second)
		q := h.nodes[0].View().Queue("/", "q")
		h.setLeader(q.Group, h.nodes[2])
		advanceTime(10 * time.Second)
		s.mustChange(t, mq.QueueDelete{Name: "q"})
		wantSameElements(t, s.getUntilIdle(t, "dead"), want)
		if h.nodes[2].state(t, q.Group).Queue(q.ID) != nil {
			t.Error("the deleted queue is still in its group")
		}
	})
}

func TestLeaderlessDestinationBoundsMemory(t *testing.T) {
	withSmallBudget(t, 2, tuning.Limits{}, func(t *testing.T, h *testCluster) {
		const n, size = 200, 100 << 10
		setUpDeadLettering(t, h, "x-message-ttl", int32(1))
		s := h.nodes[0].open(t)
		s.mustChange(t, mq.QueueDeclare{Name: "near", Durable: true},
			mq.QueueDeclare{Name: "other", Durable: true, Args: args("x-message-ttl", int32(1), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "near")})
		h.removeLeader(2)
		var want []string
		for i := range n {
			want = append(want, strings.Repeat("x", size+i))
			s.publishTo(t, "", "q", want[i], -1)
		}
		advanceTime(10 * time.Second)
		s.publishNumbers(t, "other", 1)
		advanceTime(time.Second)
		s.wantReady(t, "near", 1)
		for _, node := range h.nodes {
			if got := int64(node.OutboxBytes()); got > 3*node.transit.Account.Limit() {
				t.Errorf("%s has %d bytes in its outboxes, want at most three times the handover budget", node.id, got)
			}
		}
		h.setLeader(2, h.nodes[1])
		if got := s.getUntilIdle(t, "dead"); !slices.Equal(got, want) {
			t.Errorf("got %d dead letters, want %d in the original order", len(got), n)
		}
	})
}

func TestHandoversWaitForBudget(t *testing.T) {
	withSmallBudget(t, 2, tuning.Limits{}, func(t *testing.T, h *testCluster) {
		setUpDeadLettering(t, h, "x-message-ttl", int32(1))
		s := h.nodes[0].open(t)
		for _, n := range h.nodes {
			n.transit.Account.Add(1 << 30)
		}
		want := s.publishNumbers(t, "q", 3000)
		advanceTime(time.Second)
		s.wantReady(t, "dead", 0)
		for _, n := range h.nodes {
			n.transit.Account.Release(1 << 30)
		}
		if got := s.getUntilIdle(t, "dead"); !slices.Equal(got, want) {
			t.Errorf("got %d dead letters, want %d in the original order", len(got), len(want))
		}
	})
}

func TestDeadLettersToTransientQueueWaitForMemoryAlarm(t *testing.T) {
	withSmallBudget(t, 1, tuning.Limits{WithdrawnMax: 8}, func(t *testing.T, h *testCluster) {
		s := h.nodes[1].open(t)
		s.mustChange(t, mq.QueueDeclare{Name: "dead", Exclusive: true}, mq.QueueDeclare{Name: "q", Durable: true, Args: deadLetterArgs("x-message-ttl", int32(60_000))})
		want := s.publishNumbers(t, "q", 1000)
		h.nodes[1].SetAlarm("low on memory")
		advanceTime(2 * time.Minute)
		s.wantReady(t, "dead", 0)
		h.nodes[1].SetAlarm("low on disk")
		if got := s.getUntilIdle(t, "dead"); !slices.Equal(got, want) {
			t.Errorf("got %d dead letters, want %d in the original order", len(got), len(want))
		}
	})
}

func TestLocalDeadLettersProceedDuringMemoryAlarm(t *testing.T) {
	withSmallBudget(t, 1, tuning.Limits{}, func(t *testing.T, h *testCluster) {
		s := h.nodes[1].open(t)
		s.mustChange(t, mq.QueueDeclare{Name: "dead", Exclusive: true}, mq.QueueDeclare{Name: "q", Exclusive: true, Args: deadLetterArgs("x-message-ttl", int32(60_000))})
		want := s.publishNumbers(t, "q", 2000)
		h.nodes[1].SetAlarm("low on memory")
		advanceTime(2 * time.Minute)
		if got := s.getUntilIdle(t, "dead"); !slices.Equal(got, want) {
			t.Errorf("got %d dead letters, want %d in the original order", len(got), len(want))
		}
	})
}
