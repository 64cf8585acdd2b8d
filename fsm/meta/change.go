package meta

import (
	"warren/internal/fields"
	"warren/mq"
)

// Change is an effect of an entry that the node's other components act on. Exchanges and bindings have no
// Change: routers use Exchange.SameBindings.
type Change interface{ change() }

type (
	// QueueCreated reports a new queue.
	QueueCreated struct{ Queue *Queue }
	// QueueChanged reports that a queue has other arguments or policies, or that it was paused or resumed.
	QueueChanged struct{ Queue *Queue }
	// QueueDeleted reports that a queue was deleted, with its bindings.
	QueueDeleted struct{ Queue *Queue }
	// QueueRelocated reports the end of a relocation attempt. From is the source group. If it equals
	// Queue.Group, the attempt was aborted.
	QueueRelocated struct {
		Queue   *Queue
		From    mq.GroupID
		To      mq.GroupID // the attempt's target; 0 if unknown after a snapshot
		Attempt uint64
	}
	// IncarnationBegan reports a node's new incarnation.
	IncarnationBegan struct {
		Node        mq.NodeID
		Incarnation mq.IncarnationID
	}
	// IncarnationEnded reports the end of a node's incarnation. It follows a QueueDeleted for each queue that
	// the incarnation owned.
	IncarnationEnded struct {
		Node        mq.NodeID
		Incarnation mq.IncarnationID
	}
	// NodesChanged reports that a node was added, updated or removed.
	NodesChanged struct{}
	// GroupsChanged reports that a group was added or its replicas changed.
	GroupsChanged struct{}
	// PermissionsChanged reports a change to a user or to permissions.
	PermissionsChanged struct{}
	// VHostDeleted reports a deleted vhost, whose connections must be closed.
	VHostDeleted struct{ Name string }
	// UserDeleted reports a deleted user, whose connections must be closed.
	UserDeleted struct{ Name string }
	// TracingChanged reports a change to the set of traced vhosts.
	TracingChanged struct{}
	// SettingsChanged reports a change to a cluster setting.
	SettingsChanged struct{}
)

func (QueueCreated) change()       {}
func (QueueChanged) change()       {}
func (QueueDeleted) change()       {}
func (QueueRelocated) change()     {}
func (IncarnationBegan) change()   {}
func (IncarnationEnded) change()   {}
func (NodesChanged) change()       {}
func (GroupsChanged) change()      {}
func (PermissionsChanged) change() {}
func (VHostDeleted) change()       {}
func (UserDeleted) change()        {}
func (TracingChanged) change()     {}
func (SettingsChanged) change()    {}

// Edited reports that one record was created, replaced or deleted, possibly as a side effect of an operation.
// Old is nil for a new record, and New is nil for a deleted one. Apply returns these changes only after
// ReportEdits(true).
type Edited[T any] struct {
	Old, New *T
	By       string // the user who requested the change (see Attribution), or ""
}

func (Edited[T]) change() {}

// ReportEdits selects whether Apply returns Edited changes. It has no effect on the replicated state,
// so replicas may differ in it.
func (s *State) ReportEdits(on bool) {
	if s.reportsEdits == on {
		return
	}
	s.reportsEdits = on
	setEditHook(s, &s.vhosts)
	setEditHook(s, &s.users)
	setEditHook(s, &s.permissions)
	setEditHook(s, &s.topicPermissions)
	setEditHook(s, &s.exchanges)
	setEditHook(s, &s.queues)
	setEditHook(s, &s.bindings)
	setEditHook(s, &s.policies)
	setEditHook(s, &s.parameters)
	setEditHook(s, &s.settings)
}

func setEditHook[T any](s *State, t *table[*T]) {
	t.onEdit = nil
	if s.reportsEdits {
		t.onEdit = func(old, next *T) { s.emit(Edited[T]{old, next, s.author}) }
	}
}

// Attribution is an operation that names the user who requested the preceding Count operations. It is needed
// because one entry may combine the requests of several users. It changes no state.
type Attribution struct {
	User  string
	Count uint64
}

func (Attribution) code() opcode { return opAttribution }

func (a Attribution) layout(c *fields.Codec) Op {
	c.Text(&a.User)
	c.Uint(&a.Count)
	return a
}

// authorsOfOps returns the user of each operation, or "" if no Attribution covers it.
func authorsOfOps(ops []Op) []string {
	users := make([]string, len(ops))
	for end, op := range ops {
		if a, ok := op.(Attribution); ok {
			for i := end - int(min(a.Count, uint64(end))); i < end; i++ {
				users[i] = a.User
			}
		}
	}
	return users
}
