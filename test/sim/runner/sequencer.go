package runner

import (
	"sync"
	"time"
)

const (
	// SetUpPause is how long a workload waits after its set-up, so that no fault can undo it.
	SetUpPause = 400 * time.Millisecond
	// stepTimeout bounds the wait for a synchronous step, so that the schedule continues during an outage.
	stepTimeout = time.Second
)

// Sequencer runs steps in the background, and those with the same key in order. It maps each key to a
// channel that is closed when its latest step has ended. Only the step loop may use it.
type Sequencer map[string]<-chan struct{}

// Start runs work in group, after the earlier steps with the same key. Steps with the empty key run at once.
// wait returns when work has ended, or after a timeout.
func (s Sequencer) Start(group *sync.WaitGroup, key string, work func()) (wait func()) {
	previous, done := s[key], make(chan struct{})
	if key != "" {
		s[key] = done
	}
	group.Go(func() {
		defer close(done)
		if previous != nil {
			<-previous
		}
		work()
	})
	return func() {
		select {
		case <-done:
		case <-time.After(stepTimeout):
		}
	}
}
