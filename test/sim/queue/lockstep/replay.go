// Package lockstep replays a history on a single-threaded reference broker, and requires exactly the same results.
// It follows the manual and imports no engine code.
//
// Package model permits every order of concurrent operations, and so accepts many wrong results. This package is
// for the programs of ops.Lockstep, which do one thing at a time. Moves and failovers between their steps must be
// invisible. Where the manual leaves a choice of consumer, the replay follows the history. It ends at the first
// point that has several correct outcomes, such as a step during an election.
package lockstep

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"warren/test/harness/fault"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

const (
	// settleTime is how long the consequences of a step or a timer may take.
	settleTime = 80 * time.Millisecond
	// timeoutError is how much later than settleTime a consumer timeout may end.
	timeoutError = 400 * time.Millisecond
	// deletionTime is how long a queue may take to expire, and a line to notice the deletion of its queue.
	deletionTime = 600 * time.Millisecond
	// failoverTime is how long a node's groups may lack a leader after it has begun to stop.
	failoverTime = 550 * time.Millisecond
	// electionTime is how long a group may lack a leader before and after an orderly election or a move.
	electionTime = 20 * time.Millisecond
)

// event is a client's step, or the end of a timer.
type event struct {
	history.Span // until its consequences are over
	// actor identifies the events that take effect in order even if they overlap.
	actor any
	// observes is set if the event changes nothing, so that it can be skipped.
	observes bool
	apply    func()
}

// broker is the reference broker of one vhost.
type broker struct {
	history  *history.History
	queues   map[string]*queue
	bindings []string             // the queues that are bound to the only exchange
	policies map[string]ops.Table // by name, which is that of their queue
	prefetch map[*history.Channel]int
	commits  []*commit
	timers   []*timer

	hasUnroutableLetters bool // at-least-once dead letters wait for a binding

	outages  []history.Span // in which a queue may have no leader
	current  event
	observed map[*history.Request][]*history.Delivery // those that the replay has not made yet
	ended    bool
	err      error
}

// timer is an event that may have become obsolete.
type timer struct {
	event
	isPending func() bool
}

// Replay checks a history that was recorded until end. It returns the share of the steps that it could follow.
func Replay(h *history.History, end history.Time) (share float64, err error) {
	b := &broker{history: h, queues: map[string]*queue{}, policies: map[string]ops.Table{}, prefetch: map[*history.Channel]int{}, observed: map[*history.Request][]*history.Delivery{}, outages: findOutages(h)}
	for _, d := range h.Deliveries {
		b.observed[d.Request] = append(b.observed[d.Request], d)
	}
	steps := append(b.listSteps(), event{Span: history.Span{From: end, To: end}, actor: b, apply: func() {}})
	for rest := steps; len(rest) > 0; {
		next := rest[0]
		t := b.nextTimer()
		if t != nil && t.From < next.From {
			next, b.timers = b.extendOverOutages(t.event), b.timers[1:]
		} else {
			rest = rest[1:]
			b.endIf(!next.observes && slices.ContainsFunc(b.outages, next.Overlaps))
		}
		b.process(next, rest)
		if b.ended {
			return 1 - float64(len(rest))/float64(len(steps)), b.err
		}
	}
	return 1, nil
}

func findOutages(h *history.History) (outages []history.Span) {
	for _, f := range h.Faults {
		outages = append(outages, history.Span{From: f.From, To: f.From + failoverTime})
	}
	for _, at := range h.LeaderChanges {
		outage := history.Span{From: at - electionTime, To: at + electionTime}
		if slices.ContainsFunc(h.Faults, func(f history.Fault) bool {
			return f.Kind != fault.Drain && f.From < at && at < f.From+f.Lasts+failoverTime
		}) {
			outage.To += failoverTime // the leader may wait for the report of the restarting node
		}
		outages = append(outages, outage)
	}
	for _, r := range h.Requests {
		if r.Op == ops.MoveQueue && r.Outcome == history.Done {
			outages = append(outages, history.Span{From: max(r.From, r.To-settleTime), To: r.To})
		}
		if r.Op == ops.InspectQueue && r.To-r.From > settleTime && slices.ContainsFunc(h.Faults, func(f history.Fault) bool { return f.Overlaps(r.Span) }) {
			outages = append(outages, r.Span) // the failover took longer than usual
		}
	}
	slices.SortFunc(outages, func(a, b history.Span) int { return cmp.Compare(a.From, b.From) })
	return outages
}

// extendOverOutages gives a timer the time to wait for a leader.
func (b *broker) extendOverOutages(e event) event {
	length := e.To - e.From
	for _, outage := range b.outages {
		if outage.Overlaps(e.Span) {
			e.To = max(e.To, outage.To+length)
		}
	}
	return e
}

// process applies an event and its consequences. later are the remaining steps.
func (b *broker) process(e event, later []event) {
	races := func(other event) bool { return !other.observes && other.actor != e.actor && other.Overlaps(e.Span) }
	contested := races(b.current) || slices.ContainsFunc(later, races) ||
		slices.ContainsFunc(b.timers, func(t *timer) bool { return races(t.event) && t.isPending() })
	if e.observes && (contested || slices.ContainsFunc(b.outages, e.Overlaps)) {
		return
	}
	b.endIf(contested)
	for _, q := range b.sortedQueues() {
		b.endIf(q.mayProbe(e.From) || e.observes && q.mayProbe(e.To))
	}
	if e.From > b.current.To {
		b.checkIdle(e.From)
	}
	if !e.observes {
		e.To = max(e.To, b.current.To)
		b.current = e
	}
	e.apply()
	b.settleQueues()
}

// checkIdle checks that nothing has happened by t beyond what the replay has done.
func (b *broker) checkIdle(t history.Time) {
	for _, c := range b.history.Consumers {
		extra := b.observed[c.Start]
		if len(extra) > 0 && extra[0].At < t {
			b.fail("%s delivered message %d at %v, which it must not", c.Start.Queue, extra[0].Message, extra[0].At)
		}
	}
	for _, c := range b.commits {
		b.endIf(c.request.To < t && c.request.Error == history.NoResponse)
		if c.request.To < t {
			b.fail("the commit at %v ended while its messages waited", c.request.From)
		}
	}
}

// after starts a timer, which may end late by up to imprecision.
func (b *broker) after(due history.Time, imprecision time.Duration, actor any, isPending func() bool, apply func()) {
	b.timers = append(b.timers, &timer{event{Span: history.Span{From: due - timerLead, To: due + imprecision + settleTime}, actor: actor, apply: apply}, isPending})
	slices.SortStableFunc(b.timers, func(x, y *timer) int { return cmp.Compare(x.From, y.From) })
}

// timerLead allows for timers that the broker starts before a client sees their cause.
const timerLead = 10 * time.Millisecond

func (b *broker) nextTimer() *timer {
	for len(b.timers) > 0 && !b.timers[0].isPending() {
		b.timers = b.timers[1:]
	}
	if len(b.timers) == 0 {
		return nil
	}
	return b.timers[0]
}

// endIf ends the replay without an error if several outcomes are correct.
func (b *broker) endIf(ambiguous bool) { b.ended = b.ended || ambiguous }

func (b *broker) fail(format string, args ...any) {
	if !b.ended {
		b.ended, b.err = true, fmt.Errorf("after the event at %v, %s", b.current.From, fmt.Sprintf(format, args...))
	}
}
