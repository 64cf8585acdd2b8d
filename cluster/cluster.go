package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/cluster/admission"
	"warren/cluster/crash"
	"warren/cluster/identity"
	"warren/cluster/lane"
	"warren/cluster/member"
	"warren/cluster/port"
	"warren/cluster/raftgroup"
	"warren/cluster/relay"
	"warren/cluster/rpc"
	"warren/cluster/transport"
	"warren/internal/buffer"
	"warren/storage/raftlog"
)

// walDir is the WAL's folder in the data directory.
const walDir = "wal"

// Cluster is one node's place among the others. Safe for concurrent use.
type Cluster struct {
	*inspector
	cfg Config
	id  string
	log *slog.Logger

	identity     *identity.Identity
	wal          *raftlog.WAL // nil with LogStoreBolt
	handlers     *rpc.Handlers
	client       *rpc.Callers
	lanes        *lane.Lanes
	dialer       *relay.Dialer
	relay        *relay.Relay
	addresses    *member.Addresses
	gate         *admission.Gate
	groups       groupTable
	waitingPeers waitingPeers
	crashes      *crash.Detector
	lifelines    *crash.Lifelines
	bootstrapper *member.Founder
	priorLeases  *priorLeases
	overwritten  overwritten
	advertised   atomic.Pointer[string] // set by Start; who asks how the node is may be earlier
	bulkRate     *transport.Limiter
	fetches      transport.Fetches

	// Set by Start.
	port   *port.Port
	gossip *member.Gossip
	ctx    context.Context // of every goroutine below; Close ends it
	cancel context.CancelFunc
	work   sync.WaitGroup
	closed sync.Once
}

// New locks the data directory, reads who this node is and what its groups'
// shared log holds; it opens no socket.
// After Handle, OnJoin and OnCall comes Start. Close is needed in any case.
func New(cfg Config, log *slog.Logger) (*Cluster, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("cluster config: %w", err)
	}
	id, err := identity.Open(cfg.DataDir)
	if err != nil {
		return nil, err
	}
	if cfg.Level > 0 {
		if err := id.CheckLevel(cfg.Level); err != nil {
			return nil, errors.Join(err, id.Close())
		}
	}
	c := &Cluster{cfg: cfg, id: id.Get().ID, identity: id, handlers: rpc.NewHandlers(), bulkRate: &transport.Limiter{BytesPerSecond: cfg.FetchBytesPerSecond}}
	if c.cfg.Name == "" {
		c.cfg.Name = c.id
	}
	c.log = log.With("id", c.id)
	if err := identity.CheckLinks(cfg.DataDir, os.Link); err != nil { // it was begun on another disk, or by an earlier version
		c.log.Error("queue snapshots are unavailable, so the Raft log will grow without limit", "err", err)
	}
	c.priorLeases = &priorLeases{identity: id, heartbeat: c.cfg.HeartbeatTimeout, call: c.Call, log: c.log, confirmed: map[string]bool{}}
	if c.priorLeases.acked, err = openAckedPeers(cfg.DataDir); err != nil {
		return nil, errors.Join(err, id.Close())
	}
	if err := c.openWAL(); err != nil {
		return nil, errors.Join(err, id.Close())
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.addresses = member.NewAddresses(id, c.log)
	c.openGate()
	c.client = rpc.NewCallers(c.dial)
	c.groups = groupTable{groups: map[uint64]*raftgroup.Group{}, transports: map[uint64]*transport.Transport{}, ran: map[uint64]bool{}}
	c.lanes = lane.New(c.id, c.log, func(ctx context.Context, id string) (net.Conn, error) { return c.dial(ctx, id, port.RoleLane) })
	c.inspector = &inspector{id: c.id, identity: id, addresses: c.addresses, groups: &c.groups, hasGroup: c.HasGroup, peers: c.Peers, call: c.Call, forget: c.Forget}
	c.initRelaying()
	c.crashes = crash.NewDetector(c.log)
	c.crashes.Name = c.nameOf
	c.crashes.Addrs = c.addresses.Find
	c.crashes.Dial = func(ctx context.Context, addr string) (net.Conn, error) { return c.cfg.Network.Dial(ctx, addr) }
	c.crashes.Crashed = func(_ context.Context, id string) {
		c.client.Cut(id)
		c.checkLeaders()
	}
	c.crashes.LaneUp = func(id string) bool { return !c.lanes.IsDown(id) }
	c.lifelines = crash.NewLifelines()
	c.lifelines.Dial = func(ctx context.Context, id string) (net.Conn, error) {
		return c.dialDirect(ctx, id, port.RoleLife, func() {})
	}
	c.lifelines.Up = c.lanes.IsUp
	c.lifelines.Incarnation = func(id string) port.Incarnation { return c.port.IncarnationOf(id) }
	c.lifelines.Over = func(id string) { c.crashes.Watch(c.ctx, id) }
	c.crashes.Ended = c.lifelines.HasEnded
	c.lanes.Up = c.laneUp
	c.lanes.Down = func(id string) { c.crashes.Watch(c.ctx, id) }
	c.bootstrapper = member.NewFounder(id, cfg.BootstrapExpect, cfg.Join, c.Call, c.log)
	c.bootstrapper.Level = cfg.Level
	c.registerCalls()
	return c, nil
}

