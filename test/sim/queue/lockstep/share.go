package lockstep

import (
	"cmp"

	"warren/test/sim/queue/history"
)

// publisherShare records whether a full queue may keep places for its publishers. It gives unused ones back in the middle
// of a later round, so the replay ends when such a place is free. Package model checks the share itself.
type publisherShare struct {
	wanted   bool         // a publish was refused while messages waited
	earnedBy history.Time // the end of the first event in which a waiting message has entered since, or 0
}

// askForShare is called for each publish. While messages wait, it is refused unless a place is kept for it.
func (q *queue) askForShare(m *history.Message) {
	if len(q.line) == 0 && m.From >= q.lineMovesUntil {
		return
	}
	q.endIf(q.mayKeepPlaces() && !q.refuses(&message{Message: m}))
	q.share.wanted = true
	if m.From < q.lineMovesUntil { // the refusal may precede the entry of the last waiting message
		q.earnShare()
	}
}

func (q *queue) earnShare() {
	if q.share.wanted {
		q.share.earnedBy = cmp.Or(q.share.earnedBy, q.current.To)
	}
}

// mayKeepPlaces reports whether a free place may belong to the publishers. The places that one event frees are offered
// to the line together, unless their number depends on the sizes of the messages.
func (q *queue) mayKeepPlaces() bool {
	if q.share.earnedBy == 0 || len(q.eligibleConsumers()) > 0 {
		return false
	}
	return q.share.earnedBy < q.current.From || q.has("x-max-length-bytes")
}
