package history

import (
	"slices"
	"time"

	"warren/broker/route/loss"
	"warren/fsm/meta"
	"warren/management/diagnosis"
	"warren/management/timeline"
	"warren/mq"
	"warren/mq/mqtt"
)

const (
	// failuresMin is the number of losses from which they are compared with the successes.
	failuresMin = 10
	// harmGap is the time without harm after which harmless losses no longer belong to an incident.
	harmGap = 15 * time.Second
)

// Usage is what the consumers of a queue have done.
type Usage struct {
	Accepted uint64 // the messages that they have taken or still hold
	IsKnown  bool   // false if this node no longer leads the queue
}

// lossJudge gives the losses of one flush their level. The timeline, doctor, the web UI and the log all show that level.
type lossJudge struct {
	*Recorder
	view, previous *meta.View                             // of this flush, and of the last
	earlier        map[timeline.Subject][]*timeline.Event // see eventsAbout
	ended          []*timeline.Event                      // the queues that have ended since the last flush

	bindingsMax int // for one exchange
}

func (r *Recorder) newLossJudge(batches []*loss.Batch) *lossJudge {
	j := &lossJudge{Recorder: r, view: r.cfg.View(), previous: r.bindings.previous}
	if j.previous == nil {
		j.previous = j.view
	}
	r.noteLostBindings(j.view)

	exchanges := 1
	for _, b := range batches {
		if b.IsExchange {
			exchanges++
		}
		if b.Kind == loss.Queue {
			j.ended = append(j.ended, new(eventOfLoss(j.view, b)))
		}
	}
	j.bindingsMax = min(examinedMax, examinedPerFlushMax/exchanges)
	return j
}

// setLevel judges the event of a batch, and counts the batch in its run.
func (j *lossJudge) setLevel(e *timeline.Event, b *loss.Batch) {
	e.Level = diagnosis.Notice
	if b.Kind != loss.Messages {
		if !b.Temporary && b.Reason == loss.NodeLost {
			e.Level = diagnosis.Warning
		}
		return
	}

	run := j.lossRuns.add(e)
	isUnroutable := b.Reason == loss.Unroutable || b.Reason == loss.Returned
	switch {
	case b.IsOthers():
	case isUnroutable:
		e.Verdict = j.findLostRoute(b)
	default:
		e.Verdict.IsHarmful = j.isHarmful(b, run)
	}
	if !e.Verdict.IsHarmful {
		return
	}

	e.Level, run.harmMs, run.level = diagnosis.Warning, e.EndMs, diagnosis.Warning
	j.Losses.Prefer(b.Subject)
	if isUnroutable {
		j.Misrouted.Add(b.Count)
	}
	if e.Verdict.Key != "" {
		e.Detail = keyDetail + e.Verdict.Key
	}
}

// isHarmful reports whether a person must act on a queue's loss of messages.
func (j *lossJudge) isHarmful(b *loss.Batch, run *lossRun) bool {
	switch loss.WithoutCause(b.Reason) {
	case mq.DeadLettered.String(), mq.Duplicate.String():
		return false
	case mq.Purged.String(), mq.QueueDeleted.String():
		return !b.Temporary && !b.ByExpiry
	case mq.Discarded.String(): // consumers may reject some messages, but not most
		if usage := j.cfg.Usage(b.VHost, b.Name); usage.IsKnown {
			run.compare(b.Count, usage.Accepted)
		}
		return run.failures > run.successes
	case mq.Expired.String(), mq.OverLength.String(), loss.Refused:
		return j.isLimitHarmful(b)
	}
	return true
}

// isAlwaysHarmful reports whether a reason needs no judgement. No application asks to lose its dead letters, or the
// messages that always fail.
func isAlwaysHarmful(reason string) bool {
	return slices.Contains([]string{mq.Undelivered.String(), mq.DestinationFull.String(), mq.OverDelivered.String(), loss.Cycle}, reason)
}

// isLimitHarmful reports whether a TTL or a length limit does more than it was meant to.
func (j *lossJudge) isLimitHarmful(b *loss.Batch) bool {
	_, isSession := mqtt.SessionOfQueue(b.Name)
	if b.IsClientsOwn || b.IsExchange || isSession {
		return false
	}
	if b.ByNewPolicy {
		return !b.Temporary
	}

	q := j.view.Queue(b.VHost, b.Name)
	if q == nil || j.cfg.Usage(b.VHost, b.Name).Accepted == 0 { // a cache
		return false
	}

	// That is a safety net, which the application knows nothing of. A TTL does not count, since the message's own may have ended.
	return b.Reason != mq.Expired.String() && !b.Temporary && isLimitedByOperator(q)
}

// isLimitedByOperator reports whether a queue has length limits, and has them only from an operator policy.
func isLimitedByOperator(q *meta.Queue) (isLimited bool) {
	for _, key := range settingsBehind(loss.Refused) {
		value, isSet := q.EffectiveArgs().Get(key)
		if !isSet {
			continue
		}

		declared, _ := q.Args.Get(key)
		if !defines(q.OperatorPolicy(), key, value) || defines(q.Policy(), key, value) || isSameValue(declared, value) {
			return false
		}
		isLimited = true
	}
	return isLimited
}

// eventsAbout returns the events of all nodes about an object of the present vhost.
func (j *lossJudge) eventsAbout(kind timeline.Kind, reason, vhost, name string) []*timeline.Event {
	if j.earlier == nil {
		j.earlier = map[timeline.Subject][]*timeline.Event{}
		for _, e := range append(j.eventsOf(timeline.Dropped, timeline.QueueDeleted, lostBinding), j.ended...) {
			if e.VHostVersion == j.view.VHostVersion(e.VHost) {
				key := e.Subject
				key.ObjectType = "" // the reason implies it
				j.earlier[key] = append(j.earlier[key], e)
			}
		}
	}
	return j.earlier[timeline.Subject{Kind: kind, Reason: reason, VHost: vhost, Object: name}]
}
