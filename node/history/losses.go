package history

import (
	"cmp"
	"fmt"
	"strings"

	"warren/broker/route/loss"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/management/timeline"
	"warren/mq"
)

// A series has its records in the ring that floods do not overwrite, up to rareCountMax messages. A recurring and harmless
// one does not if more than rareBatchesMax objects lose messages at once.
const (
	rareCountMax   = 1000
	rareBatchesMax = 100
)

// keyDetail begins the Detail of an exchange's loss.
const keyDetail = "first routing key: "

var kindOfLoss = [...]timeline.Kind{loss.Messages: timeline.Dropped, loss.LastConsumer: timeline.Consumers, loss.Queue: timeline.QueueDeleted}

// collectLosses writes the buffered records, and turns their counts into events. It returns the number of those.
func (r *Recorder) collectLosses() int {
	batches := r.Losses.Take()
	judge := r.newLossJudge(batches)
	defer r.lossRuns.log(r.cfg.Log, r.flushWanted, r.nowMs)

	events, rings := make([]timeline.Event, len(batches)), make([]*recordRing, len(batches))
	frames := map[*recordRing][]byte{}
	for i, b := range batches {
		events[i] = eventOfLoss(judge.view, b)
		judge.setLevel(&events[i], b)
		if b.Recorded > 0 {
			rings[i] = r.ringFor(&events[i], len(batches))
			frames[rings[i]] = appendRecordFrame(frames[rings[i]], &events[i], b.Records)
		}
	}
	written := map[*recordRing]bool{}
	for ring, b := range frames {
		if r.mayWrite(len(b)) {
			err := ring.append(b, r.ringLimit())
			r.warn("saving the records of dropped messages", err)
			written[ring] = err == nil
		}
	}
	r.update(func(s *eventSet) {
		for i, e := range events {
			if written[rings[i]] {
				e.Unrecorded -= batches[i].Recorded
			}
			s.addLoss(e, batches[i], r.lossRuns.bySubject[e.Subject])
		}
	})
	return len(events)
}

// addLoss stores the event of a batch. run is nil unless messages were lost.
func (s *eventSet) addLoss(e timeline.Event, b *loss.Batch, run *lossRun) {
	series := s.seriesOf(&e)
	switch {
	case b.IsOthers():
		s.noteOmitted(string(e.Kind), e.BeginMs, e.EndMs)
	case series != nil && series.Level != e.Level && run != nil && e.BeginMs > run.harmMs+harmGap.Milliseconds():
		s.add(e) // the incident ends with its cause, although harmless losses continue
	default:
		s.addToSeries(e)
	}
}

func (r *Recorder) ringFor(e *timeline.Event, batches int) *recordRing {
	r.mu.Lock()
	defer r.mu.Unlock()
	count := e.Count
	series := r.events.seriesOf(e)
	if series != nil {
		count += series.Count
	}

	isOneOfMany := e.IsRecurring && !e.Verdict.IsHarmful && batches > rareBatchesMax
	if e.Temporary || isOneOfMany || count > rareCountMax {
		return &r.flood
	}
	return &r.rare
}

func eventOfLoss(v *meta.View, b *loss.Batch) timeline.Event {
	e := timeline.Event{VHostVersion: b.VHostVersion, Temporary: b.Temporary}
	e.Subject = timeline.Subject{Kind: kindOfLoss[b.Kind], Reason: b.Reason, VHost: b.VHost, ObjectType: "queue", Object: b.Name}
	e.BeginMs, e.EndMs, e.Count = b.FirstMs, b.LastMs, b.Count
	if b.IsExchange {
		e.ObjectType, e.Object = "exchange", cmp.Or(b.Name, "amq.default")
	}
	if b.Kind == loss.Messages {
		e.Unrecorded, e.Detail = b.Count, describeCause(v, b)
		e.IsRecurring, e.IsNamed, e.ByExpiry = b.IsRecurring, b.Temporary && !b.IsClientsOwn, b.ByExpiry
	}
	return e
}

// describeCause returns the routing key or the settings behind a loss of messages. They may be gone when somebody asks.
func describeCause(v *meta.View, b *loss.Batch) string {
	if b.Reason == loss.Cycle {
		return b.Queues
	}
	if b.IsExchange {
		for first := range loss.ReadRecords(b.Records) {
			return keyDetail + string(first.RoutingKey)
		}
		return ""
	}
	q := v.Queue(b.VHost, b.Name)
	if q == nil {
		return ""
	}
	var settings []string
	for _, key := range settingsBehind(b.Reason) {
		value, isSet := q.EffectiveArgs().Get(key)
		if isSet {
			settings = append(settings, fmt.Sprintf("%s: %v%s", key, value, describeOrigin(q, key)))
		}
	}
	return strings.Join(settings, ", ")
}

// settingsBehind returns the arguments of a queue that can cause a loss.
func settingsBehind(reason string) []string {
	switch loss.WithoutCause(reason) {
	case mq.Expired.String():
		return []string{"x-message-ttl"}
	case mq.OverLength.String(), loss.Refused:
		return []string{"x-max-length", "x-max-length-bytes"}
	case mq.OverDelivered.String():
		return []string{"x-delivery-limit"}
	case mq.DeadLettered.String(), mq.Undelivered.String(), mq.DestinationFull.String():
		return []string{arguments.DeadLetterExchange, arguments.DeadLetterRoutingKey}
	}
	return nil
}

// describeOrigin names the policy that gives an argument its value, or returns "".
func describeOrigin(q *meta.Queue, key string) string {
	p := q.PolicyBehind(key)
	if p == nil {
		return ""
	}
	return " from policy " + p.Name
}

// defines reports whether a policy, which may be nil, gives an argument a value.
func defines(p *meta.Policy, key string, value any) bool {
	if p == nil {
		return false
	}
	defined, _ := p.Definition.Get(strings.TrimPrefix(key, "x-"))
	return isSameValue(defined, value)
}

// isSameValue compares two values of an argument, whose numbers may have different types.
func isSameValue(a, b any) bool { return fmt.Sprint(a) == fmt.Sprint(b) }
