package handover

import (
	"cmp"
	"slices"

	"warren/broker/route/address"
	"warren/mq"
	"warren/storage/segment"
)

// Each source queue has its own pending list. This keeps a queue's transfers in order, and prevents one
// queue's disk reads from delaying the others.

const (
	// turnMax is how many transfers are taken from one list before the next list is served.
	turnMax = 16
	// nearSeqs is the maximum seq distance between consecutive transfers whose messages are read as a chunk.
	// Other messages are read individually.
	nearSeqs = 64
	// readAheadMessages limits the read-ahead of one list, and readAheadBytes (approximately) that of all
	// lists.
	readAheadMessages = 64
	readAheadBytes    = 2 << 20
)

type pendingLists struct {
	lists          map[mq.QueueID]*pendingList // no list is empty
	scheduledLists []*pendingList              // lists to serve, in order
	starvedLists   []*pendingList              // lists that wait for free space in the memory account (Transit.Account)
	readBytes      int                         // approximate size of the individual reads
	lastAdded      *Transfer
}

// pendingList is the pending list of one queue. Lists are served round-robin, except while their first
// message is being read.
type pendingList struct {
	id          mq.QueueID
	transfers   []*Transfer
	scheduled   bool   // in pendingLists.scheduledLists or starvedLists
	neededBytes int    // size of the reservation that failed
	pause       *pause // nil unless it is paused
	// reads are the list's read-ahead messages. They are charged to the memory account, so a list drops them
	// before it waits for the account or is paused.
	reads map[mq.Seq]*messageRead
}

type messageRead struct {
	record segment.Record
	loaded bool
	bytes  int // as counted in pendingLists.readBytes and in the account
}

func (ls *pendingLists) add(x *Transfer) {
	previous := cmp.Or(ls.lastOf(x.Source), ls.lastAdded)
	pq := ls.ensureList(x.Source)
	x.nearPrevious = previous != nil && previous != x && previous.Source == x.Source && isNear(x.Seq, previous.Seq)
	x.chunkRequested = false
	pq.transfers, ls.lastAdded = append(pq.transfers, x), x
	if len(pq.transfers) == 1 || pq.pause != nil {
		ls.schedule(pq.id)
	}
}

func isNear(a, b mq.Seq) bool { return max(a, b)-min(a, b) <= nearSeqs }

// ensureList returns the list of a queue, creating it if necessary. The caller must add a transfer.
func (ls *pendingLists) ensureList(id mq.QueueID) *pendingList {
	if ls.lists[id] == nil {
		ls.lists[id] = &pendingList{id: id}
	}
	return ls.lists[id]
}

// lastOf returns the last entry of a queue's list, or nil.
func (ls *pendingLists) lastOf(id mq.QueueID) *Transfer {
	if pq := ls.lists[id]; pq != nil {
		return pq.transfers[len(pq.transfers)-1]
	}
	return nil
}

// prepend inserts transfers at the front of a list, which pop may have emptied.
func (ls *pendingLists) prepend(pq *pendingList, transfers []*Transfer) {
	pq.transfers, ls.lists[pq.id] = slices.Concat(transfers, pq.transfers), pq
}

func (ls *pendingLists) schedule(id mq.QueueID) {
	if pq := ls.lists[id]; pq != nil && !pq.scheduled {
		pq.scheduled = true
		ls.scheduledLists = append(ls.scheduledLists, pq)
	}
}

// scheduleIfHeadRemoved schedules a queue's list if its first message is among the removed seqs first..last,
// because a read of that message would never complete. It reports whether it scheduled the list.
func (ls *pendingLists) scheduleIfHeadRemoved(id mq.QueueID, first, last mq.Seq) bool {
	pq := ls.lists[id]
	if pq == nil || pq.scheduled || pq.transfers[0].Seq < first || pq.transfers[0].Seq > last {
		return false
	}
	ls.schedule(id)
	return true
}

// next returns the next list to serve, or nil.
func (ls *pendingLists) next() *pendingList {
	if len(ls.scheduledLists) == 0 {
		return nil
	}
	pq := ls.scheduledLists[0]
	ls.scheduledLists[0] = nil
	ls.scheduledLists = ls.scheduledLists[1:]
	if len(ls.scheduledLists) == 0 {
		ls.scheduledLists = nil
	}
	pq.scheduled = false
	return pq
}

func (ls *pendingLists) pop(pq *pendingList) {
	pq.transfers[0] = nil
	pq.transfers = pq.transfers[1:]
	if len(pq.transfers) == 0 {
		delete(ls.lists, pq.id)
	}
}

