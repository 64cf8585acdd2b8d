package handover

import (
	"cmp"
	"slices"

	"warren/broker/route/address"
	"warren/mq"
	"warren/storage/segment"
)

// Letters wait in a list for each source queue, so that those of one queue go in the order in
// which they left it, and none waits for a message of another queue that is read from disk.

const (
	// turnMax is how many letters of one list are taken before the next list has its turn.
	turnMax = 16
	// nearSeqs is how close to the letter before it a letter is whose message is read together
	// with its neighbours. Others are read alone.
	nearSeqs = 64
	// readAheadMessages is how many letters of a list may be read before their turn, while all
	// that are read so have about readAheadBytes at most.
	readAheadMessages = 64
	readAheadBytes    = 2 << 20
)

// pending are the letters that wait for their turn.
type pending struct {
	lists   map[mq.QueueID]*pendingQueue // none is empty
	turns   []*pendingQueue              // to be looked at
	starved []*pendingQueue              // wait for the account instead
	bytes   int                          // about; of the messages that are read alone
	last    *Letter                      // the one that was added last
}

// pendingQueue are the letters of one queue. It is looked at in turn, unless it waits for the
// message of its first letter.
type pendingQueue struct {
	id          mq.QueueID
	transfers   []*Letter
	scheduled   bool   // in pending.turns or pending.starved
	neededBytes int    // the bytes that it could not reserve
	pause       *pause // nil unless it is paused
	// reads hold a part of the account, so a list drops them before it waits for the account or is paused.
	reads map[mq.Seq]*messageRead
}

// messageRead is a message that is read from disk alone.
type messageRead struct {
	record segment.Record
	loaded bool
	bytes  int // as counted in pending.bytes and in the account
}

// add puts a letter at the end of its queue's list.
func (ls *pending) add(x *Letter) {
	before := cmp.Or(ls.lastOf(x.Source), ls.last)
	pq := ls.ensure(x.Source)
	x.near = before != nil && before != x && before.Source == x.Source && isNear(x.Seq, before.Seq)
	x.awaited = false
	if pq.transfers, ls.last = append(pq.transfers, x), x; len(pq.transfers) == 1 || pq.pause != nil {
		ls.schedule(pq.id)
	}
}

func isNear(a, b mq.Seq) bool { return max(a, b)-min(a, b) <= nearSeqs }

// ensure returns the list of a queue. The caller adds a letter.
func (ls *pending) ensure(id mq.QueueID) *pendingQueue {
	if ls.lists[id] == nil {
		ls.lists[id] = &pendingQueue{id: id}
	}
	return ls.lists[id]
}

// lastOf returns the last entry of a queue's list, or nil.
func (ls *pending) lastOf(id mq.QueueID) *Letter {
	if pq := ls.lists[id]; pq != nil {
		return pq.transfers[len(pq.transfers)-1]
	}
	return nil
}

// prepend puts letters at the start of a list, which pop may have emptied.
func (ls *pending) prepend(pq *pendingQueue, transfers []*Letter) {
	pq.transfers, ls.lists[pq.id] = slices.Concat(transfers, pq.transfers), pq
}

// schedule gives the list of a queue its turn, if there is one.
func (ls *pending) schedule(id mq.QueueID) {
	if pq := ls.lists[id]; pq != nil && !pq.scheduled {
		pq.scheduled = true
		ls.turns = append(ls.turns, pq)
	}
}

// settled gives a list its turn if its first message is among first..last, which are gone: a read
// of that message never ends. It reports whether it did.
func (ls *pending) settled(id mq.QueueID, first, last mq.Seq) bool {
	pq := ls.lists[id]
	if pq == nil || pq.scheduled || pq.transfers[0].Seq < first || pq.transfers[0].Seq > last {
		return false
	}
	ls.schedule(id)
	return true
}

// next returns the list whose turn it is, or nil.
func (ls *pending) next() *pendingQueue {
	if len(ls.turns) == 0 {
		return nil
	}
	pq := ls.turns[0]
	ls.turns[0] = nil
	if ls.turns = ls.turns[1:]; len(ls.turns) == 0 {
		ls.turns = nil
	}
	pq.scheduled = false
	return pq
}

// pop takes the first letter off a list.
func (ls *pending) pop(pq *pendingQueue) {
	pq.transfers[0] = nil
	if pq.transfers = pq.transfers[1:]; len(pq.transfers) == 0 {
		delete(ls.lists, pq.id)
	}
}

// Loaded tells that messages of a queue have been read from disk.
func (c *Courier) Loaded(id mq.QueueID) {
	if c.pending.lists[id] != nil {
		c.pending.schedule(id)
		c.wake()
	}
}

