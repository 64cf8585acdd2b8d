package protocols

import (
	"errors"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/fsm/meta"
	"warren/node/groups"
	"warren/node/listener"
	"warren/node/nodetest"
)

// expectRefusal uses amqp091-go, which like pika reports any refusal after connection.start as ACCESS_REFUSED.
func expectRefusal(t *testing.T, n *nodetest.Node, code int) {
	t.Helper()
	_, err := amqp091.DialConfig("amqp://guest:guest@"+n.PortAddress(listener.AMQP, 0), amqp091.Config{Dial: n.DialTCP})
	refusal, ok := errors.AsType[*amqp091.Error](err)
	if !ok || refusal.Code != code {
		t.Errorf("got %v, want the code %d", err, code)
	}
}

func TestMissingMajorityIsNoFailedLogin(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		a := nodetest.Start(t, nodetest.SingleNodeConfig(t, "a")).AwaitReady()
		b := nodetest.Start(t, nodetest.JoinConfig(t, "b", a)).AwaitReady()
		c := nodetest.Start(t, nodetest.JoinConfig(t, "c", a)).AwaitReady()
		nodetest.Await(t, "three voters", func() bool { return len(nodetest.Voters(t, []*nodetest.Node{a, b, c}, groups.Metadata)) == 3 })
		b.Stop()
		c.Stop()
		<-time.After(10 * time.Second) // until all leases have ended
		expectRefusal(t, a, amqp091.InternalError)
	})
}

func TestStandbyIsNoDeniedAccess(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "a")).AwaitReady()
		_, err := n.Broker.Propose(t.Context(), meta.SiteChange{Role: meta.SiteStandby})
		nodetest.MustSucceed(t, err)
		expectRefusal(t, n, amqp091.ConnectionForced)
	})
}
