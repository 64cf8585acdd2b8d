package shortage

import (
	"sync"

	"warren/broker/shard"
)

// unfreedSpace estimates the space that removed messages of durable queues and streams still take. Their files go only with
// a later snapshot. It is safe for concurrent use.
type unfreedSpace struct {
	mu           sync.Mutex
	messages     peak // of the size of all messages
	largestQueue peak
	lowestBytes  int64 // of all messages, since recordQueues
}

// peak has the largest values of a size.
type peak struct {
	lastBytes      int64
	maxBytes       int64 // since the last complete reclaim began
	recentMaxBytes int64 // since the latest reclaim began
}

func (p *peak) record(bytes int64) {
	p.lastBytes = bytes
	p.maxBytes = max(p.maxBytes, bytes)
	p.recentMaxBytes = max(p.recentMaxBytes, bytes)
}

// measure returns the estimate, given the present size of all messages. No single queue has left more than oneQueueBytes.
func (u *unfreedSpace) measure(messageBytes int64) (bytes, oneQueueBytes int64) {
	u.mu.Lock()
	defer u.mu.Unlock()

	u.messages.record(messageBytes)
	u.lowestBytes = min(u.lowestBytes, messageBytes)

	bytes = u.messages.maxBytes - messageBytes
	return bytes, min(bytes, u.largestQueue.maxBytes)
}

// recordQueues records the size of the largest queue.
func (u *unfreedSpace) recordQueues(sizes []shard.QueueSize) {
	largest := int64(0)
	for _, size := range sizes {
		largest = max(largest, size.Bytes)
	}

	u.mu.Lock()
	defer u.mu.Unlock()
	u.largestQueue.record(largest)
	u.lowestBytes = u.messages.lastBytes
}

// unrecordedBytes returns how much the messages have grown since recordQueues.
func (u *unfreedSpace) unrecordedBytes() int64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.messages.lastBytes - u.lowestBytes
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
	u.messages, u.largestQueue, u.lowestBytes = peak{}, peak{}, 0
}
