package segment

import (
	"container/list"
	"sync"
	"sync/atomic"

	"warren/internal/budget"
)

// Record is a stored message.
type Record struct {
	Flags, Priority uint8
	ExpiryMs        int64
	Body            []byte // shared and immutable; valid after Drop, unless returned by Peek
	// Weight is IndexOptions.Weigh of the body. Only Scan sets it, for paged-out messages, whose Body is nil.
	Weight uint32
}

// Owner is the component that uses a Store. Its lock guards the Store; callers and the Pager both take it.
type Owner interface {
	sync.Locker
	// Arrived is called, with the lock held, when requested messages of queue q are in memory. They may be
	// evicted as soon as the lock is released. A reader that finds its message evicted again can use Fetch.
	Arrived(q uint64)
	// Damaged is called, with the lock held, when a message on disk is corrupt or unreadable. For a scratch
	// Pager, err is a *LostError.
	Damaged(err error)
}

// Store holds the bodies of one group. It is not safe for concurrent use, but a View of it can be used
// concurrently with it.
type Store struct {
	queues map[uint64]*queue
	total  usage     // of the live messages
	kept   keptTotal // the part of total that is kept
	weigh  func(body []byte) uint32

	chunkBytes int64 // size at which a chunk is full

	// Paging state. Without a folder, everything stays in memory.
	folder         *Folder
	owner          Owner
	ring           ring         // resident chunks other than the backlog
	backlog        ring         // resident backlog chunks
	bytes          atomic.Int64 // memory of both rings, the shares and the excerpts; changed under the owner's lock
	unsavedBytes   atomic.Int64 // see Pager.Unsaved; changed under the owner's lock
	pagedOutChunks int          // number of chunks that are only on disk
	isSaved        bool         // snapshots write the bodies that are in memory; false for a scratch Pager
	closed         bool

	excerpts     map[*chunk]*excerpt // of paged-out chunks
	excerptOrder list.List           // the excerpts, by the time of their last request

	// lastUsedQueue caches a lookup, because consecutive calls usually concern the same queue.
	lastUsedQueue *queue

	runs         map[uint64]*share // the last run of each set of queues, while it is in use
	lastBigShare *share            // of the last big body, while it is in use
	sharedBytes  int64             // memory of all shares

	memory *budget.Account // counts the memory of a store that does not page; may be nil

	freeBlocks    blockPool
	reusesEvicted bool // see ReuseEvictedBlocks
	drainedQueues drainedRing
}

// NewStore returns an empty store that keeps everything in memory. weigh is as in IndexOptions.
func NewStore(weigh func(body []byte) uint32) *Store {
	return &Store{queues: make(map[uint64]*queue), runs: make(map[uint64]*share), weigh: weigh, chunkBytes: chunkBytes}
}

// SetAccount makes an empty store that does not page charge its memory to a, until it is closed.
func (s *Store) SetAccount(a *budget.Account) { s.memory = a }

// NewStore returns an empty store that pages out to the folder.
func (f *Folder) NewStore(owner Owner) *Store {
	s := NewStore(f.pager.indexOpts.Weigh)
	s.folder, s.owner, s.chunkBytes = f, owner, f.pager.chunkBytes
	s.isSaved = f.pager.scratch == nil
	s.ring.init()
	s.backlog.init()
	f.pager.addStore(s)
	return s
}

// Close releases all messages. The store must not be used afterwards.
func (s *Store) Close() {
	s.closed = true
	for id := range s.queues {
		s.DropQueue(id)
	}
	if s.folder != nil {
		s.folder.pager.removeStore(s)
	}
}

// Put stores message seq of queue q. Sequence numbers must increase: one at or below the queue's highest is
// ignored as a duplicate. Bodies smaller than bigBodyBytes are copied; larger ones are retained.
func (s *Store) Put(q, seq uint64, flags, prio uint8, expiryMs int64, body []byte) {
	s.PutFrom(Source{}, q, seq, flags, prio, expiryMs, body)
}

// PutFrom is Put for a body that is part of a larger buffer.
func (s *Store) PutFrom(from Source, q, seq uint64, flags, prio uint8, expiryMs int64, body []byte) {
	s.PutAll(from, []Target{{q, seq}}, Record{Flags: flags, Priority: prio, ExpiryMs: expiryMs, Body: body})
}

// putCopy copies a message into one queue.
func (s *Store) putCopy(t Target, m *Record) {
	qu, c := s.chunkFor(t, len(m.Body))
	if c == nil {
		return
	}
	r := rec{expiryMs: m.ExpiryMs, flags: m.Flags, prio: m.Priority, weight: s.weigh(m.Body)}
	c.skipTo(s, t.Seq)
	c.mem.addBody(s, &r, m.Body)
	c.mem.addRec(s, r)
	s.countMessage(qu, c, t.Seq, &r)
}

