package queue

import (
	"bytes"

	"warren/internal/fields"
	"warren/mq"
)

// A recall sends kept messages to a queue: an undo moves a set of the trash, and a replay copies acknowledged messages.
// Its messages become the live set of a hidden recall queue, under their old seqs. Any leader hands them over from there
// like dead letters, so each arrives once and in order. Their removal from the recall queue records the progress.
//
// A queue has at most one recall in progress. The recall queue is part of that queue's state, and has no bodies of its own.

// Recall describes an undo or a replay.
type Recall struct {
	ID       uint64 // chosen by the requester, so that a repeated request has no effect
	IsReplay bool
	Entry    mq.TrashID // of an undo
	Period   Period     // of a replay
	Address  []byte     // of the handovers; opaque

	Total, Sent uint64 // the messages that it began with, and those that have arrived; set by Apply
}

// AppendRecall appends the start of a recall. It has no effect if the queue has one in progress, or if its latest
// one has the same ID.
func AppendRecall(dst []byte, q mq.QueueID, r *Recall) []byte {
	return appendOp(dst, partRecall, &recallOp{q, *r})
}

// AppendPartialReplay is like AppendRecall, for a replay that omits the messages of its period that are not among some
// seqs. It needs meta.LevelByHeader.
//
// Every replica selects the same messages, because the part names them, and no replica reads a body. Nothing but the
// recall queue remembers the selection, so snapshots and standbys carry it like that of any replay.
func AppendPartialReplay(dst []byte, q mq.QueueID, r *Recall, among SeqSet) []byte {
	return appendOp(dst, partPartialReplay, &partialReplayOp{recallOp{q, *r}, among})
}

// AppendCancelRecall appends the end of the recall with an ID. The messages that have not arrived stay kept.
func AppendCancelRecall(dst []byte, q mq.QueueID, id uint64) []byte {
	return appendOp(dst, partCancelRecall, &queueNumber{q, id})
}

func (r *Recall) layout(c *fields.Codec) {
	c.Uint(&r.ID)
	c.Bool(&r.IsReplay)
	c.Uint(&r.Entry)
	r.Period.Layout(c)
	c.OwnBytes(&r.Address)
	c.Uint(&r.Total, &r.Sent)
}

type recallOp struct {
	queue mq.QueueID
	Recall
}

func (o *recallOp) layout(c *fields.Codec) {
	c.Uint(&o.queue)
	o.Recall.layout(c)
	c.Require(len(o.Address) > 0)
}

type partialReplayOp struct {
	recallOp
	among SeqSet
}

func (o *partialReplayOp) layout(c *fields.Codec) {
	o.recallOp.layout(c)
	o.among.Layout(c)
	c.Require(o.IsReplay)
}

// LatestRecall returns the recall that is in progress or has ended last. It returns nil if there is none, or if the
// queue has kept nothing since. The result must not be changed.
func (q *Queue) LatestRecall() *Recall {
	if !q.HasKept() {
		return nil
	}
	return q.extra.kept.recall
}

// IsRecalling reports whether the queue has a recall in progress.
func (q *Queue) IsRecalling() bool { return q.HasKept() && q.extra.kept.recallQueue != nil }

// IsUndoing reports whether the queue's set in an entry of the trash is being undone.
func (q *Queue) IsUndoing(entry mq.TrashID) bool {
	return q.isUndoing() && q.LatestRecall().Entry == entry
}

// TrashedMsOfUndo returns when the messages of the undo in progress were put into the trash, or 0 if there is none.
func (q *Queue) TrashedMsOfUndo() int64 {
	if !q.isUndoing() {
		return 0
	}
	return q.extra.kept.findSet(q.LatestRecall().Entry).AtMs
}

func (q *Queue) isUndoing() bool { return q.IsRecalling() && !q.LatestRecall().IsReplay }

// recalledSeqs returns the messages that the recall in progress has yet to deliver.
func (q *Queue) recalledSeqs() SeqSet { return newSeqSet(q.extra.kept.recallQueue.liveRuns()) }

// recallQueue returns the recall queue with an ID, or nil.
func (s *State) recallQueue(id mq.QueueID) *Queue {
	owner := s.byID[id.Source()]
	if owner == nil || !owner.HasKept() {
		return nil
	}
	return owner.extra.kept.recallQueue
}

// HandoverSources is like Queues, but also returns the recall queues.
func (s *State) HandoverSources() []mq.QueueID {
	ids := s.Queues()
	for q := range s.KeepingQueues() {
		if q.IsRecalling() {
			ids = append(ids, q.id.RecallQueue())
		}
	}
	return ids
}

// isOfEarlierRecall reports whether op begins handovers for a recall that has ended. A proposal can be repeated after
// the next recall has begun, and seqs repeat in a recall queue.
func (s *State) isOfEarlierRecall(op *HandoverOp) bool {
	return op.Queue.IsRecallQueue() && op.Stage == Begin && !bytes.Equal(op.Address, s.byID[op.Queue.Source()].LatestRecall().Address)
}

