package meta

import (
	"testing"

	"warren/mq"
)

// applyEntry applies operations as the next entry.
func applyEntry(t *testing.T, s *State, ops ...Op) []Result {
	t.Helper()
	results, _, err := s.Apply(s.index+1, 1, AppendEntry(nil, 1, 0, ops...))
	if err != nil {
		t.Fatal(err)
	}
	return results
}

func newStateWithIncarnation(t *testing.T) (*State, mq.IncarnationID) {
	t.Helper()
	s := New()
	results := applyEntry(t, s, ClusterInit{ClusterID: "c", DefaultUser: "u", DefaultVHost: "/"}, NodePut{ID: "n"}, IncarnationBegin{Node: "n"})
	return s, results[2].Value.(mq.IncarnationID)
}

func TestReservedIDsAreUnusedSerialsOfTheirEntry(t *testing.T) {
	s, owner := newStateWithIncarnation(t)
	var ops []Op
	for number := range uint64(8) {
		ops = append(ops, Reserve{owner, number + 1})
	}
	results := applyEntry(t, s, ops...)
	r, _ := s.View().Reservation(owner)
	if want := mq.QueueID(s.index<<12 + 8 + 6*ReservedIDs); r.Number != 7 || r.First != want || results[7].Value != false {
		t.Errorf("got %+v and %v, want the seventh reservation at %d, and no room for the eighth", r, results[7].Value, want)
	}
}

func TestReleaseAfterSnapshotOmitsBindingOfDeletedExchange(t *testing.T) {
	s, owner := newStateWithIncarnation(t)
	declare := ExchangeDeclare{VHost: "/", Name: "x", Type: "fanout"}
	applyEntry(t, s, declare, Reserve{owner, 1})
	r, _ := s.View().Reservation(owner)
	applyEntry(t, s, ExchangeDelete{VHost: "/", Name: "x"}, declare)
	restored := New()
	if err := restored.Restore(s.AppendTo(nil)); err != nil {
		t.Fatal(err)
	}
	const name = GeneratedPrefix + "-q"
	kept := Binding{VHost: "/", Source: "amq.fanout", Destination: name}
	release := Release{owner, 1, []Unlogged{
		{r.First, QueueDeclare{VHost: "/", Name: name, Exclusive: true, Owner: owner, Group: mq.LocalGroup(owner)}},
		{r.First, Bind{Binding{VHost: "/", Source: "x", Destination: name}}},
		{r.First, Bind{kept}},
	}}
	applyEntry(t, restored, release)
	v := restored.View()
	if q := v.Queue("/", name); q == nil || q.ID != r.First || v.BindingCount() != 1 || !v.HasBinding(kept) {
		t.Errorf("got queue %+v and %d bindings", q, v.BindingCount())
	}
	for setting := range v.Settings() {
		t.Errorf("setting %q remains", setting.Name)
	}
	if applyEntry(t, restored, QueueDelete{IfID: r.First}, release); restored.View().QueueCount() != 0 {
		t.Error("a repeated release has restored a deleted queue")
	}
}
