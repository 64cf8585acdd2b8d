package node

import (
	"context"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// RegroupQueue takes a durable queue to another group while clients use it; 0 is the one with the
// fewest queues.
func (n *Node) RegroupQueue(ctx context.Context, q *meta.Queue, group uint64) error {
	if q.Owner != 0 {
		return api.Refused(api.ExitData, "queue %s is in the memory of a node: only durable queues have a group", q.Name)
	}
	to := mq.GroupID(group)
	if group == 0 {
		if to = n.groups.Emptiest(q.Group); to == 0 {
			return api.Refused(api.ExitUnavailable, "there is no other group")
		}
	}
	if n.broker.View().Group(to) == nil {
		return api.Refused(api.ExitData, "there is no group %d", group)
	}
	return n.broker.Regroup(ctx, q, to)
}

// Rebalance has queues spread evenly over groups, and returns before they are.
func (n *Node) Rebalance(ctx context.Context) error {
	c, err := n.Current(ctx)
	if err != nil {
		return err
	}
	return n.groups.Propose(ctx, c.View().OrderSpread()...)
}
