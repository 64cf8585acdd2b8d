package protocols

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/frontend/mqtt/mqtttest"
	"warren/frontend/mqtt/wire"
	"warren/internal/budget"
	"warren/mq"
	"warren/node"
	"warren/node/nodetest"
)

// shortNode is a node whose disk the test can make short of space.
type shortNode struct {
	*nodetest.Node
	t        *testing.T
	headroom *atomic.Uint64
}

const largeQueueMessages = 100

// withLargeQueue runs a test while the queue "large" is blocked.
func withLargeQueue(t *testing.T, test func(t *testing.T, n shortNode, ch *amqp091.Channel)) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := shortNode{t: t, headroom: new(atomic.Uint64)}
		n.headroom.Store(100 << 30)
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.MQTT.Listen, cfg.STOMP.Listen = "127.0.0.1:0", "127.0.0.1:0"
		n.Node = nodetest.StartWith(t, cfg, n.measureDisk).AwaitReady()

		ch := n.Channel()
		nodetest.DeclareFilledQueue(t, ch, "large", nil, largeQueueMessages, 10<<10)
		nodetest.Declare(t, ch, "small")
		n.headroom.Store(50 << 10)
		nodetest.Await(t, "the queue to be blocked", func() bool { return len(n.Broker.BlockedQueues()) == 1 })
		test(t, n, ch)
	})
}

func (n shortNode) measureDisk(p *node.Parts) {
	const limit = 2 << 30
	p.Alarm.SetDiskFreeLimit(limit)
	p.Disk.Unwritten = nil
	p.Disk.Stat = func() (uint64, uint64, error) { return limit + n.headroom.Load(), 1 << 40, nil }
}

// openPublisher returns a channel without confirms on a new connection.
func (n shortNode) openPublisher() (*amqp091.Connection, *amqp091.Channel, <-chan amqp091.Blocking) {
	conn := n.Dial("publisher")
	ch, err := conn.Channel()
	nodetest.MustSucceed(n.t, err)
	return conn, ch, conn.NotifyBlocked(make(chan amqp091.Blocking, 64))
}

func (n shortNode) publish(ch *amqp091.Channel, queue string, body []byte) {
	nodetest.MustSucceed(n.t, ch.Publish("", queue, false, false, amqp091.Publishing{Body: body}))
}

func (n shortNode) count(queue string) int {
	q := n.Broker.View().Queue("/", queue)
	stat := n.Broker.Shard(q.Group).Stat(q.ID)
	return int(stat.Ready + stat.Unacked)
}

func (n shortNode) awaitCount(queue string, want int) {
	n.t.Helper()
	nodetest.Await(n.t, fmt.Sprintf("%d messages in %s", want, queue), func() bool { return n.count(queue) == want })
}

func TestABlockedQueueStopsOnlyItsOwnChannel(t *testing.T) {
	withLargeQueue(t, func(t *testing.T, n shortNode, _ *amqp091.Channel) {
		conn, ch, blocked := n.openPublisher()
		n.publish(ch, "large", []byte("waits"))
		if b := <-blocked; !b.Active || !strings.Contains(b.Reason, "queue 'large'") {
			t.Fatalf("notification = %+v", b)
		}

		other, err := conn.Channel()
		nodetest.MustSucceed(t, err)
		n.publish(other, "small", []byte("passes"))
		n.awaitCount("small", 1)

		nodetest.PassTime(t, time.Minute)
		if len(blocked) > 0 || n.count("large") != largeQueueMessages {
			t.Fatalf("the block has ended: %d notifications, %d messages", len(blocked), n.count("large"))
		}

		n.headroom.Store(100 << 30)
		if b := <-blocked; b.Active {
			t.Errorf("notification = %+v", b)
		}
		n.awaitCount("large", largeQueueMessages+1)
	})
}

func TestABlockedQueueFreesTheOtherChannelsAfterAnAlarm(t *testing.T) {
	withLargeQueue(t, func(t *testing.T, n shortNode, _ *amqp091.Channel) {
		conn, ch, blocked := n.openPublisher()
		other, err := conn.Channel()
		nodetest.MustSucceed(t, err)

		n.Broker.SetAlarm(mq.Alarm{Memory: true, Text: "low on memory"})
		n.publish(ch, "large", []byte("waits"))
		n.publish(other, "small", []byte("passes"))
		<-blocked

		n.Broker.SetAlarm(mq.Alarm{})
		n.awaitCount("small", 1)

		n.headroom.Store(100 << 30)
		n.awaitCount("large", largeQueueMessages+1)
	})
}

