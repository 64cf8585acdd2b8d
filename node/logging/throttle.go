package logging

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"
)

// retryLogInterval is how often a task that keeps failing is logged.
const retryLogInterval = 10 * time.Second

// Throttle limits how often a recurring subject is logged. The zero value is ready for concurrent use.
type Throttle struct {
	mu         sync.Mutex
	lastLogged map[string]time.Time // by subject; a handful of constants
}

// WarnFailed logs the error, if any, of a task that will be retried.
func (t *Throttle) WarnFailed(log *slog.Logger, task string, err error) {
	if err != nil && !errors.Is(err, context.Canceled) && t.Due(task, retryLogInterval) {
		log.Warn("background task failed; retrying", "task", task, "err", err)
	}
}

// Due reports whether a subject may be logged again, and if so starts its next interval.
func (t *Throttle) Due(subject string, interval time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.lastLogged[subject]) < interval {
		return false
	}
	if t.lastLogged == nil {
		t.lastLogged = map[string]time.Time{}
	}
	t.lastLogged[subject] = time.Now()
	return true
}
