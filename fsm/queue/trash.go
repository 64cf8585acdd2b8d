package queue

import (
	"cmp"
	"hash/crc32"
	"iter"
	"math"
	"slices"

	"warren/internal/fields"
	"warren/mq"
)

// trashedSetsMax is how many sets a queue has in the trash. Beyond it the smallest is erased, so that frequent purges
// of a few messages cannot push out a large one. Recurring sets have a limit of their own, so they push out no others.
// The limit decides the state, so it must not change.
const trashedSetsMax = 64

// DeletionEntry is the Entry of the set with the messages of a deleted queue. The metadata have its real ID.
const DeletionEntry mq.TrashID = 0

// Cause is why messages are in the trash. The values are stored in logs and snapshots.
type Cause uint8

// The values of Cause.
const (
	ByDeletion Cause = iota // of their queue
	ByPurge
	BySelection // an operator has deleted these messages
	ByPolicy
	ByChange // of the queue's arguments

	// The remaining causes recur; see recurring.go.
	ByDeliveryLimit
	ByFormerTTL     // the queue's TTL was removed or raised after they had arrived
	ByGet           // over HTTP
	ByNoDestination // of dead letters or delayed messages
	ByNoRoom        // at the destination of dead letters
)

// Trashing describes a removal whose messages go to the trash.
type Trashing struct {
	Entry  mq.TrashID
	Cause  Cause
	Author string
	Policy string // the policy whose limit has dropped the messages, if any
	// Address is where the messages were going, if anywhere. It is opaque, and only a cause that recurs has one.
	Address string
	// Delivered is the highest seq that a consumer may have received.
	Delivered mq.Seq
	// MeanBytes estimates the size of each message. It decides only which set is the smallest.
	MeanBytes uint32
}

// TrashedSet holds the messages that one queue has in one entry of the trash.
type TrashedSet struct {
	Trashing
	AtMs int64 // of the latest removal
	// SinceMs is no later than the removal of any of the messages. Only a recurring set has it.
	SinceMs int64

	// The cause selects one of these. They lack the messages that an undo has taken over; see Queue.TrashedSeqs.
	seqs      SeqSet
	recurring timedSets

	sum uint64
}

// trashOp is the payload of a partTrash.
type trashOp struct {
	Queue mq.QueueID
	Trashing
}

// AppendTrash appends a part that puts the messages into the trash that the next part removes from q. Removals with
// the same Entry join one set.
func AppendTrash(dst []byte, q mq.QueueID, t *Trashing) []byte {
	return appendOp(dst, partTrash, &trashOp{q, *t})
}

// AppendTrashQueue appends the removal of a deleted queue's messages to the trash, except for those whose handover has
// begun. It closes the queue, and erases its acknowledged messages. A queue that then stores nothing is deleted.
// delivered is as in Trashing.
func AppendTrashQueue(dst []byte, q mq.QueueID, delivered mq.Seq) []byte {
	return appendOp(dst, partTrashQueue, &queueNumber{q, uint64(delivered)})
}

// AppendErase appends the erasure of a set. A set that is being undone is left alone, unless stopsUndo is set.
func AppendErase(dst []byte, q mq.QueueID, entry mq.TrashID, stopsUndo bool) []byte {
	return appendOp(dst, partErase, &eraseOp{q, entry, stopsUndo})
}

// Layout lists the stored fields.
func (t *Trashing) Layout(c *fields.Codec) {
	c.Uint(&t.Entry)
	c.Uint(&t.Delivered)
	c.UpTo(ByNoRoom, &t.Cause)
	c.Text(&t.Author, &t.Policy)
	c.UpTo(math.MaxUint32, &t.MeanBytes)
	if t.Cause.Recurs() {
		c.Text(&t.Address)
	}
}

func (o *trashOp) layout(c *fields.Codec) {
	c.Uint(&o.Queue)
	o.Trashing.Layout(c)
}

type eraseOp struct {
	queue     mq.QueueID
	entry     mq.TrashID
	stopsUndo bool
}

func (o *eraseOp) layout(c *fields.Codec) {
	c.Uint(&o.queue)
	c.Uint(&o.entry)
	c.Bool(&o.stopsUndo)
}

