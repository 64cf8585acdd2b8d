package cluster

import (
	"cmp"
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
	"warren/cluster/mtu"
	"warren/cluster/port"
	"warren/cluster/raftgroup"
	"warren/cluster/relay"
	"warren/cluster/rpc"
	"warren/cluster/transport"
	"warren/internal/buffer"
	"warren/storage/raftlog"
)

// walDir is the WAL's subdirectory of the data directory.
const walDir = "wal"

// Cluster is a node's membership, connections and Raft groups. It is safe for concurrent use.
type Cluster struct {
	*inspector
	cfg Config
	id  string
	log *slog.Logger

	identity          *identity.Identity
	probeIdentity     *identity.Identity // see Probe
	wal               *raftlog.WAL       // nil with LogStoreBolt
	logEnds           raftgroup.LogEnds
	handlers          *rpc.Handlers
	onTunnel          func(net.Conn) // may be nil
	client            *rpc.Client
	lanes             *lane.Lanes
	dialer            *relay.Dialer
	relay             *relay.Relay
	paths             *mtu.Checker
	stalledAddrs      sync.Map // the addresses for which checkStalledPath is running
	addresses         *member.Addresses
	gate              *admission.Gate
	groups            groupTable
	waitingPeers      waitingPeers
	crashes           *crash.Detector
	lifelines         *crash.Lifelines
	bootstrapper      *member.Bootstrapper
	priorLeases       *priorLeases
	awaitNodesUntil   func() time.Time // the same for all groups
	overwrittenCopies overwrittenCopies
	advertisedAddr    atomic.Pointer[string] // set by Start; status queries may come earlier
	bulkRate          *transport.Limiter
	fetches           transport.FetchCounters
	incoming          transport.Reservations

	// Set by Start.
	port      *port.Port
	gossip    *member.Gossip
	hasGossip atomic.Bool     // publishes gossip to callers that may precede Start
	ctx       context.Context // of all background goroutines; Close cancels it
	cancel    context.CancelFunc
	work      sync.WaitGroup
	closeOnce sync.Once

	onFullFollower func(ctx context.Context, group uint64, follower string, bytesMax int64) // may be nil
}

// New locks the data directory, and reads the node's identity and the WAL. It opens no socket. Call Handle,
// OnJoin and OnCall before Start, and always call Close.
func New(cfg Config, log *slog.Logger) (*Cluster, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("cluster config: %w", err)
	}
	id, err := identity.Open(cfg.DataDir)
	if err != nil {
		return nil, err
	}
	if cfg.Levels.Newest > 0 {
		if err := id.AdoptLevel(cfg.Levels); err != nil {
			return nil, errors.Join(err, id.Close())
		}
	}
	c := &Cluster{cfg: cfg, id: id.Get().ID, identity: id, handlers: rpc.NewHandlers(), bulkRate: &transport.Limiter{BytesPerSecond: cfg.FetchBytesPerSecond}}
	c.incoming.Usable = c.usableBytes
	c.probeIdentity = identity.Unsaved()
	if c.cfg.Name == "" {
		c.cfg.Name = c.id
	}
	c.log = log.With("id", c.id)
	if err := identity.CheckLinks(cfg.DataDir, os.Link); err != nil { // the directory was created on another disk, or by an earlier version
		c.log.Error("queue snapshots are unavailable, so the Raft log will grow without limit", "err", err)
	}
	c.priorLeases = &priorLeases{identity: id, heartbeat: c.cfg.HeartbeatTimeout, caller: c, log: c.log, confirmed: map[string]bool{}}
	if c.priorLeases.ackedPeers, err = openAckedPeers(cfg.DataDir); err != nil {
		return nil, errors.Join(err, id.Close())
	}
	if err := c.openWAL(); err != nil {
		return nil, errors.Join(err, id.Close())
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.addresses = member.NewAddresses(id, c.log)
	c.openGate()
	c.client = rpc.NewClient(c.dial)
	c.groups = groupTable{groups: map[uint64]*raftgroup.Group{}, transports: map[uint64]*transport.Transport{}, hasRun: map[uint64]bool{}, triedOpen: map[uint64]bool{}}
	c.awaitNodesUntil = sync.OnceValue(c.awaitNodesDeadline)
	c.lanes = lane.New(c.id, c.log, func(ctx context.Context, id string) (net.Conn, error) { return c.dial(ctx, id, port.RoleLane) })
	c.inspector = &inspector{id: c.id, identity: id, addresses: c.addresses, groups: &c.groups, hasGroup: c.HasGroup, peers: c.Peers, caller: c, forget: c.Forget}
	c.initRelaying()
	c.initPathChecks()
	c.crashes = crash.NewDetector(c.log)
	c.crashes.Name = c.nameOf
	c.crashes.Addrs = c.addresses.Find
	c.crashes.Dial = func(ctx context.Context, addr string) (net.Conn, error) { return c.cfg.Network.Dial(ctx, addr) }
	c.crashes.OnCrash = func(_ context.Context, id string) {
		c.client.Disconnect(id)
		c.checkLeaders()
	}
	c.crashes.LaneUp = func(id string) bool { return !c.lanes.IsDown(id) }
	c.lifelines = crash.NewLifelines()
	c.lifelines.Dial = func(ctx context.Context, id string) (net.Conn, error) {
		return c.dialDirect(ctx, id, port.RoleLifeline, func() {})
	}
	c.lifelines.LaneUp = c.lanes.IsUp
	c.lifelines.Incarnation = func(id string) port.Incarnation { return c.port.IncarnationOf(id) }
	c.lifelines.OnExit = func(id string) { c.crashes.Watch(c.ctx, id) }
	c.crashes.LifelineEnded = c.lifelines.HasEnded
	c.lanes.OnUp = c.onLaneUp
	c.lanes.OnDown = c.onLaneDown
	c.bootstrapper = member.NewBootstrapper(id, cfg.BootstrapExpect, cfg.Join, c, c.log)
	c.bootstrapper.Level = cfg.Levels.Newest
	c.bootstrapper.CheckPeers = func(ctx context.Context, running []member.Member) error { return cfg.CheckPeers(ctx, c, running) }
	c.registerCalls()
	return c, nil
}

