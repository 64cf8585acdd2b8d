package shard

import (
	"warren/fsm/queue"
	"warren/mq"
	"warren/storage/segment"
)

// bodySizes are the sizes of the bodies in a queue that has a limit in bytes. Its
// leader has to know them of what is on disk, too: 4 bytes for each message.
// Other queues have none.
type bodySizes struct {
	blocks map[uint64]*sizeBlock // by seq / blockSeqs
	last   mq.Seq                // highest that was added
	total  int64
	held   int64 // of it, checked out
	known  bool  // of all that was there when this leader began
}

const blockSeqs = 256

type sizeBlock struct {
	bytes [blockSeqs]uint32 // and one more; 0 for a message that is not there
	live  int
	held  [blockSeqs]bool // also of messages whose size is not known yet, or that are just going
	holds int
}

// add notes a message; a second time changes nothing.
func (w *bodySizes) add(seq mq.Seq, bytes int64) {
	number := uint64(seq) / blockSeqs
	b := w.blocks[number]
	if b == nil {
		b = new(sizeBlock)
		w.blocks[number] = b
	}
	w.last = max(w.last, seq)
	if at := &b.bytes[seq%blockSeqs]; *at == 0 {
		*at = uint32(bytes) + 1
		b.live++
		w.total += bytes
		if b.held[seq%blockSeqs] {
			w.held += bytes
		}
	}
}

// hold notes that a message is checked out, or is not any more.
func (w *bodySizes) hold(seq mq.Seq, held bool) {
	number, at := uint64(seq)/blockSeqs, seq%blockSeqs
	b := w.blocks[number]
	if b == nil && held {
		b = new(sizeBlock)
		w.blocks[number] = b
	}
	if b == nil || b.held[at] == held {
		return
	}
	b.held[at] = held
	if held {
		b.holds++
		w.held += w.of(seq)
		return
	}
	b.holds--
	w.held -= w.of(seq)
	w.tidy(number, b)
}

// tidy lets go of a block that has nothing.
func (w *bodySizes) tidy(number uint64, b *sizeBlock) {
	if b.live == 0 && b.holds == 0 {
		delete(w.blocks, number)
	}
}

// of is the size of a message, 0 if it is not there.
func (w *bodySizes) of(seq mq.Seq) int64 {
	b := w.blocks[uint64(seq)/blockSeqs]
	if b == nil {
		return 0
	}
	return max(0, int64(b.bytes[seq%blockSeqs])-1)
}

// remove forgets messages that are gone.
func (w *bodySizes) remove(first, last mq.Seq) {
	last = min(last, w.last)
	for number := uint64(first) / blockSeqs; number <= uint64(last)/blockSeqs && len(w.blocks) > 0; number++ {
		b := w.blocks[number]
		if b == nil {
			continue
		}
		from, to := max(uint64(first), number*blockSeqs), min(uint64(last), number*blockSeqs+blockSeqs-1)
		for at := from % blockSeqs; at <= to%blockSeqs; at++ {
			if n := b.bytes[at]; n > 0 {
				w.total -= int64(n) - 1
				if b.held[at] {
					w.held -= int64(n) - 1
				}
				b.bytes[at] = 0
				b.live--
			}
		}
		w.tidy(number, b)
	}
}

// BodySense is what leaders have to know of messages that are on disk.
func BodySense() segment.Sense { return segment.Sense{Weigh: bodySize32, Flags: queue.StatesPriority} }

// bodySize32 is what a stored message counts for in a limit in bytes: the size
// of its body without its properties.
func bodySize32(content []byte) uint32 { return uint32(bodySize(content)) }

// countBodies finds out the sizes of what is in a queue, if it has a limit in bytes,
// and counts on. Until they are known, which takes a new leader a moment if some are
// on disk, no head is dropped for it, and what is not known yet makes nothing
// be refused.
func (s *Replica) countBodies(q *ledQueue) {
	if q.rules.MaxBytes < 0 {
		q.sizes, q.d.OnHold = nil, nil
		return
	}
	if q.sizes != nil {
		return
	}
	w := &bodySizes{blocks: map[uint64]*sizeBlock{}}
	for _, seq := range q.d.HeldSeqs() {
		w.hold(seq, true)
	}
	q.sizes, q.d.OnHold = w, w.hold
	s.scan(q, func(seq mq.Seq, r *segment.Record) {
		if r.Body == nil {
			w.add(seq, int64(r.Weight))
		} else {
			w.add(seq, int64(bodySize32(r.Body)))
		}
	}, &w.known)
}

// noteSizes keeps the sizes of the bodies of queues that have a limit in bytes.
// It runs when an entry's new bodies are kept.
func (l *lead) noteSizes(fx *queue.Effects) {
	for i := range fx.Enqueued {
		m := &fx.Enqueued[i]
		if q := l.queues[m.Queue]; q != nil && q.sizes != nil {
			q.sizes.add(m.Seq, int64(bodySize32(m.Content)))
		}
	}
	for _, r := range fx.Settled {
		if q := l.queues[r.Queue]; q != nil && q.sizes != nil {
			q.sizes.remove(r.First, r.Last)
		}
	}
}

// excess is by how much a queue is over its limits.
type excess struct{ messages, bytes int64 }

func (e excess) any() bool { return e.messages > 0 || e.bytes > 0 }

// less takes one message off.
func (e *excess) less(q *ledQueue, seq mq.Seq) {
	e.messages--
	if q.sizes != nil {
		e.bytes -= q.sizes.of(seq)
	}
}

// excess compares what is ready with the queue's limits, if its head is to be
// dropped. Runs with mu held.
func (s *Replica) excess(q *ledQueue, st *queue.Queue) (e excess) {
	if !q.rules.DropsHead() {
		return e
	}
	if q.rules.MaxLength >= 0 {
		e.messages = int64(st.Count()) - int64(q.d.Unacked()) - q.rules.MaxLength
	}
	if w := q.sizes; w != nil && w.known && w.total > q.rules.MaxBytes {
		e.bytes = q.readyBytes() - q.rules.MaxBytes
	}
	if e.any() && s.lead.confirmation.late {
		s.confirmRules(q) // the queue stays over its limit until that is known to hold
		return excess{}
	}
	return e
}

// readyBytes is the size of the bodies that are ready, of a queue with a limit
// in bytes; what is checked out does not count (RabbitMQ, "Queue Length
// Limit").
func (q *ledQueue) readyBytes() int64 { return q.sizes.total - q.sizes.held }

// bodySize is the size of the body in a stored message.
func bodySize(content []byte) int64 { return int64(len(mq.Content(content).Body())) }
