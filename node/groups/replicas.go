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
	"warren/broker/shard"
	"warren/broker/stream/streamlog"
	"warren/cluster"
	"warren/cluster/member"
	"warren/cluster/raftgroup"
	"warren/fsm/meta"
	"warren/internal/descriptors"
	"warren/mq"
	"warren/storage/segment"
	"warren/storage/snapshot"
	"warren/storage/streamfile"
	"warren/storage/vfs"
)

const (
	// Metadata is the ID of the metadata group.
	Metadata mq.GroupID = 0
	// Max is the maximum number of queue groups in a cluster.
	Max = 1024
	// SegmentsDir is the subdirectory of a group's directory that message bodies are paged out to.
	SegmentsDir = "segments"
	// StreamsDir is the subdirectory of a stream group's directory that holds its segments.
	StreamsDir = "streams"
	// Bounds of the backoff after a group fails to open.
	reopenBackoffMin = time.Second
	reopenBackoffMax = time.Minute
	// openingMax is the number of groups that are opened concurrently at startup.
	openingMax = 4
	// closeTimeout is how long a group may take to close.
	closeTimeout = 10 * time.Second
	// currentTimeout is how long a change waits for current metadata. The next round retries.
	currentTimeout = time.Second
)

// Replicas opens, rebuilds and removes this node's replicas, as the metadata assigns them.
type Replicas struct {
	host
	pager       *segment.Pager
	files       vfs.FS
	streamFiles *streamfile.Cache
	fatal       func(error)
	formation   member.Formation // set by Start, before any other method is called

	rebuilds atomic.Uint64 // number of rebuilds started
	stopping atomic.Bool   // the node is transferring its leaderships and shutting down

	mu              sync.Mutex
	meta            *raftgroup.Group
	openGroups      map[mq.GroupID]*raftgroup.Group
	busyGroups      map[mq.GroupID]bool // being opened or removed
	failures        map[mq.GroupID]openFailure
	rebuildErrs     map[mq.GroupID]error // why damaged replicas are not rebuilt yet
	pendingDeletion map[mq.GroupID]bool  // closed replicas whose files are not deleted yet
	bootstrapped    bool                 // the cluster has recorded that this node's initial groups exist
}

// openFailure records why a group failed to open and when to retry.
type openFailure struct {
	err     error
	backoff time.Duration
	retryAt time.Time
}

// NewReplicas returns a node's Replicas. No replica is open until Start is called.
func NewReplicas(c *cluster.Cluster, b *broker.Broker, p *segment.Pager, files vfs.FS, fatal func(error), log *slog.Logger) *Replicas {
	return &Replicas{
		host: host{c, b, log}, pager: p, files: files, fatal: fatal,
		streamFiles: streamfile.NewCache(files, descriptors.Current().StreamFiles()),
		openGroups:  map[mq.GroupID]*raftgroup.Group{}, busyGroups: map[mq.GroupID]bool{}, failures: map[mq.GroupID]openFailure{},
		rebuildErrs: map[mq.GroupID]error{}, pendingDeletion: map[mq.GroupID]bool{},
	}
}

// Start opens the metadata group. The initial members of a new cluster all bootstrap it with the same
// configuration; other nodes wait to be added.
func (r *Replicas) Start(ctx context.Context, formation member.Formation) error {
	r.formation = formation
	var bootstrap []string
	if formation.Bootstrap {
		bootstrap = formation.InitialMembers
	}
	m := r.broker.Metadata()
	group, err := r.openMetadata(ctx, metadataMachine{m}, raftgroup.Options{Bootstrap: bootstrap, Meta: true})
	if err != nil {
		return fmt.Errorf("open the metadata: %w", err)
	}
	r.mu.Lock()
	delete(r.failures, Metadata)
	r.meta = group
	r.bootstrapped = !formation.Bootstrap
	r.mu.Unlock()
	m.Start(group)
	r.campaignIfAlone(group)
	return nil
}

// campaignIfAlone starts an election immediately if this node is the group's only member, since no other node
// can become leader.
func (r *Replicas) campaignIfAlone(group *raftgroup.Group) {
	servers, _, err := group.Servers()
	if err == nil && len(servers) == 1 && servers[0] == (raftgroup.Server{ID: r.cluster.ID(), Voter: true}) {
		group.InjectTimeoutNow()
	}
}