// laneUp starts the exchanges that follow a new connection to a peer.
func (c *Cluster) laneUp(id string) {
	c.crashes.Alive(id)
	c.dialer.Up()
	c.lifelines.Keep(c.ctx, id)
	c.checkLeaders()
	c.work.Go(func() { c.requestAddresses(c.ctx, id) })
	c.work.Go(func() { c.exchangePasses(c.ctx, id) })
	c.work.Go(func() { c.requestPingInterval(c.ctx, id) })
	c.work.Go(func() {
		if c.priorLeases.requestInvalidation(c.ctx, id) {
			c.checkLeaders()
		}
	})
}

// registerCalls installs the handlers of the cluster's own requests.
func (c *Cluster) registerCalls() {
	c.bootstrapper.Register(c.handlers)
	c.handlers.On(rpc.KindBook, c.onAddresses)
	c.handlers.On(rpc.KindReplica, c.onReplica)
	c.handlers.On(rpc.KindForgotten, c.onForgotten)
	c.handlers.On(rpc.KindReplicating, c.onReplicating)
	c.handlers.On(rpc.KindOpen, c.onOpen)
	c.handlers.On(rpc.KindPace, c.onPingInterval)
	c.handlers.On(rpc.KindVoid, c.groups.onInvalidateAcks)
}

// openWAL opens the log that Config.LogStore says, and refuses to leave behind
// groups whose entries are in the other one.
func (c *Cluster) openWAL() error {
	wal, known, err := c.cfg.checkLogStore()
	if err != nil || c.cfg.LogStore == LogStoreBolt {
		return err
	}
	dir := filepath.Join(c.cfg.DataDir, walDir)
	w, err := raftlog.OpenWAL(c.cfg.Files, dir, raftlog.Options{
		Log: c.log, Fatal: c.cfg.Fatal, Known: known, OwnThread: c.cfg.LogThread,
		CacheBytes: min(16*c.cfg.LogCacheBytes, c.cfg.LogMemory.Limit()/2), Memory: c.cfg.LogMemory,
	})
	if err != nil {
		return err
	}
	if w.Fresh() && wal != "" {
		return errors.Join(fmt.Errorf("the log of group %s is missing from %s: restore the data directory, or start with an empty one", wal, dir),
			w.Close(), c.cfg.Files.Remove(dir)) // so that the next start says the same
	}
	c.wal = w
	return nil
}

// NoteLevel writes down which feature level the cluster uses, for builds that know less
// and are started here later.
func (c *Cluster) NoteLevel(used int) error { return c.identity.NoteLevel(used) }

// shortLeases reports whether all leaders have leases of this build's length. The level
// is durable by then: an older build cannot be started here any more.
func (c *Cluster) shortLeases() bool {
	return c.cfg.ShortLeases > 0 && c.identity.Level() >= c.cfg.ShortLeases
}

// ID is the node's id for ever: 16 hex digits.
func (c *Cluster) ID() string { return c.id }

// Lineage identifies the cluster's history: it is the same on all nodes, and changes with a recovery,
// which may take logs back to an earlier state.
func (c *Cluster) Lineage() string {
	f := c.identity.Get()
	return fmt.Sprint(f.ClusterID, ".", f.Incarnation)
}

// Handle sets who receives the lanes' frames. Before Start.
func (c *Cluster) Handle(h lane.Handler) { c.lanes.Handler = h }

// OnJoin sets who decides about nodes that want to join. Before Start.
func (c *Cluster) OnJoin(h member.JoinHandler) { c.bootstrapper.OnJoin = h }