// beginRecall limits a replay to the seqs among, unless that is nil.
func (s *State) beginRecall(id mq.QueueID, r *Recall, among *SeqSet, fx *Effects) {
	q := s.mutableQueue(id)
	if q == nil || !q.HasKept() || q.IsRecalling() {
		return
	}
	k := q.extra.kept
	if k.recall != nil && k.recall.ID == r.ID {
		return
	}

	// An undo takes the messages out of their set, so that each is in one place. A replay leaves them.
	var seqs SeqSet
	hidden := &Queue{id: id.RecallQueue(), front: 1}
	if r.IsReplay {
		seqs = q.AckedSeqs(r.Period)
	} else if set := k.findSet(r.Entry); set != nil {
		seqs, hidden.highWater = set.takeAll(), set.Delivered
	}
	if among != nil {
		seqs = seqs.Intersection(*among)
	}

	for first, last := range seqs.Runs() {
		hidden.skipTo(first-1, &s.bitmaps)
		hidden.pushUpTo(last, &s.bitmaps)
	}
	r.Total, r.Sent = seqs.count, 0
	k.recall, k.recallQueue = r, hidden
	s.endRecallIfDone(q, fx)
}

// finishRecalled removes the messages first..last of a recall queue, which their destination has.
func (s *State) finishRecalled(hidden *Queue, first, last mq.Seq, fx *Effects) {
	q := s.byID[hidden.id.Source()]
	r := q.LatestRecall()
	for seq, ok := hidden.Next(first); ok && seq <= last; seq, ok = hidden.Next(seq + 1) {
		// A message without a ticket has not been sent. The removal is a repetition from an earlier replay.
		if h, _ := hidden.Handover(seq); h.Ticket == 0 {
			continue
		}

		hidden.settle(seq, seq, &s.bitmaps, fx)
		r.Sent++
		if !r.IsReplay {
			fx.addErased(q.id, seq)
		}
	}
	s.endRecallIfDone(q, fx)
}

// omitFromReplay removes erased messages from the replay in progress.
func (s *State) omitFromReplay(q *Queue, erased []Range, fx *Effects) {
	for _, r := range erased {
		q.extra.kept.recallQueue.settle(r.First, r.Last, &s.bitmaps, fx)
	}
	s.endRecallIfDone(q, fx)
}

// applyCancelRecall applies a partCancelRecall.
func (s *State) applyCancelRecall(id mq.QueueID, recallID uint64, fx *Effects) {
	q := s.mutableQueue(id)
	if q != nil && q.IsRecalling() && q.LatestRecall().ID == recallID {
		s.cancelRecall(q, fx)
	}
}

// cancelRecall ends the recall in progress, if any. The rest of an undo returns to its set.
func (s *State) cancelRecall(q *Queue, fx *Effects) {
	if !q.IsRecalling() {
		return
	}

	k := q.extra.kept
	if !k.recall.IsReplay {
		k.findSet(k.recall.Entry).add(q.recalledSeqs(), s.entryMs)
	}
	k.recallQueue.settle(1, k.recallQueue.lastSeq, &s.bitmaps, fx)
	s.endRecallIfDone(q, fx)
}

func (s *State) endRecallIfDone(q *Queue, fx *Effects) {
	k := q.extra.kept
	fx.addKeptChanged(q.id)
	if k.recallQueue.count > 0 {
		return
	}

	k.recallQueue = nil
	if set := k.findSet(k.recall.Entry); !k.recall.IsReplay && set != nil && set.count() == 0 {
		k.removeSet(k.recall.Entry)
	}
	q.releaseKeptIfEmpty()
}

// appendRecall appends whether there is a latest recall, and if so:
//
//	Recall | bool in progress | if so: the live set of the recall queue | its handovers
func (k *kept) appendRecall(dst []byte) []byte {
	dst = fields.AppendBool(dst, k.recall != nil)
	if k.recall == nil {
		return dst
	}

	dst = fields.AppendBool(fields.Encode(dst, k.recall.layout), k.recallQueue != nil)
	if k.recallQueue == nil {
		return dst
	}
	return k.recallQueue.appendHandovers(k.recallQueue.appendTo(dst), snapshotVersion)
}

// restoreRecall reads the output of appendRecall.
func (q *Queue) restoreRecall(p *fields.Reader) {
	k := q.extra.kept
	if !p.Bool() {
		return
	}
	k.recall = &Recall{}
	p.Decode(k.recall.layout)
	if !p.Bool() {
		return
	}

	hidden := &Queue{}
	rest, err := hidden.restore(p.Rest())
	if err == nil {
		rest = hidden.restoreHandovers(rest, snapshotVersion)
	}

	lacksSet := !k.recall.IsReplay && k.findSet(k.recall.Entry) == nil
	if err != nil || rest == nil || lacksSet || hidden.id != q.id.RecallQueue() || hidden.count == 0 {
		p.Fail()
		return
	}

	hidden.recomputeDigest()
	k.recallQueue = hidden
	p.Skip(rest)
}
