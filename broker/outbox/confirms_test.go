package outbox

import (
	"strings"
	"sync"

	"warren/mq"
)

type confirmRecorder struct {
	mu       sync.Mutex
	outcomes map[uint64]mq.Outcome
	changed  chan struct{}
}

func newConfirmRecorder() *confirmRecorder {
	return &confirmRecorder{outcomes: map[uint64]mq.Outcome{}, changed: make(chan struct{}, 1)}
}

func (c *confirmRecorder) Confirm(tag uint64, o mq.Outcome) {
	c.mu.Lock()
	if _, duplicate := c.outcomes[tag]; duplicate {
		panic("confirmed twice")
	}
	c.outcomes[tag] = o
	c.mu.Unlock()
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

func (c *confirmRecorder) outcome(tag uint64) mq.Outcome {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.outcomes[tag]
}

func (c *confirmRecorder) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.outcomes)
}

func newContent(body string) []byte {
	return append(mq.NewContent("", "q", []byte{0, 0}, len(body)), body...)
}

// formatOutcomes returns one character per outcome: + for Confirmed, - for Refused and ! for Rejected.
func formatOutcomes(outcomes []mq.Outcome) string {
	var b strings.Builder
	for _, o := range outcomes {
		b.WriteString(map[mq.Outcome]string{mq.Confirmed: "+", mq.Refused: "-", mq.Rejected: "!"}[o])
	}
	return b.String()
}
