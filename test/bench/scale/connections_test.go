//go:build unix

package scale

import (
	"fmt"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

const (
	connectionsEnv      = "CONNECTIONS"
	connectionsOrdinary = 200
	// beatsFor is as long as every connection takes to send two heartbeats, and to get two.
	beatsFor = time.Minute
)

func TestIdleConnectionsStayAndCostLittle(t *testing.T) {
	c := cluster(t)
	m := newMeter(t, c)
	count := amount(connectionsEnv, connectionsOrdinary)
	measured := count > connectionsOrdinary
	before := [2]float64{}
	if measured {
		<-time.After(settleFor)
		before = [2]float64{m.idle(idleFor)[0], float64(m.memory()[0])}
		m.say("a node without clients: %.1f %% of a core, %.0f MiB", 100*before[0], before[1]/(1<<20))
	}

	open := make([]*amqp091.Connection, count)
	begin := time.Now()
	share(count, func(_, i int) {
		conn, err := amqp091.DialConfig(c.URLs()[0], amqp091.Config{Heartbeat: time.Minute, Locale: "en_US"})
		if err != nil {
			t.Errorf("connection %d: %v", i, err)
			return
		}
		open[i] = conn
	})
	defer func() {
		share(count, func(_, i int) {
			if open[i] != nil {
				open[i].Close()
			}
		})
	}()
	if t.Failed() {
		return
	}
	m.say("%d connections in %v", count, time.Since(begin).Round(time.Millisecond))
	if measured {
		<-time.After(settleFor)
		used, memory := m.idle(beatsFor)[0], float64(m.memory()[0])
		each := (memory - before[1]) / float64(count) / (1 << 10)
		m.goal("processor for idle connections", fmt.Sprintf("%.2f %%", 100*(used-before[0])), "<= 2 %", used-before[0] <= 0.02)
		m.goal("memory of an idle connection", fmt.Sprintf("%.1f KiB", each), "<= 30 KiB", each <= 30)
	}
	lost := 0
	for _, conn := range open {
		if conn.IsClosed() {
			lost++
		}
	}
	if lost > 0 {
		t.Errorf("%d of %d connections were lost", lost, count)
	}
}
