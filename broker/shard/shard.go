package shard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/outbox/blocking"
	"warren/broker/peer"
	"warren/broker/peer/consistency"
	"warren/broker/route/loss"
	"warren/broker/route/tail"
	"warren/broker/shard/enqueuetime"
	"warren/broker/shard/handover"
	"warren/broker/stream/streamlog"
	"warren/fsm/dependency"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/budget"
	"warren/internal/buffer"
	"warren/internal/tuning"
	"warren/internal/wallclock"
	"warren/mq"
	"warren/storage/segment"
)

// Host gives a shard access to the metadata.
type Host interface {
	handover.Node
	// Held returns the current metadata if they are available without a request to the metadata leader. It
	// must not block.
	Held() (meta.Current, bool)
	// ForDownstream masks the BCC routing keys of a message; see route.Router.ForDownstream. It must not
	// block.
	ForDownstream(v *meta.View, q *meta.Queue, c mq.Content) mq.Content
	// Delete deletes a closed queue on every node. It calls done with the outcome, or with an error after timeout at
	// the latest. Must not block.
	Delete(id mq.QueueID, timeout time.Duration, done func(gone bool, err error))
	// IsChecked reports whether a group is known to match the others; see broker/metadata/restart. It must not block.
	IsChecked(g mq.GroupID) bool
	// AwaitLoggedVisible waits until every live node has applied a metadata entry.
	AwaitLoggedVisible(ctx context.Context, index uint64) error
	// AskNeeds and AnnounceNeeds are those of peer.Peers.
	AskNeeds(ctx context.Context, groups []mq.GroupID, cause []dependency.Need) ([]dependency.Need, error)
	AnnounceNeeds(g mq.GroupID, cause []dependency.Need)
}

// Replica is one group's queues on one node. It applies the group's log, stores message bodies and
// takes snapshots. While this node leads the group, it passes requests and events to the leader.
type Replica struct {
	core
	ready      chan struct{}   // closed once log is set
	folder     *segment.Folder // where bodies are paged out to; nil if they stay in memory
	tails      *tail.Hub
	registered *atomic.Uint64

	// Guarded by mu.
	applied         uint64
	staging         staging
	leader          *leader          // nil while another node leads
	heldTerm        uint64           // a term that this node has won, while its leader waits for Host.IsChecked
	lastResignation peer.Resignation // for the next term that this node leads in
	lastLedTerm     uint64           // the latest term that this node led in
	lastPrioritized mq.QueueID       // the latest addition to prioritizedQueues, which the next message probably repeats
	digests         consistency.Digests
	reclaimWanted   chan struct{} // cap 1
	stateToken      uint64        // identifies state in a standby.Cursor; 0 until it is needed

	// Owned by Apply.
	entry     peer.LogEntry // the entry being applied
	batchTerm uint64        // term of the last entry in the batch being applied
	effects   queue.Effects
	targets   []segment.Target
}

// core is the part of a Replica that its leaders share with it. It has no reference to a leader, so a
// callback of one term cannot reach the leader of another. Its methods require mu, unless they use only the
// fields declared above mu.
type core struct {
	group          mq.GroupID
	lane           peer.Lane
	host           Host
	slog           *slog.Logger
	nowMs          func() int64      // wallclock.Clock.EarliestMs, by which a leader decides what is due
	latestMs       func() int64      // wallclock.Clock.LatestMs
	stopping       func() bool       // may be nil
	cpuScarcity    func() float64    // may be nil
	prefetchLimits *atomic.Uint64    // see Options
	rewrite        func(*meta.Queue) // may be nil
	wakeFanout     func(mq.QueueID)
	losses         *loss.Buffer // may be nil
	limits         tuning.Limits
	budget         *budget.Budget     // shared by the node's shards
	transit        *handover.Transit  // shared by the node's shards
	lentBodies     *peer.Bodies       // shared by the node's shards
	flow           *peer.Flow         // shared by the node's shards
	buffers        *buffer.Pool       // shared by the node's shards
	streams        *streamlog.Replica // nil unless this is a stream group
	diskLog        peer.DiskLog       // set by Start; nil if the log is in memory
	browseSlots    chan struct{}      // a semaphore for the browse requests that are reading messages

	mu      sync.Mutex // held for one batch of entries or one frame, never over I/O
	log     peer.GroupLog
	state   *queue.State
	bodies  *segment.Store
	stats   Stats
	blocked *blocking.Table // may be nil
	// prioritizedQueues are the queues in which a message has had a priority. A leader need not look for
	// priorities in the others. Each replica derives the same set from the log and from snapshots.
	prioritizedQueues map[mq.QueueID]bool
	damageErr         error // set if a message on this node's disk cannot be read, or the state is corrupt
	enqueueTimes      enqueuetime.Table
	savedCounters     savedCounters
	viewLag           viewLag // see metadataLag.resignIfBehind

	causes map[messageKey]string // see noteCause
}

