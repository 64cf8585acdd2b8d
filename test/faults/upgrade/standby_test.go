package upgrade

import (
	"fmt"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/test/harness"
)

func TestPromoteReleasedStandbys(t *testing.T) {
	for _, rev := range fixtureRevisions(t, standbyFixture) {
		t.Run(rev, func(t *testing.T) {
			t.Parallel()
			standby := openStandby(t, rev, "none")
			standby.promote(t)
			standby.check(t, 1)
		})
	}
}

func TestReleasedStandbysKeepFollowing(t *testing.T) {
	for _, rev := range fixtureRevisions(t, standbyFixture) {
		t.Run(rev, func(t *testing.T) {
			t.Parallel()
			primary := openFixture(t, fixturePath(rev, killedFixture))
			primary.WaitReady()
			standby := openStandby(t, rev, primary.HTTPAddresses()[0])
			standby.FollowAt(primary.HTTPAddresses())

			const queue = "classic"
			p := amqp091.Publishing{MessageId: "after the upgrade", DeliveryMode: amqp091.Persistent}
			confirm, err := connect(t, primary.Node(1).URL()).PublishWithDeferredConfirm("", queue, true, false, p)
			if err != nil || !confirm.Wait() {
				t.Fatalf("a new message was not confirmed: %v", err)
			}
			added := expectedMessage{Text: describeDelivery(amqp091.Delivery{MessageId: p.MessageId})}
			standby.expected.Queues[queue] = append(standby.expected.Queues[queue], added)

			standby.WaitCaughtUp()
			primary.Node(1).Kill()
			standby.promote(t)
			standby.check(t, 1)
		})
	}
}

func (f openedFixture) promote(t *testing.T) {
	awaitLevel(t, f.Cluster, workingTreeLevel(t))
	ctl(t, f.Node(1), "standby", "promote")
	f.expected.promoted = true
}

// openStandby waits until an archived standby has its role and a replication point. It may connect only to
// allowedHosts, because the stored address of its primary may now belong to another program.
func openStandby(t *testing.T, rev, allowedHosts string) openedFixture {
	f := openFixture(t, fixturePath(rev, standbyFixture), "links.allowed_hosts = "+allowedHosts)
	var status api.Standby
	harness.Await(t, "the node is a standby with a complete copy", func() bool {
		status = f.StandbyStatus()
		return status.Role == api.RoleStandby && status.PointMs > 0
	}, func() string { return fmt.Sprintf("%+v", status) })
	ctl(t, f.Node(1), "await_startup")
	return f
}