// beginTrashing makes the next removals from a queue go to the trash, until finishTrashing.
func (s *State) beginTrashing(op trashOp, isOwnTerm bool) {
	if q := s.Queue(op.Queue); q != nil && !isOwnTerm { // another leader may have delivered more
		op.Delivered = q.highWater
	}
	s.nextRemoval = op
}

// finishTrashing adds the messages that were removed since beginTrashing to their set.
func (s *State) finishTrashing(fx *Effects) {
	op, seqs := s.nextRemoval, newSeqSet(s.trashedRuns)
	s.nextRemoval, s.trashedRuns = trashOp{}, nil

	q := s.mutableQueue(op.Queue)
	if q == nil || seqs.Count() == 0 {
		return
	}

	k := s.ensureKept(q)
	set := k.findSet(op.Entry)
	if set == nil {
		k.trash = append(k.trash, TrashedSet{Trashing: op.Trashing})
		set = &k.trash[len(k.trash)-1]
		if op.Cause.Recurs() {
			set.SinceMs = s.entryMs
		}
	}
	set.AtMs, set.Delivered = s.entryMs, max(set.Delivered, op.Delivered)
	set.MeanBytes = max(set.MeanBytes, op.MeanBytes)
	set.add(seqs, s.entryMs)

	if len(k.trash) > trashedSetsMax {
		s.limitSets(q, op.Cause.Recurs(), fx)
	}
}

// limitSets enforces trashedSetsMax on the recurring sets, or on the others. It erases the oldest of those with the least
// weight, apart from the newest set and one that is being undone. The latest mistake is the most likely to be undone.
func (s *State) limitSets(q *Queue, recurs bool, fx *Effects) {
	sets := slices.DeleteFunc(slices.Clone(q.extra.kept.trash), func(set TrashedSet) bool { return set.Cause.Recurs() != recurs })
	if len(sets) <= trashedSetsMax {
		return
	}

	candidates := slices.DeleteFunc(sets[:len(sets)-1], func(set TrashedSet) bool { return q.IsUndoing(set.Entry) })
	smallest := slices.MinFunc(candidates, func(a, b TrashedSet) int { return cmp.Compare(a.Weight(), b.Weight()) })
	s.erase(eraseOp{queue: q.id, entry: smallest.Entry}, fx)
}

// Weight estimates the bytes of a set, equally on all replicas. An empty message has a value too.
func (set *TrashedSet) Weight() uint64 {
	const overheadBytes = 100
	return set.count() * (uint64(set.MeanBytes) + overheadBytes)
}

// trashQueue applies a partTrashQueue.
func (s *State) trashQueue(id mq.QueueID, delivered mq.Seq, isOwnTerm bool, fx *Effects) {
	q := s.Queue(id)
	if q == nil {
		return
	}

	// The metadata have deleted the queue in this group, so a move that has frozen it can never complete.
	s.markDirty(q)
	s.startCounting()
	q.phase = phaseResident
	if !q.isClosed() {
		q.ensureExtra().closure = &Closure{}
	}

	s.beginTrashing(trashOp{id, Trashing{Entry: DeletionEntry, Delivered: delivered}}, isOwnTerm)
	for _, r := range q.rangesBetweenHandovers() {
		s.remove(q, r.First, r.Last, mq.QueueDeleted, fx)
	}
	s.finishTrashing(fx)

	s.setAckKeeping(id, DiscardAcks, fx)
	if q.storesNothing() {
		s.delete(id, fx)
		return
	}
	q.extra.windows, q.extra.claims = nil, claims{} // a closed queue needs no keys
	fx.addKeptChanged(id)
}

// IsTrashed reports whether AppendTrashQueue would leave the queue unchanged.
func (q *Queue) IsTrashed() bool {
	if !q.isClosed() || q.storesNothing() || q.KeepsAcks() || q.count > uint64(q.HandoverCount()) {
		return false
	}

	for h := range q.Handovers() {
		if h.Address == nil {
			return false
		}
	}
	return true
}