// Options are the dependencies of a shard.
type Options struct {
	Lane    peer.Lane
	Host    Host
	Clock   wallclock.Clock
	Lent    *peer.Bodies // shared by the node's shards
	Flow    *peer.Flow   // shared by the node's shards
	Buffers *buffer.Pool // shared with Lane; nil disables buffer reuse
	// Folder is where bodies are paged out to; with nil they stay in memory.
	Folder *segment.Folder
	// Streams is set for a stream group. The shard closes it.
	Streams *streamlog.Replica
	Tails   *tail.Hub       // shared by the node's shards; may be nil
	Blocked *blocking.Table // shared by the node's shards; may be nil
	Losses  *loss.Buffer    // shared by the node's shards; may be nil
	// WakeFanout is called, with the shard's lock held, when a fan-out queue has messages; see TakeFanout.
	WakeFanout func(mq.QueueID)
	Log        *slog.Logger
	Limits     tuning.Limits
	Budget     *budget.Budget    // shared by the node's shards
	Transit    *handover.Transit // shared by the node's shards; may be nil
	// Staging limits the large messages that the node's followers assemble at once. It may be nil.
	Staging *budget.Account
	// Stopping, if set, reports whether the node has begun to shut down. It must not block.
	Stopping func() bool
	// CPUScarcity, if set, is settings.Config.CPUScarcity.
	CPUScarcity func() float64
	// Registered, if set, holds the incarnation in which the node sends batches, or 0. See UpdateRole.
	Registered *atomic.Uint64
	// PrefetchLimits, if set, counts each second in which a lowered prefetch stops a consumer of a queue.
	PrefetchLimits *atomic.Uint64
	// Rewrite, if set, is compacted.Store.StartRewrite.
	Rewrite func(*meta.Queue)
}

// New returns a Replica with no messages. Start must be called to give it a log.
func New(g mq.GroupID, o Options) *Replica {
	s := &Replica{ready: make(chan struct{}), folder: o.Folder, tails: o.Tails, staging: staging{account: o.Staging}, core: core{
		group: g, lane: o.Lane, host: o.Host, slog: o.Log.With("group", g), nowMs: o.Clock.EarliestMs, latestMs: o.Clock.LatestMs, stopping: o.Stopping, cpuScarcity: o.CPUScarcity, wakeFanout: o.WakeFanout, limits: o.Limits, budget: o.Budget, lentBodies: o.Lent, flow: o.Flow, buffers: o.Buffers,
		browseSlots: make(chan struct{}, browsersMax), transit: o.Transit, rewrite: o.Rewrite, state: queue.New(), prioritizedQueues: map[mq.QueueID]bool{},
	}}
	s.prefetchLimits = cmp.Or(o.PrefetchLimits, new(atomic.Uint64))
	s.losses, s.blocked = o.Losses, o.Blocked
	s.reclaimWanted = make(chan struct{}, 1)
	s.registered = cmp.Or(o.Registered, new(atomic.Uint64))
	s.bodies, s.effects.Flush = s.newBodies(), s.flushEffectsLocked
	if o.Streams != nil {
		s.attachStreams(o.Streams)
	}
	return s
}

func (s *Replica) Group() mq.GroupID { return s.group }

// StartLocal gives the shard an in-memory log, and makes this node its leader.
func (s *Replica) StartLocal(term uint64) {
	s.Start(&localLog{shard: s, term: term})
	s.Lead(term)
}

// Start gives the shard its log. Apply may be called before Start.
func (s *Replica) Start(log peer.GroupLog) {
	s.mu.Lock()
	s.log = log
	s.diskLog, _ = log.(peer.DiskLog)
	s.mu.Unlock()
	close(s.ready)
}

