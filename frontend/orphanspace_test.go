package frontend

import (
	"context"
	"log/slog"
	"net"
	"path/filepath"
	"testing"
	"time"

	"warren/frontend/spool"
	"warren/internal/budget"
	"warren/mq"
)

func TestOrphansTakeShareOfFreeDiskDuringDiskAlarm(t *testing.T) {
	const size, fitting = 100 << 10, 3
	log := slog.New(slog.DiscardHandler)
	s := New(nil, Config{
		Spool:       spool.New(filepath.Join(t.TempDir(), "spool"), nil, log),
		SpareMemory: func() int64 { return 0 },
		FreeDisk:    func() uint64 { return (fitting*size + size/2) * orphanDiskDivisor },
	}, log)
	s.Block(mq.Alarm{Disk: true, Text: "low on disk"})

	q := orphanQueue{server: s}
	defer q.clear()
	for range 2 * fitting {
		q.push(&mq.Publish{Content: make([]byte, size), Origin: &mq.Origin{}})
	}
	if q.count != fitting {
		t.Errorf("%d messages were spooled, want %d", q.count, fitting)
	}
}

func TestOnlyNewConnectionsAreRefusedAtBoundOfOrphans(t *testing.T) {
	memory := budget.New(0)
	memory.Backstop().SetTotal(orphanOverheadDivisor * orphanSessionBytes)
	s := New(nil, Config{Budget: memory}, slog.New(slog.DiscardHandler))
	connect := func() *Conn {
		nc, _ := net.Pipe()
		return newConn(t.Context(), s, s.config.Load(), nc, "test", time.Time{})
	}
	expectWait := func(c *Conn, want error) {
		t.Helper()
		if err := c.onAlarm(t.Context(), func(context.Context) error { return nil }); err != want {
			t.Errorf("the wait for an alarm returned %v, want %v", err, want)
		}
	}

	established, published := connect(), s.countOrphanedSession()
	late := connect()
	expectWait(established, nil)
	expectWait(late, errNoOrphanSpace)

	published()
	expectWait(late, nil)
}
