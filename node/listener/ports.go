package listener

import (
	"context"
	"fmt"
	"io"
	"net"
	"strconv"
)

// Where the ports of a node are, above its AMQP port: as with RabbitMQ's 5672,
// 15672 and 25672.
const (
	HTTPPortOffset    = 10000
	MetricsPortOffset = 10020
	ClusterPortOffset = 20000
)

// Recognize looks whether an AMQP or an HTTP port listens at an address that was
// given as a cluster port, and says which port was probably meant. A request of HTTP
// is enough for both: a server of AMQP answers whatever is no header of its protocol
// with the header that it speaks (AMQP 0-9-1 §4.2.2).
func Recognize(ctx context.Context, addr string) string {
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

// wrongPortHint names the cluster port of a node whose ports are laid out as usual.
func wrongPortHint(addr, protocol string, offset int) string {
	text := fmt.Sprintf("%s is an %s port, but nodes join through the cluster port", addr, protocol)
	host, port, err := net.SplitHostPort(addr)
	n, perr := strconv.Atoi(port)
	if err != nil || perr != nil || n+offset > 65535 {
		return text
	}
	return text + ": try " + net.JoinHostPort(host, strconv.Itoa(n+offset))
}