// Apply applies committed entries. Every replica reaches the same state; the leader also sends the results
// of batches, and dispatches.
func (s *Replica) Apply(batch []peer.LogEntry) {
	if len(batch) == 0 {
		return
	}
	if s.folder != nil {
		s.folder.WaitForPageOut() // waits while bodies far exceed their memory limit: a replay is faster than the disk
	}
	if s.streams != nil {
		defer s.streams.Write() // after the unlock, while the entries' memory is still valid
	}
	s.lockForTerm(batch[len(batch)-1].Term)
	defer s.mu.Unlock()
	s.batchTerm = batch[len(batch)-1].Term
	bytesBefore := s.queuedBytes()
	for i := range batch {
		e := &batch[i]
		if i > 0 {
			s.awaitPagerLocked()
		}
		s.awaitStagingTurnLocked(e.Data)
		s.entry = *e
		s.effects.Reset()
		s.effects.FlushPriorities = s.leader != nil && !s.leader.passive && !s.group.Streams()
		if e.Index > s.digests.Next {
			s.takeDigestLocked(e.Index)
		}
		if err := s.state.Apply(e.Term, e.Data, &s.effects); err != nil {
			// No known version wrote this entry, and skipping it would make this replica diverge.
			panic(fmt.Sprintf("group %d: entry %d of term %d cannot be applied: %v", s.group, e.Index, e.Term, err))
		}
		s.applied = e.Index
		if s.streams != nil {
			s.applyStreamsLocked(e)
		}
		s.applyEffectsLocked()
		if s.leader != nil {
			s.leader.deliveries.flushAll()
		}
		s.countStagedLocked(s.state.StagedBytes())
		if s.effects.Mirror.Stepped {
			s.finishMirrorStepLocked()
		}
	}
	clear(s.effects.Enqueued) // do not keep the last message reachable
	s.entry = peer.LogEntry{}
	s.countGrowthLocked(batch, bytesBefore)
	s.respondLocked()
}

// applyEffectsLocked carries out the effects that the current entry has had since they were reset.
func (s *Replica) applyEffectsLocked() {
	// The node that proposed an entry feeds it to the tails, even if it has stepped down since. A tail
	// therefore gets each message once across a leader change, and none from a replay of the log.
	if s.entry.Term == s.lastLedTerm && s.tails.Active() {
		s.tails.OfferEnqueued(s.effects.Enqueued)
	}
	if len(s.effects.Unconsumed) > 0 && s.isReporterLocked() {
		s.reportUnconsumed(&s.effects)
	}
	s.storeBodiesLocked()
	proposedMs := queue.EntryTime(s.entry.Data)
	s.enqueueTimes.Apply(proposedMs, &s.effects, s.state)
	if s.leader != nil {
		s.leader.applyEffects(&s.effects, commitTimes{proposedMs, s.nowMs()})
	}
}

// flushEffectsLocked is the queue.Effects.Flush of Apply.
//
// It may release mu within an entry. That is safe: the entry is committed, and the state, the bodies and
// the leader agree on the messages so far. Snapshots and digests are taken only between entries, and
// the batch is confirmed only after its last message.
func (s *Replica) flushEffectsLocked() {
	s.applyEffectsLocked()
	if s.leader != nil {
		s.leader.dispatchRankedArrivals()
	}
	s.awaitPagerLocked()
}

// awaitPagerLocked waits without mu while bodies far exceed their memory limit. Consumers first get
// the messages that are still in memory.
func (s *Replica) awaitPagerLocked() {
	if s.folder == nil || s.streams != nil || !s.folder.OverLimit() {
		return
	}
	if s.leader != nil {
		s.leader.deliveries.flushAll()
	}
	s.respondLocked()
	s.mu.Unlock()
	s.folder.WaitForPageOut()
	s.lockForTerm(s.batchTerm)
}

// respondLocked sends the results of the batches that were applied, and dispatches.
func (s *Replica) respondLocked() {
	if s.leader != nil {
		s.leader.batches.sendResults()
		s.leader.deliveries.forgetRankedArrivals()
		s.leader.dispatch()
	}
}

// lockForTerm takes mu for a state change committed by the leader of term, and first ends this node's
// leadership of any earlier term. Raft may call Follow only after that change, and until then a stale leader
// would treat each effect as the commit of its own proposal. For example, it would send a dead letter to the
// queues that it chose itself, but with the ticket that the new leader's route was given. No leadership of a
// later term can begin meanwhile, because it waits for this change.
//
// It also waits for the end of the applyPauses.
func (s *Replica) lockForTerm(term uint64) {
	for s.mu.Lock(); s.leader != nil; s.mu.Lock() {
		switch pauses := s.leader.applyPauses.active; {
		case s.leader.term < term:
			s.mu.Unlock()
			s.Follow()
		case len(pauses) > 0:
			ended := pauses[0]
			s.mu.Unlock()
			<-ended
		default:
			return
		}
	}
	if s.heldTerm < term {
		s.heldTerm = 0
	}
}

