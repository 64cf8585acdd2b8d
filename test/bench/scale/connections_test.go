//go:build unix

package scale

import (
	"fmt"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

const (
	connectionsEnv     = "CONNECTIONS"
	defaultConnections = 200
	// heartbeatWindow is long enough for each connection to send and receive two heartbeats.
	heartbeatWindow = time.Minute
)

func TestIdleConnectionsResourceUsage(t *testing.T) {
	c := startCluster(t)
	m := newMeter(t, c)
	count := envInt(connectionsEnv, defaultConnections)
	measured := count > defaultConnections
	before := [2]float64{}
	if measured {
		<-time.After(settleTime)
		before = [2]float64{m.cpuUtilization(idleTime)[0], float64(m.memory()[0])}
		m.logf("a node without clients: %.1f %% of a core, %.0f MiB", 100*before[0], before[1]/(1<<20))
	}

	open := make([]*amqp091.Connection, count)
	begin := time.Now()
	parallelFor(count, func(_, i int) {
		conn, err := amqp091.DialConfig(c.URLs()[0], amqp091.Config{Heartbeat: time.Minute, Locale: "en_US"})
		if err != nil {
			t.Errorf("connection %d: %v", i, err)
			return
		}
		open[i] = conn
	})
	defer func() {
		parallelFor(count, func(_, i int) {
			if open[i] != nil {
				open[i].Close()
			}
		})
	}()
	if t.Failed() {
		return
	}
	m.logf("%d connections in %v", count, time.Since(begin).Round(time.Millisecond))
	if measured {
		<-time.After(settleTime)
		used, memory := m.cpuUtilization(heartbeatWindow)[0], float64(m.memory()[0])
		each := (memory - before[1]) / float64(count) / (1 << 10)
		m.reportGoal("processor for idle connections", fmt.Sprintf("%.2f %%", 100*(used-before[0])), "<= 2 %", used-before[0] <= 0.02)
		m.reportGoal("memory of an idle connection", fmt.Sprintf("%.1f KiB", each), "<= 30 KiB", each <= 30)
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
