package groups

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"warren/cluster/raftgroup"
	"warren/fsm/meta"
	"warren/internal/tick"
	"warren/mq"
)

const (
	outageLogInterval = 500 * time.Millisecond
	// outageAfter is how long a group must lack a leader to count as unavailable. An election is shorter. Groups that
	// return within this time of each other share a line.
	outageAfter = 4 * time.Second
	// outageStartGrace is how long after this node's start no outage is logged, because its peers may be starting too.
	outageStartGrace = 10 * time.Second
	// outageNamesMax is how many queues a line names.
	outageNamesMax = 5
)

// OutageObserver receives all that is unavailable whenever a line is logged: the metadata, and a number of queues.
type OutageObserver func(since time.Time, metadata bool, queues int, examples []string)

// LogOutages logs one line when queues or the metadata become unavailable to this node, and one when they return,
// until ctx is done. It replaces Raft's messages about elections, which repeat for each group.
func (l *Leaders) LogOutages(ctx context.Context, observer OutageObserver) {
	log := newOutageLog(l.slog, time.Now())
	log.observer = observer
	for tick.Wait(ctx, outageLogInterval) {
		if v := l.broker.View(); v.Initialized() {
			up := append(l.cluster.Peers(), l.cluster.ID())
			log.observe(time.Now(), v, l.leaderlessGroups(v, up), up)
		}
	}
}

// leaderlessGroups returns the groups for which this node can reach no leader. up lists the reachable nodes.
func (l *Leaders) leaderlessGroups(v *meta.View, up []string) (ids []mq.GroupID) {
	for _, g := range append([]meta.Group{{ID: Metadata}}, v.Groups()...) {
		leader, voters := "", IDs(g.Replicas)
		if replica := l.replicas.Get(g.ID); replica != nil {
			leader, _, _ = replica.Leader()
			if servers, _, err := replica.Servers(); err == nil && len(servers) > 0 {
				voters = nil
				for _, s := range slices.DeleteFunc(servers, func(s raftgroup.Server) bool { return !s.Voter }) {
					voters = append(voters, s.ID)
				}
			}
		}
		if leader == "" {
			announced, _, _ := l.broker.Leader(g.ID)
			leader = string(announced)
		}
		// A leader that has lost its majority remains the announced one.
		reachable := slices.DeleteFunc(slices.Clone(voters), func(id string) bool { return !slices.Contains(up, id) })
		if !slices.Contains(up, leader) || len(voters) > 0 && !isMajority(reachable, voters) {
			ids = append(ids, g.ID)
		}
	}
	return ids
}

// outageLog turns observations of the groups without a leader into log lines.
type outageLog struct {
	log       *slog.Logger
	observer  OutageObserver // may be nil
	startedAt time.Time
	outages   map[mq.GroupID]*outage
}

type outage struct {
	began, ended time.Time // ended is zero while the group has no leader
	logged       bool
}

func newOutageLog(log *slog.Logger, now time.Time) *outageLog {
	return &outageLog{log: log, startedAt: now, outages: map[mq.GroupID]*outage{}}
}

func (l *outageLog) observe(now time.Time, v *meta.View, leaderless []mq.GroupID, up []string) {
	for _, id := range leaderless {
		if l.outages[id] == nil {
			l.outages[id] = &outage{began: now}
		}
		l.outages[id].ended = time.Time{}
	}
	for id, o := range l.outages {
		switch {
		case slices.Contains(leaderless, id):
		case !o.logged:
			delete(l.outages, id)
		case o.ended.IsZero():
			o.ended = now
		}
	}
	l.logBegun(now, v, up)
	l.logEnded(now, v)
}

func (l *outageLog) groupsWhere(match func(*outage) bool) []mq.GroupID {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(l.outages)), func(id mq.GroupID) bool { return !match(l.outages[id]) })
}

// logBegun logs the new outages once the first has lasted for outageAfter. It includes those that began a little
// later, as after the failure of a second node.
func (l *outageLog) logBegun(now time.Time, v *meta.View, up []string) {
	unloggedFor := func(d time.Duration) []mq.GroupID {
		return l.groupsWhere(func(o *outage) bool { return !o.logged && now.Sub(o.began) >= d })
	}
	if now.Sub(l.startedAt) < outageStartGrace || len(unloggedFor(outageAfter)) == 0 {
		return
	}
	ids := unloggedFor(outageAfter / 4)
	subject, attrs := describeGroups(v, ids)
	if subject == "" {
		return
	}
	for _, id := range ids {
		l.outages[id].logged = true
	}
	down := []string{}
	for _, n := range v.Nodes() {
		if !slices.Contains(up, string(n.ID)) {
			down = append(down, n.Name)
		}
	}
	slices.Sort(down)
	l.log.Warn(subject+" unavailable", append(attrs, "nodes_down", down)...)
	l.notifyObserver(now, v)
}

// logEnded logs the outages that have ended, as soon as all have, or else after outageAfter.
func (l *outageLog) logEnded(now time.Time, v *meta.View) {
	ids := l.groupsWhere(func(o *outage) bool { return !o.ended.IsZero() })
	remaining := l.groupsWhere(func(o *outage) bool { return o.logged && o.ended.IsZero() })
	if len(ids) == 0 || len(remaining) > 0 && !slices.ContainsFunc(ids, func(id mq.GroupID) bool { return now.Sub(l.outages[id].ended) >= outageAfter }) {
		return
	}
	var longest time.Duration
	for _, id := range ids {
		longest = max(longest, l.outages[id].ended.Sub(l.outages[id].began))
		delete(l.outages, id)
	}
	l.notifyObserver(now, v)
	if subject, attrs := describeGroups(v, ids); subject != "" {
		attrs = append(attrs, "duration", longest.Round(time.Second))
		if len(remaining) > 0 {
			attrs = append(attrs, "groups_still_unavailable", remaining)
		}
		l.log.Info(subject+" available again", attrs...)
	}
}

func (l *outageLog) notifyObserver(now time.Time, v *meta.View) {
	if l.observer == nil {
		return
	}
	ids, since := l.groupsWhere(func(o *outage) bool { return o.logged && o.ended.IsZero() }), now
	for _, id := range ids {
		if l.outages[id].began.Before(since) {
			since = l.outages[id].began
		}
	}
	count, names := countClientQueues(v, ids)
	l.observer(since, slices.Contains(ids, Metadata), count, names)
}

// describeGroups returns the subject of a line about some groups, and its attributes. The subject is empty if
// the groups hold neither queues nor the metadata.
func describeGroups(v *meta.View, ids []mq.GroupID) (subject string, attrs []any) {
	count, names := countClientQueues(v, ids)
	attrs = []any{"queues", count, "examples", names, "groups", ids}
	switch hasMetadata := slices.Contains(ids, Metadata); {
	case hasMetadata && count > 0:
		return "the metadata and queues are", attrs
	case hasMetadata:
		return "the metadata is", nil
	case count > 0:
		return "queues are", attrs
	}
	return "", nil
}

// countClientQueues returns the number of queues in some groups, and the first names.
func countClientQueues(v *meta.View, ids []mq.GroupID) (int, []string) {
	count, names := 0, []string{}
	for _, id := range ids {
		if id == Metadata {
			continue
		}
		for q := range v.QueuesOf(id) {
			if q.Role != meta.ClientQueue {
				continue
			}
			if count++; count <= outageNamesMax {
				names = append(names, qualifiedName(q))
			}
		}
	}
	return count, names
}

func qualifiedName(q *meta.Queue) string {
	if q.VHost == "/" {
		return q.Name
	}
	return q.VHost + "/" + q.Name
}
