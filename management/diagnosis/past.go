package diagnosis

import (
	"slices"
	"time"

	"warren/management/role"
)

const (
	// patience is how long messages may wait before a person must act. Until then, nothing tells a hung worker from a
	// long job, or a dead one from a cron job.
	patience = oldMessageAge
	// standstillTime replaces it if workers stop that have consumed standstillMessagesMin without ever pausing.
	standstillTime        = 90 * time.Second
	standstillMessagesMin = 20
	// findingDelay is about how long a wait lasts before it becomes a finding.
	findingDelay = time.Minute
)

// Past is what the history contributes to a diagnosis.
type Past struct {
	Losses []Loss
	// Episodes has the findings of the last week, including the ongoing ones.
	Episodes map[Topic][]Episode
	// Stopped names the nodes that were recently shut down, and Started those that have just started.
	Stopped, Started []string
}

// Topic is a kind of finding about an object.
type Topic struct {
	Kind Kind
	Name
}

// Episode is the time during which a finding was seen.
type Episode struct {
	Level    Level
	Duration time.Duration
	IsOver   bool // its end was seen
}

// recall returns the Past with the losses that an operator sees in one vhost, or in all if vhost is empty.
func (d *Doctor) recall(v role.View, vhost string) Past {
	if d.Past == nil {
		return Past{}
	}

	p := d.Past()
	p.Losses = slices.DeleteFunc(p.Losses, func(x Loss) bool {
		isVisible := v.Visibility.Queue
		if x.IsExchange {
			isVisible = v.Visibility.Exchange
		}
		isOfThisVHost := v.VHost(x.VHost) != nil && v.Unfiltered().VHostVersion(x.VHost) == x.VHostVersion
		isInScope := (vhost == "" || vhost == x.VHost) && v.Visibility.CanAccess(x.VHost)
		return !isOfThisVHost || !isInScope || !isVisible(x.VHost, x.Name.Name)
	})
	return p
}

// levelOfWait judges every finding about messages that wait for consumers. It warns only of a wait that is long, and
// longer than the queue is used to.
func (s *State) levelOfWait(name Name, kind Kind, waitedMs int64) Level {
	var durations []time.Duration
	hadHarmlessWait := false
	for _, e := range s.Episodes[Topic{kind, name}] {
		if e.IsOver {
			durations = append(durations, e.Duration+findingDelay)
			hadHarmlessWait = hadHarmlessWait || e.Level == Notice
		}
	}

	var q Queue
	if i := slices.IndexFunc(s.Queues, func(q Queue) bool { return q.Name == name }); i >= 0 {
		q = s.Queues[i]
	}

	limit := patience
	standsStill := kind == StuckConsumers && q.Ready > 0 && q.settledSince(q.sumSteps(len(q.Steps))) <= 0
	switch {
	case len(durations) > 1: // one outage makes no habit, so the longest does not count
		slices.Sort(durations)
		limit = max(limit, durations[len(durations)-2]*3/2)
	case standsStill && q.Consumed >= standstillMessagesMin && !hadHarmlessWait:
		limit = standstillTime
	}
	return warningIf(waitedMs >= max(limit.Milliseconds(), q.TimeoutMs/2))
}

// levelOfMaintenance warns of a maintenance mode that may have been forgotten.
func (s *State) levelOfMaintenance(node string) Level {
	isOverdue := func(e Episode) bool { return !e.IsOver && e.Duration >= patience }
	return warningIf(slices.ContainsFunc(s.Episodes[Topic{Maintenance, Name{Name: node}}], isOverdue))
}

func (p *Past) isRestarting() bool { return len(p.Stopped)+len(p.Started) > 0 }

// excuseRestarts turns the warnings that a planned restart causes into notices.
func (s *State) excuseRestarts(findings []Finding) {
	for i, f := range findings {
		isExcused := false
		switch f.Kind {
		case NodeUnresponsive, ReplicaLagging:
			isExcused = slices.Contains(s.Stopped, f.Object) || slices.Contains(s.Started, f.Object)
		case Incomplete, ZoneCritical:
			isExcused = s.isRestarting()
		}
		if isExcused {
			findings[i].Level = Notice
		}
	}
}

func warningIf(isFault bool) Level {
	if isFault {
		return Warning
	}
	return Notice
}
