package segment

import "slices"

// queue holds one queue's chunks, oldest first.
type queue struct {
	id                 uint64
	chunks             []*chunk // each has a live message, except possibly the last
	lastSeq            uint64   // highest sequence number that was put
	lastReadSeq        uint64   // of the last message that a reader took from a resident chunk
	hasLastSeq         bool
	inDrainedRing      bool
	lastFoundIndex     int       // index of the chunk last found
	usage              usage     // of the live messages
	kept               keptTotal // the part of usage that is kept
	pagedOutChunks     int       // number of chunks that are only on disk
	hasReader          bool      // a reader is in the chunk at lastFoundIndex
	missedReservations uint8     // consecutive chunks that were evicted before their waiting reader used them

	scattered *scatteredReader // nil unless the queue is read out of order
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
	for i := q.lastFoundIndex; i < min(q.lastFoundIndex+2, len(q.chunks)); i++ {
		c := q.chunks[i]
		if c.spans(seq) {
			q.lastFoundIndex = i
			return c
		}
	}
	i := q.search(seq)
	if i == len(q.chunks) || seq < q.chunks[i].first {
		return nil
	}
	q.lastFoundIndex = i
	return q.chunks[i]
}

// search returns the index of the first chunk that does not end before seq.
func (q *queue) search(seq uint64) int {
	if len(q.chunks) > 0 { // most settlements are at the front
		if c := q.chunks[0]; seq < c.first+uint64(c.slots) {
			return 0
		}
	}
	i, _ := slices.BinarySearchFunc(q.chunks, seq, func(c *chunk, seq uint64) int {
		if c.slots > 0 && c.first+uint64(c.slots) <= seq { // a chunk without slots is the tail, after a reset
			return -1
		}
		return 1
	})
	return i
}

func (q *queue) removeChunk(i int) {
	if i <= len(q.chunks)/2 { // shift the shorter side; otherwise a purge is quadratic if the first chunk stays
		copy(q.chunks[1:], q.chunks[:i])
		q.chunks[0] = nil
		q.chunks = q.chunks[1:]
	} else {
		q.chunks = slices.Delete(q.chunks, i, i+1)
	}
	if q.lastFoundIndex > 0 && i <= q.lastFoundIndex {
		q.lastFoundIndex--
	}
}

// drainedMax is how many queues may keep the memory of a drained tail chunk.
const drainedMax = 32

// drainedRing tracks the queues that became empty most recently. Only these keep their empty tail chunk: a
// busy queue empties every few messages and must not allocate each time, but a hundred thousand idle queues
// must not keep a chunk each.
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
