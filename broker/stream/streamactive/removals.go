package streamactive

import (
	"sync"
	"time"

	"warren/fsm/meta"
	"warren/mq"
)

// removalGracePeriod is how long a node may hold a lease after its removal from the cluster; an operator can
// remove a node that is still running but partitioned. The period is two leases long, because a leader that
// learns of the removal late may renew the lease.
const removalGracePeriod = 2 * leaseWithMargin

// removals records when this node learnt of each removed node. It is safe for concurrent use.
type removals struct {
	mu        sync.Mutex
	firstSeen map[mq.NodeID]time.Time
}

// recordRemovals records the removals in v, and returns the removed nodes that may still hold a lease.
func (r *removals) recordRemovals(v *meta.View) (leaseHolders []mq.NodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.firstSeen == nil {
		r.firstSeen = map[mq.NodeID]time.Time{}
	}
	for id := range v.ForgottenNodes() {
		if r.firstSeen[id].IsZero() {
			r.firstSeen[id] = time.Now()
		}
		if time.Since(r.firstSeen[id]) <= removalGracePeriod {
			leaseHolders = append(leaseHolders, id)
		}
	}
	return leaseHolders
}
