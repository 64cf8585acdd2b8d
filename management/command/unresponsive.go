package command

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"warren/fsm/meta"
	"warren/internal/sortby"
	"warren/management/api"
	"warren/mq"
)

const (
	// unresponsiveWait is how long a leader has to answer unless --queue-timeout
	// says otherwise, as in RabbitMQ; at most unresponsiveWaitMax, which leaves
	// time to answer the command itself.
	unresponsiveWait    = 15 * time.Second
	unresponsiveWaitMax = 20 * time.Second
	// groupAskersMax is how many groups are asked at once.
	groupAskersMax = 64
)

// listUnresponsiveQueues lists the queues whose group has no leader, or one
// that does not answer in time. One shard answers for all queues of a group, so
// each group is asked about one of them only.
func (t queueTask) listUnresponsiveQueues(ctx context.Context) (r api.Reply, err error) {
	wait := unresponsiveWait
	if s := t.Options["queue-timeout"]; s != "" {
		seconds, err := strconv.Atoi(s)
		wait = time.Duration(seconds) * time.Second
		if err != nil || seconds < 1 || wait > unresponsiveWaitMax {
			return r, api.Refused(api.ExitUsage, "--queue-timeout must be a number of seconds from 1 to %d", unresponsiveWaitMax/time.Second)
		}
	}
	groups := t.byGroup(t.Options["local"] != "")
	silent := t.silent(ctx, groups, wait)
	now := t.metadata.View()
	for _, queues := range silent {
		for _, q := range queues {
			if isThere(now, q) {
				row := queueRow(q)
				row["pid"] = t.keptBy(q.Group)
				r.Rows = append(r.Rows, row)
			}
		}
	}
	sortby.Func(r.Rows, func(a, b api.Row) int { return strings.Compare(a["name"].(string), b["name"].(string)) })
	return r, ctx.Err()
}

// byGroup are the queues of the vhost by their groups; with local of those
// groups only that this node keeps.
func (t queueTask) byGroup(local bool) map[mq.GroupID][]*meta.Queue {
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
	if run, local := g.Local(); local {
		if id, ok := t.view.IncarnationNode(run); ok {
			return []mq.NodeID{id}
		}
		return nil
	}
	if rec := t.view.Group(g); rec != nil {
		return rec.Replicas
	}
	return nil
}

// keptBy is what stands in place of a queue's Erlang process: its group, or the
// node whose memory it is in.
func (t queueTask) keptBy(g mq.GroupID) string {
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

// silent asks all groups and returns the queues of those that did not answer.
func (t queueTask) silent(ctx context.Context, groups map[mq.GroupID][]*meta.Queue, wait time.Duration) (out [][]*meta.Queue) {
	var mu sync.Mutex // guards out
	var asking sync.WaitGroup
	places := make(chan struct{}, groupAskersMax)
	for _, queues := range groups {
		places <- struct{}{}
		asking.Go(func() {
			defer func() { <-places }()
			ctx, cancel := context.WithTimeout(ctx, wait)
			defer cancel()
			if !t.answers(ctx, queues) {
				mu.Lock()
				out = append(out, queues)
				mu.Unlock()
			}
		})
	}
	asking.Wait()
	return out
}

// answers reports whether the leader of these queues, which are of one group,
// tells of one. No leader tells of a queue that was deleted meanwhile.
func (t queueTask) answers(ctx context.Context, queues []*meta.Queue) bool {
	for _, q := range queues {
		if t.queues.QueueStatus(ctx, q).Ready >= 0 {
			return true
		}
		if isThere(t.metadata.View(), q) {
			return false
		}
	}
	return true // nothing is left to list
}

// isThere reports whether a queue is there still, and is not another one of its
// name.
func isThere(v *meta.View, q *meta.Queue) bool {
	now := v.Queue(q.VHost, q.Name)
	return now != nil && now.ID == q.ID
}