// Start listens, looks for the other nodes and goes on doing so until Close.
// ctx bounds the start only. Formed tells when this node belongs to a cluster.
func (c *Cluster) Start(ctx context.Context) error {
	if c.lanes.Handler == nil {
		return errors.New("start cluster: no lane handler")
	}
	secrets := [][]byte{c.cfg.Secret, c.cfg.PreviousSecret}
	m, err := port.Listen(ctx, c.cfg.Network, c.cfg.Listen, c.identity, secrets, c.gate, c.cfg.Fatal, c.log)
	if err != nil {
		return err
	}
	advertised, ip, err := member.Advertised(ctx, c.cfg.Advertise, m.Addr(), c.cfg.Join)
	if err != nil {
		m.Stop()
		return fmt.Errorf("find the advertised address: %w", err)
	}
	c.gate.Begin()
	m.Advertised.Store(&advertised)
	c.serveRoles(m)
	c.port = m
	c.advertised.Store(&advertised) // who sees this sees the port, too
	self := member.Member{ID: c.id, Name: c.cfg.Name, Addr: advertised, Expect: c.cfg.BootstrapExpect}
	g, err := member.StartGossip(c.identity, self, m, ip, c.log)
	if err != nil {
		m.Stop()
		return err
	}
	c.gossip = g
	c.gate.Watch(g)
	discovery := member.NewDiscovery(c.cfg.Join, c.cfg.Recognize, c.addresses, g, c.bootstrapper.Done, c.log)
	c.bootstrapper.Gossip, c.bootstrapper.Discovery = g, discovery
	c.log.Info("listening for cluster connections", "listen", m.Addr().String(), "advertise", advertised, "secret", len(c.cfg.Secret) > 0)
	m.Serve(c.ctx)
	c.work.Go(func() { c.followGossip(c.ctx) })
	c.work.Go(func() { discovery.Run(c.ctx) })
	c.work.Go(func() { c.addresses.Run(c.ctx, c.isMember) })
	c.work.Go(func() { c.bootstrapper.Run(c.ctx) })
	c.work.Go(func() { c.openLanes(c.ctx) })
	c.work.Go(func() { c.priorLeases.awaitExpiry(c.ctx) })
	return nil
}

// entryBuffers has memory for entries that arrive. It is nil with boltdb, which never gives that back: a
// big body would keep more alive than its request took.
func (c *Cluster) entryBuffers() *buffer.Pool {
	if c.cfg.LogStore == LogStoreBolt {
		return nil
	}
	return c.Buffers()
}

// serveRoles says what becomes of an accepted connection.
func (c *Cluster) serveRoles(m *port.Port) {
	raft := func(_ context.Context, conn net.Conn, h port.Hello) {
		err := c.priorLeases.acked.add(h.ID)
		if err == nil {
			err = rpc.Serve(conn, h, c.entryBuffers(), c.receiveRaft)
		}
		c.logConnError(h, err)
	}
	m.Accept[port.RoleControl], m.Accept[port.RoleData] = raft, raft
	m.Accept[port.RoleLane] = func(_ context.Context, conn net.Conn, h port.Hello) {
		if c.addresses.IsForgotten(h.ID) {
			return // it is told so when it asks
		}
		notifier := port.Hold(conn)
		c.lanes.Accept(c.ctx, notifier, h.ID)
		select { // the port closes what this function leaves
		case <-notifier.Closed:
		case <-c.ctx.Done(): // nobody may have taken it any more
		}
	}
	m.Accept[port.RoleBulk] = func(_ context.Context, conn net.Conn, h port.Hello) {
		c.logConnError(h, transport.ServeBulk(conn, c.groups.transport))
	}
	m.Accept[port.RoleLife] = func(_ context.Context, conn net.Conn, _ port.Hello) { crash.UntilEnd(conn) }
	c.relay.Connect = m.ConnectFor
	m.Accept[port.RoleVia] = c.relay.Serve
	m.Accept[port.RoleCall] = func(ctx context.Context, conn net.Conn, h port.Hello) {
		c.logConnError(h, rpc.Serve(conn, h, nil, func(q rpc.Request) { c.handlers.Handle(ctx, q) }))
	}
	m.Heard = c.onHello
}

func (c *Cluster) logConnError(h port.Hello, err error) {
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
		c.log.Warn("inter-node connection failed", "peer", h.ID, "role", h.Role.String(), "err", err)
	}
}

