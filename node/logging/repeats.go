package logging

import (
	"log/slog"
	"sync"
	"time"
)

// Of the warnings and errors with one message, repeatsMax are written in a repeatPeriod. The last of the others is
// written at the end of the period, with their number.
const (
	repeatsMax   = 100
	repeatPeriod = 10 * time.Second
	// repeatedMessagesMax limits the messages that are counted at once. Nearly all messages are constants.
	repeatedMessagesMax = 1000
)

// repeatCounter summarises repeated records. The zero value is ready for concurrent use.
type repeatCounter struct {
	mu        sync.Mutex
	byMessage map[string]*repeats
}

type repeats struct {
	count   int
	last    slog.Record // of the omitted ones
	handler *Handler    // of last; nil if none was omitted
}

// admit reports whether h may write a record now.
func (c *repeatCounter) admit(h *Handler, record slog.Record) bool {
	if record.Level < slog.LevelWarn {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.byMessage[record.Message]
	if r == nil {
		c.beginPeriodLocked(record.Message)
		return true
	}
	r.count++
	if r.count > repeatsMax {
		r.last, r.handler = record.Clone(), h
	}
	return r.count <= repeatsMax
}

func (c *repeatCounter) beginPeriodLocked(message string) {
	if c.byMessage == nil {
		c.byMessage = map[string]*repeats{}
	}
	if len(c.byMessage) < repeatedMessagesMax {
		c.byMessage[message] = &repeats{count: 1}
		time.AfterFunc(repeatPeriod, func() { c.endPeriod(message) })
	}
}

func (c *repeatCounter) endPeriod(message string) {
	c.mu.Lock()
	r := c.byMessage[message]
	delete(c.byMessage, message)
	c.mu.Unlock()
	if r.handler != nil {
		r.last.Add("repeated", r.count-repeatsMax)
		_ = r.handler.write(r.last) // the error could only be logged
	}
}
