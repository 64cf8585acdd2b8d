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
		Name: "cut off", Half: 1500 * time.Millisecond, All: 2 * time.Second,
		Do: func(node int) time.Time {
			b.Set("a leader is cut off", nemesis.Dropped, append(b.Around(node), nemesis.Both(nemesis.Clients, node)...)...)
			return time.Now() // applying the rules takes time
		},
		Undo: func(int) { b.HealAndWait() },
	})
}