// takeBatch puts the next letters in flight.
func (c *Courier) takeBatch() (batch []job) {
	blocked := false
	for len(batch) < batchMax && c.hasCapacity() {
		pq := c.pending.next()
		if pq == nil {
			break
		}
		if pq.pause != nil {
			c.blockPaused(pq)
			blocked = true
		} else {
			batch = c.takeFrom(pq, batch)
		}
	}
	if blocked {
		c.shard.Flush()
	}
	return batch
}

// takeFrom adds letters of one list to batch, until its turn is over.
func (c *Courier) takeFrom(pq *pendingQueue, batch []job) []job {
	for n := 0; len(pq.transfers) > 0; n++ {
		if n == turnMax || len(batch) == batchMax || !c.hasCapacity() {
			c.pending.schedule(pq.id)
			return batch
		}
		x := pq.transfers[0]
		if x.isBundle() {
			c.unbundleFirst(pq)
			continue
		}
		if x.gone {
			c.dropRead(pq, x.Seq)
			c.pending.pop(pq)
			continue
		}
		pq.neededBytes = 0
		r, ok, wait := c.messageOf(pq, x)
		switch {
		case pq.neededBytes > 0 && n > 0:
			c.pending.schedule(pq.id) // so that it waits behind the others
		case pq.neededBytes > 0:
			pq.scheduled, c.pending.starved = true, append(c.pending.starved, pq)
		}
		if wait {
			return batch // the list has another turn when the message is read
		}
		if c.pending.pop(pq); ok {
			batch = append(batch, c.markInFlight(x, r))
		} else if x.Why == address.Copied { // any other letter is gone with its message
			c.end(x, Missing)
		}
	}
	return batch
}

// dropRead forgets the read of a message, if there is one, and releases its bytes.
func (c *Courier) dropRead(pq *pendingQueue, seq mq.Seq) {
	if r := pq.reads[seq]; r != nil {
		c.pending.bytes -= r.bytes
		c.reserved.adjust(-r.bytes)
		delete(pq.reads, seq)
	}
}

func (c *Courier) dropReads(pq *pendingQueue) {
	for seq := range pq.reads {
		c.dropRead(pq, seq)
	}
}

// messageOf returns the message of the first letter in a list, and whether it exists. If it is
// on disk, it is requested together with the next ones, and wait is set. Its chunk is requested
// once: if memory is so short that the chunk is evicted before the list's turn, the messages are
// read alone, which always succeeds.
//
// It reserves for a message that it returns. If the account is full, it sets wait and pq.lacks.
func (c *Courier) messageOf(pq *pendingQueue, x *Letter) (r segment.Record, ok, wait bool) {
	id, seq := uint64(x.Source), uint64(x.Seq)
	read := pq.reads[x.Seq]
	if read != nil && read.loaded {
		r, ok = read.record, true
	} else {
		r, ok = c.bodies.Get(id, seq)
	}
	switch bytes := transitBytes(len(r.Body)); {
	case ok && read != nil:
		c.reserved.adjust(bytes)
		c.dropRead(pq, x.Seq)
		return r, true, false
	case ok && !c.reserved.tryReserve(bytes):
		c.dropReads(pq)
		pq.neededBytes = bytes
		return r, false, true
	case ok:
		return r, true, false
	}
	if _, away := c.bodies.Away(id, seq); !away {
		c.dropRead(pq, x.Seq)
		return r, false, false
	}
	if x.near && !x.awaited && pq.reads[x.Seq] == nil {
		x.awaited = true
		c.bodies.Here(id, seq) // Loaded gives the list its turn
	} else {
		c.readAhead(pq)
	}
	return r, false, true
}

// readAhead requests the messages of the first letters in a list that have no neighbours there,
// or whose chunk did not stay in memory. The very first is requested unless the account is full.
func (c *Courier) readAhead(pq *pendingQueue) {
	for i, x := range pq.transfers[:min(len(pq.transfers), readAheadMessages)] {
		if i > 0 && (x.isBundle() || x.near && !pq.transfers[0].awaited || c.pending.bytes >= readAheadBytes) {
			return
		}
		bytes, away := c.bodies.Away(uint64(x.Source), uint64(x.Seq))
		if !away || pq.reads[x.Seq] != nil {
			continue
		}
		if bytes = transitBytes(bytes); !c.reserved.tryReserve(bytes) {
			if i == 0 {
				c.dropReads(pq)
				pq.neededBytes = bytes
			}
			return
		}
		if pq.reads == nil {
			pq.reads = map[mq.Seq]*messageRead{}
		}
		read := &messageRead{bytes: bytes}
		pq.reads[x.Seq] = read
		c.pending.bytes += bytes
		c.bodies.Fetch(uint64(x.Source), uint64(x.Seq), func(r segment.Record) { // with the Shard's lock held
			read.record, read.loaded = r, true
			if len(pq.transfers) > 0 && pq.reads[pq.transfers[0].Seq] == read {
				c.Loaded(pq.id)
			}
		})
	}
}
