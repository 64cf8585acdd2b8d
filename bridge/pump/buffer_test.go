package pump

import (
	"errors"
	"slices"
	"testing"

	"warren/internal/simtime"
)

// RabbitMQ 4.3 ignores if-empty for a classic queue on a stopped node, and deletes it with its messages.
func TestDeleteEmptyUnavailableQueue(t *testing.T) {
	for text, absent := range map[string]bool{
		"no queue 'q' in vhost '/'":                                                 true,
		"no queue 'stopped by supervisor' in vhost '/'":                             true,
		"home node 'r@a' of durable queue 'q' in vhost '/' is down or inaccessible": false,
		"failed to perform operation on queue 'q' in vhost '/' due to timeout":      false,
		"queue 'q' in vhost '/' process is stopped by supervisor":                   false,
		"queue 'q' in vhost '/' has crashed and failed to restart":                  false,
		"queue 'a long name' in vhost '/' process is st...":                         false,
	} {
		simtime.Test(t, func(t *testing.T) {
			p, c := newFakeBroker(t, "4.3.0")
			defer c.Close()
			p.withLock(func() { p.notFoundText = text })
			if err := DeleteEmpty(t.Context(), c, "q"); (err == nil) != absent {
				t.Errorf("%s: got %v", text, err)
			}
			p.withLock(func() {
				if !absent && slices.Contains(p.events, "delete") {
					t.Errorf("%s: the queue was deleted", text)
				}
			})
		})
	}
}

func TestDeleteEmptyKeepsNonEmptyRabbitMQQueue(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		p, c := newFakeBroker(t, "4.3.0")
		defer c.Close()
		p.withLock(func() { p.queueLength, p.noConsumers = 1, true })
		if err := DeleteEmpty(t.Context(), c, "q"); !errors.Is(err, ErrNotEmpty) || slices.Contains(p.takeEvents(), "delete") {
			t.Errorf("got %v, want the queue to be kept", err)
		}
	})
}

// RabbitMQ 4.3 ignores if-empty for a stream, and a stream's message count can be several seconds old.
func TestDeleteEmptyKeepsRabbitMQStream(t *testing.T) {
	for stream, want := range map[bool]error{true: ErrUnconditional, false: nil} {
		simtime.Test(t, func(t *testing.T) {
			p, c := newFakeBroker(t, "4.3.0")
			defer c.Close()
			p.withLock(func() { p.isStream, p.noConsumers = stream, true })
			err := DeleteEmpty(t.Context(), c, "q")
			if deleted := slices.Contains(p.takeEvents(), "delete"); !errors.Is(err, want) || deleted == stream {
				t.Errorf("stream %v: got %v, deleted %v", stream, err, deleted)
			}
		})
	}
}
