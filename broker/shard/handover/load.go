package handover

import (
	"slices"

	"warren/broker/route"
	"warren/fsm/queue"
	"warren/mq"
	"warren/storage/segment"
)

// Sources load messages to route them, and lists load those that they could not send at once. They take turns, so
// one that waits for the disk or for memory delays no other.

const (
	// nearSeqs is the largest distance between consecutive messages that are read as a chunk, and not one by one.
	nearSeqs = 64
	// singleReadsMax is how many messages of a batch are read one by one.
	singleReadsMax = 64
)

// loader holds the readers and their batches.
type loader struct {
	bodies    *segment.Store
	memory    reservation
	scheduled []*reader
	onChunks  map[mq.QueueID][]*reader // those that wait for reader.chunk, by its queue
	reading   map[uint64]*batch        // the unfinished batches with single reads, by their first order
	loaded    []*batch                 // ready to be packed
}

// reader is the part of a source or a list that takes turns. It has at most one batch.
type reader struct {
	takeTurn  func()
	scheduled bool  // it is in loader.scheduled
	busy      bool  // it has a batch, or waits until it can load one
	chunk     entry // the latest entry whose chunk it has requested
}

// batch holds the messages of consecutive entries.
type batch struct {
	reader    *reader
	followers []*reader // see followBatch
	messages  []*message
	surplus   []*message // loaded, and left for the next batch
	unread    int        // how many are being read from disk
	packed    bool
	handle    func([]*message) // takes the messages once they are packed
}

// message is an entry whose body is in memory.
type message struct {
	entry
	handover      route.Handover // its Content is nil if the message is gone, and once it is packed
	parcel        route.Parcel   // once it is packed, and until it is sent
	viewIndex     uint64         // of the metadata by which it was packed
	bytes         int            // of the parcel and its copies
	reservedBytes int
	unanswered    int // the queues that owe a result
}

func (c *Sender) schedule(r *reader) {
	if !r.scheduled {
		r.scheduled = true
		c.loader.scheduled = append(c.loader.scheduled, r)
		c.wake()
	}
}

func (c *Sender) resume(r *reader) {
	r.busy = false
	c.schedule(r)
}

// nextBatch gives each scheduled reader a turn, until a batch is loaded.
func (c *Sender) nextBatch() *batch {
	ld := &c.loader
	for n := len(ld.scheduled); n > 0 && len(ld.loaded) == 0; n-- {
		r := popFirst(&ld.scheduled)
		r.scheduled = false
		r.takeTurn()
	}
	if len(ld.loaded) == 0 {
		return nil
	}
	return popFirst(&ld.loaded)
}

func popFirst[T any](all *[]*T) *T {
	first := (*all)[0]
	(*all)[0] = nil
	*all = (*all)[1:]
	return first
}

func (c *Sender) finishBatch(b *batch) {
	for _, m := range b.messages {
		c.charge(m, m.bytes)
	}
	for _, m := range b.surplus {
		c.charge(m, 0)
	}
	b.handle(b.messages)
	c.resume(b.reader)
	delete(c.loader.reading, b.messages[0].order)
	for _, r := range b.followers {
		c.resume(r)
	}
}

// followBatch reports whether another list is reading the message with an order from disk. That list will send it for
// both, so the reader waits for its batch.
func (ld *loader) followBatch(r *reader, order uint64) bool {
	b := ld.reading[order]
	if b != nil {
		r.busy, b.followers = true, append(b.followers, r)
	}
	return b != nil
}

// load starts a batch with the entries from position from up to position to, as far as memory allows. The entries
// stay in their list. If not even the first can be loaded now, the reader gets another turn when it can.
func (c *Sender) load(r *reader, entries *entryList, from, to, bytesMax int, handle func([]*message)) {
	ld, b := &c.loader, &batch{reader: r, handle: handle}
	r.busy = true
	for i := from; i < to && bytesMax > 0 && b.unread < singleReadsMax; i++ {
		e := entries.at(i).entry
		record, size, onDisk := c.findBody(e)
		// If a chunk is evicted before its reader's turn, the messages are read one by one, which always succeeds.
		needsChunk := onDisk && i+1 < entries.count && isNear(e, entries.at(i+1).entry) && r.chunk != entries.at(from).entry
		size += messageOverhead
		if needsChunk || !ld.memory.tryReserve(size) {
			switch {
			case i > from:
			case needsChunk:
				c.requestChunk(r, e)
			default:
				ld.memory.addWaiter(r, size)
			}
			break
		}
		m := &message{entry: e, reservedBytes: size}
		b.messages, bytesMax = append(b.messages, m), bytesMax-size
		if onDisk {
			c.readSingle(b, m)
		} else {
			c.setBody(m, record)
		}
		if i == from && !onDisk {
			r.chunk = entry{}
		}
	}
	if b.unread > 0 {
		ld.reading[b.messages[0].order] = b
	} else if len(b.messages) > 0 {
		ld.loaded = append(ld.loaded, b)
	}
}