func (c *Cluster) onLaneUp(id string) {
	c.crashes.MarkAlive(id)
	c.dialer.OnLaneUp()
	c.lifelines.Maintain(c.ctx, id)
	c.checkLeaders()
	c.work.Go(func() { c.paths.Watch(c.ctx, id) })
	c.work.Go(func() { c.requestAddresses(c.ctx, id) })
	c.work.Go(func() { c.exchangePasses(c.ctx, id) })
	c.work.Go(func() {
		if c.priorLeases.requestInvalidation(c.ctx, id) {
			c.checkLeaders()
		}
	})
}

func (c *Cluster) onLaneDown(id string) {
	c.crashes.Watch(c.ctx, id)
	c.work.Go(func() { c.paths.Watch(c.ctx, id) })
}

// openWAL opens the WAL if Config.LogStore selects it. It fails if any group's entries are in the other
// store.
func (c *Cluster) openWAL() error {
	walGroupDir, walGroups, err := c.cfg.checkLogStore()
	if err != nil || c.cfg.LogStore == LogStoreBolt {
		return err
	}
	dir := filepath.Join(c.cfg.DataDir, walDir)
	w, err := raftlog.OpenWAL(c.cfg.Background.LogFiles(), dir, raftlog.Options{
		Log: c.log, Fatal: c.cfg.Fatal, Stalls: c.cfg.Stalls, OnWrite: c.cfg.Background.NoteLogWrite, OnFull: c.cfg.Background.NoteRefusal,
		Known: walGroups, OwnThread: c.cfg.LogThread,
		FileBytes:  cmp.Or(c.cfg.LogFileBytes, raftlog.FileBytesFor(c.DiskBytes())),
		CacheBytes: min(16*c.cfg.LogCacheBytes, c.cfg.LogMemory.Limit()/2), Memory: c.cfg.LogMemory,
	})
	if err != nil {
		return err
	}
	if w.Fresh() && walGroupDir != "" {
		return errors.Join(fmt.Errorf("the log of group %s is missing from %s: restore the data directory, or start with an empty one", walGroupDir, dir),
			w.Close(), c.cfg.Files.Remove(dir)) // so that the next start fails the same way
	}
	c.wal = w
	return nil
}

// RecordLevel durably records the cluster's feature level, so that older builds refuse to start here.
func (c *Cluster) RecordLevel(used int) error { return c.identity.RecordLevel(used) }

// RecordedLevel returns the feature level of the data directory. Only members that support it can connect.
func (c *Cluster) RecordedLevel() int { return c.identity.Level() }

// ID returns the node's permanent id: 16 hex digits.
func (c *Cluster) ID() string { return c.id }

// Lineage identifies the cluster's history. It is the same on all nodes, and changes with a recovery, which
// may roll logs back.
func (c *Cluster) Lineage() string {
	f := c.identity.Get()
	return fmt.Sprint(f.ClusterID, ".", f.Incarnation)
}

