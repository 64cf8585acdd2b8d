package outbox

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/internal/budget"
	"warren/internal/fields"
	"warren/internal/pipeline"
	"warren/internal/tuning"
	"warren/mq"
)

const (
	// outboxBytes is the number of pending bytes at which publishers wait.
	outboxBytes = 8 << 20
	// memoryQueueGrowth is the factor by which a batch of small messages for many transient queues may grow
	// once it is stored in them. It limits the outbox of an in-memory group, because transient queues may have no
	// disk space, and the memory alarm does not stop batches that were already accepted.
	memoryQueueGrowth = 12
	// batchBytes is the size at which a batch is full, and is sent even if others are in flight. Its messages
	// and its settlements each exceed it by at most one operation and a few that join it, so every batch fits a frame.
	batchBytes = 256 << 10
	// operationBytes is the typical overhead of a message in a batch.
	operationBytes = 128
	// settlementBytes is the typical size of a settlement.
	settlementBytes = 16
	// baseBatchesInFlight is the number of message batches in flight at which further messages accumulate in
	// the current batch. Batches thus form without a timer. Settlement-only batches do not count, because
	// their results are not urgent.
	baseBatchesInFlight = 1
	// fastBatchesInFlight replaces baseBatchesInFlight while results arrive within fastResultLatency. The
	// leader then combines the batches into one log entry, and the time it waits to do so is part of the
	// measured latency. Under heavier load, fewer and larger batches are cheaper for all nodes.
	fastBatchesInFlight = 4
	fastResultLatency   = 4 * time.Millisecond
	// fullBatchesInFlight times batchBytes limits the bytes in flight, unless the path has shown that it carries more.
	// Further messages would only wait at the leader, on the link and in the log, where nothing can overtake them. They
	// would delay other publishers, and the settlements behind them.
	fullBatchesInFlight = 3
	// maxBatchesInFlight is the hard limit, which only urgent settlements may exceed. The state machine
	// remembers the refusals of that many message batches.
	maxBatchesInFlight = queue.RefusalsKept
	// windowFactor times maxBatchesInFlight limits all batches in flight. A worker with a prefetch of 1 gets
	// its next message when its settlement is sent, so the window must hold the settlements of a whole commit.
	windowFactor = 8
)

// limits are the bounds in effect for one outbox. Each is the constant of the same name, or a lower
// configured value.
type limits struct{ outboxBytes, batchBytes, maxBatchesInFlight int }

// Origin identifies an outbox to the state machines, which track the applied batches of each node.
type Origin struct {
	Node        uint32 // the node's number in the metadata
	Incarnation mq.IncarnationID
}

// Sender is this node's outbox for one group. It numbers batches of messages and settlements, and retains
// each until the leader reports it as committed. After a leader change or a lost connection it resends all
// pending batches in order; the numbers make duplicates harmless.
type Sender struct {
	group  mq.GroupID
	Origin Origin
	lane   peer.Lane
	limits limits
	// diskBytesMax is that of the Set.
	diskBytesMax *atomic.Int64
	// queueName returns the name of a queue, or "" if it is deleted. It is nil outside a Set.
	queueName func(mq.QueueID) string

	// These are written with mu held, and read without it.
	localLeader  atomic.Bool
	atLimit      atomic.Bool // pendingBytes has reached limits.outboxBytes
	hasRelocated atomic.Bool // holds or absentQueues has had an entry

	mu               sync.Mutex
	stateChanged     *sync.Cond // signaled when pendingBytes falls or the outbox ends
	ended            bool
	leader           mq.NodeID // "" while there is none
	term             uint64
	nextSeq          uint64  // number of the next batch
	lastRejectSeq    uint64  // number of the latest batch with a reject
	batch                    // the batch being filled
	queuedBatches    []batch // complete batches of messages that wait for a number, in order
	takeCount        uint64  // number of calls to takeMessages
	order            messageOrder
	window           []sentBatch   // sent batches, from the oldest without a result
	messageBatches   int           // batches in window that hold messages, not only parts
	messageBytes     int           // the size of their messages
	usefulBytes      int           // pipeline.Path.UsefulBytes at the latest result
	fullPath         pipeline.Path // observed latency of large batches, which includes the time to copy them
	latency          time.Duration // time from sending the latest message batch until its result
	path             pipeline.Path // observed latency to the leader
	pendingBytes     int           // in the current batch, queuedBatches and window; changed by addPendingBytes
	memory           budget.Meter  // the same bytes, in the node's budget
	largeQueue       partsQueue
	dropCount        uint64 // number of times that all pending messages were dropped; see Chain
	freeWaiterSlices [][]Waiter
	lastBatchBytes   int                  // message bytes only
	holds            map[mq.QueueID]*hold // queues that are about to leave the group; allocated on first use
	absentQueues     map[mq.QueueID]bool  // queues that have left, or are expected but have not arrived
	openTransactions map[mq.QueueID]int   // by source queue; see BeginTransaction
	mayHaveStrays    bool                 // pending messages may be for a queue that has left

	stalled            bool                         // no leader has responded for a whole check interval
	stallListeners     map[mq.HoldListener]struct{} // notified of the stall
	checkCount         uint32                       // deadline checks so far
	timerArmed         bool                         // deadlineTimer is pending
	deadlineTimer      *time.Timer                  // created on first use
	leaderProgressed   bool                         // a leader has responded since the last check
	disksPaused        func() bool                  // see peer.Peers
	leaderUnresponsive bool                         // no leader has responded for peer.ResponseTimeout
	leaderSilent       bool                         // no leader has responded for lossyWaitMax
	progressedAt       time.Time                    // the last call of recordProgress
	progressCount      uint32                       // the calls of recordProgress
	lastGap            uint64                       // the group's last applied batch at the latest gap
	checkpoints        []checkpoint                 // oldest first; at most peer.ResponseTimeout / peer.DeadlineCheckInterval + 1
}

