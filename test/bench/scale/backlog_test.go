//go:build unix

package scale

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
)

const (
	defaultBacklog   = 20_000
	drainPrefetch    = 2000
	drainAckInterval = 500
	diskWatchTime    = time.Minute
	diskPollInterval = 5 * time.Second
)

func backlogBodyBytes() int { return envInt("BYTES", 100) }

func TestDeepQueueMemoryAndOrder(t *testing.T) {
	c := startCluster(t)
	m := newMeter(t, c)
	m.sampleMemory()
	count := envInt(messagesEnv, defaultBacklog)
	m.logf("%d messages of %d bytes; memory of empty nodes %s", count, backlogBodyBytes(), formatMiB(m.memory()))

	firstRate, lastRate := m.publishBacklog(c.URLs()[0], count)
	m.logf("published; memory %s, disk %s", formatMiB(m.memory()), formatMiB(m.diskUsage()))
	m.reportGoal("publish rate, last tenth / first tenth", fmt.Sprintf("%.2f", lastRate/firstRate), ">= 0.7", lastRate >= 0.7*firstRate)
	peakBeforeRestart := m.peakMemory()
	restartTime := m.restartAll()
	m.reportGoal("restart to ready", restartTime.Round(10*time.Millisecond).String(), "<= 3s", restartTime <= 3*time.Second)

	m.drainBacklog(c.URLs()[1], count)
	m.logf("drained; memory %s, disk %s", formatMiB(m.memory()), formatMiB(m.diskUsage()))
	m.reportGoal("peak memory before the restart", fmt.Sprintf("%d MiB", peakBeforeRestart>>20), "<= 200 MiB", peakBeforeRestart <= 200<<20)
	peakOverall := m.peakMemory()
	m.reportGoal("peak memory overall", fmt.Sprintf("%d MiB", peakOverall>>20), "<= 200 MiB", peakOverall <= 200<<20)
	if count > defaultBacklog {
		m.reportDiskAfterDrain()
	}
}

func TestColdBacklogDrainRate(t *testing.T) {
	if os.Getenv(roundsEnv) == "" {
		t.Skip("run make bench NAME=drain")
	}
	count, rates := envInt(messagesEnv, defaultBacklog), map[string][]float64{}
	for range envInt(roundsEnv, 1) {
		for _, kind := range []string{"hot", "cold"} {
			if !t.Run(kind, func(t *testing.T) {
				flags := nodeFlags()
				if kind == "hot" {
					flags = append(flags, "--body-memory", "4GiB")
				}
				c := harness.Start(t, nodes, flags...)
				m := newMeter(t, c)
				m.publishBacklog(c.URLs()[0], count)
				rates[kind] = append(rates[kind], m.drainBacklog(c.URLs()[0], count))
				slices.Sort(rates[kind])
			}) {
				t.FailNow()
			}
		}
	}
	hot, cold := rates["hot"], rates["cold"]
	fmt.Printf("messages/s: hot %.0f, cold %.0f; ratio of the medians %.2f, goal 0.8\n", hot, cold, cold[len(cold)/2]/hot[len(hot)/2])
}

// publishBacklog publishes messages with confirms and logs its progress. It returns the rates of the first
// and last tenth.
func (m *meter) publishBacklog(url string, count int) (first, last float64) {
	p := newPublisher(m.t, url)
	if _, err := p.ch.QueueDeclare("deep", true, false, false, false, nil); err != nil {
		m.t.Fatal(err)
	}
	body := make([]byte, backlogBodyBytes())
	tenth := count / 10
	lastCPU := m.cpuTime()
	for part := range 10 {
		begin := time.Now()
		for i := range tenth {
			p.publish("", "deep", part*tenth+i, amqp091.Publishing{Body: body})
		}
		p.awaitAllConfirms()
		rate := float64(tenth) / time.Since(begin).Seconds()
		now := m.cpuTime()
		var cpuPerMessage time.Duration
		for i := range nodes {
			cpuPerMessage += (now[i] - lastCPU[i]) / time.Duration(tenth)
		}
		lastCPU = now
		m.logf("tenth %2d: %6.0f msg/s, %v of CPU time per message on all nodes; memory %s", part+1, rate, cpuPerMessage, formatMiB(m.memory()))
		if part == 0 {
			first = rate
		}
		last = rate
	}
	for i := 10 * tenth; i < count; i++ {
		p.publish("", "deep", i, amqp091.Publishing{Body: body})
	}
	p.awaitAllConfirms()
	return first, last
}

// drainBacklog consumes all messages, checks their order and returns the rate.
func (m *meter) drainBacklog(url string, count int) (rate float64) {
	ch := openChannel(m.t, url)
	begin := time.Now()
	consumeInOrder(m.t, ch, "deep", count, backlogBodyBytes(), func(n int) {
		if (n+1)%max(1, count/10) == 0 {
			m.logf("consumed %d, %.0f msg/s; memory %s", n+1, float64(n+1)/time.Since(begin).Seconds(), formatMiB(m.memory()))
		}
	})
	rate = float64(count) / time.Since(begin).Seconds()
	m.awaitEmpty(ch)
	return rate
}

// consumeInOrder consumes and acknowledges count numbered messages of a size, and calls onMessage after each.
func consumeInOrder(t *testing.T, ch *amqp091.Channel, queue string, count, size int, onMessage func(n int)) {
	if err := ch.Qos(drainPrefetch, 0, false); err != nil {
		t.Fatal(err)
	}
	deliveries, err := ch.ConsumeWithContext(t.Context(), queue, "", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	timeout := time.NewTimer(readyTimeout)
	for n := 0; n < count; n++ {
		select {
		case d, ok := <-deliveries:
			if !ok || sequenceOf(d.Body) != n || len(d.Body) != size {
				t.Fatalf("got message %d, want %d", sequenceOf(d.Body), n)
			}
			if (n+1)%drainAckInterval == 0 || n == count-1 {
				if err := d.Ack(true); err != nil {
					t.Fatal(err)
				}
				timeout.Reset(readyTimeout)
			}
		case <-timeout.C:
			t.Fatalf("timed out waiting for message %d", n)
		}
		onMessage(n)
	}
}

// awaitEmpty waits until the last acks have been applied.
func (m *meter) awaitEmpty(ch *amqp091.Channel) {
	deadline := time.Now().Add(readyTimeout)
	for {
		q, err := ch.QueueDeclarePassive("deep", true, false, false, false, nil)
		if err != nil || time.Now().After(deadline) {
			m.t.Fatalf("queue still has %d messages (error: %v)", q.Messages, err)
		}
		if q.Messages == 0 {
			return
		}
		<-time.After(50 * time.Millisecond)
	}
}

// reportDiskAfterDrain logs the nodes' disk usage until it meets the goal or diskWatchTime has passed.
func (m *meter) reportDiskAfterDrain() {
	begin := time.Now()
	const goal = 1 << 30
	for {
		used := m.diskUsage()
		maxUsed := max(used[0], used[1], used[2])
		m.logf("disk after %v: %s", time.Since(begin).Round(time.Second), formatMiB(used))
		if maxUsed < goal || time.Since(begin) >= diskWatchTime {
			m.reportGoal("disk of a node, a minute after the drain", fmt.Sprintf("%d MiB", maxUsed>>20), "< 1 GiB", maxUsed < goal)
			return
		}
		<-time.After(diskPollInterval)
	}
}
