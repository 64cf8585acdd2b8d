package segment

import (
	"maps"
	"slices"
	"sort"
)

// View is a point-in-time capture of a store. It is unaffected by later changes, and may be read from another
// goroutine.
type View struct {
	store      *Store
	queues     []queueView
	bytes      int64
	savedFiles []savedFile // set by Save, and used by AppendTo
}

type queueView struct {
	id     uint64
	chunks []chunkView
}

// chunkView shares a chunk's records and bodies, which only grow beyond the captured lengths. deadPrefix and
// deadSlots are copies, so later drops do not affect it. For a paged-out chunk it holds a reference to the
// extent.
type chunkView struct {
	first             uint64
	slots, deadPrefix int
	deadSlots         *bitmap
	hiddenSlots       *bitmap // see hideOthers
	liveCount         uint16  // number of live messages at the capture
	usage             usage
	hasExpiry         bool
	commonAttrs       msgAttrs
	attrs             *slotAttrs
	chunk             *chunk // the original; Save uses it under the owner's lock

	recs   []rec // nil if it is paged out
	blocks [][]byte

	file           *file
	extentAt, size uint32
	storedCount    uint16
}

// View captures the store in time proportional to its chunks.
func (s *Store) View() *View { return s.ViewOf(slices.Sorted(maps.Keys(s.queues))) }

// ViewOf captures some queues, whose IDs must be ascending.
func (s *Store) ViewOf(ids []uint64) *View { return s.viewOf(ids, AllMessages) }

// QueuedView is like View, without the kept messages. It is for readers, and cannot become a snapshot.
func (s *Store) QueuedView() *View {
	return s.viewOf(slices.Sorted(maps.Keys(s.queues)), QueuedMessages)
}

func (s *Store) viewOf(ids []uint64, class Class) *View {
	v := &View{store: s, queues: make([]queueView, 0, len(ids))}
	for _, id := range ids {
		q := s.queues[id]
		if q == nil {
			continue
		}
		vq := queueView{id: id, chunks: make([]chunkView, 0, len(q.chunks))}
		for _, c := range q.chunks {
			if c.countOf(class) > 0 {
				vq.chunks = append(vq.chunks, c.captureForSnapshot())
				vq.chunks[len(vq.chunks)-1].hideOthers(c, class)
			}
		}
		v.queues = append(v.queues, vq)
		v.bytes += q.usage.bytes
		if class == QueuedMessages {
			v.bytes -= q.kept.bytes
		}
	}
	return v
}

// BytesFrom estimates the size of the live bodies of queue q from seq on.
func (v *View) BytesFrom(q, seq uint64) (bytes int64) {
	i := sort.Search(len(v.queues), func(i int) bool { return v.queues[i].id >= q })
	if i == len(v.queues) || v.queues[i].id != q {
		return 0
	}
	for k := range v.queues[i].chunks {
		c := &v.queues[i].chunks[k]
		first, end := c.first+uint64(c.deadPrefix), c.first+uint64(c.slots)
		if seq < end {
			bytes += c.usage.bytes * int64(end-max(first, seq)) / int64(end-first)
		}
	}
	return bytes
}

// Bytes returns the size of the live bodies in the view.
func (v *View) Bytes() int64 { return v.bytes }

// InMemory returns the size of the bodies that the view holds in memory.
func (v *View) InMemory() (bytes int64) {
	for _, q := range v.queues {
		for i := range q.chunks {
			if q.chunks[i].file == nil {
				bytes += q.chunks[i].usage.bytes
			}
		}
	}
	return bytes
}

// PinnedBytes returns the size of the view's files in which the store no longer has a message. The caller must
// not hold the owner's lock.
func (v *View) PinnedBytes() (bytes int64) {
	files := map[*file]struct{}{}
	for _, q := range v.queues {
		for i := range q.chunks {
			if f := q.chunks[i].file; f != nil {
				files[f] = struct{}{}
			}
		}
	}
	if len(files) == 0 {
		return 0
	}
	v.store.owner.Lock()
	defer v.store.owner.Unlock()
	for _, q := range v.store.queues {
		for _, c := range q.chunks {
			delete(files, c.file)
		}
	}
	for f := range files {
		bytes += f.size.Load()
	}
	return bytes
}

// Each calls f for every live message, ordered by queue and sequence number, until f returns an error. It
// reads paged-out chunks, and returns ErrDamaged if one is corrupt.
func (v *View) Each(f func(q, seq uint64, r Record) error) error {
	for _, q := range v.queues {
		for i := range q.chunks {
			if err := q.chunks[i].each(q.id, f); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *chunkView) each(q uint64, f func(q, seq uint64, r Record) error) error {
	recs, blocks := c.recs, c.blocks
	if recs == nil {
		l, err := c.load(q)
		if err != nil {
			return err
		}
		recs, blocks = l.recs, l.blocks
	}
	for slot := c.deadPrefix; slot < c.slots; slot++ {
		if !c.isReadable(slot) {
			continue
		}
		if err := f(q, c.first+uint64(slot), recs[slot].record(blocks)); err != nil {
			return err
		}
	}
	return nil
}

func (c *chunkView) isDead(slot int) bool {
	return slot < c.deadPrefix || c.deadSlots != nil && c.deadSlots.has(slot)
}

func (c *chunkView) releaseExtent() {
	if c.file != nil {
		c.file.unref()
		c.file = nil
	}
}

// Release releases the view's extents, and leaves it empty.
func (v *View) Release() {
	for _, q := range v.queues {
		for i := range q.chunks {
			q.chunks[i].releaseExtent()
		}
	}
	v.queues = nil
}
