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
	measureUsage := count > defaultConnections
	baseline := [2]float64{}
	if measureUsage {
		<-time.After(settleTime)
		baseline = [2]float64{m.cpuUtilization(idleTime)[0], float64(m.memory()[0])}
		m.logf("a node without clients: %.1f %% of a core, %.0f MiB", 100*baseline[0], baseline[1]/(1<<20))
	}

	conns := make([]*amqp091.Connection, count)
	begin := time.Now()
	parallelFor(count, func(_, i int) {
		conn, err := amqp091.DialConfig(c.URLs()[0], amqp091.Config{Heartbeat: time.Minute, Locale: "en_US"})
		if err != nil {
			t.Errorf("connection %d: %v", i, err)
			return
		}
		conns[i] = conn
	})
	defer func() {
		parallelFor(count, func(_, i int) {
			if conns[i] != nil {
				conns[i].Close()
			}
		})
	}()
	if t.Failed() {
		return
	}
	m.logf("%d connections in %v", count, time.Since(begin).Round(time.Millisecond))
	if measureUsage {
		<-time.After(settleTime)
		cpu, memory := m.cpuUtilization(heartbeatWindow)[0], float64(m.memory()[0])
		kibPerConn := (memory - baseline[1]) / float64(count) / (1 << 10)
		m.reportGoal("CPU for idle connections", fmt.Sprintf("%.2f %%", 100*(cpu-baseline[0])), "<= 2 %", cpu-baseline[0] <= 0.02)
		m.reportGoal("memory of an idle connection", fmt.Sprintf("%.1f KiB", kibPerConn), "<= 30 KiB", kibPerConn <= 30)
	}
	lost := 0
	for _, conn := range conns {
		if conn.IsClosed() {
			lost++
		}
	}
	if lost > 0 {
		t.Errorf("%d of %d connections were lost", lost, count)
	}
}