// withLeader calls f under the lock if this node leads.
func (s *Replica) withLeader(f func(l *leader)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leader != nil {
		f(s.leader)
	}
}

// withTerm calls f under the lock if this node leads in term, and is not passive. It then dispatches.
func (s *Replica) withTerm(term uint64, f func(l *leader)) {
	s.withLeader(func(l *leader) {
		if l.term == term && !l.passive {
			f(l)
			l.dispatch()
		}
	})
}

// storeBodiesLocked stores and drops bodies according to an entry's effects. Both are idempotent, so the
// log can be replayed after a restart.
func (s *Replica) storeBodiesLocked() {
	s.storeMessagesLocked(s.effects.Enqueued)
	s.storeMessagesLocked(s.effects.Placed)
	s.storeMirroredLocked(&s.effects.Mirror)
	if s.leader != nil {
		s.leader.sizes.applySizes(&s.effects)
	}

	for _, r := range s.effects.Kept { // first, so that Drop leaves them alone
		s.bodies.Keep(uint64(r.Queue), uint64(r.First), uint64(r.Last))
	}
	for i := range s.effects.Settled {
		r := &s.effects.Settled[i]
		s.bodies.Drop(uint64(r.Queue), uint64(r.First), uint64(r.Last))
		if r.Queue.IsTransactionQueue() {
			s.releaseTransactionQueue(r.Queue.Source())
		}
	}
	for _, r := range s.effects.Erased {
		s.bodies.Erase(uint64(r.Queue), uint64(r.First), uint64(r.Last))
	}

	for _, r := range s.effects.Relocations {
		// The store keeps an empty queue's last chunk for the next message. A queue that has left this group
		// gets no more messages here, so drop the chunk.
		if q := s.state.Queue(r.Queue); q != nil && q.IsFrozen() && q.Count() == 0 && !q.HasKept() {
			s.bodies.DropQueue(uint64(r.Queue))
			s.releaseTransactionQueue(r.Queue)
		}
	}
	for _, q := range s.effects.Deleted {
		s.bodies.DropQueue(uint64(q))
		s.releaseTransactionQueue(q)
		delete(s.prioritizedQueues, q)
		delete(s.savedCounters.byID, q)
		s.lastPrioritized = 0
	}
}

// storeMessagesLocked stores the bodies of messages. Consecutive elements of all that are the same message,
// routed to several queues, share one body.
func (s *Replica) storeMessagesLocked(all []queue.Enqueued) {
	e := &s.entry
	entry := segment.Source{Memory: e.Memory, Bytes: cap(e.Data), ID: e.Index}
	if e.Memory != nil {
		entry.Bytes = e.Memory.Bytes()
	}
	for len(all) > 0 {
		m, from := &all[0], entry
		if len(m.Content) > len(e.Data) { // it was assembled from parts
			from = segment.Source{}
		}
		s.targets = s.targets[:0]
		for ; len(all) > 0 && isSameMessage(m, &all[0]); all = all[1:] {
			id := all[0].Queue
			s.targets = append(s.targets, segment.Target{Queue: uint64(id), Seq: uint64(all[0].Seq)})
			if queue.HasPriority(m.Flags, m.Priority) && id != s.lastPrioritized {
				s.prioritizedQueues[id], s.lastPrioritized = true, id
			}
		}
		s.bodies.PutAll(from, s.targets, segment.Record{Flags: m.Flags, Priority: m.Priority, ExpiryMs: m.ExpiryMs, Body: m.Content})
	}
}

// isSameMessage reports whether a and b come from one operation.
func isSameMessage(a, b *queue.Enqueued) bool {
	return a == b || len(a.Content) > 0 && len(a.Content) == len(b.Content) && &a.Content[0] == &b.Content[0]
}

// localLog is the log of a node's transient queues. It commits at once, and ends with the process.
type localLog struct {
	shard *Replica
	term  uint64
	index uint64 // touched by the shard's proposer only
}

// Propose applies the entry before it returns.
func (l *localLog) Propose(entry []byte, done func(result any, err error)) {
	l.index++
	memory := l.shard.buffers.Share(entry)
	l.shard.Apply([]peer.LogEntry{{Index: l.index, Term: l.term, Data: entry, Memory: memory}})
	memory.Release()
	done(nil, nil)
}

// Lease always returns true, because no other node can lead a local log.
func (l *localLog) Lease() bool { return true }

func (l *localLog) VerifyLeader(context.Context) error { return nil }

func (l *localLog) TransferTo(context.Context, string) error {
	return errors.New("this log is in the memory of one node")
}
