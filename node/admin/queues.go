package admin

import (
	"context"

	"warren/broker"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
	"warren/node/groups"
)

// Queues operates on whole queues.
type Queues struct {
	Broker   *broker.Broker
	Replicas *groups.Replicas
}

// RegroupQueue moves a durable queue to another group while clients use it. Group 0 selects the group with
// the fewest queues.
func (s Queues) RegroupQueue(ctx context.Context, q *meta.Queue, group uint64) error {
	if q.Owner != 0 {
		return api.Refused(api.ExitData, "queue %s is not replicated: only durable queues belong to a group", q.Name)
	}
	to := mq.GroupID(group)
	switch {
	case q.IsStream():
		return api.Refused(api.ExitData, "%s is a stream: a stream cannot move to another group", q.Name)
	case to.Streams():
		return api.Refused(api.ExitData, "group %d holds only streams", group)
	}
	if len(s.Broker.Unavailable(ctx, q.Group)) > 0 {
		return api.Refused(api.ExitUnavailable, "queue %s cannot move, because its group %d has no leader: check that a majority of its nodes is running", q.Name, uint64(q.Group))
	}
	if group == 0 {
		to = groups.Emptiest(s.Broker.View(), q.Group)
		if to == 0 {
			return api.Refused(api.ExitUnavailable, "there is no other group")
		}
	}
	if s.Broker.View().Group(to) == nil {
		return api.Refused(api.ExitData, "there is no group %d", group)
	}
	return s.Broker.RelocateQueue(ctx, q, to)
}

// Rebalance starts to spread queues evenly over groups.
func (s Queues) Rebalance(ctx context.Context) error {
	c, err := s.Broker.Current(ctx)
	if err != nil {
		return err
	}
	return s.Replicas.Propose(ctx, c.View().RequestSpread()...)
}

// DeleteQueue deletes a queue on behalf of an operator.
func (s Queues) DeleteQueue(ctx context.Context, operator string, q *meta.Queue, ifUnused, ifEmpty bool) (uint32, error) {
	return s.Broker.Operator().DeleteQueueAs(ctx, operator, q, ifUnused, ifEmpty)
}

// PurgeQueue removes the ready messages of a queue.
func (s Queues) PurgeQueue(ctx context.Context, q *meta.Queue) (uint32, error) {
	return s.Broker.Operator().PurgeQueue(ctx, q)
}

// PauseQueue stops or resumes the deliveries of a queue.
func (s Queues) PauseQueue(ctx context.Context, q *meta.Queue, paused bool) error {
	return s.Broker.Operator().PauseQueue(ctx, q, paused)
}

// Leader returns the node that dispatches a queue, or "" if it is unknown.
func (s Queues) Leader(q *meta.Queue) mq.NodeID {
	leader, _, _ := s.Broker.Leader(q.Group)
	return leader
}

// QueueStatus returns a queue with the counts that its leader reports. It waits for the leader until ctx ends.
func (s Queues) QueueStatus(ctx context.Context, q *meta.Queue) api.Queue {
	if s.Leader(q) == "" {
		return s.describe(q, peer.QueueStat{}, false)
	}
	st, err := s.Broker.Stat(ctx, q)
	return s.describe(q, st, err == nil)
}

// QueueStatuses is like QueueStatus for a listing: unavailable queues delay it by at most a second in total.
func (s Queues) QueueStatuses(ctx context.Context, queues []*meta.Queue) []api.Queue {
	stats := s.Broker.Survey(ctx, queues)
	var all []api.Queue
	for _, q := range queues {
		st, known := stats[q.ID]
		all = append(all, s.describe(q, st, known))
	}
	return all
}

func (s Queues) describe(q *meta.Queue, st peer.QueueStat, known bool) api.Queue {
	out := api.Queue{
		VHost: q.VHost, Name: q.Name, Durable: q.Durable, Exclusive: q.Exclusive, Leader: string(s.Leader(q)),
		Ready: -1, Unacked: -1, Consumers: -1,
	}
	if _, local := q.Group.Local(); !local {
		out.Group = uint64(q.Group)
	}
	if known {
		out.Ready, out.Unacked, out.Consumers = int64(st.Ready), int64(st.Unacked), int64(st.Consumers)
		out.Scheduled, out.Retrying = int64(st.Scheduled), int64(st.Retrying)
	}
	return out
}
