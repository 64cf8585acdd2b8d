package oncetest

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

func TestMain(m *testing.M) { linktest.Main(m) }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// faultyConn is a client connection that can drop incoming bytes and delay outgoing ones.
type faultyConn struct {
	net.Conn
	dropReads atomic.Bool // the server's bytes are lost

	mu      sync.Mutex
	holding bool // the client's bytes and its close are delayed
	held    []byte
}

func (v *faultyConn) Read(p []byte) (int, error) {
	for {
		if n, err := v.Conn.Read(p); err != nil || !v.dropReads.Load() {
			return n, err
		}
	}
}

func (v *faultyConn) Write(p []byte) (int, error) {
	if v.bufferIfHolding(p) {
		return len(p), nil
	}
	return v.Conn.Write(p)
}

func (v *faultyConn) Close() error {
	if v.bufferIfHolding(nil) {
		return nil
	}
	return v.Conn.Close()
}

func (v *faultyConn) bufferIfHolding(p []byte) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.holding {
		v.held = append(v.held, p...)
	}
	return v.holding
}

func (v *faultyConn) holdWrites() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.holding = true
}

// deliverHeld sends the delayed bytes.
func (v *faultyConn) deliverHeld(t *testing.T) {
	v.mu.Lock()
	held := v.held
	v.mu.Unlock()
	_, err := v.Conn.Write(held)
	check(t, err)
}

// releaseWrites sends the delayed bytes, and ends the delay.
func (v *faultyConn) releaseWrites(t *testing.T) {
	v.deliverHeld(t)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.holding, v.held = false, nil
}

// connect logs in as a user whose password is its name.
func connect(t *testing.T, c *linktest.Cluster, user string, serial uint64) (*client.Conn, *faultyConn) {
	t.Helper()
	nc, err := c.DialAMQP(t.Context(), c.Node(c.Via))
	check(t, err)
	t.Cleanup(func() { nc.Close() })
	v := &faultyConn{Conn: nc}
	conn, err := client.Open(t.Context(), v, client.Config{VHost: "/", User: user, Password: user, Heartbeat: -1, Serial: serial})
	check(t, err)
	return conn, v
}

// prefetch is small, so that a few messages fill the destination's window.
const prefetch = 5

// fixture has the queue "in" in the cluster src, and the queue "out" in the cluster dst.
type fixture struct {
	t         *testing.T
	src, dst  *linktest.Cluster
	published []string
	runs      uint64
	epoch     atomic.Uint64 // the highest epoch so far
	level     int           // the feature level of the cluster that hosts the next run
}

func newFixture(t *testing.T, c []*linktest.Cluster) *fixture {
	c[0].DeclareQueue("in", nil)
	c[1].DeclareQueue("out", nil)
	return &fixture{t: t, src: c[0], dst: c[1], level: meta.LevelNewest}
}

func withFixture(t *testing.T, size int, test func(r *fixture)) {
	linktest.Run(t, []int{size, size}, func(t *testing.T, c []*linktest.Cluster) { test(newFixture(t, c)) })
}

func (r *fixture) publish(count int) {
	first := len(r.published)
	for i := range count {
		r.published = append(r.published, fmt.Sprintf("%04d", first+i))
	}
	r.src.Publish("", "in", r.published[first:]...)
}

// publishAndAwait publishes messages, and waits until the destination has as many as were published.
func (r *fixture) publishAndAwait(count int) {
	r.t.Helper()
	r.publish(count)
	r.dst.Await("the messages to arrive", func() bool { return r.dst.Ready("out") >= len(r.published) })
}

// awaitSettled waits until the source queue has neither ready nor unacknowledged messages.
func (r *fixture) awaitSettled() {
	r.t.Helper()
	r.src.Await("the source to be empty", func() bool { return fetchQueueInfo(r.src, "in").Messages == 0 })
}

// checkExactlyOnce checks that the destination has each published message once.
func (r *fixture) checkExactlyOnce() {
	r.t.Helper()
	r.awaitSettled()
	if got := slices.Sorted(slices.Values(linktest.Bodies(r.dst.Drain("out", 0)))); !slices.Equal(got, r.published) {
		r.t.Errorf("%d messages arrived, want %d: %v", len(got), len(r.published), got)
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
	fixture             *fixture
	view                *meta.View
	epoch               uint64
	source, destination *faultyConn
	stop                func() // waits for the pump to end
}

func (r *pumpRun) Epoch() uint64                       { return r.epoch }
func (r *pumpRun) View() (*meta.View, <-chan struct{}) { return r.view, nil }
func (r *pumpRun) Report(func(*bridge.Progress))       {}

func (r *pumpRun) Confirm(context.Context) error {
	if r.epoch < r.fixture.epoch.Load() {
		return errors.New("the link has another host")
	}
	return nil
}

func (r *fixture) startPump(epoch uint64) *pumpRun {
	return r.startPumpWith(epoch, pump.Config{ToQueue: "out"})
}

func (r *fixture) startPumpWith(epoch uint64, cfg pump.Config) *pumpRun {
	cfg.Queue, cfg.Prefetch = "in", prefetch
	r.runs++
	r.epoch.Store(max(r.epoch.Load(), epoch))
	state := meta.New()
	_, _, err := state.Apply(1, 1, meta.AppendEntry(nil, 1, 0, meta.ClusterInit{ClusterID: "c1", Groups: [][]mq.NodeID{{"a1"}}}, meta.SettingPut{Name: meta.LevelSetting, Value: fmt.Sprint(r.level)}))
	check(r.t, err)
	x, ends := &pumpRun{fixture: r, view: state.View(), epoch: epoch}, &pump.Ends{}
	ends.Source, x.source = connect(r.t, r.src, "guest", r.runs)
	ends.Destination, x.destination = connect(r.t, r.dst, "guest", r.runs)
	ctx, cancel := context.WithCancel(r.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		r.t.Logf("the run of epoch %d ended: %v", epoch, pump.Run(ctx, x, ends, cfg))
		ends.Close()
	})
	x.stop = func() {
		cancel()
		wg.Wait()
	}
	r.t.Cleanup(x.stop)
	return x
}

// startWarmPump starts a run and forwards enough messages for the pump to use its whole prefetch.
func (r *fixture) startWarmPump(epoch uint64) *pumpRun {
	x := r.startPump(epoch)
	r.publishAndAwait(2 * prefetch)
	r.awaitSettled()
	return x
}
