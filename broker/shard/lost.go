package shard

import (
	"time"

	"warren/internal/loglimit"
	"warren/mq"
	"warren/storage/segment"
)

// A transient queue has no other copy of a message that cannot be read from disk. It drops the message and goes on.

// lostMessages keeps a message that several reads fail for from being counted twice.
type lostMessages struct {
	uncommitted map[lostMessage]bool
	lines       loglimit.Limiter
}

type lostMessage struct {
	queue mq.QueueID
	seq   mq.Seq
}

// removeLost removes unreadable messages. The queue counts them as purged. No
// reader gets past them before the commit, so they need not be withdrawn.
func (xs *exits) removeLost(failure *segment.LostError) {
	id := mq.QueueID(failure.Queue)
	st := xs.state.Queue(id)
	if xs.lost.uncommitted == nil {
		xs.lost.uncommitted = map[lostMessage]bool{}
	}

	var messages []lostMessage
	var removals []removal
	for _, seq := range failure.Seqs {
		m := lostMessage{id, mq.Seq(seq)}
		if st != nil && st.Live(m.seq) && !xs.lost.uncommitted[m] {
			xs.lost.uncommitted[m] = true
			messages, removals = append(messages, m), addRemoval(removals, m.seq, mq.Purged, nil)
		}
	}
	if len(messages) == 0 {
		return
	}

	xs.proposeRemovals(id, removals)
	xs.l.afterApplied(func() { xs.countLost(messages) })
	xs.logLost(id, failure.Err)
}

// countLost follows the commit of a removal. The log ignores it while the queue is away, and the next read repeats it.
func (xs *exits) countLost(messages []lostMessage) {
	for _, m := range messages {
		delete(xs.lost.uncommitted, m)
		if st := xs.state.Queue(m.queue); st == nil || !st.Live(m.seq) {
			xs.stats.Unreadable++
		}
	}
}

// logLost logs one failure a minute, because a broken disk fails thousands of reads. The history logs the totals.
func (xs *exits) logLost(id mq.QueueID, cause error) {
	rec := xs.host.View().QueueByID(id.Source())
	if rec == nil || !xs.lost.lines.Due("", time.Minute) {
		return
	}
	xs.slog.Error("messages of a transient queue cannot be read from disk; they are lost, and count as purged",
		"vhost", rec.VHost, "queue", rec.Name, "err", cause)
}
