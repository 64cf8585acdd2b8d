package partition

import (
	"testing"
	"time"

	"warren/test/faults/failover"
	"warren/test/harness/nemesis"
)

// TestFailover measures how long publishers wait when a leader is cut off from the other
// nodes and from clients.
func TestFailover(t *testing.T) {
	b := newTestbed(t, 3)
	failover.Measure(t, b.Cluster, failover.Fault{
		Name: "cut off", MedianGoal: 1500 * time.Millisecond, MaxGoal: 2 * time.Second,
		Inject: func(node int) time.Time {
			b.SetLinks("a leader is cut off", nemesis.Dropped, append(b.NodeLinks(node), nemesis.BothDirections(nemesis.Clients, node)...)...)
			return time.Now() // applying the rules takes time
		},
		Undo: func(int) { b.HealAndWait() },
	})
}
