// Package groups keeps a node's Raft groups in line with the metadata: which replicas the node has,
// who their members are, and who leads. It does not know what is in them, nor what clients want.
package groups

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker"
	"warren/cluster"
	"warren/cluster/member"
	"warren/cluster/placement"
	"warren/cluster/raftgroup"
	"warren/fsm/meta"
	"warren/mq"
	"warren/storage/segment"
)

const (
	// Metadata is the number of the group that has the metadata.
	Metadata mq.GroupID = 0
	// Max is how many groups of queues a cluster can have.
	Max = 1024
	// SegmentsDir is where a group's bodies are paged out to, in its folder.
	SegmentsDir = "segments"
	// replication is how many nodes hold a queue group.
	replication = 3
	// Waits before a group that could not be opened is tried again: the first,
	// and the longest.
	reopenMin = time.Second
	reopenMax = time.Minute
	// openingMax is how many groups are opened at a time after a start.
	openingMax = 4
	// closeWait is how long a group may take to close.
	closeWait = 10 * time.Second
	// currentWait is how long a change waits for current metadata. The next round tries again.
	currentWait = time.Second
)

// Keeper keeps this node's Raft groups in line with the metadata: the
// metadata says who replicates what, and is the authority.
//
// The node's own View can be arbitrarily old, so it only tells whether there may be work. The work
// is then decided on a meta.Current. An idle node therefore asks the metadata leader nothing, and the
// replicas that a node has open, elect and serve without it.
type Keeper struct {
	cluster *cluster.Cluster
	broker  *broker.Broker
	pager   *segment.Pager
	slog    *slog.Logger
	fatal   func(error)
	calls   Calls
	formed  member.Formation // set by begin, before anything else runs

	rebuilds atomic.Uint64 // that were begun
	spread   spread
	stall    stall                    // for Place
	heard    map[string]member.Member // by id, as gossip has told of them; for NoteUnserved
	stops    atomic.Bool              // this node hands over all that it leads, and ends

	mu       sync.Mutex
	meta     *raftgroup.Group
	open     map[mq.GroupID]*raftgroup.Group
	opening  map[mq.GroupID]bool // somebody is at it
	failures map[mq.GroupID]openFailure
	stuck    map[mq.GroupID]error // why damaged replicas are not rebuilt yet
	given    map[mq.GroupID]bool  // replicas that were given up, and are not removed yet
	noted    bool                 // the cluster room knows that this node's first groups exist
}

// openFailure is why a group is not open, and when it is tried again.
type openFailure struct {
	err  error
	wait time.Duration
	next time.Time
}

// New prepares a Keeper. Begin opens the first group.
func New(c *cluster.Cluster, b *broker.Broker, p *segment.Pager, calls Calls, fatal func(error), log *slog.Logger) *Keeper {
	return &Keeper{
		cluster: c, broker: b, pager: p, calls: calls, fatal: fatal, slog: log,
		open: map[mq.GroupID]*raftgroup.Group{}, opening: map[mq.GroupID]bool{}, failures: map[mq.GroupID]openFailure{},
		stuck: map[mq.GroupID]error{}, given: map[mq.GroupID]bool{}, heard: map[string]member.Member{},
	}
}

// Begin opens the metadata group. Founders of a new cluster all begin it with
// the same members; everybody else waits to be added.
func (k *Keeper) Begin(ctx context.Context, formed member.Formation) error {
	k.formed = formed
	var bootstrap []string
	if formed.Bootstrap {
		bootstrap = formed.Founders
	}
	m := k.broker.Metadata()
	group, err := k.openMetadata(ctx, metadataMachine{m}, raftgroup.Options{Bootstrap: bootstrap, Meta: true})
	if err != nil {
		return fmt.Errorf("open the metadata: %w", err)
	}
	k.mu.Lock()
	delete(k.failures, Metadata)
	k.meta = group
	k.noted = !formed.Bootstrap
	k.mu.Unlock()
	m.Start(group)
	k.standIfAlone(group)
	return nil
}

// standIfAlone spares a group whose only member is this node the wait for a
// leader that nobody else can be.
func (k *Keeper) standIfAlone(group *raftgroup.Group) {
	servers, _, err := group.Servers()
	if err == nil && len(servers) == 1 && servers[0] == (raftgroup.Server{ID: k.cluster.ID(), Voter: true}) {
		group.InjectTimeoutNow()
	}
}

