package model

import (
	"slices"
	"time"

	"warren/test/fault"
	"warren/test/sim/history"
	"warren/test/sim/schedule"
)

// aftermath is how long a healthy cluster may still be busy with a fault: a new leader waits 2 s for
// the other nodes to claim their deliveries.
const aftermath = 2500 * time.Millisecond

// disturbances are the spans in which requests may be delayed, and uncommitted work may be lost.
func (m *model) disturbances() (all []span) {
	for _, f := range m.Faults {
		if f.Kind != fault.ClockJump {
			all = append(all, span{From: f.From - m.broker.Latency, To: f.To + aftermath})
		}
	}
	return all
}

// calm reports whether no fault touches the span.
func (m *model) calm(s span) bool { return !slices.ContainsFunc(m.disturbances(), s.Overlaps) }

// nextFault returns the first moment from t on that a fault touches.
func (m *model) nextFault(t moment) moment {
	first := never
	for _, d := range m.disturbances() {
		if d.To >= t {
			first = min(first, max(t, d.From))
		}
	}
	return first
}

// deadline returns the time by which a frame that was sent at t has taken effect, if it ever does.
func (m *model) deadline(t moment) moment {
	delays := m.disturbances()
	for _, r := range m.Requests {
		if r.Op == schedule.MoveQueue {
			delays = append(delays, span{From: r.From, To: r.To + m.broker.Latency})
		}
	}
	end := t + m.broker.Latency
	for before := moment(0); before != end; {
		before = end
		for _, d := range delays {
			if d.Overlaps(span{From: t, To: end}) {
				end = max(end, d.To)
			}
		}
	}
	return min(end, never)
}

// effect returns the span in which a request takes effect.
func (m *model) effect(s span, o history.Outcome) span {
	if o == history.Unknown {
		s.To = m.deadline(s.To)
	}
	return s
}

// clockError bounds the difference between two readings of the nodes' wall clocks.
func (m *model) clockError() time.Duration {
	sum := 2 * time.Millisecond // timestamps are rounded
	for _, f := range m.Faults {
		sum += f.ClockShift.Abs()
	}
	return sum
}

// mayBeRolledBack reports whether `warren recover` may have undone a change that ended at t. The
// survivor has all changes from before the faults that led up to it.
func (m *model) mayBeRolledBack(t moment) bool {
	return slices.ContainsFunc(m.Faults, func(f history.Fault) bool {
		return f.LosesData && t <= f.To && m.deadline(t) >= f.From
	})
}

// beforeDataLoss reports whether `warren recover` ended after t. It can lose whole groups, and the
// acknowledgements of any earlier message.
func (m *model) beforeDataLoss(t moment) bool {
	return slices.ContainsFunc(m.Faults, func(f history.Fault) bool { return f.LosesData && t <= f.To })
}
