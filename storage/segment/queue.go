package segment

import "slices"

// queue holds one queue's chunks, oldest first.
type queue struct {
	id                 uint64
	chunks             []*chunk // each has a live message, except possibly the last
	last               uint64   // highest sequence number that was put
	hasLast            bool     // last is valid
	inDrainedRing      bool
	hint               int   // index of the chunk last found
	usage              usage // of the live messages
	paged              int   // number of chunks that are only on disk
	reading            bool  // a reader is at hint
	missedReservations uint8 // consecutive chunks that were evicted before their waiting reader used them
}

func (q *queue) tail() *chunk {
	if len(q.chunks) == 0 {
		return nil
	}
	return q.chunks[len(q.chunks)-1]
}

// find returns the chunk for seq, or nil. Reads are mostly sequential, so it first tries the last chunk found
// and the next.
func (q *queue) find(seq uint64) *chunk {
	for at := q.hint; at < min(q.hint+2, len(q.chunks)); at++ {
		c := q.chunks[at]
		if c.spans(seq) {
			q.hint = at
			return c
		}
	}
	at := q.search(seq)
	if at == len(q.chunks) || seq < q.chunks[at].first {
		return nil
	}
	q.hint = at
	return q.chunks[at]
}

// search returns the index of the first chunk that does not end before seq.
func (q *queue) search(seq uint64) int {
	if len(q.chunks) > 0 { // most settlements are at the front
		if c := q.chunks[0]; seq < c.first+uint64(c.slots) {
			return 0
		}
	}
	at, _ := slices.BinarySearchFunc(q.chunks, seq, func(c *chunk, seq uint64) int {
		if c.slots > 0 && c.first+uint64(c.slots) <= seq { // a chunk without slots is the tail, after a reset
			return -1
		}
		return 1
	})
	return at
}

func (q *queue) remove(at int) {
	if at <= len(q.chunks)/2 { // shift the shorter side; otherwise a purge is quadratic if the first chunk stays
		copy(q.chunks[1:], q.chunks[:at])
		q.chunks[0] = nil
		q.chunks = q.chunks[1:]
	} else {
		q.chunks = slices.Delete(q.chunks, at, at+1)
	}
	if q.hint > 0 && at <= q.hint {
		q.hint--
	}
}

// drainedMax is how many queues may keep the memory of a drained tail chunk.
const drainedMax = 32

// drainedRing tracks the most recently drained queues. A busy queue drains every few messages and must not
// allocate each time, but a hundred thousand idle queues must not keep a chunk each.
type drainedRing struct {
	queues [drainedMax]*queue
	next   int
}

// push adds q, and returns the queue that it displaces, if any.
func (r *drainedRing) push(q *queue) (displaced []*queue) {
	if q.inDrainedRing {
		return nil
	}
	old := r.queues[r.next]
	r.queues[r.next] = q
	r.next = (r.next + 1) % drainedMax
	q.inDrainedRing = true
	if old == nil {
		return nil
	}
	old.inDrainedRing = false
	return []*queue{old}
}
