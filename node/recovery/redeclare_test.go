package recovery

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"testing"

	"warren/fsm/meta"
	"warren/mq"
)

func TestRedeclaredQueueKeepsBindings(t *testing.T) {
	s, index := meta.New(), uint64(0)
	apply := func(ops ...meta.Op) {
		t.Helper()
		index++
		results, _, err := s.Apply(index, 1, meta.AppendEntry(nil, 1, 1, ops...))
		if err != nil {
			t.Fatal(err)
		}
		for i := range results {
			if err := results[i].Error(); err != nil {
				t.Fatalf("%+v: %v", ops[i], err)
			}
		}
	}
	apply(meta.ClusterInit{ClusterID: "c", Groups: [][]mq.NodeID{{"a"}}, DefaultUser: "guest", DefaultVHost: "/"})
	apply(meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1})
	var want []meta.Binding
	binding := meta.Binding{VHost: "/", Destination: "q"}
	for _, name := range []string{"last", "middle", "first"} { // all except "first" are auto-delete
		apply(meta.ExchangeDeclare{VHost: "/", Name: name, Type: "fanout", Durable: true, AutoDelete: name != "first"})
		binding.Source = name
		apply(meta.Bind{Binding: binding})
		want = append(want, binding)
		binding = meta.Binding{VHost: "/", Destination: name, ToExchange: true}
	}
	apply(meta.QueuePause{VHost: "/", Name: "q", Paused: true})
	oldQueue := s.View().Queue("/", "q")
	apply(redeclareQueueOps(s.View(), oldQueue)...)
	if newQueue := s.View().Queue("/", "q"); newQueue == nil || newQueue.ID == oldQueue.ID || !newQueue.IsPaused() {
		t.Errorf("queue = %+v, want it paused, with a new ID", newQueue)
	}
	for _, b := range want {
		if !slices.ContainsFunc(slices.Collect(s.View().BindingsFrom("/", b.Source)), func(x *meta.Binding) bool { return x.Destination == b.Destination }) {
			t.Errorf("binding from %s to %s is missing", b.Source, b.Destination)
		}
	}
}

// A plan must not be done before Finish has run. Otherwise a survivor would delete the plan, and could not
// finish it if it later became the metadata leader.
func TestPlanWithoutLostNodesNotDoneBeforeFinish(t *testing.T) {
	s, index := meta.New(), uint64(0)
	propose := func(_ context.Context, ops ...meta.Op) error {
		index++
		_, _, err := s.Apply(index, 1, meta.AppendEntry(nil, 1, 1, ops...))
		return err
	}
	if err := propose(t.Context(), meta.ClusterInit{ClusterID: "c", Groups: [][]mq.NodeID{{"a", "b"}}, DefaultUser: "guest", DefaultVHost: "/"}); err != nil {
		t.Fatal(err)
	}
	p := &Plan{Survivors: []string{"a", "b"}, Term: termGap, Groups: []Outcome{{}, {Group: 1, Gone: true}}}
	if p.Done(s.View()) {
		t.Fatal("plan is done before Finish")
	}
	if err := p.Finish(t.Context(), s.View, propose); err != nil || !p.Done(s.View()) {
		t.Fatalf("plan is not done after Finish: %v", err)
	}
	before := index
	if err := p.Finish(t.Context(), s.View, propose); err != nil || index != before {
		t.Errorf("second Finish proposed %d changes: %v", index-before, err)
	}
}

func TestInterruptedFinishKeepsAllBindings(t *testing.T) {
	s, index := meta.New(), uint64(0)
	apply := func(ops ...meta.Op) {
		t.Helper()
		index++
		if _, _, err := s.Apply(index, 1, meta.AppendEntry(nil, 1, 1, ops...)); err != nil {
			t.Fatal(err)
		}
	}
	apply(meta.ClusterInit{ClusterID: "c", Groups: [][]mq.NodeID{{"a"}}, DefaultUser: "guest", DefaultVHost: "/"})
	apply(meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1})
	const bindings = 2 * meta.OpsMax
	for i := range bindings {
		apply(meta.Bind{Binding: meta.Binding{VHost: "/", Source: "amq.direct", Destination: "q", Key: strconv.Itoa(i)}})
	}
	p := &Plan{Survivors: []string{"a"}, Term: termGap, Metadata: index, Groups: []Outcome{{}, {Group: 1, Gone: true}}}
	proposeThenCrash := func(_ context.Context, ops ...meta.Op) error {
		apply(ops...)
		if len(ops) > 2 { // the group is added again on each attempt
			return errors.New("crash")
		}
		return nil
	}
	for p.Finish(t.Context(), s.View, proposeThenCrash) != nil {
		if index > p.Metadata+100 {
			t.Fatal("Finish makes no progress")
		}
	}
	if got := len(slices.Collect(s.View().BindingsToQueue("/", "q"))); got != bindings || isDeclaredUpTo(s.View().Queue("/", "q").ID, p.Metadata) {
		t.Errorf("queue = %+v with %d bindings, want it redeclared with %d", s.View().Queue("/", "q"), got, bindings)
	}
}

func TestFinishOnAStandbyAndOnAFormerStandby(t *testing.T) {
	for role, redeclares := range map[meta.SiteRole]bool{meta.SitePrimary: true, meta.SiteStandby: false} {
		s, index := meta.New(), uint64(0)
		propose := func(_ context.Context, ops ...meta.Op) error {
			index++
			results, _, err := s.Apply(index, 1, meta.AppendEntry(nil, 1, 1, ops...))
			return errors.Join(err, results[0].Error())
		}
		err := errors.Join(
			propose(t.Context(), meta.ClusterInit{ClusterID: "c", Groups: [][]mq.NodeID{{"b"}}, DefaultVHost: "/"}),
			propose(t.Context(), meta.SiteChange{Role: meta.SitePrimary, PrimaryIndex: 1000}),
			propose(t.Context(), meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1}),
			propose(t.Context(), meta.SiteChange{Revision: 1, Role: role}))
		oldID := s.View().Queue("/", "q").ID
		p := &Plan{Survivors: []string{"a"}, Lost: []string{"b"}, Term: termGap, Metadata: index, Groups: []Outcome{{}, {Group: 1, Gone: true}}}
		if err := errors.Join(err, p.Finish(t.Context(), s.View, propose)); err != nil {
			t.Fatalf("%s: %v", role, err)
		}
		if v := s.View(); v.RecoveryCount() != 1 || (v.Queue("/", "q").ID != oldID) != redeclares {
			t.Errorf("%s: %d recoveries, and the queue's ID went from %d to %d", role, v.RecoveryCount(), oldID, v.Queue("/", "q").ID)
		}
	}
}
