package managementtest

import (
	"cmp"
	"context"
	"fmt"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// Browse returns a page of Messages, and records the request in LastBrowse.
func (n *Node) Browse(ctx context.Context, caller api.Caller, q *meta.Queue, req api.Browse) (out api.Browsed, err error) {
	if err := n.MayRead(ctx, caller.User, q); err != nil {
		return out, err
	}
	n.LastBrowse, out.Items = req, []api.Message{}
	for _, m := range n.Messages {
		switch {
		case m.Position < req.From:
		case len(out.Items) < req.Count:
			out.Items = append(out.Items, m)
		case out.Next == nil:
			out.Next = &m.Position
		}
		out.Scanned++
	}
	return out, n.Err
}

// Tally counts all Messages as ready, and as without the header.
func (n *Node) Tally(ctx context.Context, caller api.Caller, q *meta.Queue, _ api.Tally) (api.Tallied, error) {
	count := uint64(len(n.Messages))
	items := []api.ValueCounts{{MessageCounts: api.MessageCounts{Messages: count, Ready: count}}}
	return api.Tallied{Items: items}, cmp.Or(n.MayRead(ctx, caller.User, q), n.Err)
}

// MayRead refuses queues named secret.
func (n *Node) MayRead(_ context.Context, user mq.User, q *meta.Queue) error {
	if q.Name == "secret" {
		return mq.Errorf(mq.AccessRefused, "read access to queue 'secret' in vhost '/' refused for user '%s'", user.Name)
	}
	return nil
}

// BeginMove records the order. For a queue named busy it fails with "too many moves".
func (n *Node) BeginMove(ctx context.Context, caller api.Caller, q *meta.Queue, o api.MoveOrder) (string, error) {
	if err := n.MayRead(ctx, caller.User, q); err != nil {
		return "", err
	}
	if q.Name == "busy" {
		return "", mq.Errorf(mq.PreconditionFailed, "too many moves")
	}
	n.MoveOrders = append(n.MoveOrders, o)
	n.ActiveMoves = append(n.ActiveMoves, api.Move{ID: "7-1", VHost: q.VHost, Queue: q.Name, User: caller.User.Name, State: "running"})
	return "7-1", nil
}

func (n *Node) Moves(context.Context) []api.Move { return append([]api.Move(nil), n.ActiveMoves...) }

// Move looks up a move in ActiveMoves.
func (n *Node) Move(_ context.Context, id string) (m api.Move, found bool) {
	for _, m := range n.ActiveMoves {
		if m.ID == id {
			return m, true
		}
	}
	return m, false
}

// CancelMove marks a move as cancelled.
func (n *Node) CancelMove(_ context.Context, id string) bool {
	for i := range n.ActiveMoves {
		if n.ActiveMoves[i].ID == id {
			n.ActiveMoves[i].State = "cancelled"
			return true
		}
	}
	return false
}

// ListDelayed returns one message for every exchange. It rejects a caller that an external backend rejects.
func (n *Node) ListDelayed(_ context.Context, caller api.Caller, x *meta.Exchange, _ string) ([]api.Delayed, error) {
	if r := caller.User.Rights; r != nil && r.Use(x.VHost, "exchange", x.Name, "read") != nil {
		return nil, mq.Errorf(mq.AccessRefused, "read access to exchange '%s' refused", x.Name)
	}
	return []api.Delayed{{Position: 3, DueMs: 60_000, RoutingKey: "k", PayloadBytes: 5}}, nil
}

// EndDelay records the call. Only position 3 exists.
func (n *Node) EndDelay(_ context.Context, _ api.Caller, x *meta.Exchange, position uint64, send bool) (bool, error) {
	n.Calls = append(n.Calls, fmt.Sprintf("take %d of %s, send %t", position, x.Name, send))
	return position == 3, nil
}

// ListScheduled returns one message for every queue, unless id selects another.
func (n *Node) ListScheduled(_ context.Context, _ api.Caller, _ *meta.Queue, id string) ([]api.Delayed, error) {
	if id != "" && id != "nightly" {
		return nil, nil
	}
	return []api.Delayed{{Position: 3, DueMs: 60_000, RoutingKey: "k", PayloadBytes: 5, ID: "nightly", Schedule: "0 3 * * * (UTC)"}}, nil
}

// EndScheduled is like EndDelay.
func (n *Node) EndScheduled(_ context.Context, _ api.Caller, q *meta.Queue, position uint64, send bool) (bool, error) {
	n.Calls = append(n.Calls, fmt.Sprintf("take %d of %s, send %t", position, q.Name, send))
	return position == 3, nil
}

// DeadLetters returns one group for each queue that MayRead accepts. Its origin is the queue named origin.
func (n *Node) DeadLetters(ctx context.Context, caller api.Caller, queues []*meta.Queue, _ bool) (api.Inbox, error) {
	out := api.Inbox{Groups: []api.DeadLetterGroup{}, Queues: []api.DeadLetterQueue{}, Complete: true}
	for i, q := range queues {
		if n.MayRead(ctx, caller.User, q) == nil {
			out.Groups = append(out.Groups, api.DeadLetterGroup{VHost: q.VHost, Queue: q.Name, Origin: "origin", Count: uint64(i + 1)})
		}
	}
	return out, n.Err
}

// RemoveMessage records the call. In a queue named busy, a consumer holds the message.
func (n *Node) RemoveMessage(_ context.Context, _ api.Caller, q *meta.Queue, position uint64) (bool, error) {
	n.Calls = append(n.Calls, fmt.Sprintf("remove %d of %s", position, q.Name))
	return q.Name != "busy", nil
}

// SampleMessages returns Sample.
func (n *Node) SampleMessages(context.Context, *meta.Queue) (api.MessageSample, error) {
	return n.Sample, nil
}

// ListWaiting returns one entry.
func (n *Node) ListWaiting(context.Context, string) (api.WaitingList, error) {
	return api.WaitingList{Items: []api.Waiting{{Source: "q", Kind: api.StallDeadLetters, Destinations: []string{"full"}, Messages: 3, Seconds: 60}}}, n.Err
}

// DropWaiting reports one message for each queue.
func (n *Node) DropWaiting(_ context.Context, _ api.Caller, _ string, queues []*meta.Queue) (uint64, error) {
	return uint64(len(queues)), n.Err
}
