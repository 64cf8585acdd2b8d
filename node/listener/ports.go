package listener

import (
	"context"
	"fmt"
	"io"
	"net"
	"strconv"
)

// Offsets of a node's other ports from its AMQP port. They match RabbitMQ's 5672, 15672 and 25672.
const (
	HTTPPortOffset    = 10000
	MetricsPortOffset = 10020
	ClusterPortOffset = 20000
)

// DiagnoseWrongPort checks whether an address given as a cluster port is an AMQP or HTTP port, and if so
// returns a hint with the port that was probably meant. One HTTP request detects both, because an AMQP server
// responds to an invalid protocol header with its own header (AMQP 0-9-1 §4.2.2).
func DiagnoseWrongPort(ctx context.Context, addr string) string {
	var d net.Dialer
	c, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return ""
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if _, err := io.WriteString(c, "HEAD / HTTP/1.0\r\n\r\n"); err != nil {
		return ""
	}
	reply := make([]byte, 4)
	if _, err := io.ReadFull(c, reply); err != nil {
		return ""
	}
	switch string(reply) {
	case "AMQP":
		return wrongPortHint(addr, "AMQP", ClusterPortOffset)
	case "HTTP":
		return wrongPortHint(addr, "HTTP", ClusterPortOffset-HTTPPortOffset)
	}
	return ""
}

// wrongPortHint returns a message that suggests the cluster port, assuming the default port offsets.
func wrongPortHint(addr, protocol string, offset int) string {
	text := fmt.Sprintf("%s is an %s port, but nodes join through the cluster port", addr, protocol)
	host, port, err := net.SplitHostPort(addr)
	n, perr := strconv.Atoi(port)
	if err != nil || perr != nil || n+offset > 65535 {
		return text
	}
	return text + ": try " + net.JoinHostPort(host, strconv.Itoa(n+offset))
}
