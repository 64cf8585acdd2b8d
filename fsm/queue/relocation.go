package queue

import (
	"encoding/binary"
	"errors"

	"warren/mq"
)

// A queue can be relocated to another group with its contents. The source group logs StepFreeze, so that the
// copy is consistent. The destination logs StepPrepare, then the messages at their original seqs (StepCopy),
// and finally the queue's remaining state (StepActivate). Attempts have increasing numbers, and a late step
// of an older attempt has no effect. A message is therefore never available in both groups, or lost between
// them.

// Step is the opcode of one step of a relocation attempt. All steps are idempotent.
type Step uint8

const (
	StepPrepare  Step = 0x2D // discards any earlier copy and prepares for the queue's arrival
	StepCopy     Step = 0x2E // messages: {uvarint seq distance | u8 flags | u8 priority | varint ExpiryMs | uvarint len | content}*
	StepActivate Step = 0x2F // the output of AppendQueue; activates the queue
	StepFreeze   Step = 0x30 // freezes the queue; effective only in the term in which it was decided
	StepUnfreeze Step = 0x31 // unfreezes the queue after a failed attempt
	StepDiscard  Step = 0x32 // discards the local copy; the queue stays frozen, so late enqueues are refused
)

// phase is the relocation state of a queue.
type phase uint8

const (
	phaseResident phase = iota
	phaseArriving       // being copied to this group
	phaseFrozen         // the queue has moved to another group, or is about to move
	numPhases
)

// RelocationResult is the outcome of a Step.
type RelocationResult struct {
	Queue   mq.QueueID
	Attempt uint64
	Step    Step
	Done    bool // the step succeeded, now or earlier; false if a later attempt has begun or messages are missing
}

// AppendStep appends a step of an attempt.
//
//	u8 step | uvarint len | ...: uvarint queue | uvarint attempt | payload
func AppendStep(dst []byte, step Step, q mq.QueueID, attempt uint64, payload []byte) []byte {
	dst = binary.AppendUvarint(append(dst, byte(step)), uint64(uvarintLen(uint64(q))+uvarintLen(attempt)+len(payload)))
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(q)), attempt)
	return append(dst, payload...)
}

// AppendCopiedMessage appends one message of a StepCopy. last is the seq of the previous message, or 0 for the
// first.
func AppendCopiedMessage(dst []byte, last, seq mq.Seq, flags, priority uint8, expiryMs int64, content []byte) []byte {
	dst = append(binary.AppendUvarint(dst, uint64(seq-last)), flags, priority)
	dst = binary.AppendUvarint(binary.AppendVarint(dst, expiryMs), uint64(len(content)))
	return append(dst, content...)
}

// AppendQueue appends the payload of a StepActivate for a queue. delivered is the highest seq that a consumer
// may have received. The high-water mark in the payload is lowered to delivered. That is safe, because the
// next leader commits a new high-water mark before it delivers more messages.
func (s *State) AppendQueue(dst []byte, id mq.QueueID, delivered mq.Seq) []byte {
	q := s.Queue(id)
	return s.appendActivation(dst, q.withMarks(q.Marks().Min(SameMark(delivered))))
}

// AppendPartial appends the payload of a StepActivate for a queue that is still being copied to this group,
// with the messages copied so far. It marks all of them as delivered, because the source group may have
// delivered any of them.
func (s *State) AppendPartial(dst []byte, id mq.QueueID) []byte {
	q := s.Queue(id)
	return s.appendActivation(dst, q.withMarks(SameMark(q.lastSeq)))
}

func (s *State) appendActivation(dst []byte, q *Queue) []byte {
	q = q.withoutLocalState()
	if !s.countsRemovals { // an older build has frozen the queue, and the version implies its counters
		q.startCounting()
	}
	return q.appendInVersion(append(dst, snapshotVersion), snapshotVersion)
}

// withoutLocalState returns a copy of q without the state that does not move to another group.
func (q *Queue) withoutLocalState() *Queue {
	moved := *q
	if q.extra != nil {
		extra := *q.extra
		extra.transactions, extra.requiredView = transactions{}, 0
		moved.extra = &extra
	}
	return &moved
}

