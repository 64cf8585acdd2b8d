package queues

import (
	"slices"
	"testing"

	"warren/broker/brokertest"
	"warren/broker/topology"
	"warren/fsm/meta"
	"warren/mq"
)

func TestVHostDefaults(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	n := h.Nodes[1]
	n.Operator().VHosts = topology.VHostDefaults{
		QueueType: "quorum", MaxVHosts: 4,
		Limits: []topology.VHostLimits{{VHosts: "^qa", Limits: map[string]int64{"max-queues": 1}}, {VHosts: ".*", Limits: map[string]int64{"max-queues": 9}}},
		Policies: []topology.VHostPolicy{
			{VHosts: "^qa", Policy: meta.Policy{Name: "short", Pattern: "^t", ApplyTo: meta.ApplyToAll, Definition: mq.Table{{Key: "max-length", Value: int64(5)}}}},
			{VHosts: "^prod", Policy: meta.Policy{Name: "long", Pattern: "^t", ApplyTo: meta.ApplyToAll, Definition: mq.Table{{Key: "max-length", Value: int64(50)}}}},
		},
		Users: []topology.VHostUser{
			{VHosts: "^qa", User: meta.UserAdd{Name: "tester", PasswordHash: "first", Tags: []string{"monitoring"}}, Permission: meta.PermissionSet{Configure: "^t", Write: ".*", Read: ".*"}},
			{VHosts: "^prod", User: meta.UserAdd{Name: "worker"}, Permission: meta.PermissionSet{}},
		},
	}
	if _, err := n.Operator().Administer(t.Context(), meta.VHostPut{Name: "qa1"}); err != nil {
		t.Fatal(err)
	}
	v := n.View()
	if got := v.VHost("qa1").DefaultQueueType; got != "quorum" {
		t.Errorf("queue type %q, want %q", got, "quorum")
	}
	if maxQueues, ok := v.VHostQueueLimit("qa1"); !ok || maxQueues != 1 {
		t.Errorf("queue limit = %d, %v; want 1, true", maxQueues, ok)
	}
	if u := v.User("tester"); u == nil || u.PasswordHash != "first" || !slices.Equal(u.Tags, []string{"monitoring"}) || v.User("worker") != nil {
		t.Errorf("users = %+v and %+v, want tester with its default settings and no worker", u, v.User("worker"))
	}
	if p := v.Permission("tester", "qa1"); p == nil || p.Configure != "^t" {
		t.Errorf("permission = %+v, want the configure pattern ^t", p)
	}

	s := n.ConnectAs(t, "tester", "qa1")
	s.MustDeclare(t, mq.QueueDeclare{Name: "t", Durable: true})
	q := n.View().Queue("qa1", "t")
	if kind, _ := q.Args.String("x-queue-type"); kind != "quorum" {
		t.Errorf("a queue without a type has type %q, want %q", kind, "quorum")
	}
	if n, _ := q.EffectiveArgs().Int("x-max-length"); n != 5 {
		t.Errorf("max-length from the operator policy = %d, want 5", n)
	}
	s.MustDeclare(t, mq.QueueDeclare{Name: "t", Durable: true})

	// Changed defaults do not affect existing vhosts and users.
	n.Operator().VHosts.Users[0].User.PasswordHash, n.Operator().VHosts.Limits[0].Limits["max-queues"] = "second", 7
	if _, err := n.Operator().Administer(t.Context(), meta.VHostPut{Name: "qa1", Description: "changed"}); err != nil {
		t.Fatal(err)
	}
	nApplied, err := n.Operator().AdministerAll(t.Context(), []meta.Op{
		meta.VHostPut{Name: "qa2", DefaultQueueType: "classic"}, meta.PermissionSet{User: "tester", VHost: "qa2"},
	})
	if nApplied != 2 || err != nil {
		t.Fatalf("AdministerAll = %d, %v; want 2, nil", nApplied, err)
	}
	v = n.View()
	if maxQueues, _ := v.VHostQueueLimit("qa1"); maxQueues != 1 || v.User("tester").PasswordHash != "first" {
		t.Errorf("queue limit = %d, user = %+v; want both unchanged by the new defaults", maxQueues, v.User("tester"))
	}
	if maxQueues, _ := v.VHostQueueLimit("qa2"); maxQueues != 7 || v.VHost("qa2").DefaultQueueType != "classic" || v.Permission("tester", "qa2").Read != "" {
		t.Errorf("queue limit = %d, vhost = %+v, permission = %+v; want 7 and the explicit settings", maxQueues, v.VHost("qa2"), v.Permission("tester", "qa2"))
	}

	_, err = n.Operator().AdministerAll(t.Context(), []meta.Op{meta.VHostPut{Name: "x"}, meta.VHostPut{Name: "y"}})
	brokertest.WantErrorText(t, err, "PRECONDITION_FAILED - cannot create vhost 'y': vhost limit of 4 is reached")
	if n.View().VHost("x") != nil {
		t.Error("a refused import was partly applied")
	}
}