// Reopen opens the groups that this node had when it stopped, without waiting
// for the metadata to say so again: their elections go on side by side with
// the metadata's. To open one is mostly to wait for the disk.
func (k *Keeper) Reopen(now time.Time) {
	var work sync.WaitGroup
	defer work.Wait()
	room := make(chan struct{}, openingMax)
	stored, err := k.cluster.StoredGroups()
	if err != nil { // Sync opens those that the metadata name
		k.slog.Warn("the replicas in the data directory cannot be listed", "err", err)
	}
	for _, gid := range stored {
		if gid < 1 || gid > Max {
			continue
		}
		id := mq.GroupID(gid)
		if k.cluster.HasLeft(uint64(id)) { // a crash may have kept some of it
			k.giveUp(id)
			if err := k.removeReplica(id); err != nil {
				k.slog.Warn("the rest of a replica that is not wanted stays for now", "group", uint64(id), "err", err)
			}
		}
		if !k.cluster.HasGroup(uint64(id)) {
			continue
		}
		room <- struct{}{}
		work.Go(func() {
			defer func() { <-room }()
			k.tryOpen(id, now)
		})
	}
}

// current confirms this node's metadata with their leader.
func (k *Keeper) current(ctx context.Context) (meta.Current, error) {
	ctx, cancel := context.WithTimeout(ctx, currentWait)
	defer cancel()
	return k.broker.Current(ctx)
}

// Sync opens the groups that the metadata gives to this node, and those that it has to give up and could
// not open yet: see Retire. A replica that is on disk opens in any case; a new one needs current metadata.
func (k *Keeper) Sync(ctx context.Context, now time.Time) error {
	v := k.broker.View()
	for _, rec := range v.Groups() {
		if k.wants(rec) && k.Get(rec.ID) == nil && k.cluster.HasGroup(uint64(rec.ID)) {
			k.tryOpen(rec.ID, now)
		}
	}
	founding := v.Initialized() && !k.hasFounded()
	if !founding && !slices.ContainsFunc(v.Groups(), func(rec meta.Group) bool { return k.lacks(v, rec) }) {
		return nil
	}
	c, err := k.current(ctx)
	if err != nil {
		return err
	}
	return k.create(ctx, c, now)
}

func (k *Keeper) wants(rec meta.Group) bool {
	return contains(rec, k.cluster.ID()) || k.Failure(rec.ID) != nil
}

// lacks reports whether this node has to create its replica of a group. So it has if the replica was opened
// after a crash that came before its first entry, and does not know the members that it begins with.
func (k *Keeper) lacks(v *meta.View, rec meta.Group) bool {
	if !k.wants(rec) {
		return false
	}
	group := k.Get(rec.ID)
	if group == nil {
		return !k.cluster.HasGroup(uint64(rec.ID))
	}
	if len(k.bootstrap(v, rec.ID)) == 0 {
		return false
	}
	servers, _, err := group.Servers()
	return err == nil && len(servers) == 0
}

// create makes the replicas that this node lacks. By an old View it would bring back a replica that it has
// given up, or found a group for the second time.
func (k *Keeper) create(ctx context.Context, c meta.Current, now time.Time) error {
	v, complete := c.View(), true
	for _, rec := range v.Groups() {
		if k.lacks(v, rec) {
			if group := k.Get(rec.ID); group != nil {
				k.reopenEmpty(context.WithoutCancel(ctx), group)
			}
			k.tryOpenWith(rec.ID, k.bootstrap(v, rec.ID), now)
		}
		complete = complete && (!contains(rec, k.cluster.ID()) || k.Get(rec.ID) != nil)
	}
	if !complete || !v.Initialized() || k.hasFounded() {
		return nil
	}
	// The groups which this node was to begin exist, and no later start may begin them again.
	if err := k.cluster.Founded(); err != nil {
		return err
	}
	k.mu.Lock()
	k.noted = true
	k.mu.Unlock()
	return nil
}

func (k *Keeper) hasFounded() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.noted
}

// tryOpen opens a replica that is on disk. One that cannot be opened keeps no other from it, and
// is tried again after a while.
func (k *Keeper) tryOpen(id mq.GroupID, now time.Time) { k.tryOpenWith(id, nil, now) }

// tryOpenWith is tryOpen for a replica that may be new. If it has no log, it begins with the members first.
func (k *Keeper) tryOpenWith(id mq.GroupID, first []string, now time.Time) {
	k.mu.Lock()
	f := k.failures[id]
	if k.open[id] != nil || k.opening[id] || now.Before(f.next) {
		k.mu.Unlock()
		return
	}
	k.opening[id] = true // a second shard would take the place of the first one, and its files
	delete(k.given, id)
	k.mu.Unlock()
	group, err := k.openOne(id, first)
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.opening, id)
	if err != nil {
		wait := min(max(2*f.wait, reopenMin), reopenMax)
		k.failures[id] = openFailure{err, wait, now.Add(wait)}
		k.slog.Error("group cannot be opened", "group", uint64(id), "err", err, "retry", wait)
		return
	}
	delete(k.failures, id)
	k.open[id] = group
}

