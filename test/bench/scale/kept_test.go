//go:build unix

package scale

import (
	"cmp"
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

// TestKeptRemovalTime compares purges and deletions with those of the revisions in OLD, or else of this build.
func TestKeptRemovalTime(t *testing.T) {
	exes := []string{harness.Binary(t)}
	for old := range strings.SplitSeq(cmp.Or(os.Getenv(oldEnv), exes[0]), ",") {
		exes = append(exes, harness.BinaryOf(t, old))
	}
	messages, queues := envInt(messagesEnv, defaultBacklog), envInt(queuesEnv, defaultQueues)

	lifetimes, purges := make([][]time.Duration, len(exes)), make([][]time.Duration, len(exes))
	for range envInt(roundsEnv, 1) {
		for i, exe := range exes {
			t.Run(filepath.Base(exe), func(t *testing.T) { // a subtest, so that the cluster and its data are cleaned up
				c := startClusterWith(t, exe)
				lifetimes[i] = append(lifetimes[i], timeQueueLifetimes(t, c, queues))
				purges[i] = append(purges[i], timePurge(t, c, messages))
			})
		}
	}

	for i, exe := range exes {
		slices.Sort(lifetimes[i])
		slices.Sort(purges[i])
		fmt.Printf("%s: declare, fill and delete %d queues %v; purge %d messages %v\n", filepath.Base(exe), queues, lifetimes[i], messages, purges[i])
	}
}

// timeQueueLifetimes declares, fills and deletes queues.
func timeQueueLifetimes(t *testing.T, c *harness.Cluster, count int) time.Duration {
	var channels []*amqp091.Channel
	for i := range clientCount {
		channels = append(channels, openChannel(t, c.URLs()[i%nodes]))
	}

	begin := time.Now()
	parallelFor(count, func(client, i int) {
		if _, err := channels[client].QueueDeclare(queueName(i), true, false, false, false, nil); err != nil {
			t.Errorf("declare %s: %v", queueName(i), err)
		}
	})
	fillQueues(t, c.URLs(), count)
	parallelFor(count, func(client, i int) {
		if n, err := channels[client].QueueDelete(queueName(i), false, false, false); err != nil || n != messagesPerQueue {
			t.Errorf("delete %s: %d messages, %v", queueName(i), n, err)
		}
	})
	return time.Since(begin).Round(time.Millisecond)
}

func timePurge(t *testing.T, c *harness.Cluster, count int) time.Duration {
	p := newPublisher(t, c.URLs()[0])
	declareDeepQueue(t, p.ch, nil)
	publishNumbered(p, count)

	begin := time.Now()
	if n, err := p.ch.QueuePurge("deep", false); err != nil || n != count {
		t.Fatalf("purged %d of %d messages: %v", n, count, err)
	}
	return time.Since(begin).Round(100 * time.Microsecond)
}

// TestKeptMessageMemory compares the memory of acknowledged messages that are kept with that of a backlog.
func TestKeptMessageMemory(t *testing.T) {
	step := envInt(messagesEnv, defaultBacklog) / 5
	for _, isKept := range []bool{false, true} {
		t.Run(fmt.Sprint("kept=", isKept), func(t *testing.T) {
			c := startCluster(t)
			m, p := newMeter(t, c), newPublisher(t, c.URLs()[0])
			declareDeepQueue(t, p.ch, amqp091.Table{"x-keep-acknowledged": "1h"})

			for steps := 1; steps <= 10; steps++ {
				publishNumbered(p, step)
				if isKept {
					ch := openChannel(t, c.URLs()[0])
					consumeInOrder(t, ch, "deep", step, backlogBodyBytes(), func(int) {})
					ch.Close()
				}
				m.logf("kept=%v: %d messages; memory %s, disk %s", isKept, steps*step, formatMiB(m.memory()), formatMiB(m.diskUsage()))
			}
		})
	}
}

func declareDeepQueue(t *testing.T, ch *amqp091.Channel, args amqp091.Table) {
	if _, err := ch.QueueDeclare("deep", true, false, false, false, args); err != nil {
		t.Fatal(err)
	}
}

func publishNumbered(p *publisher, count int) {
	body := make([]byte, backlogBodyBytes())
	for i := range count {
		p.publish("", "deep", i, amqp091.Publishing{Body: body})
	}
	p.awaitAllConfirms()
}
