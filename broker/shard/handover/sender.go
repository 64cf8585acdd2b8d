package handover

import (
	"bytes"
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"warren/broker/route"
	"warren/broker/route/address"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/tuning"
	"warren/mq"
	"warren/storage/segment"
)

// A transfer goes through these steps:
//
// 1. It waits in its queue's pending list until its message is in memory and there is capacity.
// 2. It is routed by current metadata. A recorded transfer waits until its route is committed.
// 3. It is sent through this node's outboxes and waits for their confirms.
// 4. The Shard removes the message, or the transfer is parked and retried for the remaining queues.
//
// In step 2 it may instead go to a backlog (backlog.go), or be diverted (divert.go).

// Limits on a group's transfers in flight (steps 2 and 3). See also Sender.hasCapacity.
const (
	inFlightBytesMax = 4 << 20
	// batchMax is how many messages are fetched at once under the Shard's lock.
	batchMax = 64
	// transfersMax is how many Transfers a group has before it bundles new ones, and how many it parks before
	// it adds new ones to a backlog.
	transfersMax = 4096
	// inFlightCongested replaces the in-flight limit while too many transfers are parked. The limit is
	// lowered because all in-flight transfers to a full queue become parked, and they are sent before its
	// first refusal is known.
	inFlightCongested = 16
)

type limits struct {
	dedupWindow  int           // route.DeadLettersRemembered, or less
	inFlight     int           // number of transfers
	refused      int           // RefusedMax, or less
	refusedWait  time.Duration // RefusedWait, or less
	transfers    int           // transfersMax, or less
	stalledBytes int           // stalledBytesMax, or less
}

func newLimits(l tuning.Limits) limits {
	dedupWindow := tuning.Lower(l.KeysRemembered, route.DeadLettersRemembered)
	return limits{
		dedupWindow:  dedupWindow,
		inFlight:     tuning.Lower(l.HandoversInFlight, dedupWindow/4),
		refused:      tuning.Lower(l.RefusedMax, RefusedMax),
		refusedWait:  time.Duration(tuning.Lower(l.RefusedWaitMs, int(RefusedWait.Milliseconds()))) * time.Millisecond,
		transfers:    tuning.Lower(l.WithdrawnMax, transfersMax),
		stalledBytes: tuning.Lower(l.OutboxBytes, stalledBytesMax),
	}
}

// Node is the Sender's interface to its node. It is called without the Shard's lock.
type Node interface {
	View() *meta.View
	// Leased blocks until it has current metadata and the node can send to groups.
	Leased(ctx context.Context) (meta.Current, error)
	// Pack routes a message, and returns it as a parcel for its destination groups; see route.Router.Pack.
	Pack(c meta.Current, x *route.Handover) (route.Parcel, error)
	// Forward sends parcels and reports each outcome to the confirmer. It must not block.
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
	// Blocked is called when a transfer has to wait, possibly for long, for its destination.
	Blocked(x *Transfer)
	// Drained is called when a queue has no handovers left.
	Drained(id mq.QueueID)
	// Flush is called after a series of Ended and Blocked calls.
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
	Transit *Transit // shared by the node's Senders; nil means no limits
}

