package queue

import "warren/mq"

// Origin identifies a batch of a home node. Each batch is applied once.
type Origin struct {
	Node        uint32           // the node's number, small and fixed
	Incarnation mq.IncarnationID // that node's incarnation
	Seq         uint64           // counted from 1 in each incarnation, for each group
}

// Code is the outcome of a batch.
type Code uint8

const (
	Applied   Code = iota // all operations were applied
	Duplicate             // applied earlier: Seq <= Last
	Gap                   // refused: Last+1 must come first
	Ended                 // refused permanently: a later incarnation of the node has sent a batch
)

// Result is the outcome of one batch. Every batch in an entry has exactly one.
type Result struct {
	Origin
	Code Code
	Last uint64 // the last applied batch of that incarnation; 0 if Ended
	// Refused lists the results other than Stored of an Applied or Duplicate batch. It must not be modified.
	Refused []Span
	// Outcomes holds those of its writes to compacted queues; see ReadOutcome. It must not be modified.
	Outcomes []byte
}

// Enqueued is one message that entered one queue.
type Enqueued struct {
	Queue      mq.QueueID
	Seq        mq.Seq
	Flags      uint8
	Priority   uint8
	Buried     bool // the message was refused, and is enqueued only to be dead-lettered
	FromBackup bool // the message is restored, so its TTL started earlier
	ExpiryMs   int64
	Content    []byte // aliases the entry, or the buffer of a multipart message
}

// Range is a run of seqs of one queue, both ends included.
type Range struct {
	Queue       mq.QueueID
	First, Last mq.Seq
}

// Reserved reports a queue's delivered high-water mark after a reservation (AppendReserve).
type Reserved struct {
	Queue     mq.QueueID
	HighWater mq.Seq
}

// Returned holds the total return counts of a message that a consumer gave back. It does not imply that the
// message is ready or unacknowledged.
type Returned struct {
	Queue            mq.QueueID
	Seq              mq.Seq
	Failed, Acquired uint32 // see Note
	DueMs            int64  // see Queue.DueTime
}

// Purged is the result of a purge. The removed ranges are also in Effects.Settled.
type Purged struct {
	Queue mq.QueueID
	Token uint64 // chosen by the proposer
	Count uint64
}

// Moving reports that a message is being moved to another queue or, if To is nil, that the move was
// cancelled.
type Moving struct {
	Queue mq.QueueID
	Seq   mq.Seq
	To    []byte // must not be modified
}

// Effects collects the changes made by Apply. The caller processes them in field order. A deleted queue
// appears in Deleted, and its live messages in Settled. An Effects must not span a deletion and a later
// entry.
type Effects struct {
	Results     []Result
	Filtered    uint64 // enqueues dropped by deduplication
	Enqueued    []Enqueued
	Streamed    []Enqueued   // replaces Enqueued after State.SetStreamMode; without Seq
	Placed      []Enqueued   // copied from another group by a relocation, and not yet deliverable
	Kept        []Range      // messages whose bodies stay although they are in Settled
	Settled     []Range      // maximal runs of removed messages
	Erased      []Range      // messages that are no longer kept
	KeptChanged []mq.QueueID // queues whose trash has shrunk or was closed, or whose recall has advanced
	Removed     []Removed    // reasons for the removals, once the group counts them
	Unconsumed  []Unconsumed // the part of Settled that no consumer has taken
	Reserved    []Reserved
	Returned    []Returned
	Restored    []Restored
	Moving      []Moving
	Staged      []Staged     // changes of handovers
	Unannotated []mq.QueueID // queues that had no space for the annotations of a reject
	Committed   []Committed
	Completed   []Completed
	HandedOver  []HandedOver
	Purged      []Purged
	Relocations []RelocationResult
	Closed      []mq.QueueID
	Deleted     []mq.QueueID

	// Flush, if set, bounds the effects of an entry with many messages for many queues. Apply calls it
	// between two messages and then resets the effects, so it must process all of them. It may read the
	// state, which is as if the entry had ended there, except that the current batch has no Result yet.
	Flush         func()
	enqueuedBytes int
	// FlushPriorities makes Apply also call Flush before a message whose priority is not that of the previous
	// message. Replicas may differ in it, because a flush does not change the state.
	FlushPriorities bool
	lastPriority    [2]uint8 // the ExplicitPriority flag and the value; kept by Reset

	RestoredLetters []HandedOver // messages from a backup that were enqueued as waiting dead letters

	Mirror MirrorEffects
}