// Reopen opens the groups that this node had when it stopped. It does not wait for the metadata, so their
// elections run concurrently with the metadata group's. Opening a group is mostly disk-bound.
func (r *Replicas) Reopen(now time.Time) {
	var work sync.WaitGroup
	defer work.Wait()
	slots := make(chan struct{}, openingMax)
	storedIDs, err := r.cluster.StoredGroups()
	if err != nil { // Sync opens the groups listed in the metadata
		r.slog.Warn("failed to list the replicas in the data directory", "err", err)
	}
	for _, gid := range storedIDs {
		if first := uint64(mq.FirstStreamGroup); (gid < 1 || gid > Max) && (gid < first || gid >= first+autoGroupsMax) {
			continue
		}
		id := mq.GroupID(gid)
		if r.cluster.HasLeft(uint64(id)) { // a crash may have left some of its files
			r.markForDeletion(id)
			if err := r.removeReplica(id); err != nil {
				r.slog.Warn("failed to delete the files of a removed replica", "group", uint64(id), "err", err)
			}
		}
		if !r.cluster.HasGroup(uint64(id)) {
			continue
		}
		slots <- struct{}{}
		work.Go(func() {
			defer func() { <-slots }()
			r.tryOpen(id, now)
		})
	}
}

// Sync opens the groups that the metadata assigns to this node, and those that it must retire but has failed
// to open (see Retire). A replica on disk is always opened; creating one requires current metadata.
func (r *Replicas) Sync(ctx context.Context, now time.Time) error {
	v := r.broker.View()
	for _, rec := range v.Groups() {
		if r.shouldOpen(rec) && r.Get(rec.ID) == nil && r.cluster.HasGroup(uint64(rec.ID)) {
			r.tryOpen(rec.ID, now)
		}
	}
	bootstrapping := v.Initialized() && !r.hasBootstrapped()
	if !bootstrapping && !slices.ContainsFunc(v.Groups(), func(rec meta.Group) bool { return r.needsCreate(v, rec) }) {
		return nil
	}
	c, err := r.currentView(ctx)
	if err != nil {
		return err
	}
	return r.createMissing(ctx, c, now)
}

func (r *Replicas) shouldOpen(rec meta.Group) bool {
	return hasReplicaOn(rec, r.cluster.ID()) || r.Failure(rec.ID) != nil
}

// needsCreate reports whether this node must create its replica of a group. That includes a replica that was
// reopened after a crash before its first entry, and so does not know its initial members.
func (r *Replicas) needsCreate(v *meta.View, rec meta.Group) bool {
	if !r.shouldOpen(rec) {
		return false
	}
	group := r.Get(rec.ID)
	if group == nil {
		return !r.cluster.HasGroup(uint64(rec.ID))
	}
	if len(r.bootstrapMembers(v, rec.ID)) == 0 {
		return false
	}
	servers, _, err := group.Servers()
	return err == nil && len(servers) == 0
}

// createMissing creates the missing replicas. It requires current metadata: with a stale View it could
// recreate a retired replica or bootstrap a group twice.
func (r *Replicas) createMissing(ctx context.Context, c meta.Current, now time.Time) error {
	v, complete := c.View(), true
	for _, rec := range v.Groups() {
		if r.needsCreate(v, rec) {
			if group := r.Get(rec.ID); group != nil {
				r.closeForRebuild(context.WithoutCancel(ctx), group)
			}
			r.tryOpenWith(rec.ID, r.bootstrapMembers(v, rec.ID), now)
		}
		complete = complete && (!hasReplicaOn(rec, r.cluster.ID()) || r.Get(rec.ID) != nil)
	}
	if !complete || !v.Initialized() || r.hasBootstrapped() {
		return nil
	}
	// The groups that this node had to bootstrap exist. A later start must not bootstrap them again.
	if err := r.cluster.MarkBootstrapped(); err != nil {
		return err
	}
	r.mu.Lock()
	r.bootstrapped = true
	r.mu.Unlock()
	return nil
}

func (r *Replicas) hasBootstrapped() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.bootstrapped
}

// tryOpen opens a replica that is on disk. A failure is retried with backoff and affects no other replica.
func (r *Replicas) tryOpen(id mq.GroupID, now time.Time) { r.tryOpenWith(id, nil, now) }