// Sender performs the handovers of one group for its leader.
type Sender struct {
	group   mq.GroupID
	term    uint64
	state   *queue.State
	bodies  *segment.Store
	node    Node
	shard   Shard
	slog    *slog.Logger
	limits  limits
	transit *Transit
	kick    chan struct{}      // cap 1: there is work
	stop    context.CancelFunc // nil until the goroutine is needed

	startTime          time.Time
	stopped            bool
	suspended          bool   // see SetSuspended
	nAdded             uint64 // number of transfers added so far
	sources            map[mq.QueueID]*source
	pending            pendingLists
	tickets            *ticketIndex
	nTransfers         int // number of transfers in sources, excluding bundles
	pausedLists        []*pendingList
	pauseTimerRunning  bool // see watchPaused
	retryQueues        map[string]*retryQueue
	retryQueueByTarget map[mq.QueueID]*retryQueue // by a destination that its transfers wait for
	nParked            int                        // transfers in retry queues, excluding bundles and those in nCountedRefused
	nParkedPartial     int                        // those of nParked that have reached some of their destinations
	routed             []*Transfer                // not sent yet; in order, so one that awaits its ticket delays the others
	nEnded             int                        // transfers whose outcome is not committed
	nCountedRefused    int                        // transfers that count towards RefusedOfGroupMax

	lines            map[mq.QueueID]*line
	changedLines     map[*line]struct{} // see reportLines
	lineTimerRunning bool               // see watchLines
	lastRound        uint64             // see peer.Wait

	inFlight      map[uint64]*Transfer // by tag
	inFlightBytes int
	lastTag       uint64
	oldestTag     uint64 // no transfer in flight has a lower tag
	stalls        stalls
	reservation   reservation

	mu      sync.Mutex
	results []route.ParcelResult // guarded by mu; at most one per transfer in flight
}

// New returns an idle Sender.
func New(o Options) *Sender {
	if o.Transit == nil {
		o.Transit = &Transit{}
	}
	return &Sender{
		group: o.Group, term: o.Term, state: o.State, bodies: o.Bodies, node: o.Node, shard: o.Shard, slog: o.Log, limits: newLimits(o.Limits),
		kick: make(chan struct{}, 1), sources: map[mq.QueueID]*source{}, startTime: time.Now(),
		pending: pendingLists{lists: map[mq.QueueID]*pendingList{}, diverted: map[mq.QueueID][]*pendingList{}},
		tickets: newTicketIndex(), retryQueues: map[string]*retryQueue{}, inFlight: map[uint64]*Transfer{},
		stalls: stalls{transfers: map[uint64]stalledTransfer{}}, retryQueueByTarget: map[mq.QueueID]*retryQueue{},
		lines: map[mq.QueueID]*line{}, changedLines: map[*line]struct{}{},
		transit: o.Transit, reservation: reservation{account: o.Transit.Account},
	}
}

// Stop is called when the leader's term ends. Afterwards the Sender calls no Shard method except Lock and
// Unlock.
func (c *Sender) Stop() {
	c.stopped = true
	if c.stop != nil {
		c.stop()
	}
	c.reservation.close()
	for id := range c.lines { // the queues keep their places for the next leader
		c.transit.Peers.ForgetWait(id, c.group)
	}
	for tag := range c.stalls.transfers {
		c.unstall(tag)
	}
}

// Backlog returns the number of queues with pending transfers, and of ended transfers whose outcome is not
// committed.
func (c *Sender) Backlog() (queues, ended int) { return c.pending.queueCount(), c.nEnded }

// SetSuspended suspends or resumes the Sender. While it is suspended, it routes no transfer and ends no
// handover. The transfers that are routed already are still sent.
func (c *Sender) SetSuspended(suspended bool) {
	c.suspended = suspended
	if !suspended && c.stop != nil {
		c.signal()
	}
}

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

func (c *Sender) after(d time.Duration, f func()) { time.AfterFunc(d, func() { c.withShardLock(f) }) }

func (c *Sender) run(ctx context.Context) {
	for {
		select {
		case <-c.kick:
		case <-ctx.Done():
			return
		}
		var batch []job
		for {
			clear(batch) // release the messages
			batch = batch[:0]
			c.sendReady()
			c.withShardLock(func() { batch = c.takeBatch(batch); c.awaitBudget(ctx) })
			if len(batch) == 0 {
				break
			}
			if current, ok := c.awaitCurrent(ctx); ok {
				c.routeBatch(current, batch)
			}
		}
	}
}

// awaitCurrent waits for current metadata until the Sender stops. Nothing can be routed without it, and
// putting the batch back would reorder its transfers.
func (c *Sender) awaitCurrent(ctx context.Context) (meta.Current, bool) {
	for {
		if current, err := c.node.Leased(ctx); err == nil {
			return current, true
		}
		select {
		case <-time.After(retryMin):
			c.sendReady()
		case <-ctx.Done():
			return meta.Current{}, false
		}
	}
}

