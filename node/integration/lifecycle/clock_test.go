package lifecycle

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/frontend/mqtt/mqtttest"
	"warren/frontend/mqtt/wire"
	"warren/management/diagnosis"
	"warren/management/timeline"
	"warren/mq"
	"warren/node/nodetest"
	"warren/node/settings"
	"warren/test/harness/fault"
	"warren/test/sim/network"
)

const year = 365 * 24 * time.Hour

// shiftedCluster is three nodes whose clocks a test can set.
type shiftedCluster struct {
	t       *testing.T
	net     *network.Network
	nodes   []*nodetest.Node
	offsets [3]atomic.Int64
}

func startShiftedCluster(t *testing.T) *shiftedCluster {
	c := &shiftedCluster{t: t, net: network.New(1)}
	var addresses []string
	for host := 1; host <= 3; host++ {
		addresses = append(addresses, network.Address(host).String()+":25672")
	}
	for i, cfg := range nodetest.BootstrapConfigs(t, "one", "two", "three") {
		cfg.Network, cfg.ClusterListen, cfg.Join = c.net.Host(i+1), addresses[i], addresses
		cfg.Secret = []byte("the secret of this test cluster")
		c.nodes = append(c.nodes, c.start(i, cfg))
	}
	for _, n := range c.nodes {
		n.AwaitReady()
	}
	return c
}

func (c *shiftedCluster) start(i int, cfg settings.Config) *nodetest.Node {
	cfg.Groups, cfg.MQTT.Listen = 1, "127.0.0.1:0"
	cfg.Tuning.ClockOffset = func() time.Duration { return time.Duration(c.offsets[i].Load()) }
	return nodetest.Start(c.t, cfg)
}

// restart starts a stopped node with another clock.
func (c *shiftedCluster) restart(i int, offset time.Duration) {
	c.offsets[i].Store(int64(offset))
	c.nodes[i] = c.start(i, c.nodes[i].RestartConfig())
}

func (c *shiftedCluster) wantMessages(queue string, want int) {
	c.t.Helper()
	q, err := c.nodes[0].Channel().QueueDeclarePassive(queue, true, false, false, false, nil)
	nodetest.MustSucceed(c.t, err)
	if q.Messages != want {
		c.t.Errorf("%s has %d messages, want %d", queue, q.Messages, want)
	}
}

func getDecoded[T any](n *nodetest.Node, path string) (result T) {
	n.T.Helper()
	_, body := n.HTTPCall("GET", path, "guest")
	nodetest.MustSucceed(n.T, json.Unmarshal(body, &result))
	return result
}

// warningsOf returns the texts of the findings of a node's doctor, without notices.
func warningsOf(n *nodetest.Node) string {
	n.T.Helper()
	var texts []string
	for _, f := range getDecoded[diagnosis.Report](n, "/api/warren/findings").Findings {
		if f.Level != diagnosis.Notice {
			texts = append(texts, f.Text)
		}
	}
	return strings.Join(texts, "\n")
}

func TestWrongClockDecidesNothing(t *testing.T) {
	for offset, finding := range map[time.Duration]string{
		8 * time.Hour:  "The clock of three is 8 h ahead.",
		-8 * time.Hour: "The clock of three is 8 h behind.",
		year:           "The clock of three is 365 days ahead.",
		-29 * year:     "The clock of three is 10585 days behind.",
	} {
		t.Run(offset.String(), func(t *testing.T) {
			nodetest.RunSimulated(t, func(t *testing.T) {
				c := startShiftedCluster(t)
				c.nodes[2].Stop()
				c.restart(2, offset)
				right, wrong := c.nodes[0], c.nodes[2].AwaitReady()

				// Each node is the leader for the other's publishers.
				for i, pair := range [][2]*nodetest.Node{{wrong, right}, {right, wrong}} {
					c.checkDeadlines(fmt.Sprint(i), pair[0], pair[1])
				}
				checkRetainedExpiry(t, wrong, right)
				checkRetainedExpiry(t, right, wrong)

				for _, n := range c.nodes {
					if got := warningsOf(n); !strings.HasPrefix(got, finding) || strings.Contains(got, "\n") {
						t.Errorf("the doctor of %s warns %q, want only %q", n.Config.Name, got, finding)
					}
					checkRestartInTimeline(t, n, "three")
				}

				c.offsets[2].Store(0)
				nodetest.Await(t, "the finding to end", func() bool { return warningsOf(right) == "" })
			})
		})
	}
}