// Effects.Flush is called once flushMessages messages or flushBytes bytes have been enqueued.
const (
	flushMessages = 4096
	flushBytes    = 4 << 20
)

func (fx *Effects) flushIfFull() {
	if fx.Flush != nil && (len(fx.Enqueued) >= flushMessages || fx.enqueuedBytes >= flushBytes) {
		fx.Flush()
		fx.Reset()
	}
}

func (fx *Effects) flushIfPriorityChanges(e *enqueue) {
	priority := [2]uint8{e.flags & ExplicitPriority, e.priority}
	if fx.FlushPriorities && priority != fx.lastPriority {
		fx.lastPriority = priority
		fx.Flush()
		fx.Reset()
	}
}

// Reset empties fx. It keeps the capacity but drops references to entries.
func (fx *Effects) Reset() {
	clear(fx.Enqueued)
	clear(fx.Placed)
	clear(fx.Streamed)
	fx.Streamed, fx.Closed = fx.Streamed[:0], fx.Closed[:0]
	fx.Placed, fx.Relocations = fx.Placed[:0], fx.Relocations[:0]
	fx.Filtered, fx.enqueuedBytes = 0, 0
	clear(fx.Moving)
	clear(fx.Staged)
	clear(fx.Committed)
	fx.Unannotated, fx.HandedOver = fx.Unannotated[:0], fx.HandedOver[:0]
	fx.Committed, fx.Completed = fx.Committed[:0], fx.Completed[:0]
	fx.Moving, fx.Staged, fx.Removed = fx.Moving[:0], fx.Staged[:0], fx.Removed[:0]
	fx.Results, fx.Enqueued, fx.Settled = fx.Results[:0], fx.Enqueued[:0], fx.Settled[:0]
	fx.Reserved, fx.Returned = fx.Reserved[:0], fx.Returned[:0]
	fx.Unconsumed = fx.Unconsumed[:0]
	fx.Kept, fx.Erased, fx.KeptChanged = fx.Kept[:0], fx.Erased[:0], fx.KeptChanged[:0]
	fx.RestoredLetters = fx.RestoredLetters[:0]
	fx.Mirror = MirrorEffects{}
	fx.Restored, fx.Purged, fx.Deleted = fx.Restored[:0], fx.Purged[:0], fx.Deleted[:0]
}

// addSettled records the removal of first..last from q, merging adjacent runs.
func (fx *Effects) addSettled(q mq.QueueID, first, last mq.Seq) {
	if n := len(fx.Settled); n > 0 {
		if p := &fx.Settled[n-1]; p.Queue == q && p.Last+1 == first {
			p.Last = last
			return
		}
	}
	fx.Settled = append(fx.Settled, Range{q, first, last})
}

// addErased records that a message of q is no longer kept, merging adjacent runs.
func (fx *Effects) addErased(q mq.QueueID, seq mq.Seq) {
	if n := len(fx.Erased); n > 0 && fx.Erased[n-1].Queue == q && fx.Erased[n-1].Last+1 == seq {
		fx.Erased[n-1].Last = seq
		return
	}
	fx.Erased = append(fx.Erased, Range{q, seq, seq})
}

func (fx *Effects) addKeptChanged(q mq.QueueID) {
	if n := len(fx.KeptChanged); n == 0 || fx.KeptChanged[n-1] != q {
		fx.KeptChanged = append(fx.KeptChanged, q)
	}
}
