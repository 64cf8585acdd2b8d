package alarm

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"warren/internal/budget"
	"warren/internal/simtime"
	"warren/mq"
)

// container is a Monitor whose measurements, in MiB, the test sets.
type container struct {
	*Monitor
	total, used, sockets atomic.Uint64
}

func startContainer(t *testing.T, watermark float64) *container {
	c := &container{}
	c.total.Store(1000)
	c.Monitor = &Monitor{
		slog:        slog.New(slog.DiscardHandler),
		wake:        make(chan struct{}, 1),
		totalMemory: 1000 << 20,
		Budget:      budget.New(0),
		MemoryUsed:  func() (uint64, bool) { return c.used.Load() << 20, true },
		SocketBytes: func() uint64 { return c.sockets.Load() << 20 },
		TotalMemory: func() uint64 { return c.total.Load() << 20 },
		meter:       meterOf(t, func() (uint64, uint64, bool) { return 0, 0, false }),
	}
	c.setMemoryLimit(watermark, 0)
	go c.Run(t.Context(), func(mq.Alarm) {})
	return c
}

func (c *container) expect(t *testing.T, alarm, backstop bool) {
	t.Helper()
	time.Sleep(2 * totalCheckInterval)
	raised, _ := c.Raised()
	if engaged := c.Budget.Backstop().Engaged(); raised != alarm || engaged != backstop {
		t.Errorf("alarm %v, backstop %v; want %v, %v", raised, engaged, alarm, backstop)
	}
}

func TestSocketsEngageBackstopButRaiseNoAlarm(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		c := startContainer(t, 0.6)
		c.used.Store(400)
		c.sockets.Store(450)
		c.expect(t, false, true)
		c.sockets.Store(390)
		c.expect(t, false, true)
		c.sockets.Store(100)
		c.expect(t, false, false)
	})
}

func TestWatermarkOfZeroBlocksOnlyPublishers(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		c := startContainer(t, 0)
		c.used.Store(700)
		c.expect(t, true, false)
	})
}

func TestLimitsFollowContainer(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		c := startContainer(t, 0.6)
		bodies := c.Budget.Account(budget.Bodies)
		before := bodies.Limit()
		c.used.Store(450)
		c.total.Store(500)
		c.expect(t, true, true)
		if bodies.Limit() > before/2 {
			t.Errorf("the share of bodies went from %d to %d bytes", before, bodies.Limit())
		}
		c.total.Store(2000)
		c.expect(t, false, false)
		if memory, disk, backstop := c.Engagements(); memory != 1 || disk != 0 || backstop != 1 {
			t.Errorf("%d memory alarms, %d disk alarms and %d backstops; want 1, 0 and 1", memory, disk, backstop)
		}
		if got := c.SpareMemory() >> 20; got != 1600-450 {
			t.Errorf("%d MiB are spare", got)
		}
	})
}

func TestMemoryOfUnknownHolderShrinksAccountsAndThenStopsAdmission(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		c := startContainer(t, 0.6)
		publishes, backstop := c.Budget.Account(budget.Publishes), c.Budget.Backstop()
		share := publishes.Limit()
		for _, step := range []struct {
			usedMiB uint64
			limit   int64
			admits  bool
		}{{600, share, true}, {725, 25 << 20, true}, {790, share / 2, true}, {810, share / 2, false}, {500, share, true}} {
			c.used.Store(step.usedMiB)
			time.Sleep(totalCheckInterval)
			admits := backstop.Admit(t.Context())
			if publishes.Limit() != step.limit || admits != step.admits {
				t.Errorf("limit %d, admits %t; want %+v", publishes.Limit(), admits, step)
			}
		}
	})
}