// hasCapacity reports whether one more transfer may be in flight.
//
// A destination queue deduplicates only the last route.DeadLettersRemembered transfers that have no ticket.
// To stay within that window, the transfers that a later leader may resend (those in flight or ended) are
// limited to a quarter of it, and no transfer stays in flight while half a window of later transfers is sent.
func (c *Sender) hasCapacity() bool {
	limit := c.limits.inFlight
	if c.isCongested() {
		limit = min(limit, inFlightCongested)
	}
	if len(c.inFlight)+c.nEnded >= limit || c.inFlightBytes >= inFlightBytesMax {
		return false
	}
	if c.lastTag-c.oldestTag < uint64(c.limits.dedupWindow/2) {
		return true
	}
	c.oldestTag = c.lastTag
	for tag, x := range c.inFlight {
		if !x.Recorded {
			c.oldestTag = min(c.oldestTag, tag)
		}
	}
	return c.lastTag-c.oldestTag < uint64(c.limits.dedupWindow/2)
}

// isCongested reports whether the backlogs have failed to limit the parked transfers. Partial transfers bypass
// the backlogs until parkedMax, so they count only towards that limit.
func (c *Sender) isCongested() bool {
	return c.nParked-c.nParkedPartial >= 2*c.limits.transfers || c.nParked >= parkedMax+transfersMax
}

// markInFlight attaches a transfer's message and puts it in flight. The caller has reserved the memory.
func (c *Sender) markInFlight(pq *pendingList, x *Transfer, r segment.Record) job {
	c.lastTag++
	x.tag, x.sentAt, x.Flags, x.Priority, x.Content = c.lastTag, time.Time{}, r.Flags, r.Priority, r.Body
	c.inFlight[x.tag] = x
	if q := c.state.Queue(x.Source); q != nil {
		x.Failed, x.Annotations = q.Note(x.Seq).Failed, q.Annotations(x.Seq)
		if q.PredatesPromotion(x.Seq) {
			x.Flags |= queue.FromFormerPrimary
		}
	}
	x.uncountReleased()
	x.reservedBytes = transitBytes(len(x.Content))
	c.charge(x, x.reservedBytes)
	return job{transfer: x, list: pq, Handover: x.Handover, recorded: x.Recorded, noReroute: x.partlyDelivered || len(x.unconfirmedQueues) > 0 && x.isDroppable()}
}

func (c *Sender) clearInFlight(x *Transfer) {
	delete(c.inFlight, x.tag)
	c.unstall(x.tag)
	c.charge(x, 0)
	x.tag, x.Content, x.Annotations, x.parcel, x.awaited = 0, nil, "", route.Parcel{}, nil
}

// job is a copy of the fields that routing needs, because routing runs without the Shard's lock.
type job struct {
	transfer *Transfer
	list     *pendingList // from which the transfer was taken
	route.Handover
	// noReroute prevents rerouting when the destinations are deleted, because one of them has or may have
	// received the message. Whether a deleted queue received it is unknown, so a transfer that must not be
	// dropped is rerouted at the risk of a duplicate.
	noReroute             bool
	parcel                route.Parcel
	awaitsRoute           bool // the message is unroutable and must not be dropped
	recorded, waitsInLine bool
}

