package queue

import "warren/mq"

// Origin names a batch of a home node: the unit that is applied once.
type Origin struct {
	Node        uint32           // the node's number, small and fixed
	Incarnation mq.IncarnationID // that node's incarnation
	Seq         uint64           // counted from 1 in each incarnation, for each group
}

// Code says what became of a batch.
type Code uint8

const (
	Applied   Code = iota // all of its operations are in the state now
	Duplicate             // they have been for a while: Seq <= Last
	Gap                   // refused: Last+1 must come first
	Ended                 // refused for good: a later run of that node has spoken
)

// Result is the answer to one batch. Whatever else the entry held, every batch
// in it has exactly one.
type Result struct {
	Origin
	Code Code
	Last uint64 // the highest batch applied of that run; 0 if Ended
	// Refused are the messages that some queue did not take, of a batch that is
	// Applied or Duplicate. Not to be changed.
	Refused []Span
}

// Enqueued is one message that entered one queue.
type Enqueued struct {
	Queue    mq.QueueID
	Seq      mq.Seq
	Flags    uint8
	Priority uint8
	Buried   bool // refused: in the queue only to leave it for the dead-letter exchange
	ExpiryMs int64
	Content  []byte // part of the entry that was applied, or what was put together of parts
}

// Range is a run of seqs of one queue, both ends included.
type Range struct {
	Queue       mq.QueueID
	First, Last mq.Seq
}

// Reserved is a queue's delivered high-water mark after a reservation.
type Reserved struct {
	Queue     mq.QueueID
	HighWater mq.Seq
}

// Returned is a message that came back from a consumer, and how often that has
// happened by now. It says nothing of who has the message.
type Returned struct {
	Queue            mq.QueueID
	Seq              mq.Seq
	Failed, Acquired uint32 // see Note
	DueMs            int64  // see Queue.Due
}

// Purged is what a purge did. The ranges that it removed are in
// Effects.Settled too.
type Purged struct {
	Queue mq.QueueID
	Token uint64 // the proposer's own
	Count uint64
}

// Moving is a message that leaves for another queue, or with no To one that stays after
// all.
type Moving struct {
	Queue mq.QueueID
	Seq   mq.Seq
	To    []byte // not to be changed
}

// Effects is what Apply did, for the caller to carry out in the order of the
// fields; Apply appends to it. A queue that is deleted is named in Deleted
// after what was live in it went into Settled. Do not let one Effects span a
// Delete and a later entry.
type Effects struct {
	Results   []Result
	Filtered  uint64 // how often a message did not enter a queue, which remembers it
	Enqueued  []Enqueued
	Streamed  []Enqueued // instead of Enqueued after State.PassOn; they have no Seq
	Placed    []Enqueued // in queues that arrive from another group: nobody gets them yet
	Settled   []Range    // maximal runs that were live and are gone now
	Removed   []Removed  // why they are gone, once the group counts
	Reserved  []Reserved
	Returned  []Returned
	Restored  []Restored
	Moving    []Moving
	Staged    []Staged
	Purged    []Purged
	Regrouped []Regrouped
	Deleted   []mq.QueueID

	// Flush, if set, bounds the effects of an entry with many messages for many queues. Apply calls it
	// between two messages, and resets the effects afterwards. It must carry out all of them. The state
	// may be read meanwhile, and is as if the entry had ended there, except that the current batch has
	// no Result yet.
	Flush         func()
	enqueuedBytes int
}

// flushMessages and flushBytes are how much is enqueued before Effects.Flush is called.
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

// Reset empties fx, keeps its memory and lets go of the entries.
func (fx *Effects) Reset() {
	clear(fx.Enqueued)
	clear(fx.Placed)
	clear(fx.Streamed)
	fx.Streamed = fx.Streamed[:0]
	fx.Placed, fx.Regrouped = fx.Placed[:0], fx.Regrouped[:0]
	fx.Filtered, fx.enqueuedBytes = 0, 0
	clear(fx.Moving)
	clear(fx.Staged)
	fx.Moving, fx.Staged, fx.Removed = fx.Moving[:0], fx.Staged[:0], fx.Removed[:0]
	fx.Results, fx.Enqueued, fx.Settled = fx.Results[:0], fx.Enqueued[:0], fx.Settled[:0]
	fx.Reserved, fx.Returned = fx.Reserved[:0], fx.Returned[:0]
	fx.Restored, fx.Purged, fx.Deleted = fx.Restored[:0], fx.Purged[:0], fx.Deleted[:0]
}

// addSettled notes that first..last of q are gone; neighbours become one run.
func (fx *Effects) addSettled(q mq.QueueID, first, last mq.Seq) {
	if n := len(fx.Settled); n > 0 {
		if p := &fx.Settled[n-1]; p.Queue == q && p.Last+1 == first {
			p.Last = last
			return
		}
	}
	fx.Settled = append(fx.Settled, Range{q, first, last})
}