func (c *Cluster) receiveRaft(q rpc.Request) {
	t := c.groups.transport(q.Head.Group)
	if t == nil {
		c.waitingPeers.add(q.Head.Group, q.From)
		t = c.groups.transport(q.Head.Group) // who opens it looks at the note afterwards
	}
	if t == nil {
		q.Answer(nil, fmt.Errorf("%w: %d", transport.ErrNoGroup, q.Head.Group))
		return
	}
	t.Receive(q)
}

// onHello learns from a peer's hello, which is newer than any gossip.
func (c *Cluster) onHello(id, addr string) {
	if c.addresses.Prove(id, addr) {
		c.lanes.Redial(id)
	}
}

// isMember reports whether id is known to belong to this node's cluster.
func (c *Cluster) isMember(id string) bool {
	f := c.identity.Get()
	if _, known := f.Members[id]; known || slices.Contains(f.Founders, id) {
		return id != f.ID
	}
	m, ok := c.gossip.Member(id)
	return ok && m.ClusterID == f.ClusterID
}

// followGossip keeps the addresses, and after forming the lanes, up to gossip's news.
func (c *Cluster) followGossip(ctx context.Context) {
	last := map[string]member.Member{}
	for {
		members, changed := c.gossip.Members()
		own := c.identity.Get().ClusterID
		for _, m := range members {
			if m.ID == c.id || !m.Alive {
				continue
			}
			if old := last[m.ID]; old.Addr != m.Addr || old.Seen != m.Seen || !old.Alive {
				newAddr, newSeen := c.addresses.Hint(m.ID, m.Addr), c.addresses.Hint(m.ID, m.Seen)
				if newAddr || newSeen {
					c.lanes.Redial(m.ID)
				}
			}
			if own != "" && m.ClusterID == own {
				if last[m.ID].ClusterID != own { // its address was no member's when it came
					c.addresses.Changed()
				}
				c.openLane(m.ID)
			}
		}
		clear(last)
		for _, m := range members {
			last[m.ID] = m
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// openLanes opens the lanes to everyone known once the cluster is formed.
func (c *Cluster) openLanes(ctx context.Context) {
	select {
	case <-c.bootstrapper.Done:
	case <-ctx.Done():
		return
	}
	c.lanes.Add(c.ctx, c.id)
	f := c.identity.Get()
	ids := slices.Concat(f.Founders, slices.Collect(maps.Keys(f.Members)))
	members, _ := c.gossip.Members()
	for _, m := range members {
		if m.ClusterID == f.ClusterID {
			ids = append(ids, m.ID)
		}
	}
	for _, id := range ids {
		c.openLane(id)
	}
	c.addresses.Changed() // the members' addresses may be saved now
}

func (c *Cluster) openLane(id string) {
	select {
	case <-c.bootstrapper.Done:
	default:
		return
	}
	if id == c.id || c.addresses.IsForgotten(id) || c.lanes.Has(id) {
		return
	}
	c.lanes.Add(c.ctx, id)
	c.crashes.Watch(c.ctx, id)
}

// Formed waits until this node belongs to a cluster. It fails if the join list
// cannot be meant for this node.
func (c *Cluster) Formed(ctx context.Context) (member.Formation, error) {
	select {
	case <-c.bootstrapper.Done:
		return c.bootstrapper.Formation, nil
	case err := <-c.bootstrapper.Misled:
		return member.Formation{}, err
	case <-ctx.Done():
		return member.Formation{}, fmt.Errorf("wait for the cluster to form: %w", ctx.Err())
	case <-c.ctx.Done():
		return member.Formation{}, errors.New("wait for the cluster to form: the node is stopping")
	}
}

// Waiting describes why this node is not in a cluster yet; it is empty once the node is in one.
func (c *Cluster) Waiting() string { return c.bootstrapper.Waiting() }

// Founded notes that the groups which Formation.Bootstrap asked for exist, so
// that no later start makes them again.
func (c *Cluster) Founded() error {
	return c.identity.Update(func(f *identity.File) bool {
		was := f.Founded
		f.Founded = true
		return !was
	})
}

// Send queues a frame for a peer, in order, and never blocks. The frame belongs
// to the lane afterwards. False: the peer is down, or just went down because too
// much was waiting for it; the frame is not sent. True is no promise that it
// arrives: if it does not, PeerDown follows. To the node's own id it comes back
// by the handler on another goroutine. A frame has at most 32 MiB.
func (c *Cluster) Send(to string, frame []byte) bool { return c.lanes.Send(to, frame) }

// Give is Send for a frame that nobody else reads. Its memory is used again.
func (c *Cluster) Give(to string, frame []byte) bool { return c.lanes.Give(to, frame) }

// Buffers has memory for frames, and takes back that of frames which have come.
func (c *Cluster) Buffers() *buffer.Pool { return &c.lanes.Buffers }

// Peers are the other nodes with a lane, in order of id.
func (c *Cluster) Peers() []string {
	ids := c.lanes.Connected()
	slices.Sort(ids)
	return ids
}

// ConnectedFor is for how long this node's lane to another one has been up without a
// break; 0 if it is down.
func (c *Cluster) ConnectedFor(id string) time.Duration { return c.lanes.ConnectedFor(id) }

// Members is gossip's view of everyone, this node included, in order of id.
func (c *Cluster) Members() []member.Member {
	members, _ := c.gossip.Members()
	return members
}

// nameOf is the name of another node, as far as gossip has reported it.
func (c *Cluster) nameOf(id string) string {
	if m, ok := c.gossip.Member(id); ok {
		return m.Name
	}
	return "unknown"
}

// LookAgain has all groups look whether they need a leader.
func (c *Cluster) checkLeaders() {
	for _, g := range c.groups.all() {
		g.CheckLeader()
	}
}

// Dead reports whether a node's process has ended, for certain.
func (c *Cluster) Dead(id string) bool { return c.crashes.HasCrashed(id) }

// Absent reports whether a node is Dead, and a new probe shows that it has not restarted.
func (c *Cluster) Absent(ctx context.Context, id string) bool { return c.crashes.IsAbsent(ctx, id) }

// Silence is for how long this node has had no connection to another one, by
// whatever way; 0 if it has one. Of a node that has ended before this one began it
// is all that is known.
func (c *Cluster) Silence(id string) time.Duration { return c.crashes.Silence(id) }

// Away is for how long another node has looked for a way to this one in vain; 0 if they are
// connected, or if it may not have noticed yet that they are not.
func (c *Cluster) Away(id string) time.Duration {
	return min(c.crashes.Silence(id), c.lanes.EndedFor(id))
}

// Forget ends the lane to a node that was removed from the cluster, and its
// place in node.json.
func (c *Cluster) Forget(id string) {
	c.addresses.Forget(id)
	c.lanes.Remove(id)
	c.client.Cut(id)
	c.dialer.Forget(id)
	c.crashes.Alive(id)
}

// Meet opens the lane to a member, and remembers it. Gossip does not report a member that stopped before this
// node started.
func (c *Cluster) Meet(id string) error {
	c.openLane(id)
	return c.Remember(id)
}

// Remember durably records a member's address, if that is known. After a restart, this node may need that member's
// vote to read the metadata, so it has to dial and admit it by node.json alone.
func (c *Cluster) Remember(id string) error {
	if id == c.id {
		return nil
	}
	return c.addresses.Remember(id)
}

// HasForgotten reports whether Forget was called for a node.
func (c *Cluster) HasForgotten(id string) bool { return c.addresses.IsForgotten(id) }

// Addr is the cluster port as it is open.
func (c *Cluster) Addr() net.Addr { return c.port.Addr() }

// Advertised is the address that this node tells others.
func (c *Cluster) Advertised() string {
	if addr := c.advertised.Load(); addr != nil {
		return *addr
	}
	return c.cfg.Advertise // the port is not open yet
}

// Close closes the groups that are still open, says farewell, closes the port
// and every connection, and waits for all goroutines. ctx bounds the farewells.
func (c *Cluster) Close(ctx context.Context) error {
	var err error
	c.closed.Do(func() {
		for _, g := range c.groups.all() {
			err = errors.Join(err, g.Close(ctx))
		}
		if c.gossip != nil {
			c.gossip.Stop()
		}
		c.cancel()
		c.lanes.Close()
		c.lifelines.Close()
		c.crashes.Close()
		c.client.Close()
		if c.port != nil {
			c.port.Stop()
		}
		c.handlers.Wait()
		c.work.Wait()
		if c.wal != nil {
			err = errors.Join(err, c.wal.Close())
		}
		err = errors.Join(err, c.identity.Close())
	})
	return err
}
