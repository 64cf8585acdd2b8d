package links

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/bridge"
	"warren/fsm/meta"
	"warren/internal/remote"
	"warren/internal/simtime"
	"warren/internal/wallclock"
	"warren/management/api"
	"warren/mq"
	"warren/node/peers"
)

// fakeCluster runs three Managers that share one metadata log. Each shovel parameter defines a fake link,
// which records its calls as events.
type fakeCluster struct {
	t     *testing.T
	nodes map[string]*fakeNode

	mu          sync.Mutex
	state       *meta.State
	leader      string
	queueLeader mq.NodeID
	events      []string
	hosts       map[string]bridge.Host // by link; for the Run calls that have not returned
	deriveCount int                    // calls of Config.Links
	log         strings.Builder
	runFunc     func(ctx context.Context, h bridge.Host, value string) error // replaces Run; nil runs until stopped
	removeFunc  func(ctx context.Context) error
}

type fakeNode struct {
	*fakeCluster
	name    string
	manager *Manager
	stop    func()

	// The remaining fields are guarded by fakeCluster.mu.
	incarnation mq.IncarnationID
	view        *meta.View
	changed     chan struct{}
	isolated    bool // reaches no other node, and its View is not updated
	notServing  bool
	loseSave    bool      // the next LinkSave gets no response, and stays in flight
	inFlightOps []meta.Op // applied before the node's next proposal
	handlers    map[uint8]remote.Handler
}

func withFakeCluster(t *testing.T, test func(c *fakeCluster)) {
	simtime.Test(t, func(t *testing.T) {
		c := &fakeCluster{t: t, state: meta.New(), leader: "n1", nodes: map[string]*fakeNode{}, hosts: map[string]bridge.Host{}}
		for _, name := range []string{"n1", "n2", "n3"} {
			c.nodes[name] = &fakeNode{fakeCluster: c, name: name, changed: make(chan struct{}), handlers: map[uint8]remote.Handler{}}
		}
		c.apply(meta.ClusterInit{ClusterID: "c", DefaultVHost: "/", DefaultUser: "guest"}, meta.GroupSet{ID: 1},
			meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1})
		for _, n := range c.nodes {
			n.start()
			defer func() { n.stop() }()
		}
		test(c)
	})
}

// start starts a new incarnation of the node, with a new Manager.
func (n *fakeNode) start() {
	n.beginIncarnation()
	n.manager = New(Config{
		Clock: wallclock.Local(),
		ID:    mq.NodeID(n.name), Name: n.name, Metadata: n, Peers: peers.Network{Transport: n}, Log: slog.New(slog.NewTextHandler(n.fakeCluster, nil)),
		Links:       n.deriveLinks,
		Incarnation: func() mq.IncarnationID { return readLocked(n.fakeCluster, &n.incarnation) },
		Serving:     func() bool { return !readLocked(n.fakeCluster, &n.notServing) },
		Leader:      func(mq.GroupID) (mq.NodeID, uint64, bool) { return readLocked(n.fakeCluster, &n.queueLeader), 1, true },
		EndDead:     func(context.Context) error { return nil },
	})
	n.manager.HandlePeers()
	ctx, cancel := context.WithCancel(context.Background())
	var runWG sync.WaitGroup
	runWG.Go(func() { n.manager.Run(ctx) })
	n.stop = func() {
		writeLocked(n.fakeCluster, &n.notServing, true)
		cancel()
		runWG.Wait()
	}
}

func (n *fakeNode) beginIncarnation() {
	r := n.apply(meta.NodePut{ID: mq.NodeID(n.name), Name: n.name}, meta.IncarnationBegin{Node: mq.NodeID(n.name)})
	writeLocked(n.fakeCluster, &n.incarnation, r[1].Value.(mq.IncarnationID))
}

// kill ends the node's process and its incarnation.
func (n *fakeNode) kill() {
	writeLocked(n.fakeCluster, &n.isolated, true)
	n.stop()
	n.apply(meta.IncarnationEnd{Incarnation: n.incarnation})
}

func readLocked[T any](c *fakeCluster, field *T) T {
	c.mu.Lock()
	defer c.mu.Unlock()
	return *field
}

func writeLocked[T any](c *fakeCluster, field *T, value T) {
	c.mu.Lock()
	defer c.mu.Unlock()
	*field = value
}

func (c *fakeCluster) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.log.Write(b)
}

func (c *fakeCluster) logOutput() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.log.String()
}

func (c *fakeCluster) apply(ops ...meta.Op) []meta.Result {
	c.mu.Lock()
	defer c.mu.Unlock()
	results, _, err := c.state.Apply(c.state.View().Index()+1, 1, meta.AppendEntry(nil, 1, 0, ops...))
	if err != nil {
		panic(err)
	}
	for _, n := range c.nodes {
		if !n.isolated {
			close(n.changed)
			n.view, n.changed = c.state.View(), make(chan struct{})
		}
	}
	return results
}

func shovelID(name string) meta.LinkID { return meta.LinkID{Kind: "shovel", VHost: "/", Name: name} }

func setShovel(name, value string) meta.Op {
	return meta.ParameterSet{Parameter: meta.Parameter{VHost: "/", Component: "shovel", Name: name, Value: value}}
}

func clearShovel(name string) meta.Op {
	return meta.ParameterClear{VHost: "/", Component: "shovel", Name: name}
}

