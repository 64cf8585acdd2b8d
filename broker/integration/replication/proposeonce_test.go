package replication

import (
	"bytes"
	"sync/atomic"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
)

// changeWithLostResponse starts a change on the last node, and drops the response once isCommitted returns
// true. failOver then crashes the metadata leader and returns the change's outcome.
func changeWithLostResponse(t *testing.T, h *brokertest.Cluster, change func(*brokertest.Node) error, isCommitted func(*meta.View) bool) (failOver func() error) {
	t.Helper()
	leader, home := h.Nodes[0], h.Nodes[2]
	var responseDropped atomic.Bool
	h.Mu.Lock()
	h.DropFrame = func(from, to mq.NodeID, f []byte) bool {
		return from == leader.ID && to == home.ID && f[0] == peer.FrameReply && isCommitted(leader.View()) && !responseDropped.Swap(true)
	}
	h.Mu.Unlock()
	result := make(chan error, 1)
	go func() { result <- change(home) }()
	testwait.For(t, "the response to be dropped", responseDropped.Load)
	return func() error {
		h.Crash(leader)
		h.SetLeader(mq.MetadataGroup, h.Nodes[1])
		return <-result
	}
}

func anyCall(*fields.Reader) bool { return true }

func administerFunc(t *testing.T, op meta.Op) func(*brokertest.Node) error {
	return func(n *brokertest.Node) error {
		_, err := n.Operator().Administer(t.Context(), op)
		return err
	}
}

// catchUpBySnapshot installs the metadata of the leader on a node that lags.
func catchUpBySnapshot(t *testing.T, h *brokertest.Cluster, n *brokertest.Node) {
	t.Helper()
	l := h.Groups[mq.MetadataGroup]
	l.Mu.Lock()
	defer l.Mu.Unlock()
	if err := n.Metadata().Restore(bytes.NewReader(h.Node(l.Leader).View().AppendTo(nil))); err != nil {
		t.Fatal(err)
	}
	l.Applied[n.ID] = l.Applied[l.Leader]
	delete(l.LaggingNodes, n.ID)
}

func TestRetriedChangeDoesNotUndoLaterChange(t *testing.T) {
	binding := meta.Binding{VHost: "/", Source: "amq.headers", Destination: "x", ToExchange: true, Args: brokertest.Args("a", "1", "b", "2")}
	exchange := meta.ExchangeDeclare{VHost: "/", Name: "x", Type: "fanout", Durable: true}
	declareFunc := func(op mq.Op) func(*testing.T, *brokertest.Node) error {
		return func(t *testing.T, n *brokertest.Node) error {
			return n.Operator().DeclareAs(t.Context(), "guest", "/", op)
		}
	}
	for name, c := range map[string]struct {
		change      func(*testing.T, *brokertest.Node) error
		isApplied   func(*meta.View) bool
		laterChange meta.Op
	}{
		"vhost deleted": {
			func(t *testing.T, n *brokertest.Node) error { return administerFunc(t, meta.VHostDelete{Name: "v"})(n) },
			func(v *meta.View) bool { return v.VHost("v") == nil }, meta.VHostPut{Name: "v"},
		},
		"permission granted": {
			func(t *testing.T, n *brokertest.Node) error {
				return administerFunc(t, meta.PermissionSet{User: "guest", VHost: "v", Read: "^q$"})(n)
			},
			func(v *meta.View) bool { return v.Permission("guest", "v") != nil }, meta.PermissionClear{User: "guest", VHost: "v"},
		},
		"exchange deleted": {
			declareFunc(mq.ExchangeDelete{Name: "x"}),
			func(v *meta.View) bool { return v.Exchange("/", "x") == nil }, exchange,
		},
		"bound, with unsorted arguments": {
			declareFunc(mq.ExchangeBind{Source: "amq.headers", Destination: "x", Args: brokertest.Args("b", "2", "a", "1")}),
			func(v *meta.View) bool { return v.HasBinding(binding) }, meta.Unbind{Binding: binding},
		},
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
				h.MustPropose(t, meta.VHostPut{Name: "v"}, exchange)
				failOver := changeWithLostResponse(t, h, func(n *brokertest.Node) error { return c.change(t, n) }, c.isApplied)
				h.MustPropose(t, c.laterChange)
				if err := failOver(); err != nil {
					t.Error(err)
				}
				if c.isApplied(h.Nodes[1].View()) {
					t.Error("the change was applied a second time")
				}
			})
		})
	}
}

func TestRetriedChangeReturnsOriginalResult(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		failOver := changeWithLostResponse(t, h, administerFunc(t, meta.UserAdd{Name: "ann"}), func(v *meta.View) bool { return v.User("ann") != nil })
		if err := failOver(); err != nil {
			t.Error(err)
		}
	})
}

func TestLostChangeRequestResent(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		delayedCall, result := h.DelayCall(peer.KindPropose, anyCall), make(chan error, 1)
		go func() { result <- administerFunc(t, meta.VHostPut{Name: "v"})(h.Nodes[2]) }()
		<-delayedCall
		h.Crash(h.Nodes[0])
		h.SetLeader(mq.MetadataGroup, h.Nodes[1])
		if err := <-result; err != nil || h.Nodes[1].View().VHost("v") == nil {
			t.Errorf("the vhost was not created: %v", err)
		}
	})
}

func TestChangeNotResentAfterSnapshot(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		h.MustPropose(t, meta.VHostPut{Name: "v"})
		delayedCall, result := h.DelayCall(peer.KindPropose, anyCall), make(chan error, 1)
		go func() { result <- administerFunc(t, meta.VHostDelete{Name: "v"})(h.Nodes[2]) }()
		<-delayedCall
		h.Lag(mq.MetadataGroup, h.Nodes[2])
		h.MustPropose(t, meta.VHostDelete{Name: "v"}, meta.VHostPut{Name: "v"})
		catchUpBySnapshot(t, h, h.Nodes[2])
		h.Crash(h.Nodes[0])
		h.SetLeader(mq.MetadataGroup, h.Nodes[1])
		brokertest.AdvanceTime(time.Second)
		brokertest.WantCode(t, <-result, mq.InternalError, "the metadata leader did not respond, and it is unknown whether the change was made")
		if h.Nodes[1].View().VHost("v") == nil {
			t.Error("the recreated vhost was deleted")
		}
	})
}
