package frontend

import (
	"net"
	"time"
)

// Socket holds the TCP options of client connections. The zero value disables Nagle's algorithm, and detects
// a dead peer after a minute.
type Socket struct {
	Delay       bool // enables Nagle's algorithm
	NoKeepAlive bool
	// SendBytes and ReceiveBytes are the sizes of the kernel's buffers; 0 lets the kernel tune them.
	SendBytes, ReceiveBytes int
	// Linger makes a close wait up to LingerSeconds for unsent data, and then discard it.
	Linger        bool
	LingerSeconds int
}

// apply sets the options. It ignores errors: they occur only on a closed socket, which the next read reports.
func (o *Socket) apply(nc net.Conn) {
	t, ok := nc.(*net.TCPConn)
	if !ok {
		return
	}
	_ = t.SetNoDelay(!o.Delay)
	_ = t.SetKeepAliveConfig(net.KeepAliveConfig{Enable: !o.NoKeepAlive, Idle: 15 * time.Second, Interval: 15 * time.Second, Count: 3})
	if o.SendBytes > 0 {
		_ = t.SetWriteBuffer(o.SendBytes)
	}
	if o.ReceiveBytes > 0 {
		_ = t.SetReadBuffer(o.ReceiveBytes)
	}
	if o.Linger {
		_ = t.SetLinger(o.LingerSeconds)
	}
}
