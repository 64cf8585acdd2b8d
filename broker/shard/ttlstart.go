package shard

import (
	"sort"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/format"
)

// A TTL starts when its message is committed, because no consumer can have the message earlier. The log holds
// the expiry that the home computed before the commit, so the leader remembers a later one. The next leader
// uses the stored expiry, which is never earlier than the publish plus the TTL.

const (
	// ttlPrecision: a commit that takes less than 1/ttlPrecision of a TTL is not remembered. Queues with long
	// TTLs therefore need no extensions, however deep they are.
	ttlPrecision = 100
	// extensionsMax bounds a leader's extensions, of 24 bytes each. Beyond it, a queue that has more than
	// queueExtensionsMin forgets its oldest.
	extensionsMax      = 1 << 14
	queueExtensionsMin = 8
	// longAgoMs is the expiry of a message with a TTL of 0 that no consumer took when it arrived.
	longAgoMs = 1
)

// extension replaces the stored expiry of consecutive messages.
type extension struct {
	first, last mq.Seq
	expiryMs    int64
}

// startTTL starts the TTL of a message that has just been committed, and returns when it ends at the latest. Messages
// with one TTL get these times in their order, however long their commits took.
func (ex *expiries) startTTL(q *leaderQueue, m *queue.Enqueued, commit commitTimes) (latestMs int64) {
	if m.ExpiryMs == queue.ExpiresAtOnce || m.FromBackup || q.rec.Role != meta.ClientQueue {
		return m.ExpiryMs
	}
	ex.stopClock(q, commit.appliedMs) // until the dispatch that follows the commit
	ttlMs := ttlOf(q.rec, m.Content)
	if ttlMs < 0 {
		return m.ExpiryMs
	}

	expiryMs := mq.AddMs(commit.appliedMs, ttlMs)
	if expiryMs-m.ExpiryMs > ttlMs/ttlPrecision {
		ex.extend(q, m, expiryMs, commit)
	}
	return max(expiryMs, m.ExpiryMs)
}

func (ex *expiries) extend(q *leaderQueue, m *queue.Enqueued, expiryMs int64, commit commitTimes) {
	extensions := q.expiry.extensions
	var latest *extension
	if len(extensions) > 0 && extensions[len(extensions)-1].last+1 == m.Seq {
		latest = &extensions[len(extensions)-1]
	}
	if !ex.hasCurrentRecord(q) { // the home may know a policy with a shorter TTL, so add only the time that was seen here
		expiryMs = min(expiryMs, max(commit.appliedMs+1, m.ExpiryMs+commit.appliedMs-commit.proposedMs))
	}
	if latest != nil && latest.expiryMs == expiryMs {
		latest.last = m.Seq
		return
	}
	q.expiry.extensions = append(extensions, extension{m.Seq, m.Seq, expiryMs})
	ex.nExtensions++
	if ex.nExtensions > extensionsMax && len(q.expiry.extensions) > queueExtensionsMin {
		ex.dropExtensions(q, 1)
	}
}

// commitTimes are the times at which a log entry was proposed and applied.
type commitTimes struct{ proposedMs, appliedMs int64 }

// ttlOf returns the TTL of a message in a queue, or a negative number if it has none.
func ttlOf(rec *meta.Queue, c mq.Content) int64 {
	ofQueue, own := arguments.MessageTTL(rec), format.TTL(c)
	if ofQueue < 0 || own < 0 {
		return max(ofQueue, own)
	}
	return min(ofQueue, own)
}

func (ex *expiries) hasCurrentRecord(q *leaderQueue) bool {
	current, held := ex.host.Held()
	return held && current.View().QueueByID(q.id) == q.rec
}

// expiryOf returns when a message expires, given its stored expiry.
func (q *leaderQueue) expiryOf(seq mq.Seq, storedMs int64) int64 {
	if storedMs == queue.ExpiresAtOnce && seq <= q.expiry.passedSeq {
		return longAgoMs
	}
	all := q.expiry.extensions
	if len(all) == 0 {
		return storedMs
	}
	i := sort.Search(len(all), func(i int) bool { return all[i].last >= seq })
	if i == len(all) || all[i].first > seq {
		return storedMs
	}
	return max(storedMs, all[i].expiryMs)
}

// trimExtensions forgets the oldest extensions, as far as they have ended or their messages are gone.
func (ex *expiries) trimExtensions(q *leaderQueue, st *queue.Queue, nowMs int64) {
	for len(q.expiry.extensions) > 0 {
		oldest := q.expiry.extensions[0]
		seq, ok := st.Next(oldest.first)
		if ok && seq <= oldest.last && oldest.expiryMs > q.expiry.clock.read(nowMs) {
			return
		}
		ex.dropExtensions(q, 1)
	}
}

func (ex *expiries) dropExtensions(q *leaderQueue, n int) {
	ex.nExtensions -= n
	q.expiry.extensions = q.expiry.extensions[n:]
	if len(q.expiry.extensions) == 0 {
		q.expiry.extensions = nil
	}
}
