package queue

import (
	"fmt"
	"slices"

	"warren/fsm/dependency"
	"warren/fsm/lineage"
	"warren/mq"
)

// State is the replicated state of one queue group. It is not safe for concurrent use.
type State struct {
	byID         map[mq.QueueID]*Queue
	sortedQueues []*Queue   // sorted by id, because map order differs between replicas
	nodes        []homeNode // by number
	lastQueue    *Queue     // lookup cache: most operations use the same queue as the previous one
	bitmaps      bitmapPool
	digestSum    uint64       // sum of the queues' digests, excluding changes to queues in dirty
	dirty        []*Queue     // queues changed since the last Digest
	moves        []move       // pending moves, sorted by queue and seq; see legacymove.go
	tombstones   []mq.QueueID // the latest closed queues that were deleted, oldest first; see IsClosed

	streamMode     bool   // see SetStreamMode
	countsRemovals bool   // see removal.go
	sourceID       uint64 // see Source
	lastTicket     Ticket
	entryStamp     uint32 // of the entry that is being applied, and otherwise 0
	entryMs        int64  // likewise
	lastTurn       uint64 // the last Handover.Turn
	keepsTurns     bool   // see KeepsTurns

	// What the part that is being applied keeps; see keepRuns.
	nextRemoval trashOp
	trashedRuns []Range
	ackedRuns   []Range

	dependencies dependency.Set
	terms        dependency.History // empty until the first partDependencies

	mirror  *mirror         // nil unless the group has been passive
	lineage lineage.Lineage // empty unless a standby has copied the group
	changes changeLog       // not part of the replicated state
}

// homeNode is the state kept for a home node: its latest incarnation and last applied batch. There is one for
// every node that has published to the group.
type homeNode struct {
	number         uint32
	incarnation    mq.IncarnationID
	lastBatch      uint64
	refusedBatches []refusedBatch // of recent batches; at most RefusalsKept
	partialMessage *stagingBuffer // a partly received message, or nil
}

// New returns the state before the first entry.
func New() *State {
	return &State{byID: map[mq.QueueID]*Queue{}}
}

// SetStreamMode makes s the state of a stream group: messages go to Effects.Streamed instead of a queue.
// Every replica calls it before the first entry and after Restore.
func (s *State) SetStreamMode() { s.streamMode = true }

// Apply applies an entry that was logged in term and appends its effects to fx. The effects alias the entry's
// bytes. An error means that the entry is malformed or in an unknown format. The state is then unchanged, and
// the caller must stop.
func (s *State) Apply(term uint64, entry []byte, fx *Effects) error {
	decidedTerm, parts, err := parseEntry(entry)
	if err != nil {
		return fmt.Errorf("apply entry: %w", err)
	}
	s.entryMs = EntryTime(entry)
	s.advanceLineage(term)
	if len(s.terms) > 0 {
		s.terms.Advance(term, EntryTime(entry))
	}
	// parseEntry has validated the whole entry, so the errors below are nil.
	for len(parts) > 0 {
		opcode, payload, rest, _ := nextPart(parts)
		parts = rest
		if s.IsPassive() && opcode != partMirror && opcode != partNameBranch && opcode != partDependencies {
			continue
		}
		switch opcode {
		case partTypedBatch:
			s.startCounting()
			s.applyBatch(opcode, payload, fx)
		case partStamp:
			s.startCounting()
			s.entryStamp, _ = parseStamp(payload)
		case partKeepTurns:
			s.startCounting()
			s.keepTurns()
		case partRemove:
			r, reason, _ := parseRemove(payload)
			s.startCounting()
			s.settle(r.Queue, r.First, r.Last, reason, fx)
		case partHandover:
			s.startCounting()
			if op, _ := parseHandover(payload); decidedTerm == term {
				s.applyHandover(&op, term, fx)
			}
		case partReserve, partReserveRanks:
			id, marks, _ := parseMarks(opcode, payload)
			s.reserve(id, marks, fx)
		case partUnreserve, partUnreserveRanks:
			if id, marks, _ := parseMarks(opcode, payload); decidedTerm == term {
				s.unreserve(id, marks)
			}
		case partReturn, partReturnDelayed:
			s.countReturns(payload, opcode == partReturnDelayed, fx)
		case partAnnotate:
			s.startCounting()
			s.annotateReturns(payload)
		case byte(StepPrepare), byte(StepCopy), byte(StepActivate), byte(StepFreeze), byte(StepUnfreeze), byte(StepDiscard):
			if Step(opcode) != StepFreeze || decidedTerm == term {
				s.applyRelocationStep(Step(opcode), payload, fx)
			}
		default:
			if o, _ := parseOp(opcode, payload); o != nil {
				s.applyOp(o, term, decidedTerm == term, fx)
			} else {
				s.applyOlderPart(opcode, payload, decidedTerm == term, fx)
			}
		}

		if opcode == partTrash {
			continue // it applies to the next part
		}
		if s.nextRemoval.Queue != 0 {
			s.finishTrashing(fx)
		}
		s.finishAcks()
	}
	s.entryStamp, s.entryMs, s.nextRemoval = 0, 0, trashOp{}
	return nil
}

