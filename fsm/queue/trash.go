package queue

import (
	"cmp"
	"errors"
	"hash/crc32"
	"iter"
	"math"
	"slices"

	"warren/internal/fields"
	"warren/mq"
)

// trashedSetsMax is how many sets a queue has in the trash. Beyond it the smallest is erased, so that frequent purges
// of a few messages cannot push out a large one. The limit decides the state, so it must not change.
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
)

// Trashing describes a removal whose messages go to the trash.
type Trashing struct {
	Entry  mq.TrashID
	Cause  Cause
	Author string
	Policy string // the policy whose limit has dropped the messages, if any
	// Delivered is the highest seq that a consumer may have received.
	Delivered mq.Seq
	// MeanBytes estimates the size of each message. It decides only which set is the smallest.
	MeanBytes uint32
}

// TrashedSet holds the messages that one queue has in one entry of the trash.
type TrashedSet struct {
	Trashing
	AtMs int64 // of the latest removal

	seqs SeqSet // without those that an undo has taken over; see Queue.TrashedSeqs
	sum  uint64
}

// trashOp is the payload of a partTrash.
type trashOp struct {
	Queue mq.QueueID
	Trashing
}

// AppendTrash appends a part that puts the messages into the trash that the next part removes from q. Removals with
// the same Entry join one set.
func AppendTrash(dst []byte, q mq.QueueID, t *Trashing) []byte {
	return fields.AppendBytes(append(dst, partTrash), t.AppendTo(fields.AppendUint(nil, uint64(q))))
}

// AppendTrashQueue appends the removal of a deleted queue's messages to the trash, except for those whose handover has
// begun. It closes the queue, and erases its acknowledged messages. A queue that then stores nothing is deleted.
// delivered is as in Trashing.
func AppendTrashQueue(dst []byte, q mq.QueueID, delivered mq.Seq) []byte {
	return appendQueueNumber(dst, partTrashQueue, q, uint64(delivered))
}

// AppendErase appends the erasure of a set. A set that is being undone is left alone, unless stopsUndo is set.
func AppendErase(dst []byte, q mq.QueueID, entry mq.TrashID, stopsUndo bool) []byte {
	payload := fields.AppendUint(fields.AppendUint(nil, uint64(q)), uint64(entry))
	return fields.AppendBytes(append(dst, partErase), fields.AppendBool(payload, stopsUndo))
}

// AppendTo appends the input of ReadTrashing.
func (t *Trashing) AppendTo(dst []byte) []byte {
	dst = append(fields.AppendUint(fields.AppendUint(dst, uint64(t.Entry)), uint64(t.Delivered)), byte(t.Cause))
	return fields.AppendUint(fields.AppendString(fields.AppendString(dst, t.Author), t.Policy), uint64(t.MeanBytes))
}

// ReadTrashing decodes a Trashing that does not alias p.
func ReadTrashing(p *fields.Reader) Trashing {
	return Trashing{
		Entry:     mq.TrashID(p.Uint()),
		Delivered: mq.Seq(p.Uint()),
		Cause:     Cause(p.UpTo(uint64(ByChange))),
		Author:    p.Text(),
		Policy:    p.Text(),
		MeanBytes: uint32(p.UpTo(math.MaxUint32)),
	}
}

var errTrash = errors.New("operation on kept messages is malformed")

func parseTrash(b []byte) (trashOp, error) {
	p := fields.Read(b)
	op := trashOp{Queue: mq.QueueID(p.Uint()), Trashing: ReadTrashing(&p)}
	if p.Done() != nil {
		return op, errTrash
	}
	return op, nil
}

type eraseOp struct {
	queue     mq.QueueID
	entry     mq.TrashID
	stopsUndo bool
}

func parseErase(b []byte) (eraseOp, error) {
	p := fields.Read(b)
	op := eraseOp{queue: mq.QueueID(p.Uint()), entry: mq.TrashID(p.Uint()), stopsUndo: p.Bool()}
	if p.Done() != nil {
		return op, errTrash
	}
	return op, nil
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
	}
	set.AtMs, set.Delivered = s.entryMs, max(set.Delivered, op.Delivered)
	set.MeanBytes = max(set.MeanBytes, op.MeanBytes)
	set.setSeqs(set.seqs.union(seqs))

	if len(k.trash) > trashedSetsMax {
		s.erase(eraseOp{queue: q.id, entry: q.smallestSet()}, fx)
	}
}

// smallestSet returns the oldest of the sets with the least weight, apart from the newest set and one that is being
// undone. The latest mistake is the one that is most likely to be undone.
func (q *Queue) smallestSet() mq.TrashID {
	trash := q.extra.kept.trash
	candidates := slices.DeleteFunc(slices.Clone(trash[:len(trash)-1]), func(set TrashedSet) bool { return q.IsUndoing(set.Entry) })
	return slices.MinFunc(candidates, func(a, b TrashedSet) int { return cmp.Compare(a.weight(), b.weight()) }).Entry
}

// weight estimates the bytes of a set. An empty message has a value too.
func (set *TrashedSet) weight() uint64 {
	const overheadBytes = 100
	return set.seqs.count * (uint64(set.MeanBytes) + overheadBytes)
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

	s.setKeepsAcks(id, false, fx)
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

	if q.IsUndoing(op.entry) {
		if !op.stopsUndo {
			return
		}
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
		return set.seqs.union(q.recalledSeqs())
	}
	return set.seqs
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

func (set *TrashedSet) setSeqs(seqs SeqSet) {
	set.seqs = seqs
	set.sum = set.digest()
}

func (set *TrashedSet) digest() uint64 {
	return mix(seedNote, uint64(crc32.Checksum(set.appendTo(nil), castagnoli)))
}

// appendTo appends: Trashing | varint time | seqs
func (set *TrashedSet) appendTo(dst []byte) []byte {
	return set.seqs.appendTo(fields.AppendInt(set.Trashing.AppendTo(dst), set.AtMs))
}

func readTrashedSet(p *fields.Reader, lastSeq mq.Seq) TrashedSet {
	set := TrashedSet{Trashing: ReadTrashing(p), AtMs: p.Int()}
	set.setSeqs(readSeqSet(p, lastSeq))
	return set
}
