package node

import (
	"errors"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/fsm/meta"
	"warren/node/groups"
	"warren/node/listener"
)

// expectRefusal uses amqp091-go, which like pika reports any refusal after connection.start as ACCESS_REFUSED.
func expectRefusal(t *testing.T, n *testNode, code int) {
	t.Helper()
	_, err := amqp091.DialConfig("amqp://guest:guest@"+n.portAddress(listener.AMQP, 0), amqp091.Config{Dial: n.dialTCP})
	refusal, ok := errors.AsType[*amqp091.Error](err)
	if !ok || refusal.Code != code {
		t.Errorf("got %v, want the code %d", err, code)
	}
}

func TestMissingMajorityIsNoFailedLogin(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		a := start(t, singleNodeConfig(t, "a")).awaitReady()
		b := start(t, joinConfig(t, "b", a)).awaitReady()
		c := start(t, joinConfig(t, "c", a)).awaitReady()
		await(t, "three voters", func() bool { return len(voters(t, []*testNode{a, b, c}, groups.Metadata)) == 3 })
		b.stop()
		c.stop()
		<-time.After(10 * time.Second) // until all leases have ended
		expectRefusal(t, a, amqp091.InternalError)
	})
}

func TestStandbyIsNoDeniedAccess(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "a")).awaitReady()
		_, err := n.broker.Propose(t.Context(), meta.SiteChange{Role: meta.SiteStandby})
		mustSucceed(t, err)
		expectRefusal(t, n, amqp091.ConnectionForced)
	})
}
