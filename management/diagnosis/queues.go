package diagnosis

import (
	"cmp"
	"slices"
	"time"

	"warren/management/api"
	"warren/mq/mqtt"
)

// The rules for queues look at a window of samples instead of the latest one, so that a finding does not
// flicker between polls. They keep no state, so that all nodes agree.
const (
	windowSeconds = 60
	// stuckSteps is how many steps consumers must have made no progress to count as looping or starved.
	stuckSteps = 30 / api.TickSeconds
	// noConsumerSteps is how many steps a queue must be without deliveries to count as without consumers. A
	// consumer that reconnects is absent for a shorter time.
	noConsumerSteps = 15 / api.TickSeconds
	// fastLoopMin is the number of redeliveries in stuckSteps from which consumers do not just retry a job.
	fastLoopMin = 15
	// unconsumedMessagesMin is the number of messages at which a queue that has never had a consumer is reported even
	// if it does not grow.
	unconsumedMessagesMin = 1000
	// A backlog has at least backlogMin messages, and takes at least backlogSeconds to consume.
	backlogMin, backlogSeconds = 20, 15
	// oldMessageAge is the age at which a message is reported, as by the alert WarrenOldMessages.
	oldMessageAge = 15 * time.Minute
)

// Queue is a queue whose leader has responded.
type Queue struct {
	Name
	// Sample is taken only of a queue without consumers that is the final destination of other queues' dead letters.
	Sample      api.MessageSample
	WasConsumed bool  // it has delivered messages to consumers
	Consumed    int64 // its messages since its declaration
	Delays      bool  // the queue has a TTL and a dead-letter exchange, so it may be a delay queue that needs no consumers
	IsCache     bool  // it drops its old messages, and none has ever been consumed
	OldestMs    int64 // the age of its oldest message
	TimeoutMs   int64 // its consumer-timeout, or 0
	Consumers   int64
	IsStream    bool
	IsKeyed     bool   // it is ordered by key
	RateLimit   int64  // max-delivery-rate, or 0
	Appended    *int64 // the messages that a stream has stored during Steps; nil for a queue
	Ready       int64
	Unacked     int64
	Unheld      int64   // the part of Unacked that waits for a retry or a handover
	Trend       float64 // the Rate of its api.Backlog
	// Steps cover up to windowSeconds, the latest first. The first one ends now.
	Steps []Step
	// Fruitless is set only for a queue whose workers keep leaving.
	Fruitless Fruitless
}

// Step is the activity of a queue during about one tick.
type Step struct {
	Seconds        float64
	Ready, Unacked int64 // message counts at the beginning of the step
	Delivered      int64 // deliveries that require an acknowledgement
	Acked          int64
	Taken          int64 // deliveries that require no acknowledgement
	Gets           int64 // basic.get requests
	Redelivered    int64 // the redeliveries among Delivered and Taken
}

// sumSteps sums the latest n steps. The result has the depths at the beginning of the earliest one.
func (q *Queue) sumSteps(n int) Step {
	sum := Step{Ready: q.Ready, Unacked: q.Unacked}
	for _, s := range q.Steps[:min(n, len(q.Steps))] {
		sum = Step{
			sum.Seconds + s.Seconds, s.Ready, s.Unacked, sum.Delivered + s.Delivered, sum.Acked + s.Acked, sum.Taken + s.Taken, sum.Gets + s.Gets,
			sum.Redelivered + s.Redelivered,
		}
	}
	return sum
}

// settledSince returns how many messages consumers have acknowledged, rejected or returned since a Step began.
func (q *Queue) settledSince(s Step) int64 {
	return s.Taken + max(s.Acked, s.Delivered-(q.Unacked-s.Unacked))
}

func (q *Queue) currentLoad() Load {
	l := Load{VHost: q.VHost, Name: q.Name.Name, Ready: q.Ready, Unacked: q.Unacked, Consumers: q.Consumers}
	if w := q.sumSteps(len(q.Steps)); w.Seconds >= api.TickSeconds {
		out := w.Acked + w.Taken
		in := max(0, out+q.Ready+q.Unacked-w.Ready-w.Unacked)
		if q.Appended != nil {
			in, out = *q.Appended, w.Delivered+w.Taken
		}
		l.In, l.Out = new(roundForDisplay(float64(in)/w.Seconds)), new(roundForDisplay(float64(out)/w.Seconds))
	}
	return l
}

