package transfer

import (
	"slices"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/internal/tuning"
	"warren/mq"
	"warren/mq/queuearg"
)

// withTwoDestinationGroups has the atomic queue "in" in group 1, "a" in group 2, and "b" and "c" in group 3. The
// routing keys of amq.direct list the queues that they lead to.
func withTwoDestinationGroups(t *testing.T, argumentsOfA []any, test func(*testing.T, *atomicCluster)) {
	withSmallBudget(t, 3, tuning.Limits{WithdrawnMax: 4}, func(t *testing.T, base *brokertest.Cluster) {
		h := &atomicCluster{handoverCluster: &handoverCluster{Cluster: base, s: base.Nodes[0].Connect(t)}, worker: base.Nodes[0].Connect(t)}
		h.declareIn(1, "in", queuearg.AtomicTransactions, true)
		h.declareIn(2, "a", argumentsOfA...)
		h.declareIn(3, "b")
		h.declareIn(3, "c")
		for _, key := range []string{"a", "b", "c", "ab", "ac"} {
			for _, queue := range key {
				h.s.MustChange(t, mq.QueueBind{Queue: string(queue), Exchange: "amq.direct", RoutingKey: key})
			}
		}
		h.s.PublishNumbers(t, "in", 4)
		test(t, h)
	})
}

// commitTo starts a commit with a message for each routing key, whose body is the key. It returns when the messages
// that have not arrived are overdue.
func (h *atomicCluster) commitTo(keys ...string) <-chan error {
	var messages []mq.Content
	for _, key := range keys {
		messages = append(messages, append(mq.NewContent("amq.direct", key, []byte{0, 0}, len(key)), key...))
	}
	defer brokertest.AdvanceTime(time.Second)
	return h.startCommit(h.worker, settling(mq.Ack, h.worker.MustGet(h.T, "in")), nil, messages...)
}

// failDestinationGroups makes the later messages for groups 2 and 3 wait in separate lists.
func (h *atomicCluster) failDestinationGroups() {
	h.RemoveLeader(2)
	h.RemoveLeader(3)
	h.commitTo("a", "b")
}

func (h *atomicCluster) recoverGroups(groups ...mq.GroupID) {
	for _, g := range groups {
		h.SetLeader(g, h.Nodes[1])
		brokertest.AdvanceTime(5 * time.Second)
	}
}

func TestCommitKeepsOrderAcrossUnavailableGroups(t *testing.T) {
	for _, groups := range [][]mq.GroupID{{2, 3}, {3, 2}} {
		withTwoDestinationGroups(t, nil, func(t *testing.T, h *atomicCluster) {
			h.failDestinationGroups()
			done := h.commitTo("a", "b", "ab", "b", "a")
			h.recoverGroups(groups...)
			h.wantCommitted(<-done)
			h.wantQueue("a", "a", "a", "ab", "a")
			h.wantQueue("b", "b", "b", "ab", "b")
		})
	}
}

func TestCommitDoesNotWaitForLaterOneToUnavailableGroup(t *testing.T) {
	withTwoDestinationGroups(t, nil, func(t *testing.T, h *atomicCluster) {
		h.failDestinationGroups()
		h.commitTo("a")
		done := h.commitTo("b")
		h.commitTo("ab")
		h.recoverGroups(3)
		if len(done) == 0 {
			t.Error("the commit waits, although its group has recovered")
		}
		h.recoverGroups(2)
	})
}

func TestInterleavedCommitArrivesPromptlyAfterOutage(t *testing.T) {
	withTwoDestinationGroups(t, nil, func(t *testing.T, h *atomicCluster) {
		h.failDestinationGroups()
		done := h.commitTo(slices.Concat([]string{"a", "b"}, slices.Repeat([]string{"ab", "c"}, 300), []string{"ac"})...)
		h.recoverGroups(2, 3)
		if len(done) == 0 {
			t.Error("the commit waits, although all groups have recovered")
		}
	})
}

func TestCommitKeepsOrderAtFullQueueBesideUnavailableGroup(t *testing.T) {
	withTwoDestinationGroups(t, []any{"x-max-length", int32(1), "x-overflow", "reject-publish"}, func(t *testing.T, h *atomicCluster) {
		backlog := slices.Repeat([]string{"a"}, 20)
		h.commitTo(backlog...)
		h.RemoveLeader(3)
		h.commitTo("b")
		h.commitTo("b", "ab", "a")
		got := h.s.GetUntilIdle(t, "a")
		h.recoverGroups(3)
		got = append(got, h.s.GetUntilIdle(t, "a")...)
		if !slices.Equal(got, append(backlog, "ab", "a")) {
			t.Errorf("a had %q, want the order of the commits", got)
		}
	})
}
