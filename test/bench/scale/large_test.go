//go:build unix

package scale

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
)

const (
	bytesEnv          = "BYTES"
	defaultLargeBytes = 8 << 20
	largeEnv          = "MESSAGES"
	defaultLargeCount = 2
	// baselineTime is how long small messages are measured alone. By then the cluster has reached its feature
	// level.
	baselineTime = 3 * time.Second
	// maxAddedLatency is how much large messages may add to the highest confirm latency.
	maxAddedLatency      = 20 * time.Millisecond
	maxPlacementAttempts = 100 // to place a queue in the same group as the large queue
)

func TestLargeMessageLatency(t *testing.T) {
	size, count := envInt(bytesEnv, defaultLargeBytes), envInt(largeEnv, defaultLargeCount)
	t.Setenv("WARREN_MAX_MESSAGE_SIZE", strconv.Itoa(size))
	c := startCluster(t)
	m := newMeter(t, c)
	m.sampleMemory()
	ch := openChannel(t, c.URLs()[0])
	group := declareInGroup(t, c, ch, "large", 0)
	smallQueue := ""
	for i := 0; smallQueue == ""; i++ {
		if i == maxPlacementAttempts {
			t.Fatal("no queue was placed in the large queue's group")
		}
		if name := fmt.Sprintf("small-%d", i); declareInGroup(t, c, ch, name, group) == group {
			smallQueue = name
		}
	}
	urls := c.URLs()
	baseline := measureConfirmLatencies(newPublisher(t, urls[0]), smallQueue, time.After(baselineTime))
	m.logf("baseline: %d small messages confirmed, %s", len(baseline), formatLatencies(baseline))

	done := make(chan time.Time)
	begin := time.Now()
	go func() {
		defer close(done)
		publishLarge(newPublisher(t, urls[1]), size, count)
	}()
	contended := measureConfirmLatencies(newPublisher(t, urls[0]), smallQueue, done)
	elapsed := time.Since(begin)
	m.logf("during %d messages of %d MiB (%v): %d confirmed, %s", count, size>>20, elapsed.Round(time.Millisecond), len(contended), formatLatencies(contended))
	added := contended[len(contended)-1] - baseline[len(baseline)-1]
	m.reportGoal("increase in maximum confirm latency", added.Round(100*time.Microsecond).String(), "<= "+maxAddedLatency.String(), added <= maxAddedLatency)
	m.logf("peak memory of a node %d MiB", m.peakMemory()>>20)
	if !t.Failed() {
		consumeLarge(t, urls[2], size, count)
		m.logf("all received; peak memory of a node %d MiB", m.peakMemory()>>20)
	}
}

// declareInGroup declares a queue and returns the ID of its group. If want is nonzero and the queue is in a
// different group, the queue is deleted again.
func declareInGroup(t *testing.T, c *harness.Cluster, ch *amqp091.Channel, name string, want uint64) (group uint64) {
	t.Helper()
	if _, err := ch.QueueDeclare(name, true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	st, err := c.Status(1)
	if err != nil {
		t.Fatal(err)
	}
	for _, q := range st.Queues {
		if q.Name == name {
			group = q.Group
		}
	}
	if want != 0 && group != want {
		if _, err := ch.QueueDelete(name, false, false, false); err != nil {
			t.Fatal(err)
		}
	}
	return group
}

// measureConfirmLatencies publishes one message at a time until end, and returns the sorted confirm latencies.
func measureConfirmLatencies(p *publisher, queue string, end <-chan time.Time) (latencies []time.Duration) {
	for {
		select {
		case <-end:
			slices.Sort(latencies)
			return latencies
		default:
		}
		begin := time.Now()
		p.publish("", queue, len(latencies), amqp091.Publishing{Body: make([]byte, 100)})
		p.awaitAllConfirms()
		latencies = append(latencies, time.Since(begin))
	}
}

func formatLatencies(latencies []time.Duration) string {
	return fmt.Sprintf("p50 %v, p99 %v, longest %v", latencies[len(latencies)/2], latencies[len(latencies)*99/100], latencies[len(latencies)-1])
}

// largeBody returns a pseudo-random body that is unique to n.
func largeBody(n, size int) []byte {
	b := make([]byte, size)
	r := rand.NewChaCha8([32]byte{byte(n)})
	_, _ = r.Read(b) // it never fails
	binary.BigEndian.PutUint64(b, uint64(n))
	return b
}

func publishLarge(p *publisher, size, count int) {
	for i := range count {
		p.publish("", "large", i, amqp091.Publishing{Body: largeBody(i, size)})
		p.awaitAllConfirms()
	}
}

// consumeLarge consumes the large messages and checks their content and order.
func consumeLarge(t *testing.T, url string, size, count int) {
	ch := openChannel(t, url)
	if err := ch.Qos(1, 0, false); err != nil {
		t.Fatal(err)
	}
	deliveries, err := ch.ConsumeWithContext(t.Context(), "large", "", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i := range count {
		select {
		case d := <-deliveries:
			if sha256.Sum256(d.Body) != sha256.Sum256(largeBody(i, size)) {
				t.Fatalf("message %d of %d bytes is not what was published", i, len(d.Body))
			}
			if err := d.Ack(false); err != nil {
				t.Fatal(err)
			}
		case <-time.After(harness.WaitTimeout):
			t.Fatalf("only %d of %d messages arrived", i, count)
		}
	}
}
