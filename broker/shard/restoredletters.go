package shard

import (
	"fmt"

	"warren/broker/route/address"
	"warren/fsm/queue"
	"warren/mq"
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
		to, _, err := address.Parse(h.Address)
		if err == nil {
			err = hs.l.sender.Adopt(x.Queue, []mq.Seq{x.Seq})
		}
		if err != nil { // only home nodes write these addresses
			panic(fmt.Sprintf("group %d: the address of a restored dead letter cannot be read: %v", hs.group, err))
		}
		switch q := hs.l.queues[x.Queue]; {
		case q == nil: // withdrawInherited follows when the queue is activated
		case to.Why == address.TimedOut:
			q.dispatcher.Expire(x.Seq)
		default:
			q.dispatcher.Withdraw(x.Seq)
		}
	}
}
