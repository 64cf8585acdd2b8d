package cluster

import (
	"cmp"
	"context"
	"errors"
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

// groupTable holds the node's open groups, and the transports to which requests are routed. A group's Raft
// instance can be restarted in place; each lifetime of it is called a run. Between two runs, the group has no
// transport.
type groupTable struct {
	mu         sync.Mutex
	groups     map[uint64]*raftgroup.Group // nil while the group is being opened
	transports map[uint64]*transport.Transport
	hasRun     map[uint64]bool // whether this process has run a group's Raft before
	triedOpen  map[uint64]bool // whether an attempt to open a group has ended
}

// lastRun returns the latest time at which a group's previous run of Raft can have ended, and whether it was
// in this process. A run in another process had ended when this one locked the data directory.
func (t *groupTable) lastRun(gid uint64, lockedAt time.Time) (endedAt time.Time, inThisProcess bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.hasRun[gid] {
		return time.Now(), true
	}
	return lockedAt, false
}

// allTransports returns the transports of all active runs.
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
	t.triedOpen[gid] = true
	if g == nil {
		delete(t.groups, gid)
		return
	}
	t.groups[gid] = g
}

// isFirstOpenPending reports whether this process has yet to open a group. A node that has failed to open its
// metadata opens no other group.
func (t *groupTable) isFirstOpenPending(gid uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	lacksMetadata := t.triedOpen[0] && t.groups[0] == nil
	return !t.triedOpen[gid] && !lacksMetadata
}

// get returns an open group, or nil.
func (t *groupTable) get(gid uint64) *raftgroup.Group {
	t.mu.Lock()
	defer t.mu.Unlock()
	if g := t.groups[gid]; g != nil && !g.IsClosing() {
		return g
	}
	return nil
}

// all returns the open groups, sorted by number.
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
	t.hasRun[tr.Group] = true
}

// deregister removes tr, unless a later run's transport has replaced it.
func (t *groupTable) deregister(tr *transport.Transport) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.transports[tr.Group] == tr {
		delete(t.transports, tr.Group)
	}
}

// newTransport creates and registers the transport for one run of a group's Raft. The previous run may have
// promised a leader not to vote for another node (transport.VotePromise). The new run does not know that
// leader, so it withholds all votes for a period that starts at the end of the previous run. lockedAt is the
// time since which no other process has run this replica, or zero if none ever did.
func (c *Cluster) newTransport(gid uint64, health *transport.Health, lockedAt time.Time, snapshots *snapshot.Store, o raftgroup.Options) *transport.Transport {
	endedAt, inThisProcess := c.groups.lastRun(gid, lockedAt)
	p := transport.NewVotePromise(c.cfg.HeartbeatTimeout, endedAt, c.crashes.HasCrashed)
	if !inThisProcess {
		p.PriorReleased = c.priorLeases.releasedSince
	}
	voters, buffers := p.Voters, c.entryBuffers()
	if gid == 0 {
		voters = nil  // metadata changes wait for every node, so no follower may be treated as spare
		buffers = nil // the metadata group's log is always a Bolt file, which never returns buffers
	}
	t := transport.New(transport.Options{
		Group: gid, Node: c.id, Health: health, Votes: p, Client: c.client, OnClose: c.groups.deregister,
		CallTimeout: max(c.cfg.HeartbeatTimeout, time.Second), Log: c.log.With("group", gid),
		Reachable: c.crashes.LaneUp, Voters: voters, Buffers: buffers, Limits: c.cfg.Tuning.Limits,
		FollowerReads:     o.FollowerReads,
		HeartbeatInterval: c.cfg.HeartbeatTimeout / transport.HeartbeatsPerTimeout,
		Snapshots:         snapshots, Rate: c.bulkRate, Fetches: &c.fetches, Reservations: &c.incoming,
		DialBulk: func(ctx context.Context, id string) (net.Conn, error) { return c.dial(ctx, id, port.RoleBulk) },
	})
	c.groups.register(t)
	c.notifyOpen(gid)
	return t
}

