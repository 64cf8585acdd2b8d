package topology

import (
	"fmt"
	"slices"
	"testing"

	"warren/fsm/meta"
	"warren/mq"
)

// audits returns the audit records, oldest first.
func (f *fixture) audits() (records []string) {
	for _, a := range slices.Backward(f.catalog.View().Audits()) {
		records = append(records, fmt.Sprint(a.User, " ", a.Via, " ", a.Action, " ", a.VHost, a.Name, " ", a.Others))
	}
	return records
}

func TestAuditRecordsAuthor(t *testing.T) {
	f := newFixture(t)
	ctx := mq.By(t.Context(), mq.Author{User: "joe", Address: "10.0.0.1:5", Via: "amqp"})
	change := func(op mq.Op, wantErr bool) {
		t.Helper()
		if _, err := f.Change(ctx, op); (err != nil) != wantErr {
			t.Fatalf("%+v: %v", op, err)
		}
	}
	operator := Operator{Catalog: f.catalog, Queues: f.queues, Placement: firstGroupPlacement{}, Incarnation: func() mq.IncarnationID { return f.incarnation }}
	f.mustChange(mq.QueueDeclare{Name: "by-a-node", Durable: true}) // without an author
	change(mq.QueueDeclare{Name: "q", Durable: true}, false)
	change(mq.QueueDeclare{Name: "q", Durable: true}, false) // no-op
	change(mq.QueueDeclare{Name: "mine", Exclusive: true}, false)
	change(mq.QueueBind{Exchange: "amq.direct", Queue: "mine", RoutingKey: "k"}, false)
	change(mq.QueueBind{Exchange: "amq.direct", Queue: "q", RoutingKey: "k"}, false)
	change(mq.QueueBind{Exchange: "amq.direct", Queue: "nothing"}, true)
	change(mq.QueuePurge{Name: "q"}, false)
	change(mq.QueueDelete{Name: "q", IfUnused: true}, false)
	if _, err := operator.Administer(ctx, meta.UserAdd{Name: "bob", PasswordHash: "x"}); err == nil {
		t.Fatal("adding a duplicate user succeeded")
	}
	if _, err := operator.AdministerAll(ctx, []meta.Op{meta.UserPut{Name: "jim", PasswordHash: "secret"}, meta.UserPut{Name: "jo"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := operator.Administer(ctx, meta.UserDelete{Name: "jo"}); err != nil { // the user has no limits to delete
		t.Fatal(err)
	}
	want := []string{
		"joe amqp queue.declare /q 0", "joe amqp queue.bind /q 0", "joe amqp queue.purge /q 0", "joe amqp queue.delete /q 0", "joe amqp user.put jim 1",
		"joe amqp user.delete jo 0",
	}
	if got := f.audits(); !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
	for s := range f.catalog.View().Settings() {
		if _, global := meta.GlobalParameterName(s.Name); global || meta.IsLimitsSetting(s.Name) {
			t.Errorf("setting %q is listed as a global parameter or limit", s.Name)
		}
	}
}

// An object with the name of an internal setting is audited like any other.
func TestAuditCoversObjectsNamedLikeSettings(t *testing.T) {
	f := newFixture(t)
	ctx := mq.By(t.Context(), mq.Author{User: "joe", Via: "amqp"})
	names := []string{meta.SessionKey, "forgotten_node/n1"}
	var want []string
	for _, name := range names {
		if _, err := f.Change(ctx, mq.ExchangeDeclare{Name: name, Type: "fanout"}); err != nil {
			t.Fatal(err)
		}
		want = append(want, "joe amqp exchange.declare /"+name+" 0")
	}
	if got := f.audits(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestMaintenanceRequiresUnambiguousNodeName(t *testing.T) {
	f := newFixture(t)
	if _, err := f.catalog.ProposeOnce(t.Context(), meta.NodePut{ID: "a", Name: "one"}, meta.NodePut{ID: "b", Name: "twin"}, meta.NodePut{ID: "c", Name: "twin"}); err != nil {
		t.Fatal(err)
	}
	operator := Operator{Catalog: f.catalog}
	for _, name := range []string{"twin", "none"} {
		if operator.SetMaintenance(t.Context(), name, true) == nil {
			t.Errorf("the name %s was accepted", name)
		}
	}
	for _, on := range []bool{true, true, false, false} {
		err := operator.SetMaintenance(t.Context(), "one", on)
		if v := f.catalog.View(); err != nil || v.InMaintenance("a") != on || v.InMaintenance("b") {
			t.Errorf("SetMaintenance(%v) = %v; in maintenance: node a %v, node b %v", on, err, v.InMaintenance("a"), v.InMaintenance("b"))
		}
	}
}

// A node is put into maintenance before its removal. The removal must also end the maintenance.
func TestAuditNodeRemoval(t *testing.T) {
	f := newFixture(t)
	if _, err := f.catalog.ProposeOnce(t.Context(), append(meta.BeginLeave("n2"), meta.NodePut{ID: "n2"})...); err != nil {
		t.Fatal(err)
	}
	operator := Operator{Catalog: f.catalog, Queues: f.queues, Placement: firstGroupPlacement{}, Incarnation: func() mq.IncarnationID { return f.incarnation }}
	if err := operator.ForgetNode(mq.By(t.Context(), mq.Author{User: "joe", Via: "ctl"}), "n2"); err != nil {
		t.Fatal(err)
	}
	if got, want := f.audits(), []string{"joe ctl node.remove n2 2"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if v := f.catalog.View(); v.NodeByID("n2") != nil || !v.IsForgotten("n2") || v.InMaintenance("n2") || v.IsLeaving("n2") {
		t.Error("the node was not fully removed")
	}
}

func TestAuditSkipsNoOpsAndRejectedChanges(t *testing.T) {
	f := newFixture(t)
	ctx := mq.By(t.Context(), mq.Author{User: "joe", Via: "http"})
	operator := Operator{Catalog: f.catalog, Queues: f.queues, Placement: firstGroupPlacement{}, Incarnation: func() mq.IncarnationID { return f.incarnation }}
	policy := meta.Policy{VHost: "/", Name: "p", Pattern: "x", ApplyTo: "all", Definition: mq.Table{{Key: "max-length", Value: int64(5)}, {Key: "expires", Value: int64(7)}}}
	ops := []meta.Op{
		meta.VHostPut{Name: "v", Tags: []string{"a"}},
		meta.UserPut{Name: "jim", PasswordHash: "x", Tags: []string{"management"}},
		meta.UserPassword{Name: "jim", PasswordHash: "y"},
		meta.UserTags{Name: "jim", Tags: []string{"monitoring"}},
		meta.PermissionSet{User: "jim", VHost: "/", Read: ".*"},
		meta.TopicPermissionSet{User: "jim", VHost: "/", Exchange: "amq.topic", Read: ".*"},
		meta.PolicySet{Policy: policy},
		meta.TracingSet{VHost: "/", On: true},
		meta.SettingPut{Name: meta.UserLimitsSetting("jim"), Value: "{}"},
		meta.SettingDelete{Name: meta.UserLimitsSetting("jim")},
		meta.TracingSet{VHost: "/"},
		meta.PolicyClear{VHost: "/", Name: "p"},
		meta.TopicPermissionClear{User: "jim", VHost: "/", All: true},
		meta.PermissionClear{User: "jim", VHost: "/"},
		meta.UserDelete{Name: "jim"},
		meta.VHostDelete{Name: "v"},
	}
	for _, op := range ops {
		countBefore := len(f.audits())
		for _, isRepeat := range []bool{false, true} {
			changed, err := operator.Administer(ctx, op)
			if err != nil || isRepeat && changed {
				t.Fatalf("Administer(%+v) = %v, %v", op, changed, err)
			}
			if n := len(f.audits()); n != countBefore+1 {
				t.Errorf("%+v, repeated = %v: %d audit records, want 1", op, isRepeat, n-countBefore)
			}
		}
	}
	countBefore := len(f.audits())
	if _, err := operator.AdministerAll(ctx, []meta.Op{
		meta.PermissionSet{User: "nobody", VHost: "/"}, meta.UserPut{Name: "jo"}, meta.PermissionSet{User: "jo", VHost: "/"}, meta.UserAdd{Name: "jo"},
	}); err == nil {
		t.Fatal("permission for an unknown user was accepted")
	}
	if _, err := operator.AdministerAll(ctx, []meta.Op{meta.PermissionSet{User: "nobody", VHost: "/"}}); err == nil {
		t.Fatal("permission for an unknown user was accepted")
	}
	if got := f.audits()[countBefore:]; !slices.Equal(got, []string{"joe http user.put jo 0", "joe http permission.set /jo 0"}) {
		t.Errorf("audits = %q", got)
	}
}

func TestAuditsAreBounded(t *testing.T) {
	f := newFixture(t)
	ctx := mq.By(t.Context(), mq.Author{User: "joe"})
	for i := range meta.AuditsKept + 20 {
		if _, err := f.Change(ctx, mq.ExchangeDeclare{Name: fmt.Sprint("x", i), Type: "direct", Durable: true}); err != nil {
			t.Fatal(err)
		}
	}
	got := f.catalog.View().Audits()
	if len(got) != meta.AuditsKept || got[0].Name != fmt.Sprint("x", meta.AuditsKept+19) {
		t.Fatalf("%d audit records are kept and the latest is for %s; want AuditsKept and the last exchange", len(got), got[0].Name)
	}
}

func TestAuditRecordPerVHost(t *testing.T) {
	f := newFixture(t)
	operator := Operator{Catalog: f.catalog, Queues: f.queues, Placement: firstGroupPlacement{}, Incarnation: func() mq.IncarnationID { return f.incarnation }}
	if _, err := operator.AdministerAll(mq.By(t.Context(), mq.Author{User: "joe", Via: "http"}), []meta.Op{
		meta.UserPut{Name: "jim"}, meta.VHostPut{Name: "a"}, meta.VHostPut{Name: "b"}, meta.PermissionSet{User: "jim", VHost: "a"},
		meta.SettingPut{Name: meta.VHostLimitsSetting("a"), Value: `{"max-queues":1}`},
	}); err != nil {
		t.Fatal(err)
	}
	if got, want := f.audits(), []string{"joe http user.put jim 0", "joe http vhost.put a 2", "joe http vhost.put b 0"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
