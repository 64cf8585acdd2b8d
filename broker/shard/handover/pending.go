package handover

import (
	"cmp"
	"slices"

	"warren/broker/route"
	"warren/broker/route/address"
	"warren/mq"
	"warren/storage/segment"
)

// Each source queue has its own pending list. This keeps a queue's transfers in order, and prevents one
// queue's disk reads from delaying the others. Besides this main list, a queue may have lists of diverted
// transfers (divert.go).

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
	lists          map[mq.QueueID]*pendingList   // the main lists; none is empty
	diverted       map[mq.QueueID][]*pendingList // by source queue; see dropEmptyDiverted
	emptied        []mq.QueueID                  // queues with a list in diverted that has become empty
	scheduledLists []*pendingList                // lists to serve, in order
	starvedLists   []*pendingList                // lists that wait for free space in the memory account (Transit.Account)
	readBytes      int                           // approximate size of the individual reads
	lastAdded      *Transfer
}

// noGroup is a group that holds no queue.
const noGroup = mq.MetadataGroup

// pendingList is a pending list of one queue. Lists are served round-robin, except while their first
// message is being read.
type pendingList struct {
	id    mq.QueueID
	group mq.GroupID // the destination of the diverted transfers; noGroup for a main list
	// queues are the destinations whose later transfers must join a list of diverted transfers, in any group.
	queues      map[mq.QueueID]orderRange
	transfers   []*Transfer
	scheduled   bool   // in pendingLists.scheduledLists or starvedLists
	neededBytes int    // size of the reservation that failed
	pause       *pause // nil unless it is paused
	// reads are the list's read-ahead messages. They are charged to the memory account, so a list drops them
	// before it waits for the account or is paused.
	reads map[mq.Seq]*messageRead
}

// orderRange bounds the Transfer.order of some transfers. It is zero if there are none.
type orderRange struct{ first, last uint64 }

func (r orderRange) including(order uint64) orderRange {
	return orderRange{min(cmp.Or(r.first, order), order), max(r.last, order)}
}

type messageRead struct {
	record segment.Record
	loaded bool
	bytes  int // as counted in pendingLists.readBytes and in the account
}

func (pq *pendingList) isDiverted() bool { return pq.group != noGroup }

// last returns the last entry of a list, or nil if the list is nil or empty.
func (pq *pendingList) last() *Transfer {
	if pq == nil || len(pq.transfers) == 0 {
		return nil
	}
	return pq.transfers[len(pq.transfers)-1]
}

// add appends a transfer to the main list of its queue.
func (ls *pendingLists) add(x *Transfer) { ls.append(ls.ensureList(x.Source), x) }

func (ls *pendingLists) append(pq *pendingList, x *Transfer) {
	previous := cmp.Or(pq.last(), ls.lastAdded)
	x.nearPrevious = previous != nil && previous != x && previous.Source == x.Source && isNear(x.Seq, previous.Seq)
	x.chunkRequested = false
	pq.transfers, ls.lastAdded = append(pq.transfers, x), x
	if len(pq.transfers) == 1 {
		ls.schedule(pq)
	}
}

// addFirst inserts transfers of a queue at the front of its main list.
func (ls *pendingLists) addFirst(id mq.QueueID, transfers []*Transfer) {
	for i, x := range transfers {
		x.nearPrevious, x.chunkRequested = i > 0 && isNear(x.Seq, transfers[i-1].Seq), false
	}
	pq := ls.ensureList(id)
	ls.prepend(pq, transfers)
	ls.schedule(pq)
}

// findDiverted returns a queue's list for the group or a queue of one of targets, or nil.
func (ls *pendingLists) findDiverted(id mq.QueueID, targets []route.Target) *pendingList {
	for _, pq := range ls.diverted[id] {
		if slices.ContainsFunc(targets, pq.precedes) {
			return pq
		}
	}
	return nil
}

// precedes reports whether a transfer to a target must stay behind the transfers of a diverted list.
func (pq *pendingList) precedes(to route.Target) bool {
	return to.Group == pq.group || slices.ContainsFunc(to.Queues, func(id mq.QueueID) bool { return pq.queues[id] != orderRange{} })
}

// mayHaveEarlier reports whether a diverted list may still have a transfer to a queue that precedes the given order.
func (pq *pendingList) mayHaveEarlier(id mq.QueueID, order uint64) bool {
	if len(pq.transfers) == 0 {
		return false
	}
	first := max(pq.queues[id].first, pq.transfers[0].order)
	return first < order && first <= pq.queues[id].last
}

// addQueues records the destinations of a diverted job, because they may move to another group. The messages of
// transactions also keep their order in the queues of responsive groups.
func (pq *pendingList) addQueues(j *job) {
	for _, to := range j.parcel.Targets {
		if j.Why == address.Committed || pq.precedes(to) {
			for _, id := range to.Queues {
				pq.queues[id] = pq.queues[id].including(j.transfer.order)
			}
		}
	}
}