// growthRate returns the rate at which the queue grows, in messages per second, or 0. The leader reports a
// growing trend only if the queue rises throughout the window, which uneven traffic prevents. A queue with a
// backlog therefore also counts as growing while arrivals exceed consumption by a quarter.
func (q *Queue) growthRate() float64 {
	if q.Trend != 0 {
		return max(q.Trend, 0)
	}
	w := q.sumSteps(len(q.Steps))
	consumed, increase := float64(q.settledSince(w)), float64(q.Ready+q.Unacked-w.Ready-w.Unacked)
	if w.Seconds < windowSeconds/2 || float64(w.Ready) < max(backlogMin, consumed/w.Seconds*backlogSeconds) || increase < max(backlogMin, consumed)/4 {
		return 0
	}
	return increase / w.Seconds
}

// wasOccupied reports whether the queue has had messages throughout the last stuckSteps, as told by count.
func (q *Queue) wasOccupied(count func(Step) int64) bool {
	return len(q.Steps) > stuckSteps && count(q.sumSteps(0)) > 0 &&
		!slices.ContainsFunc(q.Steps[:stuckSteps+1], func(s Step) bool { return count(s) == 0 })
}

// isLooping reports whether consumers receive the same messages again and again, and acknowledge none.
func (q *Queue) isLooping() bool {
	w := q.sumSteps(stuckSteps + 1)
	if q.Consumers == 0 && w.Gets > 0 { // an operator looks at the messages, and puts them back
		return false
	}

	return q.wasOccupied(func(s Step) int64 { return s.Ready + s.Unacked }) && w.Acked+w.Taken == 0 && w.Redelivered > max(1, w.Delivered/2) &&
		q.Ready+q.Unacked >= w.Ready+w.Unacked
}

// hasOnlyReconnected reports whether the redeliveries may be a batch that its consumers have received once more.
func (q *Queue) hasOnlyReconnected() bool {
	held := q.Unacked
	for _, step := range q.Steps[:stuckSteps+1] {
		held = max(held, step.Unacked)
	}
	return q.sumSteps(stuckSteps+1).Redelivered <= 2*held
}

// levelOfLoop warns at once of a fast loop. A slow one may be a job that is retried until it succeeds.
func (s *State) levelOfLoop(q *Queue) Level {
	switch {
	case s.ongoing(Topic{StuckConsumers, q.Name}).Level == Warning: // a rate near the limits must not make it flap
		return Warning
	case q.hasOnlyReconnected(), s.isRestarting():
		return Notice
	case q.sumSteps(stuckSteps+1).Redelivered >= fastLoopMin:
		return Warning
	}
	return s.levelOfWait(q.Name, StuckConsumers, max(q.OldestMs, s.ongoing(Topic{StuckConsumers, q.Name}).Duration.Milliseconds()))
}

// isStarved reports whether messages are ready for consumers that hold none and receive none.
func (q *Queue) isStarved() bool {
	w := q.sumSteps(stuckSteps + 1)
	return q.Consumers > 0 && q.wasOccupied(func(s Step) int64 { return s.Ready }) && q.Unacked <= q.Unheld && w.Delivered+w.Taken+w.Acked == 0
}

// isAtRateLimit reports whether the queue delivers about as fast as max-delivery-rate allows.
func (q *Queue) isAtRateLimit() bool {
	w := q.sumSteps(len(q.Steps))
	return q.RateLimit > 0 && float64(w.Delivered+w.Taken) >= 0.8*float64(q.RateLimit)*w.Seconds
}

// isUnconsumed reports whether messages are ready in an unattended queue.
func (q *Queue) isUnconsumed() bool { return q.Ready > 0 && q.isUnattended() }

// isUnattended reports whether no client consumes from the queue or polls it.
func (q *Queue) isUnattended() bool {
	recentSum := q.sumSteps(noConsumerSteps + 1)
	return q.Consumers == 0 && recentSum.Delivered+recentSum.Taken == 0 && q.sumSteps(len(q.Steps)).Gets == 0
}

func queueFinding(q Name, kind Kind, level Level, template string, v Values) Finding {
	v["queue"] = q.Name
	return Finding{Kind: kind, Level: level, VHost: q.VHost, ObjectType: "queue", Object: q.Name, Phrase: newPhrase(template, v)}
}

