package migration

import (
	"math/rand/v2"
	"net"
	"sync/atomic"
	"testing"
	"time"
)

// cuttingProxy proxies connections. While enabled is set, it cuts each connection at a random byte.
type cuttingProxy struct {
	maxBytesBeforeCut int64 // per connection
	latency           time.Duration
	enabled           atomic.Bool
	cuts              atomic.Int64
}

// listen returns the address of a proxy for target.
func (c *cuttingProxy) listen(t *testing.T, target string) string {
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
			budget.Store(1 + rand.Int64N(c.maxBytesBeforeCut))
			go c.forward(client, server, &budget)
			go c.forward(server, client, &budget)
		}
	}()
	return ln.Addr().String()
}

func (c *cuttingProxy) forward(dst, src net.Conn, budget *atomic.Int64) {
	defer dst.Close()
	defer src.Close()
	buffer := make([]byte, 16<<10)
	for {
		n, err := src.Read(buffer)
		<-time.After(c.latency)
		if c.enabled.Load() {
			if remaining := budget.Add(-int64(n)); remaining <= 0 && -remaining < int64(n) {
				c.cuts.Add(1)
				n, err = n+int(remaining), net.ErrClosed
			}
		}
		if _, writeErr := dst.Write(buffer[:n]); err != nil || writeErr != nil {
			return
		}
	}
}
