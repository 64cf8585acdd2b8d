package segment

import (
	"bytes"

	"warren/internal/buffer"
)

// A message that is routed to many queues is stored once. Its body is in a share: a piece of memory that the
// chunks of several queues refer to, and that is counted only once. There are two kinds of share. A big body
// stays in its source buffer. Small bodies of consecutive messages for the same set of queues are copied into
// a common buffer, called a run. If all messages of a chunk come from one long run, the chunk also uses the
// run's records instead of its own, so that a message costs the queue no additional memory.
//
// Only memory is shared. Each queue's chunk is paged out to its own extent.
const (
	// A small body is shared if it goes to at least shareQueuesMin queues and its copies would take at least
	// shareBytesMin.
	shareQueuesMin = 4
	shareBytesMin  = 2 << 10
	// A run is long if its capacity is at least longRunMessages messages or longRunBytes.
	longRunMessages = 255
	longRunBytes    = chunkBytes / 2
	// In a store that pages, a body smaller than copyBytes is copied instead of shared once the chunk has
	// used half of its blocks. Otherwise messages that alternate between runs would use up a chunk's blocks
	// early, and the additional chunks would enlarge the index.
	copyBytes = 1 << 10
	// refBytes is the size of a shareRef plus the slice header of its block.
	refBytes = 56
)

// Source describes the larger buffer that contains a body.
type Source struct {
	Bytes int
	// Memory is set if the buffer is pooled. The store holds a reference while it keeps the body there.
	Memory *buffer.Shared
	// ID identifies the source if Memory is nil; 0 means that it is new.
	ID uint64
}

func (a Source) equal(b Source) bool {
	return a.Memory == b.Memory && (a.Memory != nil || a.ID != 0 && a.ID == b.ID)
}

// Target is the position of a message in one queue.
type Target struct{ Queue, Seq uint64 }

// share is memory that chunks refer to.
type share struct {
	bytes int64
	refs  int

	// For big bodies.
	source   Source
	retained bool // a reader may have retained part of it, so it is left to the garbage collector

	// For a run. Both slices only grow, within their capacity.
	setHash            uint64 // identifies its queues; never 0
	data               []byte
	recs               []rec // nil unless the run is long
	messages, capacity int
}

// shareRef is the use of a share by one block of a chunk.
type shareRef struct {
	share     *share
	bytes     int64 // size of the bodies in the block
	ownBytes  int64 // this queue's portion of bytes: each body's size divided by its number of queues
	liveCount uint16
}

// sharedMessage is a message whose body has been placed in a share.
type sharedMessage struct {
	share  *share
	block  []byte
	rec    rec // for block 0
	queues int
}

// PutAll is PutFrom for a message that enters several queues. The Weight of m is ignored.
func (s *Store) PutAll(source Source, targets []Target, m Record) {
	size := len(m.Body)
	if size < bigBodyBytes && (len(targets) < shareQueuesMin || (size+recBytes)*len(targets) < shareBytesMin) {
		for _, t := range targets {
			s.putCopy(t, &m)
		}
		return
	}
	x := sharedMessage{queues: len(targets), rec: rec{
		expiryMs: m.ExpiryMs, bytes: uint32(size), flags: m.Flags, prio: m.Priority, weight: s.weigh(m.Body),
	}}
	if size >= bigBodyBytes {
		s.placeBigBody(&x, source, m.Body)
	} else {
		s.placeInRun(&x, targets, m.Body)
	}
	x.share.refs++ // a queue may release its earlier reference meanwhile
	for _, t := range targets {
		s.putShared(t, &x, &m)
	}
	s.releaseShare(x.share)
}

