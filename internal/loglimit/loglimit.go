// Package loglimit limits how often a recurring line is logged.
package loglimit

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"warren/internal/recent"
)

const (
	// subjectsMax limits the subjects that a Limiter remembers, because they may come from any host.
	subjectsMax = 1024
	// memory is how long a subject is remembered. It exceeds every interval.
	memory = 24 * time.Hour
	// retryInterval is how often a task that keeps failing is logged.
	retryInterval = 10 * time.Second
)

// Limiter lets one line about each subject pass in an interval. The zero value is ready for concurrent use.
type Limiter struct {
	mu       sync.Mutex
	subjects *recent.Map[string, line]
}

type line struct {
	loggedAt   time.Time
	suppressed int // since then
}

// Due reports whether a subject may be logged again, and if so starts its next interval.
func (l *Limiter) Due(subject string, interval time.Duration) bool {
	_, isDue := l.Count(subject, interval)
	return isDue
}

// Count is like Due. If the line is due, it also returns how many were suppressed before it.
func (l *Limiter) Count(subject string, interval time.Duration) (suppressed int, isDue bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.subjects == nil {
		l.subjects = new(recent.New[string, line](subjectsMax, memory))
	}

	last, _ := l.subjects.Get(subject)
	if time.Since(last.loggedAt) < interval {
		last.suppressed++
		l.subjects.Put(subject, last)
		return 0, false
	}

	l.subjects.Put(subject, line{loggedAt: time.Now()})
	return last.suppressed, true
}

// WarnFailed logs the error, if any, of a task that will be retried.
func (l *Limiter) WarnFailed(log *slog.Logger, task string, err error) {
	if err != nil && !errors.Is(err, context.Canceled) && l.Due(task, retryInterval) {
		log.Warn("background task failed; retrying", "task", task, "err", err)
	}
}