// Loaded is called when messages of a queue have been read from disk.
func (c *Sender) Loaded(id mq.QueueID) {
	if c.pending.lists[id] != nil {
		c.pending.schedule(id)
		c.wake()
	}
}

// takeBatch marks the next pending transfers as in flight, and returns them as jobs for routing.
func (c *Sender) takeBatch() (batch []job) {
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

// takeFrom adds transfers of one list to batch until the list's turn ends.
func (c *Sender) takeFrom(pq *pendingList, batch []job) []job {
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
		if x.removed {
			c.dropRead(pq, x.Seq)
			c.pending.pop(pq)
			continue
		}
		pq.neededBytes = 0
		r, ok, wait := c.loadMessage(pq, x)
		switch {
		case pq.neededBytes > 0 && n > 0:
			c.pending.schedule(pq.id) // the list has had part of its turn, so it waits behind the other lists
		case pq.neededBytes > 0:
			pq.scheduled, c.pending.starvedLists = true, append(c.pending.starvedLists, pq)
		}
		if wait {
			return batch // the list is scheduled again when the message is loaded
		}
		c.pending.pop(pq)
		if ok {
			batch = append(batch, c.markInFlight(x, r))
		} else if x.Why == address.Copied { // other transfers are removed together with their messages
			c.endTransfer(x, Missing)
		}
	}
	return batch
}

// dropRead forgets the read of a message, if there is one, and releases its bytes.
func (c *Sender) dropRead(pq *pendingList, seq mq.Seq) {
	if r := pq.reads[seq]; r != nil {
		c.pending.readBytes -= r.bytes
		c.reservation.adjust(-r.bytes)
		delete(pq.reads, seq)
	}
}

func (c *Sender) dropReads(pq *pendingList) {
	for seq := range pq.reads {
		c.dropRead(pq, seq)
	}
}

// loadMessage returns the message of a list's first transfer, and whether it exists. If it is on disk,
// loadMessage requests it with the following ones and sets wait. A chunk is requested only once: if it is
// evicted before the list is served, the messages are read individually, which always succeeds.
//
// loadMessage reserves memory for the message that it returns. If the account is full, it sets wait and
// pq.neededBytes.
func (c *Sender) loadMessage(pq *pendingList, x *Transfer) (r segment.Record, ok, wait bool) {
	id, seq := uint64(x.Source), uint64(x.Seq)
	read := pq.reads[x.Seq]
	if read != nil && read.loaded {
		r, ok = read.record, true
	} else {
		r, ok = c.bodies.Get(id, seq)
	}
	switch bytes := transitBytes(len(r.Body)); {
	case ok && read != nil:
		c.reservation.adjust(bytes)
		c.dropRead(pq, x.Seq)
		return r, true, false
	case ok && !c.reservation.tryReserve(bytes):
		c.dropReads(pq)
		pq.neededBytes = bytes
		return r, false, true
	case ok:
		return r, true, false
	}
	if _, pagedOut := c.bodies.PagedOutSize(id, seq); !pagedOut {
		c.dropRead(pq, x.Seq)
		return r, false, false
	}
	if x.nearPrevious && !x.chunkRequested && pq.reads[x.Seq] == nil {
		x.chunkRequested = true
		c.bodies.ResidentOrPrefetch(id, seq) // Loaded schedules the list
	} else {
		c.readAhead(pq)
	}
	return r, false, true
}

// readAhead starts individual reads for the first transfers of a list that have no near neighbours or whose
// chunk was evicted. The first message is always requested unless the account is full.
func (c *Sender) readAhead(pq *pendingList) {
	for i, x := range pq.transfers[:min(len(pq.transfers), readAheadMessages)] {
		if i > 0 && (x.isBundle() || x.nearPrevious && !pq.transfers[0].chunkRequested || c.pending.readBytes >= readAheadBytes) {
			return
		}
		bytes, pagedOut := c.bodies.PagedOutSize(uint64(x.Source), uint64(x.Seq))
		if !pagedOut || pq.reads[x.Seq] != nil {
			continue
		}
		bytes = transitBytes(bytes)
		if !c.reservation.tryReserve(bytes) {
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
		c.pending.readBytes += bytes
		c.bodies.Fetch(uint64(x.Source), uint64(x.Seq), func(r segment.Record) { // called with the Shard's lock held
			read.record, read.loaded = r, true
			if len(pq.transfers) > 0 && pq.reads[pq.transfers[0].Seq] == read {
				c.Loaded(pq.id)
			}
		})
	}
}