// Handle sets the handler for the lanes' frames. Call it before Start.
func (c *Cluster) Handle(h lane.Handler) { c.lanes.Handler = h }

// OnJoin sets the handler for join requests. Call it before Start.
func (c *Cluster) OnJoin(h member.JoinHandler) { c.bootstrapper.OnJoin = h }

// Start opens the cluster port, and searches for other nodes until Close. ctx limits only the start. Use
// WaitFormed to wait until this node belongs to a cluster. Start may be called again after a *net.DNSError.
func (c *Cluster) Start(ctx context.Context) error {
	if c.lanes.Handler == nil {
		return errors.New("start cluster: no lane handler")
	}
	clusterPort, err := port.Listen(ctx, c.cfg.Network, c.cfg.Listen, c.identity, c.cfg.secrets(), c.gate, c.cfg.Fatal, c.log)
	if err != nil {
		return err
	}
	advertised, ip, err := member.Advertised(ctx, c.cfg.Advertise, clusterPort.Addr(), c.cfg.Join)
	if err != nil {
		clusterPort.Stop()
		return fmt.Errorf("find the advertised address: %w", err)
	}
	c.gate.Start()
	clusterPort.Levels = c.cfg.Levels
	clusterPort.Advertised.Store(&advertised)
	c.serveRoles(clusterPort)
	c.port = clusterPort
	c.advertisedAddr.Store(&advertised) // publishes c.port too
	self := member.Member{ID: c.id, Name: c.cfg.Name, Addr: advertised, Expect: c.cfg.BootstrapExpect, Level: c.cfg.Levels.Newest, Zone: c.cfg.Zone}
	self.Version, self.HoldsLevel = c.cfg.Version, c.cfg.HoldsLevel
	g, err := member.StartGossip(c.identity, self, clusterPort, ip, c.log)
	if err != nil {
		clusterPort.Stop()
		return err
	}
	c.gossip = g
	c.hasGossip.Store(true)
	c.gate.SetGossip(g)
	discovery := member.NewDiscovery(c.cfg.Join, c.cfg.Recognize, c.addresses, g, c.bootstrapper.Done, c.log)
	c.bootstrapper.Gossip, c.bootstrapper.Discovery = g, discovery
	c.log.Info("listening for cluster connections", "listen", clusterPort.Addr().String(), "advertise", advertised, "secret", len(c.cfg.Secret) > 0)
	clusterPort.Serve(c.ctx)
	c.work.Go(func() { c.followGossip(c.ctx) })
	c.work.Go(func() { discovery.Run(c.ctx) })
	c.work.Go(func() { c.addresses.Run(c.ctx, c.isMember) })
	c.work.Go(func() { c.bootstrapper.Run(c.ctx) })
	c.work.Go(func() { c.openLanes(c.ctx) })
	c.work.Go(func() { c.priorLeases.awaitExpiry(c.ctx) })
	if c.choseOwnAddress() {
		c.work.Go(func() { c.followOwnAddress(c.ctx, ip, discovery) })
	}
	return nil
}

// entryBuffers returns the pool for incoming entries. It is nil with boltdb, which never returns buffers: a
// large body would retain more memory than its request needed.
func (c *Cluster) entryBuffers() *buffer.Pool {
	if c.cfg.LogStore == LogStoreBolt {
		return nil
	}
	return c.Buffers()
}

func (c *Cluster) serveRoles(p *port.Port) {
	serveRaft := func(_ context.Context, conn net.Conn, h port.Hello) {
		err := c.priorLeases.ackedPeers.add(h.ID)
		if err == nil {
			err = rpc.Serve(conn, h, c.entryBuffers(), c.receiveRaft)
		}
		c.logConnError(h, err)
	}
	p.Accept[port.RoleControl], p.Accept[port.RoleData] = serveRaft, serveRaft
	p.Accept[port.RoleLane] = func(_ context.Context, conn net.Conn, h port.Hello) {
		if c.addresses.IsForgotten(h.ID) {
			return // a removed node learns of its removal through a call instead
		}
		notifier := port.NotifyOnClose(conn)
		c.lanes.Accept(c.ctx, notifier, h.ID)
		select { // the port closes the connection when this function returns
		case <-notifier.Closed:
		case <-c.ctx.Done(): // the lane may never take over the connection
		}
	}
	p.Accept[port.RoleBulk] = func(_ context.Context, conn net.Conn, h port.Hello) {
		c.logConnError(h, transport.ServeBulk(conn, c.groups.transport))
	}
	p.Accept[port.RoleLifeline] = func(_ context.Context, conn net.Conn, _ port.Hello) { crash.Drain(conn) }
	c.relay.Connect = p.DialRaw
	p.Accept[port.RoleRelay] = c.relay.Serve
	p.Accept[port.RoleCall] = func(ctx context.Context, conn net.Conn, h port.Hello) {
		c.logConnError(h, rpc.Serve(conn, h, nil, func(q rpc.Request) { c.handlers.Handle(ctx, q) }))
	}
	p.Accept[port.RoleTunnel] = func(_ context.Context, conn net.Conn, h port.Hello) {
		c.serveTunnel(conn, h, p.HasCurrentSecret(conn))
	}
	p.OnHello = c.onHello
	p.OnStall = c.checkStalledPath
	p.NeedsSmallSegments = c.paths.NeedsSmallSegments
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
		t = c.groups.transport(q.Head.Group) // the group may have opened before the peer was recorded as waiting
	}
	if t == nil {
		q.Respond(nil, fmt.Errorf("%w: %d", transport.ErrNoGroup, q.Head.Group))
		return
	}
	t.Receive(q)
}

