package shard

import (
	"warren/broker/browse"
	"warren/broker/route/address"
	"warren/fsm/queue"
	"warren/internal/fields"
)

// A leader finishes the moves that an older build has logged as a queue.Moving. It cannot turn them into handovers: a
// destination may have such a message already, and would not recognize it by a ticket.

// inherit resends the older moves of a queue.
func (mv *moves) inherit(q *leaderQueue) {
	mv.state.EachMove(func(m queue.Moving) {
		if m.Queue != q.id || q.dispatcher.IsHeld(m.Seq) {
			return
		}

		var to browse.Destination
		_ = fields.Decode(m.To, to.Layout) // the leader of that release has encoded it
		q.dispatcher.Withdraw(m.Seq)
		mv.l.sender.ResendOlderMove(q.id, address.Move(q.rec, to), m.Seq)
	})
}

// applyMoving handles the committed cancellation of an older move. None begins in this term.
func (mv *moves) applyMoving(m *queue.Moving) {
	mv.l.sender.ApplySettled(m.Queue, m.Seq, m.Seq)
	mv.applyCancelled(m.Queue, m.Seq)
}
