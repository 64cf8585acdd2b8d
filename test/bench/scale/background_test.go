//go:build unix

package scale

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
)

const (
	probeQueues   = 6
	probeInterval = 10 * time.Millisecond
	// diskSettleTime covers the flushes and deletions that follow an operation.
	diskSettleTime = 35 * time.Second
)

// TestBackgroundWork measures the confirms of small queues during each operation on another queue's backlog.
func TestBackgroundWork(t *testing.T) {
	if os.Getenv(roundsEnv) == "" {
		t.Skip("run make bench NAME=background")
	}

	exes := []string{harness.Binary(t)}
	for _, old := range strings.FieldsFunc(os.Getenv(oldEnv), func(r rune) bool { return r == ',' }) {
		exes = append(exes, harness.BinaryOf(t, old))
	}

	for range envInt(roundsEnv, 1) {
		for _, exe := range exes {
			t.Run(filepath.Base(exe), func(t *testing.T) { // a subtest, so that the cluster and its data are cleaned up
				fmt.Println(filepath.Base(exe))
				probeBacklogOperations(t, startClusterWith(t, exe), envInt(messagesEnv, defaultBacklog))
			})
		}
	}
}

func probeBacklogOperations(t *testing.T, c *harness.Cluster, count int) {
	small, bulk := newProbe(t, c.URLs()[0]), newPublisher(t, c.URLs()[0])
	declareDeepQueue(t, bulk.ch, nil)
	fill := func() { publishNumbered(bulk, count) }

	small.report("quiet", func() {})
	small.report("fill", fill)
	small.report("backup", func() { c.Node(1).MustCtl("backup", filepath.Join(t.TempDir(), "backup")) })
	small.report("drain", func() { consumeAll(t, c.URLs()[0], count) })

	small.report("second fill", fill)
	small.report("purge", func() { purgePermanently(c.Node(1)) })

	c.Node(3).Kill()
	small.report("fill on two nodes", fill)
	small.report("a node returns", func() {
		c.Node(3).Start()
		c.WaitReady()
	})
}

func purgePermanently(n *harness.Node) {
	if _, err := n.Ctl("purge_queue", "--permanent", "deep"); err != nil { // a release without a trash
		n.MustCtl("purge_queue", "deep")
	}
}

func consumeAll(t *testing.T, url string, count int) {
	ch := openChannel(t, url)
	defer ch.Close()
	consumeInOrder(t, ch, "deep", count, backlogBodyBytes(), func(int) {})
}

// probe publishes one message at a time to small queues.
type probe struct {
	t  *testing.T
	ch *amqp091.Channel
}

func newProbe(t *testing.T, url string) probe {
	p := probe{t: t, ch: openChannel(t, url)}
	if err := p.ch.Confirm(false); err != nil {
		t.Fatal(err)
	}

	for i := range probeQueues {
		if _, err := p.ch.QueueDeclare(queueName(i), true, false, false, false, amqp091.Table{"x-message-ttl": 100}); err != nil {
			t.Fatal(err)
		}
	}
	return p
}

// report prints the latency of the confirms during an operation, and while the disk settles after it.
func (p probe) report(name string, operation func()) {
	stop, result := make(chan struct{}), make(chan []time.Duration, 1)
	go func() { result <- p.measure(stop) }()

	begin := time.Now()
	operation()
	took := time.Since(begin)
	<-time.After(diskSettleTime)
	close(stop)

	waits := <-result
	if len(waits) == 0 {
		p.t.Fatal("no message was confirmed")
	}
	slices.Sort(waits)
	ms := func(percent int) float64 { return waits[(len(waits)-1)*percent/100].Seconds() * 1000 }
	fmt.Printf("  %-17s %5.1f s; confirm p50 %4.1f ms, p99 %5.1f ms, longest %5.1f ms\n", name, took.Seconds(), ms(50), ms(99), ms(100))
}

// measure counts a slow confirm also for the messages that would have been sent meanwhile.
func (p probe) measure(stop <-chan struct{}) (waits []time.Duration) {
	for i := 0; ; i++ {
		begin := time.Now()
		if err := p.publishConfirmed(queueName(i % probeQueues)); err != nil {
			p.t.Errorf("publish to a small queue: %v", err)
			return waits
		}
		for wait := time.Since(begin); wait > 0; wait -= probeInterval {
			waits = append(waits, wait)
		}

		select {
		case <-time.After(probeInterval):
		case <-stop:
			return waits
		}
	}
}

func (p probe) publishConfirmed(queue string) error {
	confirm, err := p.ch.PublishWithDeferredConfirm("", queue, false, false, amqp091.Publishing{DeliveryMode: amqp091.Persistent})
	if err != nil {
		return err
	}
	if !confirm.Wait() {
		return errors.New("nacked")
	}
	return nil
}
