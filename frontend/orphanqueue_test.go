package frontend

import (
	"bytes"
	"log/slog"
	"path/filepath"
	"testing"

	"warren/frontend/spool"
	"warren/mq"
)

func TestOrphansOverflowToSpoolInOrderUnlessDiskIsFull(t *testing.T) {
	const count, size = 10, 40 << 10
	log := slog.New(slog.DiscardHandler)
	s := New(nil, Config{
		Spool:       spool.New(filepath.Join(t.TempDir(), "spool"), nil, log),
		SpareMemory: func() int64 { return 3 * size * orphanMemoryDivisor },
	}, log)
	q := orphanQueue{server: s}
	numbered := func(n byte) *mq.Publish {
		return &mq.Publish{Content: bytes.Repeat([]byte{n}, size), Priority: n, Origin: &mq.Origin{}}
	}
	for n := range byte(count) {
		if !q.push(numbered(n)) {
			t.Fatalf("no space for message %d", n)
		}
	}
	s.Block(mq.Alarm{Disk: true, Text: "low on disk"})
	if q.push(numbered(count)) {
		t.Error("a message was spooled during a disk alarm")
	}
	for n := range byte(count) {
		head, headErr := q.peekHeader()
		content, err := q.peekContent()
		if headErr != nil || err != nil || head.Priority != n || !bytes.Equal(content, numbered(n).Content) {
			t.Fatalf("message %d differs: %+v, %v, %v", n, head, headErr, err)
		}
		q.pop()
	}
	memory, disk := s.orphanSpace.memoryBytes.Load(), s.orphanSpace.spoolBytes.Load()
	if memory != 0 || disk != 0 {
		t.Errorf("%d bytes of memory and %d of the disk are still counted", memory, disk)
	}
}
