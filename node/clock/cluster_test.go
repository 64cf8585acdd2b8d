package clock

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warren/cluster/await"
	"warren/internal/remote"
	"warren/internal/simtime"
)

// latency is the time that a request or a response takes.
const latency = time.Millisecond

// testCluster connects Clocks in simulated time, which is the right time.
type testCluster struct {
	t     *testing.T
	nodes []*testNode
}

// testNode is a machine. It implements peers.Transport.
type testNode struct {
	cluster *testCluster
	id      string
	offset  atomic.Int64
	stall   atomic.Int64            // delays the responses that it receives
	process atomic.Pointer[process] // nil while it is down
}

type process struct {
	*Clock
	handler remote.Handler
	stop    func()
}

// withCluster runs a test with a machine for each offset. No node runs yet.
func withCluster(t *testing.T, offsets []time.Duration, test func(c *testCluster)) {
	t.Helper()
	simtime.Test(t, func(t *testing.T) {
		c := &testCluster{t: t}
		for i, offset := range offsets {
			n := &testNode{cluster: c, id: fmt.Sprint("node", i)}
			n.offset.Store(int64(offset))
			c.nodes = append(c.nodes, n)
		}
		defer func() {
			for i := range c.nodes {
				c.stop(i)
			}
			time.Sleep(time.Minute) // for calls that are under way
		}()
		test(c)
	})
}

// withRunningCluster is like withCluster, after all nodes have started and compared their clocks.
func withRunningCluster(t *testing.T, offsets []time.Duration, test func(c *testCluster)) {
	t.Helper()
	withCluster(t, offsets, func(c *testCluster) {
		for i := range offsets {
			c.start(i)
		}
		c.settle()
		test(c)
	})
}

func (c *testCluster) voters() (ids []string) {
	for _, n := range c.nodes {
		ids = append(ids, n.id)
	}
	return ids
}

func (c *testCluster) start(indexes ...int) {
	for _, i := range indexes {
		n, p := c.nodes[i], &process{}
		offset := func() time.Duration { return time.Duration(n.offset.Load()) }
		p.Clock = New(Sources{ID: n.id, Peers: registrar{n, p}, Voters: c.voters, Offset: offset}, slog.New(slog.DiscardHandler))

		ctx, cancel := context.WithCancel(context.Background())
		var work sync.WaitGroup
		p.stop = func() {
			cancel()
			work.Wait()
		}
		n.process.Store(p)
		work.Go(func() { p.Run(ctx) })
		work.Go(func() { c.probe(ctx, n, p) })
		c.announcePeerChange()
	}
}

// probe does what the fitness monitor does.
func (c *testCluster) probe(ctx context.Context, self *testNode, p *process) {
	for await.For(ctx, 500*time.Millisecond) {
		for _, n := range c.nodes {
			if peer := n.process.Load(); n != self && peer != nil {
				p.Observe(n.id, peer.Report(), time.Now())
			}
		}
	}
}

func (c *testCluster) stop(i int) {
	if p := c.nodes[i].process.Swap(nil); p != nil {
		p.stop()
		c.announcePeerChange()
	}
}

func (c *testCluster) announcePeerChange() {
	for _, n := range c.nodes {
		if p := n.process.Load(); p != nil {
			p.Recheck()
		}
	}
}

func (c *testCluster) passTime(d time.Duration) { time.Sleep(d) }

func (c *testCluster) settle() { c.passTime(2 * time.Second) }

func (c *testCluster) clock(i int) *Clock { return c.nodes[i].process.Load().Clock }

func (c *testCluster) setOffset(offset time.Duration, indexes ...int) {
	for _, i := range indexes {
		c.nodes[i].offset.Store(int64(offset))
	}
}

// expectBounds checks by how much the readings of some nodes are ahead of the right time.
func (c *testCluster) expectBounds(earliest, latest time.Duration, indexes ...int) {
	c.t.Helper()
	const precision = 10 * latency
	for _, i := range indexes {
		gotEarliest := time.Until(time.UnixMilli(c.clock(i).EarliestMs()))
		gotLatest := time.Until(time.UnixMilli(c.clock(i).LatestMs()))
		if (gotEarliest-earliest).Abs() > precision || (gotLatest-latest).Abs() > precision {
			c.t.Fatalf("the time of node %d is %v to %v ahead, want %v to %v", i, gotEarliest, gotLatest, earliest, latest)
		}
	}
}

func (c *testCluster) expectTime(ahead time.Duration, indexes ...int) {
	c.t.Helper()
	c.expectBounds(ahead, ahead, indexes...)
}

// expectTimeThroughout is like expectTime, at each step of a comparison.
func (c *testCluster) expectTimeThroughout(ahead time.Duration, indexes ...int) {
	c.t.Helper()
	for range 2 * time.Second / latency {
		c.expectTime(ahead, indexes...)
		time.Sleep(latency)
	}
}

func (c *testCluster) expectStatus(i int, want Status) {
	c.t.Helper()
	got := c.clock(i).Status()
	if got.Offset.Round(time.Second) != want.Offset || got.Spread.Round(time.Second) != want.Spread {
		c.t.Fatalf("the status of node %d is %+v, want %+v", i, got, want)
	}
}

// registrar is the transport of one process.
type registrar struct {
	*testNode
	process *process
}

func (r registrar) OnCall(_ uint8, h remote.Handler) { r.process.handler = h }

func (n *testNode) Peers() (ids []string) {
	for _, peer := range n.cluster.nodes {
		if peer != n && peer.process.Load() != nil {
			ids = append(ids, peer.id)
		}
	}
	return ids
}

func (n *testNode) Call(ctx context.Context, id string, _ uint8, request []byte) (response []byte, err error) {
	time.Sleep(latency)
	err = errors.New("unreachable")
	for _, peer := range n.cluster.nodes {
		switch p := peer.process.Load(); {
		case peer.id != id || p == nil:
		default:
			response, err = p.handler(ctx, n.id, request)
		}
	}
	if !await.For(ctx, latency+time.Duration(n.stall.Load())) {
		return nil, ctx.Err()
	}
	return response, err
}
