package shard

import (
	"fmt"
	"slices"

	"warren/broker/route/address"
	"warren/fsm/queue"
	"warren/mq"
	"warren/storage/segment"
)

// When a queue is deleted, some of its messages may be due for dead-lettering and have no handover yet: those
// that were rejected or buried, and those that have expired, of which any number may be on disk. They are
// found in the replicated state and the stored expiry times, so they need neither the queue's record nor its
// dispatcher. The other messages are removed only when all these handovers have begun.

// finalLetters are the remaining dead letters of a deleted queue.
type finalLetters struct {
	address *address.Address // its reason is replaced for each message
	seqs    seqList          // the messages whose handover has not begun
	// busy is set until the handovers of all the messages have begun.
	busy bool
	// closedAtMs and held are the conditions of expiry, for backups.
	closedAtMs int64
	held       []mq.Seq
}

// hasFinalLetters reports whether a deleted queue may have a dead letter whose handover has not begun.
func (cs *closings) hasFinalLetters(id mq.QueueID) bool {
	f := cs.finalLetters[id]
	return f != nil && f.busy
}

// startFinalLetters starts to hand over the final dead letters of a queue, once per term. held lists, in
// ascending order, the messages that consumers had when the queue was deleted.
func (cs *closings) startFinalLetters(id mq.QueueID, closure *queue.Closure, held []mq.Seq) {
	if cs.finalLetters[id] != nil {
		return
	}
	to, _, err := address.Parse(closure.Address)
	if err != nil { // only leaders write addresses
		panic(fmt.Sprintf("group %d: the address of a closed queue cannot be read: %v", cs.group, err))
	}
	f := &finalLetters{address: to, busy: true, closedAtMs: closure.AtMs, held: held}
	cs.finalLetters[id] = f
	// The state must show the handovers that are already proposed, or a message would be sent twice.
	cs.l.proposer.AfterApplied(func() { cs.collectFinalLetters(id, f, closure.AtMs, held) })
}

func (cs *closings) collectFinalLetters(id mq.QueueID, f *finalLetters, closedAtMs int64, held []mq.Seq) {
	st := cs.state.Queue(id)
	if st == nil {
		delete(cs.finalLetters, id)
		return
	}
	add := func(seq mq.Seq, why address.Reason) {
		if cs.finalReason(id, seq) == why {
			f.seqs.push(seq)
		}
	}
	for h := range st.Handovers() {
		add(h.Seq, address.Rejected)
	}
	st.EachNote(func(seq mq.Seq, _ queue.Note) { add(seq, address.MaxLength) })
	finish := func() { cs.sendFinalLetters(id, f) }
	if closedAtMs == 0 {
		finish()
		return
	}
	// The scan may continue in the background, and outlast the term.
	cs.bodies.Scan(uint64(id), func(seq uint64, r segment.Record) {
		if _, isHeld := slices.BinarySearch(held, mq.Seq(seq)); !cs.l.termEnded && !isHeld && isExpired(r.ExpiryMs, closedAtMs, true) {
			add(mq.Seq(seq), address.TimedOut)
		}
	}, func() {
		if !cs.l.termEnded {
			finish()
		}
	})
}

// finalReason returns the reason under which a message of a deleted queue would be dead-lettered, or "" if it
// is removed or has a handover.
func (cs *closings) finalReason(id mq.QueueID, seq mq.Seq) address.Reason {
	st := cs.state.Queue(id)
	if st == nil || !st.Live(seq) || cs.l.sender.Lookup(id, seq) != nil {
		return ""
	}
	switch h, hasRecord := st.Handover(seq); {
	case h.Address != nil:
		return ""
	case hasRecord:
		return address.Rejected
	case st.Note(seq).Buried:
		return address.MaxLength
	}
	return address.TimedOut
}

// sendFinalLetters begins up to WithdrawnMax handovers, and continues when they are committed.
func (cs *closings) sendFinalLetters(id mq.QueueID, f *finalLetters) {
	f.busy = false
	to := *f.address
	var seqs []mq.Seq
	for !f.seqs.isEmpty() && len(seqs) < cs.withdrawnMax() {
		seq := f.seqs.first()
		why := cs.finalReason(id, seq)
		if why != "" && len(seqs) > 0 && (why != to.Why || seq < seqs[len(seqs)-1]) {
			break
		}
		f.seqs.pop()
		if why != "" {
			to.Why, seqs = why, append(seqs, seq)
			cs.stats.countExit(why)
			cs.stats.countLetter(&to)
		}
	}
	switch {
	case len(seqs) > 0:
		f.busy = true
		cs.l.sender.Send(id, &to, seqs)
		cs.l.proposer.AfterApplied(func() { cs.sendFinalLetters(id, f) })
	case cs.host.View().IsDeleted(id):
		cs.removeQueue(id)
	}
}