// batch holds settlements and messages. They are separate because settlements may be sent without the
// messages, but not vice versa.
type batch struct {
	settlements       []byte
	settlementWaiters []Waiter
	messages          []byte
	messageWaiters    []Waiter
	messageCount      uint32
	partCount         int       // parts of large messages
	joinedBytes       int       // added after it was complete; see fairness.go
	startedAt         time.Time // when its first operation was added
}

func (b *batch) size() int { return len(b.settlements) + len(b.messages) }

type sentBatch struct {
	batch
	seq       uint64
	urgency   uint64    // peer.Urgent, peer.Deferrable or 0
	sentAt    time.Time // set only if the batch has messages
	hasResult bool
	refused   []queue.Span // its refused messages, from the result
	outcomes  []byte       // see recordOutcomes
}

// New returns a Sender for a group.
func New(g mq.GroupID, o Origin, lane peer.Lane) *Sender {
	b := &Sender{group: g, Origin: o, lane: lane, nextSeq: 1, diskBytesMax: new(atomic.Int64)}
	b.disksPaused = func() bool { return false }
	b.stateChanged = sync.NewCond(&b.mu)
	b.Tune(tuning.Limits{})
	return b
}

// Tune sets the bounds of the outbox. It must be called before the outbox is used.
func (b *Sender) Tune(l tuning.Limits) {
	b.limits = limits{
		outboxBytes:        tuning.Lower(l.OutboxBytes, outboxBytes),
		batchBytes:         tuning.Lower(l.BatchBytes, batchBytes),
		maxBatchesInFlight: tuning.Lower(l.BatchesInFlight, maxBatchesInFlight),
	}
	b.largeQueue.partBytes = tuning.Lower(l.PartBytes, PartBytes)
}

// setAccount makes the outbox count in an account. It must be called after Tune, before the outbox is used.
func (b *Sender) setAccount(a *budget.Account) {
	b.memory.Account = a
	if _, local := b.group.Local(); local {
		b.limits.outboxBytes = int(min(int64(b.limits.outboxBytes), a.Limit()/memoryQueueGrowth))
	}
}

// Message is a message for queues of the group.
type Message struct {
	Queues          []mq.QueueID
	Flags, Priority uint8
	ExpiryMs        int64
	Content         mq.Content
	Windows         []queue.Window         // deduplication windows
	NowMs           int64                  // set if Windows is not empty
	Identity        *queue.Identity        // set for a handover from another group
	Claim           *mq.Claim              // set for a message that a link publishes exactly once
	History         *queue.DeliveryHistory // set for a message restored from a backup
	Stage           []byte                 // from queue.AppendStage for a message of an atomic transaction, or from queue.AppendWrite
	Chain           *Chain                 // set if a stream message must not be committed after an earlier one is dropped; Enqueue only
	Publisher       uint64                 // its connection, whose messages keep their order; 0 for the node itself
	Admitted        bool                   // Set.HasSpace has admitted the message, so Enqueue does not wait for space
}

