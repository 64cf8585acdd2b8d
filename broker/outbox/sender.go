package outbox

import (
	"context"
	"sync"
	"time"

	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/internal/budget"
	"warren/internal/fields"
	"warren/internal/pipeline"
	"warren/internal/tuning"
	"warren/mq"
)

// Bounds of an outbox.
const (
	// outboxBytes is how much a group may owe answers for before publishers wait.
	outboxBytes = 8 << 20
	// memoryQueueGrowth is how many times its size a batch of small messages for many queues may take in them.
	// Transient queues cannot page, and the memory alarm does not stop batches that were accepted before it.
	memoryQueueGrowth = 12
	// guaranteedBytes is how much it may owe even while the node's budget for outboxes is used up.
	// Groups without a leader therefore cannot stop the others.
	guaranteedBytes = 64 << 10
	// batchBytes is when a batch is complete, and is sent although others are in flight. Its messages
	// and its settlements each exceed it by at most one operation, so every batch fits a frame.
	batchBytes = 256 << 10
	// operationBytes is what a batch says of a usual message beside its content.
	operationBytes = 128
	// baseBatchesInFlight is how many batches with messages are in flight before smaller
	// ones gather (those of settlements alone are not in a hurry to be answered):
	// batching without a timer.
	baseBatchesInFlight = 1
	// fastBatchesInFlight is baseBatchesInFlight while the leader answers within fastResultLatency: it has
	// them share an entry, whose pace is a part of the answer's time. Where it takes
	// longer because of load, a few large batches cost all nodes less.
	fastBatchesInFlight = 4
	fastResultLatency   = 4 * time.Millisecond
	// maxBatchesInFlight is how many may be in flight at all, but for those of
	// settlements that cannot wait. Of those with messages there are never more:
	// the state machine remembers what was refused of that many.
	maxBatchesInFlight = queue.RefusalsKept
)

// limits are the bounds in effect for one outbox: the constants of the same names, or lower values.
type limits struct{ outboxBytes, batchBytes, maxBatchesInFlight int }

// Origin names an outbox in the state machines: they remember, per node, which
// of its batches they have seen.
type Origin struct {
	Node        uint32 // the node's number in the metadata
	Incarnation mq.IncarnationID
}

// Sender is the way from this node to one group. It numbers batches of
// enqueues and settlements, keeps each until the group's leader says that it is
// committed, and after any doubt (a new leader, a lost connection) sends all
// that is unanswered again, in order: the numbers make a second copy harmless.
type Sender struct {
	group  mq.GroupID
	Origin Origin
	lane   peer.Lane
	limits limits

	mu             sync.Mutex
	capacity       *sync.Cond // signalled when owed falls or the outbox ends
	ended          bool
	leader         mq.NodeID // leader; "" while there is none
	term           uint64
	next           uint64        // number of the next batch
	batch                        // gathering
	queued         []batch       // complete batches of messages that wait for a number, in order
	taken          uint64        // calls of takeMessages
	window         []sentBatch   // not all answered, in order
	messageBatches int           // how many of them hold messages, and not only parts of one
	latency        time.Duration // from sending one of those to its answer
	path           pipeline.Path // to the leader
	pendingBytes   int           // bytes gathering, queued and in the window; charge changes it
	memory         budget.Meter  // the same bytes, in the node's budget
	large          partsQueue
	losses         uint64               // how often all unanswered messages were dropped
	free           [][]Waiter           // emptied slices to use again
	lastBatchBytes int                  // bytes of messages in the last batch
	holds          map[mq.QueueID]*hold // queues that are about to leave the group; nil if none ever were
	absent         map[mq.QueueID]bool  // queues that have, or that are expected and have not come

	stalled       bool                         // no leader has answered since the look before the last
	listeners     map[mq.HoldListener]struct{} // those that were told of the stall
	checkCount    uint32                       // looks so far
	timerArmed    bool                         // a timer will look for waiters whose time is over
	deadlineTimer *time.Timer                  // that timer, once there was need of it
	progressed    bool                         // a leader has answered since the last look
	unresponsive  bool                         // none has for peer.AnswerDeadline
	lastGap       uint64                       // how far the group was when it last missed batches
	checkpoints   []checkpoint                 // of earlier looks, oldest first; at most peer.AnswerDeadline / peer.LookEvery + 1
}