func (ls *pendingLists) addDiverted(id mq.QueueID, group mq.GroupID) *pendingList {
	pq := &pendingList{id: id, group: group, queues: map[mq.QueueID]orderRange{}}
	ls.diverted[id] = append(ls.diverted[id], pq)
	return pq
}

// dropEmptyDiverted drops the empty lists of diverted transfers. It is called between batches, because a
// batch may return transfers to a list that it has emptied.
func (ls *pendingLists) dropEmptyDiverted() {
	for _, id := range ls.emptied {
		ls.diverted[id] = slices.DeleteFunc(ls.diverted[id], func(pq *pendingList) bool { return len(pq.transfers) == 0 })
		if len(ls.diverted[id]) == 0 {
			delete(ls.diverted, id)
		}
	}
	ls.emptied = nil
}

// eachOf calls f for the lists of a queue that are not empty.
func (ls *pendingLists) eachOf(id mq.QueueID, f func(*pendingList)) {
	if pq := ls.lists[id]; pq != nil {
		f(pq)
	}
	for _, pq := range ls.diverted[id] {
		if len(pq.transfers) > 0 {
			f(pq)
		}
	}
}

// queueCount returns the number of queues with a main list plus the number of those with diverted transfers.
func (ls *pendingLists) queueCount() int { return len(ls.lists) + len(ls.diverted) }

func isNear(a, b mq.Seq) bool { return max(a, b)-min(a, b) <= nearSeqs }

// ensureList returns the main list of a queue, creating it if necessary. The caller must add a transfer.
func (ls *pendingLists) ensureList(id mq.QueueID) *pendingList {
	if ls.lists[id] == nil {
		ls.lists[id] = &pendingList{id: id}
	}
	return ls.lists[id]
}

// prepend inserts transfers at the front of a list, which pop may have emptied.
func (ls *pendingLists) prepend(pq *pendingList, transfers []*Transfer) {
	pq.transfers = slices.Concat(transfers, pq.transfers)
	if !pq.isDiverted() {
		ls.lists[pq.id] = pq
	}
}

func (ls *pendingLists) schedule(pq *pendingList) {
	if !pq.scheduled && pq.pause == nil {
		pq.scheduled = true
		ls.scheduledLists = append(ls.scheduledLists, pq)
	}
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
	switch {
	case len(pq.transfers) > 0:
	case pq.isDiverted():
		ls.emptied = append(ls.emptied, pq.id)
	default:
		delete(ls.lists, pq.id)
	}
}

// Loaded is called when messages of a queue have been read from disk.
func (c *Sender) Loaded(id mq.QueueID) {
	c.pending.eachOf(id, func(pq *pendingList) {
		c.pending.schedule(pq)
		c.wake()
	})
}

// scheduleIfHeadRemoved schedules the lists of a queue whose first message is among the removed seqs
// first..last, because a read of that message would never complete.
func (c *Sender) scheduleIfHeadRemoved(id mq.QueueID, first, last mq.Seq) {
	c.pending.eachOf(id, func(pq *pendingList) {
		if seq := pq.transfers[0].Seq; !pq.scheduled && first <= seq && seq <= last {
			c.pending.schedule(pq)
			c.wake()
		}
	})
}

// takeBatch marks the next pending transfers as in flight, and appends their jobs to an empty batch.
func (c *Sender) takeBatch(batch []job) []job {
	c.pending.dropEmptyDiverted()
	for !c.suspended && len(batch) < batchMax && c.hasCapacity() {
		pq := c.pending.next()
		if pq == nil {
			break
		}
		if pq.pause == nil {
			batch = c.takeFrom(pq, batch)
		}
		if len(batch) > 0 && pq.isDiverted() && pq.id.IsTransactionQueue() {
			break // followsOtherList would not see the transfers that the batch has taken from a second list
		}
	}
	if len(batch) == 0 {
		c.pending.dropEmptyDiverted()
	}
	return batch
}

// takeFrom adds transfers of one list to batch until the list's turn ends.
func (c *Sender) takeFrom(pq *pendingList, batch []job) []job {
	for n := 0; len(pq.transfers) > 0; n++ {
		if n == turnMax || len(batch) == batchMax || !c.hasCapacity() {
			c.pending.schedule(pq)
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
			c.pending.schedule(pq) // the list has had part of its turn, so it waits behind the other lists
		case pq.neededBytes > 0:
			pq.scheduled, c.pending.starvedLists = true, append(c.pending.starvedLists, pq)
		}
		if wait {
			return batch // the list is scheduled again when the message is loaded
		}
		c.pending.pop(pq)
		if ok {
			batch = append(batch, c.markInFlight(pq, x, r))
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