func (s *State) applyBatch(opcode byte, payload []byte, fx *Effects) {
	batch, _ := parseBatchPart(opcode, payload)
	if uint64(batch.origin.Incarnation) < s.Fence() {
		return // its node drops it when it registers again
	}

	result, n := s.admitBatch(batch.origin)
	if n != nil {
		result.Refused, result.Outcomes = s.applyOps(n, batch.ops, &batch.refusals, fx)
		n.recordResult(batch.origin.Seq, result.Refused, result.Outcomes)
	}
	fx.Results = append(fx.Results, result)
}

// admitBatch returns the result for a batch. It also returns the node if the batch is next in sequence and
// must be applied.
func (s *State) admitBatch(o Origin) (Result, *homeNode) {
	n := s.ensureNode(o.Node)
	if o.Incarnation > n.incarnation {
		n.incarnation, n.lastBatch, n.refusedBatches, n.partialMessage = o.Incarnation, 0, nil, nil
	}
	r := Result{Origin: o, Last: n.lastBatch}
	switch {
	case o.Incarnation < n.incarnation:
		r.Code, r.Last = Ended, 0
	case o.Seq <= n.lastBatch:
		r.Code = Duplicate
		r.Refused, r.Outcomes = n.resultOf(o.Seq)
	case o.Seq > n.lastBatch+1:
		r.Code = Gap
	default:
		n.lastBatch = o.Seq
		r.Code, r.Last = Applied, o.Seq
	}
	if r.Code == Applied {
		return r, n
	}
	return r, nil
}

// applyOps applies the operations of a batch from n, with the leader's refusals. It returns the results other
// than Stored, and the outcomes of writes.
func (s *State) applyOps(n *homeNode, ops []byte, refusals *refusalReader, fx *Effects) (_ []Span, outcomes []byte) {
	results := spanBuilder{typed: refusals.opcode == partTypedBatch}
	message, enqueuedStart := uint32(0), len(fx.Enqueued)
	for len(ops) > 0 {
		opcode, payload, rest, _ := nextPart(ops)
		ops = rest
		kind := OpKind(opcode)
		if kind == Commit {
			op, _ := parseCommit(payload)
			if result := s.commit(&op, fx); result != Stored {
				results.addRefusal(AllQueues, result)
				results.finishMessage(message, 1)
			}
			message, enqueuedStart = message+1, len(fx.Enqueued)
			continue
		}
		if !kind.isEnqueue() {
			if kind == EnqueuedAs {
				outcomes = s.applyEnqueuedAs(outcomes, message-1, payload, fx.Enqueued[enqueuedStart:], fx)
			} else {
				s.applyNonEnqueue(n, kind, payload, enqueuedStart, fx)
			}
			enqueuedStart = len(fx.Enqueued)
			continue
		}
		s.finishAcks() // a flush may show the state, in which each stored message must be live or in a set
		fx.flushIfFull()
		e, guard, complete := n.decodeEnqueue(kind, payload)
		fx.flushIfPriorityChanges(&e)
		enqueuedStart = len(fx.Enqueued)
		if guard != nil {
			guard.omitBuriedKeys = !keepsBuriedKeys(refusals.opcode)
		}
		position := uint32(0)
		for ids := e.queues; len(ids) > 0; position++ {
			var id uint64
			id, ids = uvarint(ids)
			result := Stored
			if refusals.isAt(message) && refusals.current.Queue == position {
				result = refusals.current.Result
				refusals.advance()
			}
			if result == Stored || result == Buried {
				if r := s.enqueue(mq.QueueID(id), position, &e, guard, result == Buried, fx); r != Stored {
					result = r
				}
			}
			if result != Stored {
				results.addRefusal(mq.QueueID(id), result)
			}
		}
		for ; refusals.isAt(message); refusals.advance() { // the message is a placeholder, or incomplete
			if complete {
				results.addRefusal(AllQueues, refusals.current.Result)
			}
		}
		if !complete {
			results.addRefusal(AllQueues, Incomplete)
		}
		if len(results.pending) > 0 {
			results.finishMessage(message, position)
		}
		message++
	}
	return results.spans, outcomes
}

