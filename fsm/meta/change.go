package meta

import (
	"warren/internal/fields"
	"warren/mq"
)

// Change is something that an entry did and that running parts of a node act
// on. What happened to exchanges and bindings is not among them: routers look
// at Exchange.Version.
type Change interface{ change() }

type (
	// QueueCreated says that a queue is there.
	QueueCreated struct{ Queue *Queue }
	// QueueChanged says that other policies count for a queue than before.
	QueueChanged struct{ Queue *Queue }
	// QueueDeleted says that a queue is gone, with its bindings.
	QueueDeleted struct{ Queue *Queue }
	// QueueRegrouped says that an attempt to bring a queue to another group has ended: From is
	// where it was, and with the group that it has now, it is there still.
	QueueRegrouped struct {
		Queue   *Queue
		From    mq.GroupID
		To      mq.GroupID // the target of the attempt; 0 if a snapshot has hidden it
		Attempt uint64
	}
	// IncarnationBegan says that an incarnation of a node began.
	IncarnationBegan struct {
		Node        mq.NodeID
		Incarnation mq.IncarnationID
	}
	// IncarnationEnded says that an incarnation of a node is over. The queues that it
	// owned are in QueueDeleted changes before it.
	IncarnationEnded struct {
		Node        mq.NodeID
		Incarnation mq.IncarnationID
	}
	// NodesChanged says that a node came, went or moved.
	NodesChanged struct{}
	// GroupsChanged says that a group was added or its replicas changed.
	GroupsChanged struct{}
	// PermissionsChanged says that a user or what it may do changed.
	PermissionsChanged struct{}
	// VHostDeleted says that a vhost is gone and connections to it must go.
	VHostDeleted struct{ Name string }
	// UserDeleted says that a user is gone and its connections must go.
	UserDeleted struct{ Name string }
	// TracingChanged says that other vhosts are traced than before.
	TracingChanged struct{}
	// SettingsChanged says that a cluster setting changed.
	SettingsChanged struct{}
)

func (QueueCreated) change()       {}
func (QueueChanged) change()       {}
func (QueueDeleted) change()       {}
func (QueueRegrouped) change()     {}
func (IncarnationBegan) change()   {}
func (IncarnationEnded) change()   {}
func (NodesChanged) change()       {}
func (GroupsChanged) change()      {}
func (PermissionsChanged) change() {}
func (VHostDeleted) change()       {}
func (UserDeleted) change()        {}
func (TracingChanged) change()     {}
func (SettingsChanged) change()    {}

// Edited is the change of one record, including those that an operation removes implicitly. Old is nil
// for a new record, and New for a deleted one. Apply returns these changes only after ReportEdits.
type Edited[T any] struct {
	Old, New *T
	By       string // the user that an Attribution names, or ""
}

func (Edited[T]) change() {}

// ReportEdits selects whether Apply returns Edited changes. It has no effect on the replicated state,
// so replicas may differ in it.
func (s *State) ReportEdits(on bool) {
	if s.reportsEdits == on {
		return
	}
	s.reportsEdits = on
	reportEdits(s, &s.vhosts)
	reportEdits(s, &s.users)
	reportEdits(s, &s.permissions)
	reportEdits(s, &s.topicPermissions)
	reportEdits(s, &s.exchanges)
	reportEdits(s, &s.queues)
	reportEdits(s, &s.bindings)
	reportEdits(s, &s.policies)
	reportEdits(s, &s.parameters)
	reportEdits(s, &s.settings)
}

func reportEdits[T any](s *State, t *table[*T]) {
	t.edited = nil
	if s.reportsEdits {
		t.edited = func(old, next *T) { s.emit(Edited[T]{old, next, s.author}) }
	}
}

// Attribution names the user who asked for the Count operations before it in its entry, which may
// combine several requests. It changes no state, and must not be proposed below LevelLinks.
type Attribution struct {
	User  string
	Count uint64
}

func (Attribution) code() opcode { return opAttribution }

func (a Attribution) appendTo(dst []byte) []byte {
	return fields.AppendUint(fields.AppendString(dst, a.User), a.Count)
}

// authors returns the user of each operation, or "" if no Attribution covers it.
func authors(ops []Op) []string {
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
