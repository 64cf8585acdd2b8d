package queue

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"

	"warren/mq"
)

// An atomic transaction settles messages of one queue, its source, and publishes messages to any queues. The
// home node first stages the publishes: it enqueues them into the source's transaction queue
// (mq.QueueID.TransactionQueue), each with its address. A Commit operation then decides the transaction. If
// every settled message is still in the source and every publish is staged, it settles the former and begins the
// handovers of the latter. Otherwise it drops the publishes.
//
// The decision is one step of one log, so it is all or nothing, and a message is settled by at most one
// transaction. Dropping staged messages is always safe, because their Commit then fails.

// TransactionID identifies a transaction. Its home node chooses it randomly.
type TransactionID uint64

// transaction is the record of a transaction that has messages in a transaction queue.
type transaction struct {
	id          TransactionID
	node        uint32
	incarnation mq.IncarnationID
	count       uint64 // the messages that were staged
	first, last mq.Seq // its oldest live message, and its newest one
	distances   []byte // a uvarint for each message after first: its distance from the previous one

	// The addresses are dropped at the commit, which copies them to the handover records.
	addresses      []string
	addressIndexes []byte         // a uvarint for each message: an index in addresses
	indexOf        map[string]int // the inverse of addresses; nil until it is needed
}

func (t *transaction) isCommitted() bool { return len(t.addresses) == 0 }

// CommitOp decides a transaction. If it settles no message, it is a rollback.
type CommitOp struct {
	ID     TransactionID
	Source mq.QueueID
	Staged uint64 // the number of its publishes
	// Acknowledged and Rejected are ascending, and have no seq in common.
	Acknowledged, Rejected []mq.Seq
	Annotated              []AnnotatedRejects
}

// AnnotatedRejects holds the annotations that a commit prepends to those of some of its rejected messages.
type AnnotatedRejects struct {
	Seqs        []mq.Seq // ascending
	Annotations []byte
}

// Committed reports a transaction that took effect.
type Committed struct {
	CommitOp
	Published []mq.Seq // in the transaction queue; their handovers have begun
}

// Completed reports that the last message of a transaction has left its transaction queue.
type Completed struct {
	Source mq.QueueID
	ID     TransactionID
}

// transactions holds the records of a transaction queue.
type transactions struct {
	sorted  []*transaction          // by id
	byFirst map[mq.Seq]*transaction // never ranged over
}

func (ts *transactions) insert(i int, t *transaction) {
	if ts.byFirst == nil {
		ts.byFirst = map[mq.Seq]*transaction{}
	}
	ts.sorted, ts.byFirst[t.first] = slices.Insert(ts.sorted, i, t), t
}

// startingIn returns the transactions whose oldest live message is in first..last.
func (ts *transactions) startingIn(first, last mq.Seq) (found []*transaction) {
	if last-first >= mq.Seq(len(ts.sorted)) {
		return slices.DeleteFunc(slices.Clone(ts.sorted), func(t *transaction) bool { return t.first < first || t.first > last })
	}
	for i := range last - first + 1 {
		if t := ts.byFirst[first+i]; t != nil {
			found = append(found, t)
		}
	}
	return found
}

func (q *Queue) deleteTransaction(t *transaction) {
	ts := &q.extra.transactions
	i, _ := q.findTransaction(t.id)
	delete(ts.byFirst, t.first)
	if ts.sorted = slices.Delete(ts.sorted, i, i+1); len(ts.sorted) == 0 && cap(ts.sorted) > 64 {
		*ts = transactions{} // a map does not shrink
	}
}

// AppendStage appends an operation that adds a message to a transaction. The previous operation of the batch must
// enqueue that message into the transaction queue.
//
//	uvarint len | ...: uvarint transaction | address
func AppendStage(dst []byte, id TransactionID, address []byte) []byte {
	dst = binary.AppendUvarint(append(dst, byte(EnqueuedFor)), uint64(uvarintLen(uint64(id))+len(address)))
	return append(binary.AppendUvarint(dst, uint64(id)), address...)
}

// AppendCommit appends op. It counts as a message of its batch, and has the result Stored if it took effect. A
// resent batch therefore gets the first result.
//
//	uvarint len | ...: uvarint transaction | uvarint source | uvarint staged | uvarint len | rejected | acknowledged
//	                   | with Annotated: 0 | n x (uvarint len | annotations | uvarint len | seqs)
//
// Each list is a sequence of uvarint seq distances. No distance is 0, so a list has no zero byte.
func AppendCommit(dst []byte, op *CommitOp) []byte {
	head := binary.AppendUvarint(binary.AppendUvarint(nil, uint64(op.ID)), uint64(op.Source))
	rejected := appendSeqs(nil, 0, nil, op.Rejected)[1:]
	_, b, _, _ := nextPart(appendSeqs(nil, byte(Commit), append(binary.AppendUvarint(head, op.Staged), rejected...), op.Acknowledged))
	if len(op.Annotated) > 0 {
		b = append(b, 0)
	}
	for _, a := range op.Annotated {
		b = append(appendAnnotations(b, string(a.Annotations)), appendSeqs(nil, 0, nil, a.Seqs)[1:]...)
	}
	return append(binary.AppendUvarint(append(dst, byte(Commit)), uint64(len(b))), b...)
}

