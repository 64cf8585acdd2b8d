package meta

import (
	"bytes"
	"testing"

	"warren/mq"
)

// With gives the same result as Apply, and leaves its receiver unchanged.
func TestWithMatchesApply(t *testing.T) {
	s := New()
	index := uint64(0)
	apply := func(ops ...Op) {
		t.Helper()
		index++
		if _, _, err := s.Apply(index, 1, AppendEntry(nil, 1, 0, ops...)); err != nil {
			t.Fatal(err)
		}
	}
	apply(ClusterInit{ClusterID: "c", Groups: [][]mq.NodeID{{"a"}}, DefaultUser: "guest", DefaultVHost: "/"})
	for _, name := range []string{"orders", "orders.eu", "other"} {
		apply(QueueDeclare{VHost: "/", Name: name, Durable: true, Group: 1})
	}
	for _, op := range []Op{
		PolicySet{Policy{VHost: "/", Name: "p", Pattern: "^orders", ApplyTo: ApplyToAll, Definition: mq.Table{{Key: "max-length", Value: int64(3)}}}},
		PolicyClear{VHost: "/", Name: "p"},
		Bind{Binding{VHost: "/", Source: "amq.direct", Destination: "other", Key: "k"}},
		QueueDelete{VHost: "/", Name: "orders"},
		ExchangeDelete{VHost: "/", Name: "amq.direct"},
		VHostDelete{Name: "/"},
	} {
		before, snapshot := s.View(), s.View().AppendTo(nil)
		preview, _ := before.With(op)
		if !bytes.Equal(before.AppendTo(nil), snapshot) {
			t.Fatalf("With(%T) changed its receiver", op)
		}
		countWithPolicy := func(v *View) (n int) {
			for q := range v.EachQueue("/") {
				if q.Policy() != nil {
					n++
				}
			}
			return n
		}
		previewCount := countWithPolicy(preview)
		apply(op)
		after := s.View()
		preview.index, preview.nowMs = after.index, after.nowMs
		if !bytes.Equal(preview.AppendTo(nil), after.AppendTo(nil)) || previewCount != countWithPolicy(after) {
			t.Fatalf("With(%T) differs from Apply", op)
		}
	}
}

// A second With does not modify the result of the first.
func TestWithChained(t *testing.T) {
	s := New()
	entry := AppendEntry(nil, 1, 0, ClusterInit{ClusterID: "c", Groups: [][]mq.NodeID{{"a"}}, DefaultUser: "guest", DefaultVHost: "/"},
		QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1})
	if _, _, err := s.Apply(1, 1, entry); err != nil {
		t.Fatal(err)
	}
	countBindings := func(v *View) (n int) {
		for range v.Exchange("/", "amq.direct").BindingsSince(nil) {
			n++
		}
		return n
	}
	bindOp := func(key string) Op {
		return Bind{Binding{VHost: "/", Source: "amq.direct", Destination: "q", Key: key}}
	}
	first, _ := s.View().With(bindOp("a"))
	second, _ := first.With(bindOp("b"))
	if a, b := countBindings(first), countBindings(second); a != 1 || b != 2 {
		t.Errorf("%d bindings after the first With, %d after the second; want 1 and 2", a, b)
	}
}
