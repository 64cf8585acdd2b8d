package shard

import (
	"warren/broker/route/address"
	"warren/fsm/queue"
)

// applyRestored continues the handovers of dead letters from a backup. It withdraws them before the first
// dispatch that follows their entry, so no consumer receives them.
func (hs *handovers) applyRestored(letters []queue.HandedOver) {
	for _, x := range letters {
		st := hs.state.Queue(x.Queue)
		if st == nil || !st.Live(x.Seq) { // the same entry has removed it
			continue
		}
		h, _ := st.Handover(x.Seq)
		hs.l.sender.Adopt(x.Queue, x.Seq)
		to, _, _ := address.Parse(h.Address) // Adopt has checked it
		switch q := hs.l.queues[x.Queue]; {
		case q == nil: // withdrawInherited follows when the queue is activated
		case to.Why == address.TimedOut:
			q.dispatcher.Expire(x.Seq)
		default:
			q.dispatcher.Withdraw(x.Seq)
		}
	}
}
