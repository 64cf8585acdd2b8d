package frontend

import (
	"cmp"
	"log/slog"
	"net"
	"testing"
	"time"

	"warren/internal/budget"
	"warren/internal/simtime"
)

// channelHandler blocks until the test receives each item.
type channelHandler chan int

func (h channelHandler) HandleBacklogItem(n int) { h <- n }
func (channelHandler) FlushBacklog()             {}

func newPipeConn(t *testing.T, s *Server, protocol string) *Conn {
	server, _ := net.Pipe()
	return newConn(t.Context(), s, s.config.Load(), server, protocol, time.Time{})
}

func TestBacklogQueuesShareTheLimitOfTheirConnection(t *testing.T) {
	const limit = 100 << 10
	for _, end := range []string{"other queue advances", "own queue advances", "connection closes", "socket fails"} {
		t.Run(end, func(t *testing.T) {
			simtime.Test(t, func(t *testing.T) {
				memory := budget.New(1 << 30)
				c := newPipeConn(t, New(nil, Config{Budget: memory}, slog.New(slog.DiscardHandler)), "test")
				var own, other BacklogQueue[int]
				ownItems, otherItems := make(channelHandler), make(channelHandler)
				own.Init(c, ownItems)
				other.Init(c, otherItems)
				other.Add(1, limit)
				own.Add(2, 1)
				delays := map[string]time.Duration{end: time.Second}
				after := func(event string, f func()) { time.AfterFunc(cmp.Or(delays[event], time.Hour), f) }
				after("other queue advances", func() { <-otherItems })
				after("own queue advances", func() { <-ownItems })
				after("connection closes", c.Interrupt)
				after("socket fails", c.LiftBacklogLimit)

				start, flushed := time.Now(), false
				own.AwaitSpace(limit, func() { flushed = true })
				if time.Since(start) != time.Second || !flushed {
					t.Errorf("the reader waited for %v, want 1s; flushed: %t", time.Since(start), flushed)
				}
				c.AwaitBacklog()
				if used := memory.Account(budget.Backlogs).Used(); used != 0 {
					t.Errorf("%d bytes stay reserved", used)
				}
			})
		})
	}
}
