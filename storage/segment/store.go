// Package segment keeps the message bodies of one group: chunks of neighbouring
// messages per queue, copied once and freed as a whole. When the bodies of a
// node's groups are more than a Pager's budget, it writes chunks to files and
// lets their memory go; who wants such a message asks for it, and hears when it
// is back. The package does not know what a body means, who may read it, or
// that there is a log.
package segment

import (
	"bytes"
	"sync"
	"sync/atomic"

	"warren/internal/buffer"
)

// Record is a message as it was put.
type Record struct {
	Flags, Priority uint8
	ExpiryMs        int64
	Body            []byte // shared and immutable; stays valid after a Drop, unless it is of Peek
	// Weight is what Sense.Weigh says of Body. Only a Scan sets it, of
	// messages that are paged out, whose Body is nil.
	Weight uint32
}

// Owner is whose Store it is. Its lock is held by whoever calls the Store, and
// by the Pager while it works on it.
type Owner interface {
	sync.Locker
	// Arrived says that messages of queue q that were asked for are in memory
	// now. Called with the lock held; they may be evicted as soon as it is
	// released. A reader that comes later and misses them uses Fetch.
	Arrived(q uint64)
	// Damaged says that a message cannot be read any more: what is on disk is
	// not what was written. Called with the lock held.
	Damaged(err error)
}

// Store holds the bodies of one group. It is not safe for concurrent use; a
// View taken from it is.
type Store struct {
	queues map[uint64]*queue
	total  volume // of what lives
	weigh  func(body []byte) uint32

	chunkBytes int64 // of bodies that close a chunk

	// What follows is for a Store that pages; without a folder all is in memory.
	folder  *Folder
	owner   Owner
	ring    ring         // hot chunks, except for the backlog
	backlog ring         // hot chunks that are backlog
	bytes   atomic.Int64 // of the memory of both; changed under the owner's lock
	paged   int          // chunks that are on disk only
	closed  bool

	// recent is the queue of the last call: messages come in runs.
	recent *queue

	free    blockPool
	drained drainedRing
}

// NewStore returns an empty store that keeps everything in memory. weigh is as in Sense.
func NewStore(weigh func(body []byte) uint32) *Store {
	return &Store{queues: make(map[uint64]*queue), weigh: weigh, chunkBytes: chunkBytes}
}

// NewStore returns an empty store that pages out to the folder.
func (f *Folder) NewStore(owner Owner) *Store {
	s := NewStore(f.pager.sense.Weigh)
	s.folder, s.owner, s.chunkBytes = f, owner, f.pager.chunkBytes
	s.ring.init()
	s.backlog.init()
	f.pager.add(s)
	return s
}

// Close lets go of everything. The store must not be used any more.
func (s *Store) Close() {
	s.closed = true
	for id := range s.queues {
		s.DropQueue(id)
	}
	if s.folder != nil {
		s.folder.pager.remove(s)
	}
}

// Put keeps message seq of queue q. Sequence numbers of a queue only grow: one
// at or below the highest that was put is known already, and ignored. Bodies
// below bigBody are copied, bigger ones are kept as they are.
func (s *Store) Put(q, seq uint64, flags, prio uint8, expiryMs int64, body []byte) {
	s.PutFrom(Source{}, q, seq, flags, prio, expiryMs, body)
}

// Source is the memory that a body lies in, with others.
type Source struct {
	Bytes int
	// Memory is set if it will be used again. The store holds it for as long as it keeps the body there.
	Memory *buffer.Shared
}

// PutFrom is Put for a body that lies in more memory than it takes. A big one keeps all of that alive,
// and only its own bytes are counted. So it is copied after all where messages wait.
func (s *Store) PutFrom(from Source, q, seq uint64, flags, prio uint8, expiryMs int64, body []byte) {
	qu := s.queue(q)
	if qu == nil {
		qu = &queue{id: q}
		s.queues[q], s.recent = qu, qu
	}
	if seq <= qu.last && qu.begun {
		return
	}
	c := qu.tail()
	if c == nil || !c.hasRoom(seq, len(body), s.chunkBytes) {
		c = s.grow(qu, seq)
	}
	big := len(body) >= bigBody
	if big && s.total.bytes >= inPlaceBytes && from.Bytes > len(body)+len(body)/8 {
		body, from = bytes.Clone(body), Source{}
	}
	weight := s.weigh(body)
	c.put(s, seq, rec{expiryMs: expiryMs, flags: flags, prio: prio, weight: weight}, body)
	if big && from.Memory != nil {
		c.hot.borrow(from.Memory)
	}
	qu.last, qu.begun = seq, true
	qu.volume.add(volume{int64(len(body)), int64(weight)})
	s.total.add(volume{int64(len(body)), int64(weight)})
}

// grow begins a new tail chunk, and lets the old one go if nothing in it lives.
func (s *Store) grow(qu *queue, seq uint64) *chunk {
	if old := qu.tail(); old != nil && old.live == 0 {
		s.release(qu, old)
		qu.chunks = qu.chunks[:len(qu.chunks)-1]
	} else if old != nil {
		s.beginBacklog(old)
	}
	c := &chunk{first: seq}
	s.heat(qu, c, &hot{current: -1})
	qu.chunks = append(qu.chunks, c)
	return c
}

// heat gives a chunk its part in memory.
func (s *Store) heat(qu *queue, c *chunk, h *hot) {
	h.chunk, h.queue = c, qu
	c.hot = h
	if s.folder != nil {
		s.ring.push(h)
	}
}