// batch is settlements and messages. They are apart because settlements can go
// without the messages, never the other way round.
type batch struct {
	settles        []byte
	settleWaiters  []Waiter
	messages       []byte
	messageWaiters []Waiter
	count          uint32    // of messages
	parts          int       // of messages that go in parts
	since          time.Time // when its first operation was added
}

func (b *batch) size() int { return len(b.settles) + len(b.messages) }

type sentBatch struct {
	batch
	seq       uint64
	sent      time.Time // if it has messages
	hasResult bool
	refused   []queue.Span // of its messages, once answered
}

// urgentFlag is hurried if the batch is.
func (s *sentBatch) urgentFlag() uint64 {
	if len(s.settleWaiters) > 0 {
		return peer.Urgent
	}
	return 0
}

// New returns the way to a group. parts reports whether all nodes know of
// messages that go in parts.
func New(g mq.GroupID, o Origin, lane peer.Lane, parts func() bool) *Sender {
	b := &Sender{group: g, Origin: o, lane: lane, next: 1, large: partsQueue{supported: parts}}
	b.capacity = sync.NewCond(&b.mu)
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
	b.large.partBytes = tuning.Lower(l.PartBytes, PartBytes)
}

// setAccount makes the outbox count in an account. It must be called after Tune, before the outbox is used.
func (b *Sender) setAccount(a *budget.Account) {
	b.memory.Account = a
	if _, local := b.group.Local(); local {
		b.limits.outboxBytes = int(min(int64(b.limits.outboxBytes), a.Limit()/memoryQueueGrowth))
	}
}

// Large reports whether a content is too large for one batch.
func (b *Sender) Large(c mq.Content) bool { return len(c) > b.large.partBytes }

// Message is a message on its way to queues of the group.
type Message struct {
	Queues          []mq.QueueID
	Flags, Priority uint8
	ExpiryMs        int64
	Content         mq.Content
	Windows         []queue.Window  // memories that decide whether it enters its queues
	NowMs           int64           // set if there are any
	Identity        *queue.Identity // of a message that another group hands over; nil of others
	Claim           *mq.Claim       // of a message that a link publishes once; nil of others
	Past            *queue.Past     // of a message out of a backup; nil of others
	Chain           *Chain          // of a message to a stream group that must not outlive earlier ones; for Enqueue only
}

// Enqueue adds one message; it waits while the group owes too much. It keeps nothing of
// the content: also a large one is in batches when it returns, or will never be.
func (b *Sender) Enqueue(ctx context.Context, m *Message, w Waiter) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.full() {
		if err := b.awaitCapacity(ctx, w); err != nil {
			return err
		}
	}
	if b.anyRelocating(m.Queues) {
		if err := b.awaitHolds(ctx, m.Queues); err != nil {
			return err
		}
	}
	if m.Chain != nil && !m.Chain.extend(b.losses) {
		return ErrBroken
	}
	if !b.ended && b.large.needsParts(m) {
		return b.enqueueLarge(ctx, m, w)
	}
	return b.put(m, w)
}

// full reports whether publishers must wait. The outbox then owes something, so its own next result
// ends the wait, whatever other outboxes do. Runs with mu held.
func (b *Sender) full() bool {
	return b.pendingBytes >= b.limits.outboxBytes || b.pendingBytes >= guaranteedBytes && b.memory.Account.Full()
}

// charge changes the bytes that are owed. Runs with mu held.
func (b *Sender) charge(bytes int) {
	if b.pendingBytes += bytes; bytes >= 0 {
		b.memory.Add(int64(bytes))
	} else {
		b.memory.Release(int64(-bytes))
	}
}

// Forward is enqueue that never waits; its callers have a bound of their own.
// What is forwarded keeps its order: behind what is in line it stands in line.
func (b *Sender) Forward(m *Message, w Waiter) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.anyRelocating(m.Queues) {
		return ErrElsewhere
	}
	if !b.ended && (b.large.needsParts(m) || b.large.forwarded > 0) {
		b.queueLarge(m, w).forwarded = true
		b.large.forwarded++
		b.sendParts()
		return nil
	}
	return b.put(m, w)
}