func exchangeFinding(x Name, kind Kind, level Level, template string, v Values) Finding {
	name := cmp.Or(x.Name, "amq.default")
	v["exchange"] = name
	return Finding{Kind: kind, Level: level, VHost: x.VHost, ObjectType: "exchange", Object: name, Phrase: newPhrase(template, v)}
}

// hasOldMessage reports whether a message has waited for long, in a queue that is not meant to keep messages.
func (q *Queue) hasOldMessage() bool {
	isMeantToWait := q.Consumers == 0 && (q.Delays || q.IsCache)
	return q.OldestMs >= max(oldMessageAge.Milliseconds(), q.TimeoutMs/2) && q.Ready+q.Unacked > q.Unheld && !isMeantToWait
}

// isFallingBehind reports whether a queue grows although its consumers work. Messages that are all delivered, and then
// acknowledged together, are no backlog.
func (q *Queue) isFallingBehind() bool {
	recent := q.sumSteps(2)
	settlesTooFew := q.settledSince(recent) > 0 && q.Unacked > recent.Unacked
	return q.Consumers > 0 && q.growthRate() > 0 && (q.Ready > 0 || settlesTooFew)
}

// diagnoseQueue returns the one finding about a queue, if there is any.
func (s *State) diagnoseQueue(q *Queue) (f Finding, found bool) {
	growth := q.growthRate()
	v, listConsumersCommand := Values{"ready": q.Ready}, ctlCommand("list_consumers", "-p", q.VHost)
	if growth > 0 {
		v["growth"] = roundForDisplay(growth)
	}
	chooseText := func(ifGrowing, ifSteady string) string {
		if growth > 0 {
			return ifGrowing
		}
		return ifSteady
	}

	// A wait can only do harm if the messages are meant for consumers that are not getting to them.
	waitFinding := func(kind Kind, mayHarm bool, text string) Finding {
		level := Notice
		if mayHarm {
			level = s.levelOfWait(q.Name, kind, q.OldestMs)
		}
		return queueFinding(q.Name, kind, level, text, v)
	}

	clientID, isSession := mqtt.SessionOfQueue(q.Name.Name)
	crashing, isCrashing := s.crashFinding(q)
	abandoned, isAbandoned := s.abandonedFinding(q)
	isAbandoned = isAbandoned && !isSession

	// The history knows nothing of workers that poll, that were lost with the queue's leader, or that left a week ago.
	hadWorkers := (q.WasConsumed || q.Consumed > 0) && !isSession
	isNoticeable := growth > 0 || q.Ready >= unconsumedMessagesMin
	hasWaited := hadWorkers && q.OldestMs >= absenceMin.Milliseconds()
	lacksConsumer := isAbandoned || q.isUnconsumed() && (hasWaited || isNoticeable && !q.Delays)
	switch {
	case isCrashing && !isSession:
		return crashing, true
	case q.isLooping():
		v["n"] = q.sumSteps(stuckSteps + 1).Redelivered
		return queueFinding(q.Name, StuckConsumers, s.levelOfLoop(q), textLooping, v).withAdvice(adviceLooping, listConsumersCommand), true
	case q.isStarved():
		return queueFinding(q.Name, StuckConsumers, Warning, textStarved, v).withAdvice(adviceStarved, listConsumersCommand), true
	case growth > 0 && q.isAtRateLimit():
		v["rate"] = q.RateLimit
		return queueFinding(q.Name, FallingBehind, Notice, textAtRateLimit, v).withAdvice(adviceAtRateLimit, ctlCommand("list_policies", "-p", q.VHost)), true
	case q.isFallingBehind():
		v["unacked"] = q.Unacked
		f = waitFinding(FallingBehind, true, textFallingBehind)
		if q.IsKeyed {
			return f.withAdvice(adviceKeysBehind, q.command("list_messages")), true
		}
		return f.withAdvice(adviceFallingBehind, listConsumersCommand), true
	case q.deadLetterCount() > 0 && q.deadLetterCount() == q.Sample.Messages:
		v["n"] = q.Ready
		return queueFinding(q.Name, DeadLetters, Notice, chooseText(textDeadLettersGrow, textDeadLetters), v).withAdvice(adviceRetryDeadLetters, q.command("move_messages", "--to-origin")), true
	case lacksConsumer && isSession:
		v["client"] = clientID
		return queueFinding(q.Name, NoConsumer, Notice, textSessionOffline, v).withAdvice(adviceSessionOffline, Name{q.VHost, clientID}.command("list_mqtt_sessions")), true
	case q.deadLetterCount() > 0 && !lacksConsumer:
		return queueFinding(q.Name, DeadLetters, Notice, textSomeDeadLetters, v).withAdvice(adviceDeadLetters, q.command("list_messages")), true
	case isAbandoned:
		return abandoned, true
	case lacksConsumer, q.isUnconsumed() && q.hasOldMessage() && !isSession:
		v["age_ms"] = q.OldestMs
		return waitFinding(NoConsumer, hadWorkers, chooseText(textNoConsumerGrowing, textNoConsumer)).withAdvice(adviceNoConsumer, q.command("list_messages")), true
	case q.hasOldMessage() && !isSession:
		// Workers keep scheduled tasks, and a burst takes its time to drain.
		isBehind := q.Consumers > 0 && q.Ready > q.settledSince(q.sumSteps(len(q.Steps))) && q.Trend >= 0 && !q.isAtRateLimit()
		v["age_ms"] = q.OldestMs
		return waitFinding(OldMessages, isBehind, textOldMessage).withAdvice(adviceOldMessage, q.command("list_messages")), true
	}
	return Finding{}, false
}

