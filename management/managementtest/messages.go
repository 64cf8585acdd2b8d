package managementtest

import (
	"context"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// Browse answers with Messages from a position on, and notes what was asked.
func (n *Node) Browse(_ context.Context, _ *meta.Queue, ask api.Browse) (out api.Browsed, err error) {
	n.Browsed, out.Items = ask, []api.Message{}
	for _, m := range n.Messages {
		switch {
		case m.Position < ask.From:
		case len(out.Items) < ask.Count:
			out.Items = append(out.Items, m)
		case out.Next == nil:
			out.Next = &m.Position
		}
		out.Scanned++
	}
	return out, n.Err
}

// MayRead refuses queues named secret.
func (n *Node) MayRead(_ context.Context, user mq.User, q *meta.Queue) error {
	if q.Name == "secret" {
		return mq.Errorf(mq.AccessRefused, "read access to queue 'secret' in vhost '/' refused for user '%s'", user.Name)
	}
	return nil
}

// BeginMove notes the order. Queues named busy have too many.
func (n *Node) BeginMove(_ context.Context, q *meta.Queue, o api.MoveOrder) (string, error) {
	if q.Name == "busy" {
		return "", mq.Errorf(mq.PreconditionFailed, "too many moves")
	}
	n.Ordered = append(n.Ordered, o)
	n.Moving = append(n.Moving, api.Move{ID: "7-1", VHost: q.VHost, Queue: q.Name, State: "running"})
	return "7-1", nil
}

// Moves are those in Moving.
func (n *Node) Moves(context.Context) []api.Move { return append([]api.Move(nil), n.Moving...) }

// Move is one of them.
func (n *Node) Move(_ context.Context, id string) (m api.Move, known bool) {
	for _, m := range n.Moving {
		if m.ID == id {
			return m, true
		}
	}
	return m, false
}

// CancelMove ends it.
func (n *Node) CancelMove(_ context.Context, id string) bool {
	for i := range n.Moving {
		if n.Moving[i].ID == id {
			n.Moving[i].State = "cancelled"
			return true
		}
	}
	return false
}
