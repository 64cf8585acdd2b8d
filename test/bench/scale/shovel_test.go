//go:build unix

package scale

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/client"
)

// shovelGoal is the target ratio of Warren's shovel throughput to RabbitMQ's.
const shovelGoal = 3

// shovelEnds are the URLs, with credentials, of one node in each of two clusters.
type shovelEnds struct{ source, sourceHTTP, destination string }

// The shovel runs in the source cluster with its default settings, and moves a backlog.
func TestShovelBetweenTwoClusters(t *testing.T) {
	messages, rounds := envInt("MESSAGES", 0), envInt(roundsEnv, 1)
	if messages == 0 {
		t.Skip("run it with make bench NAME=shovel")
	}
	rabbitMQ := shovelEnds{os.Getenv("RABBITMQ_URL"), os.Getenv("RABBITMQ_HTTP"), os.Getenv("RABBITMQ_DESTINATION")}
	compareWithRabbitMQ := rabbitMQ != shovelEnds{}
	if compareWithRabbitMQ && (rabbitMQ.source == "" || rabbitMQ.sourceHTTP == "" || rabbitMQ.destination == "") {
		t.Fatal("set all of RABBITMQ_URL, RABBITMQ_HTTP and RABBITMQ_DESTINATION, or none")
	}
	a, b := harness.Start(t, nodes, nodeFlags()...), harness.Start(t, nodes, nodeFlags()...)
	warren := shovelEnds{a.Node(1).URL(), a.Node(1).HTTP(), b.Node(1).URL()}
	source, destination := newMeter(t, a), newMeter(t, b)
	cpuTime := func() (sum time.Duration) {
		s, d := source.cpuTime(), destination.cpuTime()
		for i := range nodes {
			sum += s[i] + d[i]
		}
		return sum
	}
	var warrenRates, rabbitRates []float64
	for round := range rounds {
		name := fmt.Sprintf("bench-shovel-%d-%d", os.Getpid(), round)
		warren.publishBacklog(t, name, messages)
		before := cpuTime()
		warrenRates = append(warrenRates, warren.runShovel(t, name, messages))
		source.logf("Warren   %8.0f messages/s, %.1f µs of CPU time per message on all nodes", warrenRates[round], float64((cpuTime()-before).Microseconds())/float64(messages))
		if compareWithRabbitMQ {
			rabbitMQ.publishBacklog(t, name, messages)
			rabbitRates = append(rabbitRates, rabbitMQ.runShovel(t, name, messages))
			source.logf("RabbitMQ %8.0f messages/s", rabbitRates[round])
		}
	}
	if compareWithRabbitMQ {
		slices.Sort(warrenRates)
		slices.Sort(rabbitRates)
		ratio := warrenRates[rounds/2] / rabbitRates[rounds/2]
		source.reportGoal("median rate, relative to RabbitMQ", fmt.Sprintf("%.1f", ratio), fmt.Sprint(">= ", shovelGoal), ratio >= shovelGoal)
	}
}

// publishBacklog declares a quorum queue at both ends, and publishes persistent messages of 1 KiB at the source.
func (e shovelEnds) publishBacklog(t *testing.T, queue string, messages int) {
	for _, url := range []string{e.source, e.destination} {
		if _, err := openChannel(t, url).QueueDeclare(queue, true, false, false, false, amqp091.Table{"x-queue-type": "quorum"}); err != nil {
			t.Fatal(err)
		}
	}
	p, m := newPublisher(t, e.source), amqp091.Publishing{Body: make([]byte, 1024)}
	for i := range messages {
		p.publish("", queue, i, m)
	}
	p.awaitAllConfirms()
}

// runShovel moves a queue's messages with a shovel, and then deletes the shovel and both queues. It returns
// the messages per second, measured from the first arrival to exclude the time to connect.
func (e shovelEnds) runShovel(t *testing.T, queue string, messages int) float64 {
	source, destination := openChannel(t, e.source), openChannel(t, e.destination)
	e.shovelRequest(t, http.MethodPut, queue, map[string]any{"value": map[string]string{
		"src-uri": "amqp://", "src-queue": queue, "dest-uri": e.destination, "dest-queue": queue,
	}})
	first := awaitLength(t, destination, queue, 1)
	start := time.Now()
	awaitLength(t, destination, queue, messages)
	rate := float64(messages-first) / time.Since(start).Seconds()
	e.shovelRequest(t, http.MethodDelete, queue, nil)
	if _, err := source.QueueDelete(queue, false, false, false); err != nil {
		t.Fatal(err)
	}
	if arrived, err := destination.QueueDelete(queue, false, false, false); err != nil || arrived != messages {
		t.Fatalf("%d of %d messages arrived: %v", arrived, messages, err)
	}
	return rate
}

// awaitLength waits until a queue has at least want messages, and returns their number.
func awaitLength(t *testing.T, ch *amqp091.Channel, queue string, want int) (length int) {
	for lastGrowth := time.Now(); ; <-time.After(20 * time.Millisecond) {
		q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		switch {
		case err != nil:
			t.Fatal(err)
		case q.Messages >= want:
			return q.Messages
		case q.Messages > length:
			length, lastGrowth = q.Messages, time.Now()
		case time.Since(lastGrowth) > harness.WaitTimeout:
			t.Fatalf("the shovel stopped after %d messages", length)
		}
	}
}

// shovelRequest sets or deletes a shovel. It logs in as guest unless the URL has credentials.
func (e shovelEnds) shovelRequest(t *testing.T, method, shovel string, body any) {
	source := client.Guest(strings.TrimSuffix(e.sourceHTTP, "/"))
	if strings.Contains(source.URL, "@") { // the URL has its own credentials
		source.User = ""
	}
	source.Must(t, method, "/api/parameters/shovel/%2F/"+shovel, body)
}
