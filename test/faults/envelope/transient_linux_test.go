package envelope

import (
	"encoding/binary"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/client"
)

const transientMessageBytes = 50_000

// transientRun is a cluster of small nodes whose transient queues hold far more than their memory.
type transientRun struct {
	*testing.T
	cluster *harness.Cluster
}

// TestTransientBacklogs is run by ./test.sh transient.
func TestTransientBacklogs(t *testing.T) {
	t.Run("an exclusive queue of 5 GB", func(t *testing.T) {
		const count = 5_000_000_000 / transientMessageBytes
		r := startTransientRun(t, 1)
		ch := r.channel(1)
		r.declare(ch, "backlog", true)
		r.publish(ch, "", count, "backlog")
		r.read(ch, "backlog", count)
		r.awaitNoFiles(1)
	})
	t.Run("stalled subscribers of a fan-out", func(t *testing.T) { startTransientRun(t, 1).stallSubscribers("amq.fanout") })
	t.Run("stalled subscribers with their own messages", func(t *testing.T) { startTransientRun(t, 1).stallSubscribers("") })
	t.Run("large dead letters of consumers that leave", func(t *testing.T) {
		l, err := Parse("nodes=1 messages=279 size=497307 publishers=2 publishing=unconfirmed queues=3 kind=transient keys=279 " +
			"dead=transient consumers=428 connections=2 prefetch=22 reading=leaving acks=rejecting")
		if err != nil {
			t.Fatal(err)
		}
		dir := filepath.Join(reportsDir(), t.Name())
		if v := Run(t, harness.Binary(t), l, dir).Violation; v != nil {
			t.Errorf("%s: %s; see %s", v.Kind, v.Detail, dir)
		}
	})
	t.Run("a drained node", func(t *testing.T) {
		const count = 3 * memoryLimit / transientMessageBytes
		r := startTransientRun(t, 3)
		r.declare(r.channel(1), "backlog", false)
		ch := r.channel(2)
		r.declare(ch, "backlog", false)
		r.publish(ch, "", count, "backlog")

		r.cluster.Node(1).MustCtl("drain")
		r.cluster.Node(1).Kill()
		r.read(ch, "backlog", count)
	})
}

// startTransientRun starts the nodes. The test fails if one of them exceeds its memory, or raises an alarm.
func startTransientRun(t *testing.T, nodes int) *transientRun {
	r := &transientRun{T: t, cluster: harness.New(t, nodes, "--disk-ballast", "1MiB")}
	var watchers sync.WaitGroup
	for i := range nodes {
		n := r.cluster.Node(i + 1)
		n.Env(fmt.Sprint("WARREN_TOTAL_MEMORY=", memoryLimit))
		if nodes == 1 {
			n.Flags("--join", "")
		}
		n.Start()
		pid := n.PID()
		watchers.Go(func() { r.watch(n, pid) })
	}
	t.Cleanup(watchers.Wait)
	r.cluster.WaitReady()
	return r
}

func (r *transientRun) watch(n *harness.Node, pid int) {
	peak := int64(0)
	for sleep(r.Context(), memoryPeriod) {
		peak = max(peak, harness.Memory(pid, "RssAnon"))
	}

	r.Logf("%s: %d MiB", n.Name(), peak>>20)
	if peak > memoryLimit {
		r.Errorf("%s used more than %d MiB", n.Name(), memoryLimit>>20)
	}
	if strings.Contains(n.Log(), "low on ") {
		r.Errorf("%s raised an alarm", n.Name())
	}
}

func (r *transientRun) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *transientRun) channel(node int) *amqp091.Channel {
	ch := client.Channel(r, r.cluster.Node(node).URL())
	r.must(ch.Confirm(false))
	return ch
}

func (r *transientRun) declare(ch *amqp091.Channel, queue string, exclusive bool) {
	_, err := ch.QueueDeclare(queue, false, false, exclusive, false, nil)
	r.must(err)
}

// publish sends count numbered messages for each key, taking the keys in turn.
func (r *transientRun) publish(ch *amqp091.Channel, exchange string, count int, keys ...string) {
	const window = 200
	start, body, sent := time.Now(), make([]byte, transientMessageBytes), 0
	for number := range count {
		binary.BigEndian.PutUint64(body, uint64(number))
		for _, key := range keys {
			confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, amqp091.Publishing{Body: body})
			r.must(err)
			if sent++; sent%window == 0 || sent == count*len(keys) {
				r.awaitConfirm(confirm)
			}
		}
	}
	r.Logf("published %d MB in %.0f s", sent*transientMessageBytes/1_000_000, time.Since(start).Seconds())
}