var errTransaction = errors.New("operation of a transaction is malformed")

func parseStage(b []byte) (id TransactionID, address []byte, err error) {
	n, address := uvarint(b)
	if len(address) == 0 {
		return 0, nil, errTransaction
	}
	return TransactionID(n), address, nil
}

func parseCommit(b []byte) (op CommitOp, err error) {
	id, b := uvarint(b)
	source, b := uvarint(b)
	staged, b := uvarint(b)
	n, b := uvarint(b)
	op = CommitOp{ID: TransactionID(id), Source: mq.QueueID(source), Staged: staged}
	if b == nil || n > uint64(len(b)) || op.Source.IsTransactionQueue() {
		return op, errTransaction
	}
	var rejectedOK, acknowledgedOK bool
	op.Rejected, rejectedOK = parseSeqs(b[:n])
	acknowledged, annotated, _ := bytes.Cut(b[n:], []byte{0})
	op.Acknowledged, acknowledgedOK = parseSeqs(acknowledged)
	if !rejectedOK || !acknowledgedOK {
		return op, errTransaction
	}
	op.Annotated, err = parseAnnotatedRejects(annotated)
	return op, err
}

// parseAnnotatedRejects decodes the end of a Commit. The annotations alias b.
func parseAnnotatedRejects(b []byte) (all []AnnotatedRejects, _ error) {
	for len(b) > 0 {
		annotations, rest := parseAnnotations(b)
		n, rest := uvarint(rest)
		if rest == nil || n > uint64(len(rest)) {
			return nil, errTransaction
		}
		seqs, ok := parseSeqs(rest[:n])
		if !ok {
			return nil, errTransaction
		}
		all, b = append(all, AnnotatedRejects{seqs, annotations}), rest[n:]
	}
	return all, nil
}

// stage adds the message that the previous operation enqueued, if any, to a transaction of n.
func (s *State) stage(n *homeNode, id TransactionID, address []byte, enqueued []Enqueued) {
	if len(enqueued) != 1 || !enqueued[0].Queue.IsTransactionQueue() {
		return
	}
	s.startCounting()
	q, seq := s.mutableQueue(enqueued[0].Queue), enqueued[0].Seq
	i, found := q.findTransaction(id)
	if !found {
		q.ensureExtra().transactions.insert(i, &transaction{id: id, node: n.number, incarnation: n.incarnation, first: seq})
	}
	t := q.transactions()[i]
	if found && t.isCommitted() {
		return
	}
	if found {
		t.distances = binary.AppendUvarint(t.distances, uint64(seq-t.last))
	}
	t.addressIndexes = binary.AppendUvarint(t.addressIndexes, uint64(t.internAddress(address)))
	t.last, t.count = seq, t.count+1
}

func (t *transaction) internAddress(address []byte) int {
	if t.indexOf == nil {
		t.indexOf = map[string]int{}
		for i, a := range t.addresses {
			t.indexOf[a] = i
		}
	}
	i, ok := t.indexOf[string(address)]
	if !ok {
		i, t.addresses = len(t.addresses), append(t.addresses, string(address))
		t.indexOf[t.addresses[i]] = i
	}
	return i
}

// commit applies a Commit, and returns its result.
func (s *State) commit(op *CommitOp, fx *Effects) EnqueueResult {
	s.startCounting()
	staged := s.Queue(op.Source.TransactionQueue())
	t := staged.openTransaction(op.ID)
	result := s.checkSettlements(op)
	if result == Stored && (t == nil && op.Staged > 0 || t != nil && t.count != op.Staged) {
		result = Incomplete
	}
	if result != Stored {
		if t != nil {
			s.rollBack(staged, t, fx)
		}
		return result
	}
	eachRun(op.Acknowledged, func(first, last mq.Seq) { s.settle(op.Source, first, last, mq.Acknowledged, fx) })
	for _, a := range op.Annotated { // before the rejects, whose handover records would exclude the messages
		eachRun(a.Seqs, func(first, last mq.Seq) { s.annotateRejects(op.Source, first, last, a.Annotations, fx) })
	}
	op.Annotated = nil // the effect must not alias the entry
	eachRun(op.Rejected, func(first, last mq.Seq) { s.reject(op.Source, first, last, fx) })
	committed := Committed{CommitOp: *op}
	if t != nil {
		s.markDirty(staged)
		committed.Published = staged.beginHandovers(t)
	}
	fx.Committed = append(fx.Committed, committed)
	return Stored
}

