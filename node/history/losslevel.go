package history

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"time"

	"warren/broker/route/loss"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/management/diagnosis"
	"warren/management/timeline"
	"warren/mq"
	"warren/mq/mqtt"
)

const (
	// failuresMin is the number of losses from which they are compared with the successes.
	failuresMin = 10
	// routedPerLossMin is how many times its first losses an exchange must have routed, to count as having worked.
	routedPerLossMin = 20
	// absenceMin is how long a queue must be without consumers to count as abandoned. A reconnect takes less.
	absenceMin = 30 * time.Second
	// harmGap is the time without harm after which harmless losses no longer belong to an incident.
	harmGap = 15 * time.Second
)

var (
	// replyQueuePattern matches the names that the broker and Spring AMQP generate for a client's own queue.
	replyQueuePattern = regexp.MustCompile(`^(amq\.gen|amq\.rabbitmq\.reply-to\.|spring\.gen-)`)
	uuidPattern       = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)
)

// Usage is what the clients of a queue or an exchange have done.
type Usage struct {
	// Accepted counts the messages that a queue's consumers have taken or still hold, or that an exchange has routed on
	// this node.
	Accepted    uint64
	IsAbandoned bool // the queue has no consumer
}

// lossJudge gives the losses of one flush their level. The timeline, doctor, the web UI and the log all show that level.
type lossJudge struct {
	*Recorder
	view    *meta.View
	earlier map[timeline.Subject][]*timeline.Event // see eventsAbout
}

func (r *Recorder) newLossJudge() *lossJudge {
	j := &lossJudge{Recorder: r, view: r.cfg.View()}
	r.lostRoutes.update(j.view)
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
	if !b.IsOthers() && j.isHarmful(e, b, run) {
		e.Level, run.harmMs, run.level = diagnosis.Warning, e.EndMs, diagnosis.Warning
		if b.Reason == loss.Unroutable || b.Reason == loss.Returned {
			j.Misrouted.Add(b.Count)
		}
	}
}

// isHarmful reports whether a person must act on a loss of messages.
func (j *lossJudge) isHarmful(e *timeline.Event, b *loss.Batch, run *lossRun) bool {
	switch b.Reason {
	case mq.DeadLettered.String(), mq.Duplicate.String():
		return false
	case mq.Purged.String(), mq.QueueDeleted.String():
		return !b.Temporary
	case mq.Discarded.String(): // consumers may reject some messages, but not most
		run.compare(b.Count, j.cfg.Usage(b.VHost, b.Name, false).Accepted)
		return run.failures > run.successes
	case mq.Expired.String(), mq.OverLength.String(), loss.Refused:
		return j.isLimitHarmful(e, b)
	case loss.Unroutable, loss.Returned:
		return j.hasLostRoute(e, b, run)
	}
	return true // no application asks to lose its dead letters, or the messages that always fail
}

// isLimitHarmful reports whether a TTL or a length limit does more than it was meant to.
func (j *lossJudge) isLimitHarmful(e *timeline.Event, b *loss.Batch) bool {
	_, isSession := mqtt.SessionOfQueue(b.Name)
	if b.Temporary || b.IsExchange || isSession {
		return false
	}
	if b.ByNewPolicy {
		return true
	}

	usage := j.cfg.Usage(b.VHost, b.Name, false)
	q := j.view.Queue(b.VHost, b.Name)
	switch {
	case q == nil, usage.Accepted == 0: // a cache
		return false
	case isLimitedByOperator(q, b.Reason): // a safety net, which the application knows nothing of
		return true
	case !usage.IsAbandoned:
		return false
	}

	// The workers have gone. That matters unless the queue has also dropped messages while it had them.
	var leftMs int64
	for _, left := range j.eventsAbout(timeline.Consumers, loss.LastLeft, e.VHost, e.Object) {
		leftMs = max(leftMs, left.EndMs)
	}
	isHabit := slices.ContainsFunc(j.eventsAbout(e.Kind, e.Reason, e.VHost, e.Object), func(old *timeline.Event) bool {
		return old.Level == diagnosis.Notice && old.BeginMs < leftMs
	})
	return leftMs != 0 && e.EndMs-leftMs >= absenceMin.Milliseconds() && !isHabit
}

