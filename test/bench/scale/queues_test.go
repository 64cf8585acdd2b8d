//go:build unix

package scale

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

const (
	queuesEnv        = "QUEUES"
	defaultQueues    = 200
	clientCount      = 8
	messagesPerQueue = 10
	settleTime       = 10 * time.Second
	idleTime         = 20 * time.Second
)

func queueName(i int) string { return fmt.Sprintf("many-%d", i) }

// parallelFor calls do for each i below count, spread over one goroutine per client.
func parallelFor(count int, do func(client, i int)) {
	var wg sync.WaitGroup
	for client := range clientCount {
		wg.Go(func() {
			for i := client; i < count; i += clientCount {
				do(client, i)
			}
		})
	}
	wg.Wait()
}

func TestManyQueuesDeclareFillAndRestart(t *testing.T) {
	c := startCluster(t)
	m := newMeter(t, c)
	m.sampleMemory()
	count := envInt(queuesEnv, defaultQueues)
	measureUsage := count > defaultQueues
	m.logf("%d queues; memory of empty nodes %s", count, formatMiB(m.memory()))

	var chs []*amqp091.Channel
	for i := range clientCount {
		chs = append(chs, openChannel(t, c.URLs()[i%nodes]))
	}
	before, begin := m.cpuTime(), time.Now()
	parallelFor(count, func(client, i int) {
		if _, err := chs[client].QueueDeclare(queueName(i), true, false, false, false, nil); err != nil {
			t.Errorf("declare %s: %v", queueName(i), err)
		}
	})
	if t.Failed() {
		return
	}
	elapsed := time.Since(begin)
	after := m.cpuTime()
	m.logf("declared in %v; CPU time per queue %v / %v / %v", elapsed.Round(time.Millisecond),
		(after[0]-before[0])/time.Duration(count), (after[1]-before[1])/time.Duration(count), (after[2]-before[2])/time.Duration(count))
	rate := float64(count) / elapsed.Seconds()
	m.reportGoal("declarations per second", fmt.Sprintf("%.0f", rate), ">= 2000", rate >= 2000)
	if measureUsage {
		m.measureIdle("empty")
	}

	fillQueues(t, c.URLs(), count)
	m.logf("%d messages in each; memory %s", messagesPerQueue, formatMiB(m.memory()))
	if measureUsage {
		m.measureIdle("filled")
	}
	restartTime := m.restartAll()
	m.reportGoal("restart to ready", restartTime.Round(10*time.Millisecond).String(), "<= 10s", restartTime <= 10*time.Second)
	if measureUsage {
		m.measureIdle("restarted")
	}
	checkFilled(t, openChannel(t, c.URLs()[0]), count)
	m.logf("peak memory of a node %d MiB, disk %s", m.peakMemory()>>20, formatMiB(m.diskUsage()))
}

// measureIdle reports the nodes' memory and CPU usage without requests.
func (m *meter) measureIdle(state string) {
	<-time.After(settleTime)
	shares, memory := m.cpuUtilization(idleTime), m.memory()
	for i := range nodes {
		m.reportGoal(fmt.Sprintf("memory of node %d, %s and idle", i+1, state), fmt.Sprintf("%d MiB", memory[i]>>20), "<= 300 MB", memory[i] <= 300e6)
	}
	for i := range nodes {
		m.reportGoal(fmt.Sprintf("CPU of node %d, %s and idle", i+1, state), fmt.Sprintf("%.1f %%", 100*shares[i]), "<= 3 %", shares[i] <= 0.03)
	}
}

func fillQueues(t *testing.T, urls []string, count int) {
	var publishers []*publisher
	for i := range clientCount {
		publishers = append(publishers, newPublisher(t, urls[i%nodes]))
	}
	parallelFor(count, func(client, i int) {
		for n := range messagesPerQueue {
			publishers[client].publish("", queueName(i), n, amqp091.Publishing{Body: make([]byte, 100)})
		}
	})
	for _, p := range publishers {
		p.awaitAllConfirms()
	}
}

// checkFilled checks the length of a sample of queues, and the contents of the last.
func checkFilled(t *testing.T, ch *amqp091.Channel, count int) {
	for i := 0; i < count; i += max(1, count/100) {
		q, err := ch.QueueDeclarePassive(queueName(i), true, false, false, false, nil)
		if err != nil || q.Messages != messagesPerQueue {
			t.Fatalf("%s has %d messages: %v", queueName(i), q.Messages, err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	deliveries, err := ch.ConsumeWithContext(ctx, queueName(count-1), "", true, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	for n := range messagesPerQueue {
		if d, ok := <-deliveries; !ok || sequenceOf(d.Body) != n {
			t.Fatalf("message %d is missing or out of order", n)
		}
	}
}
