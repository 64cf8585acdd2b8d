package shortage

import (
	"cmp"
	"slices"

	"warren/mq"
)

// A queue stays blocked until it has shrunk to releasePercent of its size when it was blocked. Its publishers would
// otherwise be blocked and unblocked with each message that a slow consumer takes.
const releasePercent = 90

// judge selects the queues to block during one shortage. It is deterministic.
//
// It blocks the queues that hold at least half as much as the largest, unless all are small. Size says little about the
// others: a stream at its retention limit may be large and harmless, and a second forgotten queue starts empty. Those
// are therefore judged by what they have gained during the shortage.
type judge struct {
	// hasLimit reports whether a queue has a length limit. It may well be the largest without growing, and a blocked one
	// would never shrink, because only a publish trims it. It is therefore judged by its growth alone.
	hasLimit func(mq.QueueID) bool
	// unfreedBytes is the most space that the removed messages of one queue may still take. It counts as a queue, so that a
	// purge does not make a much smaller neighbour the largest. The space of all removed messages would instead release
	// many queues that shrink together, before their files are freed.
	unfreedBytes int64
	// sparesLargest is set while kept messages are the cause. A queue then waits only if it would reach the alarm before
	// their space is free.
	sparesLargest bool

	queues map[mq.QueueID]judgedQueue // those that had messages at the last call; nil before the first
}

type judgedQueue struct {
	lowestBytes    int64 // during the shortage
	blockedAtBytes int64 // 0 unless it is blocked
}

// selectQueues returns the queues to block, by ascending ID. bytes has the size of each queue with messages, and gainMax
// is what those that are not blocked may have gained together.
func (j *judge) selectQueues(bytes map[mq.QueueID]int64, gainMax int64) (blocked []mq.QueueID) {
	j.updateSizes(bytes)
	if !j.sparesLargest {
		j.blockLargest(bytes, gainMax)
	}
	j.blockFastestGrowing(bytes, gainMax)

	for id, q := range j.queues {
		if q.blockedAtBytes != 0 {
			blocked = append(blocked, id)
		}
	}
	slices.Sort(blocked)
	return blocked
}

func (j *judge) updateSizes(bytes map[mq.QueueID]int64) {
	isFirstCall := j.queues == nil
	queues := make(map[mq.QueueID]judgedQueue, len(bytes))
	for id, size := range bytes {
		q := j.queues[id] // a queue that is missing was empty
		if isFirstCall || size < q.lowestBytes {
			q.lowestBytes = size
		}
		if size*100 <= q.blockedAtBytes*releasePercent {
			q.blockedAtBytes = 0
		}
		queues[id] = q
	}
	j.queues = queues
}

func (j *judge) blockLargest(bytes map[mq.QueueID]int64, gainMax int64) {
	largest, total := j.unfreedBytes, int64(0)
	for _, size := range bytes {
		largest, total = max(largest, size), total+size
	}

	// The files of a backlog outlast its messages for a moment. The small queues that remain are not the cause.
	if total <= gainMax {
		return
	}

	for id, size := range bytes {
		if 2*size >= largest && !j.hasLimit(id) {
			j.block(id, size)
		}
	}
}

// blockFastestGrowing blocks queues until the others have together gained at most gainMax.
func (j *judge) blockFastestGrowing(bytes map[mq.QueueID]int64, gainMax int64) {
	type gain struct {
		id    mq.QueueID
		bytes int64
	}

	var gains []gain
	total := int64(0)
	for id, q := range j.queues {
		if gained := bytes[id] - q.lowestBytes; gained > 0 && q.blockedAtBytes == 0 {
			gains = append(gains, gain{id, gained})
			total += gained
		}
	}
	if total <= gainMax {
		return
	}

	slices.SortFunc(gains, func(a, b gain) int { return cmp.Or(cmp.Compare(b.bytes, a.bytes), cmp.Compare(a.id, b.id)) })
	for ; total > gainMax; gains = gains[1:] {
		j.block(gains[0].id, bytes[gains[0].id])
		total -= gains[0].bytes
	}
}

func (j *judge) block(id mq.QueueID, size int64) {
	q := j.queues[id]
	q.blockedAtBytes = max(q.blockedAtBytes, size)
	j.queues[id] = q
}
