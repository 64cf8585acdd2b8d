package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"warren/cluster/identity"
	"warren/cluster/port"
	"warren/cluster/raftgroup"
	"warren/cluster/transport"
	"warren/storage/snapshot"
	"warren/storage/vfs"
)

// groupTable is the node's open groups, and the transports that requests find
// them by. A group without a transport is between two runs of its Raft.
type groupTable struct {
	mu         sync.Mutex
	groups     map[uint64]*raftgroup.Group // nil while the group is being opened
	transports map[uint64]*transport.Transport
	ran        map[uint64]bool // whether this process has run a group's Raft before
}

// lastRun is when the last run of a group's Raft had ended at the latest, and whether
// it was this process's. Another process's had ended when this one got the data
// directory.
func (t *groupTable) lastRun(gid uint64, locked time.Time) (ended time.Time, own bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ran[gid] {
		return time.Now(), true
	}
	return locked, false
}

// allTransports are those of all runs of Raft that go on.
func (t *groupTable) allTransports() []*transport.Transport {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.transports))
}

func (t *groupTable) reserve(gid uint64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if old, ok := t.groups[gid]; ok && (old == nil || !old.IsClosing()) {
		return fmt.Errorf("group %d is open already", gid)
	}
	t.groups[gid] = nil
	return nil
}

func (t *groupTable) put(gid uint64, g *raftgroup.Group) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if g == nil {
		delete(t.groups, gid)
		return
	}
	t.groups[gid] = g
}

// get is an open group, or nil.
func (t *groupTable) get(gid uint64) *raftgroup.Group {
	t.mu.Lock()
	defer t.mu.Unlock()
	if g := t.groups[gid]; g != nil && !g.IsClosing() {
		return g
	}
	return nil
}

// all are the open groups in order of their number.
func (t *groupTable) all() []*raftgroup.Group {
	t.mu.Lock()
	defer t.mu.Unlock()
	open := slices.DeleteFunc(slices.Collect(maps.Values(t.groups)), func(g *raftgroup.Group) bool {
		return g == nil || g.IsClosing()
	})
	slices.SortFunc(open, func(a, b *raftgroup.Group) int { return cmp.Compare(a.ID(), b.ID()) })
	return open
}

func (t *groupTable) transport(gid uint64) *transport.Transport {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.transports[gid]
}

func (t *groupTable) register(tr *transport.Transport) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.transports[tr.Group] = tr
	t.ran[tr.Group] = true
}

// deregister takes tr out, unless a later run's transport has its place.
func (t *groupTable) deregister(tr *transport.Transport) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.transports[tr.Group] == tr {
		delete(t.transports, tr.Group)
	}
}

// New makes and registers a transport for one run of a group's Raft. The run
// before it may have promised its vote to a leader that this one does not know, and
// has heard nothing of that since it ended. locked is since when no other process runs
// this replica; the zero time if none ever did.
func (c *Cluster) newTransport(gid uint64, s *transport.Health, locked time.Time, snapshots *snapshot.Store) *transport.Transport {
	ended, own := c.groups.lastRun(gid, locked)
	p := transport.NewVotePromise(c.cfg.HeartbeatTimeout, ended, c.crashes.HasCrashed)
	p.ShortLeases = c.shortLeases
	if !own {
		p.Voided = c.priorLeases.releasedSince
	}
	voters, buffers := p.Voters, c.entryBuffers()
	if gid == 0 {
		voters = nil  // a change of the metadata waits for every node
		buffers = nil // its log is always a log.bolt
	}
	t := transport.New(transport.Options{
		Group: gid, Node: c.id, Health: s, Votes: p, Callers: c.client, Closed: c.groups.deregister,
		CallMax: max(c.cfg.HeartbeatTimeout, time.Second), Log: c.log.With("group", gid),
		Reachable: c.crashes.LaneUp, Voters: voters, Buffers: buffers,
		Stamps:    func() bool { return c.cfg.Stamps > 0 && c.identity.Level() >= c.cfg.Stamps },
		Snapshots: snapshots, Rate: c.bulkRate, Fetches: &c.fetches, KeepsUp: c.cfg.Retains != nil && c.cfg.Retains(gid),
		FreeBytes: func() (uint64, error) { free, _, err := vfs.Space(c.cfg.DataDir); return free, err },
		DialBulk:  func(ctx context.Context, id string) (net.Conn, error) { return c.dial(ctx, id, port.RoleBulk) },
	})
	c.groups.register(t)
	c.notifyOpen(gid)
	return t
}

