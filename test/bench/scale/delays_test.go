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
	m.watch()
	count := envInt(messagesEnv, defaultDelayedCount)
	f := dueScheduleFor(count)
	m.logf("%d messages, due from %v to %v from now", count, f.lead.Round(time.Second), (f.lead + f.spread).Round(time.Second))
	begin := time.Now()
	publishDelayed(t, c.URLs()[0], count, begin, f)
	m.logf("published in %v; memory %s", time.Since(begin).Round(time.Millisecond), mib(m.memory()))
	ready := m.restart()
	m.logf("restarted, and ready after %v; memory %s", ready.Round(time.Millisecond), mib(m.memory()))
	if left := f.lead - time.Since(begin); left < 0 {
		m.logf("the first were due %v before that", -left)
	}

	before := m.cpuTime()
	late := m.takeDelayed(c.URLs()[1], count, begin.Add(f.lead+f.spread))
	after := m.cpuTime()
	slices.Sort(late)
	at := func(p float64) time.Duration { return late[min(len(late)-1, int(p*float64(len(late))))] }
	m.logf("late by p50 %v, p99 %v, p99.9 %v, max %v; early by at most %v", at(0.5), at(0.99), at(0.999), at(1), max(0, -late[0]))
	m.reportGoal("p99 late", at(0.99).String(), "<= 50ms", at(0.99) <= 50*time.Millisecond)
	m.reportGoal("max late", at(1).String(), "<= 50ms", at(1) <= 50*time.Millisecond)
	m.logf("processor time of the nodes for all that fired: %v / %v / %v", after[0]-before[0], after[1]-before[1], after[2]-before[2])
	m.logf("highest memory of a node %d MiB", m.peak()>>20)
	if late[0] < -2*time.Millisecond { // the nodes share our clock but use whole milliseconds
		t.Errorf("a message arrived %v early", -late[0])
	}
}

// publishDelayed publishes messages with random due times. Each body holds its sequence number and due time.
func publishDelayed(t *testing.T, url string, count int, begin time.Time, f dueSchedule) {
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
		due := begin.Add(f.lead + time.Duration(rnd.Int64N(int64(f.spread)))).Truncate(time.Millisecond)
		body := make([]byte, delayedBytes)
		binary.BigEndian.PutUint64(body[8:], uint64(due.UnixMilli()))
		delay := max(1, time.Until(due).Milliseconds())
		p.publish("delayed", "fire", i, amqp091.Publishing{Body: body, Headers: amqp091.Table{"x-delay": delay}})
	}
	p.finish()
}

// takeDelayed consumes all messages and returns how late each was.
func (m *meter) takeDelayed(url string, count int, last time.Time) (late []time.Duration) {
	ch := channel(m.t, url)
	if err := ch.Qos(5000, 0, false); err != nil {
		m.t.Fatal(err)
	}
	deliveries, err := ch.ConsumeWithContext(m.t.Context(), "fired", "", false, false, false, false, nil)
	if err != nil {
		m.t.Fatal(err)
	}
	received := make([]bool, count)
	timeout := time.NewTimer(time.Until(last) + readyTimeout)
	for lastLog := time.Now(); len(late) < count; {
		select {
		case d := <-deliveries:
			n := sequenceOf(d.Body)
			if n < 0 || n >= count || received[n] {
				m.t.Fatalf("message %d is a duplicate or unknown", n)
			}
			received[n] = true
			late = append(late, time.Since(time.UnixMilli(int64(binary.BigEndian.Uint64(d.Body[8:])))))
			if len(late)%100 == 0 || len(late) == count {
				if err := d.Ack(true); err != nil {
					m.t.Fatal(err)
				}
			}
		case <-timeout.C:
			m.t.Fatalf("only %d of %d messages arrived", len(late), count)
		}
		if time.Since(lastLog) > 15*time.Second {
			lastLog = time.Now()
			m.logf("%d arrived; the last was late by %v; memory %s", len(late), late[len(late)-1], mib(m.memory()))
		}
	}
	return late
}