func TestConsumerEmptiesABlockedQueueToWhichItPublishes(t *testing.T) {
	withLargeQueue(t, func(t *testing.T, n shortNode, _ *amqp091.Channel) {
		_, ch, blocked := n.openPublisher()
		deliveries := nodetest.ConsumeWithPrefetch(t, ch, "large", 1)
		n.publish(ch, "large", []byte("first"))
		n.publish(ch, "large", []byte("second"))
		<-blocked

		var bodies []string
		for range largeQueueMessages + 2 {
			d := <-deliveries
			bodies = append(bodies, string(d.Body))
			nodetest.MustSucceed(t, d.Ack(false))
		}
		if last := strings.Join(bodies[largeQueueMessages:], " "); last != "first second" {
			t.Errorf("the last messages are %.40q", last)
		}
	})
}

// If the acknowledgement took effect, a crash would lose both the job and its result.
func TestAcknowledgementWaitsForABlockedPublishWithoutAConfirm(t *testing.T) {
	withLargeQueue(t, func(t *testing.T, n shortNode, setup *amqp091.Channel) {
		nodetest.Publish(t, setup, "small", "job")
		_, ch, _ := n.openPublisher()
		job := <-nodetest.ConsumeWithPrefetch(t, ch, "small", 1)
		n.publish(ch, "large", []byte("result"))
		nodetest.MustSucceed(t, job.Ack(false))

		nodetest.PassTime(t, time.Minute)
		if n.count("small") != 1 || n.count("large") != largeQueueMessages {
			t.Fatalf("there are %d jobs and %d results", n.count("small"), n.count("large")-largeQueueMessages)
		}

		n.headroom.Store(100 << 30)
		n.awaitCount("small", 0)
		n.awaitCount("large", largeQueueMessages+1)
	})
}

func TestAcknowledgementsReleaseOnlySoMuchAtAQuota(t *testing.T) {
	const quota, resultBytes, releasedBytes = 1 << 20, 1 << 20, 4 << 20
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := shortNode{Node: nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady(), t: t}
		nodetest.DeclareFilledQueue(t, n.Channel(), "large", nil, 1100, 1<<10)
		n.ExpectCtl("", "set_vhost_limits", fmt.Sprintf(`{"max-bytes":%d}`, quota))
		nodetest.Await(t, "the quota", func() bool { return n.Broker.IsAtQuota("/") })

		_, ch, _ := n.openPublisher()
		deliveries, jobs := nodetest.ConsumeWithPrefetch(t, ch, "large", 1), 0
		for isBlocked := false; !isBlocked && jobs < 20; {
			select {
			case d := <-deliveries:
				n.publish(ch, "large", make([]byte, resultBytes))
				nodetest.MustSucceed(t, d.Ack(false))
				nodetest.PassTime(t, time.Second)
				jobs++
			case <-time.After(time.Minute):
				isBlocked = true
			}
		}

		if jobs < 2 || jobs > releasedBytes/resultBytes+2 {
			t.Errorf("the worker has got %d jobs", jobs)
		}
	})
}

func TestWaitingAcknowledgementReleasesOnceItsQueueIsBlocked(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := shortNode{Node: nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady(), t: t}
		setup := n.Channel()
		nodetest.DeclareFilledQueue(t, setup, "results", nil, 110, 10<<10)
		nodetest.DeclareFilledQueue(t, setup, "jobs", nil, 1, 10)
		_, ch, _ := n.openPublisher()
		job := <-nodetest.ConsumeWithPrefetch(t, ch, "jobs", 1)
		n.ExpectCtl("", "set_vhost_limits", `{"max-bytes":1048576}`)
		nodetest.PassTime(t, 5*time.Second)

		n.publish(ch, "results", []byte("result"))
		nodetest.MustSucceed(t, job.Ack(false))
		nodetest.PassTime(t, 5*time.Second)
		n.awaitCount("results", 110)

		n.publish(setup, "jobs", make([]byte, 100<<10)) // it no longer keeps up
		n.awaitCount("results", 111)
	})
}

func TestAWrongAcknowledgementWaitsForBlockedPublishes(t *testing.T) {
	withLargeQueue(t, func(t *testing.T, n shortNode, _ *amqp091.Channel) {
		_, ch, _ := n.openPublisher()
		closed := ch.NotifyClose(make(chan *amqp091.Error, 1))
		n.publish(ch, "large", []byte("first"))
		n.publish(ch, "large", []byte("second"))
		nodetest.MustSucceed(t, ch.Ack(7, false))
		nodetest.PassTime(t, time.Second)

		n.headroom.Store(100 << 30)
		if err := <-closed; err.Code != amqp091.PreconditionFailed {
			t.Errorf("the channel closed with %v", err)
		}
		n.awaitCount("large", largeQueueMessages+2)
	})
}