// applyNonEnqueue applies an operation that enqueues no message. fx.Enqueued[enqueuedStart:] holds the
// messages that the previous operation enqueued.
func (s *State) applyNonEnqueue(n *homeNode, kind OpKind, payload []byte, enqueuedStart int, fx *Effects) {
	switch kind {
	case EnqueuePart:
		p, _ := parseContentPart(payload)
		n.addPart(p)
	case EnqueuedHistory:
		p, _ := parseHistory(payload)
		s.restoreHistory(p, fx.Enqueued[enqueuedStart:], fx)
	case EnqueuedFor:
		id, address, _ := parseStage(payload)
		s.stage(n, id, address, fx.Enqueued[enqueuedStart:])
	case Keep:
		id, first, last, progress, _ := parseKeep(payload)
		s.keep(id, first, last, progress)
	case Reject, RejectAnnotated:
		annotations, payload := splitAnnotations(kind, payload)
		id, first, last, _ := parseRange(payload)
		s.startCounting()
		if annotations != nil {
			s.annotateRejects(id, first, last, annotations, fx)
		}
		s.reject(id, first, last, fx)
	default:
		id, first, last, _ := parseRange(payload)
		s.settle(id, first, last, mq.Acknowledged, fx)
	}
}

// enqueue adds a message to a queue. position is the queue's index in the operation's queue list. With bury,
// the message is stored only to be dead-lettered.
func (s *State) enqueue(id mq.QueueID, position uint32, e *enqueue, guard *enqueueGuard, bury bool, fx *Effects) EnqueueResult {
	if s.IsClosed(id) {
		if q := s.Queue(id); q != nil && guard != nil && q.alreadyAccepted(guard) {
			return Stored // otherwise the sender of this retry would route a second copy elsewhere
		}
		return Closed
	}
	q := s.ensureQueue(id)
	if q.phase != phaseResident {
		return Moved
	}
	if guard != nil && q.isEarly(guard.identity, int(position)) {
		return OutOfOrder
	}
	if guard != nil {
		switch admitted, fenced := s.deduplicate(q, position, guard, bury, fx); {
		case fenced:
			return Fenced
		case !admitted:
			return Stored
		}
	}
	if s.streamMode {
		fx.Streamed = append(fx.Streamed, Enqueued{Queue: id, Flags: e.flags, Content: e.content})
		return Stored
	}
	seq := q.push(&s.bitmaps)
	if s.entryStamp != 0 {
		q.stampLast(s.entryStamp)
	}
	if bury {
		q.markBuried(seq)
	}
	fx.enqueuedBytes += len(e.content)
	fx.Enqueued = append(fx.Enqueued, Enqueued{id, seq, e.flags, e.priority, bury, guard.isRestore(), e.expiryMs, e.content})
	return Stored
}

// deduplicate decides whether a message enters q. If neither admitted nor fenced is set, the message is a
// duplicate.
func (s *State) deduplicate(q *Queue, position uint32, guard *enqueueGuard, bury bool, fx *Effects) (admitted, fenced bool) {
	if guard.identity != nil || guard.hasClaim() {
		s.startCounting()
	}
	if guard.hasClaim() {
		accepted, senderOutdated := q.checkClaim(&guard.claim)
		if senderOutdated {
			q.recordOutdatedSender(&guard.claim)
			return false, true
		}
		if accepted { // a link's retry, not counted as a removal
			fx.Filtered++
			q.recordClaim(&guard.claim)
			return false, false
		}
	}
	if q.hasReceived(guard.identity) { // a source group's retry, not counted as a removal
		fx.Filtered++
		return false, false
	}
	if admitted, fenced = q.admit(guard, q.lastSeq+1, bury); fenced {
		return false, true
	}
	if !admitted {
		fx.Filtered++
		if !q.alreadyAccepted(guard) { // dropped by the user's deduplication, not as an internal retry
			s.countRemoved(q, mq.Duplicate, 1, fx)
		}
	}
	if guard.identity != nil {
		q.recordReceipt(guard.identity, position)
	}
	if guard.hasClaim() && !bury { // a buried message is refused, and its link will send it again
		q.recordClaim(&guard.claim)
	}
	return admitted, false
}

