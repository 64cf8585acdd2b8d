package frontend

import (
	"log/slog"
	"sync"
	"testing"
)

// notificationRecorder records the last state that a client was notified of.
type notificationRecorder struct {
	Client
	blocked bool
}

func (n *notificationRecorder) NotifyBlocked(blocked bool, _ string) { n.blocked = blocked }

// Concurrent changes must not leave "blocked" as the last notification of an unblocked connection, because
// the client would then wait forever.
func TestLastBlockNotificationMatchesState(t *testing.T) {
	s, client := New(nil, Config{}, slog.New(slog.DiscardHandler)), new(notificationRecorder)
	c := &Conn{server: s, client: client}
	s.register(c)
	for range 20_000 {
		var wg sync.WaitGroup
		wg.Go(func() { c.MarkBlocked("low on disk") })
		wg.Go(s.Unblock)
		wg.Wait()
		if client.blocked != c.blocked.Load() {
			t.Fatalf("last notification: blocked = %v, which differs from the connection's state", client.blocked)
		}
		s.Unblock()
	}
}