func (n *fakeNode) deriveLinks(v *meta.View) (links []bridge.Link) {
	n.mu.Lock()
	n.deriveCount++
	n.mu.Unlock()
	for p := range v.Parameters("shovel") {
		l := bridge.Link{
			ID: bridge.ID{Kind: bridge.Shovel, VHost: p.VHost, Name: p.Name}, Definition: p.Value, Queue: "q", ReconnectDelay: 5 * time.Second,
			Fields: map[string]string{"value": p.Value},
			Run:    func(ctx context.Context, h bridge.Host) error { return n.runLink(ctx, h, p) },
		}
		if p.Value == "once" {
			l.ReconnectDelay = 0
		}
		if remove := readLocked(n.fakeCluster, &n.removeFunc); remove != nil {
			l.Remove = func(ctx context.Context, _ bridge.Host) error {
				n.recordEvent("%s removes %s", n.name, p.Name)
				return remove(ctx)
			}
		}
		links = append(links, l)
	}
	return links
}

func (n *fakeNode) runLink(ctx context.Context, h bridge.Host, p *meta.Parameter) error {
	n.mu.Lock()
	if n.hosts[p.Name] != nil {
		n.t.Errorf("%s starts %s, which is still running", n.name, p.Name)
	}
	n.hosts[p.Name] = h
	runFunc := n.runFunc
	n.mu.Unlock()
	defer func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.hosts, p.Name)
	}()
	n.recordEvent("%s runs %s=%s", n.name, p.Name, p.Value)
	if runFunc != nil {
		return runFunc(ctx, h, p.Value)
	}
	h.Report(func(p *bridge.Progress) { p.Running = true })
	<-ctx.Done()
	time.Sleep(300 * time.Millisecond) // an orderly stop takes time
	n.recordEvent("%s stops %s", n.name, p.Name)
	return ctx.Err()
}

func (c *fakeCluster) recordEvent(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.events = append(c.events, fmt.Sprintf(format, args...))
}

// eventsAfter advances the clock by d and returns the events since the previous call.
func (c *fakeCluster) eventsAfter(d time.Duration) []string {
	time.Sleep(d)
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	events := c.events
	c.events = nil
	return events
}

func (c *fakeCluster) wantEvents(within time.Duration, want ...string) {
	c.t.Helper()
	if got := c.eventsAfter(within); !slices.Equal(got, want) {
		c.t.Fatalf("within %v: got %q, want %q\n%s", within, got, want, c.logOutput())
	}
}

// startLinkOn creates the shovel "s" and checks that it starts on the given node.
func (c *fakeCluster) startLinkOn(node string) {
	c.t.Helper()
	writeLocked(c, &c.queueLeader, mq.NodeID(node))
	c.apply(setShovel("s", "1"))
	c.wantEvents(100*time.Millisecond, node+" runs s=1")
}

func (c *fakeCluster) linkHost() bridge.Host {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hosts["s"]
}

func (c *fakeCluster) latestView() *meta.View {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state.View()
}

// linkStatus returns the status of the only link, as n1 lists it.
func (c *fakeCluster) linkStatus() api.LinkStatus {
	c.t.Helper()
	all, err := c.nodes["n1"].manager.List(c.t.Context())
	if err != nil || len(all) != 1 {
		c.t.Fatalf("listed %+v, %v", all, err)
	}
	return all[0]
}

func (n *fakeNode) View() *meta.View { return readLocked(n.fakeCluster, &n.view) }

func (n *fakeNode) Watch() (*meta.View, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.view, n.changed
}

func (n *fakeNode) blockIfIsolated(ctx context.Context) error {
	if readLocked(n.fakeCluster, &n.isolated) {
		<-ctx.Done()
	}
	return ctx.Err()
}

func (n *fakeNode) Current(ctx context.Context) (meta.Current, error) {
	if err := n.blockIfIsolated(ctx); err != nil {
		return meta.Current{}, err
	}
	return meta.Certify(n.View()), nil
}

func (n *fakeNode) Propose(ctx context.Context, ops ...meta.Op) ([]meta.Result, error) {
	if err := n.blockIfIsolated(ctx); err != nil {
		return nil, err
	}
	n.mu.Lock()
	earlierOps, loseResponse := n.inFlightOps, n.loseSave
	n.inFlightOps, n.loseSave = nil, false
	if loseResponse {
		n.inFlightOps = ops
	}
	n.mu.Unlock()
	if loseResponse {
		return nil, errors.New("no response")
	}
	return n.apply(append(earlierOps, ops...)...)[len(earlierOps):], nil
}

func (n *fakeNode) Leads() bool { return readLocked(n.fakeCluster, &n.leader) == n.name }

func (n *fakeNode) Decide(ctx context.Context, decide func(meta.Current) ([]meta.Op, error)) error {
	c, err := n.Current(ctx)
	if err != nil {
		return err
	}
	ops, err := decide(c)
	if len(ops) > 0 {
		n.apply(ops...)
	}
	return err
}

func (n *fakeNode) Peers() (names []string) {
	for name := range n.nodes {
		if name != n.name {
			names = append(names, name)
		}
	}
	return names
}

func (n *fakeNode) Call(ctx context.Context, peer string, kind uint8, request []byte) ([]byte, error) {
	n.mu.Lock()
	handle, isolated := n.nodes[peer].handlers[kind], n.isolated || n.nodes[peer].isolated
	n.mu.Unlock()
	if isolated {
		return nil, errors.New("unreachable")
	}
	return handle(ctx, n.name, request)
}

func (n *fakeNode) OnCall(kind uint8, h remote.Handler) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.handlers[kind] = h
}