// checkDeadlines tests that a TTL, a delay and a stream's retention of one minute end neither early nor late.
func (c *shiftedCluster) checkDeadlines(suffix string, leader, home *nodetest.Node) {
	t, ch := c.t, home.Channel()
	expiring, delayed := "expiring"+suffix, "delayed"+suffix
	nodetest.DeclareWithArgs(t, ch, expiring, amqp091.Table{"x-message-ttl": 60_000})
	nodetest.Declare(t, ch, delayed)
	nodetest.MustSucceed(t, ch.ExchangeDeclare(delayed, "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": "fanout"}))
	nodetest.MustSucceed(t, ch.QueueBind(delayed, "", delayed, false, nil))
	streamName := "stream" + suffix
	stream := home.DeclareStream(streamName, amqp091.Table{"x-max-age": "1m", "x-stream-max-segment-size-bytes": 1000})
	first := func() uint64 {
		stats, err := stream.Stats(t.Context())
		nodetest.MustSucceed(t, err)
		return stats.First
	}

	// The balancing of leaders would undo a single transfer.
	pass := func(d time.Duration) {
		for end := time.Now().Add(d); time.Now().Before(end); nodetest.PassTime(t, time.Second) {
			for _, g := range []mq.GroupID{home.Broker.View().Queue("/", expiring).Group, home.Broker.View().Queue("/", streamName).Group} {
				leader.TakeLeadership(g, c.nodes...)
			}
		}
	}
	pass(time.Second)
	nodetest.MustSucceed(t, ch.Publish(delayed, "", false, false, amqp091.Publishing{Headers: amqp091.Table{"x-delay": 60_000}}))
	nodetest.Publish(t, ch, expiring, "job")
	for range 5 {
		nodetest.Publish(t, ch, streamName, strings.Repeat("x", 100_000))
	}

	pass(50 * time.Second)
	c.wantMessages(expiring, 1)
	c.wantMessages(delayed, 0)
	if got := first(); got != 0 {
		t.Errorf("the stream has lost %d fresh messages", got)
	}

	pass(15 * time.Second)
	c.wantMessages(expiring, 0)
	c.wantMessages(delayed, 1)
	nodetest.Await(t, "the retention of the stream", func() bool { return first() > 0 })
}

// checkRetainedExpiry tests the expiry interval of an MQTT message.
func checkRetainedExpiry(t *testing.T, from, to *nodetest.Node) {
	topic, expiry := from.Config.Name, wire.Properties{}.WithInt(wire.MessageExpiryInterval, 600)
	publisher := nodetest.MustConnectMQTT(t, from.DialMQTT(), nodetest.PersistentConnect("from-"+topic, "guest", "guest"))
	nodetest.ExchangeMQTT[*wire.Ack](t, publisher, &wire.Publish{Topic: []byte(topic), Payload: []byte("x"), QoS: 1, ID: 1, Retain: true, Properties: expiry})
	nodetest.PassTime(t, 10*time.Second)

	subscriber := nodetest.MustConnectMQTT(t, to.DialMQTT(), nodetest.PersistentConnect("to-"+topic, "guest", "guest"))
	nodetest.ExchangeMQTT[*wire.Suback](t, subscriber, &wire.Subscribe{ID: 1, Subscriptions: []wire.Subscription{{Filter: topic}}})
	m, err := mqtttest.Expect[*wire.Publish](subscriber)
	nodetest.MustSucceed(t, err)
	if left, _ := m.Properties.Int(wire.MessageExpiryInterval); left < 585 || left > 591 {
		t.Errorf("the message from %s has %d s left, want 590", topic, left)
	}
}

func checkRestartInTimeline(t *testing.T, n *nodetest.Node, restarted string) {
	t.Helper()
	starts := 0
	for _, e := range getDecoded[timeline.Listing](n, "/api/warren/timeline?since=1h").Entries {
		isPast := e.BeginMs <= time.Now().UnixMilli()
		if e.Reason == timeline.Started && e.Object == restarted && isPast {
			starts++
		}
	}
	if starts != 2 {
		t.Errorf("the timeline of %s has %d starts of %s in the last hour, want 2", n.Config.Name, starts, restarted)
	}
}

func TestClocksWithoutMajorityKeepMessages(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		c := startShiftedCluster(t)
		nodetest.DeclareFilledQueue(t, c.nodes[0].Channel(), "q", amqp091.Table{"x-message-ttl": 3_600_000}, 1, 0)
		for _, n := range c.nodes {
			n.Stop()
		}
		for i, offset := range []time.Duration{0, 4 * time.Hour, 8 * time.Hour} {
			c.restart(i, offset)
		}
		for _, n := range c.nodes {
			n.AwaitReady()
		}

		nodetest.PassTime(t, 2*time.Minute)
		c.wantMessages("q", 1)
		for _, n := range c.nodes {
			const want = "The clocks of one, three, two differ by 8 h"
			if got := warningsOf(n); !strings.HasPrefix(got, want) || strings.Contains(got, "\n") {
				t.Errorf("the doctor of %s warns %q, want only %q", n.Config.Name, got, want)
			}
		}
	})
}

