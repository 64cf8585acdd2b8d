package handover

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"warren/broker/route"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/tuning"
	"warren/mq"
	"warren/storage/segment"
)

// metadataRetry is how long the Sender waits before it asks again for current metadata.
const metadataRetry = 200 * time.Millisecond

type limits struct {
	dedupWindow int           // route.DeadLettersRemembered, or less
	window      int           // how many messages a source routes in one batch
	refused     int           // RefusedMax, or less
	refusedWait time.Duration // RefusedWait, or less
}

func newLimits(l tuning.Limits) limits {
	dedupWindow := tuning.Lower(l.KeysRemembered, route.DeadLettersRemembered)
	return limits{
		dedupWindow: dedupWindow,
		window:      tuning.Lower(l.HandoversInFlight, dedupWindow/4),
		refused:     tuning.Lower(l.RefusedMax, RefusedMax),
		refusedWait: time.Duration(tuning.Lower(l.RefusedWaitMs, int(RefusedWait.Milliseconds()))) * time.Millisecond,
	}
}

// Node is the Sender's interface to its node. It is called without the Shard's lock.
type Node interface {
	View() *meta.View
	// Leased blocks until it has current metadata and the node can send to groups.
	Leased(ctx context.Context) (meta.Current, error)
	// Pack routes a message, and returns it as a parcel for its destination groups; see route.Router.Pack.
	Pack(c meta.Current, x *route.Handover) (route.Parcel, error)
	// Forward sends parcels and reports their results to the confirmer. It must not block.
	Forward(parcels []route.Parcel, to route.ParcelConfirmer)
}

// Shard is the Sender's interface to its leader. Its lock guards the Sender: it is held during all Sender
// methods except ConfirmParcel, and during the methods below.
type Shard interface {
	sync.Locker
	// Propose appends operations to the group's log.
	Propose(ops []byte)
	// AfterApplied calls f once all earlier proposals are applied, and will not be repeated.
	AfterApplied(f func())
	// Lease reports whether it is certain that no other node leads.
	Lease() bool
	// Ended is called with the outcome of a transfer. The Shard removes the message or abandons the handover.
	Ended(x *Transfer, how Outcome)
	// MoveWaits is called once for a move that can neither end nor be abandoned until its destination recovers.
	MoveWaits(x *Transfer)
	// Blocked is called when the results of Sender.Blocked or Sender.WasRefused may have changed for a queue.
	Blocked(id mq.QueueID)
	// Drained is called when a queue has no handovers left.
	Drained(id mq.QueueID)
	// Flush is called after a series of Ended, MoveWaits and Blocked calls.
	Flush()
}

// Options are the dependencies of a Sender.
type Options struct {
	Group   mq.GroupID
	Term    uint64
	State   *queue.State
	Bodies  *segment.Store
	Node    Node
	Shard   Shard
	Log     *slog.Logger
	Limits  tuning.Limits
	Transit *Transit // shared by the node's Senders; may be nil
}

// Sender performs the handovers of one group for its leader.
type Sender struct {
	group     mq.GroupID
	term      uint64
	state     *queue.State
	node      Node
	shard     Shard
	slog      *slog.Logger
	limits    limits
	transit   *Transit
	startTime time.Time

	kick      chan struct{}      // cap 1: there is work
	stop      context.CancelFunc // nil until the goroutine is needed
	stopped   bool
	suspended bool // see SetSuspended

	sources  map[mq.QueueID]*source // those that have handovers
	lists    map[mq.QueueID]*list   // by destination
	inFlight map[uint64]*message    // by tag
	outgoing []route.Parcel         // in flight, and not passed to the outboxes yet
	loader   loader

	olderMoves olderMoves

	lastOrder uint64 // see entry.order
	lastTag   uint64 // identifies a parcel, or a request for places

	mu      sync.Mutex
	results []route.ParcelResult // guarded by mu; at most one for each slot in flight
}

// New returns an idle Sender.
func New(o Options) *Sender {
	if o.Transit == nil {
		o.Transit = &Transit{}
	}
	return &Sender{
		group:     o.Group,
		term:      o.Term,
		state:     o.State,
		node:      o.Node,
		shard:     o.Shard,
		slog:      o.Log,
		limits:    newLimits(o.Limits),
		transit:   o.Transit,
		startTime: time.Now(),
		kick:      make(chan struct{}, 1),
		sources:   map[mq.QueueID]*source{},
		lists:     map[mq.QueueID]*list{},
		inFlight:  map[uint64]*message{},
		loader: loader{
			bodies:   o.Bodies,
			memory:   reservation{account: o.Transit.Account},
			onChunks: map[mq.QueueID][]*reader{},
			reading:  map[uint64]*batch{},
		},
	}
}

