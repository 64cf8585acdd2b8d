package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/cluster/transport"
)

// truncateLogPast publishes and takes snapshots until, on all running nodes, the first group's log starts
// after index down, the last index of a stopped node.
func truncateLogPast(t *testing.T, up []*testNode, ch *amqp091.Channel, queue string, next int, down uint64) (after int) {
	t.Helper()
	behind := func(n *testNode) bool { return n.groups.Get(1).Stats().FirstIndex <= down }
	for behind(up[0]) || behind(up[1]) {
		for range 100 { // one entry each
			publish(t, ch, queue, fmt.Sprintf("%d x", next))
			next++
		}
		for _, n := range up {
			n.snapshot(1)
		}
	}
	return next
}

// leadFirstGroup transfers the leadership of the first group to r from one of others.
func (r *testNode) leadFirstGroup(others []*testNode) {
	r.t.Helper()
	await(r.t, r.cfg.Name+" to lead the first group", func() bool {
		for _, o := range others {
			if g := o.groups.Get(1); g.LedFor() > 0 {
				_ = g.TransferTo(r.t.Context(), r.cluster.ID()) // retried in the next term if necessary
			}
		}
		_, leads := r.groups.Get(1).Leading()
		return leads
	})
}

// wantDelivered consumes count messages and checks that they are numbered from 0, in order.
func wantDelivered(t *testing.T, from *testNode, queue string, count int) {
	t.Helper()
	deliveries, err := from.channel().ConsumeWithContext(t.Context(), queue, "", true, false, false, false, nil)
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
	t.Parallel() // mostly waiting
	cfg := singleNodeConfig(t, "one")
	cfg.Groups, cfg.BodyMemoryBytes = 1, 1<<20
	one := start(t, cfg).awaitReady()
	two := joinConfig(t, "two", one)
	three := joinConfig(t, "three", one)
	two.BodyMemoryBytes, three.BodyMemoryBytes = 1<<20, 1<<20
	up := []*testNode{one, start(t, two)}
	last := start(t, three).awaitReady()
	await(t, "three voters", func() bool { return len(voters(t, append(up, last), 1)) == 3 })
	const deepCount = 1500 // more than fits in memory
	var pulled []transport.FetchStats
	next := 0
	for range 2 {
		down := last.groups.Get(1).LastIndex()
		last.stop()
		ch := up[0].channel()
		fillNumbered(t, ch, fmt.Sprint("deep", len(pulled)), deepCount)
		declare(t, ch, "q")
		next = truncateLogPast(t, up, ch, "q", next, down)
		last = start(t, three).awaitReady()
		await(t, "the restarted node to receive a snapshot", func() bool { return last.groups.Get(1).AppliedIndex() > down })
		pulled = append(pulled, last.cluster.FetchStats())
	}
	if first, second := pulled[0], pulled[1]; first.FetchedBytes < deepCount<<10 || second.FetchedBytes < deepCount<<10 ||
		second.SkippedBytes < deepCount<<10 || second.FetchedBytes > first.FetchedBytes+second.SkippedBytes/2 {
		t.Errorf("fetch statistics = %+v after the first restart and %+v after the second", first, second)
	}
	last.leadFirstGroup(up)
	wantDelivered(t, last, "q", next)
	wantDelivered(t, last, "deep0", deepCount)
	wantDelivered(t, last, "deep1", deepCount)
	if s := last.broker.Shard(1); s.Damaged() != nil {
		t.Error(s.Damaged())
	}
}
