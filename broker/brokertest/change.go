package brokertest

import (
	"testing"

	"warren/mq"
)

// ChangeQueue changes the queue "q" as an operator.
func (n *Node) ChangeQueue(t *testing.T, change mq.QueueChange) error {
	change.Name = "q"
	_, err := n.Operator().ChangeQueue(t.Context(), "/", change)
	return err
}

// SetArgs sets arguments of the queue "q", given as alternating keys and values.
func (n *Node) SetArgs(t *testing.T, kv ...any) {
	t.Helper()
	if err := n.ChangeQueue(t, mq.QueueChange{Set: Args(kv...)}); err != nil {
		t.Fatal(err)
	}
}

// UnsetArgs removes arguments of the queue "q".
func (n *Node) UnsetArgs(t *testing.T, names ...string) {
	t.Helper()
	if err := n.ChangeQueue(t, mq.QueueChange{Unset: names}); err != nil {
		t.Fatal(err)
	}
}
