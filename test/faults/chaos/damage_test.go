package chaos

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/client"
	"warren/test/harness/load"
	"warren/test/harness/nemesis"
)

// The test declares paddedQueues queues, each with padBytes of arguments. Together they exceed the part of
// the metadata log that is cached in memory.
const (
	paddedQueues = 60
	padBytes     = 100 << 10
)

// metadataLeader waits until node i knows the metadata leader, and returns the leader's number.
func metadataLeader(t *testing.T, c *harness.Cluster, i int) (leader int) {
	t.Helper()
	harness.Await(t, "a metadata leader is elected", func() bool {
		st, err := c.Status(i)
		if err != nil || len(st.Groups) == 0 {
			return false
		}
		for _, m := range st.Members {
			if m.ID == st.Groups[0].Leader {
				leader = int(m.Name[len(m.Name)-1] - '0')
			}
		}
		return leader != 0
	}, func() string { return "none" })
	return leader
}

// awaitNotReady waits until node i reports that it is not ready for all of the given reasons.
func awaitNotReady(t *testing.T, c *harness.Cluster, i int, reasons ...string) {
	t.Helper()
	var lastReason string
	harness.Await(t, c.Node(i).Name()+" reports why it is not ready", func() bool {
		code, reason, err := c.Readiness(i)
		lastReason = reason
		return err == nil && code == http.StatusServiceUnavailable &&
			!slices.ContainsFunc(reasons, func(r string) bool { return !strings.Contains(reason, r) })
	}, func() string { return lastReason })
}

// A node cannot replace its metadata while clients use it. A node that finds its metadata log corrupt
// therefore exits, and rebuilds the metadata at its next start.
func TestCorruptMetadataExitsAndRebuildsOnRestart(t *testing.T) {
	t.Parallel()
	const queue = "chaos.damage.metadata"
	c := harness.Start(t, 3)
	leader := metadataLeader(t, c, 1)
	laggingNode, otherNode := leader%3+1, (leader+1)%3+1
	c.Node(laggingNode).Stop()
	ch := client.Channel(t, c.Node(otherNode).URL())
	load.Declare(t, ch, queue, nil)
	pad := amqp091.Table{"x-pad": strings.Repeat("p", padBytes)}
	for i := range paddedQueues {
		if _, err := ch.QueueDeclare(queue+".pad"+string(rune('0'+i)), true, false, false, false, pad); err != nil {
			t.Fatal(err)
		}
	}
	if metadataLeader(t, c, otherNode) == otherNode { // a slow write can cost the leader its majority
		leader, otherNode = otherNode, leader
	}
	url := c.Node(otherNode).URL()
	conn := load.Connect(t, url, load.DefaultHeartbeat)
	damagedNode := c.Node(leader)
	nemesis.DamageMetadata(t, damagedNode, queue+".pad0")
	damagedNode.AllowExit()
	c.Node(laggingNode).Start() // makes the leader read the corrupt entry
	if code := damagedNode.AwaitExit(); code != 1 {
		t.Errorf("exit code = %d, want 1", code)
	}
	if log := damagedNode.Log(); !strings.Contains(log, "will be rebuilt at the next start") {
		t.Error("log does not announce the rebuild")
	}
	c.WaitReady() // waits for the two remaining nodes
	if conn.IsClosed() {
		t.Error("a connection to another node was closed")
	}
	load.Declare(t, load.Channel(t, url), queue+".meanwhile", nil)
	damagedNode.Start()
	c.WaitReady()
	for _, name := range []string{queue, queue + ".pad0", queue + ".meanwhile"} {
		if _, err := load.Channel(t, damagedNode.URL()).QueueDeclarePassive(name, true, false, false, false, nil); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// If two of three nodes lose their metadata, the third may lack the newest entries. The nodes must wait for
// an operator and report why.
func TestCorruptMetadataOnMajorityWaitsForOperator(t *testing.T) {
	t.Parallel()
	const queue = "chaos.damage.two"
	c := harness.Start(t, 3)
	load.Declare(t, load.Channel(t, c.Node(1).URL()), queue, nil)
	for i := range 3 {
		c.Node(i + 1).Stop()
	}
	nemesis.DamageMetadata(t, c.Node(1), queue)
	original := nemesis.DamageMetadata(t, c.Node(2), queue)
	for i := range 3 {
		c.Node(i + 1).Start()
	}
	for i := 1; i <= 2; i++ {
		awaitNotReady(t, c, i, "metadata", "damaged", "cannot be rebuilt yet", "restore this node's data directory from a copy")
	}
	awaitNotReady(t, c, 3, "no leader")

	c.Node(2).Kill()
	nemesis.RepairMetadata(t, c.Node(2), original)
	c.Node(2).Start()
	c.WaitReady() // includes node 1, which the other two can rebuild
	load.Declare(t, load.Channel(t, c.Node(1).URL()), queue+".after", nil)
	for i := range 3 {
		if _, err := load.Channel(t, c.Node(i+1).URL()).QueueDeclarePassive(queue, true, false, false, false, nil); err != nil {
			t.Errorf("node %d: %v", i+1, err)
		}
	}
}
