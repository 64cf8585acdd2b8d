package links

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/amqp/v10/v10test"
	"warren/amqp/v10/wire"
	"warren/test/harness"
	"warren/test/harness/amqp10"
	"warren/test/harness/client"
)

// peer is an address at a broker that speaks AMQP 1.0.
type peer struct {
	uri, address string
	capabilities []string
}

// shovelTo sets the shovel "to", from the queue "in" to the peer.
func (p peer) shovelTo(c *harness.Cluster) {
	p.setShovel(c, "to", "dest-", map[string]any{"src-uri": "amqp://", "src-queue": "in"})
}

// shovelFrom sets the shovel "from", from the peer to the queue "out".
func (p peer) shovelFrom(c *harness.Cluster, destURI string) {
	p.setShovel(c, "from", "src-", map[string]any{"dest-uri": destURI, "dest-queue": "out"})
}

func (p peer) setShovel(c *harness.Cluster, name, end string, value map[string]any) {
	value[end+"protocol"], value[end+"uri"], value[end+"address"] = "amqp10", p.uri, p.address
	value["reconnect-delay"] = 1
	if p.capabilities != nil {
		value[end+"capabilities"] = p.capabilities
	}
	must(c.Node(1).Ctl("set_parameter", "shovel", name, string(must(json.Marshal(value)))))
}

// startRoundTrip starts a cluster whose shovels move messages from the queue "in" through a peer to the queue "out".
func startRoundTrip(t *testing.T, nodes int, p peer) *harness.Cluster {
	var flags []string
	if nodes == 1 {
		flags = []string{"--join", ""}
	}
	c := harness.Start(t, nodes, flags...)
	p.shovelFrom(c, "amqp://")
	awaitOwnerOf(t, c, "from")
	p.shovelTo(c)
	awaitOwnerOf(t, c, "to")
	return c
}

// awaitForwarded waits until a shovel has forwarded count messages.
func awaitForwarded(t *testing.T, c *harness.Cluster, count int) {
	t.Helper()
	var out string
	harness.Await(t, "the messages are forwarded", func() bool {
		out, _ = c.Node(1).Ctl("shovel_status", "forwarded", "--silent")
		return slices.Contains(strings.Fields(out), strconv.Itoa(count))
	}, func() string { return out })
}

func TestAMQP10ShovelWithRabbitMQ(t *testing.T) {
	url := os.Getenv("RABBITMQ_URL")
	if url == "" {
		t.Skip("needs RABBITMQ_URL")
	}
	for _, queueType := range []string{"classic", "quorum"} {
		t.Run(queueType, func(t *testing.T) {
			testPeer(t, func(t *testing.T) peer {
				ch, queue := client.Channel(t, url), "shovel-"+rand.Text()
				must(ch.QueueDeclare(queue, true, false, false, false, amqp091.Table{"x-queue-type": queueType}))
				t.Cleanup(func() { must(ch.QueueDelete(queue, false, false, false)) })
				return peer{uri: url, address: "/queues/" + queue}
			})
		})
	}
}

// testPeer runs the tests that every broker must pass, each with a new queue.
func testPeer(t *testing.T, newQueue func(*testing.T) peer) {
	t.Run("messages stay whole", func(t *testing.T) { testMessagesStayWhole(t, newQueue(t)) })
	t.Run("nodes are killed", func(t *testing.T) { testNodeKillsLoseNothing(t, newQueue(t)) })
	t.Run("restarts are no failed deliveries", func(t *testing.T) { testRestartsLoseNothing(t, newQueue(t)) })
}

func testMessagesStayWhole(t *testing.T, p peer) {
	address := startRoundTrip(t, 1, p).Node(1).AMQP()
	producer, consumer := v10test.Begin(t, must(net.Dial("tcp", address))), v10test.Begin(t, must(net.Dial("tcp", address)))
	sender := producer.AttachSender("/queues/in")
	consumer.Grant(consumer.AttachReceiver("/queues/out"), 9)
	properties := amqp10.Append(nil, amqp10.Composite(amqp10.Properties, []byte{1}, nil, nil, "subject"))
	for i, body := range [][]byte{
		amqp10.Append(nil, amqp10.Composite(amqp10.Value, "a", "list")),
		slices.Concat(v10test.Data([]byte("two")), v10test.Data([]byte("sections"))),
		v10test.Data(bytes.Repeat([]byte("0123456"), 1<<20)),
	} {
		bare := slices.Concat(properties, body)
		producer.Transfer(wire.Transfer{Handle: sender}, bare)
		if _, got := consumer.Receive(); !bytes.HasSuffix(got, bare) {
			t.Errorf("message %d arrived as %.300q", i, got)
		}
	}
}

// testNodeKillsLoseNothing kills the node of each shovel in turn, while messages flow.
func testNodeKillsLoseNothing(t *testing.T, p peer) {
	c, destination := startRoundTrip(t, 3, p), harness.Start(t, 1, "--join", "").Node(1)
	received, sent := startConsumer(t, destination.URL()), 0
	p.shovelFrom(c, destination.URL())
	awaitShovelStatus(t, c.Node(1), destination.AMQP())
	for _, shovel := range []string{"from", "to"} {
		owner := awaitOwnerOf(t, c, shovel)
		stop := startPublisher(t, c.Node(owner%3+1).URL(), sent)
		received.awaitCount(t, sent+500)
		c.Node(owner).Kill()
		awaitOwnerOf(t, c, shovel)
		received.awaitCount(t, received.count()+500)
		sent = stop()
		received.awaitCount(t, sent)
		c.Node(owner).Start()
		c.WaitReady()
	}
	t.Logf("all %d confirmed messages arrived", sent)
}

// testRestartsLoseNothing restarts a blocked shovel more often than the peer's delivery limit allows. The backlog is
// larger than what the shovel reads ahead, so some deliveries are still on their way at each restart.
func testRestartsLoseNothing(t *testing.T, p peer) {
	const messages, restarts = 30, 22
	c := startRoundTrip(t, 1, p)
	n := c.Node(1)
	must(n.Ctl("set_policy", "full", "^out$", `{"max-length": 0, "overflow": "reject-publish"}`))
	ch := client.Channel(t, n.URL())
	for i := range messages {
		must(0, ch.Publish("", "in", false, false, amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: bytes.Repeat([]byte{byte(i)}, 1<<20)}))
	}
	awaitForwarded(t, c, messages)
	for range restarts {
		harness.Await(t, "the shovel is blocked", func() bool {
			out, _ := n.Ctl("shovel_status", "blocked")
			return strings.Contains(out, "rejects")
		}, nil)
		must(n.Ctl("restart_shovel", "from"))
	}
	must(n.Ctl("clear_policy", "full"))
	startConsumer(t, n.URL()).awaitCount(t, messages)
}
