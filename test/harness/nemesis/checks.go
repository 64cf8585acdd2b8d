package nemesis

import (
	"fmt"
	"strings"
	"time"

	"warren/test/harness/load"
	"warren/test/harness/past"
)

// How long things may take, and be noted after they were.
const (
	ackTransit  = 100 * time.Millisecond  // of an ack to the leader of its queue
	healDelay   = 300 * time.Millisecond  // until rules are loaded and a connection tries again
	leaseMax    = 2100 * time.Millisecond // for which a node that lost touch may go on as before
	maxSilence  = 2500 * time.Millisecond // for a consumer of a busy queue, once all is well
	rejectAfter = 20 * time.Second        // a message that cannot be confirmed
	settleTime  = 2 * time.Second         // after healing, when an ack is safe again, and nodes route
)

// check holds what clients saw against what Warren promises.
func (r *Run) check() {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	r.Check(r.flows, r.ackKept)
	for _, m := range r.Messages {
		r.checkConfirm(m)
	}
	r.checkSilence()
	if r.Refused() == 0 {
		r.Broke("a queue keeps its limit", "none has refused a message, and publishers send more than there is room for")
	}
	r.outages = r.findOutages()
}

func (r *Run) checkConfirm(m *load.Message) {
	record := r.history
	if m.Copies || m.Publisher == "" {
		return
	}
	replicas := r.replicasOf(m)
	if !m.Confirmed.IsZero() && replicas != nil && record.During(m.Node, m.Sent, m.Confirmed)&past.Coming == 0 {
		possible := false
		record.Between(m.Sent, m.Confirmed.Add(healDelay), func(at past.Moment) { possible = possible || at.Replicated(m.Node, replicas) })
		if !possible {
			r.Broke("confirmed means on a majority", "replicas on %v: %v", replicas, m)
		}
	}
	if !m.Confirmed.IsZero() && record.During(m.Node, m.Sent.Add(-leaseMax), m.Confirmed.Add(healDelay)) == past.Minority && !r.votesMoved(m) {
		r.Broke("who lost touch confirms nothing", "%v", m)
	}
	if !m.Rejected.IsZero() && !m.Limited {
		late, _ := r.machine.lateness(span{m.Sent.Add(-settleTime), m.Rejected})
		if m.Rejected.Sub(m.Sent) > outageSteps*late && record.Served(m.Node, replicas, m.Sent.Add(-settleTime-outageSteps*late), m.Sent.Add(rejectAfter)) {
			r.Broke("a majority serves its clients", "rejected: %v", m)
		}
	}
}

// votesMoved reports whether the nodes that a message was confirmed by may have got the
// votes of dead ones.
func (r *Run) votesMoved(m *load.Message) (moved bool) {
	if r.kind.moves > 0 {
		r.history.Between(m.Sent, m.Confirmed, func(at past.Moment) { moved = moved || at.OutvotesLiving(m.Node) })
	}
	return moved
}

// replicasOf are those of the queue that a message was sent to.
func (r *Run) replicasOf(m *load.Message) []int {
	queue, _, _ := strings.Cut(m.ID, "/")
	return r.replicas[queue]
}

// ackKept tells whether an ack had to be kept that was sent before a message came
// again. That is so if nothing was wrong when it was sent, or if no fault has ever
// touched the node or its way to the queue and the ack had time to arrive. What was
// committed is kept whatever fails.
func (r *Run) ackKept(m *load.Message, d, again *load.Delivery) bool {
	if d.Committed {
		return r.arrived(d.Acked, again.At, 1)
	}
	faultFree := d.Acked.Before(r.fault.from.Add(-settleTime/2)) || d.Acked.After(r.healed.Add(settleTime)) &&
		(r.restart.IsZero() || d.Acked.Before(r.restart.Add(-settleTime/2)))
	untouched := r.history.Served(d.Node, r.replicas[m.Queue], r.fault.from, again.At) && r.history.During(d.Node, r.fault.from, again.At)&past.Lossy == 0
	return faultFree || untouched && r.arrived(d.Acked, again.At, outageSteps)
}

// arrived tells whether what was sent at one time was there at another, over so many steps.
func (r *Run) arrived(sent, then time.Time, steps time.Duration) bool {
	late, _ := r.machine.lateness(span{sent, then})
	return then.Sub(sent) > ackTransit+steps*late
}

// checkLimits looks for a queue that holds more than it may. What consumers held and gave back
// comes on top.
func (r *Run) checkLimits() {
	st, err := r.Cluster.Status(1)
	if err != nil {
		r.t.Errorf("how much is in queues: %v", err)
		return
	}
	for _, f := range r.flows {
		limit, _ := f.Args["x-max-length"].(int32)
		for _, q := range st.Queues {
			if f.Limited && q.Name == r.Prefix+f.Queue && int(q.Ready) > int(limit)+f.Prefetch*r.homes {
				r.Breach("a queue keeps its limit", "%s has %d messages, and may have %d", f.Queue, q.Ready, limit)
			}
		}
	}
}

// checkSilence looks for consumers of busy queues that got nothing any more.
func (r *Run) checkSilence() {
	for _, f := range r.flows {
		if f.Rare || f.Stock || f.Prefetch == 0 && !f.Get {
			continue
		}
		for i := 1; i <= r.homes; i++ {
			name := fmt.Sprintf("c%s@%d", f.Queue, i)
			if last := r.Last[name]; r.publishEnd.Sub(last) > maxSilence {
				r.Broke("consumers live on", "%s last heard of its queue at %s, and publishers went on until %s", name, load.Clock(last), load.Clock(r.publishEnd))
			}
		}
	}
}