// queueFindings returns the findings about queues and exchanges. They are ordered by kind and name, not by a
// measured value, so that their order is stable between polls.
func (s *State) queueFindings() (findings []Finding) {
	for _, q := range s.Unavailable {
		findings = append(findings, queueFinding(q, QueueUnavailable, Critical, textUnavailable, Values{}).withAdvice(adviceUnavailable, q.command("quorum_status")))
	}
	stalls, stalled := s.stallFindings(), map[Name][]Finding{}
	for _, f := range stalls {
		if q := (Name{f.VHost, f.Object}); f.ObjectType == "queue" {
			stalled[q] = append(stalled[q], f)
		}
	}
	findings = append(findings, stalls...)
	for i := range s.Queues {
		if s.Queues[i].IsStream { // it keeps its messages, and needs no consumers
			continue
		}
		if s.awaitsScheduledTasks(&s.Queues[i]) {
			continue
		}
		f, found := s.diagnoseQueue(&s.Queues[i])
		if found && !isExplainedBy(&f, stalled[s.Queues[i].Name]) {
			findings = append(findings, f)
		}
	}
	findings = slices.Concat(s.withPauses(s.withHolders(findings)), s.lossFindings(), s.Declarations)
	if s.Incomplete {
		findings = append(findings, clusterFinding(Incomplete, Warning, textIncomplete, Values{}).withAdvice(adviceIncomplete, ctlCommand("status")))
	}
	order := []Kind{
		Incomplete, QueueUnavailable, RelocationStalled, HandoverStalled, MissingDestination, MessagesLost, StuckConsumers, UnevenConsumers, KeyBlocked,
		QueueFull, FallingBehind, NoConsumer, OldMessages, Unroutable, UnknownArgument, QueuePaused, DeadLetters,
	}

	// Of one kind, only the first findings are shown. Queues that have never had a consumer must not hide the others.
	rank := func(f *Finding) int {
		if f.Template == textAbandoned || f.Template == textAbandonedLosing {
			return 0
		}
		return 1 + f.rank
	}
	slices.SortFunc(findings, func(a, b Finding) int {
		return cmp.Or(slices.Index(order, a.Kind)-slices.Index(order, b.Kind), rank(&a)-rank(&b), cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Object, b.Object), cmp.Compare(a.Template, b.Template))
	})
	return findings
}

// isExplainedBy reports whether a stall of a queue gives a more exact cause than a finding from its samples. In those,
// waiting dead letters look like stuck consumers, and a blocked key like too few consumers.
func isExplainedBy(sampled *Finding, stalls []Finding) bool {
	return slices.ContainsFunc(stalls, func(stall Finding) bool {
		coversLevel := stall.Level.severity() >= sampled.Level.severity()
		switch sampled.Kind {
		case StuckConsumers:
			return coversLevel || stall.Kind == KeyBlocked && sampled.Template != textCrashing // consumers of a blocked key starve without a fault
		case FallingBehind:
			return coversLevel && stall.Kind != HandoverStalled && stall.Kind != RelocationStalled
		}
		return coversLevel && sampled.Kind == OldMessages
	})
}