func (r *transientRun) awaitConfirm(confirm *amqp091.DeferredConfirmation) {
	select {
	case <-confirm.Done():
	case <-time.After(harness.WaitTimeout):
	}
	if !confirm.Acked() {
		r.Fatalf("publish %d was not confirmed", confirm.DeliveryTag)
	}
}

func (r *transientRun) read(ch *amqp091.Channel, queue string, count int) {
	start := time.Now()
	r.must(ch.Qos(100, 0, false))
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	r.must(err)
	for number := range count {
		d, err := receiveNumber(deliveries, number)
		r.must(err)
		r.must(d.Ack(false))
	}
	r.Logf("read in %.0f s", time.Since(start).Seconds())
}

func receiveNumber(deliveries <-chan amqp091.Delivery, number int) (d amqp091.Delivery, err error) {
	select {
	case d = <-deliveries:
	case <-time.After(harness.WaitTimeout):
	}
	if len(d.Body) != transientMessageBytes || binary.BigEndian.Uint64(d.Body) != uint64(number) {
		return d, fmt.Errorf("got %d bytes beginning with %.8x in place of message %d", len(d.Body), d.Body, number)
	}
	return d, nil
}

func (r *transientRun) awaitNoFiles(node int) {
	var files []string
	harness.Await(r, "the files are deleted", func() bool {
		files, _ = filepath.Glob(filepath.Join(r.cluster.Node(node).Dir(), "transient", "*"))
		return len(files) == 0
	}, func() string { return fmt.Sprint(files) })
}

// stallSubscribers sends 2 MB to each of 2000 subscribers that do not read their sockets, and then lets all of them read.
func (r *transientRun) stallSubscribers(exchange string) {
	const subscribers, count = 2000, 2_000_000 / transientMessageBytes
	var stalled atomic.Bool
	resumed := make(chan struct{})
	resume := sync.OnceFunc(func() { close(resumed) })
	defer resume()
	dial := func(network, address string) (net.Conn, error) {
		c, err := net.Dial(network, address)
		if err != nil {
			return nil, err
		}
		return &stallingConn{c, &stalled, resumed}, c.(*net.TCPConn).SetReadBuffer(64 << 10)
	}

	var queues []string
	var inboxes []<-chan amqp091.Delivery
	for i := range subscribers {
		ch := client.Open(r, client.ConnectConfig(r, r.cluster.Node(1).URL(), amqp091.Config{Dial: dial}))
		queue := fmt.Sprint("subscriber", i)
		r.declare(ch, queue, true)
		r.must(ch.QueueBind(queue, "", "amq.fanout", false, nil))
		deliveries, err := ch.Consume(queue, "", true, false, false, false, nil)
		r.must(err)
		queues, inboxes = append(queues, queue), append(inboxes, deliveries)
	}

	stalled.Store(true)
	if exchange != "" {
		queues = []string{""}
	}
	r.publish(r.channel(1), exchange, count, queues...)

	neighbour := r.channel(1)
	r.declare(neighbour, "neighbour", false)
	r.publish(neighbour, "", count, "neighbour")
	r.read(neighbour, "neighbour", count)

	start := time.Now()
	resume()
	var readers sync.WaitGroup
	errs := make(chan error, subscribers)
	for _, deliveries := range inboxes {
		readers.Go(func() {
			for number := range count {
				if _, err := receiveNumber(deliveries, number); err != nil {
					errs <- err
					return
				}
			}
		})
	}
	readers.Wait()
	if len(errs) > 0 {
		r.Fatalf("%d subscribers failed, such as: %v", len(errs), <-errs)
	}
	r.Logf("all subscribers have read in %.0f s", time.Since(start).Seconds())
}

// stallingConn reads nothing from when stalled is set until resumed is closed.
type stallingConn struct {
	net.Conn
	stalled *atomic.Bool
	resumed chan struct{}
}

func (c *stallingConn) Read(b []byte) (int, error) {
	if c.stalled.Load() {
		<-c.resumed
	}
	return c.Conn.Read(b)
}

// SetReadDeadline keeps the client from timing out by its own stall.
func (c *stallingConn) SetReadDeadline(time.Time) error { return nil }
