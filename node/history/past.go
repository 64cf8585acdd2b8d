package history

import (
	"time"

	"warren/broker/route/loss"
	"warren/management/diagnosis"
	"warren/management/timeline"
)

const (
	// restartTime is how long a node may be absent after a shutdown, and catchUpTime how long it may lag after its start.
	restartTime = 5 * time.Minute
	catchUpTime = time.Minute
)

// eventsOf returns the events of all nodes that have one of some kinds, in no order.
func (r *Recorder) eventsOf(kinds ...timeline.Kind) (events []*timeline.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, x := range r.events.byID {
		for _, kind := range kinds {
			if x.Kind == kind {
				events = append(events, x.Event)
			}
		}
	}
	return events
}

// Past implements diagnosis.Doctor.Past. It asks no other node.
func (r *Recorder) Past() diagnosis.Past {
	p := diagnosis.Past{Losses: r.recentLosses(), Episodes: map[diagnosis.Topic][]diagnosis.Episode{}}
	p.Stopped, p.Started, p.LastRestart = r.restartingNodes()
	p.Workers = r.pastWorkers()

	for _, e := range r.eventsOf(timeline.Finding) {
		endMs := e.EndMs
		switch e.State {
		case timeline.EndUnknown: // another node continues it
			continue
		case timeline.Ongoing:
			endMs = r.nowMs()
		}

		topic := diagnosis.Topic{Kind: diagnosis.Kind(e.Reason), Name: diagnosis.Name{VHost: e.VHost, Name: e.Object}}
		episode := diagnosis.Episode{
			Level:    e.Level,
			Duration: time.Duration(endMs-e.BeginMs) * time.Millisecond,
			End:      time.UnixMilli(endMs),
			IsOver:   e.State == timeline.Ended,
		}
		p.Episodes[topic] = append(p.Episodes[topic], episode)
	}
	return p
}

// recentLosses sums the series that may still continue, over all nodes.
func (r *Recorder) recentLosses() (losses []diagnosis.Loss) {
	v, sums := r.cfg.View(), map[diagnosis.Loss]diagnosis.Loss{}
	for _, e := range r.eventsOf(timeline.Dropped) {
		isOver := r.nowMs()-e.EndMs > seriesGap.Milliseconds()
		isHarmful := e.Verdict.IsHarmful || isAlwaysHarmful(e.Reason) // the level may be that of an older version
		isClientsOwn := e.Temporary && !e.IsNamed
		if isOver || isClientsOwn && !isHarmful {
			continue
		}

		key := diagnosis.Loss{
			Name:         diagnosis.Name{VHost: e.VHost, Name: e.Object},
			VHostVersion: e.VHostVersion,
			IsExchange:   e.ObjectType == "exchange",
			Reason:       e.Reason,
			ByExpiry:     e.ByExpiry,
		}
		if e.Reason == loss.Returned {
			key.Reason = loss.Unroutable
		}

		sum, exists := sums[key]
		if !exists {
			sum = key
			sum.Level, sum.BeginMs = diagnosis.Notice, e.BeginMs
			sum.IsDelayed = key.IsExchange && isDelayed(v.Exchange(e.VHost, e.Object))
		}
		sum.BeginMs, sum.IsRecurring = min(sum.BeginMs, e.BeginMs), sum.IsRecurring || e.IsRecurring

		// Of several keys, the finding always shows the same.
		if isHarmful && (sum.Level == diagnosis.Notice || e.Verdict.Key < sum.Key) {
			sum.Level, sum.Key = diagnosis.Warning, e.Verdict.Key
		}
		sum.Messages += e.Count
		sums[key] = sum
	}

	for _, sum := range sums {
		losses = append(losses, sum)
	}
	return losses
}

// restartingNodes returns the names for diagnosis.Past. A node that has crashed is in neither list.
func (r *Recorder) restartingNodes() (stopped, started []string, last time.Time) {
	latest := map[string]*timeline.Event{}
	for _, e := range r.eventsOf(timeline.Node) {
		isOwnReport := e.Reason == timeline.Stopped || e.Reason == timeline.Started || e.Reason == timeline.Recovered
		if isOwnReport && (latest[e.Object] == nil || e.BeginMs > latest[e.Object].BeginMs) {
			latest[e.Object] = e
		}
	}

	for name, e := range latest {
		if at := time.UnixMilli(e.BeginMs); at.After(last) {
			last = at
		}

		age := time.Duration(r.nowMs()-e.BeginMs) * time.Millisecond
		switch {
		case e.Reason == timeline.Stopped && age < restartTime:
			stopped = append(stopped, name)
		case e.Reason == timeline.Started && age < catchUpTime:
			started = append(started, name)
		}
	}
	return stopped, started, last
}