// tryOpenWith opens a replica, or creates it if it does not exist. A replica without a log is bootstrapped
// with the members in initial.
func (r *Replicas) tryOpenWith(id mq.GroupID, initial []string, now time.Time) {
	r.mu.Lock()
	f := r.failures[id]
	if r.openGroups[id] != nil || r.busyGroups[id] || now.Before(f.retryAt) {
		r.mu.Unlock()
		return
	}
	r.busyGroups[id] = true // a second shard would replace the first and its files
	delete(r.pendingDeletion, id)
	r.mu.Unlock()
	group, err := r.openOne(id, initial)
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.busyGroups, id)
	if err != nil {
		wait := min(max(2*f.backoff, reopenBackoffMin), reopenBackoffMax)
		r.failures[id] = openFailure{err, wait, now.Add(wait)}
		r.slog.Error("failed to open a Raft group", "group", uint64(id), "err", err, "retry", wait)
		return
	}
	delete(r.failures, id)
	r.openGroups[id] = group
}

func (r *Replicas) openOne(id mq.GroupID, initial []string) (*raftgroup.Group, error) {
	s, check, err := r.addShard(id)
	if err != nil {
		return nil, err
	}
	o := raftgroup.Options{Bootstrap: initial, CheckFile: check, Causes: causesOf}
	if id.Streams() {
		o.FollowerReads, o.Verifier = true, s.Streams().Verifier()
	}
	group, err := r.cluster.OpenGroup(uint64(id), shardMachine{s}, o)
	if err != nil {
		r.broker.RemoveShard(id)
		return nil, err
	}
	s.Start(group)
	r.campaignIfAlone(group)
	return group, nil
}

// addShard adds an empty shard with an empty directory. It also returns the check for the group's files.
func (r *Replicas) addShard(id mq.GroupID) (*shard.Replica, snapshot.FileCheck, error) {
	dir := r.cluster.GroupDir(uint64(id))
	if id.Streams() {
		streams, err := streamlog.Open(r.streamFiles, filepath.Join(dir, StreamsDir), r.slog.With("group", id))
		if err != nil {
			return nil, nil, err
		}
		return r.broker.AddStreamShard(id, streams), streamlog.CheckFile, nil
	}
	folder, err := r.pager.Folder(filepath.Join(dir, SegmentsDir))
	if err != nil {
		return nil, nil, err
	}
	return r.broker.AddShard(id, folder), segment.CheckFile, nil
}

// Propose commits ops and returns an error if any of them fails. It is for operator commands; the metadata
// leader's own decisions go through its Decide.
func (r *Replicas) Propose(ctx context.Context, ops ...meta.Op) error {
	results, err := r.broker.Propose(ctx, ops...)
	for i := range results {
		err = errors.Join(err, results[i].Error())
	}
	return err
}

func hasReplicaOn(g meta.Group, id string) bool { return slices.Contains(g.Replicas, mq.NodeID(id)) }

// IDs converts node IDs to strings.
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

// Get returns the open replica of a group, or nil.
func (r *Replicas) Get(id mq.GroupID) *raftgroup.Group {
	r.mu.Lock()
	defer r.mu.Unlock()
	if id == Metadata {
		return r.meta
	}
	return r.openGroups[id]
}

// Failure returns the error with which a group failed to open, or nil.
func (r *Replicas) Failure(id mq.GroupID) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failures[id].err
}

// All lists the open groups, the metadata group first.
func (r *Replicas) All() []*raftgroup.Group {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []*raftgroup.Group
	if r.meta != nil {
		out = append(out, r.meta)
	}
	ids := make([]mq.GroupID, 0, len(r.openGroups))
	for id := range r.openGroups {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	for _, id := range ids {
		out = append(out, r.openGroups[id])
	}
	return out
}

// Close closes all groups concurrently, and then the metadata group, which the others use while they close.
func (r *Replicas) Close(ctx context.Context) {
	var work sync.WaitGroup
	for _, group := range r.All() {
		if group.ID() != uint64(Metadata) {
			work.Go(func() { r.closeReplica(ctx, group) })
		}
	}
	work.Wait()
	if m := r.Get(Metadata); m != nil {
		r.closeReplica(ctx, m)
	}
}

func (r *Replicas) closeReplica(ctx context.Context, group *raftgroup.Group) {
	if err := group.Close(ctx); err != nil {
		r.slog.Warn("failed to close a Raft group", "group", group.ID(), "err", err)
	}
}

// ClusterID returns the ID of this node's cluster. It is valid after Start.
func (r *Replicas) ClusterID() string { return r.formation.ClusterID }

// Rebuilds returns the number of replica rebuilds started.
func (r *Replicas) Rebuilds() uint64 { return r.rebuilds.Load() }
