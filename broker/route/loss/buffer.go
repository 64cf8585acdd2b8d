// Package loss collects what a node's queues and exchanges lose: messages that nobody consumed, last consumers, and
// queues that delete themselves. Package node/history takes it from there.
//
// Reporting a loss never waits for I/O. The work and the memory between two calls of Take are bounded. Beyond those
// bounds, messages are only counted.
package loss

import (
	"strings"
	"sync"

	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/format"
	"warren/storage/segment"
)

// Bounds between two calls of Take.
const (
	// batchesMax applies to each Class and rank.
	batchesMax = 1000
	// costMax is the number of records in a batch. A message in the format of AMQP 1.0 counts as conversionCost records.
	costMax        = 20_000
	conversionCost = 10
	// Above sharedBytes, a batch gets only reservedCost records, so that a flood leaves room for other queues.
	sharedBytes  = 2 << 20
	reservedCost = 100
	bytesMax     = 3 << 20
	bytesPerRank = 256 << 10 // beyond bytesMax
	// readsMax is the number of chunks that are read from disk for their records.
	readsMax         = 32
	readsPerBatchMax = 8
	// readBytesMax is the size of the largest such chunk. It is read whole, outside the node's memory budget.
	readBytesMax = 4 << 20
)

// Kind is what was lost.
type Kind uint8

// The values of Kind.
const (
	Messages Kind = iota
	LastConsumer
	Queue
)

// Reasons for the loss of messages, in addition to those of mq.Removal.
const (
	Unroutable = "unroutable"
	Returned   = "returned"
	Refused    = "refused"
	Cycle      = "dead_letter_cycle" // the counters of its queue have it as mq.Undelivered
)

// DeadLetteredFor returns the reason for dead letters with a cause, which is a reason of their x-death header.
func DeadLetteredFor(cause string) string { return mq.DeadLettered.String() + "_" + cause }

// WithoutCause is the inverse of DeadLetteredFor. It returns any other reason as it is.
func WithoutCause(reason string) string {
	if strings.HasPrefix(reason, mq.DeadLettered.String()) {
		return mq.DeadLettered.String()
	}
	return reason
}

// LastLeft is the reason for the loss of the last consumer.
const LastLeft = "last_left"

// Reasons for the loss of a queue.
const (
	AutoDeleted = "auto_delete"
	Unused      = "unused"
	Exclusive   = "exclusive"
	NodeLost    = "node_lost"
)

// Class groups the losses that share a bound.
type Class struct {
	Kind      Kind
	Temporary bool // the queue is meant to end with its client
}

// Subject is an object and the reason for its loss.
type Subject struct {
	Class
	VHost, Name string
	IsExchange  bool
	Reason      string
	// IsClientsOwn is set for an exclusive or server-named queue.
	IsClientsOwn bool
	ByExpiry     bool   // the messages have ended with a queue that was unused for its x-expires period
	ByNewPolicy  bool   // the messages were in the queue before the limit that has dropped them
	Queues       string // those of a Cycle
}

// InCycle returns the subject of dead letters that would have gone through some queues for ever, or s if queues is empty.
func (s Subject) InCycle(queues string) Subject {
	if queues != "" {
		s.Reason, s.Queues = Cycle, queues
	}
	return s
}

// IsOthers reports whether s stands for all objects of its class beyond batchesMax.
func (s Subject) IsOthers() bool { return s.VHost == "" }

// OfQueue returns the Subject for a queue. An internal queue has the name of its exchange.
func OfQueue(kind Kind, q *meta.Queue, reason string) Subject {
	return Subject{
		Class:      Class{Kind: kind, Temporary: q.Exclusive || q.AutoDelete},
		VHost:      q.VHost,
		Name:       q.Name,
		IsExchange: q.Role != meta.ClientQueue,
		Reason:     reason,

		IsClientsOwn: q.Exclusive || q.HasGeneratedName(),
	}
}

// Batch holds the losses of one Subject.
type Batch struct {
	Subject
	VHostVersion    uint64 // see meta.View.VHostVersion
	FirstMs, LastMs int64
	Count           uint64
	Recorded        uint64 // the number of Records
	Records         []byte // see ReadRecords
	IsRecurring     bool   // the subject has had a batch before, and has kept losing messages

	rank  rank
	cost  int
	reads []*diskRead
}

