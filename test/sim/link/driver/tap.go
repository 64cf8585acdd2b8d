package driver

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"strings"
	"syscall"

	"warren/cluster/port"
	"warren/test/sim/link/model"
)

const (
	amqpPort = ":5672"
	// firstLatePort is program.latePort of program 0. Once a program has opened that port, recordingNetwork
	// redirects connections from it to the AMQP port.
	firstLatePort = 6000
)

// recordingNetwork wraps the network of one node and records the AMQP connections that the node opens. These
// connections show which nodes run a link, regardless of the status that the API reports.
type recordingNetwork struct {
	port.Network
	workload *workload
	side     int
	node     string
}

func (n recordingNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	for _, p := range n.workload.programs {
		if host, isLatePort := strings.CutSuffix(addr, fmt.Sprint(":", p.latePort)); isLatePort {
			if !p.latePortOpen.Load() {
				return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
			}
			addr = host + amqpPort
		}
	}
	conn, err := n.Network.Dial(ctx, addr)
	if err != nil || !strings.HasSuffix(addr, amqpPort) {
		return conn, err
	}
	return &recordingConn{Conn: conn, recordingNetwork: n}, nil
}

// recordingConn adds a connection to the history of the program whose vhost it opens.
type recordingConn struct {
	net.Conn
	recordingNetwork
	record *model.Connection // nil until connection.open has named a vhost; workload.mu guards it
}

func (c *recordingConn) Write(b []byte) (int, error) {
	w := c.workload
	w.mu.Lock()
	for _, p := range w.programs {
		if c.record == nil && bytes.Contains(b, []byte(p.vhost)) {
			c.record = &model.Connection{Span: w.beginSpan(), Side: c.side, Node: c.node}
			p.history.Connections = append(p.history.Connections, c.record)
		}
	}
	w.mu.Unlock()
	return c.Conn.Write(b)
}

func (c *recordingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err != nil {
		c.recordEnd()
	}
	return n, err
}

func (c *recordingConn) Close() error {
	c.recordEnd()
	return c.Conn.Close()
}

func (c *recordingConn) recordEnd() {
	c.workload.mu.Lock()
	defer c.workload.mu.Unlock()
	if c.record != nil {
		c.record.To = min(c.record.To, c.workload.Now())
	}
}