func (c *Sender) routeBatch(current meta.Current, batch []job) {
	for i := range batch {
		c.routeJob(current, &batch[i])
		batch[i].waitsInLine = c.mayWaitInLine(current.View(), &batch[i])
	}
	c.withShardLock(func() {
		var routes routeOps
		var postponed postponedLists
		batchCopyBytes := 0
		for i := range batch {
			j, x := &batch[i], batch[i].transfer
			if len(j.parcel.Targets) > 0 {
				x.waitsInLine, x.bodyBytes = j.waitsInLine, len(j.parcel.Content.Body())
			}
			if x.removed || (c.suspended || len(j.parcel.Targets) > 0) && c.postpone(j, &postponed, c.suspended || batchCopyBytes >= inFlightBytesMax) {
				continue
			}
			if j.Owed == nil {
				c.setRemaining(x, nil) // the queues of an earlier route are deleted
			}
			if len(j.parcel.Targets) == 0 {
				c.handleUnroutable(x, j.awaitsRoute, current.View().Index())
				continue
			}
			copyBytes := copiedBytes(&j.parcel)
			c.charge(x, x.bytes+copyBytes)
			batchCopyBytes, x.Content, x.SeenByTails = batchCopyBytes+copyBytes, nil, false
			x.Address, x.parcel, x.routedIndex = j.Address, j.parcel, current.View().Index()
			if x.waitsInLine && len(c.lines) > 0 {
				c.activateFor(x, x.parcel.Queues())
			}
			c.routed, x.awaitsTicket = append(c.routed, x), x.Recorded && (x.Owed == nil || x.Ticket == 0)
			if x.awaitsTicket {
				routes.add(x)
				continue
			}
			c.setRemaining(x, x.parcel.Queues())
			if !x.Recorded {
				x.parcel.Windows = x.Window(current.View().Level(), c.term, c.limits.dedupWindow)
			}
		}
		for _, r := range postponed {
			c.putBack(r.list, r.transfers, r.pause)
		}
		routes.propose(c)
		c.shard.Flush()
	})
}

// postponedLists are the transfers of a batch that go back to their pending lists.
type postponedLists []postponedList

type postponedList struct {
	list      *pendingList
	transfers []*Transfer
	pause     *pause
}

// postpone adds a routed job to a backlog, to a list of diverted transfers or to postponed, and reports
// whether it did. The job is always postponed if the batch is full, or if it must stay behind an earlier
// transfer of its list.
func (c *Sender) postpone(j *job, postponed *postponedLists, batchFull bool) bool {
	x := j.transfer
	x.SeenByTails = x.SeenByTails || j.Owed == nil && len(j.parcel.Targets) > 0
	if i := slices.IndexFunc(*postponed, func(r postponedList) bool { return r.list == j.list }); i >= 0 {
		(*postponed)[i].transfers = append((*postponed)[i].transfers, x)
		return true
	}
	if !c.followsOtherList(j.list, x, j.parcel.Targets) && c.tryBacklog(x, j.parcel.Targets) {
		return true
	}
	var p *pause
	if j.list.isDiverted() {
		p = c.pauseForDiverted(j)
	} else if c.tryDivert(j) {
		return true
	}
	if p == nil && !batchFull {
		return false
	}
	*postponed = append(*postponed, postponedList{j.list, []*Transfer{x}, p})
	return true
}

func (c *Sender) routeJob(current meta.Current, j *job) {
	tryRoute := func() bool {
		var err error
		if j.parcel, err = c.node.Pack(current, &j.Handover); err != nil {
			c.slog.Error("message cannot be routed to other queues", "vhost", j.VHost, "queue", j.Queue, "err", err)
		}
		j.parcel.Flags |= j.Flags & queue.FromFormerPrimary
		return len(j.parcel.Targets) > 0
	}
	if tryRoute() || j.noReroute {
		return
	}
	if j.Owed != nil { // all of its remaining destination queues are deleted
		j.Owed = nil
		if tryRoute() {
			return
		}
	}
	q := current.View().QueueByID(j.Source)
	j.awaitsRoute = j.AtLeastOnce && q != nil
	if !j.awaitsRoute {
		return
	}
	// If the address is unroutable and the operator has corrected the policy, use the new address. In no
	// other case does a policy change an address.
	if to := address.DeadLetter(q, j.Why); to != nil && (to.Exchange != j.Exchange || to.Key != j.Key || to.Rekey != j.Rekey) {
		to.AtLeastOnce, j.Address = true, to
		tryRoute()
	}
}

func (c *Sender) setRemaining(x *Transfer, queues []mq.QueueID) {
	c.tickets.remove(x.Ticket, x.Owed)
	c.tickets.add(x.Ticket, queues)
	x.Owed = queues
}

// routeOps are Route operations in transfer order. Adjacent transfers share an operation where possible.
type routeOps []queue.HandoverOp

