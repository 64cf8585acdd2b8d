package durability

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/cluster/transport"
	"warren/internal/longtest"
	"warren/node/nodetest"
)

// truncateLogPast publishes and takes snapshots until, on all running nodes, the first group's log starts
// after stoppedIndex, the last index of a stopped node.
func truncateLogPast(t *testing.T, running []*nodetest.Node, ch *amqp091.Channel, queue string, nextNumber int, stoppedIndex uint64) (newNextNumber int) {
	t.Helper()
	retainsIndex := func(n *nodetest.Node) bool { return n.Groups.Get(1).Stats().FirstIndex <= stoppedIndex }
	for retainsIndex(running[0]) || retainsIndex(running[1]) {
		for range 100 { // one entry each
			nodetest.Publish(t, ch, queue, fmt.Sprintf("%d x", nextNumber))
			nextNumber++
		}
		for _, n := range running {
			n.TakeSnapshot(1)
		}
	}
	return nextNumber
}

// leadFirstGroup transfers the leadership of the first group to r from one of others.
func leadFirstGroup(r *nodetest.Node, others []*nodetest.Node) {
	r.T.Helper()
	nodetest.Await(r.T, r.Config.Name+" to lead the first group", func() bool {
		for _, o := range others {
			if g := o.Groups.Get(1); g.LeadershipDuration() > 0 {
				_ = g.TransferTo(r.T.Context(), r.Cluster.ID()) // retried in the next term if necessary
			}
		}
		_, leads := r.Groups.Get(1).LeadingTerm()
		return leads
	})
}

// wantDelivered consumes count messages and checks that they are numbered from 0, in order.
func wantDelivered(t *testing.T, n *nodetest.Node, queue string, count int) {
	t.Helper()
	deliveries, err := n.Channel().ConsumeWithContext(t.Context(), queue, "", true, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i := range count {
		select {
		case d := <-deliveries:
			if number, _, _ := strings.Cut(string(d.Body), " "); number != fmt.Sprint(i) {
				t.Fatalf("%s: got message %s, want %d", queue, number, i)
			}
		case <-time.After(nodetest.WaitTimeout):
			t.Fatalf("%s: message %d was not delivered", queue, i)
		}
	}
}

func TestRestartedNodePullsBodiesAndLeads(t *testing.T) {
	longtest.Require(t, "transfers a deep queue")
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Groups, cfg.BodyMemoryBytes = 1, 1<<20
		one := nodetest.Start(t, cfg).AwaitReady()
		two := nodetest.JoinConfig(t, "two", one)
		three := nodetest.JoinConfig(t, "three", one)
		two.BodyMemoryBytes, three.BodyMemoryBytes = 1<<20, 1<<20
		running := []*nodetest.Node{one, nodetest.Start(t, two)}
		restarted := nodetest.Start(t, three).AwaitReady()
		nodetest.Await(t, "three voters", func() bool { return len(nodetest.Voters(t, append(running, restarted), 1)) == 3 })
		const deepCount = 1500 // more than fits in memory
		var fetchStats []transport.FetchStats
		nextNumber := 0
		for range 2 {
			stoppedIndex := restarted.Groups.Get(1).LastIndex()
			restarted.Stop()
			ch := running[0].Channel()
			publishNumbered(t, ch, fmt.Sprint("deep", len(fetchStats)), deepCount)
			nodetest.Declare(t, ch, "q")
			nextNumber = truncateLogPast(t, running, ch, "q", nextNumber, stoppedIndex)
			restarted = nodetest.Start(t, three).AwaitReady()
			nodetest.Await(t, "the restarted node to receive a snapshot", func() bool { return restarted.Groups.Get(1).AppliedIndex() > stoppedIndex })
			fetchStats = append(fetchStats, restarted.Cluster.FetchStats())
		}
		if first, second := fetchStats[0], fetchStats[1]; first.FetchedBytes < deepCount<<10 || second.FetchedBytes < deepCount<<10 ||
			second.SkippedBytes < deepCount<<10 || second.FetchedBytes > first.FetchedBytes+second.SkippedBytes/2 {
			t.Errorf("fetch statistics = %+v after the first restart and %+v after the second", first, second)
		}
		leadFirstGroup(restarted, running)
		wantDelivered(t, restarted, "q", nextNumber)
		wantDelivered(t, restarted, "deep0", deepCount)
		wantDelivered(t, restarted, "deep1", deepCount)
		if s := restarted.Broker.Shard(1); s.Damaged() != nil {
			t.Error(s.Damaged())
		}
	})
}
