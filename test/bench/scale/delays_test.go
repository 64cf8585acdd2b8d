//go:build unix

package scale

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

const (
	messagesEnv         = "MESSAGES"
	defaultDelayedCount = 2000
	// The first message is due after the time needed to publish all messages at leadRate per second, plus
	// leadMin for the restart. The other messages become due at fireRate per second, over a period of at
	// least fireMin.
	leadRate, leadMin = 8000, 45 * time.Second
	fireRate, fireMin = 5000, 10 * time.Second
	defaultLead       = 10 * time.Second
	defaultSpread     = 3 * time.Second
	delayedBytes      = 100
)

// dueSchedule is the delay until the first message is due, and the interval over which the rest follow.
type dueSchedule struct{ lead, spread time.Duration }

func dueScheduleFor(count int) dueSchedule {
	if count <= defaultDelayedCount {
		return dueSchedule{defaultLead, defaultSpread}
	}
	return dueSchedule{leadMin + time.Duration(count)*time.Second/leadRate, max(fireMin, time.Duration(count)*time.Second/fireRate)}
}

func TestDelayedMessagesTimingAfterRestart(t *testing.T) {
	c := startCluster(t)
	m := newMeter(t, c)
	m.sampleMemory()
	count := envInt(messagesEnv, defaultDelayedCount)
	schedule := dueScheduleFor(count)
	m.logf("%d messages, due from %v to %v from now", count, schedule.lead.Round(time.Second), (schedule.lead + schedule.spread).Round(time.Second))
	begin := time.Now()
	publishDelayed(t, c.URLs()[0], count, begin, schedule)
	m.logf("published in %v; memory %s", time.Since(begin).Round(time.Millisecond), formatMiB(m.memory()))
	restartTime := m.restartAll()
	m.logf("restarted, and ready after %v; memory %s", restartTime.Round(time.Millisecond), formatMiB(m.memory()))
	if remaining := schedule.lead - time.Since(begin); remaining < 0 {
		m.logf("the first messages were due %v before the cluster was ready", -remaining)
	}

	before := m.cpuTime()
	lateness := m.consumeDelayed(c.URLs()[1], count, begin.Add(schedule.lead+schedule.spread))
	after := m.cpuTime()
	slices.Sort(lateness)
	percentile := func(p float64) time.Duration { return lateness[min(len(lateness)-1, int(p*float64(len(lateness))))] }
	m.logf("late by p50 %v, p99 %v, p99.9 %v, max %v; early by at most %v", percentile(0.5), percentile(0.99), percentile(0.999), percentile(1), max(0, -lateness[0]))
	m.reportGoal("p99 late", percentile(0.99).String(), "<= 50ms", percentile(0.99) <= 50*time.Millisecond)
	m.reportGoal("max late", percentile(1).String(), "<= 50ms", percentile(1) <= 50*time.Millisecond)
	m.logf("CPU time per node to deliver all messages: %v / %v / %v", after[0]-before[0], after[1]-before[1], after[2]-before[2])
	m.logf("peak memory of a node %d MiB", m.peakMemory()>>20)
	if lateness[0] < -2*time.Millisecond { // the nodes share our clock but use whole milliseconds
		t.Errorf("a message arrived %v early", -lateness[0])
	}
}

// publishDelayed publishes messages with random due times. Each body holds its sequence number and due time.
func publishDelayed(t *testing.T, url string, count int, begin time.Time, schedule dueSchedule) {
	p := newPublisher(t, url)
	if err := p.ch.ExchangeDeclare("delayed", "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": "direct"}); err != nil {
		t.Fatal(err)
	}
	if _, err := p.ch.QueueDeclare("fired", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	if err := p.ch.QueueBind("fired", "fire", "delayed", false, nil); err != nil {
		t.Fatal(err)
	}
	rnd := rand.New(rand.NewPCG(1, 2))
	for i := range count {
		due := begin.Add(schedule.lead + time.Duration(rnd.Int64N(int64(schedule.spread)))).Truncate(time.Millisecond)
		body := make([]byte, delayedBytes)
		binary.BigEndian.PutUint64(body[8:], uint64(due.UnixMilli()))
		delay := max(1, time.Until(due).Milliseconds())
		p.publish("delayed", "fire", i, amqp091.Publishing{Body: body, Headers: amqp091.Table{"x-delay": delay}})
	}
	p.awaitAllConfirms()
}

// consumeDelayed consumes all messages and returns how late each was.
func (m *meter) consumeDelayed(url string, count int, lastDue time.Time) (lateness []time.Duration) {
	ch := openChannel(m.t, url)
	if err := ch.Qos(5000, 0, false); err != nil {
		m.t.Fatal(err)
	}
	deliveries, err := ch.ConsumeWithContext(m.t.Context(), "fired", "", false, false, false, false, nil)
	if err != nil {
		m.t.Fatal(err)
	}
	received := make([]bool, count)
	timeout := time.NewTimer(time.Until(lastDue) + readyTimeout)
	for lastLog := time.Now(); len(lateness) < count; {
		select {
		case d := <-deliveries:
			n := sequenceOf(d.Body)
			if n < 0 || n >= count || received[n] {
				m.t.Fatalf("message %d is a duplicate or unknown", n)
			}
			received[n] = true
			lateness = append(lateness, time.Since(time.UnixMilli(int64(binary.BigEndian.Uint64(d.Body[8:])))))
			if len(lateness)%100 == 0 || len(lateness) == count {
				if err := d.Ack(true); err != nil {
					m.t.Fatal(err)
				}
			}
		case <-timeout.C:
			m.t.Fatalf("only %d of %d messages arrived", len(lateness), count)
		}
		if time.Since(lastLog) > 15*time.Second {
			lastLog = time.Now()
			m.logf("%d arrived; the last was late by %v; memory %s", len(lateness), lateness[len(lateness)-1], formatMiB(m.memory()))
		}
	}
	return lateness
}