// chunkFor returns the chunk for a new message of the given size, or nil if the message is a duplicate.
func (s *Store) chunkFor(t Target, size int) (*queue, *chunk) {
	qu := s.queue(t.Queue)
	if qu == nil {
		qu = &queue{id: t.Queue}
		s.queues[t.Queue], s.lastUsedQueue = qu, qu
	}
	if t.Seq <= qu.lastSeq && qu.hasLastSeq {
		return qu, nil
	}
	c := qu.tail()
	if c == nil || !c.accepts(t.Seq, size, s.chunkBytes) {
		c = s.startChunk(qu, t.Seq)
	}
	return qu, c
}

// countMessage accounts for the message whose record was just added to c.
func (s *Store) countMessage(qu *queue, c *chunk, seq uint64, r *rec) {
	v := usage{int64(r.bytes), int64(r.weight)}
	c.dropStaleExtent()
	c.slots++
	c.liveCount++
	c.hasExpiry = c.hasExpiry || r.expiryMs != 0
	c.usage.add(v)
	qu.lastSeq, qu.hasLastSeq = seq, true
	qu.usage.add(v)
	s.total.add(v)
	s.countUnsaved(c)
}

// startChunk starts a new tail chunk, and releases the old one if it is empty.
func (s *Store) startChunk(qu *queue, seq uint64) *chunk {
	if old := qu.tail(); old != nil && old.liveCount == 0 {
		s.releaseChunk(qu, old)
		qu.chunks = qu.chunks[:len(qu.chunks)-1]
	} else if old != nil {
		s.addToBacklog(old)
	}
	c := &chunk{first: seq}
	s.attachResident(qu, c, &resident{currentBlock: -1})
	qu.chunks = append(qu.chunks, c)
	return c
}

func (s *Store) attachResident(qu *queue, c *chunk, mem *resident) {
	mem.chunk, mem.queue = c, qu
	c.mem = mem
	if s.folder != nil {
		s.ring.push(mem)
	}
}

func (s *Store) detachResident(c *chunk) {
	mem := c.mem
	for i := range mem.refs {
		s.releaseRef(mem, i, true)
	}
	s.addExtraDiskBytes(mem, -mem.extraDiskBytes)
	s.countChunkMemory(mem, -mem.bytes)
	if s.folder != nil {
		s.unsavedBytes.Add(-mem.unsavedBytes)
		mem.unlink()
	}
	c.mem = nil
}

// countChunkMemory records memory that a chunk allocates or frees.
func (s *Store) countChunkMemory(mem *resident, bytes int64) {
	mem.bytes += bytes
	s.countMemory(bytes)
	if mem.inBacklog {
		s.folder.countBacklog(bytes)
	}
	if mem.loadedFromDisk {
		s.folder.pager.loadedBytes.Add(bytes)
	}
}

// countMemory records memory that the store allocates or frees.
func (s *Store) countMemory(bytes int64) {
	if bytes == 0 { // as after most resets of a chunk
		return
	}
	if s.folder == nil {
		adjustAccount(s.memory, bytes)
		return
	}
	s.bytes.Add(bytes)
	s.folder.pager.addMemory(bytes)
}

// adjustAccount adds bytes to an account, or releases them if they are negative.
func adjustAccount(a *budget.Account, bytes int64) {
	if bytes > 0 {
		a.Add(bytes)
	} else if bytes < 0 {
		a.Release(-bytes)
	}
}

// Get returns message seq of queue q, if it is live and in memory.
func (s *Store) Get(q, seq uint64) (Record, bool) { return s.get(q, seq, true) }

// Peek is like Get, but the body is valid only until the message is dropped. Its memory can then be reused
// instead of being left to the garbage collector.
func (s *Store) Peek(q, seq uint64) (Record, bool) { return s.get(q, seq, false) }

// Inspect is like Peek, but does not count as a read when the store decides what to keep in memory.
func (s *Store) Inspect(q, seq uint64) (body []byte, inMemory bool) {
	qu := s.queue(q)
	if qu == nil {
		return nil, false
	}
	c := qu.find(seq)
	if c == nil || c.mem == nil || !c.isLive(seq) {
		return nil, false
	}
	return c.mem.record(int(seq-c.first), false).Body, true
}

func (s *Store) get(q, seq uint64, mayRetain bool) (Record, bool) {
	qu := s.queue(q)
	if qu == nil {
		return Record{}, false
	}
	c := qu.find(seq)
	if c == nil || !c.isLive(seq) {
		return Record{}, false
	}
	if c.mem == nil {
		return s.getFromExcerpt(c, seq)
	}
	qu.hasReader, qu.lastReadSeq = true, seq
	if c.mem.reservedUntil != 0 {
		c.mem.reservedUntil, qu.missedReservations = 0, 0
	}
	return c.mem.record(int(seq-c.first), mayRetain), true
}

// Drop removes the messages first..last of queue q. Unknown and kept ones are ignored.
func (s *Store) Drop(q, first, last uint64) {
	qu := s.queue(q)
	if qu == nil || last < first {
		return
	}
	if qu.kept.count == 0 {
		s.dropRange(qu, first, last)
		return
	}

	var scratch [4]seqRun
	for _, r := range qu.appendRuns(scratch[:0], QueuedMessages, first, last) {
		s.dropRange(qu, r.first, r.last)
	}
}

