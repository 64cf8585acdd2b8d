package nemesis

import (
	"fmt"
	"strings"
	"time"

	"warren/test/harness/load"
	"warren/test/harness/past"
)

// Time limits and tolerances of the checks.
const (
	ackTransitTime = 100 * time.Millisecond  // time for an ack to reach the queue's leader
	healDelay      = 300 * time.Millisecond  // time for firewall rules to load and a connection to retry
	leaseMax       = 2100 * time.Millisecond // how long a partitioned node may keep serving
	maxSilence     = 2500 * time.Millisecond // longest pause for a consumer of a busy queue in a healthy cluster
	rejectAfter    = 20 * time.Second        // time after which a message that cannot be confirmed is rejected
	settleTime     = 2 * time.Second         // time after a fault ends until acks are durable and nodes route again
)

// check verifies the clients' observations against Warren's guarantees.
func (r *Run) check() {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	r.Check(r.flows, r.ackMustBeDurable)
	for _, m := range r.Messages {
		r.checkConfirm(m)
	}
	r.checkSilence()
	if r.RefusedCount() == 0 {
		r.AddViolationLocked("a queue keeps its limit", "no message was refused although publishers exceed the limit")
	}
	r.outages = r.findOutages()
}

func (r *Run) checkConfirm(m *load.Message) {
	history := r.history
	if m.Deduplicated || m.Publisher == "" {
		return
	}
	replicas := r.replicasOf(m)
	if !m.ConfirmedAt.IsZero() && replicas != nil && history.ConditionsDuring(m.Node, m.SentAt, m.ConfirmedAt)&past.Joining == 0 {
		possible := false
		history.ForEachMoment(m.SentAt, m.ConfirmedAt.Add(healDelay), func(at past.Moment) { possible = possible || at.CanReplicate(m.Node, replicas) })
		if !possible {
			r.AddViolationLocked("confirmed means on a majority", "replicas on %v: %v", replicas, m)
		}
	}
	if !m.ConfirmedAt.IsZero() && history.ConditionsDuring(m.Node, m.SentAt.Add(-leaseMax), m.ConfirmedAt.Add(healDelay)) == past.Minority && !r.mayHaveMovedQuorum(m) {
		r.AddViolationLocked("a minority confirms nothing", "%v", m)
	}
	if !m.RejectedAt.IsZero() && !m.RejectsWhenFull {
		latency, _ := r.latencyMonitor.maxLatency(span{m.SentAt.Add(-settleTime), m.RejectedAt})
		if m.RejectedAt.Sub(m.SentAt) > outageSteps*latency && history.ServesQueue(m.Node, replicas, m.SentAt.Add(-settleTime-outageSteps*latency), m.SentAt.Add(rejectAfter)) {
			r.AddViolationLocked("a majority serves its clients", "rejected: %v", m)
		}
	}
}

// mayHaveMovedQuorum reports whether the nodes that confirmed m may have had a quorum because the replicas of dead
// nodes were moved to them.
func (r *Run) mayHaveMovedQuorum(m *load.Message) (moved bool) {
	if r.kind.replicasMoveFromNodes > 0 {
		r.history.ForEachMoment(m.SentAt, m.ConfirmedAt, func(at past.Moment) { moved = moved || at.ReachesLiveMajority(m.Node) })
	}
	return moved
}

// replicasOf returns the replicas of the queue that m was published to.
func (r *Run) replicasOf(m *load.Message) []int {
	queue, _, _ := strings.Cut(m.ID, "/")
	return r.replicas[queue]
}

// ackMustBeDurable reports whether the ack of d must have been durable before the redelivery. That holds if
// no fault was active when the ack was sent, or if no fault affected the node or its path to the queue and
// the ack had time to arrive. A committed ack survives any fault.
func (r *Run) ackMustBeDurable(m *load.Message, d, redelivery *load.Delivery) bool {
	if d.Committed {
		return r.mustHaveArrived(d.AckedAt, redelivery.At, 1)
	}
	faultFree := d.AckedAt.Before(r.faultSpan.from.Add(-settleTime/2)) || d.AckedAt.After(r.healedAt.Add(settleTime)) &&
		(r.restartedAt.IsZero() || d.AckedAt.Before(r.restartedAt.Add(-settleTime/2)))
	unaffected := r.history.ServesQueue(d.Node, r.replicas[m.Queue], r.faultSpan.from, redelivery.At) && r.history.ConditionsDuring(d.Node, r.faultSpan.from, redelivery.At)&past.Lossy == 0
	return faultFree || unaffected && r.mustHaveArrived(d.AckedAt, redelivery.At, outageSteps)
}

// mustHaveArrived reports whether an ack sent at the given time must have reached the queue's leader by
// deadline. It allows for the machine's latency once for each of the sequential steps.
func (r *Run) mustHaveArrived(sent, deadline time.Time, steps time.Duration) bool {
	latency, _ := r.latencyMonitor.maxLatency(span{sent, deadline})
	return deadline.Sub(sent) > ackTransitTime+steps*latency
}

// checkLimits reports queues that exceed their length limit. Requeued messages may exceed it.
func (r *Run) checkLimits() {
	st, err := r.Cluster.Status(1)
	if err != nil {
		r.t.Errorf("get queue lengths: %v", err)
		return
	}
	for _, f := range r.flows {
		limit, _ := f.Args["x-max-length"].(int32)
		for _, q := range st.Queues {
			if f.RejectsWhenFull && q.Name == r.Prefix+f.Queue && int(q.Ready) > int(limit)+f.Prefetch*r.clientNodeCount {
				r.AddViolation("a queue keeps its limit", "%s has %d messages, and may have %d", f.Queue, q.Ready, limit)
			}
		}
	}
}

// checkSilence reports consumers of busy queues that stopped receiving messages, allowing for machine latency.
func (r *Run) checkSilence() {
	for _, f := range r.flows {
		if f.Sparse || f.Backlog || f.Prefetch == 0 && !f.Get {
			continue
		}
		for i := 1; i <= r.clientNodeCount; i++ {
			name := fmt.Sprintf("c%s@%d", f.Queue, i)
			last := r.LastResponse[name]
			latency, _ := r.latencyMonitor.maxLatency(span{last, r.publishEnd})
			if r.publishEnd.Sub(last) > maxSilence+outageSteps*latency {
				r.AddViolationLocked("consumers stay active", "%s last received a response at %s, but publishing continued until %s", name, load.FormatTime(last), load.FormatTime(r.publishEnd))
			}
		}
	}
}
