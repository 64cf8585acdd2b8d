package queues

import (
	"sync/atomic"
	"testing"
	"time"

	"warren/broker"
	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/internal/wallclock"
	"warren/mq"
)

func TestClearedExpiresPolicyOnStaleLeader(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		// The queue never had a consumer, so auto-delete must not delete it either.
		s, laggingNode := h.DeclareWithMessages(t, mq.QueueDeclare{AutoDelete: true}), h.Nodes[1]
		h.Administer(brokertest.PolicyOf("^q$", "expires", int64(2000)))
		catchUp := h.Lag(mq.MetadataGroup, laggingNode)
		h.Administer(meta.PolicyClear{VHost: "/", Name: "p"})
		h.SetLeader(1, laggingNode)
		<-time.After(5 * time.Second)
		catchUp()
		<-time.After(5 * time.Second)
		if h.IsQueueDeleted("q") || s.ReadyCount(t, "q") != brokertest.InitialMessageCount {
			t.Error("the queue was deleted by a policy that had been cleared")
		}
	})
}

func TestQueueTTLIgnoresWallClockJumps(t *testing.T) {
	for _, jump := range []time.Duration{time.Hour, -time.Hour} {
		brokertest.RunSimulated(t, func(t *testing.T) {
			var offsetMs atomic.Int64
			h := brokertest.BuildCluster(t, 3, 1, 0, func(_ int, o *broker.Options) {
				o.Clock = wallclock.Func(func() int64 { return time.Now().UnixMilli() + offsetMs.Load() })
			})
			h.AwaitLeaders(t)
			s := h.DeclareWithMessages(t, mq.QueueDeclare{Args: brokertest.Args("x-expires", int32(60_000))})
			s.MustDeclare(t, mq.QueueDeclare{Name: "ttl", Durable: true, Args: brokertest.Args("x-message-ttl", int32(1000))})
			s.PublishTo(t, "", "ttl", "m", -1) // the message's expiry makes the leader read the clock
			offsetMs.Store(jump.Milliseconds())
			<-time.After(58 * time.Second)
			if h.IsQueueDeleted("q") {
				t.Errorf("jump of %v: the queue expired early", jump)
			}
			<-time.After(3 * time.Second)
			if !h.IsQueueDeleted("q") {
				t.Errorf("jump of %v: the queue did not expire", jump)
			}
		})
	}
}
