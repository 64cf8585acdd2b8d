package brokertest

import (
	"testing"

	"warren/broker/session"
	"warren/mq"
)

// Client is a session on a node.
type Client struct {
	*session.Session
	Node *Node
}

// Connect opens a session as guest.
func (n *Node) Connect(t *testing.T) *Client {
	t.Helper()
	return n.ConnectAs(t, "guest", "/")
}

// ConnectAs opens a session, which is closed when the test ends.
func (n *Node) ConnectAs(t *testing.T, user, vhost string) *Client {
	t.Helper()
	s, err := n.Open(t.Context(), mq.User{Name: user}, vhost, func(*mq.Error) {})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return &Client{s, n}
}

// Consumer returns a consumer as it is listed for operators, or nil.
func (n *Node) Consumer(t *testing.T, id mq.ConsumerID) *session.Consumer {
	t.Helper()
	for _, c := range n.Consumers(t.Context(), "/", "") {
		if c.ID == id {
			return &c
		}
	}
	return nil
}

// PendingBytes returns the size of the batches that await a result from group g, and the size of the direct
// replies in flight to node.
func (n *Node) PendingBytes(g mq.GroupID, node mq.NodeID) (group, replies int) {
	if o := n.Outboxes.Get(g); o != nil {
		group = o.PendingBytes()
	}
	return group, n.Replies.InFlight(node)
}

// MustDeclare declares a queue.
func (s *Client) MustDeclare(t *testing.T, d mq.QueueDeclare) {
	t.Helper()
	if _, err := s.Change(t.Context(), d); err != nil {
		t.Fatal(err)
	}
}

// MustChange applies topology changes in order.
func (s *Client) MustChange(t *testing.T, ops ...mq.Op) {
	t.Helper()
	for _, op := range ops {
		if _, err := s.Change(t.Context(), op); err != nil {
			t.Fatal(err)
		}
	}
}
