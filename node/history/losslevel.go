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

	// A queue that is older than settlingTime, and has lost nothing for quietTime, may lose most messages for overloadTime.
	settlingTime = 15 * time.Minute
	quietTime    = 25 * time.Hour // covers a daily peak
	overloadTime = 3 * time.Minute
)

// Usage is what the consumers of a queue have done.
type Usage struct {
	Accepted     uint64 // the messages that they have taken or still hold
	HasConsumers bool
}

// lossJudge gives the losses of one flush their level. The timeline, doctor, the web UI and the log all show that level.
type lossJudge struct {
	*Recorder
	view, previous *meta.View                             // of this flush, and of the last
	earlier        map[timeline.Subject][]*timeline.Event // see eventsAbout
	ended          []*timeline.Event                      // the queues that have ended since the last flush

	bindingsMax     int // for one exchange
	trafficReads    int
	trafficDeadline time.Time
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
		e.Verdict = j.findLostRoute(e, b, run)
	default:
		e.Verdict.IsHarmful = j.isHarmful(e, b, run)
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
		e.Detail = describeKey(e.Verdict)
	}
}

// isHarmful reports whether a person must act on a queue's loss of messages.
func (j *lossJudge) isHarmful(e *timeline.Event, b *loss.Batch, run *lossRun) bool {
	switch b.Reason {
	case mq.DeadLettered.String(), mq.Duplicate.String():
		return false
	case mq.Purged.String(), mq.QueueDeleted.String():
		return !b.Temporary && !b.ByExpiry
	case mq.Discarded.String(): // consumers may reject some messages, but not most
		run.compare(b.Count, j.cfg.Usage(b.VHost, b.Name).Accepted)
		return run.failures > run.successes
	case mq.Expired.String(), mq.OverLength.String(), loss.Refused:
		return j.isLimitHarmful(e, b, run)
	}
	return true
}

// isAlwaysHarmful reports whether a reason needs no judgement. No application asks to lose its dead letters, or the
// messages that always fail.
func isAlwaysHarmful(reason string) bool {
	return slices.Contains([]string{mq.Undelivered.String(), mq.DestinationFull.String(), mq.OverDelivered.String(), loss.Cycle}, reason)
}

// isLimitHarmful reports whether a TTL or a length limit does more than it was meant to.
func (j *lossJudge) isLimitHarmful(e *timeline.Event, b *loss.Batch, run *lossRun) bool {
	_, isSession := mqtt.SessionOfQueue(b.Name)
	if b.IsClientsOwn || b.IsExchange || isSession {
		return false
	}
	if b.ByNewPolicy {
		return !b.Temporary
	}

	usage := j.cfg.Usage(b.VHost, b.Name)
	isFirstBatch := run.lost == b.Count
	if isFirstBatch {
		run.isSudden, run.acceptedAtBegin = usage.Accepted > 0 && j.isSudden(e, b), usage.Accepted
	}

	q := j.view.Queue(b.VHost, b.Name)
	if q == nil || usage.Accepted == 0 { // a cache
		return false
	}

	// That is a safety net, which the application knows nothing of. A TTL does not count, since the message's own may have ended.
	if b.Reason != mq.Expired.String() && !b.Temporary && isLimitedByOperator(q) {
		return true
	}

	losesMost := run.lost+run.acceptedAtBegin > usage.Accepted
	return run.isSudden && usage.HasConsumers && losesMost && e.EndMs-run.beginMs >= overloadTime.Milliseconds()
}

// isSudden reports whether a queue has long done without a loss that it now has. Earlier incidents do not count.
func (j *lossJudge) isSudden(e *timeline.Event, b *loss.Batch) bool {
	isWithin := func(d time.Duration) func(*timeline.Event) bool {
		return func(old *timeline.Event) bool {
			return !old.Verdict.IsHarmful && e.BeginMs-old.EndMs < d.Milliseconds()
		}
	}
	isNew := slices.ContainsFunc(j.eventsAbout(timeline.Change, "queue.declare", e.VHost, e.Object), isWithin(settlingTime))
	hasLost := b.IsRecurring || slices.ContainsFunc(j.eventsAbout(e.Kind, e.Reason, e.VHost, e.Object), isWithin(quietTime))
	return !isNew && !hasLost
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
		for _, e := range append(j.eventsOf(timeline.Dropped, timeline.QueueDeleted, timeline.Change, lostBinding), j.ended...) {
			if e.VHostVersion == j.view.VHostVersion(e.VHost) {
				key := e.Subject
				key.ObjectType = "" // the reason implies it
				j.earlier[key] = append(j.earlier[key], e)
			}
		}
	}
	return j.earlier[timeline.Subject{Kind: kind, Reason: reason, VHost: vhost, Object: name}]
}
