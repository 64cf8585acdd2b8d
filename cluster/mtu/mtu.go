// Package mtu finds network paths that carry small packets but drop large ones, as a wrong MTU does.
//
// Connections on such a path open and pass heartbeats, and stall at the first large write. Its peer would seem to be
// alive, but could neither lead nor follow. Package cluster therefore treats the path as broken, so that it is relayed
// or its peer is replaced, as after any other failure.
package mtu

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"warren/cluster/await"
)

// PacketBytesMax is the size of a write that fills a packet on any usual network, also one with jumbo frames.
const PacketBytesMax = 9000

const (
	// A path drops large packets if attemptsMax connections open, attemptInterval apart, while none of them completes
	// an echo. Random loss does not stall them all, and a slow or paused peer delays the next handshake as well.
	attemptsMax     = 6
	attemptInterval = 250 * time.Millisecond
	// recheckInterval is the pause between the checks of such a path.
	recheckInterval = time.Second
)

// Echo sends a payload to a peer and waits for its return, an error or the end of ctx. It then closes its connection.
type Echo func(ctx context.Context, payload []byte)

// Checker checks the direct paths to a node's peers. It is safe for concurrent use.
type Checker struct {
	// Connect opens a direct connection, with small packets.
	Connect func(ctx context.Context, id string) (Echo, error)
	// Disconnect closes the connections to a peer.
	Disconnect func(id string)
	Log        *slog.Logger

	mu       sync.Mutex
	dropping map[string]bool // the latest result for each peer that Watch is checking
}

// Watch checks the path to a peer, and repeats that for as long as the path drops large packets. It returns at once if
// another call is checking that path.
func (c *Checker) Watch(ctx context.Context, id string) {
	if !c.begin(id) {
		return
	}
	defer c.end(id)
	if !c.check(ctx, id) {
		return
	}
	c.markDropping(id)
	c.Log.Warn("the network path to a peer drops large packets, and is not used; check the MTU of interfaces, tunnels and overlay networks", "peer", id)
	c.Disconnect(id)
	for dropping := true; dropping; {
		dropping = await.For(ctx, recheckInterval) && c.check(ctx, id)
	}
}

// check reports whether the path to a peer carries small packets, but no large ones.
func (c *Checker) check(ctx context.Context, id string) bool {
	var echoes sync.WaitGroup
	defer echoes.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	payload := make([]byte, PacketBytesMax)
	for range attemptsMax {
		echo, err := c.Connect(ctx, id)
		if err != nil {
			return false
		}
		echoes.Go(func() {
			echo(ctx, payload)
			cancel()
		})
		if !await.For(ctx, attemptInterval) {
			return false
		}
	}
	return true
}

func (c *Checker) begin(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, watched := c.dropping[id]
	if watched {
		return false
	}
	if c.dropping == nil {
		c.dropping = map[string]bool{}
	}
	c.dropping[id] = false
	return true
}

func (c *Checker) markDropping(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropping[id] = true
}

func (c *Checker) end(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.dropping, id)
}

// IsDropping reports whether the direct path to a peer is known to drop large packets.
func (c *Checker) IsDropping(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.dropping[id]
}

// Dropping returns the peers for which IsDropping is true, in order.
func (c *Checker) Dropping() (ids []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, dropping := range c.dropping {
		if dropping {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}
