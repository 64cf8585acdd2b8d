package model

import (
	"cmp"
	"slices"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

const (
	rateArgument = "x-max-delivery-rate"
	// rateAllowance is the number of seconds whose deliveries a queue may make early, besides one message.
	rateAllowance = 0.1
)

// checkDeliveryControls checks pauses and rate limits. That deliveries continue after a resume follows from
// conservation, because the drain does not repeat a resume that has certainly taken effect.
func (m *model) checkDeliveryControls() {
	byQueue := map[string][]span{} // the span in which each delivery was dispatched
	for p, deliveries := range m.deliveries {
		for _, d := range deliveries {
			byQueue[p.name] = append(byQueue[p.name], m.dispatchSpan(d))
		}
	}
	for _, queue := range sortedKeys(byQueue) {
		dispatches := byQueue[queue]
		slices.SortFunc(dispatches, func(a, b span) int { return cmp.Or(cmp.Compare(a.To, b.To), cmp.Compare(a.From, b.From)) })
		if i := slices.IndexFunc(dispatches, func(s span) bool { return m.mustBePaused(queue, s) }); i >= 0 {
			m.addViolation(Obligation, "%s was paused, and made a delivery between %v and %v", queue, dispatches[i].From, dispatches[i].To)
		}
		if m.mayHaveSetting(queue, allTime(), hasArgument(rateArgument)) {
			m.checkRate(queue, dispatches)
		}
	}
}

// commandsOn returns the commands of a kind that may have changed a queue.
func (m *model) commandsOn(queue string, op ops.Op) []*history.Request {
	return slices.DeleteFunc(m.requestsDuring(allTime(), op), func(r *history.Request) bool { return r.Queue != queue })
}

// isSameQueue reports whether a queue exists throughout a span, and keeps the changes that were made in it.
func (m *model) isSameQueue(queue string, during span) bool {
	return m.queues[queue].mustExist(during) && !m.faults.precedesDataLoss(during.From)
}

// mustBePaused reports whether a queue is paused throughout a span, whatever the faults.
func (m *model) mustBePaused(queue string, during span) bool {
	return slices.ContainsFunc(m.commandsOn(queue, ops.PauseQueue), func(pause *history.Request) bool {
		sincePause := span{From: pause.From, To: during.To}
		return pause.Outcome == history.Done && pause.To < during.From && m.isSameQueue(queue, sincePause) &&
			!slices.ContainsFunc(m.commandsOn(queue, ops.ResumeQueue), func(r *history.Request) bool { return m.requestSpan(r).Overlaps(sincePause) })
	})
}

// mayBePaused reports whether a queue may be paused at some time in a span. A restore may bring back a pause.
func (m *model) mayBePaused(queue string, during span) bool {
	pauses := m.commandsOn(queue, ops.PauseQueue)
	if len(pauses) == 0 {
		return false
	}
	return slices.ContainsFunc(append(pauses, m.requestsDuring(since(pauses[0].From), ops.Restore)...), func(pause *history.Request) bool {
		return pause.From <= during.To && !slices.ContainsFunc(m.commandsOn(queue, ops.ResumeQueue), func(r *history.Request) bool {
			return r.Outcome == history.Done && r.From > m.requestSpan(pause).To && r.To < during.From && !m.faults.precedesDataLoss(r.From)
		})
	})
}

// mayWithhold reports whether a pause or a rate limit may explain why a request left a ready message in its queue.
// A basic.get waits for the rate, and a purge ignores both.
func (m *model) mayWithhold(r *history.Request) bool {
	if r.Op == ops.Cancel { // the consumer was idle during its whole life
		past := span{From: -never, To: r.To}
		return m.mayBePaused(r.Queue, past) || m.mayHaveSetting(r.Queue, past, hasArgument(rateArgument))
	}
	return r.Op == ops.Get && m.mayBePaused(r.Queue, r.Span)
}

// checkRate checks every period that begins and ends with the bounds of a dispatch. dispatches are sorted by end.
func (m *model) checkRate(queue string, dispatches []span) {
	checked := map[timestamp]bool{}
	for _, first := range dispatches {
		if checked[first.From] {
			continue
		}
		checked[first.From] = true
		count := 0
		for _, d := range dispatches {
			if d.From < first.From {
				continue
			}
			period := span{From: first.From, To: d.To}
			rate, limited := m.highestRate(queue, period)
			if !limited {
				break
			}
			if count++; float64(count) > float64(rate)*((period.To-period.From+timerError).Seconds()+rateAllowance)+1 {
				m.addViolation(Obligation, "%s has a limit of %d deliveries a second, and made %d between %v and %v", queue, rate, count, period.From, period.To)
				return
			}
		}
	}
}

// highestRate returns the highest rate limit that a queue may have during a span, if it certainly has one. During
// a fault, a leader may not know a policy yet, so only the declared limit is certain.
func (m *model) highestRate(queue string, during span) (highest int, limited bool) {
	undisturbed := m.faults.undisturbed(during)
	limited = !m.mayHaveSetting(queue, during, func(x setting) bool {
		rate, ok := x.declaration.Args.Int(rateArgument)
		if undisturbed {
			rate, ok = x.Int(rateArgument)
		}
		highest = max(highest, rate)
		return !ok
	})
	return highest, limited && m.isSameQueue(queue, during)
}

// MayEndPaused returns the queues that may be paused after the last request of a history.
func MayEndPaused(h *history.History, b Broker) (queues []string) {
	m := &model{History: h, broker: b, faults: classifyFaults(h, b.Latency)}
	for _, r := range m.requestsDuring(allTime(), ops.PauseQueue) {
		if !slices.Contains(queues, r.Queue) && m.mayBePaused(r.Queue, since(never)) {
			queues = append(queues, r.Queue)
		}
	}
	return queues
}
