package cluster

import (
	"bytes"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"testing"

	"warren/cluster/clustertest"
)

// corruptingProxy forwards connections to a node, and flips a bit in the test's message. flipsLeft is the
// number of messages that remain to be corrupted.
type corruptingProxy struct {
	targetAddr atomic.Pointer[string]
	flipsLeft  atomic.Int32
}

// listen makes the node with cfg reachable only through the proxy.
func (c *corruptingProxy) listen(t testing.TB, cfg *Config) {
	t.Helper()
	ln, err := cfg.Network.Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	cfg.Advertise = ln.Addr().String()
	go func() {
		for {
			in, err := ln.Accept()
			if err != nil {
				return
			}
			go c.forward(t, in)
		}
	}()
}

func (c *corruptingProxy) forward(t testing.TB, in net.Conn) {
	defer in.Close()
	addr := c.targetAddr.Load()
	if addr == nil {
		return
	}
	out, err := networkOf(t).Dial(t.Context(), *addr)
	if err != nil {
		return
	}
	defer out.Close()
	go func() {
		defer in.Close()
		io.Copy(in, out)
	}()
	for buf := make([]byte, 64<<10); ; {
		n, err := in.Read(buf)
		if at := bytes.Index(buf[:n], []byte("pay 100")); at >= 0 && c.flipsLeft.Add(-1) >= 0 {
			buf[at+4] ^= 8
		}
		if _, werr := out.Write(buf[:n]); werr != nil || err != nil {
			return
		}
	}
}

func TestBitFlipInTransitIsDetected(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		var nodes []*node
		var proxies []*corruptingProxy
		var join []string
		for range 2 {
			cfg, proxy := loopbackConfig(t), new(corruptingProxy)
			cfg.BootstrapExpect, cfg.Join = 2, slices.Clone(join)
			proxy.listen(t, &cfg)
			n := startNode(t, cfg, nil)
			addr := n.Addr().String()
			proxy.targetAddr.Store(&addr)
			nodes, proxies, join = append(nodes, n), append(proxies, proxy), append(join, n.Advertised())
		}
		groups, machines := openGroups(t, nodes, 1)
		leader := waitForLeader(t, nodes, groups, 0)
		waitConnected(t, nodes)
		for i, n := range nodes {
			if n != leader {
				proxies[i].flipsLeft.Store(1)
			}
		}
		if _, err := proposeTo(groups[leader][0], "pay 100 to Bob"); err != nil {
			t.Fatal(err)
		}
		for _, n := range nodes {
			clustertest.Eventually(t, "the node has applied the message", func() bool {
				got, _ := machines[n][0].Read()
				return slices.Equal(got, []string{"pay 100 to Bob"})
			})
			if n != leader && n.ChecksumErrors() != 1 {
				t.Errorf("%d checksum errors, want 1", n.ChecksumErrors())
			}
		}
	})
}
