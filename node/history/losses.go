package history

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"

	"warren/broker/route/loss"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/management/diagnosis"
	"warren/management/timeline"
	"warren/mq"
)

// rareCountMax is the number of messages up to which a series has its records in the ring that floods do not overwrite.
const rareCountMax = 1000

var kindOfLoss = [...]timeline.Kind{loss.Messages: timeline.Dropped, loss.LastConsumer: timeline.Consumers, loss.Queue: timeline.QueueDeleted}

// collectLosses writes the buffered records, and turns their counts into events. It returns the number of those.
func (r *Recorder) collectLosses() int {
	batches, omitted := r.Losses.Take()
	events, rings := make([]timeline.Event, len(batches)), make([]*recordRing, len(batches))
	frames := map[*recordRing][]byte{}
	for i, b := range batches {
		events[i] = r.eventOfLoss(b)
		if b.Recorded > 0 {
			rings[i] = r.ringFor(&events[i])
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
			s.addToSeries(e)
		}
		for _, class := range omitted {
			s.noteOmitted(string(kindOfLoss[class.Kind]), batches[0].FirstMs, nowMs())
		}
	})
	return len(events)
}

func (r *Recorder) ringFor(e *timeline.Event) *recordRing {
	r.mu.Lock()
	defer r.mu.Unlock()
	count := e.Count
	series := r.events.seriesOf(e)
	if series != nil {
		count += series.Count
	}
	if e.Temporary || count > rareCountMax {
		return &r.flood
	}
	return &r.rare
}

func (r *Recorder) eventOfLoss(b *loss.Batch) timeline.Event {
	v := r.cfg.View()
	e := timeline.Event{VHostVersion: b.VHostVersion, Temporary: b.Temporary}
	e.Subject = timeline.Subject{Kind: kindOfLoss[b.Kind], Reason: b.Reason, VHost: b.VHost, ObjectType: "queue", Object: b.Name}
	e.BeginMs, e.EndMs, e.Count = b.FirstMs, b.LastMs, b.Count
	if b.IsExchange {
		e.ObjectType, e.Object = "exchange", cmp.Or(b.Name, "amq.default")
	}
	if b.Kind == loss.Messages {
		e.Unrecorded, e.Detail = b.Count, describeCause(v, b)
	}
	isUnroutable := b.Reason == loss.Unroutable || b.Reason == loss.Returned
	areLateReplies := isUnroutable && b.Count <= r.cfg.LateReplies(b.VHost, b.Name)
	e.Level = diagnosis.Notice
	if !isRoutine(v, b) && !areLateReplies {
		e.Level = diagnosis.Warning
	}
	return e
}

// isRoutine reports whether healthy applications have such losses.
func isRoutine(v *meta.View, b *loss.Batch) bool {
	switch b.Reason {
	case loss.LastLeft, loss.Unused, mq.DeadLettered.String():
		return true
	case loss.Unroutable: // a broadcast need not have subscribers
		x := v.Exchange(b.VHost, b.Name)
		return x != nil && (x.Type == "topic" || x.Type == "fanout")
	case mq.OverLength.String():
		q := v.Queue(b.VHost, b.Name)
		return b.Temporary || q != nil && diagnosis.KeepsLatestValue(q)
	}
	return b.Temporary
}

// describeCause returns the routing key or the settings behind a loss of messages. They may be gone when somebody asks.
func describeCause(v *meta.View, b *loss.Batch) string {
	if b.IsExchange {
		for first := range loss.ReadRecords(b.Records) {
			return "first routing key: " + string(first.RoutingKey)
		}
		return ""
	}
	q := v.Queue(b.VHost, b.Name)
	if q == nil {
		return ""
	}
	var keys []string
	switch b.Reason {
	case mq.Expired.String():
		keys = []string{"x-message-ttl"}
	case mq.OverLength.String(), loss.Refused:
		keys = []string{"x-max-length", "x-max-length-bytes"}
	case mq.OverDelivered.String():
		keys = []string{"x-delivery-limit"}
	case mq.DeadLettered.String(), mq.Undelivered.String(), mq.DestinationFull.String():
		keys = []string{arguments.DeadLetterExchange, arguments.DeadLetterRoutingKey}
	}
	var settings []string
	for _, key := range keys {
		value, isSet := q.EffectiveArgs().Get(key)
		if isSet {
			settings = append(settings, fmt.Sprintf("%s: %v%s", key, value, describeOrigin(q, key, value)))
		}
	}
	return strings.Join(settings, ", ")
}

// describeOrigin names the policy that gives an argument its value, or returns "".
func describeOrigin(q *meta.Queue, key string, value any) string {
	for _, p := range []*meta.Policy{q.OperatorPolicy(), q.Policy()} {
		if p == nil {
			continue
		}
		defined, _ := p.Definition.Get(strings.TrimPrefix(key, "x-"))
		if reflect.DeepEqual(defined, value) {
			return " from policy " + p.Name
		}
	}
	return ""
}
