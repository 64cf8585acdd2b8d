package model

import (
	"slices"
	"time"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// ackDeferralMax is how long a queue may wait before it begins to store an acknowledgement
// (docs/develop/guarantees.md).
const ackDeferralMax = 200 * time.Millisecond

// ackStoreTime is the time after which no fault undoes an acknowledgement that a healthy cluster has received.
func (m *model) ackStoreTime() time.Duration { return ackDeferralMax + m.broker.Latency }

// isStoredBeforeFault reports whether a delivery's acknowledgement was sent at least ackStoreTime before the fault
// that ended its connection. The client's own view of that end is too vague to tell. during lasts from the dispatch
// until the broker could read the acknowledgement.
func (m *model) isStoredBeforeFault(d *delivery, during span) bool {
	ch, storedBy := d.channel, during.To+m.ackStoreTime()
	if d.Settlement != ops.Ack || ch.Transactional {
		return false
	}

	// Only a fault or an operator may end a connection in this way, which checkProgress verifies.
	endedByFault := ch.Ending == history.Lost && !m.mayBeClosedByOperator(ch)
	if !endedByFault || ch.End.To < storedBy {
		return false
	}

	// A disturbance begins one latency before its fault.
	proposedBy := storedBy - m.broker.Latency
	wasHealthy := m.faults.undisturbed(span{From: min(during.From, ch.End.From), To: proposedBy})
	mayBeHeldBack := slices.ContainsFunc(m.faults.delays, span{From: during.To, To: proposedBy}.Overlaps)
	return wasHealthy && !mayBeHeldBack
}
