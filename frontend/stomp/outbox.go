package stomp

import (
	"sync"
	"sync/atomic"

	"warren/frontend"
	"warren/frontend/stomp/wire"
	"warren/internal/budget"
	"warren/mq"
)

const (
	// controlBytesMax is how many bytes of responses may wait for the broker or the socket. Beyond it
	// the reader waits. The broker's credit for each consumer bounds the messages.
	controlBytesMax = 1 << 20
	// backlogBytes is what the unsent messages of an ended subscription count for. Each new consumer has
	// new credit, so the number of such backlogs needs a bound.
	backlogBytes = controlBytesMax / 8
	// itemBytes is the overhead that a response or an operation in a transaction counts for.
	itemBytes = 128
	// itemsKept is the capacity that an empty list of items keeps.
	itemsKept = 64
)

// outbox orders all frames for the client. Its mutex also guards the state that decides this order:
// the responses that wait for confirms, and the subscriptions with their deliveries.
// Any goroutine may call it.
type outbox struct {
	version      wire.Version
	channel      *frontend.Channel
	conn         *frontend.Conn
	fail         func(*fault)  // closes the connection; called without mu
	wake         chan struct{} // size 1; to the writer
	controlBytes atomic.Int64
	memory       *budget.Meter // counts items

	mu           sync.Mutex // guards all below
	changed      sync.Cond  // on mu: responses were released or written, or the connection is closing
	items        []item
	queuedBytes  int // of the messages in items
	writingBytes int // of the messages that the writer has taken
	writing      bool
	readerWaits  bool
	closing      bool
	finished     bool // no further item is accepted
	responses    responses
	ledger       ledger
}

// item is an encoded frame or a message.
type item struct {
	frame        []byte
	controlBytes int // to release when it is written

	subscription *subscription // nil unless it is a message
	delivery     mq.Delivery
	tag          uint64
	unacked      *unacked // nil with ack:auto
}

// memoryBytes is what the item counts for in the node's budget.
func (it *item) memoryBytes() int64 {
	return int64(itemBytes + len(it.frame) + len(it.delivery.Content))
}

func newOutbox(v wire.Version, memory *budget.Meter, fail func(*fault)) *outbox {
	o := &outbox{version: v, memory: memory, fail: fail, wake: make(chan struct{}, 1)}
	o.changed.L = &o.mu
	return o
}

func (o *outbox) addLocked(it item) {
	if o.finished {
		return
	}
	o.items = append(o.items, it)
	o.queuedBytes += len(it.delivery.Content)
	o.memory.Add(it.memoryBytes())
	if len(o.items) == 1 {
		o.wakeWriter()
	}
}

func (o *outbox) wakeWriter() {
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// release lets the reader continue after responses have reached the socket.
func (o *outbox) release(controlBytes int) {
	if controlBytes == 0 {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.controlBytes.Add(-int64(controlBytes)); o.readerWaits {
		o.changed.Broadcast()
	}
}

// take returns the queued items in exchange for the previous ones, which are written or spooled. It reports
// whether more may follow.
func (o *outbox) take(written []item, spooled bool) (items []item, more bool) {
	clear(written)
	o.mu.Lock()
	defer o.mu.Unlock()
	items, o.items = o.items, written[:0]
	o.writing, o.writingBytes, o.queuedBytes = len(items) > 0 || spooled, o.queuedBytes, 0
	if len(items) == 0 && cap(items)+cap(written) > itemsKept {
		items, o.items = nil, nil
	}
	return items, !o.finished
}

func (o *outbox) isFull() bool { return o.controlBytes.Load() > controlBytesMax }

// awaitSpace blocks while the outbox is full and the connection is open.
func (o *outbox) awaitSpace() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.readerWaits = true
	for o.isFull() && !o.closing {
		o.changed.Wait()
	}
	o.readerWaits = false
}

// isStalled reports whether the reader waits for the writer, and so cannot receive heartbeats.
func (o *outbox) isStalled() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.readerWaits && o.writing
}

// beginClosing ends the reader's wait, and withholds further messages that need an acknowledgement.
func (o *outbox) beginClosing() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closing = true
	o.changed.Broadcast()
}

// finish queues the last frame, which may be nil. Messages with ack:auto that still wait for
// a receipt precede it: their queues have already removed them.
func (o *outbox) finish(last []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range o.ledger.unstarted() {
		o.startLocked(s)
	}
	o.addLocked(item{frame: last})
	o.finished = true
	o.wakeWriter()
}

// discard drops all output after the socket has failed and the writer has ended.
func (o *outbox) discard() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.items, o.queuedBytes, o.writingBytes = nil, 0, 0
	o.memory.ReleaseAll()
	o.closing, o.finished = true, true
	o.changed.Broadcast()
}

// pendingBytes returns the size of the messages that wait for the socket.
func (o *outbox) pendingBytes() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.queuedBytes + o.writingBytes
}

func (o *outbox) describe(s *frontend.ChannelState) {
	o.mu.Lock()
	defer o.mu.Unlock()
	s.Confirm, s.Unconfirmed, s.Unacked = o.responses.confirming, o.responses.unconfirmed, len(o.ledger.unacked)
}