var errStep = errors.New("step of a queue's way to another group is malformed")

// CheckStep validates a single step that another node asks to propose, and returns its queue, attempt and
// kind.
func CheckStep(part []byte) (r RelocationResult, err error) {
	if len(part) == 0 {
		return r, errStep
	}
	opcode, payload, rest, err := nextPart(part)
	if err != nil || len(rest) > 0 || Step(opcode) < StepPrepare || Step(opcode) > StepDiscard {
		return r, errStep
	}
	x, err := parseStep(Step(opcode), payload)
	if Step(opcode) == StepCopy && err == nil { // later readers rely on valid content
		for m, b := (copiedMessage{}), x.payload; len(b) > 0 && err == nil; {
			if b = m.next(b); !validContent(m.content) {
				err = errStep
			}
		}
	}
	return RelocationResult{Queue: x.queue, Attempt: x.attempt, Step: Step(opcode)}, err
}

func validContent(content []byte) bool {
	_, ok := mq.ParseContent(content)
	return ok
}

type stepPayload struct {
	queue      mq.QueueID
	attempt    uint64
	payload    []byte
	finalState *Queue // only for StepActivate
}

func parseStep(kind Step, b []byte) (x stepPayload, err error) {
	id, b := uvarint(b)
	attempt, b := uvarint(b)
	x = stepPayload{queue: mq.QueueID(id), attempt: attempt, payload: b}
	switch {
	case b == nil || attempt == 0:
		return x, errStep
	case kind == StepCopy:
		for m := (copiedMessage{}); len(b) > 0; {
			if b = m.next(b); b == nil {
				return x, errStep
			}
		}
	case kind == StepActivate:
		x.finalState, err = restoreQueue(b)
		if err != nil || x.finalState.id != x.queue {
			return x, errStep
		}
	case len(b) > 0:
		return x, errStep
	}
	return x, nil
}

// copiedMessage is one message of a StepCopy.
type copiedMessage struct {
	seq             mq.Seq
	flags, priority uint8
	expiryMs        int64
	content         []byte
}

// next decodes the following message into m and returns the rest, or nil if b is malformed.
func (m *copiedMessage) next(b []byte) []byte {
	distance, b := uvarint(b)
	if len(b) < 2 || distance == 0 || distance > seqMax || m.seq+mq.Seq(distance) > seqMax {
		return nil
	}
	m.seq += mq.Seq(distance)
	m.flags, m.priority = b[0], b[1]
	expiryMs, size := binary.Varint(b[2:])
	if size <= 0 {
		return nil
	}
	n, b := uvarint(b[2+size:])
	if b == nil || n > uint64(len(b)) {
		return nil
	}
	m.expiryMs, m.content = expiryMs, b[:n:n]
	return b[n:]
}

// restoreQueue reads what AppendQueue wrote.
func restoreQueue(b []byte) (*Queue, error) {
	if len(b) == 0 || !isActivationVersion(b[0]) {
		return nil, errSnapshot
	}
	q, rest, err := restoreQueueInVersion(b[1:], b[0], indexNow)
	if err != nil || len(rest) > 0 || q.HasHandovers() || q.IsRecalling() {
		return nil, errSnapshot
	}
	return q, nil
}