// cool takes a chunk's part in memory away.
func (s *Store) cool(c *chunk) {
	h := c.hot
	if h.loaded {
		s.folder.pager.loaded.Add(-h.bytes)
	}
	s.account(h, -h.bytes)
	if s.folder != nil {
		h.unlink()
	}
	c.hot = nil
}

// account counts memory that a chunk takes or gives back.
func (s *Store) account(h *hot, bytes int64) {
	h.bytes += bytes
	if s.folder != nil {
		s.bytes.Add(bytes)
		s.folder.pager.account(bytes)
	}
	if h.backlog {
		s.folder.pager.backlog.Add(bytes)
	}
}

// Get returns message seq of queue q, if it is there and in memory.
func (s *Store) Get(q, seq uint64) (Record, bool) { return s.get(q, seq, true) }

// Peek is Get for one who has done with the body before the message is dropped. Its memory
// can then take later messages, and need not be left to the garbage collector.
func (s *Store) Peek(q, seq uint64) (Record, bool) { return s.get(q, seq, false) }

func (s *Store) get(q, seq uint64, keep bool) (Record, bool) {
	qu := s.queue(q)
	if qu == nil {
		return Record{}, false
	}
	c := qu.find(seq)
	if c == nil || c.hot == nil || !c.alive(seq) {
		return Record{}, false
	}
	qu.reading = true
	return c.hot.record(int(seq-c.first), keep), true
}

// Drop forgets the messages first..last of queue q. Unknown ones are ignored.
func (s *Store) Drop(q, first, last uint64) {
	qu := s.queue(q)
	if qu == nil || last < first {
		return
	}
	at := qu.search(first)
	for at < len(qu.chunks) && qu.chunks[at].first <= last {
		c := qu.chunks[at]
		freed := c.drop(s, first, last)
		qu.volume.sub(freed)
		s.total.sub(freed)
		switch {
		case c.live > 0:
			at++
		case at == len(qu.chunks)-1 && !c.sealed: // the tail: likely to be written to again
			s.drain(qu, c)
			at++
		default:
			s.release(qu, c)
			qu.remove(at)
		}
	}
}

// drain handles a tail chunk without live messages. If no reader has seen it,
// it begins anew in place; otherwise it goes on, and the memory of its dead
// bodies stays with it until it is full or until many other queues have drained.
// With a big body that would be too much: such a chunk goes.
func (s *Store) drain(qu *queue, c *chunk) {
	switch {
	case !c.shared && c.hot.seen == 0:
		c.reset(s)
	case c.hot.keepsBig():
		s.release(qu, c)
		qu.chunks = qu.chunks[:len(qu.chunks)-1]
		return
	}
	c.outgrow() // it would keep a file of which nothing is needed
	for _, old := range s.drained.push(qu) {
		if t := old.tail(); t != nil && t.live == 0 {
			s.release(old, t)
			old.chunks = old.chunks[:len(old.chunks)-1]
		}
	}
}

// DropQueue forgets a queue and all that is in it.
func (s *Store) DropQueue(q uint64) {
	qu := s.queue(q)
	if qu == nil {
		return
	}
	for _, c := range qu.chunks {
		s.release(qu, c)
	}
	s.total.sub(qu.volume)
	qu.chunks, qu.volume = nil, volume{}
	delete(s.queues, q)
	s.recent = nil
}

// Bytes is the size of the live bodies of queue q.
func (s *Store) Bytes(q uint64) int64 {
	if qu := s.queue(q); qu != nil {
		return qu.volume.bytes
	}
	return 0
}

// Weight is what the live messages of queue q weigh, and how many of them are in memory
// with what weight. Of some that are on disk it is an estimate.
func (s *Store) Weight(q uint64) (all, inMemory int64, messages int) {
	qu := s.queue(q)
	if qu == nil {
		return 0, 0, 0
	}
	for _, c := range qu.chunks {
		if c.hot != nil {
			inMemory += c.volume.weight
			messages += int(c.live)
		}
	}
	return qu.volume.weight, inMemory, messages
}

// WeightOf is what message seq of queue q weighs, about so if it is on disk.
func (s *Store) WeightOf(q, seq uint64) int64 {
	qu := s.queue(q)
	if qu == nil {
		return 0
	}
	at := qu.search(seq)
	if at == len(qu.chunks) || !qu.chunks[at].alive(seq) {
		return 0
	}
	c := qu.chunks[at]
	if c.hot == nil {
		return c.volume.weight / int64(c.live)
	}
	return int64(c.hot.recs[seq-c.first].weight)
}

// Total is the size of all live bodies.
func (s *Store) Total() int64 { return s.total.bytes }

// TotalWeight is what Weight says of all queues together.
func (s *Store) TotalWeight() int64 { return s.total.weight }

func (s *Store) queue(q uint64) *queue {
	if s.recent != nil && s.recent.id == q {
		return s.recent
	}
	qu := s.queues[q]
	if qu != nil {
		s.recent = qu
	}
	return qu
}

// release gives the memory of a dead chunk back, and its extent.
func (s *Store) release(qu *queue, c *chunk) {
	c.gone = true
	if h := c.hot; h != nil {
		for i := range h.blocks {
			if !c.shared {
				s.freeBlock(h, i)
			}
		}
		s.cool(c)
	} else {
		qu.paged--
		s.paged--
	}
	if c.file != nil {
		c.file.letGo()
		c.file = nil
	}
}
