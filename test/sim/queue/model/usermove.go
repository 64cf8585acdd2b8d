package model

import (
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// checkUserMove checks a move by the restricted user against the user's permissions, at the start and at each
// step.
func (m *model) checkUserMove(r *history.Request) {
	start := span{From: r.From, To: r.AcceptedAt}
	if !m.password.mayMatch(start, func(s *ops.Step) bool { return s.Password == r.Password }) || !m.mayMove(r, start, r.Key != "") {
		m.addViolation(Access, "the move at %v began without permission", r.From)
	}
	if !m.queues[r.Queue].mayMatch(start, func(q *ops.Step) bool { return !q.Exclusive }) {
		m.addViolation(Access, "the move at %v began on an exclusive queue", r.From)
	}
	// The broker authorizes a step after the previous step has ended.
	from := r.From
	for _, step := range r.Progress {
		if !m.mayMove(r, span{From: from, To: step.To}, true) {
			m.addViolation(Access, "the move at %v continued without permission between %v and %v", r.From, from, step.To)
			return
		}
		from = step.From
	}
}

// mayMove reports whether the user may have had all permissions for a move during a span. The topic
// permissions in schedules deny every key.
func (m *model) mayMove(r *history.Request, during span, hasKey bool) bool {
	isTopic := r.ToExchange != "" && !m.exchanges[r.ToExchange].mayMatch(during, func(x *ops.Step) bool { return x.Type != "topic" })
	if hasKey && isTopic && m.topicPermissions[r.ToExchange].mustExist(during) {
		return false
	}
	return m.mayBePermitted(during) && m.tag.mayMatch(during, func(s *ops.Step) bool { return s.Tag != "" })
}

// inRetriedGroup reports whether a message can belong to the group of dead letters that r retries. This requires
// that the broker wrote its x-death entries, that the entry at index origin has the group's queue and reason,
// and that the message can have arrived before the group was counted.
func inRetriedGroup(s *stay, origin int, r *history.Request) bool {
	d := s.content.deaths[origin]
	return !s.content.moved && d.Queue == r.RetriedGroup.Queue && d.Reason == r.RetriedGroup.Reason && s.arrival.From <= r.CountedAt
}