// dropRange removes the live messages first..last. None of them may be in a chunk's mask of kept slots.
func (s *Store) dropRange(qu *queue, first, last uint64) {
	i := qu.search(first)
	for i < len(qu.chunks) && qu.chunks[i].first <= last {
		c := qu.chunks[i]
		keptBefore := c.keptTotal()
		freed := c.drop(s, first, last)
		if keptBefore.count > 0 {
			s.recountKept(qu, c, keptBefore)
		}
		if c.mem == nil {
			s.removeFromExcerpt(s.excerpts[c], first, last)
		}
		qu.usage.sub(freed)
		s.total.sub(freed)
		s.countUnsaved(c)
		switch {
		case c.liveCount > 0:
			i++
		case i == len(qu.chunks)-1 && !c.sealed: // the tail: likely to be written to again
			s.handleEmptyTail(qu, c)
			i++
		default:
			s.releaseChunk(qu, c)
			qu.removeChunk(i)
		}
	}
}

// handleEmptyTail handles a tail chunk without live messages. If no reader retained its data, the chunk is
// reset in place. Otherwise it keeps the dropped bodies until it is full or many other queues have drained. A
// chunk that refers to memory shared with other queues is released instead, because it would retain too much.
func (s *Store) handleEmptyTail(qu *queue, c *chunk) {
	switch {
	case !c.mem.isCaptured() && c.mem.retainedBlocks == 0:
		c.reset(s)
	case c.mem.usesShare():
		s.releaseChunk(qu, c)
		qu.chunks = qu.chunks[:len(qu.chunks)-1]
		return
	}
	c.dropStaleExtent() // it would retain a file for no live data
	for _, old := range s.drainedQueues.push(qu) {
		if t := old.tail(); t != nil && t.liveCount == 0 {
			s.releaseChunk(old, t)
			old.chunks = old.chunks[:len(old.chunks)-1]
		}
	}
}

// DropQueue removes a queue and all its messages.
func (s *Store) DropQueue(q uint64) {
	qu := s.queue(q)
	if qu == nil {
		return
	}
	for _, c := range qu.chunks {
		s.releaseChunk(qu, c)
	}
	s.total.sub(qu.usage)
	s.kept.sub(qu.kept.usage)
	s.kept.count -= qu.kept.count
	qu.chunks, qu.usage, qu.kept = nil, usage{}, keptTotal{}
	delete(s.queues, q)
	s.lastUsedQueue = nil
}

// Bytes returns the size of the live bodies of queue q, without the kept ones.
func (s *Store) Bytes(q uint64) int64 {
	if qu := s.queue(q); qu != nil {
		return qu.usage.bytes - qu.kept.bytes
	}
	return 0
}

// Weight returns the weight of the live messages of queue q, and the weight and number of the resident ones.
// It leaves out kept messages. The total may be an estimate if some are paged out.
func (s *Store) Weight(q uint64) (all, inMemory int64, messages int) {
	qu := s.queue(q)
	if qu == nil {
		return 0, 0, 0
	}
	for _, c := range qu.chunks {
		if c.mem != nil {
			inMemory += c.queuedUsage().weight
			messages += int(c.countOf(QueuedMessages))
		}
	}
	return qu.usage.weight - qu.kept.weight, inMemory, messages
}

// WeightOf returns the weight of message seq of queue q, or an estimate if it is paged out.
func (s *Store) WeightOf(q, seq uint64) int64 {
	qu := s.queue(q)
	if qu == nil {
		return 0
	}
	i := qu.search(seq)
	if i == len(qu.chunks) || !qu.chunks[i].isLive(seq) {
		return 0
	}
	c := qu.chunks[i]
	if c.mem == nil {
		return c.usage.weight / int64(c.liveCount)
	}
	return int64(c.mem.recs[seq-c.first].weight)
}

// Total returns the size of all live bodies, including the kept ones.
func (s *Store) Total() int64 { return s.total.bytes }

// TotalWeight returns the sum of Weight over all queues.
func (s *Store) TotalWeight() int64 { return s.total.weight - s.kept.weight }

func (s *Store) queue(q uint64) *queue {
	if s.lastUsedQueue != nil && s.lastUsedQueue.id == q {
		return s.lastUsedQueue
	}
	qu := s.queues[q]
	if qu != nil {
		s.lastUsedQueue = qu
	}
	return qu
}

// releaseChunk frees the memory and the extent of a dead chunk.
func (s *Store) releaseChunk(qu *queue, c *chunk) {
	c.released = true
	if c.mem != nil {
		s.freeAllBlocks(c.mem)
		s.detachResident(c)
	} else {
		s.releaseExcerpt(c)
		qu.pagedOutChunks--
		s.pagedOutChunks--
	}
	if c.file != nil {
		c.file.unref()
		c.file = nil
	}
}
