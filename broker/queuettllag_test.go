package broker

import (
	"sync/atomic"
	"testing"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

func TestClearedExpiresPolicyOnStaleLeader(t *testing.T) {
	atOldestAndNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		// The queue never had a consumer, so auto-delete must not delete it either.
		s, laggingNode := h.declareWithMessages(t, mq.QueueDeclare{AutoDelete: true}), h.nodes[1]
		h.administer(policyOf("^q$", "expires", int64(2000)))
		catchUp := h.lag(mq.MetadataGroup, laggingNode)
		h.administer(meta.PolicyClear{VHost: "/", Name: "p"})
		h.setLeader(1, laggingNode)
		<-time.After(5 * time.Second)
		catchUp()
		<-time.After(5 * time.Second)
		if h.isQueueDeleted("q") || s.readyCount(t, "q") != initialMessageCount {
			t.Error("the queue was deleted by a policy that had been cleared")
		}
	})
}

// Without closing, the metadata log decides the deletion, so it checks the policy again.
func TestPolicyClearOvertakesQueueExpiry(t *testing.T) {
	belowClosing(t, 1, func(t *testing.T, h *testCluster) {
		h.declareWithMessages(t, mq.QueueDeclare{})
		h.setLeader(1, h.nodes[1])
		h.administer(policyOf("^q$", "expires", int64(2000)))
		deliver := <-h.delayCall(peer.CallPropose, func(*fields.Reader) bool { return true })
		h.administer(meta.PolicyClear{VHost: "/", Name: "p"})
		deliver()
		<-time.After(5 * time.Second)
		if h.isQueueDeleted("q") {
			t.Error("the queue was deleted after its policy had been cleared")
		}
	})
}

func TestQueueTTLIgnoresWallClockJumps(t *testing.T) {
	for _, jump := range []time.Duration{time.Hour, -time.Hour} {
		runSimulated(t, func(t *testing.T) {
			var offsetMs atomic.Int64
			h := buildCluster(t, 3, 1, 0, func(_ int, o *Options) {
				o.NowMs = func() int64 { return time.Now().UnixMilli() + offsetMs.Load() }
			})
			h.awaitLeaders(t)
			s := h.declareWithMessages(t, mq.QueueDeclare{Args: args("x-expires", int32(60_000))})
			s.mustDeclare(t, mq.QueueDeclare{Name: "ttl", Durable: true, Args: args("x-message-ttl", int32(1000))})
			s.publishTo(t, "", "ttl", "m", -1) // the message's expiry makes the leader read the clock
			offsetMs.Store(jump.Milliseconds())
			<-time.After(58 * time.Second)
			if h.isQueueDeleted("q") {
				t.Errorf("jump of %v: the queue expired early", jump)
			}
			<-time.After(3 * time.Second)
			if !h.isQueueDeleted("q") {
				t.Errorf("jump of %v: the queue did not expire", jump)
			}
		})
	}
}
