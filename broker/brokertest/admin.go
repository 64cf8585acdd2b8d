package brokertest

import (
	"slices"
	"testing"

	"warren/broker/admin/backup"
	"warren/broker/admin/move"
	"warren/broker/browse"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

// ReadBackup returns the messages of one queue in a backup.
func (n *Node) ReadBackup(t *testing.T, r *backup.Reader, queue string) (all []mq.Stored) {
	t.Helper()
	id := n.View().Queue("/", queue).ID
	if err := r.Each(t.Context(), func(q mq.QueueID, m *mq.Stored) error {
		if q == id {
			all = append(all, *m)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return all
}

// StoredNumbers returns the number at the start of each body.
func StoredNumbers(t *testing.T, all []mq.Stored) []int {
	t.Helper()
	ds := make([]mq.Delivery, len(all))
	for i := range all {
		ds[i].Content = all[i].Content
	}
	return BodyNumbers(t, ds)
}

// MustCapture starts a backup, which is closed when the test ends.
func (n *Node) MustCapture(t *testing.T) *backup.Reader {
	t.Helper()
	r, err := n.Capture(t.Context(), false)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close(t.Context()) })
	return r
}

// BrowseAll pages through a queue and returns all messages.
func (n *Node) BrowseAll(t *testing.T, queue string, query browse.Query) (all []browse.Message) {
	t.Helper()
	q := n.View().Queue("/", queue)
	for {
		p, err := n.Browse(t.Context(), q, query)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, p.Messages...)
		if p.Next == 0 {
			return all
		}
		query.From, query.Skip = p.Next, 0
	}
}

// BrowsedNumbers returns the numbers at the start of the messages' bodies.
func BrowsedNumbers(t *testing.T, all []browse.Message) []int {
	t.Helper()
	ds := make([]mq.Delivery, len(all))
	for i := range all {
		ds[i].Content = all[i].Content
	}
	return BodyNumbers(t, ds)
}

// RunMove executes a move order on a node and returns its final progress.
func (n *Node) RunMove(t *testing.T, queue string, o move.Order) move.Progress {
	t.Helper()
	o.Queue = n.View().Queue("/", queue)
	number, err := n.Mover().Begin(&o)
	if err != nil {
		t.Fatal(err)
	}
	return n.AwaitMove(t, number)
}

// AwaitMove waits for the end of a move of messages.
func (n *Node) AwaitMove(t *testing.T, number uint64) (p move.Progress) {
	t.Helper()
	testwait.For(t, "the end of a move", func() bool {
		all := n.Mover().All()
		p = all[slices.IndexFunc(all, func(p move.Progress) bool { return p.Number == number })]
		return p.State != move.Running
	})
	return p
}

// WantMoved checks the state and the counts of a move.
func WantMoved(t *testing.T, p move.Progress, state move.State, moved, stayed uint64) {
	t.Helper()
	if p.State != state || p.Moved != moved || p.Stayed != stayed {
		t.Fatalf("%s: %d of %d moved, %d stayed, %d taken: %s; want %s: %d moved, %d stayed", p.State, p.Moved, p.Total, p.Stayed, p.Taken, p.Reason, state, moved, stayed)
	}
}

// Administer applies an operator's change through the last node.
func (h *Cluster) Administer(op meta.Op) {
	h.T.Helper()
	if _, err := h.Nodes[len(h.Nodes)-1].Operator().Administer(h.T.Context(), op); err != nil {
		h.T.Fatalf("%T: %v", op, err)
	}
}

// PolicyOf returns the change that sets the policy "p" to alternating keys and values.
func PolicyOf(pattern string, kv ...any) meta.PolicySet {
	return meta.PolicySet{Policy: meta.Policy{VHost: "/", Name: "p", Pattern: pattern, ApplyTo: meta.ApplyToAll, Definition: Args(kv...)}}
}

// MustPropose commits metadata changes through the second node.
func (h *Cluster) MustPropose(t *testing.T, ops ...meta.Op) {
	t.Helper()
	if _, err := h.Nodes[1].Propose(t.Context(), ops...); err != nil {
		t.Fatal(err)
	}
}

// SetLimit changes a setting of the cluster.
func (h *Cluster) SetLimit(t *testing.T, setting, value string) {
	t.Helper()
	if _, err := h.Nodes[0].Operator().Administer(t.Context(), meta.SettingPut{Name: setting, Value: value}); err != nil {
		t.Fatal(err)
	}
}