// Enqueue adds one message, and blocks while the outbox is full. It does not retain the content: on return,
// even a large one has been copied into batches or dropped.
func (b *Sender) Enqueue(ctx context.Context, m *Message, w Waiter) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.isFull() && !m.Admitted {
		if err := b.awaitCapacity(ctx, w, b.isFull); err != nil {
			return err
		}
	}
	if b.anyRelocating(m.Queues) {
		if err := b.awaitHolds(ctx, m.Queues); err != nil {
			return err
		}
	}
	if m.Chain != nil && !m.Chain.tryExtend(b.dropCount) {
		return ErrBroken
	}
	if !b.ended && b.largeQueue.needsParts(m) {
		return b.enqueueLarge(ctx, m, w)
	}
	return b.addMessage(m, w)
}

// hasSpace implements Set.HasSpace. All publishers of the group share mu, so the usual case does not take it.
func (b *Sender) hasSpace(queues []mq.QueueID) bool {
	if !b.mayBeFull() && !b.hasRelocated.Load() {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.isFull() && !b.anyRelocating(queues)
}

// addPendingBytes adds bytes, which may be negative, to pendingBytes and the budget. Runs with mu held.
func (b *Sender) addPendingBytes(bytes int) {
	b.pendingBytes += bytes
	atLimit := b.pendingBytes >= b.limits.outboxBytes
	if atLimit != b.atLimit.Load() {
		b.atLimit.Store(atLimit)
	}
	b.mayHaveStrays = b.mayHaveStrays && b.pendingBytes > 0
	if bytes >= 0 {
		b.memory.Add(int64(bytes))
	} else {
		b.memory.Release(int64(-bytes))
	}
}

// Forward adds one message like Enqueue, but never blocks; its callers enforce their own limit. Forwarded
// messages keep their order, so a small one queues behind a large one.
func (b *Sender) Forward(m *Message, w Waiter) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.anyRelocating(m.Queues) {
		return ErrRelocated
	}
	if !b.ended && (b.largeQueue.needsParts(m) || b.largeQueue.forwardedCount > 0) {
		b.queueLarge(m, w).forwarded = true
		b.largeQueue.forwardedCount++
		b.sendParts()
		return nil
	}
	return b.addMessage(m, w)
}

// Offer enqueues a message that may be lost. It returns false if the outbox lacks memory, or if the
// queues have moved or ended with their node.
func (b *Sender) Offer(m *Message) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.pendingBytes+b.largeQueue.unsentBytes < b.limits.outboxBytes && !b.lacksMemory() && !b.anyRelocating(m.Queues) && b.addMessage(m, Waiter{}) == nil
}

// addMessage adds a message without checking for space. Runs with mu held.
func (b *Sender) addMessage(m *Message, w Waiter) error {
	if b.ended {
		return peer.ErrGroupGone
	}
	if b.largeQueue.needsParts(m) {
		b.queueLarge(m, w)
		b.sendParts()
		return nil
	}

	x := b.placeMessage(m)
	sizeBefore := x.size()
	b.growBuffer(x, len(m.Content))
	x.messages = appendTrailer(appendMessage(x.messages, m, m.Content), m)
	b.countMessage(x, w)

	if x == &b.batch {
		b.afterAppend(sizeBefore)
	} else {
		b.addPendingBytes(x.size() - sizeBefore)
	}
	return nil
}

// growBuffer reserves space for one more message in a batch. Runs with mu held.
func (b *Sender) growBuffer(x *batch, contentBytes int) {
	if n := contentBytes + operationBytes; n > cap(x.messages)-len(x.messages) {
		x.messages = b.lane.Buffers().Grow(x.messages, max(n, b.lastBatchBytes-len(x.messages)))
	}
}

func appendMessage(dst []byte, m *Message, content []byte) []byte {
	if m.Identity != nil {
		return queue.AppendEnqueueHandover(dst, m.Identity, m.NowMs, m.Windows, m.Queues, m.Flags, m.Priority, m.ExpiryMs, content)
	}
	if m.Claim != nil {
		return queue.AppendEnqueueClaimed(dst, m.Claim, m.NowMs, m.Windows, m.Queues, m.Flags, m.Priority, m.ExpiryMs, content)
	}
	if len(m.Windows) == 0 {
		return queue.AppendEnqueue(dst, m.Queues, m.Flags, m.Priority, m.ExpiryMs, content)
	}
	return queue.AppendEnqueueOnce(dst, m.NowMs, m.Windows, m.Queues, m.Flags, m.Priority, m.ExpiryMs, content)
}

