package broker

import (
	"bytes"
	"sync/atomic"
	"testing"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
)

// changeWithLostResponse starts a change on the last node, and drops the response once isCommitted returns
// true. failOver then crashes the metadata leader and returns the change's outcome.
func (h *testCluster) changeWithLostResponse(t *testing.T, change func(*testNode) error, isCommitted func(*meta.View) bool) (failOver func() error) {
	t.Helper()
	leader, home := h.nodes[0], h.nodes[2]
	var responseDropped atomic.Bool
	h.mu.Lock()
	h.dropFrame = func(from, to mq.NodeID, f []byte) bool {
		return from == leader.id && to == home.id && f[0] == peer.FrameReply && isCommitted(leader.View()) && !responseDropped.Swap(true)
	}
	h.mu.Unlock()
	result := make(chan error, 1)
	go func() { result <- change(home) }()
	testwait.For(t, "the response to be dropped", responseDropped.Load)
	return func() error {
		h.crash(leader)
		h.setLeader(mq.MetadataGroup, h.nodes[1])
		return <-result
	}
}

func anyCall(*fields.Reader) bool { return true }

func administerFunc(t *testing.T, op meta.Op) func(*testNode) error {
	return func(n *testNode) error {
		_, err := n.Operator().Administer(t.Context(), op)
		return err
	}
}

// catchUpBySnapshot installs the metadata of the leader on a node that lags.
func (h *testCluster) catchUpBySnapshot(t *testing.T, n *testNode) {
	t.Helper()
	l := h.groups[mq.MetadataGroup]
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := n.Metadata().Restore(bytes.NewReader(h.node(l.leader).View().AppendTo(nil))); err != nil {
		t.Fatal(err)
	}
	l.applied[n.id] = l.applied[l.leader]
	delete(l.laggingNodes, n.id)
}

func TestRetriedChangeDoesNotUndoLaterChange(t *testing.T) {
	binding := meta.Binding{VHost: "/", Source: "amq.headers", Destination: "x", ToExchange: true, Args: args("a", "1", "b", "2")}
	exchange := meta.ExchangeDeclare{VHost: "/", Name: "x", Type: "fanout", Durable: true}
	declareFunc := func(op mq.Op) func(*testing.T, *testNode) error {
		return func(t *testing.T, n *testNode) error {
			return n.Operator().DeclareAs(t.Context(), "guest", "/", op)
		}
	}
	for name, c := range map[string]struct {
		change      func(*testing.T, *testNode) error
		isApplied   func(*meta.View) bool
		laterChange meta.Op
	}{
		"vhost deleted": {
			func(t *testing.T, n *testNode) error { return administerFunc(t, meta.VHostDelete{Name: "v"})(n) },
			func(v *meta.View) bool { return v.VHost("v") == nil }, meta.VHostPut{Name: "v"},
		},
		"permission granted": {
			func(t *testing.T, n *testNode) error {
				return administerFunc(t, meta.PermissionSet{User: "guest", VHost: "v", Read: "^q$"})(n)
			},
			func(v *meta.View) bool { return v.Permission("guest", "v") != nil }, meta.PermissionClear{User: "guest", VHost: "v"},
		},
		"exchange deleted": {
			declareFunc(mq.ExchangeDelete{Name: "x"}),
			func(v *meta.View) bool { return v.Exchange("/", "x") == nil }, exchange,
		},
		"bound, with unsorted arguments": {
			declareFunc(mq.ExchangeBind{Source: "amq.headers", Destination: "x", Args: args("b", "2", "a", "1")}),
			func(v *meta.View) bool { return v.HasBinding(binding) }, meta.Unbind{Binding: binding},
		},
	} {
		t.Run(name, func(t *testing.T) {
			atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
				h.mustPropose(t, meta.VHostPut{Name: "v"}, exchange)
				failOver := h.changeWithLostResponse(t, func(n *testNode) error { return c.change(t, n) }, c.isApplied)
				h.mustPropose(t, c.laterChange)
				if err := failOver(); err != nil {
					t.Error(err)
				}
				if c.isApplied(h.nodes[1].View()) {
					t.Error("the change was applied a second time")
				}
			})
		})
	}
}

func (h *testCluster) mustPropose(t *testing.T, ops ...meta.Op) {
	t.Helper()
	if _, err := h.nodes[1].Propose(t.Context(), ops...); err != nil {
		t.Fatal(err)
	}
}

func TestRetriedChangeReturnsOriginalResult(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		failOver := h.changeWithLostResponse(t, administerFunc(t, meta.UserAdd{Name: "ann"}), func(v *meta.View) bool { return v.User("ann") != nil })
		if err := failOver(); err != nil {
			t.Error(err)
		}
	})
}

func TestLostChangeRequestResent(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		delayedCall, result := h.delayCall(peer.CallPropose, anyCall), make(chan error, 1)
		go func() { result <- administerFunc(t, meta.VHostPut{Name: "v"})(h.nodes[2]) }()
		<-delayedCall
		h.crash(h.nodes[0])
		h.setLeader(mq.MetadataGroup, h.nodes[1])
		if err := <-result; err != nil || h.nodes[1].View().VHost("v") == nil {
			t.Errorf("the vhost was not created: %v", err)
		}
	})
}

func TestChangeNotResentAfterSnapshot(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		h.mustPropose(t, meta.VHostPut{Name: "v"})
		delayedCall, result := h.delayCall(peer.CallPropose, anyCall), make(chan error, 1)
		go func() { result <- administerFunc(t, meta.VHostDelete{Name: "v"})(h.nodes[2]) }()
		<-delayedCall
		h.lag(mq.MetadataGroup, h.nodes[2])
		h.mustPropose(t, meta.VHostDelete{Name: "v"}, meta.VHostPut{Name: "v"})
		h.catchUpBySnapshot(t, h.nodes[2])
		h.crash(h.nodes[0])
		h.setLeader(mq.MetadataGroup, h.nodes[1])
		advanceTime(time.Second)
		wantCode(t, <-result, mq.InternalError, "the metadata leader did not respond, and it is unknown whether the change was made")
		if h.nodes[1].View().VHost("v") == nil {
			t.Error("the recreated vhost was deleted")
		}
	})
}