// The latest clock dates messages meanwhile. It must not prolong a credential, hide messages, or misdate the metadata
// and the history.
func TestClockThatIsAheadInDoubt(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		c := startShiftedCluster(t)
		nodetest.DeclareFilledQueue(t, c.nodes[0].Channel(), "stream", amqp091.Table{"x-queue-type": "stream"}, 1, 0)
		for _, n := range c.nodes {
			n.Stop()
		}
		c.restart(0, 0)
		c.restart(2, year)
		n := c.nodes[0].AwaitReady()

		ch := n.Channel()
		nodetest.MustSucceed(t, ch.Qos(1, 0, false))
		deliveries, err := ch.Consume("stream", "", false, false, false, false, amqp091.Table{"x-stream-offset": "1h"})
		nodetest.MustSucceed(t, err)
		select {
		case <-deliveries:
		case <-time.After(time.Minute):
			t.Error("the last hour of the stream has no message")
		}

		n.ExpectCtl("", "add_user", "app", "old")
		if _, err := n.RunCtl("change_password", map[string]string{"keep-old": "5s"}, "app", "new"); err == nil {
			t.Error("an old password got a limit")
		}
		_, err = ch.QueueDeclare("exclusive", false, false, true, false, nil)
		nodetest.MustSucceed(t, err)
		_, err = ch.QueueDelete("exclusive", false, false, false)
		nodetest.MustSucceed(t, err)

		c.restart(1, 0)
		c.nodes[1].AwaitReady()
		nodetest.PassTime(t, time.Minute)

		if ahead := time.Until(time.UnixMilli(n.Broker.View().NowMs())); ahead > time.Minute {
			t.Errorf("the time of the metadata is %v ahead", ahead)
		}
		timeline, err := n.RunCtl("timeline", nil)
		if nextYear := time.Now().Add(year).Format("2006-01"); err != nil || strings.Contains(timeline, nextYear) || strings.Contains(timeline, "8760h") {
			t.Errorf("the timeline has events of the next year: %v\n%s", err, timeline)
		}
	})
}

// A node ignores the step of its clock until it has asked its peers. A message that it dated meanwhile would expire with
// their response.
func TestPublishAfterStepOfAllClocksKeepsItsTTL(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		c := startShiftedCluster(t)
		t.Cleanup(c.net.Impair(fault.Isolate.Links(1, 0, []int{1, 2, 3}), network.Impairment{Latency: 5 * time.Millisecond}))
		ch := c.nodes[0].Channel()
		nodetest.DeclareWithArgs(t, ch, "q", amqp091.Table{"x-message-ttl": 60_000})

		// The publish has to overtake the poll, which it does not do each time.
		for range 8 {
			nodetest.Publish(t, ch, "q", "before the step") // the node now has a View lease
			for i := range c.offsets {
				c.offsets[i].Add(int64(time.Hour))
			}
			nodetest.Publish(t, ch, "q", "after the step")

			nodetest.PassTime(t, 5*time.Second)
			if got := nodetest.GetBody(t, ch, "q"); got != "after the step" {
				t.Fatalf("got the message %q", got)
			}
		}
	})
}

func TestClockThatWasAheadAtARestartHoldsNoQueue(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		c := startShiftedCluster(t)
		ch := c.nodes[0].Channel()
		nodetest.Declare(t, ch, "jobs")
		letters := amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "jobs"}
		nodetest.DeclareWithArgs(t, ch, "own-ttl", letters)
		letters["x-message-ttl"] = 20_000
		nodetest.DeclareWithArgs(t, ch, "queue-ttl", letters)
		for _, n := range c.nodes {
			n.Stop()
		}

		publish := func() {
			ch := c.nodes[0].AwaitReady().Channel()
			nodetest.MustSucceed(t, ch.Publish("", "queue-ttl", false, false, amqp091.Publishing{}))
			nodetest.MustSucceed(t, ch.Publish("", "own-ttl", false, false, amqp091.Publishing{Expiration: "20000"}))
			nodetest.PassTime(t, time.Second)
		}
		c.restart(0, 0)
		c.restart(1, 8*time.Hour)
		publish()

		c.offsets[1].Store(0)
		c.restart(2, 0)
		c.nodes[2].AwaitReady()
		publish()
		c.wantMessages("jobs", 0)

		nodetest.PassTime(t, 45*time.Second)
		c.wantMessages("jobs", 4)

		// A longer TTL is not taken for that clock's work.
		c.nodes[0].ExpectCtl("", "set_policy", "ttl", "^lowered$", `{"message-ttl":3600000}`)
		nodetest.DeclareFilledQueue(t, c.nodes[0].Channel(), "lowered", nil, 1, 0)
		c.nodes[0].ExpectCtl("", "set_policy", "ttl", "^lowered$", `{"message-ttl":1000}`)
		nodetest.PassTime(t, 10*time.Second)
		c.wantMessages("lowered", 1)
	})
}