// appendTrailer appends the message's transaction, write or delivery history, which must directly follow it in the
// same batch.
func appendTrailer(dst []byte, m *Message) []byte {
	if m.History == nil {
		return append(dst, m.Stage...)
	}
	return queue.AppendHistory(dst, *m.History)
}

// countMessage counts an appended message and registers its waiter. Runs with mu held.
func (b *Sender) countMessage(x *batch, w Waiter) {
	if w.Confirm != nil {
		w.messageIndex = x.messageCount
		x.messageWaiters = append(x.messageWaiters, b.registerWaiter(w))
	}
	x.messageCount++
}

// Settle adds a range of acknowledged messages.
func (b *Sender) Settle(q mq.QueueID, first, last mq.Seq, w Waiter) bool {
	return b.Add(q, Settled{First: first, Last: last, Waiter: w})
}

// Add adds a settlement. It never blocks: settlements free memory, and are bounded by the number of
// deliveries.
func (b *Sender) Add(q mq.QueueID, s Settled) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ended {
		return false
	}
	if h := b.holds[q]; h != nil {
		h.settlements = append(h.settlements, s)
	} else {
		b.appendSettlement(q, s)
	}
	return true
}

// appendSettlement adds a settlement of a queue that is not held to the current batch. Runs with mu held.
func (b *Sender) appendSettlement(q mq.QueueID, s Settled) {
	sizeBefore := b.size()
	b.settlements = slices.Grow(b.settlements, settlementBytes)
	switch {
	case s.Note != 0:
		b.settlements = queue.AppendKeep(b.settlements, q, s.First, s.Last, s.Note)
	case s.Rejected && len(s.Annotations) > 0:
		b.settlements = queue.AppendRejectAnnotated(b.settlements, q, s.First, s.Last, s.Annotations)
	case s.Rejected:
		b.settlements = queue.AppendReject(b.settlements, q, s.First, s.Last)
	default:
		b.settlements = queue.AppendSettle(b.settlements, q, s.First, s.Last)
	}
	if s.Rejected {
		b.lastRejectSeq = b.nextSeq // the next batch takes all settlements
	}
	if s.Waiter.Confirm != nil {
		b.settlementWaiters = append(b.settlementWaiters, b.registerWaiter(s.Waiter))
	}
	b.afterAppend(sizeBefore)
}

// afterAppend accounts for an appended operation, and completes the current batch if it is full. Runs with mu
// held.
func (b *Sender) afterAppend(sizeBefore int) {
	if sizeBefore == 0 {
		b.startedAt = time.Now()
	}
	b.addPendingBytes(b.size() - sizeBefore)
	if b.size() < b.limits.batchBytes {
		return
	}
	b.sendBatches(true)
	if len(b.messages) >= b.limits.batchBytes {
		b.queuedBatches = append(b.queuedBatches, b.takeMessages())
	}
	if len(b.settlements) >= batchBytes {
		b.sealOne()
	}
}

// takeMessages removes the messages from the current batch. Runs with mu held.
func (b *Sender) takeMessages() batch {
	x := batch{messages: b.messages, messageWaiters: b.messageWaiters, messageCount: b.messageCount, partCount: b.partCount, startedAt: b.startedAt}
	b.messages, b.messageWaiters, b.messageCount, b.partCount = nil, nil, 0, 0
	b.takeCount++
	if n := len(b.freeWaiterSlices); n > 0 {
		b.messageWaiters, b.freeWaiterSlices = b.freeWaiterSlices[n-1], b.freeWaiterSlices[:n-1]
	}
	b.lastBatchBytes = min(len(x.messages), 3*b.limits.batchBytes/2)
	return x
}

// watchUnsent returns a function that reports whether any message that is in the outbox now still has no
// batch number. Later messages do not count, because they may never stop arriving. watchUnsent and the
// returned function run with mu held.
func (b *Sender) watchUnsent() (unsent func() bool) {
	last := b.takeCount
	if len(b.messages) > 0 {
		last++
	}
	return func() bool {
		return b.takeCount-uint64(len(b.queuedBatches)) < last && len(b.messages)+len(b.queuedBatches) > 0 // the second condition handles dropped messages
	}
}