// OpenGroup opens the node's replica of a group, with the state that the data
// directory has of it, and starts it. Close ends it; so does the Cluster's.
func (c *Cluster) OpenGroup(gid uint64, m raftgroup.Machine, o raftgroup.Options) (*raftgroup.Group, error) {
	if err := c.groups.reserve(gid); err != nil {
		return nil, err
	}
	dir := c.folder()
	var locked time.Time
	if dir.Has(gid) && len(o.Bootstrap) != 1 {
		locked = c.identity.Locked
	}
	env := c.environment()
	env.Heartbeat, env.Report, env.Terms = c.cfg.HeartbeatTimeout, c.requestReport, c.newestTerm
	env.SaveCopy = c.saveOverwritten
	env.Tuning, env.Memory = c.cfg.Tuning, c.cfg.LogMemory
	env.Transport = func(gid uint64, s *transport.Health, snapshots *snapshot.Store) raftgroup.Transport {
		return c.newTransport(gid, s, locked, snapshots)
	}
	g, err := raftgroup.Open(context.WithoutCancel(c.ctx), env, gid, m, o)
	c.groups.put(gid, g)
	if err == nil {
		g.CheckLeader() // nobody could tell it the news before
	}
	return g, err
}

// environment is what a group needs of the node's disk.
func (c *Cluster) environment() raftgroup.Environment {
	return raftgroup.Environment{Node: c.id, Folder: c.folder(), Files: c.cfg.Files, Log: c.log, Fatal: c.cfg.Fatal, CacheMax: c.cfg.LogCacheBytes, WAL: c.wal}
}

// folder is the one of all groups.
func (c *Cluster) folder() raftgroup.Folder {
	return raftgroup.Folder(filepath.Join(c.cfg.DataDir, identity.GroupsDir))
}

// GroupDir is the folder of a group in the data directory, for what its Machine
// keeps there next to what the cluster does.
func (c *Cluster) GroupDir(gid uint64) string {
	return c.folder().Dir(gid)
}

// StoredGroups returns the groups that have a folder in the data directory, in ascending order.
func (c *Cluster) StoredGroups() (gids []uint64, err error) {
	entries, err := os.ReadDir(string(c.folder()))
	for _, e := range entries {
		if gid, err := strconv.ParseUint(e.Name(), 16, 64); err == nil {
			gids = append(gids, gid)
		}
	}
	slices.Sort(gids)
	return slices.Compact(gids), err
}

// HasGroup reports whether the data directory has a replica of a group, damaged or not.
func (c *Cluster) HasGroup(gid uint64) bool {
	return c.folder().Has(gid) && !c.folder().Left(gid)
}

// HasLeft reports whether the data directory has no more of a group than what it promised.
func (c *Cluster) HasLeft(gid uint64) bool { return c.folder().Left(gid) }

// LeaveGroup removes this node's replica of a group, which is closed; see raftgroup.Folder.Leave for
// when that is allowed.
func (c *Cluster) LeaveGroup(gid uint64) error {
	if err := c.groups.reserve(gid); err != nil {
		return err
	}
	defer c.groups.put(gid, nil)
	log := c.log.With("group", gid)
	if err := c.folder().Leave(c.environment(), gid, log); err != nil {
		return fmt.Errorf("remove the replica of group %d: %w", gid, err)
	}
	log.Info("removed this node's replica of the Raft group")
	return nil
}

// Rebuild notes, durably, that this node's replica of a group is to be rebuilt
// from its peers. The next OpenGroup removes what there is of its log and
// snapshots, and the leader brings it up; no crash on the way ends that.
//
// Why this is safe. The replica may have acknowledged entries that it has no
// more, and others were committed by counting it. Until it has them again it
// does not vote and does not stand, so that every leader is elected by a
// majority of which it is no part; such a majority meets every majority that
// committed something in another replica, which has the entry. It keeps its
// term and its vote. And it is whole again not before it has applied the newest
// entry that a leader had after the rebuild began (Group.refill): all that
// anybody can count it for lies at or below that one. docs/internals/adr has the argument
// in full.
//
// It answers whether the rebuild begins with this: one may have begun before.
func (c *Cluster) Rebuild(gid uint64, why error) (started bool, err error) {
	started, err = c.folder().NoteRebuild(gid, why)
	if started {
		c.log.Warn("rebuilding the replica from its peers", "group", gid, "err", why)
	}
	return started, err
}