func (s *State) settle(id mq.QueueID, first, last mq.Seq, reason mq.Removal, fx *Effects) {
	if q := s.mutableQueue(id); q != nil {
		s.remove(q, first, last, reason, fx)
	}
}

func (s *State) purge(p *purgeOp, keepHandovers bool, fx *Effects) {
	result := Purged{Queue: p.queue, Token: p.token}
	if q := s.mutableQueue(p.queue); q != nil {
		countBefore := q.count
		ranges := []Range{{First: 1, Last: q.lastSeq}}
		if keepHandovers {
			ranges = q.rangesBetweenHandovers()
		}
		except, keptSeq := p.except, mq.Seq(0)
		for _, r := range ranges {
			for r.Last = min(r.Last, p.upTo); r.First <= r.Last; {
				for keptSeq < r.First && len(except) > 0 {
					keptSeq, except = except[0], except[1:]
				}
				last := r.Last
				if keptSeq >= r.First {
					last = min(last, keptSeq-1)
				}
				s.remove(q, r.First, last, mq.Purged, fx)
				r.First = last + 2
			}
		}
		result.Count = countBefore - q.count
	}
	fx.Purged = append(fx.Purged, result)
}

// delete removes a queue with all that it keeps, except for messages whose handover has begun. If none remain, or the
// queue does not exist, its id is added to fx.Deleted.
func (s *State) delete(id mq.QueueID, fx *Effects) {
	if q := s.byID[id]; q != nil {
		s.markDirty(q)
		s.eraseKept(q, fx)
		for _, r := range q.rangesBetweenHandovers() {
			s.remove(q, r.First, r.Last, mq.QueueDeleted, fx)
		}
		if q.isCompacted() {
			q.extra.index = newIndex()
		}
		if q.count > 0 {
			return
		}
		if q.Closure() != nil {
			s.addTombstone(id)
		}
		delete(s.byID, id)
		s.digestSum -= q.summedDigest
		q.deleted = true
		s.changes.recordDeletion(id)
		i, _ := s.queueIndex(id)
		s.sortedQueues = slices.Delete(s.sortedQueues, i, i+1)
		s.lastQueue = nil
	}
	fx.Deleted = append(fx.Deleted, id)
}

// Queue returns a queue, or nil if no enqueue or reservation has named it since it was last deleted. The
// result is valid until the next Apply or Restore.
func (s *State) Queue(id mq.QueueID) *Queue {
	if s.lastQueue != nil && s.lastQueue.id == id {
		return s.lastQueue
	}
	if id.IsRecallQueue() {
		return s.recallQueue(id)
	}

	q := s.byID[id]
	if q != nil {
		s.lastQueue = q
	}
	return q
}

// ensureQueue returns a queue for modification, creating it if necessary.
func (s *State) ensureQueue(id mq.QueueID) *Queue {
	if q := s.Queue(id); q != nil {
		s.markDirty(q)
		return q
	}
	q := &Queue{id: id, front: 1}
	s.markDirty(q)
	s.byID[id] = q
	i, _ := s.queueIndex(id)
	s.sortedQueues = slices.Insert(s.sortedQueues, i, q)
	s.lastQueue = q
	return q
}

func (s *State) queueIndex(id mq.QueueID) (int, bool) {
	if n := len(s.sortedQueues); n == 0 || s.sortedQueues[n-1].id < id { // fast path: a new queue usually has the highest id
		return n, false
	}
	return slices.BinarySearchFunc(s.sortedQueues, id, func(q *Queue, id mq.QueueID) int {
		switch {
		case q.id < id:
			return -1
		case q.id > id:
			return 1
		}
		return 0
	})
}

// ensureNode returns the state of a node, creating it if necessary. The pointer is valid until the next call.
func (s *State) ensureNode(number uint32) *homeNode {
	i := 0
	for i < len(s.nodes) && s.nodes[i].number < number {
		i++
	}
	if i == len(s.nodes) || s.nodes[i].number != number {
		s.nodes = slices.Insert(s.nodes, i, homeNode{number: number})
	}
	return &s.nodes[i]
}

// Queues returns the ids of all queues in ascending order.
func (s *State) Queues() []mq.QueueID {
	ids := make([]mq.QueueID, len(s.sortedQueues))
	for i, q := range s.sortedQueues {
		ids[i] = q.id
	}
	return ids
}
