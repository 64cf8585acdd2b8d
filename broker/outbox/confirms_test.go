package outbox

import (
	"strings"
	"sync"

	"warren/mq"
)

// confirmRecorder records outcomes by tag.
type confirmRecorder struct {
	mu   sync.Mutex
	got  map[uint64]mq.Outcome
	more chan struct{}
}

func newConfirmRecorder() *confirmRecorder {
	return &confirmRecorder{got: map[uint64]mq.Outcome{}, more: make(chan struct{}, 1)}
}

func (c *confirmRecorder) Confirm(tag uint64, o mq.Outcome) {
	c.mu.Lock()
	if _, twice := c.got[tag]; twice {
		panic("confirmed twice")
	}
	c.got[tag] = o
	c.mu.Unlock()
	select {
	case c.more <- struct{}{}:
	default:
	}
}

func (c *confirmRecorder) outcome(tag uint64) mq.Outcome {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.got[tag]
}

func (c *confirmRecorder) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.got)
}

func newContent(body string) []byte {
	return append(mq.NewContent("", "q", []byte{0, 0}, len(body)), body...)
}

// formatOutcomes returns one character per outcome: + for Confirmed, - for Refused and ! for Rejected.
func formatOutcomes(os []mq.Outcome) string {
	var b strings.Builder
	for _, o := range os {
		b.WriteString(map[mq.Outcome]string{mq.Confirmed: "+", mq.Refused: "-", mq.Rejected: "!"}[o])
	}
	return b.String()
}
