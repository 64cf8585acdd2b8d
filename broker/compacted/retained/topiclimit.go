package retained

import (
	"context"
	"sync"
	"time"

	"warren/broker/compacted"
	"warren/internal/budget"
	"warren/mq"
)

// Payloads are paged out, but every replica keeps all topics in memory. Without a limit, they would raise a memory
// alarm that never clears. The publisher's node refuses new topics before it proposes them, so the replicas' decisions
// do not depend on their memory. Writes that are in flight can exceed the limit.
const (
	// The indexes are measured after this time, and after writes that may have added this much.
	measureInterval = time.Second
	measureBytes    = 256 << 10
)

// topicLimit tracks the memory of the topics. It is safe for concurrent use.
type topicLimit struct {
	account    *budget.Account
	localBytes func() map[string]int64

	mu           sync.Mutex
	local        map[string]int64 // the bytes of each vhost that has a replica here, as last measured
	remote       map[string]int64 // estimates for the other vhosts
	estimated    map[string]bool  // the vhosts for which an estimate was requested since measuredAt
	measuredAt   time.Time
	writtenBytes int64 // since measuredAt
	chargedBytes int64
}

// LimitTopics makes the Store refuse new topics while account is full. localBytes returns the memory of each vhost's
// topics, if this node has a replica of them. LimitTopics must precede all writes.
func (s *Store) LimitTopics(account *budget.Account, localBytes func() map[string]int64) {
	s.topics = &topicLimit{account: account, localBytes: localBytes, remote: map[string]int64{}, estimated: map[string]bool{}}
}

func (l *topicLimit) measure() {
	byVHost := l.localBytes()
	var total int64
	for _, bytes := range byVHost {
		total += bytes
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.local, l.measuredAt, l.writtenBytes = byVHost, time.Now(), 0
	clear(l.estimated)
	l.account.Adjust(&l.chargedBytes, total-total%measureBytes)
}

// countWrite records a write of the given size, and returns the memory of its vhost's topics. If needsEstimate
// is set, the caller must renew the vhost's estimate.
func (l *topicLimit) countWrite(vhost string, bytes int64) (used int64, needsEstimate bool) {
	l.mu.Lock()
	l.writtenBytes += bytes
	isDue := l.writtenBytes >= measureBytes || time.Since(l.measuredAt) >= measureInterval
	l.mu.Unlock()
	if isDue {
		l.measure()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if used, isLocal := l.local[vhost]; isLocal {
		return used, false
	}
	needsEstimate = !l.estimated[vhost]
	l.estimated[vhost] = true
	return l.remote[vhost], needsEstimate
}

func (l *topicLimit) recordEstimate(vhost string, bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.remote[vhost] = bytes
}

// hasSpace reports whether a vhost whose topics take that many bytes may add one.
func (l *topicLimit) hasSpace(used int64) bool { return !l.account.Full() && used < l.account.Limit() }

// admitTopic returns ErrFull if a message would add a topic for which there is no memory.
func (s *Store) admitTopic(ctx context.Context, vhost, topic string, c mq.Content) error {
	if s.topics == nil || len(c.Body()) == 0 {
		return nil
	}
	entryBytes := (&compacted.Entry{Key: topic}).MemoryBytes()
	used, needsEstimate := s.topics.countWrite(vhost, entryBytes)
	if needsEstimate { // the replicas are on other nodes, which presumably have as much memory as this one
		s.queues.StartTask(nameOf(vhost), "estimate", func(ctx context.Context) error {
			count, _, err := s.Usage(ctx, vhost)
			if err == nil {
				s.topics.recordEstimate(vhost, int64(count)*entryBytes)
			}
			return err
		})
	}
	if s.topics.hasSpace(used) {
		return nil
	}
	page, err := s.queues.Read(ctx, nameOf(vhost), compacted.Query{From: topic, Limit: 1})
	if err != nil {
		return err
	}
	exists := len(page.Entries) > 0 && page.Entries[0].Key == topic
	if exists || s.topics.hasSpace(int64(page.Count)*entryBytes) { // an estimate may be older than a deletion
		return nil
	}
	return ErrFull
}