// checkSettlements returns Stored if every message that op settles is in its queue, and is not leaving it.
func (s *State) checkSettlements(op *CommitOp) EnqueueResult {
	q := s.Queue(op.Source)
	switch {
	case q == nil || q.isClosed():
		return Closed
	case q.phase != phaseResident:
		return Moved
	case len(op.Acknowledged)+len(op.Rejected) == 0:
		return Incomplete
	}
	isTaken := func(seq mq.Seq) bool {
		_, leaving := q.Handover(seq)
		return !q.Live(seq) || leaving || s.IsMoving(q.id, seq)
	}
	if slices.ContainsFunc(op.Acknowledged, isTaken) || slices.ContainsFunc(op.Rejected, isTaken) {
		return Conflict
	}
	return Stored
}

// beginHandovers commits t, and returns its messages. Their records have no Turn, so a later leader sends them in
// the order in which they were staged.
func (q *Queue) beginHandovers(t *transaction) []mq.Seq {
	addresses := make([][]byte, len(t.addresses))
	for i, a := range t.addresses {
		addresses[i] = []byte(a)
	}
	seqs, indexes := t.seqs(), t.addressIndexes
	for _, seq := range seqs {
		var i uint64
		if i, indexes = uvarint(indexes); q.Live(seq) {
			q.putHandover(Handover{Queue: q.id, Seq: seq, Address: addresses[i]})
		}
	}
	t.addresses, t.addressIndexes, t.indexOf = nil, nil, nil
	return seqs
}

// rollBack drops a transaction that is not committed, and its messages.
func (s *State) rollBack(q *Queue, t *transaction, fx *Effects) {
	s.markDirty(q)
	eachRun(t.seqs(), func(first, last mq.Seq) { q.settle(first, last, &s.bitmaps, fx) })
	q.deleteTransaction(t)
}

// rollBackAll drops the open transactions of an incarnation.
func (s *State) rollBackAll(incarnation mq.IncarnationID, fx *Effects) {
	for _, q := range s.transactionQueues() {
		for _, t := range slices.Clone(q.transactions()) {
			if t.incarnation == incarnation && !t.isCommitted() {
				s.rollBack(q, t, fx)
			}
		}
	}
}

// trimTransactions updates the records after messages of a transaction queue were removed. A record ends with its
// last message.
func (q *Queue) trimTransactions(first, last mq.Seq, fx *Effects) {
	if len(q.transactions()) == 0 {
		return
	}
	ts := &q.extra.transactions
	for _, t := range ts.startingIn(first, last) {
		delete(ts.byFirst, t.first)
		for len(t.distances) > 0 && !q.Live(t.first) {
			var distance uint64
			distance, t.distances = uvarint(t.distances)
			t.first += mq.Seq(distance)
		}
		if q.Live(t.first) {
			ts.byFirst[t.first] = t
		} else {
			q.deleteTransaction(t)
			fx.Completed = append(fx.Completed, Completed{q.id.Source(), t.id})
		}
	}
}

func (t *transaction) seqs() []mq.Seq {
	seqs := append(make([]mq.Seq, 0, 1+len(t.distances)), t.first)
	for b := t.distances; len(b) > 0; {
		var distance uint64
		distance, b = uvarint(b)
		seqs = append(seqs, seqs[len(seqs)-1]+mq.Seq(distance))
	}
	return seqs
}

// eachRun calls f for each run of consecutive seqs.
func eachRun(seqs []mq.Seq, f func(first, last mq.Seq)) {
	for len(seqs) > 0 {
		n := 1
		for n < len(seqs) && seqs[n] == seqs[n-1]+1 {
			n++
		}
		f(seqs[0], seqs[n-1])
		seqs = seqs[n:]
	}
}

// transactions returns the records, sorted by id. q may be nil.
func (q *Queue) transactions() []*transaction {
	if q == nil || q.extra == nil {
		return nil
	}
	return q.extra.transactions.sorted
}

func (q *Queue) findTransaction(id TransactionID) (int, bool) {
	return slices.BinarySearchFunc(q.transactions(), id, func(t *transaction, id TransactionID) int { return cmp.Compare(t.id, id) })
}

// openTransaction returns a transaction that is not committed, or nil.
func (q *Queue) openTransaction(id TransactionID) *transaction {
	if i, found := q.findTransaction(id); found && !q.transactions()[i].isCommitted() {
		return q.transactions()[i]
	}
	return nil
}

