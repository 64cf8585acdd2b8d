package shortage

import (
	"sync"

	"warren/broker/shard"
)

// unfreedSpace estimates the space that removed messages of durable queues and streams still take. Their files go only with
// a later snapshot. It is safe for concurrent use.
type unfreedSpace struct {
	mu           sync.Mutex
	messages     peak // the size of all messages
	largestQueue peak
}

// peak follows a size, and has its maxima since two reclaims began: the last complete one, and the latest.
type peak struct{ lastBytes, maxBytes, recentMaxBytes int64 }

func (p *peak) record(bytes int64) {
	p.lastBytes = bytes
	p.maxBytes = max(p.maxBytes, bytes)
	p.recentMaxBytes = max(p.recentMaxBytes, bytes)
}

// measure returns the estimate, given the present size of all messages.
func (u *unfreedSpace) measure(messageBytes int64) int64 {
	u.mu.Lock()
	defer u.mu.Unlock()

	u.messages.record(messageBytes)
	return u.messages.maxBytes - messageBytes
}

// recordQueues records the present sizes of the queues.
func (u *unfreedSpace) recordQueues(sizes []shard.QueueSize) {
	largest := int64(0)
	for _, size := range sizes {
		largest = max(largest, size.Bytes)
	}

	u.mu.Lock()
	defer u.mu.Unlock()
	u.largestQueue.record(largest)
}

// oneQueueBytesMax returns the most of the last estimate that can be from one queue.
func (u *unfreedSpace) oneQueueBytesMax() int64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return min(u.messages.maxBytes-u.messages.lastBytes, u.largestQueue.maxBytes)
}

func (u *unfreedSpace) beginReclaim(messageBytes int64) {
	u.mu.Lock()
	defer u.mu.Unlock()

	u.messages.recentMaxBytes = messageBytes
	u.largestQueue.recentMaxBytes = u.largestQueue.lastBytes
}

// endReclaim forgets the messages that were removed before beginReclaim. If their space is still in use, as by a backup,
// another reclaim would not free it either.
func (u *unfreedSpace) endReclaim() {
	u.mu.Lock()
	defer u.mu.Unlock()

	u.messages.maxBytes = u.messages.recentMaxBytes
	u.largestQueue.maxBytes = u.largestQueue.recentMaxBytes
}

func (u *unfreedSpace) reset() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.messages, u.largestQueue = peak{}, peak{}
}
