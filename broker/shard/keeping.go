package shard

import (
	"warren/broker/route/address"
	"warren/broker/shard/proposer"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// keeping decides which removals keep their messages. Replicas read no setting, so the log records each decision.
type keeping struct {
	featureBase
	lastGivenUp givenUp
}

type queueKeeping struct {
	proposesAcks bool            // the operation that keeps acknowledged messages is not applied yet
	policy       *policyDrops    // nil unless a policy or a change has tightened the queue's limits
	exhausted    *exhaustedDrops // nil unless a change has lowered the delivery limit below the failures of some messages

	lastInheritedLetter mq.Seq // see noteInheritedLetter
	ofInheritedLetters  *queue.Trashing

	formerTTLUntilMs int64 // by the View with formerTTLIndex
	formerTTLIndex   uint64
}

// exhaustedDrops keeps the messages that were over a delivery limit when it was lowered. One that a client holds leaves
// only if it is returned.
type exhaustedDrops struct {
	trashing queue.Trashing
	seqs     map[mq.Seq]bool
}

// policyDrops keeps what a tightened limit drops at once: messages that were present when the leader first saw the
// limit, until the queue first complies with it. Later drops are the limit's ordinary work.
//
// A new leader cannot tell whether its predecessor had finished. If it finds the queue over the limit, it keeps that
// excess too.
type policyDrops struct {
	trashing    queue.Trashing
	upTo        mq.Seq
	lastDropped mq.Seq
	complied    bool
}

// applyRules is called when a queue gets its rules. old are the earlier ones.
func (kp *keeping) applyRules(q *leaderQueue, old arguments.Rules) {
	if q.rules.KeepAcksMs > 0 {
		kp.startKeepingAcks(q)
	}

	limitsChanged := old.MaxLength != q.rules.MaxLength || old.MaxBytes != q.rules.MaxBytes || old.Refuse != q.rules.Refuse
	if !limitsChanged {
		return
	}

	if drops := kp.findPolicyDrops(q); drops != nil {
		q.keeping.policy = drops
	} else if q.keeping.watchesPolicy() {
		q.keeping.endPolicyWatch()
	}
}

func (kp *keeping) findPolicyDrops(q *leaderQueue) *policyDrops {
	st := kp.state.Queue(q.id)
	if st == nil || st.Count() == 0 || !q.rules.DropsHead() {
		return nil
	}

	entry := kp.host.View().PolicyTrashOf(q.rec)
	if entry == nil {
		return nil
	}
	return &policyDrops{
		trashing: arguments.TrashingOf(entry),
		upTo:     st.Last(),
	}
}

// noteExhausted records that a message had failed too often before this leader knew the delivery limit.
func (kp *keeping) noteExhausted(q *leaderQueue, seq mq.Seq) {
	entry := kp.host.View().ChangeTrashOf(q.rec)
	if entry == nil {
		return
	}

	if q.keeping.exhausted == nil {
		q.keeping.exhausted = &exhaustedDrops{seqs: map[mq.Seq]bool{}}
	}
	q.keeping.exhausted.trashing = arguments.TrashingOf(entry)
	q.keeping.exhausted.seqs[seq] = true
}

// noteInheritedLetter is called for a dead letter that an earlier leader has made. That leader alone knew whether a
// tightened limit was the cause, so the letter is kept if it is dropped while the limit has an entry in the trash.
func (kp *keeping) noteInheritedLetter(q *leaderQueue, seq mq.Seq, why address.Reason) {
	if why == address.MaxLength || why == address.DeliveryLimit {
		q.keeping.lastInheritedLetter = max(q.keeping.lastInheritedLetter, seq)
	}
}

// trashingOfLetter is trashingOf for a dead letter that has reached no queue.
func (kp *keeping) trashingOfLetter(q *leaderQueue, seq mq.Seq, why address.Reason) *queue.Trashing {
	if t := q.keeping.trashingOf(seq, why); t != nil || seq > q.keeping.lastInheritedLetter {
		return t
	}

	var entry *meta.TrashEntry
	switch why {
	case address.MaxLength:
		entry = kp.host.View().PolicyTrashOf(q.rec)
	case address.DeliveryLimit:
		entry = kp.host.View().ChangeTrashOf(q.rec)
	}
	if entry == nil {
		return nil
	}

	if t := q.keeping.ofInheritedLetters; t == nil || t.Entry != entry.ID { // one value lets the removals be merged
		q.keeping.ofInheritedLetters = new(arguments.TrashingOf(entry))
	}
	return q.keeping.ofInheritedLetters
}

func (k *queueKeeping) watchesPolicy() bool { return k.policy != nil && !k.policy.complied }

// noteDrop records that a message leaves because of the length limit.
func (k *queueKeeping) noteDrop(seq mq.Seq) {
	if k.watchesPolicy() {
		k.policy.lastDropped = max(k.policy.lastDropped, seq)
	}
}

// endPolicyWatch is called when the queue complies, or the limit ends. The dead letters that it has sent may still turn
// out to be unroutable, so these remain covered.
func (k *queueKeeping) endPolicyWatch() {
	k.policy.upTo, k.policy.complied = min(k.policy.upTo, k.policy.lastDropped), true
}

// trashingOf returns how a message is kept that is dropped for a reason, or nil if it is not.
func (k *queueKeeping) trashingOf(seq mq.Seq, why address.Reason) *queue.Trashing {
	if why == address.DeliveryLimit && k.exhausted != nil && k.exhausted.seqs[seq] {
		delete(k.exhausted.seqs, seq)
		return &k.exhausted.trashing
	}
	if k.policy == nil || why != address.MaxLength || seq > k.policy.upTo {
		return nil
	}
	return &k.policy.trashing
}

// startKeepingAcks precedes every acknowledgement that this leader proposes for a queue with keep-acknowledged, because
// a queue gets its rules before its settlements are admitted. Only current metadata stop the keeping; see trashexpiry.go.
func (kp *keeping) startKeepingAcks(q *leaderQueue) {
	wanted := queue.KeepAcks
	if kp.host.View().Level() >= meta.LevelExactAcks {
		wanted = queue.KeepAcksExactly
	}

	if st := kp.state.Queue(q.id); st != nil && st.AckKeeping() >= wanted || q.keeping.proposesAcks {
		return
	}
	if kp.l.relocations.isAway(q.id) {
		return
	}

	q.keeping.proposesAcks = true
	kp.l.proposer.Add(proposer.Part{Ops: queue.AppendKeepAcks(nil, q.id, wanted), Own: true, Idle: true, Applied: func() {
		q.keeping.proposesAcks = false
	}})
}

// appendTrash appends the operation that keeps what the next one removes from a queue, unless t is nil.
func (kp *keeping) appendTrash(ops []byte, id mq.QueueID, t *queue.Trashing) []byte {
	if t == nil {
		return ops
	}

	described := *t
	described.Delivered = kp.lastDelivered(id, kp.l.queues[id])
	if st := kp.state.Queue(id); st != nil && st.Count() > 0 {
		described.MeanBytes = uint32(uint64(kp.bodies.Bytes(uint64(id))) / uint64(st.Count()))
	}
	return queue.AppendTrash(ops, id, &described)
}

// lastDelivered returns the highest seq that a consumer may have received. q may be nil.
func (kp *keeping) lastDelivered(id mq.QueueID, q *leaderQueue) mq.Seq {
	st := kp.state.Queue(id)
	switch {
	case st == nil:
		return 0
	case q == nil:
		return st.HighWater()
	}
	return q.dispatcher.HandedOut(st.HighWater())
}
