package scenarios

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"warren/amqp/client"
	"warren/bridge"
	"warren/bridge/pump"
	"warren/fsm/meta"
	"warren/mq"
	"warren/test/sim/linktest"
)

// faultyConn is a client connection that can drop incoming bytes and delay outgoing ones.
type faultyConn struct {
	net.Conn
	dropReads atomic.Bool // Read discards the bytes from the server

	mu           sync.Mutex
	delayWrites  bool // writes and Close are delayed
	delayedBytes []byte
}

func (c *faultyConn) Read(p []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(p); err != nil || !c.dropReads.Load() {
			return n, err
		}
	}
}

func (c *faultyConn) Write(p []byte) (int, error) {
	if c.bufferIfDelaying(p) {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *faultyConn) Close() error {
	if c.bufferIfDelaying(nil) {
		return nil
	}
	return c.Conn.Close()
}

func (c *faultyConn) bufferIfDelaying(p []byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.delayWrites {
		c.delayedBytes = append(c.delayedBytes, p...)
	}
	return c.delayWrites
}

func (c *faultyConn) holdWrites() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.delayWrites = true
}

// deliverHeld sends the bytes that were written since holdWrites. Later writes are still delayed.
func (c *faultyConn) deliverHeld(t *testing.T) {
	c.mu.Lock()
	held := c.delayedBytes
	c.mu.Unlock()
	_, err := c.Conn.Write(held)
	check(t, err)
}

// releaseWrites sends the delayed bytes, and ends the delay.
func (c *faultyConn) releaseWrites(t *testing.T) {
	c.deliverHeld(t)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.delayWrites, c.delayedBytes = false, nil
}

// connect logs in as a user whose password is its name.
func connect(t *testing.T, c *linktest.Cluster, user string, serial uint64) (*client.Conn, *faultyConn) {
	t.Helper()
	nc, err := c.DialAMQP(t.Context(), c.Node(c.Via))
	check(t, err)
	t.Cleanup(func() { nc.Close() })
	faulty := &faultyConn{Conn: nc}
	conn, err := client.Open(t.Context(), faulty, client.Config{VHost: "/", User: user, Password: user, Heartbeat: -1, Serial: serial})
	check(t, err)
	return conn, faulty
}

// prefetch is small, so that a few messages fill the destination's window.
const prefetch = 5

// onceFixture connects the queue "in" in the cluster src to the queue "out" in the cluster dst.
type onceFixture struct {
	t            *testing.T
	src, dst     *linktest.Cluster
	published    []string
	runCount     uint64
	highestEpoch atomic.Uint64
}

func newOnceFixture(t *testing.T, c []*linktest.Cluster) *onceFixture {
	c[0].DeclareQueue("in", nil)
	c[1].DeclareQueue("out", nil)
	return &onceFixture{t: t, src: c[0], dst: c[1]}
}

func simulateOnce(t *testing.T, size int, test func(f *onceFixture)) {
	linktest.Run(t, []int{size, size}, func(t *testing.T, c []*linktest.Cluster) { test(newOnceFixture(t, c)) })
}

func (f *onceFixture) publish(count int) {
	first := len(f.published)
	for i := range count {
		f.published = append(f.published, fmt.Sprintf("%04d", first+i))
	}
	f.src.Publish("", "in", f.published[first:]...)
}

// publishAndAwait publishes messages, and waits until the destination has as many as were published.
func (f *onceFixture) publishAndAwait(count int) {
	f.t.Helper()
	f.publish(count)
	f.dst.Await("the messages to arrive", func() bool { return f.dst.Ready("out") >= len(f.published) })
}

// awaitSettled waits until the source queue has neither ready nor unacknowledged messages.
func (f *onceFixture) awaitSettled() {
	f.t.Helper()
	f.src.Await("the source to be empty", func() bool { return fetchQueueInfo(f.src, "in").Messages == 0 })
}

// checkExactlyOnce checks that the destination has each published message once.
func (f *onceFixture) checkExactlyOnce() {
	f.t.Helper()
	f.awaitSettled()
	if got := slices.Sorted(slices.Values(linktest.Bodies(f.dst.Drain("out", 0)))); !slices.Equal(got, f.published) {
		f.t.Errorf("%d messages arrived, want %d: %v", len(got), len(f.published), got)
	}
}

type queueInfo struct {
	Messages int
	Node     string
}

func fetchQueueInfo(c *linktest.Cluster, queue string) (q queueInfo) {
	c.Do("GET", "/api/queues/%2F/"+queue, nil, &q)
	return q
}

// pumpRun is one run of a pump. It also serves as the pump's bridge.Host.
type pumpRun struct {
	bridge.Host
	fixture             *onceFixture
	view                *meta.View
	epoch               uint64
	source, destination *faultyConn
	stop                func() // waits for the pump to end
}

func (r *pumpRun) Epoch() uint64                       { return r.epoch }
func (r *pumpRun) View() (*meta.View, <-chan struct{}) { return r.view, nil }
func (r *pumpRun) Report(func(*bridge.Progress))       {}

func (r *pumpRun) Confirm(context.Context) error {
	if r.epoch < r.fixture.highestEpoch.Load() {
		return errors.New("the link has another host")
	}
	return nil
}

func (f *onceFixture) startPump(epoch uint64) *pumpRun {
	return f.startPumpWith(epoch, pump.Config{ToQueue: "out"})
}

func (f *onceFixture) startPumpWith(epoch uint64, cfg pump.Config) *pumpRun {
	cfg.Queue, cfg.Prefetch = "in", prefetch
	f.runCount++
	f.highestEpoch.Store(max(f.highestEpoch.Load(), epoch))
	state := meta.New()
	_, _, err := state.Apply(1, 1, meta.AppendEntry(nil, 1, 0, meta.ClusterInit{ClusterID: "c1", Groups: [][]mq.NodeID{{"a1"}}}, meta.SetLevel(meta.LevelNewest)))
	check(f.t, err)
	run, ends := &pumpRun{fixture: f, view: state.View(), epoch: epoch}, &pump.Ends{}
	ends.Source, run.source = connect(f.t, f.src, "guest", f.runCount)
	ends.Destination, run.destination = connect(f.t, f.dst, "guest", f.runCount)
	ctx, cancel := context.WithCancel(f.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		f.t.Logf("the run of epoch %d ended: %v", epoch, pump.Run(ctx, run, ends, cfg))
		ends.Close()
	})
	run.stop = func() {
		cancel()
		wg.Wait()
	}
	f.t.Cleanup(run.stop)
	return run
}

// startWarmPump starts a run and forwards enough messages for the pump to use its whole prefetch.
func (f *onceFixture) startWarmPump(epoch uint64) *pumpRun {
	run := f.startPump(epoch)
	f.publishAndAwait(2 * prefetch)
	f.awaitSettled()
	return run
}