// onHello records the address in a peer's hello, which is newer than any gossip.
func (c *Cluster) onHello(id, addr string) {
	if c.addresses.Confirm(id, addr) {
		c.lanes.Redial(id)
	}
}

// isMember reports whether id is known to belong to this node's cluster.
func (c *Cluster) isMember(id string) bool {
	f := c.identity.Get()
	if _, known := f.Members[id]; known || slices.Contains(f.InitialMembers, id) {
		return id != f.ID
	}
	m, ok := c.gossip.Member(id)
	return ok && m.ClusterID == f.ClusterID
}

// followGossip updates the addresses, and the lanes once the cluster is formed, from gossip.
func (c *Cluster) followGossip(ctx context.Context) {
	previous := map[string]member.Member{}
	for {
		members, changed := c.gossip.Members()
		ownClusterID := c.identity.Get().ClusterID
		for _, m := range members {
			if m.ID == c.id || !m.Alive {
				continue
			}
			if old := previous[m.ID]; old.Addr != m.Addr || old.Seen != m.Seen || !old.Alive {
				newAddr, newSeen := c.addresses.Hint(m.ID, m.Addr), c.addresses.Hint(m.ID, m.Seen)
				if newAddr || newSeen {
					c.lanes.Redial(m.ID)
				}
			}
			if ownClusterID != "" && m.ClusterID == ownClusterID {
				if previous[m.ID].ClusterID != ownClusterID { // it was not a member when its address was learned
					c.addresses.MarkDirty()
				}
				c.openLane(m.ID)
			}
		}
		clear(previous)
		for _, m := range members {
			previous[m.ID] = m
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// openLanes opens the lanes to all known members once the cluster is formed.
func (c *Cluster) openLanes(ctx context.Context) {
	select {
	case <-c.bootstrapper.Done:
	case <-ctx.Done():
		return
	}
	c.lanes.Add(c.ctx, c.id)
	f := c.identity.Get()
	ids := slices.Concat(f.InitialMembers, slices.Collect(maps.Keys(f.Members)))
	members, _ := c.gossip.Members()
	for _, m := range members {
		if m.ClusterID == f.ClusterID {
			ids = append(ids, m.ID)
		}
	}
	for _, id := range ids {
		c.openLane(id)
	}
	c.addresses.MarkDirty() // the members' addresses may be saved now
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

// WaitFormed waits until this node belongs to a cluster. It fails if this node cannot join the nodes of its join
// list.
func (c *Cluster) WaitFormed(ctx context.Context) (member.Formation, error) {
	select {
	case <-c.bootstrapper.Done:
		return c.bootstrapper.Formation, nil
	case err := <-c.bootstrapper.Failed:
		return member.Formation{}, err
	case <-ctx.Done():
		return member.Formation{}, fmt.Errorf("wait for the cluster to form: %w", ctx.Err())
	case <-c.ctx.Done():
		return member.Formation{}, errors.New("wait for the cluster to form: the node is stopping")
	}
}

// Waiting explains why a new node has no metadata; see member.Bootstrapper.Waiting.
func (c *Cluster) Waiting() member.Wait { return c.bootstrapper.Waiting() }

// MarkBootstrapped records that the groups requested by Formation.Bootstrap exist, so that no later start
// creates them again.
func (c *Cluster) MarkBootstrapped() error {
	return c.identity.Update(func(f *identity.File) bool {
		alreadyMarked := f.Bootstrapped
		f.Bootstrapped = true
		return !alreadyMarked
	})
}

// Send queues a frame of at most 32 MiB for a peer, in order, and never blocks. The lane takes ownership of
// the frame. It returns false, and sends nothing, if the peer is down. True does not guarantee delivery, but
// a loss is followed by PeerDown. A frame to this node's own id never reaches the handler within the call.
func (c *Cluster) Send(to string, frame []byte) bool { return c.lanes.Send(to, frame) }

// SendOwned is like Send, for a frame that has no other readers. Its memory is reused.
func (c *Cluster) SendOwned(to string, frame []byte) bool { return c.lanes.SendOwned(to, frame) }

// RunDirect calls send, and may then handle this node's frames to itself; see lane.Lanes.RunDirect.
func (c *Cluster) RunDirect(send func()) { c.lanes.RunDirect(send) }

// Buffers returns the pool for frames. Received frames may be returned to it.
func (c *Cluster) Buffers() *buffer.Pool { return &c.lanes.Buffers }

// Peers returns the other nodes whose lane is up, sorted by id.
func (c *Cluster) Peers() []string {
	ids := c.lanes.Connected()
	slices.Sort(ids)
	return ids
}

// ConnectedFor returns how long the lane to a node has been up continuously, or 0 if it is down.
func (c *Cluster) ConnectedFor(id string) time.Duration { return c.lanes.ConnectedFor(id) }

// Members returns gossip's view of all nodes, including this one, sorted by id. It is empty before Start.
func (c *Cluster) Members() []member.Member {
	if !c.hasGossip.Load() {
		return nil
	}
	members, _ := c.gossip.Members()
	return members
}

func (c *Cluster) nameOf(id string) string {
	if m, ok := c.gossip.Member(id); ok {
		return m.Name
	}
	return "unknown"
}

// checkLeaders makes all groups check whether they need a leader.
func (c *Cluster) checkLeaders() {
	for _, g := range c.groups.all() {
		g.CheckLeader()
	}
}

// HasCrashed reports whether a node's process has certainly exited.
func (c *Cluster) HasCrashed(id string) bool { return c.crashes.HasCrashed(id) }

// IsAbsent reports whether a node's process has exited, and a new probe shows that it has not restarted.
func (c *Cluster) IsAbsent(ctx context.Context, id string) bool { return c.crashes.IsAbsent(ctx, id) }

// UnreachableFor returns how long this node has had no connection to node id, direct or relayed, or 0 if it
// has one. For a node that exited before this node started, this is the only evidence that it is down.
func (c *Cluster) UnreachableFor(id string) time.Duration { return c.crashes.UnreachableFor(id) }

// DisconnectedFor returns how long another node has been trying to reconnect to this one. It is 0 if they are
// connected, or if the node may not have noticed the disconnection yet.
func (c *Cluster) DisconnectedFor(id string) time.Duration {
	return min(c.crashes.UnreachableFor(id), c.lanes.DisconnectedFor(id))
}

// Forget closes the lane to a node that was removed from the cluster, and removes it from node.json.
func (c *Cluster) Forget(id string) {
	c.addresses.Forget(id)
	c.lanes.Remove(id)
	c.client.Disconnect(id)
	c.dialer.Forget(id)
	c.crashes.MarkAlive(id)
}

// ConnectMember opens the lane to a member, and calls SaveAddress. It is needed because gossip does not
// report a member that stopped before this node started.
func (c *Cluster) ConnectMember(id string) error {
	c.openLane(id)
	return c.SaveAddress(id)
}

// SaveAddress durably records a member's address, if the address is known. After a restart, this node may need
// the member's vote before it can read the metadata, so node.json must suffice to dial and admit the member.
func (c *Cluster) SaveAddress(id string) error {
	if id == c.id {
		return nil
	}
	return c.addresses.SaveMember(id)
}

// HasForgotten reports whether Forget was called for a node.
func (c *Cluster) HasForgotten(id string) bool { return c.addresses.IsForgotten(id) }

// Addr returns the address of the cluster port's listener.
func (c *Cluster) Addr() net.Addr { return c.port.Addr() }

// Advertised returns the address that this node advertises.
func (c *Cluster) Advertised() string {
	if addr := c.advertisedAddr.Load(); addr != nil {
		return *addr
	}
	return c.cfg.Advertise // the port is not open yet
}

// Close closes the open groups, leaves gossip, closes the port and every connection, and waits for all
// goroutines. ctx limits the leadership transfers.
func (c *Cluster) Close(ctx context.Context) error {
	var err error
	c.closeOnce.Do(func() {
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
