package command

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/column"
	"warren/mq"
)

const (
	// unresponsiveWait is the default of --queue-timeout, as in RabbitMQ. unresponsiveWaitMax leaves time to
	// respond to the command itself.
	unresponsiveWait    = 15 * time.Second
	unresponsiveWaitMax = 20 * time.Second
	// groupQueriesMax limits the concurrent queries to groups.
	groupQueriesMax = 64
)

// listUnresponsiveQueues lists the queues whose group has no leader, or one that does not respond in time.
// One shard serves all queues of a group, so only one queue per group is queried.
func (t queueTask) listUnresponsiveQueues(ctx context.Context) (r api.Reply, err error) {
	wait := unresponsiveWait
	if s := t.Options["queue-timeout"]; s != "" {
		seconds, err := strconv.Atoi(s)
		wait = time.Duration(seconds) * time.Second
		if err != nil || seconds < 1 || wait > unresponsiveWaitMax {
			return r, api.Refused(api.ExitUsage, "--queue-timeout must be a number of seconds from 1 to %d", unresponsiveWaitMax/time.Second)
		}
	}
	groups := t.queuesByGroup(t.Options["local"] != "")
	unresponsive := t.findUnresponsive(ctx, groups, wait)
	latestView := t.metadata.View()
	for _, queues := range unresponsive {
		for _, q := range queues {
			if stillExists(latestView, q) {
				row := column.Queues.Row(q)
				row["pid"] = t.pidColumn(q.Group)
				r.Rows = append(r.Rows, row)
			}
		}
	}
	slices.SortFunc(r.Rows, func(a, b api.Row) int { return strings.Compare(a["name"].(string), b["name"].(string)) })
	return r, ctx.Err()
}

// queuesByGroup returns the vhost's queues by group. If local is set, it includes only groups with a replica
// on this node.
func (t queueTask) queuesByGroup(local bool) map[mq.GroupID][]*meta.Queue {
	out := map[mq.GroupID][]*meta.Queue{}
	self := mq.NodeID(t.status.Stats().NodeID)
	for q := range t.view.EachQueue(t.VHost) {
		if !local || slices.Contains(t.replicaNodes(q.Group), self) {
			out[q.Group] = append(out[q.Group], q)
		}
	}
	return out
}

// replicaNodes returns the nodes that have a replica of a group.
func (t queueTask) replicaNodes(g mq.GroupID) []mq.NodeID {
	if incarnation, local := g.Local(); local {
		if id, ok := t.view.IncarnationNode(incarnation); ok {
			return []mq.NodeID{id}
		}
		return nil
	}
	if rec := t.view.Group(g); rec != nil {
		return rec.Replicas
	}
	return nil
}

// pidColumn returns the substitute for a queue's Erlang process ID: its group, or the node that holds it in
// memory.
func (t queueTask) pidColumn(g mq.GroupID) string {
	if _, local := g.Local(); !local {
		return "group " + strconv.FormatUint(uint64(g), 10)
	}
	for _, id := range t.replicaNodes(g) {
		if n := t.view.NodeByID(id); n != nil {
			return n.Name
		}
	}
	return ""
}

// findUnresponsive queries all groups, and returns the queues of those that did not respond.
func (t queueTask) findUnresponsive(ctx context.Context, groups map[mq.GroupID][]*meta.Queue, wait time.Duration) (out [][]*meta.Queue) {
	var mu sync.Mutex // guards out
	var wg sync.WaitGroup
	slots := make(chan struct{}, groupQueriesMax)
	for _, queues := range groups {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			ctx, cancel := context.WithTimeout(ctx, wait)
			defer cancel()
			if !t.leaderResponds(ctx, queues) {
				mu.Lock()
				out = append(out, queues)
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	return out
}

// leaderResponds reports whether the leader of one group's queues returns a status. Queues that were deleted
// meanwhile have no status, and are skipped.
func (t queueTask) leaderResponds(ctx context.Context, queues []*meta.Queue) bool {
	for _, q := range queues {
		if t.queues.QueueStatus(ctx, q).Ready >= 0 {
			return true
		}
		if stillExists(t.metadata.View(), q) {
			return false
		}
	}
	return true // nothing is left to list
}

// stillExists reports whether q exists in v, and has not been replaced by a queue of the same name.
func stillExists(v *meta.View, q *meta.Queue) bool {
	current := v.Queue(q.VHost, q.Name)
	return current != nil && current.ID == q.ID
}
