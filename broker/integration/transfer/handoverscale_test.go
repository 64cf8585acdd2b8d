package transfer

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/internal/tuning"
	"warren/mq"
)

// The messages of two sources alternate, so those on disk are read one by one.
func TestInheritedBacklogOnDiskReachesEachDestinationInOrder(t *testing.T) {
	brokertest.WithLimits(t, tuning.Limits{HandoversInFlight: 8, BodyMemoryBytes: 64 << 10}, func(t *testing.T, h *brokertest.Cluster) {
		c := &handoverCluster{h, h.Nodes[0].Connect(t)}
		sources, destinations := []string{"q", "r"}, []string{"copy", "full1", "full2"}
		for _, name := range sources {
			c.declareIn(1, name, "x-dead-letter-exchange", "amq.fanout", "x-message-ttl", int32(1))
		}
		for _, name := range destinations {
			c.addDestination(name)
		}
		h.MustPropose(t, brokertest.PolicyOf("^full", "max-length", int64(1), "overflow", "reject-publish"))
		var want []string
		for i := range 600 {
			want = append(want, fmt.Sprint(i, strings.Repeat(" ", 1000)))
			c.s.PublishTo(t, "", sources[i%2], want[i], -1)
			brokertest.AdvanceTime(20 * time.Millisecond)
		}
		c.s.WantReady(t, "full1", 1)
		h.SetLeader(1, h.Nodes[2])
		brokertest.AdvanceTime(2 * time.Second)
		c.wantWaitingIn("/", 599)
		h.MustPropose(t, brokertest.PolicyOf("^full", "max-length", int64(1000), "overflow", "reject-publish"))
		for _, name := range destinations {
			got := c.s.GetUntilIdle(t, name)
			if !slices.Equal(got, want) {
				t.Errorf("%s got %d dead letters, want %d in order", name, len(got), len(want))
			}
		}
		removed := h.Nodes[2].Shard(1).Stats().Removed[mq.DeadLettered]
		if removed != 599 {
			t.Errorf("the new leader has ended %d handovers, want 599", removed)
		}
	})
}