func (s *State) applyRelocationStep(kind Step, payload []byte, fx *Effects) {
	x, _ := parseStep(kind, payload)
	if kind == StepActivate {
		s.alignCounting(x.finalState, x.payload[0])
	}
	q, done := s.Queue(x.queue), false
	if q == nil && kind == StepFreeze { // the queue has never had a message
		q = s.ensureQueue(x.queue)
	}
	switch {
	case kind == StepPrepare && (q == nil || q.Attempt() < x.attempt):
		if q != nil {
			s.delete(x.queue, fx)
		}
		q = s.ensureQueue(x.queue)
		q.ensureExtra().attempt, q.phase, done = x.attempt, phaseArriving, true
	case q == nil || q.Attempt() > x.attempt:
	case kind == StepFreeze:
		canLeave := !q.HasHandovers() && !q.IsRecalling() && !q.isClosed()
		if done = q.phase == phaseResident && q.Attempt() < x.attempt && canLeave || q.phase == phaseFrozen; done {
			s.markDirty(q)
			q.ensureExtra().attempt, q.phase = x.attempt, phaseFrozen
		}
	case q.Attempt() < x.attempt:
	case kind == StepPrepare:
		done = q.phase == phaseArriving
	case kind == StepCopy:
		done = q.phase == phaseArriving && s.addCopiedMessages(q, x.payload, fx)
	case kind == StepActivate:
		done = q.phase == phaseResident || q.phase == phaseArriving && s.completeArrival(q, x.finalState, fx)
	case kind == StepUnfreeze && q.phase == phaseFrozen:
		s.markDirty(q)
		q.phase, done = phaseResident, true
	case kind == StepUnfreeze:
		done = q.phase == phaseResident
	case kind == StepDiscard:
		s.markDirty(q)
		q.phase = phaseFrozen
		s.eraseKept(q, fx)
		q.settle(1, q.lastSeq, &s.bitmaps, fx)
		*q.extra, done = extraState{attempt: q.extra.attempt}, true
	}
	fx.Relocations = append(fx.Relocations, RelocationResult{x.queue, x.attempt, kind, done})
}

// addCopiedMessages appends messages to an arriving queue, skipping those that it already has.
func (s *State) addCopiedMessages(q *Queue, messages []byte, fx *Effects) bool {
	s.markDirty(q)
	for m := (copiedMessage{}); len(messages) > 0; {
		if messages = m.next(messages); m.seq <= q.lastSeq {
			continue
		}
		if q.count > 0 && uint64(m.seq)>>chunkBits-q.base >= chunksMax {
			return false // a few input bytes must not allocate unbounded memory; snapshots have the same limit
		}
		q.skipTo(m.seq-1, &s.bitmaps)
		q.push(&s.bitmaps)
		fx.Placed = append(fx.Placed, Enqueued{q.id, m.seq, m.flags, m.priority, false, false, m.expiryMs, m.content})
	}
	return true
}

// skipTo advances lastSeq to last without making the skipped seqs live.
func (q *Queue) skipTo(last mq.Seq, pool *bitmapPool) {
	switch {
	case last <= q.lastSeq:
		return
	case q.count == 0:
		q.lastSeq, q.front = last, last+1
		return
	}
	q.holesDigest += q.rangeHoleDigest(q.lastSeq+1, last)
	c := &q.chunks[len(q.chunks)-1]
	first := q.lastSeq &^ (chunkSeqs - 1)
	if c.bitmap == nil && q.lastSeq < first|(chunkSeqs-1) { // all seqs of the chunk up to lastSeq are live
		c.bitmap = pool.get()
		c.bitmap.setRange(max(q.front, first), q.lastSeq)
	}
	if newChunks := uint64(last)>>chunkBits - uint64(q.lastSeq)>>chunkBits; newChunks > 0 {
		if c.liveCount == 0 {
			pool.put(c.bitmap)
			c.bitmap = nil
		}
		q.chunks = append(q.chunks, make([]chunk, newChunks)...)
		q.chunks[len(q.chunks)-1].bitmap = pool.get() // without a bitmap, the next push would make the skipped seqs live
	}
	q.lastSeq = last
}

// completeArrival replaces q with its final state from the source group, and drops the messages that were
// removed there during the copy. It returns false if a message is missing.
func (s *State) completeArrival(q, final *Queue, fx *Effects) bool {
	if !q.hasMessagesOf(final) {
		return false
	}
	final.ensureExtra().attempt = q.Attempt()
	s.admitMarks(final.Marks())
	s.replaceQueue(q, final, fx)
	return true
}

// hasMessagesOf reports whether q stores every message that a decoded queue stores.
func (q *Queue) hasMessagesOf(final *Queue) bool {
	if final.HasKept() && len(subtractRuns(final.KeptRuns(), q.StoredRuns())) > 0 {
		return false
	}

	for i := range final.chunks {
		number := final.base + uint64(i)
		got, want := q.liveBitmap(number), final.liveBitmap(number)
		for w := range want {
			if want[w]&^got[w] != 0 {
				return false
			}
		}
	}
	return true
}

