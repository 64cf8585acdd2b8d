package shard

import (
	"warren/broker/peer"
	"warren/broker/route/loss"
	"warren/fsm/meta"
)

// serveCapacity serves CallCapacity. It reserves nothing. The caller refuses the message after a negative response,
// so that counts as a refusal.
func (ll *lengthLimits) serveCapacity(a peer.Request, rec *meta.Queue, bodyBytes int64) {
	q := ll.l.ensureQueue(rec)
	if !ll.l.isUpToDate() || ll.isCapacityUnknown(q) || q.awaitsSizes() {
		a.TryAgain()
		return
	}
	r := ll.capacityOf(q, false)
	fits := r.askForPlace(bodyBytes)
	if !fits {
		ll.stats.Refused++
		ll.countLoss(loss.Messages, rec, loss.Refused, 1)
	}
	a.OK(peer.CallCapacity, fits)
}