// transactionQueues returns the transaction queues, whose ids are above all others.
func (s *State) transactionQueues() []*Queue {
	i, _ := s.queueIndex(mq.QueueID(0).TransactionQueue())
	return s.sortedQueues[i:]
}

// HasTransaction reports whether a transaction queue still has a message of a transaction.
func (s *State) HasTransaction(queue mq.QueueID, id TransactionID) bool {
	_, found := s.Queue(queue).findTransaction(id)
	return found
}

// CommittedTransactions returns the committed transactions of a source queue that have not completed.
func (s *State) CommittedTransactions(source mq.QueueID) (ids []TransactionID) {
	for _, t := range s.Queue(source.TransactionQueue()).transactions() {
		if t.isCommitted() {
			ids = append(ids, t.id)
		}
	}
	return ids
}

// EachOpenTransaction calls f with the home node of every transaction that is not committed.
func (s *State) EachOpenTransaction(f func(node uint32, incarnation mq.IncarnationID)) {
	for _, q := range s.transactionQueues() {
		for _, t := range q.transactions() {
			if !t.isCommitted() {
				f(t.node, t.incarnation)
			}
		}
	}
}

func (t *transaction) digest() uint64 {
	return mix(seedNote, uint64(crc32.Checksum(t.appendTo(nil), castagnoli)))
}

// appendTo appends the record:
//
//	uvarint id | uvarint node | uvarint incarnation | uvarint count | uvarint first | uvarint len | distances
//	uvarint len | address indexes | uvarint n | n x (uvarint len | address)
func (t *transaction) appendTo(dst []byte) []byte {
	for _, n := range [...]uint64{uint64(t.id), uint64(t.node), uint64(t.incarnation), t.count, uint64(t.first)} {
		dst = binary.AppendUvarint(dst, n)
	}
	dst = append(binary.AppendUvarint(dst, uint64(len(t.distances))), t.distances...)
	dst = append(binary.AppendUvarint(dst, uint64(len(t.addressIndexes))), t.addressIndexes...)
	dst = binary.AppendUvarint(dst, uint64(len(t.addresses)))
	for _, a := range t.addresses {
		dst = append(binary.AppendUvarint(dst, uint64(len(a))), a...)
	}
	return dst
}

// appendTransactions appends the queue's records: uvarint n | n x record.
func (q *Queue) appendTransactions(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(q.transactions())))
	for _, t := range q.transactions() {
		dst = t.appendTo(dst)
	}
	return dst
}

// restoreTransactions reads the output of appendTransactions. It returns the rest of b, or nil if b is malformed.
func (q *Queue) restoreTransactions(b []byte) []byte {
	n, b := uvarint(b)
	for range n {
		var t *transaction
		t, b = parseTransaction(b)
		if b == nil || !q.id.IsTransactionQueue() || !q.Live(t.first) || t.last > q.lastSeq {
			return nil
		}
		if i, _ := q.findTransaction(t.id); i < len(q.transactions()) {
			return nil
		}
		q.ensureExtra().transactions.insert(len(q.transactions()), t)
	}
	return b
}

// parseTransaction decodes a record that does not alias b. rest is nil if b is malformed.
func parseTransaction(b []byte) (t *transaction, rest []byte) {
	next := func() (n uint64) {
		n, b = uvarint(b)
		return n
	}
	nextBytes := func() (s []byte) {
		if n := next(); n <= uint64(len(b)) {
			s, b = slices.Clone(b[:n]), b[n:]
		} else {
			b = nil
		}
		return s
	}
	t = &transaction{id: TransactionID(next()), node: uint32(next()), incarnation: mq.IncarnationID(next()), count: next(), first: mq.Seq(next())}
	t.distances, t.addressIndexes = nextBytes(), nextBytes()
	for n := next(); n > 0 && b != nil; n-- {
		t.addresses = append(t.addresses, string(nextBytes()))
	}
	offsets, ok := parseSeqs(t.distances)
	if t.last = t.first; len(offsets) > 0 {
		t.last += offsets[len(offsets)-1]
	}
	if !ok || t.last < t.first || !t.isCommitted() && (t.count != uint64(len(offsets))+1 || !t.hasValidAddresses()) {
		return nil, nil
	}
	return t, b
}

// hasValidAddresses reports whether each message of an open transaction has an address.
func (t *transaction) hasValidAddresses() bool {
	b := t.addressIndexes
	for range t.count {
		var i uint64
		if i, b = uvarint(b); b == nil || i >= uint64(len(t.addresses)) || t.addresses[i] == "" {
			return false
		}
	}
	return len(b) == 0
}
