package model

import (
	"slices"
	"time"

	"warren/test/harness/fault"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// A node that is drained or stops gracefully moves each transient queue that a client has declared through
// another node. It may move any other transient queue that is not exclusive.

// evacuationCopyTime is how long a stopping node copies the messages of its transient queues. Afterwards it
// purges a large queue before it moves it.
const evacuationCopyTime = 6 * time.Second

// applyEvacuations narrows the possible deletions of a transient queue with its node. A drain deletes no such
// queue. A restart can delete it only before a declaration through another node has succeeded.
func (m *model) applyEvacuations(queue string, writes register) register {
	if m.queues[queue].mayMatch(allTime(), func(q *ops.Step) bool { return q.Exclusive }) {
		return writes
	}
	for _, kind := range []fault.Kind{fault.Drain, fault.Restart} {
		for _, f := range m.Faults {
			affected := m.faults.affectedSpan(f)
			at := slices.IndexFunc(writes, func(w write) bool { return w.span == affected && w.value == nil && !w.retried })
			from, planned := m.faults.maintenanceStart(f)
			if f.Kind != kind || at < 0 || !planned {
				continue
			}
			others := slices.Delete(slices.Clone(writes), at, at+1)
			if kind == fault.Drain {
				writes = others
			} else if r := m.findRedeclaration(queue, f.NodeNumber, span{From: from, To: affected.To}, others); r != nil {
				writes = append(others, write{span: span{From: r.To, To: r.To}, value: m.internStep(r.Step), certain: true})
				if r.To > f.From {
					writes = append(writes, write{span: span{From: affected.From, To: r.To - 1}, withNode: true})
				}
			}
		}
	}
	return writes
}

// findRedeclaration returns the first successful declaration of a queue within s through a node other than
// the stopping one, after which none of writes can delete the queue within s. It returns nil if there is none,
// or if dead letters that wait for a full queue may prevent the move.
func (m *model) findRedeclaration(queue string, stopping int, s span, writes register) *history.Request {
	mayRefuse := func(name string) bool { return m.mayHaveSetting(name, allTime(), hasArgument("x-overflow")) }
	if m.mayHaveSetting(queue, allTime(), hasArgument("x-dead-letter-exchange")) && slices.ContainsFunc(sortedKeys(m.queues), mayRefuse) {
		return nil
	}
	for _, r := range m.requestsDuring(s, ops.DeclareQueue) {
		mayDelete := func(w write) bool { return w.Overlaps(span{From: r.From, To: s.To}) }
		if r.Queue == queue && r.Transient && r.Channel != nil && r.Channel.Node != stopping && s.Intersect(r.Span) == r.Span &&
			m.writeOf(r).certain && !slices.ContainsFunc(writes.deletions(), mayDelete) {
			return r
		}
	}
	return nil
}

// maintenanceStart reports whether f, and each fault that overlaps it, drains or restarts the same node, with
// at most one restart among them. If so, it also returns when the first of them began.
func (fs *faultSpans) maintenanceStart(f history.Fault) (from timestamp, ok bool) {
	from, restarts := f.From, 0
	for _, other := range fs.faults {
		if other.Kind == fault.ClockJump || !fs.affectedSpan(other).Overlaps(fs.affectedSpan(f)) {
			continue
		}
		if other.Kind == fault.Restart {
			restarts++
		}
		if other.NodeNumber != f.NodeNumber || other.Kind != fault.Drain && other.Kind != fault.Restart || restarts > 1 {
			return 0, false
		}
		from = min(from, other.From)
	}
	return from, true
}

// mayPurgeToEvacuate reports whether a node may purge a queue in the span, during a graceful stop that other
// faults may have delayed beyond evacuationCopyTime.
func (m *model) mayPurgeToEvacuate(queue string, s span) bool {
	return slices.ContainsFunc(m.Faults, func(f history.Fault) bool {
		affected := m.faults.affectedSpan(f)
		if !stopsGracefully(f) || f.To-f.From < evacuationCopyTime || !affected.Overlaps(s) {
			return false
		}
		_, planned := m.faults.maintenanceStart(f)
		return !planned && m.mayBeDeclared(queue, affected, canEvacuate)
	})
}

func canEvacuate(queue *ops.Step) bool { return queue.Transient && !queue.Exclusive }

func stopsGracefully(f history.Fault) bool {
	return f.Kind == fault.Restart || f.Kind == fault.RestartAll || f.Kind == fault.Shrink || f.Orderly
}

// mayEvacuate reports whether a node may move a transient queue in the span.
func mayEvacuate(h *history.History, s span) bool {
	declares := func(r *history.Request) bool {
		return r.Op == ops.DeclareQueue && canEvacuate(&r.Step) && r.From <= s.To
	}
	return slices.ContainsFunc(h.Requests, declares) &&
		slices.ContainsFunc(h.Faults, func(f history.Fault) bool { return (f.Kind == fault.Drain || stopsGracefully(f)) && f.Overlaps(s) })
}