// hasLostRoute reports whether an exchange cannot route messages that are meant for a queue. It then puts their routing
// key into the event.
func (j *lossJudge) hasLostRoute(e *timeline.Event, b *loss.Batch, run *lossRun) bool {
	x := j.view.Exchange(b.VHost, b.Name)
	if x == nil || isDelayed(x) { // the latter has confirmed the messages, so no publisher can know
		return x != nil
	}

	// The incident outlasts the node that has seen its beginning.
	earlier := j.eventsAbout(e.Kind, e.Reason, e.VHost, e.Object)
	var lostKeys []string
	for _, old := range earlier {
		isRecent := e.BeginMs-old.EndMs < restartTime.Milliseconds()
		if isRecent && old.Level != diagnosis.Notice && (x.Type == "direct" || x.Type == "topic") {
			lostKeys = append(lostKeys, strings.TrimPrefix(old.Detail, keyDetail))
		}
	}

	// A publisher has changed its key if an exchange that has always routed everything now routes nothing.
	routed := j.cfg.Usage(b.VHost, b.Name, true).Accepted
	run.hasWorked = run.hasWorked || len(earlier) == 0 && routed >= routedPerLossMin*b.Count
	run.compare(b.Count, routed)
	hasStopped := run.hasWorked && run.failures > 0 && run.successes == 0 && hasLastingBinding(j.view, x)

	wasBound := j.lostRoutes.matcherOf(j.view, x)
	for m := range loss.ReadRecords(b.Records) {
		// The key of the default exchange names a queue, so it is no event for whoever listens.
		isMeantForQueue := b.Name == "" || hasStopped || wasBound(m.RoutingKey) || slices.Contains(lostKeys, string(m.RoutingKey))
		if isMeantForQueue && !j.isLateReply(b, m) {
			e.Detail = keyDetail + string(m.RoutingKey)
			return true
		}
	}
	return false
}

// isLateReply reports whether an unroutable message was meant for a requester that has left. Its address is then a
// generated name, which nobody can have misspelt, or an exclusive queue that has ended.
func (j *lossJudge) isLateReply(b *loss.Batch, m loss.Record) bool {
	if b.Name != "" {
		return bytes.HasSuffix(m.Exchange, []byte(".pidbox")) && uuidPattern.Match(m.RoutingKey) // Celery's remote control
	}
	if len(m.CorrelationID) > 0 {
		hasEnded := j.eventsAbout(timeline.QueueDeleted, loss.Exclusive, b.VHost, string(m.RoutingKey)) != nil
		if hasEnded || uuidPattern.Match(m.RoutingKey) {
			return true
		}
	}
	return replyQueuePattern.Match(m.RoutingKey)
}

// eventsAbout returns the stored events of all nodes about an object.
func (j *lossJudge) eventsAbout(kind timeline.Kind, reason, vhost, name string) []*timeline.Event {
	if j.earlier == nil {
		j.earlier = map[timeline.Subject][]*timeline.Event{}
		for _, e := range j.eventsOf(timeline.Dropped, timeline.Consumers, timeline.QueueDeleted) {
			key := e.Subject
			key.ObjectType = "" // the reason implies it
			j.earlier[key] = append(j.earlier[key], e)
		}
	}
	return j.earlier[timeline.Subject{Kind: kind, Reason: reason, VHost: vhost, Object: name}]
}

func isDelayed(x *meta.Exchange) bool { return x != nil && x.Type == arguments.DelayedExchange }

// isLimitedByOperator reports whether an operator policy sets a limit behind a reason.
func isLimitedByOperator(q *meta.Queue, reason string) bool {
	return slices.ContainsFunc(settingsBehind(reason), func(key string) bool {
		value, isSet := q.EffectiveArgs().Get(key)
		return isSet && defines(q.OperatorPolicy(), key, value)
	})
}