// Offer enqueues a message that may be lost. It returns false if the outbox is full, or if the
// queues have moved or ended with their node.
func (b *Sender) Offer(m *Message) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.pendingBytes+b.large.unsentBytes < b.limits.outboxBytes && !b.full() && !b.anyRelocating(m.Queues) && b.put(m, Waiter{}) == nil
}

// put runs with mu held.
func (b *Sender) put(m *Message, w Waiter) error {
	if b.ended {
		return peer.ErrGroupGone
	}
	if b.large.needsParts(m) {
		b.queueLarge(m, w)
		b.sendParts()
		return nil
	}
	before := b.size()
	b.growBuffer(len(m.Content))
	b.messages = appendPast(appendMessage(b.messages, m, m.Content), m)
	b.countMessage(w)
	b.afterAppend(before)
	return nil
}

// growBuffer reserves buffer space for one more gathered message. Runs with mu held.
func (b *Sender) growBuffer(contentBytes int) {
	if n := contentBytes + operationBytes; n > cap(b.messages)-len(b.messages) {
		b.messages = b.lane.Buffers().Grow(b.messages, max(n, b.lastBatchBytes-len(b.messages)))
	}
}

// appendMessage appends the operation of one message.
func appendMessage(dst []byte, m *Message, content []byte) []byte {
	if m.Identity != nil {
		return queue.AppendEnqueueHanded(dst, m.Identity, m.NowMs, m.Windows, m.Queues, m.Flags, m.Priority, m.ExpiryMs, content)
	}
	if m.Claim != nil {
		return queue.AppendEnqueueClaimed(dst, m.Claim, m.NowMs, m.Windows, m.Queues, m.Flags, m.Priority, m.ExpiryMs, content)
	}
	if len(m.Windows) == 0 {
		return queue.AppendEnqueue(dst, m.Queues, m.Flags, m.Priority, m.ExpiryMs, content)
	}
	return queue.AppendEnqueueOnce(dst, m.NowMs, m.Windows, m.Queues, m.Flags, m.Priority, m.ExpiryMs, content)
}

// appendPast appends what has to be in the same batch, right behind the message.
func appendPast(dst []byte, m *Message) []byte {
	if m.Past == nil {
		return dst
	}
	return queue.AppendPast(dst, *m.Past)
}

// countMessage counts a message that was put, and notes who waits for it. Runs
// with mu held.
func (b *Sender) countMessage(w Waiter) {
	if w.Confirm != nil {
		w.message = b.count
		b.messageWaiters = append(b.messageWaiters, b.registerWaiter(w))
	}
	b.count++
}

// Settle adds a range of acknowledged messages.
func (b *Sender) Settle(q mq.QueueID, first, last mq.Seq, w Waiter) bool {
	return b.Add(q, Settled{First: first, Last: last, W: w})
}

// Add adds a settlement. It never waits: a settlement frees memory, and there
// can be no more of them than there are deliveries.
func (b *Sender) Add(q mq.QueueID, s Settled) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ended {
		return false
	}
	if h := b.holds[q]; h != nil {
		h.settled = append(h.settled, s)
	} else {
		b.settle(q, s)
	}
	return true
}

// settle is Add for a queue that does not leave. Runs with mu held.
func (b *Sender) settle(q mq.QueueID, s Settled) {
	before := b.size()
	if s.Rejected {
		b.settles = queue.AppendReject(b.settles, q, s.First, s.Last)
	} else {
		b.settles = queue.AppendSettle(b.settles, q, s.First, s.Last)
	}
	if s.W.Confirm != nil {
		b.settleWaiters = append(b.settleWaiters, b.registerWaiter(s.W))
	}
	b.afterAppend(before)
}

// afterAppend accounts for an operation, and completes the gathering batch if it is large enough. Runs with mu held.
func (b *Sender) afterAppend(before int) {
	if before == 0 {
		b.since = time.Now()
	}
	b.charge(b.size() - before)
	if b.size() < b.limits.batchBytes {
		return
	}
	b.send(true)
	if len(b.messages) >= b.limits.batchBytes {
		b.queued = append(b.queued, b.takeMessages())
	}
	if len(b.settles) >= batchBytes {
		b.sealOne()
	}
}

