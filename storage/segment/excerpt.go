package segment

import (
	"container/list"
	"time"
)

const (
	// Excerpts may use 1/excerptBudgetDivisor of the budget. Within that share, chunks are paged out instead.
	excerptBudgetDivisor = 4
	// excerptBaseBytes is the memory of an empty excerpt, and excerptEntryBytes that of an entry of its map.
	excerptBaseBytes  = 384
	excerptEntryBytes = 96
)

// excerpt is the part of a paged-out chunk that is in memory for a scattered reader.
type excerpt struct {
	queue   *queue
	chunk   *chunk
	element *list.Element // in Store.excerptOrder

	index        *sparseIndex      // nil before the first read
	messages     map[uint64]Record // live ones, by sequence number
	peakMessages int               // a map does not shrink
	bodyBytes    int64
	countedBytes int64 // in Pager.excerptBytes

	taken         bitmap        // messages that the reader has had, which are not read ahead again
	loadState     loadState     // loadNone unless a read is pending
	reservedUntil time.Duration // as in resident
}

// message returns message seq, if the excerpt has it. x may be nil.
func (x *excerpt) message(seq uint64) (Record, bool) {
	if x == nil {
		return Record{}, false
	}
	r, ok := x.messages[seq]
	return r, ok
}

// ensureExcerpt returns the excerpt of a paged-out chunk, and makes it the last to be evicted.
func (s *Store) ensureExcerpt(qu *queue, c *chunk) *excerpt {
	x := s.excerpts[c]
	if x != nil {
		s.excerptOrder.MoveToBack(x.element)
		return x
	}
	if s.excerpts == nil {
		s.excerpts = map[*chunk]*excerpt{}
	}
	x = &excerpt{queue: qu, chunk: c}
	x.element, s.excerpts[c] = s.excerptOrder.PushBack(x), x
	return x
}

// addToExcerpt adds consecutive messages that the excerpt does not have, except those that were dropped.
func (s *Store) addToExcerpt(x *excerpt, first uint64, records []Record) {
	if x.messages == nil {
		x.messages = make(map[uint64]Record, len(records))
	}
	for i, r := range records {
		seq := first + uint64(i)
		if x.chunk.isLive(seq) {
			x.messages[seq] = r
			x.bodyBytes += int64(len(r.Body))
		}
	}
	s.recountExcerpt(x)
}

// removeFromExcerpt frees the messages first..last. x may be nil.
func (s *Store) removeFromExcerpt(x *excerpt, first, last uint64) {
	if x == nil {
		return
	}
	for seq := max(first, x.chunk.first); seq <= last && x.chunk.spans(seq) && len(x.messages) > 0; seq++ {
		x.bodyBytes -= int64(len(x.messages[seq].Body))
		delete(x.messages, seq)
	}
	s.recountExcerpt(x)
}

// releaseExcerpt frees the excerpt of a chunk, if it has one.
func (s *Store) releaseExcerpt(c *chunk) {
	x := s.excerpts[c]
	if x == nil {
		return
	}
	x.index, x.messages = nil, nil
	s.recountExcerpt(x)
	s.excerptOrder.Remove(x.element)
	delete(s.excerpts, c)
}

// recountExcerpt records the memory of an excerpt that has changed.
func (s *Store) recountExcerpt(x *excerpt) {
	x.peakMessages = max(x.peakMessages, len(x.messages))
	if len(x.messages) == 0 {
		x.messages, x.peakMessages, x.bodyBytes, x.reservedUntil = nil, 0, 0, 0
	}
	bytes := x.bodyBytes + int64(x.peakMessages)*excerptEntryBytes
	if x.index != nil {
		bytes += excerptBaseBytes + int64(len(x.index.marks))*indexMarkBytes
	}
	s.folder.pager.excerptBytes.Add(bytes - x.countedBytes)
	s.countMemory(bytes - x.countedBytes)
	x.countedBytes = bytes
}

func (p *Pager) excerptBudget() int64 { return p.budget() / excerptBudgetDivisor }

// shrinkExcerpts evicts until the excerpts use at most limit bytes, and reports whether they do. Indexes go
// last, because they save the most reading for their size.
func (p *Pager) shrinkExcerpts(limit int64) bool {
	for _, indexes := range []bool{false, true} {
		if p.excerptBytes.Load() <= limit {
			return true
		}
		for _, s := range p.storesBySize() {
			s.owner.Lock()
			s.evictExcerpts(limit-limit/evictBudgetDivisor, indexes)
			s.owner.Unlock()
		}
	}
	return p.excerptBytes.Load() <= limit
}

func (s *Store) evictExcerpts(limit int64, indexes bool) {
	p := s.folder.pager
	now := p.now()
	for e := s.excerptOrder.Front(); e != nil && p.excerptBytes.Load() > limit; {
		x := e.Value.(*excerpt)
		e = e.Next()
		if now < x.reservedUntil {
			continue
		}
		if x.reservedUntil != 0 {
			x.queue.missedReservations = min(x.queue.missedReservations+1, missedReservationsMax)
		}
		x.messages = nil
		if indexes {
			x.index = nil
		}
		s.recountExcerpt(x)
		if indexes && x.loadState == loadNone {
			s.releaseExcerpt(x.chunk)
		}
	}
}
