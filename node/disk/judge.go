package disk

import (
	"cmp"
	"slices"

	"warren/broker/outbox/blocking"
	"warren/mq"
)

// A queue stays blocked until it has shrunk to releasePercent of its size when it was blocked. Its publishers would
// otherwise be blocked and unblocked with each message that a slow consumer takes.
const releasePercent = 90

// judge selects the queues to block during one shortage. It has those with messages and those that are blocked, and is
// nil before the first judgement.
//
// It blocks the queues that hold at least half as much as the largest, unless all are small. Size says little about the
// others: a stream at its retention limit may be large and harmless, and a second forgotten queue starts empty. Those
// are therefore judged by what they have gained during the shortage.
type judge map[mq.QueueID]judgedQueue

type judgedQueue struct {
	bytes          int64
	lowestBytes    int64 // during the shortage
	blockedAtBytes int64 // 0 unless it is blocked

	isTransient, onlyHandovers bool
}

type judgeRules struct {
	// gainMax is what the queues that are not blocked may have gained together.
	gainMax int64
	// sparesLargest leaves only the rule for growth, because milder actions are about to end the shortage.
	sparesLargest bool
	// releases lets queues go that have shrunk.
	releases bool
}

// next judges the queues of an account. It does not change j.
func (j judge) next(a *Account, rules judgeRules) judge {
	next := make(judge, len(a.Queues))
	for _, size := range a.Queues {
		_, isTransient := size.Group.Local()
		bytes := max(next[size.Queue].bytes, size.Bytes) // the copy of a moving queue is no growth
		next[size.Queue] = judgedQueue{bytes: bytes, isTransient: isTransient, onlyHandovers: size.OnlyHandovers}
	}

	for id, q := range next {
		q.lowestBytes = q.bytes
		if j != nil {
			q.lowestBytes = min(q.bytes, j[id].lowestBytes) // a queue that is missing was empty
		}
		next[id] = q
	}

	for id, earlier := range j {
		hasShrunk := next[id].bytes*100 <= earlier.blockedAtBytes*releasePercent
		if earlier.blockedAtBytes != 0 && !(hasShrunk && rules.releases) {
			next.block(id, earlier.blockedAtBytes)
		}
	}

	if !rules.sparesLargest {
		next.blockLargest(a.HasLimit, rules.gainMax)
	}
	next.blockFastestGrowing(rules.gainMax)
	return next
}

// blockLargest spares the queues with a length limit. One may well be the largest without growing, and would never shrink
// while it is blocked, because only a publish trims it.
func (j judge) blockLargest(hasLimit func(mq.QueueID) bool, gainMax int64) {
	var largest, total int64
	for _, q := range j {
		largest, total = max(largest, q.bytes), total+q.bytes
	}
	if total <= gainMax {
		return
	}

	for id, q := range j {
		if 2*q.bytes >= largest && !hasLimit(id) {
			j.block(id, q.bytes)
		}
	}
}

// blockFastestGrowing blocks queues until the others have together gained at most gainMax.
func (j judge) blockFastestGrowing(gainMax int64) {
	gainOf := func(id mq.QueueID) int64 { return j[id].bytes - j[id].lowestBytes }

	var growing []mq.QueueID
	total := int64(0)
	for id, q := range j {
		if gainOf(id) > 0 && q.blockedAtBytes == 0 {
			growing, total = append(growing, id), total+gainOf(id)
		}
	}

	slices.SortFunc(growing, func(a, b mq.QueueID) int { return cmp.Or(cmp.Compare(gainOf(b), gainOf(a)), cmp.Compare(a, b)) })
	for ; total > gainMax; growing = growing[1:] {
		j.block(growing[0], j[growing[0]].bytes)
		total -= gainOf(growing[0])
	}
}

func (j judge) block(id mq.QueueID, bytes int64) {
	q := j[id]
	q.blockedAtBytes = max(q.blockedAtBytes, bytes)
	j[id] = q
}

// blocked returns the queues whose publishers must wait, by ascending ID.
func (j judge) blocked(a *Account) (queues []blocking.LargeQueue) {
	transientBytes := int64(0)
	for _, q := range j {
		if q.isTransient {
			transientBytes += q.bytes
		}
	}

	for id, q := range j {
		isSpared := q.isTransient && transientBytes < a.transientBytesMin()
		if q.blockedAtBytes != 0 && !isSpared {
			queues = append(queues, blocking.LargeQueue{ID: id, OnlyHandovers: q.onlyHandovers})
		}
	}
	slices.SortFunc(queues, func(a, b blocking.LargeQueue) int { return cmp.Compare(a.ID, b.ID) })
	return queues
}