// The acknowledgement has taken effect, or is about to, so the result that preceded it must not be lost.
func TestOvertakenMessagesOutliveTheirConnection(t *testing.T) {
	ends := map[string]func(shortNode, *amqp091.Connection){
		"stop":  func(shortNode, *amqp091.Connection) {},
		"alarm": func(n shortNode, _ *amqp091.Connection) { n.Alarm.SetDiskFreeLimit(3 << 30) },
		"close": func(_ shortNode, conn *amqp091.Connection) { go conn.Close() },
		"error": func(n shortNode, conn *amqp091.Connection) {
			other, err := conn.Channel()
			nodetest.MustSucceed(n.t, err)
			nodetest.MustSucceed(n.t, other.Publish("", "small", false, true, amqp091.Publishing{})) // immediate
		},
	}
	for name, end := range ends {
		for _, confirms := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, confirms=%t", name, confirms), func(t *testing.T) {
				withLargeQueue(t, func(t *testing.T, n shortNode, setup *amqp091.Channel) {
					nodetest.Publish(t, setup, "small", "job")
					conn, ch, _ := n.openPublisher()
					if confirms {
						nodetest.MustSucceed(t, ch.Confirm(false))
					}
					job := <-nodetest.ConsumeWithPrefetch(t, ch, "small", 1)
					n.publish(ch, "large", []byte("result"))
					nodetest.MustSucceed(t, job.Ack(false))
					if confirms {
						n.awaitCount("small", 0)
					}
					nodetest.PassTime(t, time.Second)

					end(n, conn)
					nodetest.PassTime(t, 20*time.Second)
					n.Stop()
					n.Node = nodetest.Start(t, n.RestartConfig()).AwaitReady()
					n.awaitCount("large", largeQueueMessages+1)
				})
			})
		}
	}
}

func TestDeadLettersWaitForABlockedQueue(t *testing.T) {
	withLargeQueue(t, func(t *testing.T, n shortNode, ch *amqp091.Channel) {
		args := amqp091.Table{"x-message-ttl": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "large"}
		nodetest.DeclareFilledQueue(t, ch, "source", args, 600, 0)
		nodetest.PassTime(t, 2*time.Minute) // longer than they would wait for a full queue
		if got := n.count("large"); got != largeQueueMessages {
			t.Fatalf("the blocked queue has %d messages", got)
		}

		n.headroom.Store(100 << 30)
		n.awaitCount("large", largeQueueMessages+600)
	})
}

func TestBlockedLargeMessagesLeaveMemoryForOtherPublishers(t *testing.T) {
	withLargeQueue(t, func(t *testing.T, n shortNode, ch *amqp091.Channel) {
		const publishers, bodyBytes = 40, 100 << 10
		n.Alarm.Budget.Override(budget.Publishes, 2*bodyBytes)
		n.Alarm.Budget.Override(budget.BlockedPublishes, 10*bodyBytes)
		for range publishers {
			_, publisher, blocked := n.openPublisher()
			go func() {
				_ = publisher.Publish("", "large", false, false, amqp091.Publishing{Body: make([]byte, bodyBytes)})
			}()
			<-blocked
		}

		if used := n.Alarm.Budget.Account(budget.Publishes).Used(); used != 0 {
			t.Errorf("blocked messages hold %d bytes of the account for publishes", used)
		}
		nodetest.Publish(t, ch, "small", strings.Repeat("x", 20<<10))

		n.headroom.Store(100 << 30)
		n.awaitCount("large", largeQueueMessages+publishers)
		nodetest.Await(t, "the memory to be released", func() bool {
			return n.Alarm.Budget.Account(budget.Publishes).Used() == 0 && n.Alarm.Budget.Account(budget.BlockedPublishes).Used() == 0
		})
	})
}

func TestQuotaBlocksItsVHostOnEveryNode(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		_, nodes := nodetest.StartOnOwnHosts(t, 3)
		ch := nodes[0].Channel()
		nodetest.DeclareFilledQueue(t, ch, "backlog", nil, 100, 1<<10)
		nodetest.Declare(t, ch, "idle")
		nodetest.Declare(t, ch, "results")
		results := nodetest.ConsumeWithPrefetch(t, nodes[1].Channel(), "results", 1)

		_, err := nodes[0].RunCtl("set_vhost_limits", nil, `{"max-bytes": 30000}`)
		nodetest.MustSucceed(t, err)
		nodetest.Await(t, "the quota", func() bool { return nodes[2].Broker.IsAtQuota("/") })
		nodetest.PassTime(t, time.Second)

		n := shortNode{Node: nodes[2], t: t}
		_, publisher, blocked := n.openPublisher()
		n.publish(publisher, "results", []byte("passes"))
		<-results
		n.publish(publisher, "idle", []byte("waits"))
		if b := <-blocked; !strings.Contains(b.Reason, "max-bytes") || !strings.Contains(b.Reason, "queue 'idle'") {
			t.Fatalf("notification = %+v", b)
		}

		_, err = ch.QueuePurge("backlog", false)
		nodetest.MustSucceed(t, err)
		n.awaitCount("idle", 1)
	})
}