// takeMessages removes the messages from the gathering batch. Runs with mu held.
func (b *Sender) takeMessages() batch {
	x := batch{messages: b.messages, messageWaiters: b.messageWaiters, count: b.count, parts: b.parts, since: b.since}
	b.messages, b.messageWaiters, b.count, b.parts = nil, nil, 0, 0
	b.taken++
	if n := len(b.free); n > 0 {
		b.messageWaiters, b.free = b.free[n-1], b.free[:n-1]
	}
	b.lastBatchBytes = min(len(x.messages), 3*b.limits.batchBytes/2)
	return x
}

// watchUnsent returns a function that reports whether some of the present messages have no batch number
// yet. Later messages do not count, because they may never stop arriving. Both run with mu held.
func (b *Sender) watchUnsent() (unsent func() bool) {
	last := b.taken
	if len(b.messages) > 0 {
		last++
	}
	return func() bool {
		return b.taken-uint64(len(b.queued)) < last && len(b.messages)+len(b.queued) > 0 // or they were dropped
	}
}

// eachBatch calls f for all batches, the oldest first. Runs with mu held.
func (b *Sender) eachBatch(f func(*batch)) {
	for i := range b.window {
		f(&b.window[i].batch)
	}
	for i := range b.queued {
		f(&b.queued[i])
	}
	f(&b.batch)
}

// Flush sends what has gathered unless enough is in flight; then the next
// answer sends it.
func (b *Sender) Flush() {
	b.mu.Lock()
	b.send(false)
	b.mu.Unlock()
}

// SendAll sends what has gathered, however much is in flight: all settlements,
// and as many batches with messages as may be unanswered.
func (b *Sender) SendAll() {
	b.mu.Lock()
	b.sealAll()
	b.mu.Unlock()
}

// send makes a batch of what has gathered and sends it. Runs with mu held.
func (b *Sender) send(full bool) {
	for len(b.queued) > 0 && len(b.window) < b.limits.maxBatchesInFlight {
		b.sealOne()
	}
	if len(b.window) < b.limits.maxBatchesInFlight && (full || len(b.messages) == 0 || b.messageBatches < b.inFlightLimit()) {
		b.sealOne()
	}
}

// inFlightLimit is how many batches with messages may be in flight. Runs with mu held.
func (b *Sender) inFlightLimit() int {
	switch _, memory := b.group.Local(); {
	case memory:
		return baseBatchesInFlight
	case b.latency < fastResultLatency:
		return fastBatchesInFlight
	}
	return b.path.Depth(baseBatchesInFlight)
}

// sealAll is SendAll. Runs with mu held.
func (b *Sender) sealAll() {
	for len(b.queued) > 0 && b.messageBatches < b.limits.maxBatchesInFlight {
		b.sealOne()
	}
	b.sealOne()
}

// sealOne numbers and sends one batch. It has all settlements, and the oldest unsent messages if one more
// batch with messages may be unanswered. Runs with mu held.
func (b *Sender) sealOne() {
	s := sentBatch{seq: b.next, batch: batch{since: b.since}}
	switch {
	case b.messageBatches >= b.limits.maxBatchesInFlight:
	case len(b.queued) > 0:
		s.batch, b.queued[0] = b.queued[0], batch{}
		b.queued = b.queued[1:]
	case len(b.messages) > 0:
		s.batch = b.takeMessages()
	}
	s.settles, s.settleWaiters = b.settles, b.settleWaiters
	b.settles, b.settleWaiters = nil, nil
	if s.size() == 0 {
		return
	}
	if s.count > 0 { // nothing can be refused of parts, and no publisher waits for one
		b.messageBatches++
		s.sent = time.Now()
	}
	b.next++
	b.window = append(b.window, s)
	b.transmit(&s)
}

// transmit puts one batch on the way if there is a leader. Runs with mu held,
// which keeps batches in order on the lane.
func (b *Sender) transmit(s *sentBatch) {
	if b.leader == "" {
		return
	}
	f := b.lane.Buffers().Get(48 + s.size())
	f = append(f, peer.FrameBatch)
	f = fields.AppendUint(f, uint64(b.group))
	f = fields.AppendUint(f, b.term)
	f = fields.AppendUint(f, uint64(b.Origin.Node)|s.urgentFlag())
	f = fields.AppendUint(f, uint64(b.Origin.Incarnation))
	f = fields.AppendUint(f, s.seq)
	f = append(f, s.settles...)
	b.lane.Give(b.leader, append(f, s.messages...))
}
