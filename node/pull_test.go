package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/cluster/transport"
	"warren/internal/longtest"
)

// truncateLogPast publishes and takes snapshots until, on all running nodes, the first group's log starts
// after stoppedIndex, the last index of a stopped node.
func truncateLogPast(t *testing.T, running []*testNode, ch *amqp091.Channel, queue string, nextNumber int, stoppedIndex uint64) (newNextNumber int) {
	t.Helper()
	retainsIndex := func(n *testNode) bool { return n.groups.Get(1).Stats().FirstIndex <= stoppedIndex }
	for retainsIndex(running[0]) || retainsIndex(running[1]) {
		for range 100 { // one entry each
			publish(t, ch, queue, fmt.Sprintf("%d x", nextNumber))
			nextNumber++
		}
		for _, n := range running {
			n.takeSnapshot(1)
		}
	}
	return nextNumber
}

// leadFirstGroup transfers the leadership of the first group to r from one of others.
func (r *testNode) leadFirstGroup(others []*testNode) {
	r.t.Helper()
	await(r.t, r.cfg.Name+" to lead the first group", func() bool {
		for _, o := range others {
			if g := o.groups.Get(1); g.LeadershipDuration() > 0 {
				_ = g.TransferTo(r.t.Context(), r.cluster.ID()) // retried in the next term if necessary
			}
		}
		_, leads := r.groups.Get(1).LeadingTerm()
		return leads
	})
}

// wantDelivered consumes count messages and checks that they are numbered from 0, in order.
func wantDelivered(t *testing.T, n *testNode, queue string, count int) {
	t.Helper()
	deliveries, err := n.channel().ConsumeWithContext(t.Context(), queue, "", true, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i := range count {
		select {
		case d := <-deliveries:
			if number, _, _ := strings.Cut(string(d.Body), " "); number != fmt.Sprint(i) {
				t.Fatalf("%s: got message %s, want %d", queue, number, i)
			}
		case <-time.After(waitTimeout):
			t.Fatalf("%s: message %d was not delivered", queue, i)
		}
	}
}

func TestRestartedNodePullsBodiesAndLeads(t *testing.T) {
	longtest.Require(t, "transfers a deep queue")
	runSimulated(t, func(t *testing.T) {
		cfg := singleNodeConfig(t, "one")
		cfg.Groups, cfg.BodyMemoryBytes = 1, 1<<20
		one := start(t, cfg).awaitReady()
		two := joinConfig(t, "two", one)
		three := joinConfig(t, "three", one)
		two.BodyMemoryBytes, three.BodyMemoryBytes = 1<<20, 1<<20
		running := []*testNode{one, start(t, two)}
		restarted := start(t, three).awaitReady()
		await(t, "three voters", func() bool { return len(voters(t, append(running, restarted), 1)) == 3 })
		const deepCount = 1500 // more than fits in memory
		var fetchStats []transport.FetchStats
		nextNumber := 0
		for range 2 {
			stoppedIndex := restarted.groups.Get(1).LastIndex()
			restarted.stop()
			ch := running[0].channel()
			publishNumbered(t, ch, fmt.Sprint("deep", len(fetchStats)), deepCount)
			declare(t, ch, "q")
			nextNumber = truncateLogPast(t, running, ch, "q", nextNumber, stoppedIndex)
			restarted = start(t, three).awaitReady()
			await(t, "the restarted node to receive a snapshot", func() bool { return restarted.groups.Get(1).AppliedIndex() > stoppedIndex })
			fetchStats = append(fetchStats, restarted.cluster.FetchStats())
		}
		if first, second := fetchStats[0], fetchStats[1]; first.FetchedBytes < deepCount<<10 || second.FetchedBytes < deepCount<<10 ||
			second.SkippedBytes < deepCount<<10 || second.FetchedBytes > first.FetchedBytes+second.SkippedBytes/2 {
			t.Errorf("fetch statistics = %+v after the first restart and %+v after the second", first, second)
		}
		restarted.leadFirstGroup(running)
		wantDelivered(t, restarted, "q", nextNumber)
		wantDelivered(t, restarted, "deep0", deepCount)
		wantDelivered(t, restarted, "deep1", deepCount)
		if s := restarted.broker.Shard(1); s.Damaged() != nil {
			t.Error(s.Damaged())
		}
	})
}
