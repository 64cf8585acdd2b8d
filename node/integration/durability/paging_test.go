package durability

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/internal/longtest"
	"warren/mq"
	"warren/node/groups"
	"warren/node/nodetest"
)

// publishNumbered declares a queue and publishes count messages of 1 KiB, each starting with its number.
func publishNumbered(t *testing.T, ch *amqp091.Channel, queue string, count int) {
	t.Helper()
	nodetest.Declare(t, ch, queue)
	pad := strings.Repeat("x", 1024)
	var last *amqp091.DeferredConfirmation
	for i := range count {
		d, err := ch.PublishWithDeferredConfirm("", queue, true, false, amqp091.Publishing{Body: fmt.Appendf(nil, "%d %s", i, pad)})
		if err != nil {
			t.Fatal(err)
		}
		last = d
	}
	if ok, err := last.WaitContext(t.Context()); err != nil || !ok {
		t.Fatalf("not confirmed: %v", err)
	}
}

// wantNumberedMessages gets the messages numbered first to last and checks their order. It uses manual acks,
// because a no-ack message is lost if its lane is reset, which happens when the machine stalls.
func wantNumberedMessages(t *testing.T, ch *amqp091.Channel, queue string, first, last int) {
	t.Helper()
	for i := first; i <= last; i++ {
		d, ok, err := ch.Get(queue, false)
		if err != nil || !ok || d.Ack(false) != nil {
			t.Fatalf("no message %d in %s: %v", i, queue, err)
		}
		if number, _, _ := strings.Cut(string(d.Body), " "); number != fmt.Sprint(i) {
			t.Fatalf("got message %s, want %d", number, i)
		}
	}
}

func segmentFiles(r *nodetest.Node) []string {
	names, err := filepath.Glob(filepath.Join(r.Config.DataDir, "groups", "*", groups.SegmentsDir, "*.seg"))
	if err != nil {
		r.T.Fatal(err)
	}
	return names
}

func TestDamagedLeaderStepsDownAndIsRebuilt(t *testing.T) {
	longtest.Require(t, "rebuilds a replica with a deep queue")
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Groups, cfg.BodyMemoryBytes = 1, 1<<20
		one := nodetest.Start(t, cfg).AwaitReady()
		nodes := []*nodetest.Node{one, nodetest.Start(t, nodetest.JoinConfig(t, "two", one)), nodetest.Start(t, nodetest.JoinConfig(t, "three", one))}
		nodetest.Await(t, "three voters", func() bool { return len(nodetest.Voters(t, nodes, 1)) == 3 })
		const count = 4000
		publishNumbered(t, nodes[1].Channel(), "q", count)
		var leader *nodetest.Node
		nodetest.Await(t, "a leader with bodies on disk", func() bool {
			for _, n := range nodes {
				n.AwaitReady()
				if _, leads := n.Groups.Get(1).LeadingTerm(); leads && len(segmentFiles(n)) > 0 {
					leader = n
				}
			}
			return leader == one
		})
		for _, name := range segmentFiles(leader) {
			b, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			f, err := os.OpenFile(name, os.O_WRONLY, 0)
			if err != nil {
				t.Fatal(err)
			}
			for offset := 64; offset < len(b); offset += 64 {
				if _, err := f.WriteAt([]byte{b[offset] ^ 1}, int64(offset)); err != nil {
					t.Fatal(err)
				}
			}
			if err := f.Close(); err != nil {
				t.Fatal(err)
			}
		}
		wantNumberedMessages(t, nodes[1].Channel(), "q", 0, count-1) // the client sees a pause at most
		nodetest.Await(t, "the replica to be rebuilt", func() bool { return leader.Groups.Rebuilds() == 1 && leader.Reporter.Ready() == nil })
		if s := leader.Broker.Shard(mq.GroupID(1)); s.Damaged() != nil {
			t.Errorf("damage after the rebuild: %v", s.Damaged())
		}
		publishNumbered(t, nodes[1].Channel(), "again", 100)
		nodetest.Await(t, "the rebuilt replica to lead again", func() bool {
			for _, n := range nodes {
				if _, leads := n.Groups.Get(1).LeadingTerm(); leads && n != leader {
					_ = n.Groups.Get(1).TransferTo(t.Context(), leader.Cluster.ID()) // tried once per term; balancing does the same
				}
			}
			_, leads := leader.Groups.Get(1).LeadingTerm()
			return leads
		})
		wantNumberedMessages(t, nodes[1].Channel(), "again", 0, 99)
	})
}