// Buffer holds the losses of a node. It is safe for concurrent use. A nil Buffer discards them.
type Buffer struct {
	view  func() *meta.View
	nowMs func() int64
	wake  func()

	mu     sync.Mutex
	recent recentSubjects
	contents
}

// place is what batchesMax applies to.
type place struct {
	Class
	rank rank
}

type contents struct {
	batches      []*Batch
	bySubject    map[Subject]*Batch
	sizes        map[place]int
	bytes, reads int
}

// NewBuffer returns a Buffer that calls wake when it stops being empty. None of the functions may block.
func NewBuffer(view func() *meta.View, nowMs func() int64, wake func()) *Buffer {
	return &Buffer{view: view, nowMs: nowMs, wake: wake, recent: recentSubjects{}}
}

// Count reports n losses without records.
func (b *Buffer) Count(s Subject, n uint64) { b.add(s, n, func(*Batch) {}) }

// AddMessage reports the loss of a message, which may be nil if it is unknown. It does not retain c.
func (b *Buffer) AddMessage(s Subject, c mq.Content) {
	b.add(s, 1, func(x *Batch) {
		if c != nil && b.hasRoom(x) {
			b.record(x, x.LastMs, c)
		}
	})
}

// AddStored reports the loss of the messages first..last, which are still in a store. The caller holds its lock.
func (b *Buffer) AddStored(s Subject, store *segment.Store, id mq.QueueID, first, last mq.Seq) {
	b.add(s, uint64(last-first)+1, func(x *Batch) {
		for seq := uint64(first); seq <= uint64(last) && b.hasRoom(x); seq++ {
			c, inMemory := store.Inspect(uint64(id), seq)
			if inMemory {
				b.record(x, x.LastMs, c)
			} else if !b.readLater(x, store, uint64(id), seq) {
				return
			}
		}
	})
}

// add counts n losses and calls record under the lock. If their class has too many batches, they count as others.
func (b *Buffer) add(s Subject, n uint64, record func(*Batch)) {
	if b == nil || n == 0 {
		return
	}
	now := b.nowMs()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.bySubject == nil {
		b.bySubject, b.sizes = map[Subject]*Batch{}, map[place]int{}
		b.wake()
	}
	x := b.bySubject[s]
	if x == nil {
		x = b.admit(s, now)
	}

	x.Count += n
	x.LastMs = max(x.LastMs, now)
	if x.Subject == s {
		record(x)
	}
}

// admit returns a new batch for a subject, or that of the others.
func (b *Buffer) admit(s Subject, nowMs int64) *Batch {
	isRecurring := b.recent.renew(s, nowMs)
	at := place{s.Class, rankOf(s, isRecurring)}
	if b.sizes[at] < batchesMax {
		b.sizes[at]++
		b.recent.add(s, nowMs)
	} else {
		s = Subject{Class: s.Class, Reason: s.Reason}
	}

	x := b.bySubject[s]
	if x == nil {
		x = &Batch{Subject: s, VHostVersion: b.view().VHostVersion(s.VHost), FirstMs: nowMs, IsRecurring: isRecurring, rank: at.rank}
		b.bySubject[s] = x
		b.batches = append(b.batches, x)
	}
	return x
}

func (c *contents) hasBytes(x *Batch) bool { return c.bytes < bytesMax+int(x.rank)*bytesPerRank }

func (c *contents) hasRoom(x *Batch) bool {
	if x.cost < reservedCost {
		return c.hasBytes(x)
	}
	return x.cost < costMax && c.bytes < sharedBytes
}

func (c *contents) record(x *Batch, timeMs int64, message mq.Content) {
	before := len(x.Records)
	x.Records = appendRecord(x.Records, timeMs-x.FirstMs, message)
	c.bytes += len(x.Records) - before
	x.Recorded++
	if format.IsAMQP10(message) {
		x.cost += conversionCost
	} else {
		x.cost++
	}
}

// Take empties the Buffer. It may read from disk.
func (b *Buffer) Take() []*Batch {
	b.mu.Lock()
	taken := b.contents
	b.contents = contents{}
	b.recent.prune(b.nowMs())
	b.mu.Unlock()
	for _, x := range taken.batches {
		taken.finishReads(x)
	}
	return taken.batches
}