func (s *State) erase(op eraseOp, fx *Effects) {
	q := s.mutableQueue(op.queue)
	if q == nil || q.TrashedSet(op.entry) == nil {
		return
	}

	if q.IsUndoing(op.entry) && !op.stopsUndo {
		s.eraseOldest(eraseOldestOp{queue: q.id, entry: op.entry, beforeMs: math.MaxInt64}, fx) // what has joined since
		return
	}
	if q.IsUndoing(op.entry) {
		s.cancelRecall(q, fx)
	}

	fx.Erased = q.TrashedSeqs(op.entry).appendRuns(fx.Erased, q.id)
	fx.addKeptChanged(q.id)
	q.extra.kept.removeSet(op.entry)
	q.releaseKeptIfEmpty()
}

// TrashedSets iterates over the queue's sets in the trash, oldest first. The sets must not be changed.
func (q *Queue) TrashedSets() iter.Seq[*TrashedSet] {
	return func(yield func(*TrashedSet) bool) {
		for i := 0; q.HasKept() && i < len(q.extra.kept.trash); i++ {
			if !yield(&q.extra.kept.trash[i]) {
				return
			}
		}
	}
}

// TrashedSet returns the queue's set in an entry of the trash, or nil.
func (q *Queue) TrashedSet(entry mq.TrashID) *TrashedSet {
	if !q.HasKept() {
		return nil
	}
	return q.extra.kept.findSet(entry)
}

// TrashedSeqs returns the messages of a set, including those that an undo has yet to deliver.
func (q *Queue) TrashedSeqs(entry mq.TrashID) SeqSet {
	set := q.TrashedSet(entry)
	switch {
	case set == nil:
		return SeqSet{}
	case q.IsUndoing(entry):
		return set.IdleSeqs().union(q.recalledSeqs())
	}
	return set.IdleSeqs()
}

func (k *kept) findSet(entry mq.TrashID) *TrashedSet {
	for i := range k.trash {
		if k.trash[i].Entry == entry {
			return &k.trash[i]
		}
	}
	return nil
}

func (k *kept) removeSet(entry mq.TrashID) {
	k.trash = slices.DeleteFunc(k.trash, func(set TrashedSet) bool { return set.Entry == entry })
}

func (set *TrashedSet) count() uint64 { return set.seqs.count + set.recurring.count }

func (set *TrashedSet) appendRuns(dst []Range, id mq.QueueID) []Range {
	return set.recurring.appendRuns(set.seqs.appendRuns(dst, id), id)
}

// IdleSeqs returns the messages of the set that no undo has taken over.
func (set *TrashedSet) IdleSeqs() SeqSet {
	if set.Cause.Recurs() {
		return newSeqSet(set.appendRuns(nil, 0))
	}
	return set.seqs
}

func (set *TrashedSet) add(seqs SeqSet, nowMs int64) {
	if set.Cause.Recurs() {
		set.recurring.record(seqs, nowMs, recurringJoinedBytesMax)
	} else {
		set.seqs = set.seqs.union(seqs)
	}
	set.sum = set.digest()
}

// takeAll leaves the set empty.
func (set *TrashedSet) takeAll() SeqSet {
	all := set.IdleSeqs()
	set.seqs, set.recurring = SeqSet{}, timedSets{}
	set.sum = set.digest()
	return all
}

func (set *TrashedSet) digest() uint64 {
	return mix(seedNote, uint64(crc32.Checksum(set.appendHead(nil), castagnoli))) + set.recurring.sum
}

// appendTo appends: Trashing | varint time | seqs, or if the cause recurs: varint since | timedSets
func (set *TrashedSet) appendTo(dst []byte) []byte {
	if set.Cause.Recurs() {
		return set.recurring.appendTo(set.appendHead(dst))
	}
	return set.appendHead(dst)
}

// appendHead appends all but the timedSets, which have an incremental digest.
func (set *TrashedSet) appendHead(dst []byte) []byte {
	dst = fields.AppendInt(fields.Encode(dst, set.Trashing.Layout), set.AtMs)
	if set.Cause.Recurs() {
		return fields.AppendInt(dst, set.SinceMs)
	}
	return set.seqs.appendTo(dst)
}

func readTrashedSet(p *fields.Reader, lastSeq mq.Seq) TrashedSet {
	var set TrashedSet
	p.Decode(set.Trashing.Layout)
	set.AtMs = p.Int()
	if set.Cause.Recurs() {
		set.SinceMs = p.Int()
		set.recurring.read(p, lastSeq)
	} else {
		set.seqs = readSeqSet(p, lastSeq)
	}
	set.sum = set.digest()
	return set
}