// Stop is called when the leader's term ends. Afterwards the Sender calls no Shard method except Lock and
// Unlock.
func (c *Sender) Stop() {
	c.stopped = true
	if c.stop != nil {
		c.stop()
	}
	c.loader.memory.close()
	for _, l := range c.lists {
		l.timer.Stop()
		c.setOverdueBytes(l, 0)
		if l.line != nil { // the queue keeps its places for the next leader
			c.transit.Peers.ForgetWait(l.queue, c.group)
		}
	}
}

// SetSuspended suspends or resumes the Sender. While it is suspended, it proposes no route and ends no handover.
func (c *Sender) SetSuspended(suspended bool) {
	c.suspended = suspended
	c.signal()
}

// ConfirmParcel implements route.ParcelConfirmer.
func (c *Sender) ConfirmParcel(r route.ParcelResult) {
	c.mu.Lock()
	c.results = append(c.results, r)
	c.mu.Unlock()
	c.signal()
}

func (c *Sender) takeResults() []route.ParcelResult {
	c.mu.Lock()
	defer c.mu.Unlock()
	results := c.results
	c.results = nil
	return results
}

// nowMs returns the Sender's age, which is never 0.
func (c *Sender) nowMs() int64 { return 1 + time.Since(c.startTime).Milliseconds() }

func (c *Sender) since(ms int64) time.Duration { return time.Duration(c.nowMs()-ms) * time.Millisecond }

// wake starts or signals the Sender's goroutine. The caller holds the Shard's lock.
func (c *Sender) wake() {
	if c.stop == nil && !c.stopped {
		ctx, stop := context.WithCancel(context.Background())
		c.stop = stop
		go c.run(ctx) // ends at Stop
	}
	c.signal()
}

func (c *Sender) signal() {
	select {
	case c.kick <- struct{}{}:
	default:
	}
}

// withShardLock runs f with the Shard's lock held, unless the Sender has stopped.
func (c *Sender) withShardLock(f func()) {
	c.shard.Lock()
	defer c.shard.Unlock()
	if !c.stopped {
		f()
	}
}

func (c *Sender) after(d time.Duration, f func()) *time.Timer {
	return time.AfterFunc(d, func() { c.withShardLock(f) })
}

// run is the Sender's goroutine. It does the work that needs no lock between the calls of step.
func (c *Sender) run(ctx context.Context) {
	var b *batch
	for ctx.Err() == nil {
		var parcels []route.Parcel
		packed := b
		b = nil
		c.withShardLock(func() {
			b = c.step(ctx, packed)
			parcels, c.outgoing = c.outgoing, nil
		})
		if len(parcels) > 0 {
			c.node.Forward(parcels, c)
		}
		if b != nil {
			c.pack(ctx, b)
			continue
		}
		select {
		case <-c.kick:
		case <-ctx.Done():
		}
	}
}

// step handles the results that have arrived and the last batch, if any. It returns the next batch to pack, or nil.
func (c *Sender) step(ctx context.Context, b *batch) *batch {
	if b != nil && (c.suspended || !b.packed) {
		c.loader.loaded = append(c.loader.loaded, b)
		b = nil
	}
	if c.suspended {
		return nil
	}
	for _, r := range c.takeResults() {
		c.handleResult(&r)
	}
	if b != nil {
		c.finishBatch(b)
	}
	next := c.nextBatch()
	c.awaitMemory(ctx)
	c.shard.Flush()
	return next
}

// pack builds the parcels of a batch, unless no current metadata are available. It runs without the Shard's lock.
func (c *Sender) pack(ctx context.Context, b *batch) {
	if b.packed {
		return
	}
	current, err := c.node.Leased(ctx)
	if err != nil {
		select {
		case <-time.After(metadataRetry):
		case <-ctx.Done():
		}
		return
	}
	b.packed = true
	bytes := 0
	for i, m := range b.messages {
		if bytes >= c.windowBytes() { // the copies for many destinations are larger than the loader could know
			b.messages, b.surplus = b.messages[:i], b.messages[i:]
			return
		}
		c.packMessage(current, m)
		bytes += m.bytes
	}
}