// findBody returns the record of a message, which is empty if the message is gone or on disk, and its estimated size.
func (c *Sender) findBody(e entry) (record segment.Record, size int, onDisk bool) {
	if !c.isLive(e) {
		return record, 0, false
	}
	id, seq := bodiesOf(e.path.source.id), uint64(e.seq)
	record, inMemory := c.loader.bodies.Get(id, seq)
	if inMemory {
		return record, len(record.Body), false
	}
	size, onDisk = c.loader.bodies.PagedOutSize(id, seq)
	return record, size, onDisk
}

// bodiesOf returns the queue of the store that has the bodies of a source.
func bodiesOf(id mq.QueueID) uint64 {
	if id.IsRecallQueue() {
		return uint64(id.Source())
	}
	return uint64(id)
}

func isNear(a, b entry) bool {
	return a.path.source == b.path.source && max(a.seq, b.seq)-min(a.seq, b.seq) <= nearSeqs
}

func (c *Sender) requestChunk(r *reader, e entry) {
	id := e.path.source.id
	r.chunk, c.loader.onChunks[id] = e, append(c.loader.onChunks[id], r)
	c.loader.bodies.ResidentOrPrefetch(bodiesOf(id), uint64(e.seq))
}

// Loaded is called when messages of a queue have been read from disk, or removed.
func (c *Sender) Loaded(id mq.QueueID) {
	if len(c.loader.onChunks) == 0 {
		return
	}

	c.resumeReaders(id)
	if !id.IsRecallQueue() {
		c.resumeReaders(id.RecallQueue())
	}
}

func (c *Sender) resumeReaders(id mq.QueueID) {
	waiting := slices.DeleteFunc(c.loader.onChunks[id], func(r *reader) bool {
		_, onDisk := c.loader.bodies.PagedOutSize(bodiesOf(id), uint64(r.chunk.seq))
		if !c.isLive(r.chunk) {
			c.loader.bodies.CancelReservation(bodiesOf(id), uint64(r.chunk.seq))
		} else if onDisk {
			return false
		}
		c.resume(r)
		return true
	})
	if len(waiting) == 0 {
		delete(c.loader.onChunks, id)
	} else {
		c.loader.onChunks[id] = waiting
	}
}

func (c *Sender) readSingle(b *batch, m *message) {
	b.unread++
	c.loader.bodies.Fetch(bodiesOf(m.path.source.id), uint64(m.seq), func(r segment.Record) { // called with the Shard's lock held
		if c.stopped {
			return
		}
		c.setBody(m, r)
		b.unread--
		if b.unread == 0 {
			c.loader.loaded = append(c.loader.loaded, b)
			c.signal()
		}
	})
}

func (c *Sender) setBody(m *message, r segment.Record) {
	q := c.state.Queue(m.path.source.id)
	if q == nil || r.Body == nil {
		return
	}
	m.handover = route.Handover{
		Address:     m.path.Address,
		Group:       c.group,
		Source:      q.ID(),
		Seq:         m.seq,
		Flags:       r.Flags,
		Priority:    r.Priority,
		Content:     r.Body,
		Failed:      q.Note(m.seq).Failed,
		Annotations: q.Annotations(m.seq),
		HoldsKey:    c.isOlderMove(m),
		Owed:        m.path.queues,
		Delivered:   m.seq <= q.HighWater(),
		ExpiryMs:    r.ExpiryMs,
	}
	if q.ID().IsRecallQueue() {
		m.handover.TrashedMs = c.state.Queue(q.ID().Source()).TrashedMsOfUndo()
	}
	if q.PredatesPromotion(m.seq) {
		m.handover.Flags |= queue.FromFormerPrimary
	}
}
