package metadata

import (
	"io"

	"warren/broker/peer"
	"warren/fsm/meta"
)

// viewSnapshot encodes its View in WriteTo, so that encoding does not block changes.
type viewSnapshot struct{ view *meta.View }

func (v viewSnapshot) WriteTo(w io.Writer) (int64, error) { return v.view.WriteTo(w) }

func (v viewSnapshot) Release() {}

// Snapshot captures the metadata. It fails if the replica is damaged, because corrupt state must not outlive
// the log that could repair it.
func (m *Replica) Snapshot() (peer.LogSnapshot, error) {
	if err := m.Damaged(); err != nil {
		return nil, err
	}
	return viewSnapshot{m.loggedView.Load()}, nil
}

// Restore replaces the metadata with a snapshot, and publishes the resulting changes.
func (m *Replica) Restore(r io.Reader) error {
	raw, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	state := meta.New()
	if err := state.Restore(raw); err != nil {
		return err
	}
	oldView := m.loggedView.Load()
	m.state = state
	m.resetDigests()
	m.appendApplied(&appliedEntry{})
	m.publish(diffViews(oldView, state.View()), false)
	return nil
}

// diffViews returns the changes that subscribers need when a snapshot replaces one state with a later one.
func diffViews(oldView, newView *meta.View) (changes []meta.Change) {
	diffQueue := func(q *meta.Queue) {
		current := newView.QueueByID(q.ID)
		if current != nil && (current.Group != q.Group || q.Leaving != nil && (current.Leaving == nil || *current.Leaving != *q.Leaving)) {
			change := meta.QueueRelocated{Queue: current, From: q.Group}
			if q.Leaving != nil {
				change.To, change.Attempt = q.Leaving.To, q.Leaving.Attempt
			}
			changes = append(changes, change)
		}
		switch {
		case current == nil:
			changes = append(changes, meta.QueueDeleted{Queue: q})
		case len(meta.CompareDeclarations(q.Durable, q.Args, current.Durable, current.Args)) > 0:
			changes = append(changes, meta.QueueChanged{Queue: current})
		case q.PausedMs != current.PausedMs, len(q.Policies())+len(current.Policies()) > 0:
			changes = append(changes, meta.QueueChanged{Queue: current}) // possibly spurious, which is harmless
		}
	}
	for q := range newView.AllQueues() {
		if oldView.QueueByID(q.ID) == nil {
			changes = append(changes, meta.QueueCreated{Queue: q})
		}
	}
	for q := range oldView.AllQueues() {
		diffQueue(q)
	}
	for v := range oldView.VHosts() {
		if !newView.SameVHost(oldView, v.Name) {
			changes = append(changes, meta.VHostDeleted{Name: v.Name})
		}
	}
	for u := range oldView.Users() {
		if newView.UserDeletedSince(u.Name, oldView.Index()) {
			changes = append(changes, meta.UserDeleted{Name: u.Name})
		}
	}
	for _, n := range oldView.Nodes() {
		oldID, ok := oldView.Incarnation(n.ID)
		if newID, _ := newView.Incarnation(n.ID); ok && newID != oldID {
			changes = append(changes, meta.IncarnationEnded{Node: n.ID, Incarnation: oldID})
		}
	}
	return append(changes, meta.TracingChanged{}, meta.SettingsChanged{}, meta.GroupsChanged{}, meta.NodesChanged{}, meta.PermissionsChanged{})
}