// placeBigBody leaves a body in its source, all of which is then counted. If the source is much larger than the
// body and the store has a backlog, it copies the body instead.
func (s *Store) placeBigBody(x *sharedMessage, source Source, body []byte) {
	if s.lastBigShare == nil || !s.lastBigShare.source.equal(source) {
		if max(s.total.bytes, s.sharedBytes) >= inPlaceBytes && source.Bytes > len(body)+len(body)/8 {
			body, source = bytes.Clone(body), Source{}
		}
		if source.Memory != nil {
			source.Memory.Hold()
		}
		s.lastBigShare = s.addShare(&share{source: source, bytes: int64(max(source.Bytes, len(body)))})
	}
	x.share, x.block = s.lastBigShare, body[:len(body):len(body)]
}

// placeInRun copies a body to the end of the run for its queues.
func (s *Store) placeInRun(x *sharedMessage, targets []Target, body []byte) {
	setHash := uint64(0)
	for _, t := range targets {
		setHash = (setHash ^ t.Queue) * 0x9e3779b97f4a7c15
		setHash ^= setHash >> 32
	}
	setHash |= 1
	run := s.runs[setHash]
	if run == nil || run.messages == run.capacity || cap(run.data)-len(run.data) < len(body) {
		run = s.startRun(setHash, targets, len(body))
	}
	x.rec.off = uint32(len(run.data))
	run.data = append(run.data, body...)
	if run.messages++; run.recs != nil {
		run.recs = append(run.recs, x.rec)
	}
	x.share, x.block = run, run.data[:cap(run.data)]
}

// startRun starts a run that fits a body of the given size. If the previous run for the same set of queues is
// still in use, the new run is twice as large. Its size is capped for short queues, where a single live
// message would otherwise retain much memory.
func (s *Store) startRun(setHash uint64, targets []Target, size int) *share {
	run, runBytes := &share{setHash: setHash, capacity: 1}, int64(size)
	if last := s.runs[setHash]; last != nil {
		run.capacity = min(2*last.messages+1, chunkSlots)
		runBytes += int64(len(last.data)) * int64(run.capacity-1) / int64(last.messages)
	}
	limit := int64(shortQueueBlockBytes)
	for i := 0; i < len(targets) && limit < runBytes; i++ {
		if qu := s.queue(targets[i].Queue); qu != nil {
			limit = max(limit, 2*qu.usage.bytes)
		}
	}
	runBytes = max(min(runBytes, limit, s.chunkBytes), int64(size))
	run.data, run.capacity = make([]byte, 0, runBytes), min(run.capacity, 2*int(runBytes)/max(size, 1)+1)
	if run.capacity >= longRunMessages || runBytes >= longRunBytes {
		run.recs = make([]rec, 0, run.capacity)
	}
	run.bytes = runBytes + int64(cap(run.recs))*recBytes
	s.runs[setHash] = run
	return s.addShare(run)
}

func (s *Store) addShare(sh *share) *share {
	s.sharedBytes += sh.bytes
	s.countMemory(sh.bytes)
	return sh
}

func (s *Store) releaseShare(sh *share) {
	if sh.refs--; sh.refs > 0 {
		return
	}
	s.sharedBytes -= sh.bytes
	s.countMemory(-sh.bytes)
	if s.lastBigShare == sh {
		s.lastBigShare = nil
	}
	if sh.setHash != 0 && s.runs[sh.setHash] == sh {
		delete(s.runs, sh.setHash)
	}
	if sh.source.Memory != nil && !sh.retained {
		sh.source.Memory.Release()
	}
}