// replaceQueue gives q the state of a decoded queue whose messages it has, and drops its other messages.
func (s *State) replaceQueue(q, final *Queue, fx *Effects) {
	s.markDirty(q)
	q.listRemoved(final, fx)
	if q.HasKept() || final.HasKept() {
		s.listKeptChanges(q, final, fx)
	}

	final.dirty, final.summedDigest, final.changedIn = q.dirty, q.summedDigest, q.changedIn
	*q = *final
}

// listRemoved adds the messages of q that final does not have to fx.Settled. It does not change q.
func (q *Queue) listRemoved(final *Queue, fx *Effects) {
	for i := range q.chunks[q.head:] {
		number := q.base + uint64(i)
		removed, kept := q.liveBitmap(number), final.liveBitmap(number)
		for w := range removed {
			removed[w] &^= kept[w]
		}
		first := mq.Seq(number) << chunkBits
		removed.remove(q.id, first, first|(chunkSeqs-1), fx)
	}
}

// liveBitmap returns the live seqs of a chunk.
func (q *Queue) liveBitmap(number uint64) (live bitmap) {
	if q.count == 0 || number < q.base || number-q.base >= uint64(len(q.chunks)-int(q.head)) {
		return live
	}
	first := mq.Seq(number) << chunkBits
	switch c := q.chunk(first); {
	case c.bitmap != nil:
		return *c.bitmap
	case c.liveCount > 0:
		live.setRange(max(q.front, first), min(q.lastSeq, first|(chunkSeqs-1)))
	}
	return live
}

// Attempt returns the number of the latest relocation attempt, or 0.
func (q *Queue) Attempt() uint64 {
	if q.extra == nil {
		return 0
	}
	return q.extra.attempt
}

// IsFrozen reports whether the queue has moved to another group, or is about to move.
func (q *Queue) IsFrozen() bool { return q.phase == phaseFrozen }

// IsArriving reports whether the queue is still being copied to this group.
func (q *Queue) IsArriving() bool { return q.phase == phaseArriving }

// EachRelocated calls f for every queue that has had a relocation attempt.
func (s *State) EachRelocated(f func(q *Queue)) {
	for _, q := range s.sortedQueues {
		if q.wasRelocated() {
			f(q)
		}
	}
}

// HasNoContent reports whether the queue has no messages, windows, receipts or claims.
func (q *Queue) HasNoContent() bool {
	return q.count == 0 && !q.HasKept() && len(q.windows()) == 0 && len(q.allReceipts()) == 0 && !q.hasClaims()
}

func (q *Queue) wasRelocated() bool { return q.Attempt() != 0 }

// appendRelocationState appends the relocation state of the queues that have one:
//
//	uvarint n, each: uvarint queue | uvarint attempt | u8 phase
func (s *State) appendRelocationState(dst []byte) []byte {
	n := 0
	for _, q := range s.sortedQueues {
		if q.wasRelocated() {
			n++
		}
	}
	dst = binary.AppendUvarint(dst, uint64(n))
	for _, q := range s.sortedQueues {
		if q.wasRelocated() {
			dst = append(binary.AppendUvarint(binary.AppendUvarint(dst, uint64(q.id)), q.Attempt()), byte(q.phase))
		}
	}
	return dst
}

func (s *State) restoreRelocationState(b []byte) ([]byte, error) {
	n, b := uvarint(b)
	for range n {
		var id, attempt uint64
		id, b = uvarint(b)
		attempt, b = uvarint(b)
		q := s.byID[mq.QueueID(id)]
		if len(b) == 0 || q == nil || q.wasRelocated() || attempt == 0 || b[0] >= byte(numPhases) {
			return nil, errSnapshot
		}
		q.ensureExtra().attempt, q.phase, b = attempt, phase(b[0]), b[1:]
		s.digestSum -= q.summedDigest
		q.summedDigest = q.digest()
		s.digestSum += q.summedDigest
	}
	if b == nil {
		return nil, errSnapshot
	}
	return b, nil
}
