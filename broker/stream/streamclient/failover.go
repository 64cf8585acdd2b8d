package streamclient

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"warren/broker/stream/streamlog"
	"warren/mq"
)

const (
	// pollTimeout is how long one attempt waits at the end of a replica.
	pollTimeout = time.Second
	// responseTimeout is how long another node may take to respond, beyond pollTimeout.
	responseTimeout = 2 * time.Second
	// failureBackoff is how long a cursor avoids a failed replica, if others work.
	failureBackoff = 30 * time.Second
	// retryMin and retryMax bound the delay after all replicas have failed.
	retryMin = 20 * time.Millisecond
	retryMax = time.Second
)

// replicaChoice records which replica a cursor reads from, and which replicas have failed.
type replicaChoice struct {
	node         mq.NodeID
	remote       remoteSource
	switchOffset uint64 // the end offset of the replica that switchIfBehind last chose, at the time of the switch
	failures     int    // failures since the last valid chunk or empty poll
	failedAt     map[mq.NodeID]time.Time
}

// chooseFirstReplica selects this node's replica, or else a random connected one.
func (c *cursor) chooseFirstReplica() {
	c.node = c.client.Peers.Self()
	if c.client.Replicas(c.queue.Group) != nil {
		return
	}
	connected := c.client.Peers.Peers()
	connected = slices.DeleteFunc(slices.Clone(c.client.replicasOf(c.queue.Group)), func(n mq.NodeID) bool { return !slices.Contains(connected, n) })
	if len(connected) > 0 {
		c.node = connected[rand.IntN(len(connected))]
	}
}

func (c *cursor) source() source {
	if c.node == c.client.Peers.Self() {
		return localSource{c.client, c.queue}
	}
	if c.remote.node != c.node {
		c.remote = remoteSource{client: c.client, queue: c.queue, node: c.node}
	}
	return &c.remote
}

func (c *cursor) switchReplica(node mq.NodeID) {
	c.discardBuffer()
	c.node = node
}

func (c *cursor) failedRecently(node mq.NodeID) bool {
	at, failed := c.failedAt[node]
	return failed && time.Since(at) < failureBackoff
}

func (c *cursor) switchToLocalIfCaughtUp() {
	if self := c.client.Peers.Self(); c.node != self && !c.failedRecently(self) {
		if r := c.client.Replicas(c.queue.Group); r != nil && r.Extent(c.queue.ID).Next >= max(c.nextOffset.Load(), c.switchOffset) {
			c.switchReplica(self)
		}
	}
}

// retryOnReplicas repeats a step, with any replica, until it succeeds, ctx ends or the stream is deleted.
func (c *cursor) retryOnReplicas(ctx context.Context, step func(context.Context) error) error {
	for {
		if err := c.checkInterrupted(ctx); err != nil {
			return err
		}
		attempt, cancel := context.WithCancel(ctx)
		stop := context.AfterFunc(c.lifetime, cancel)
		err := step(attempt)
		stop()
		cancel()
		switch {
		case err == nil:
			return nil
		case c.checkInterrupted(ctx) != nil:
			c.discardBuffer() // a read may have filled only a part of the buffer
		case errors.Is(err, errIdle):
			c.failures = 0
			c.switchIfBehind()
		default:
			if err := c.failOver(ctx, err); err != nil {
				return err
			}
		}
	}
}

func (c *cursor) checkInterrupted(ctx context.Context) error {
	if c.lifetime.Err() != nil {
		return c.notFound()
	}
	return ctx.Err()
}

// failOver switches to the next replica. If all replicas have failed in succession, it then waits before
// returning.
func (c *cursor) failOver(ctx context.Context, cause error) error {
	if c.failedAt == nil {
		c.failedAt = map[mq.NodeID]time.Time{}
	}
	if !c.failedRecently(c.node) {
		c.client.Log.Debug("failed to read a stream's replica", "vhost", c.queue.VHost, "stream", c.queue.Name, "peer", c.node, "err", cause)
	}
	c.failedAt[c.node] = time.Now()
	replicas, next := c.client.replicasOf(c.queue.Group), c.node
	if len(replicas) > 0 {
		next = replicas[(slices.Index(replicas, c.node)+1)%len(replicas)]
	}
	c.switchReplica(next)
	c.remote = remoteSource{}
	c.failures++
	if c.failures < len(replicas) {
		return nil
	}
	pause := time.NewTimer(min(time.Duration(c.failures)*retryMin, retryMax))
	defer pause.Stop()
	select {
	case <-pause.C:
	case <-ctx.Done():
	case <-c.lifetime.Done():
	}
	return c.checkInterrupted(ctx)
}

// switchIfBehind is called after an empty poll, and switches to another replica if that one has the next
// chunk. Because it compares the replicas' contents, it also detects a replica that follows a leader but
// cannot write or is being rebuilt.
func (c *cursor) switchIfBehind() {
	best := mq.NodeID("")
	for node, extent := range c.client.extents(c.sharedStream) {
		ahead := extent.Next > c.nextOffset.Load() && extent.LastMs >= c.target.TimeMs
		if ahead && node != c.node && (best == "" || c.failedRecently(best)) {
			best, c.switchOffset = node, extent.Next
		}
	}
	if best != "" {
		c.switchReplica(best)
	}
}

// extentCache holds the extents of a stream's replicas. All cursors of the stream on this node share it, so
// that idle cursors cause one request per second to each replica.
type extentCache struct {
	mu          sync.Mutex
	refreshedAt time.Time
	extents     map[mq.NodeID]streamlog.Extent
}

// extents returns the cached extents, and starts a refresh if they are old.
func (c *Client) extents(s *sharedStream) map[mq.NodeID]streamlog.Extent {
	cache := &s.extentCache
	cache.mu.Lock()
	defer cache.mu.Unlock()
	cached := maps.Clone(cache.extents)
	if time.Since(cache.refreshedAt) < pollTimeout {
		return cached
	}
	cache.refreshedAt = time.Now()
	if cache.extents == nil {
		cache.extents = map[mq.NodeID]streamlog.Extent{}
	}
	nodes := c.replicasOf(s.queue.Group)
	maps.DeleteFunc(cache.extents, func(node mq.NodeID, _ streamlog.Extent) bool { return !slices.Contains(nodes, node) })
	for _, node := range nodes {
		var from source = &remoteSource{client: c, queue: s.queue, node: node}
		if node == c.Peers.Self() {
			from = localSource{c, s.queue}
		}
		go func() { // ends within responseTimeout
			extent, _ := from.extent(s.lifetime) // empty for a failed replica
			cache.mu.Lock()
			defer cache.mu.Unlock()
			cache.extents[node] = extent
		}()
	}
	return cached
}