// OpenGroup opens and starts this node's replica of a group, with the state in the data directory. It runs
// until the group or the Cluster is closed.
func (c *Cluster) OpenGroup(gid uint64, m raftgroup.Machine, o raftgroup.Options) (*raftgroup.Group, error) {
	if err := c.groups.reserve(gid); err != nil {
		return nil, err
	}
	dir := c.folder()
	var lockedAt time.Time
	if dir.Has(gid) && len(o.Bootstrap) != 1 {
		lockedAt = c.identity.LockedAt
	}
	env := c.environment()
	env.Heartbeat, env.Report, env.Terms = c.cfg.HeartbeatTimeout, c.requestReport, c.newestTerm
	env.SaveCopy, env.Survey, env.DiskBytes = c.saveOverwritten, c.survey, c.DiskBytes()
	if deadline := c.awaitNodesUntil(); !lockedAt.IsZero() {
		env.AwaitNodesUntil = deadline
	}
	env.Tuning, env.Memory, env.LogEnds = c.cfg.Tuning, c.cfg.LogMemory, &c.logEnds
	env.Transport = func(gid uint64, s *transport.Health, snapshots *snapshot.Store) raftgroup.Transport {
		return c.newTransport(gid, s, lockedAt, snapshots, o)
	}
	g, err := raftgroup.Open(context.WithoutCancel(c.ctx), env, gid, m, o)
	c.groups.put(gid, g)
	if err == nil {
		g.CheckLeader() // the group missed any notifications while it was opening
	}
	return g, err
}

// environment returns a group's Environment with only the storage fields set.
func (c *Cluster) environment() raftgroup.Environment {
	return raftgroup.Environment{
		Node:       c.id,
		Folder:     c.folder(),
		Files:      c.cfg.Files,
		Background: c.cfg.Background,
		Log:        c.log,
		Fatal:      c.cfg.Fatal,
		Stalls:     c.cfg.Stalls,
		CacheMax:   c.cfg.LogCacheBytes,
		WAL:        c.wal,
	}
}

// folder returns the directory of all groups.
func (c *Cluster) folder() raftgroup.Folder {
	return raftgroup.Folder(filepath.Join(c.cfg.DataDir, identity.GroupsDir))
}

// GroupDir returns a group's directory, in which its Machine may also keep files.
func (c *Cluster) GroupDir(gid uint64) string {
	return c.folder().Dir(gid)
}

// StoredGroups returns the groups that have a directory in the data directory, in ascending order.
func (c *Cluster) StoredGroups() (gids []uint64, err error) {
	return storedGroups(string(c.folder()))
}

func storedGroups(folder string) (gids []uint64, err error) {
	entries, err := os.ReadDir(folder)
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
	return c.folder().Has(gid) && !c.folder().HasLeft(gid)
}

// HasLeft reports whether this node has left a group, and keeps only its term and vote.
func (c *Cluster) HasLeft(gid uint64) bool { return c.folder().HasLeft(gid) }

// LeaveGroup removes this node's replica of a group, which must be closed. See raftgroup.Folder.Leave for the
// preconditions.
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

// EraseGroup is like LeaveGroup, but also removes the term and the vote. It is for a group that the cluster has
// never had, so that no election counts that vote.
func (c *Cluster) EraseGroup(gid uint64) error {
	if err := c.LeaveGroup(gid); err != nil {
		return err
	}
	dir := c.GroupDir(gid)
	return errors.Join(os.RemoveAll(dir), c.cfg.Files.Remove(dir), vfs.OS{}.SyncDir(string(c.folder())))
}

// Rebuild durably records that this node's replica of a group must be rebuilt from its peers, and reports
// whether this call starts the rebuild. The next OpenGroup removes the log and snapshots, and the leader
// refills them. A crash does not cancel the rebuild.
//
// The replica may have lost entries that were committed with its acknowledgement. This is safe because it
// neither votes nor campaigns until it has those entries again. Every leader is therefore elected by a
// majority of other replicas, at least one of which has each committed entry. The replica keeps its term and
// its vote. It becomes healthy only after it has applied the newest entry that a leader had after the rebuild
// started (Group.awaitRebuilt), which covers every entry that it acknowledged before. docs/internals/adr has
// the full argument.
func (c *Cluster) Rebuild(gid uint64, reason error) (started bool, err error) {
	started, err = c.folder().MarkForRebuild(gid, reason)
	if started {
		c.log.Warn("rebuilding the replica from its peers", "group", gid, "err", reason)
	}
	return started, err
}
