package chaos

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/load"
	"warren/test/harness/nemesis"
)

// paddedQueues with padBytes of arguments each are more than a node keeps of
// its metadata's log in memory.
const (
	paddedQueues = 60
	padBytes     = 100 << 10
)

// metadataLeader waits until node i knows who leads the metadata, and returns
// that node's number.
func metadataLeader(t *testing.T, c *harness.Cluster, i int) (leader int) {
	t.Helper()
	harness.Await(t, "a leader of the metadata", func() bool {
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

// awaitNotReady waits until a node is not ready for all of these reasons.
func awaitNotReady(t *testing.T, c *harness.Cluster, i int, reasons ...string) {
	t.Helper()
	var last string
	harness.Await(t, c.Node(i).Name()+" to say what is wrong", func() bool {
		code, reason, err := c.Readiness(i)
		last = reason
		return err == nil && code == http.StatusServiceUnavailable &&
			!slices.ContainsFunc(reasons, func(r string) bool { return !strings.Contains(reason, r) })
	}, func() string { return last })
}

// The metadata is what clients are told: it is not taken away from under them.
// Whoever finds its log damaged ends its process, and whoever starts that again
// has a whole node.
func TestCorruptMetadataExitsAndRebuildsOnRestart(t *testing.T) {
	t.Parallel()
	const queue = "chaos.damage.metadata"
	c := harness.Start(t, 3)
	leader := metadataLeader(t, c, 1)
	lagging, other := leader%3+1, (leader+1)%3+1
	url := c.Node(other).URL()
	c.Node(lagging).Stop()
	load.Declare(t, load.Channel(t, url), queue, nil)
	conn := load.Connect(t, url, load.HeartbeatUsual)
	ch, err := conn.Channel()
	if err != nil {
		t.Fatal(err)
	}
	pad := amqp091.Table{"x-pad": strings.Repeat("p", padBytes)}
	for i := range paddedQueues {
		if _, err := ch.QueueDeclare(queue+".pad"+string(rune('0'+i)), true, false, false, false, pad); err != nil {
			t.Fatal(err)
		}
	}
	bad := c.Node(leader)
	nemesis.Damage(t, bad, queue+".pad0")
	bad.MayEnd()
	c.Node(lagging).Start() // who has to get that from the leader
	if code := bad.AwaitEnd(); code != 1 {
		t.Errorf("it has ended with exit code %d", code)
	}
	if log := bad.Log(); !strings.Contains(log, "will be rebuilt at the next start") {
		t.Error("it has not said why")
	}
	c.WaitReady() // the others
	if conn.IsClosed() {
		t.Error("a connection to another node was closed")
	}
	load.Declare(t, load.Channel(t, url), queue+".meanwhile", nil)
	bad.Start()
	c.WaitReady()
	for _, name := range []string{queue, queue + ".pad0", queue + ".meanwhile"} {
		if _, err := load.Channel(t, bad.URL()).QueueDeclarePassive(name, true, false, false, false, nil); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Of what two of three have lost, the third may lack the newest. Nobody goes on
// from that without being told to: the nodes wait, and say for what.
func TestCorruptMetadataOnMajorityWaitsForOperator(t *testing.T) {
	t.Parallel()
	const queue = "chaos.damage.two"
	c := harness.Start(t, 3)
	load.Declare(t, load.Channel(t, c.Node(1).URL()), queue, nil)
	for i := range 3 {
		c.Node(i + 1).Stop()
	}
	nemesis.Damage(t, c.Node(1), queue)
	original := nemesis.Damage(t, c.Node(2), queue)
	for i := range 3 {
		c.Node(i + 1).Start()
	}
	for i := 1; i <= 2; i++ {
		awaitNotReady(t, c, i, "metadata", "damaged", "cannot be rebuilt yet", "restore this node's data directory from a copy")
	}
	awaitNotReady(t, c, 3, "no leader")

	c.Node(2).Kill()
	nemesis.Repair(t, c.Node(2), original)
	c.Node(2).Start()
	c.WaitReady() // node 1 as well: the two others can bring it up
	load.Declare(t, load.Channel(t, c.Node(1).URL()), queue+".after", nil)
	for i := range 3 {
		if _, err := load.Channel(t, c.Node(i+1).URL()).QueueDeclarePassive(queue, true, false, false, false, nil); err != nil {
			t.Errorf("node %d: %v", i+1, err)
		}
	}
}