func TestStalledConsumersCannotPassAQuota(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		const quota, bodyBytes = 100_000, 10_000
		n := shortNode{Node: nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady(), t: t}
		ch := n.Channel()
		nodetest.DeclareFilledQueue(t, ch, "backlog", nil, quota/bodyBytes, bodyBytes)
		_, err := n.RunCtl("set_vhost_limits", nil, fmt.Sprintf(`{"max-bytes": %d}`, quota))
		nodetest.MustSucceed(t, err)

		for i := range 10 {
			queue := fmt.Sprint("stalled", i)
			nodetest.Declare(t, ch, queue)
			nodetest.ConsumeWithPrefetch(t, n.Channel(), queue, 1)
			_, publisher, _ := n.openPublisher()
			n.publish(publisher, queue, make([]byte, bodyBytes))
			nodetest.PassTime(t, time.Second)
		}

		// A quarter passes as keeping up. Another can pass beside workers, before its queue's consumer is known.
		if excess := (n.Broker.QuotaUsage("/") - quota) / bodyBytes; excess < 3 || excess > 5 {
			t.Errorf("%d messages have passed the quota, want 3 to 5", excess)
		}
	})
}

func TestQoS2OfAPersistentSessionWaitsAtAQuota(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.MQTT.Listen = "127.0.0.1:0"
		n := nodetest.Start(t, cfg).AwaitReady()
		ch := n.Channel()
		nodetest.DeclareFilledQueue(t, ch, "backlog", nil, 1, 10_000)
		nodetest.MustSucceed(t, ch.QueueBind("backlog", "topic", "amq.topic", false, nil))
		client := nodetest.MustConnectMQTT(t, n.DialMQTT(), nodetest.PersistentConnect("sensor", "guest", "guest"))
		_, err := n.RunCtl("set_vhost_limits", nil, `{"max-bytes": 5000}`)
		nodetest.MustSucceed(t, err)
		nodetest.Await(t, "the quota", func() bool { return n.Broker.IsAtQuota("/") })

		nodetest.MustSucceed(t, client.Send(&wire.Publish{Topic: []byte("topic"), QoS: 2, ID: 1}))
		received := make(chan error, 1)
		go func() {
			_, err := mqtttest.Expect[*wire.Ack](client)
			received <- err
		}()
		nodetest.PassTime(t, 2*time.Second)
		if len(received) > 0 {
			t.Fatalf("the message has not waited: %v", <-received)
		}

		_, err = ch.QueuePurge("backlog", false)
		nodetest.MustSucceed(t, err)
		nodetest.MustSucceed(t, <-received)
	})
}

func TestOnlyASmallHistoryGoesOnAtAQuota(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := shortNode{Node: nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady(), t: t}
		_, ch, blocked := n.openPublisher()
		nodetest.MustSucceed(t, ch.ExchangeDeclare("recent", "x-recent-history", true, false, false, false, nil))
		nodetest.DeclareFilledQueue(t, n.Channel(), "backlog", nil, 10, 10_000)
		_, err := n.RunCtl("set_vhost_limits", nil, `{"max-bytes": 100000}`)
		nodetest.MustSucceed(t, err)

		for notifications := range 2 {
			nodetest.PassTime(t, time.Second)
			nodetest.MustSucceed(t, ch.Publish("recent", "", false, false, amqp091.Publishing{Body: make([]byte, 5000)}))
			nodetest.PassTime(t, time.Second)
			if len(blocked) != notifications {
				t.Fatalf("%d notifications after %d messages", len(blocked), notifications+1)
			}
		}
	})
}

func TestABlockedPublisherWithConfirmsClosesWithoutAnError(t *testing.T) {
	withLargeQueue(t, func(t *testing.T, n shortNode, _ *amqp091.Channel) {
		conn, ch, blocked := n.openPublisher()
		nodetest.MustSucceed(t, ch.Confirm(false))
		n.publish(ch, "large", []byte("waits"))
		<-blocked
		nodetest.MustSucceed(t, conn.Close())
	})
}

func TestACloseThatPrecedesTheBlockOfAPublishWithAConfirmIsNoError(t *testing.T) {
	withLargeQueue(t, func(t *testing.T, n shortNode, _ *amqp091.Channel) {
		for range 50 { // the close races with the goroutine that finds the block
			conn, ch, _ := n.openPublisher()
			nodetest.MustSucceed(t, ch.Confirm(false))
			n.publish(ch, "large", []byte("waits"))
			nodetest.MustSucceed(t, conn.Close())
		}
	})
}
