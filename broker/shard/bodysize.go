package shard

import (
	"warren/fsm/queue"
	"warren/mq"
	"warren/storage/segment"
)

// sizes tracks the body sizes of the queues that have a limit in bytes.
type sizes struct{ featureBase }

// BodySense returns the index options that record what leaders need to know about messages on disk: the body
// size and whether the message has a priority.
func BodySense() segment.IndexOptions {
	return segment.IndexOptions{Weigh: bodySize32, Flags: queue.ExplicitPriority | queue.Undone | queue.Scheduled}
}

// bodySize32 returns the size that counts against a byte limit: the body without the properties.
func bodySize32(content []byte) uint32 { return uint32(len(mq.Content(content).Body())) }

// trackSizes starts or stops tracking body sizes, according to the queue's limit in bytes. Reading sizes
// from disk takes time. Meanwhile that limit drops no head, and messages that it may refuse wait.
func (sz *sizes) trackSizes(q *leaderQueue) {
	if q.rules.MaxBytes < 0 {
		q.sizes, q.dispatcher.OnHold = nil, nil
		return
	}
	if q.sizes != nil {
		return
	}
	w := newBodySizes()
	for _, seq := range q.dispatcher.HeldSeqs() {
		w.setHeld(seq, true)
	}
	q.dispatcher.EachScheduled(func(seq mq.Seq) { w.setHeld(seq, true) })
	q.sizes, q.dispatcher.OnHold = w, w.setHeld
	sz.l.scanBodies(q, func(seq mq.Seq, r *segment.Record) { w.Add(seq, int64(recordBodySize(r))) }, &w.complete)
}

// recordBodySize is bodySize32 for a record of a scan, which has no body if it is on disk.
func recordBodySize(r *segment.Record) uint32 {
	if r.Body == nil {
		return r.Weight
	}
	return bodySize32(r.Body)
}

// applySizes updates the tracked sizes when an entry's bodies are stored.
func (sz *sizes) applySizes(fx *queue.Effects) {
	for i := range fx.Enqueued {
		m := &fx.Enqueued[i]
		if q := sz.l.queues[m.Queue]; q != nil && q.sizes != nil {
			q.sizes.Add(m.Seq, int64(bodySize32(m.Content)))
		}
	}
	for _, r := range fx.Settled {
		if q := sz.l.queues[r.Queue]; q != nil && q.sizes != nil {
			q.sizes.Remove(r.First, r.Last)
		}
	}
}

func (q *leaderQueue) awaitsSizes() bool { return q.sizes != nil && !q.sizes.complete }

// readyBytes returns the size of the ready bodies of a queue with a byte limit. Checked-out messages do not
// count (RabbitMQ, "Queue Length Limit").
func (q *leaderQueue) readyBytes() int64 { return q.sizes.totalBytes - q.sizes.heldBytes }

// bodySizes holds the body sizes of one queue, at 4 bytes for each message. The caller serializes its use.
type bodySizes struct {
	blocks     map[uint64]*sizeBlock // by seq / sizeBlockSeqs
	last       mq.Seq                // highest seq added
	totalBytes int64
	heldBytes  int64 // size of the messages that are checked out
	complete   bool  // set by the caller when it has added all earlier messages
}

const sizeBlockSeqs = 256

type sizeBlock struct {
	bytes  [sizeBlockSeqs]uint32 // size plus one; 0 for an absent message
	nSizes int
	held   [sizeBlockSeqs]bool // also for messages whose size is not known yet, or that are being removed
	nHeld  int
}

func newBodySizes() *bodySizes { return &bodySizes{blocks: map[uint64]*sizeBlock{}} }

// Add records a message's size; a second call changes nothing.
func (t *bodySizes) Add(seq mq.Seq, bytes int64) {
	number := uint64(seq) / sizeBlockSeqs
	b := t.blocks[number]
	if b == nil {
		b = new(sizeBlock)
		t.blocks[number] = b
	}
	t.last = max(t.last, seq)
	if at := &b.bytes[seq%sizeBlockSeqs]; *at == 0 {
		*at = uint32(bytes) + 1
		b.nSizes++
		t.totalBytes += bytes
		if b.held[seq%sizeBlockSeqs] {
			t.heldBytes += bytes
		}
	}
}

func (t *bodySizes) setHeld(seq mq.Seq, held bool) {
	number, at := uint64(seq)/sizeBlockSeqs, seq%sizeBlockSeqs
	b := t.blocks[number]
	if b == nil && held {
		b = new(sizeBlock)
		t.blocks[number] = b
	}
	if b == nil || b.held[at] == held {
		return
	}
	b.held[at] = held
	if held {
		b.nHeld++
		t.heldBytes += t.sizeOf(seq)
		return
	}
	b.nHeld--
	t.heldBytes -= t.sizeOf(seq)
	t.freeIfEmpty(number, b)
}

func (t *bodySizes) freeIfEmpty(number uint64, b *sizeBlock) {
	if b.nSizes == 0 && b.nHeld == 0 {
		delete(t.blocks, number)
	}
}

// sizeOf returns the size of a message, or 0 if it is absent.
func (t *bodySizes) sizeOf(seq mq.Seq) int64 {
	b := t.blocks[uint64(seq)/sizeBlockSeqs]
	if b == nil {
		return 0
	}
	return max(0, int64(b.bytes[seq%sizeBlockSeqs])-1)
}

func (t *bodySizes) Remove(first, last mq.Seq) {
	last = min(last, t.last)
	for number := uint64(first) / sizeBlockSeqs; number <= uint64(last)/sizeBlockSeqs && len(t.blocks) > 0; number++ {
		b := t.blocks[number]
		if b == nil {
			continue
		}
		from, to := max(uint64(first), number*sizeBlockSeqs), min(uint64(last), number*sizeBlockSeqs+sizeBlockSeqs-1)
		for at := from % sizeBlockSeqs; at <= to%sizeBlockSeqs; at++ {
			if n := b.bytes[at]; n > 0 {
				t.totalBytes -= int64(n) - 1
				if b.held[at] {
					t.heldBytes -= int64(n) - 1
				}
				b.bytes[at] = 0
				b.nSizes--
			}
		}
		t.freeIfEmpty(number, b)
	}
}