// putShared adds a message that is in a share to one queue.
func (s *Store) putShared(t Target, x *sharedMessage, m *Record) {
	qu, c := s.chunkFor(t, len(m.Body))
	if c == nil {
		return
	}
	if x.startsLongRun() && c.mem.endsInRunFor(x.share.setHash) {
		c = s.startChunk(qu, t.Seq)
	}
	c.skipTo(s, t.Seq)
	mem, r := c.mem, x.rec
	block := mem.blockIndexOf(x.share)
	if block < 0 && s.folder != nil && len(m.Body) < copyBytes && len(mem.blocks) >= blocksMax/2 {
		s.putCopy(t, m)
		return
	}
	if block < 0 {
		block = mem.addRef(s, x)
	}
	r.block = uint8(block)
	if !mem.aliasRec(x.share, block) {
		mem.addRec(s, r)
	}
	size := int64(r.bytes)
	ref, ownBytes := &mem.refs[block], size/int64(x.queues)
	ref.liveCount, ref.bytes, ref.ownBytes = ref.liveCount+1, ref.bytes+size, ref.ownBytes+ownBytes
	mem.putBytes += size
	s.addSharedPart(mem, ownBytes)
	s.addExtraDiskBytes(mem, size-ownBytes)
	s.countMessage(qu, c, t.Seq, &r)
}

func (x *sharedMessage) startsLongRun() bool { return len(x.share.recs) == 1 }

// endsInRunFor reports whether the chunk's last message is in a run for the given set of queues.
func (mem *resident) endsInRunFor(setHash uint64) bool {
	if len(mem.recs) == 0 {
		return false
	}
	ref := mem.refOf(int(mem.recs[len(mem.recs)-1].block))
	return ref != nil && ref.share.setHash == setHash
}

// refOf returns a block's share reference, or nil if it is not in a share.
func (mem *resident) refOf(block int) *shareRef {
	if block < len(mem.refs) && mem.refs[block].share != nil {
		return &mem.refs[block]
	}
	return nil
}

// blockIndexOf returns the block that refers to the run sh, or -1. A big body always gets its own block.
func (mem *resident) blockIndexOf(sh *share) int {
	for i := len(mem.refs) - 1; i >= 0 && sh.setHash != 0; i-- {
		if mem.refs[i].share == sh {
			return i
		}
	}
	return -1
}

// addRef adds the message's block, and returns its number.
func (mem *resident) addRef(s *Store, x *sharedMessage) int {
	for len(mem.refs) < len(mem.blocks) {
		mem.refs = append(mem.refs, shareRef{})
	}
	mem.refs, mem.blocks = append(mem.refs, shareRef{share: x.share}), append(mem.blocks, x.block)
	x.share.refs++
	s.countChunkMemory(mem, refBytes)
	return len(mem.blocks) - 1
}

// aliasRec adds the run's last record to the chunk without a copy, and reports whether it could. That is
// possible only if the chunk's records are already a slice of the run's preceding records.
func (mem *resident) aliasRec(run *share, block int) bool {
	have, end := len(mem.recs), len(run.recs)
	if block != 0 || have >= end || cap(mem.recs) > 0 && &mem.recs[:max(have, 1)][0] != &run.recs[end-1-have] {
		return false
	}
	mem.recs, mem.recsAliased = run.recs[end-1-have:end:end], true // no spare capacity, so addRec copies
	return true
}

// releaseRef releases a block's share reference, if any. retained is true if a reader may still use the data.
func (s *Store) releaseRef(mem *resident, block int, retained bool) {
	ref := mem.refOf(block)
	if ref == nil {
		return
	}
	s.addSharedPart(mem, -ref.ownBytes)
	s.addExtraDiskBytes(mem, -min(mem.extraDiskBytes, ref.bytes-ref.ownBytes))
	ref.share.retained = ref.share.retained || retained
	s.releaseShare(ref.share)
	*ref = shareRef{}
}

// addSharedPart adjusts the shared memory attributed to a chunk.
func (s *Store) addSharedPart(mem *resident, bytes int64) {
	if mem.sharedPart += bytes; mem.inBacklog {
		s.folder.countBacklog(bytes)
	}
}

// addExtraDiskBytes adjusts the amount by which a chunk's extent will exceed its memory.
func (s *Store) addExtraDiskBytes(mem *resident, bytes int64) {
	if s.isSaved && bytes != 0 {
		mem.extraDiskBytes += bytes
		s.folder.pager.extraDiskBytes.Add(bytes)
	}
}
