package shortage

import "sync"

// unfreedSpace estimates the space that removed messages of durable queues and streams still take. Their files go only with
// a later snapshot. It is safe for concurrent use.
type unfreedSpace struct {
	mu sync.Mutex
	// The peaks are the largest sizes of all messages since a reclaim began: the last complete one, and the latest.
	peakBytes, recentPeakBytes int64
}

// measure returns the estimate, given the present size of all messages.
func (u *unfreedSpace) measure(messageBytes int64) int64 {
	u.mu.Lock()
	defer u.mu.Unlock()

	u.peakBytes = max(u.peakBytes, messageBytes)
	u.recentPeakBytes = max(u.recentPeakBytes, messageBytes)
	return u.peakBytes - messageBytes
}

func (u *unfreedSpace) beginReclaim(messageBytes int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.recentPeakBytes = messageBytes
}

// endReclaim forgets the messages that were removed before beginReclaim. If their space is still in use, as by a backup,
// another reclaim would not free it either.
func (u *unfreedSpace) endReclaim() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.peakBytes = u.recentPeakBytes
}

func (u *unfreedSpace) reset() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.peakBytes, u.recentPeakBytes = 0, 0
}
