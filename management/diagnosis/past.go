package diagnosis

import (
	"slices"
	"time"

	"warren/management/api"
	"warren/management/role"
)

const (
	// patience is how long messages may wait before a person must act. Until then, nothing tells a hung worker from a
	// long job, or a dead one from a cron job.
	patience = oldMessageAge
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
	// LastRestart is when a node has last stopped or started.
	LastRestart time.Time
	// Workers has the queues that have lost their last consumer in the last week.
	Workers map[Name]Workers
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
	End      time.Time
	IsOver   bool // its end was seen
}

// pastOf returns the Past with the losses that an operator sees in one vhost, or in all if vhost is empty.
func (d *Doctor) pastOf(v role.View, vhost string) Past {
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

	// As in the timeline, only a vhost's administrators see the keys of messages.
	for i, x := range p.Losses {
		if !v.Visibility.Administers(x.VHost) {
			p.Losses[i].Key = ""
		}
	}
	return p
}

// levelOfWait judges a finding about messages that wait for consumers.
func (s *State) levelOfWait(name Name, kind Kind, waitedMs int64) Level {
	limitMs := s.allowedWait(Topic{kind, name}, patience).Milliseconds()
	if i := slices.IndexFunc(s.Queues, func(q Queue) bool { return q.Name == name }); i >= 0 {
		limitMs = max(limitMs, s.Queues[i].TimeoutMs/2)
	}
	return warningIf(waitedMs >= limitMs)
}

// allowedWait extends a limit to what a queue is used to.
func (p *Past) allowedWait(t Topic, limit time.Duration) time.Duration {
	var durations []time.Duration
	for _, e := range p.Episodes[t] {
		if e.IsOver {
			durations = append(durations, e.Duration+findingDelay)
		}
	}

	// One outage makes no habit, so the longest does not count.
	if len(durations) < 2 {
		return limit
	}
	slices.Sort(durations)
	return max(limit, durations[len(durations)-2]*3/2)
}

// ongoing returns the longest Episode that is not over, or the zero value.
func (p *Past) ongoing(t Topic) (longest Episode) {
	for _, e := range p.Episodes[t] {
		if !e.IsOver && e.Duration >= longest.Duration {
			longest = e
		}
	}
	return longest
}

// levelOfMaintenance warns of a maintenance mode that stops the service, or that may have been forgotten.
func (s *State) levelOfMaintenance(node string) Level {
	return warningIf(!s.canServe() || s.ongoing(Topic{Maintenance, Name{Name: node}}).Duration >= patience)
}

// canServe reports whether clients can use the cluster. Otherwise, it does not matter that an absence was planned.
func (s *State) canServe() bool {
	acceptsClients := func(m api.Member) bool { return m.Alive && !m.Resting }
	return slices.ContainsFunc(s.Members, acceptsClients) && !s.metadataMajorityLost()
}

func (p *Past) isRestarting() bool { return len(p.Stopped)+len(p.Started) > 0 }

func (p *Past) isRestartingNode(name string) bool {
	return slices.Contains(p.Stopped, name) || slices.Contains(p.Started, name)
}

// haveAllJustStarted covers a new cluster, whose nodes have not exchanged their histories yet.
func (s *State) haveAllJustStarted() bool {
	return !slices.ContainsFunc(s.Nodes, func(n api.NodeInfo) bool { return n.UptimeMs >= electionTime.Milliseconds() })
}

// excuseRestarts turns the warnings that a planned restart causes into notices.
func (s *State) excuseRestarts(findings []Finding) {
	if !s.canServe() {
		return
	}

	for i, f := range findings {
		isExcused := false
		switch f.Kind {
		case NodeUnresponsive:
			isExcused = s.isRestartingNode(f.Object)
		case ReplicaLagging:
			isExcused = s.isRestartingNode(f.Object) || s.haveAllJustStarted()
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
