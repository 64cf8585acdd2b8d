package metadata

import (
	"io"

	"warren/broker/peer"
	"warren/fsm/meta"
)

// viewSnapshot encodes its View in WriteTo, so that encoding does not block changes.
type viewSnapshot struct{ view *meta.View }

func (v viewSnapshot) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(v.view.AppendTo(nil))
	return int64(n), err
}

func (v viewSnapshot) Release() {}

// Snapshot captures the metadata. It fails if the replica is damaged, because corrupt state must not outlive
// the log that could repair it.
func (m *Replica) Snapshot() (peer.LogSnapshot, error) {
	if err := m.Damaged(); err != nil {
		return nil, err
	}
	return viewSnapshot{m.View()}, nil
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
	before := m.View()
	m.state = state
	m.resetDigests()
	m.appendApplied(&appliedEntry{})
	m.publish(diffViews(before, state.View()))
	return nil
}

// diffViews returns the changes that subscribers need when a snapshot replaces one state with a later one.
func diffViews(from, to *meta.View) (out []meta.Change) {
	diffQueue := func(q *meta.Queue) {
		current := to.QueueByID(q.ID)
		if current != nil && (current.Group != q.Group || q.Leaving != nil && (current.Leaving == nil || *current.Leaving != *q.Leaving)) {
			change := meta.QueueRelocated{Queue: current, From: q.Group}
			if q.Leaving != nil {
				change.To, change.Attempt = q.Leaving.To, q.Leaving.Attempt
			}
			out = append(out, change)
		}
		switch {
		case current == nil:
			out = append(out, meta.QueueDeleted{Queue: q})
		case q.Policy() != nil || q.OperatorPolicy() != nil || current.Policy() != nil || current.OperatorPolicy() != nil:
			out = append(out, meta.QueueChanged{Queue: current}) // possibly spurious, which is harmless
		}
	}
	for q := range to.AllQueues() {
		if from.QueueByID(q.ID) == nil {
			out = append(out, meta.QueueCreated{Queue: q})
		}
	}
	for q := range from.AllQueues() {
		diffQueue(q)
	}
	for v := range from.VHosts() {
		if !to.SameVHost(from, v.Name) {
			out = append(out, meta.VHostDeleted{Name: v.Name})
		}
	}
	for u := range from.Users() {
		if to.UserDeletedSince(u.Name, from.Index()) {
			out = append(out, meta.UserDeleted{Name: u.Name})
		}
	}
	for _, n := range from.Nodes() {
		was, ok := from.Incarnation(n.ID)
		if is, _ := to.Incarnation(n.ID); ok && is != was {
			out = append(out, meta.IncarnationEnded{Node: n.ID, Incarnation: was})
		}
	}
	return append(out, meta.TracingChanged{}, meta.SettingsChanged{}, meta.GroupsChanged{}, meta.NodesChanged{}, meta.PermissionsChanged{})
}
