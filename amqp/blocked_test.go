package amqp

import (
	"log/slog"
	"sync"
	"testing"

	"warren/amqp/wire"
)

// A client that believes that it is blocked may wait for ever.
func TestWhatAClientHearsLastOfAnAlarmIsWhatHolds(t *testing.T) {
	s := New(nil, Config{}, slog.New(slog.DiscardHandler))
	c := &conn{server: s, out: newOutbox(new(sync.Pool)), caps: capabilities{connectionBlocked: true}}
	c.running.Store(true)
	s.conns[c] = struct{}{}
	for range 20_000 {
		var both sync.WaitGroup
		both.Go(func() { c.heldBack("low on disk") })
		both.Go(s.Unblock)
		both.Wait()
		said := c.out.items
		if _, blocked := said[len(said)-1].method.(*wire.ConnectionBlocked); blocked != c.toldOf.Load() {
			t.Fatalf("of %d methods the last one says that it is blocked: %v; it is: %v", len(said), blocked, !blocked)
		}
		s.Unblock()
		c.out.items = said[:0]
	}
}