// eachBatch calls f for all batches, the oldest first. Runs with mu held.
func (b *Sender) eachBatch(f func(*batch)) {
	for i := range b.window {
		f(&b.window[i].batch)
	}
	for i := range b.queuedBatches {
		f(&b.queuedBatches[i])
	}
	f(&b.batch)
}

// Flush sends the current batch, unless enough batches are in flight. The next result then sends it.
func (b *Sender) Flush() {
	b.mu.Lock()
	b.sendBatches(false)
	b.mu.Unlock()
}

// SendAll sends all settlements immediately, and message batches up to maxBatchesInFlight.
func (b *Sender) SendAll() {
	b.mu.Lock()
	b.sealAll()
	b.mu.Unlock()
}

// sendBatches sends the queued batches and the current batch, as far as the in-flight limits allow. Runs with
// mu held.
func (b *Sender) sendBatches(batchFull bool) {
	bytesMax := max(fullBatchesInFlight*b.limits.batchBytes, b.usefulBytes)
	for len(b.queuedBatches) > 0 && b.hasWindowSpace() && b.messageBytes < bytesMax {
		b.sealOne()
	}
	switch {
	case !b.hasWindowSpace():
	case b.messageBytes >= bytesMax:
		b.sealWithSettlements(batch{startedAt: b.startedAt})
	case batchFull || len(b.messages) == 0 || b.messageBatches < b.inFlightLimit():
		b.sealOne()
	}
}

// hasWindowSpace reports whether the hard limits allow another batch. Runs with mu held.
func (b *Sender) hasWindowSpace() bool {
	return b.messageBatches < b.limits.maxBatchesInFlight && len(b.window) < windowFactor*b.limits.maxBatchesInFlight
}

// inFlightLimit returns the current limit on message batches in flight. Runs with mu held.
func (b *Sender) inFlightLimit() int {
	switch _, inMemory := b.group.Local(); {
	case inMemory:
		return baseBatchesInFlight
	case b.latency < fastResultLatency:
		return fastBatchesInFlight
	}
	return b.path.Depth(baseBatchesInFlight)
}

// sealAll implements SendAll. Runs with mu held.
func (b *Sender) sealAll() {
	for len(b.queuedBatches) > 0 && b.messageBatches < b.limits.maxBatchesInFlight {
		b.sealOne()
	}
	b.sealOne()
}

// sealOne numbers and sends one batch. It contains all settlements, and the oldest unsent messages if the
// hard limit allows. Runs with mu held.
func (b *Sender) sealOne() {
	x := batch{startedAt: b.startedAt}
	switch {
	case b.messageBatches >= b.limits.maxBatchesInFlight:
	case len(b.queuedBatches) > 0:
		x, b.queuedBatches[0] = b.queuedBatches[0], batch{}
		b.queuedBatches = b.queuedBatches[1:]
	case len(b.messages) > 0:
		x = b.takeMessages()
	}
	b.sealWithSettlements(x)
}

// sealWithSettlements numbers and sends the messages of x, if any, with all settlements. Runs with mu held.
func (b *Sender) sealWithSettlements(x batch) {
	s := sentBatch{seq: b.nextSeq, batch: x}
	s.settlements, s.settlementWaiters = b.settlements, b.settlementWaiters
	b.settlements, b.settlementWaiters = nil, nil
	if s.size() == 0 {
		return
	}
	if s.messageCount > 0 { // parts cannot be refused and have no waiters
		b.messageBatches++
		b.messageBytes += len(s.messages)
		s.sentAt = time.Now()
	}
	s.urgency = b.urgencyOf(&s.batch)
	b.nextSeq++
	b.window = append(b.window, s)
	b.transmit(&s)
}

// transmit sends one batch if there is a leader. Runs with mu held, which keeps batches in order on the lane.
func (b *Sender) transmit(s *sentBatch) {
	if b.leader == "" {
		return
	}
	f := b.lane.Buffers().Get(48 + s.size())
	f = append(f, peer.FrameBatch)
	f = fields.AppendUint(f, uint64(b.group))
	f = fields.AppendUint(f, b.term)
	f = fields.AppendUint(f, uint64(b.Origin.Node)|s.urgency)
	f = fields.AppendUint(f, uint64(b.Origin.Incarnation))
	f = fields.AppendUint(f, s.seq)
	f = append(f, s.settlements...)
	b.lane.SendOwned(b.leader, append(f, s.messages...))
}
