package migration

import (
	"math/rand/v2"
	"net"
	"sync/atomic"
	"testing"
	"time"
)

// cutter proxies connections. While it is armed, it cuts each one at a random byte.
type cutter struct {
	spacing int64 // maximum bytes per connection before a cut
	latency time.Duration
	armed   atomic.Bool
	cuts    atomic.Int64
}

// listen returns the address of a proxy for target.
func (c *cutter) listen(t *testing.T, target string) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		for {
			client, err := ln.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", target)
			if err != nil {
				client.Close()
				continue
			}
			var budget atomic.Int64
			budget.Store(1 + rand.Int64N(c.spacing))
			go c.copy(client, server, &budget)
			go c.copy(server, client, &budget)
		}
	}()
	return ln.Addr().String()
}

func (c *cutter) copy(to, from net.Conn, budget *atomic.Int64) {
	defer to.Close()
	defer from.Close()
	buffer := make([]byte, 16<<10)
	for {
		n, err := from.Read(buffer)
		<-time.After(c.latency)
		if c.armed.Load() {
			if left := budget.Add(-int64(n)); left <= 0 && -left < int64(n) {
				c.cuts.Add(1)
				n, err = n+int(left), net.ErrClosed
			}
		}
		if _, writeErr := to.Write(buffer[:n]); err != nil || writeErr != nil {
			return
		}
	}
}