func (k *Keeper) openOne(id mq.GroupID, first []string) (*raftgroup.Group, error) {
	folder, err := k.segments(id)
	if err != nil {
		return nil, err
	}
	s := k.broker.AddShard(id, folder)
	group, err := k.cluster.OpenGroup(uint64(id), shardMachine{s}, raftgroup.Options{
		Bootstrap: first, CheckFile: segment.CheckFile,
	})
	if err != nil {
		k.broker.RemoveShard(id)
		return nil, err
	}
	s.Start(group)
	k.standIfAlone(group)
	return group, nil
}

// segments empties the folder that a group's bodies are paged out to.
func (k *Keeper) segments(id mq.GroupID) (*segment.Folder, error) {
	return k.pager.Folder(filepath.Join(k.cluster.GroupDir(uint64(id)), SegmentsDir))
}

// bootstrap is what a group begins with on this node: its first members, if
// this node is one of them and has not begun with them before: those that founded the cluster, or those
// that the metadata name for a group that was added. A member that
// was added later begins with nothing, because the group's leader tells. Who
// its members are by now does not matter: they begin in the log. As long as the metadata do not know
// the group here, nobody can tell which of these it is; see lacks.
func (k *Keeper) bootstrap(v *meta.View, id mq.GroupID) []string {
	if v.Group(id) == nil {
		return nil
	}
	if first, added := v.FirstMembers(id); slices.Contains(first, mq.NodeID(k.cluster.ID())) {
		return IDs(first)
	} else if added {
		return nil
	}
	if k.hasFounded() || id < 1 {
		return nil
	}
	first := placement.Spread(k.formed.Founders, int(id), replication)[id-1]
	if !slices.Contains(first, k.cluster.ID()) {
		return nil
	}
	return first
}

// Layout is who replicates which group when a cluster begins.
func (k *Keeper) Layout(count int) [][]mq.NodeID {
	var out [][]mq.NodeID
	for _, replicas := range placement.Spread(k.formed.Founders, count, replication) {
		out = append(out, nodeIDs(replicas))
	}
	return out
}

// Founds reports whether the metadata leader is to make the new cluster's metadata. Only founders
// know who they are.
func (k *Keeper) Founds(c meta.Current) (bool, error) {
	if c.View().Initialized() {
		return false, nil
	}
	if len(k.formed.Founders) == 0 {
		return false, errors.New("this node leads a cluster without metadata, and is not one of its founders")
	}
	return true, nil
}

// Propose carries operations out, all of which have to succeed. It is for orders of operators; the
// metadata leader's own decisions go through its Decide.
func (k *Keeper) Propose(ctx context.Context, ops ...meta.Op) error {
	results, err := k.broker.Propose(ctx, ops...)
	for i := range results {
		err = errors.Join(err, results[i].Error())
	}
	return err
}

func contains(g meta.Group, id string) bool { return slices.Contains(g.Replicas, mq.NodeID(id)) }

// IDs are the ids of nodes as texts.
func IDs(ids []mq.NodeID) []string {
	out := make([]string, len(ids))
	for i, id := range ids {
		out[i] = string(id)
	}
	return out
}

func nodeIDs(ids []string) []mq.NodeID {
	out := make([]mq.NodeID, len(ids))
	for i, id := range ids {
		out[i] = mq.NodeID(id)
	}
	return out
}

// Get is the open replica of a group, or nil.
func (k *Keeper) Get(id mq.GroupID) *raftgroup.Group {
	k.mu.Lock()
	defer k.mu.Unlock()
	if id == Metadata {
		return k.meta
	}
	return k.open[id]
}

// Failure is why a group is not open, nil if it was not tried.
func (k *Keeper) Failure(id mq.GroupID) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.failures[id].err
}

// All lists the open groups, the metadata group first.
func (k *Keeper) All() []*raftgroup.Group {
	k.mu.Lock()
	defer k.mu.Unlock()
	var out []*raftgroup.Group
	if k.meta != nil {
		out = append(out, k.meta)
	}
	ids := make([]mq.GroupID, 0, len(k.open))
	for id := range k.open {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	for _, id := range ids {
		out = append(out, k.open[id])
	}
	return out
}

// Close closes all groups at once, the metadata group last: the others' last
// words need it.
func (k *Keeper) Close(ctx context.Context) {
	var work sync.WaitGroup
	for _, group := range k.All() {
		if group.ID() != uint64(Metadata) {
			work.Go(func() { k.closeOne(ctx, group) })
		}
	}
	work.Wait()
	if m := k.Get(Metadata); m != nil {
		k.closeOne(ctx, m)
	}
}

func (k *Keeper) closeOne(ctx context.Context, group *raftgroup.Group) {
	if err := group.Close(ctx); err != nil {
		k.slog.Warn("group closed badly", "group", group.ID(), "err", err)
	}
}

// ClusterID is the id of the cluster that this node is part of. After Begin.
func (k *Keeper) ClusterID() string { return k.formed.ClusterID }

// Rebuilds is how many rebuilds of replicas have begun.
func (k *Keeper) Rebuilds() uint64 { return k.rebuilds.Load() }
