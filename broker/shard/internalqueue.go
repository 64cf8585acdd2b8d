package shard

import (
	"slices"

	"warren/broker/peer"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// internalQueues serves the queues in which exchanges keep delayed messages or recent history.
type internalQueues struct{ featureBase }

// dispatchQueue releases the due messages of an internal queue, or trims its history.
func (iq *internalQueues) dispatchQueue(q *leaderQueue, st *queue.Queue) {
	switch q.rec.Role {
	case meta.RoleDelayed:
		if q.schedule != nil {
			iq.l.schedules.advance(q, st)
		}
	case meta.RoleRecentHistory:
		iq.trimHistory(q, st)
	case meta.RoleFanout:
		if _, ok := q.dispatcher.First(st); ok {
			iq.wakeFanout(q.id)
		}
	case meta.RoleCompacted:
		iq.l.compacted.dispatchQueue(q, st)
	}
	iq.l.retryListings(q)
	iq.l.policies.commitExits(q)
}

// An exchange of type x-recent-history is a fanout that keeps copies of its latest messages, and gives
// them to each new binding.
const (
	// historyBytesMax bounds the history that a new binding gets; the latest messages are preferred.
	historyBytesMax = 16 << 20
)

// trimHistory drops the messages beyond an exchange's history length. The length is an exchange argument,
// which no policy changes, so every View that has the queue gives the same length.
func (iq *internalQueues) trimHistory(q *leaderQueue, st *queue.Queue) {
	keep := int64(arguments.HistoryDefault)
	if x := iq.host.View().Exchange(q.rec.VHost, q.rec.Name); x != nil {
		if n, ok := x.Args.Int(arguments.HistoryLength); ok {
			keep = n
		}
	}
	for int64(st.Count())-int64(q.dispatcher.Unacked()) > keep && q.dispatcher.Withdrawn() < iq.withdrawnMax() {
		seq, ok := q.dispatcher.First(st)
		if !ok {
			return
		}
		q.dispatcher.Withdraw(seq)
		q.remove(seq, mq.OverLength)
	}
}

// listRecent responds with the latest messages, oldest first.
func (iq *internalQueues) listRecent(a peer.Request, rec *meta.Queue, _ struct{}) {
	st := iq.state.Queue(rec.ID)
	if st == nil {
		a.Done()
		return
	}
	q := iq.l.ensureQueue(rec)
	var seqs []mq.Seq
	for seq, ok := st.Next(1); ok; seq, ok = st.Next(seq + 1) {
		if !q.dispatcher.IsHeld(seq) {
			seqs = append(seqs, seq)
		}
	}
	slices.Reverse(seqs)
	var recent []peer.Recent // the latest first
	size := 0
	iq.l.serveListing(q, a, func() bool {
		for ; len(seqs) > 0 && size <= historyBytesMax; seqs = seqs[1:] {
			if !iq.bodies.ResidentOrPrefetch(uint64(q.id), uint64(seqs[0])) {
				return false
			}
			if r, ok := iq.bodies.Get(uint64(q.id), uint64(seqs[0])); ok { // skip a message that was removed meanwhile
				size += len(r.Body)
				if size <= historyBytesMax {
					recent = append(recent, peer.Recent{Flags: r.Flags, Priority: r.Priority, Content: r.Body})
				}
			}
		}
		slices.Reverse(recent)
		a.OK(peer.CallRecent, recent)
		return true
	})
}