func (rs *routeOps) add(x *Transfer) {
	to := x.Address.Append(nil, x.parcel.Queues())
	if n := len(*rs); n > 0 {
		op := &(*rs)[n-1]
		if op.Queue == x.Source && op.Ticket == x.Ticket && op.Seqs[len(op.Seqs)-1] < x.Seq && bytes.Equal(op.Address, to) {
			op.Seqs = append(op.Seqs, x.Seq)
			return
		}
	}
	*rs = append(*rs, queue.HandoverOp{Stage: queue.Route, Queue: x.Source, Seqs: []mq.Seq{x.Seq}, Ticket: x.Ticket, Address: to})
}

func (rs routeOps) propose(c *Sender) {
	for i := range rs {
		rs[i].Source = c.state.Source()
		if rs[i].Source == 0 {
			rs[i].Source = rand.Uint64() | 1 // the first value that is applied wins
		}
		c.shard.Propose(queue.AppendHandover(nil, &rs[i]))
	}
}

// routeCommitted makes a transfer ready to send.
func (c *Sender) routeCommitted(x *Transfer, t queue.Ticket) {
	x.Ticket, x.awaitsTicket = t, false
	c.setRemaining(x, x.parcel.Queues())
	c.wake()
}

// sendReady processes the received confirms and sends the routed transfers.
func (c *Sender) sendReady() {
	var parcels []route.Parcel
	c.withShardLock(func() {
		c.processResults()
		now := time.Now()
		n := 0
		for n < len(c.routed) && (c.routed[n].removed || !c.routed[n].awaitsTicket) {
			n++
		}
		parcels = make([]route.Parcel, 0, n)
		for _, x := range c.routed[:n] {
			if !x.removed {
				parcels = c.appendParcel(parcels, x, now)
			}
		}
		c.routed = slices.Delete(c.routed, 0, n)
		c.reportLines()
		if n > 0 {
			c.watchStalls()
			c.shard.Flush()
		}
	})
	if len(parcels) > 0 {
		c.node.Forward(parcels, c)
	}
}

// appendParcel marks a routed transfer as sent, and appends its parcel unless it waits in line for all its queues.
func (c *Sender) appendParcel(parcels []route.Parcel, x *Transfer, now time.Time) []route.Parcel {
	x.parcel.Tag, x.parcel.Receipt, x.sentAt = x.tag, c.receipt(x), now
	if x.waitsInLine && slices.ContainsFunc(x.parcel.Targets, route.Target.MayBeFull) {
		x.parcel.Flags |= queue.WaitsInLine
	}
	c.withholdTargets(x)
	if len(x.parcel.Targets) == 0 {
		c.ConfirmParcel(route.ParcelResult{Tag: x.tag})
		return parcels
	}
	if len(x.parcel.Targets) > 1 {
		x.awaited = c.transit.awaitTargets(x.parcel.Targets)
		x.parcel.Progress = x.awaited
	}
	parcels, x.parcel = append(parcels, x.parcel), route.Parcel{Targets: x.parcel.Targets}
	if c.transit.stallStatus(x.parcel.Targets).group != noGroup {
		c.stall(x, false)
	}
	return parcels
}

// receipt returns the identity by which destinations deduplicate a transfer, or nil if none is needed.
//
// An in-memory group never has a second leader. Its transfers get a receipt only if a refusal may cause a
// retry, so that other destinations need not track every incarnation of every node. Builds below feature level
// 9 do not read receipts.
func (c *Sender) receipt(x *Transfer) *queue.Receipt {
	_, local := c.group.Local()
	mayBeRepeated := x.maybeReceived || slices.ContainsFunc(x.parcel.Targets, route.Target.MayBeFull)
	if !x.Recorded || local && (!mayBeRepeated || c.node.View().Level() < meta.LevelHandovers) {
		return nil
	}
	r := &queue.Receipt{Source: c.state.Source(), Ticket: x.Ticket, After: make(map[mq.QueueID]queue.Ticket, len(x.Owed))}
	for _, id := range x.Owed {
		r.After[id] = c.tickets.previousOpen(id, x.Ticket)
	}
	return r
}
