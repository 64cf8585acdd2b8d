package upgrade

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/client"
)

const (
	sourceGroup, destinationGroup = 1, 2
	fewMessages                   = 20
	// Up to feature level 24, a group gives tickets to about 4096 waiting messages. Of the later ones, it stores only
	// that they have left, or which queues still lack them.
	manyMessages = 10_000
)

// storedHandovers leaves handovers in each state on a node. Each source has destinations of its own.
type storedHandovers struct {
	handoverClient
	want    map[string]int // the messages of each destination, which are numbered from 0
	waiting int
}

func TestLongStoredHandovers(t *testing.T) {
	const releaseWithTickets = "047a5a00"
	for _, rev := range []string{releaseWithTickets, olderRelease, harness.BaseRevision(t)} {
		t.Run(rev, func(t *testing.T) { testStoredHandovers(t, binaryOf(t, rev), revisionLevel(t, rev)) })
	}
}

// testStoredHandovers kills an older node while messages wait. The new build must deliver each once and in order.
func testStoredHandovers(t *testing.T, oldBinary string, oldLevel int) {
	for _, storage := range []string{"log", "snapshot"} {
		t.Run(storage, func(t *testing.T) {
			c := newCluster(t, 1)
			n := c.Node(1)
			n.Env("WARREN_GROUPS=2")
			n.SetExe(oldBinary)
			n.Start()
			c.WaitReady()
			awaitLevel(t, c, oldLevel)
			s := storedHandovers{handoverClient: newHandoverClient(t, n), want: map[string]int{}}
			s.addAll()
			if storage == "snapshot" {
				s.forceSnapshot(sourceGroup)
				s.forceSnapshot(destinationGroup)
			}
			n.Kill()
			n.SetExe(harness.Binary(t))
			n.Start()
			c.WaitReady()
			awaitLevel(t, c, workingTreeLevel(t))
			s.handoverClient = newHandoverClient(t, n)
			s.check()
		})
	}
}

func (s *storedHandovers) addAll() {
	s.addDestinations("routed", "fanout", fewMessages, "full", "free")
	s.reject("routed", "at-most-once", fewMessages)

	s.addDestinations("orphaned", "fanout", fewMessages, "full", "free")
	s.reject("orphaned", "at-most-once", fewMessages)
	ctl(s.t, s.node, "delete_queue", "orphaned")

	s.addDestinations("unroutable", "fanout", fewMessages)
	s.reject("unroutable", "at-least-once", fewMessages)

	s.addDestinations("moved", "fanout", fewMessages, "full", "free")
	s.declare("moved", sourceGroup, nil)
	s.publish("", "moved", fewMessages, nil)
	ctl(s.t, s.node, "move_messages", "--no-wait", "--to-exchange", "moved", "moved")
	s.node.AwaitWaitingMessages(s.waiting)

	s.addDestinations("committed", "fanout", fewMessages, "full", "free")
	s.commit("committed")

	s.addDestinations("delayed", delayedType, fewMessages, "full", "free")
	s.publish("delayed", "", fewMessages, amqp091.Table{"x-delay": int32(1)})
	s.node.AwaitWaitingMessages(s.waiting)

	s.addDestinations("backlogged", "fanout", manyMessages, "full")
	s.reject("backlogged", "at-least-once", manyMessages)

	s.addDestinations("narrowed", "fanout", manyMessages, "full", "free")
	s.reject("narrowed", "at-least-once", manyMessages)
	awaitMessageCount(s.t, s.ch, "narrowed.free", manyMessages)
}

// addDestinations declares an exchange that will get count messages, and queues that are "full" or "free".
func (s *storedHandovers) addDestinations(exchange, kind string, count int, queues ...string) {
	s.declareExchange(exchange, kind)
	s.waiting += count
	for _, suffix := range queues {
		queue := exchange + "." + suffix
		s.declare(queue, destinationGroup, nil)
		s.must(s.ch.QueueBind(queue, "", exchange, false, nil))
		s.want[queue] = count
		if suffix == "full" {
			s.waiting -= fullQueueLimit
		}
	}
}

// reject dead-letters messages from a new queue to the exchange of the same name.
func (s *storedHandovers) reject(queue, strategy string, count int) {
	s.declare(queue, sourceGroup, amqp091.Table{"x-dead-letter-exchange": queue, "x-dead-letter-strategy": strategy})
	s.publish("", queue, count, nil)
	deliveries := consume(s.t, s.ch, queue, false, nil)
	for range count {
		s.must(receive(s.t, deliveries).Reject(false))
	}
	s.node.AwaitWaitingMessages(s.waiting)
}

// commit settles a message of a new queue atomically, and publishes to the exchange of the same name.
func (s *storedHandovers) commit(queue string) {
	s.declare(queue, sourceGroup, amqp091.Table{"x-atomic-transactions": true})
	s.publish("", queue, 1, nil)
	ch := client.Channel(s.t, s.node.URL())
	s.must(ch.Tx())
	s.must(receive(s.t, consume(s.t, ch, queue, false, nil)).Ack(false))
	for id := range fewMessages {
		s.must(ch.Publish(queue, "", false, false, amqp091.Publishing{MessageId: strconv.Itoa(id)}))
	}
	go func() { _ = ch.TxCommit() }() // it waits until the node is killed
	s.node.AwaitWaitingMessages(s.waiting)
}

func (s *storedHandovers) publish(exchange, key string, count int, headers amqp091.Table) {
	for id := range count - 1 {
		s.must(s.ch.Publish(exchange, key, false, false, amqp091.Publishing{MessageId: strconv.Itoa(id), Headers: headers}))
	}
	s.must(publishConfirmed(s.ch, exchange, key, amqp091.Publishing{MessageId: strconv.Itoa(count - 1), Headers: headers}))
}

// forceSnapshot fills the log of a group until it has a new snapshot.
func (s *storedHandovers) forceSnapshot(group int) {
	list := func() []string {
		paths, _ := filepath.Glob(filepath.Join(s.node.Dir(), "groups", fmt.Sprint("*", group), "snapshots", "*"))
		return slices.DeleteFunc(paths, func(path string) bool { return filepath.Ext(path) == ".tmp" })
	}
	queue, before := fmt.Sprint("padding", group), list()
	s.declare(queue, group, amqp091.Table{"x-max-length": int32(1)})
	padding := amqp091.Publishing{Body: make([]byte, 4<<20)}
	harness.Await(s.t, "the group has a new snapshot", func() bool {
		s.must(publishConfirmed(s.ch, "", queue, padding))
		return !slices.Equal(list(), before)
	}, nil)
	ctl(s.t, s.node, "delete_queue", queue)
}

func (s *storedHandovers) check() {
	s.node.AwaitWaitingMessages(s.waiting)
	s.addDestinations("unroutable", "fanout", fewMessages, "free")
	s.limitFullQueues(manyMessages / 10)
	for queue, count := range s.want {
		s.t.Run(queue, func(t *testing.T) {
			deliveries := consume(t, connect(t, s.node.URL()), queue, false, nil)
			for id := range count {
				d := receive(t, deliveries)
				hasOrder := queue != "unroutable.free"
				if hasOrder && d.MessageId != strconv.Itoa(id) {
					t.Fatalf("got message %s in place of %d", d.MessageId, id)
				}
				if err := d.Ack(false); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
	if !s.t.Failed() {
		s.awaitEmptyQueues()
	}
}
