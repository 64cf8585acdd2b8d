package segment

import (
	"bytes"
	"cmp"
	"testing"
	"testing/synctest"
	"time"

	"warren/storage/vfs"
)

const testChunkBytes = 4 << 10

// newBacklogFixture returns a fixture whose budget is never reached, with a backlog of a thousand chunks.
func newBacklogFixture(t *testing.T, limited bool) *fixture {
	d := newFixture(t, vfs.NewMem(), 1<<30)
	d.pager.chunkBytes, d.chunkBytes = testChunkBytes, testChunkBytes
	if limited {
		d.pager.LimitBacklog()
	}
	d.fill(1, 4000, testChunkBytes/4)
	return d
}

func TestBacklogIsPagedOutWithinTheBudget(t *testing.T) {
	d := newBacklogFixture(t, true)
	d.pager.pageOutToLimits()
	if used := d.pager.residentBytes.Load(); used > (backlogChunks+2)*testChunkBytes {
		t.Errorf("%d bytes are in memory", used)
	}
	for seq := uint64(1); seq <= 4000; seq++ {
		if r, _ := d.fetch(1, seq); !bytes.Equal(r.Body, body(1, seq, testChunkBytes/4)) {
			t.Fatalf("message %d is missing or differs", seq)
		}
	}
}

func TestBacklogStaysInMemoryWithoutALimit(t *testing.T) {
	d := newBacklogFixture(t, false)
	if d.pager.pageOutToLimits(); d.Paged(1) {
		t.Error("messages are paged out within the budget")
	}
}

func TestBacklogLimitSkipsReadersAndShortQueues(t *testing.T) {
	d := newBacklogFixture(t, true)
	for q := uint64(2); q < 200; q++ {
		d.fill(q, 3, testChunkBytes/4)
	}
	d.Get(1, 1)
	d.pager.pageOutToLimits()
	if _, ok := d.Get(1, 5); !ok {
		t.Error("the reader's next chunk is paged out")
	}
	for q := uint64(2); q < 200; q++ {
		if d.Paged(q) {
			t.Fatalf("queue %d has one chunk, which is paged out", q)
		}
	}
}

// selectBacklogVictims walks the backlog ring under the owner's lock, so the ring's length must not depend on
// the number of queues.
func TestBacklogRingHasOnlyTheBacklog(t *testing.T) {
	d := newBacklogFixture(t, true)
	for q := uint64(2); q < 200; q++ {
		d.fill(q, 1, 16)
	}
	d.Get(1, 1)
	d.selectBacklogVictims(1) // the reader's two chunks leave the ring
	var inRing int64
	for h := d.backlog.root.next; h != &d.backlog.root; h = h.next {
		if inRing += h.bytes; !h.inBacklog {
			t.Fatalf("the ring has a chunk of queue %d that is not backlog", h.queue.id)
		}
	}
	if counted := d.pager.backlogBytes.Load(); inRing != counted || counted == 0 {
		t.Errorf("the ring has %d bytes, and the pager counts %d", inRing, counted)
	}
}

// A replica that applies entries faster than its disk writes never gets its backlog under the limit, so the
// page-out loop never ends. Disk space must be freed nevertheless.
func TestDiskSpaceFreedDuringContinuousPageOut(t *testing.T) {
	t.Run("consumed files", func(t *testing.T) { runWithSlowDisk(t, 0, false) })
	t.Run("sparse files", func(t *testing.T) { runWithSlowDisk(t, 0, true) })
	t.Run("sparse files over the budget", func(t *testing.T) { runWithSlowDisk(t, 8<<20, true) })
}

// runWithSlowDisk passes messages through a queue of constant depth. If sparse is set, a second queue keeps a
// few messages in every file.
func runWithSlowDisk(t *testing.T, budget int64, sparse bool) {
	const messages, depth = 2560, 320 // 160 MiB and 20 MiB
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		fs.Inject(func(op vfs.Op, _ string) error {
			if op == vfs.OpWrite {
				time.Sleep(time.Second / 2)
			}
			return nil
		})
		d := newFixture(t, fs, cmp.Or(budget, 1<<30))
		d.pager.chunkBytes, d.chunkBytes, d.pager.fileBytes = 256<<10, 256<<10, 8<<20
		if budget == 0 { // no budget is configured
			d.pager.LimitBacklog()
		}
		d.pager.wg.Go(d.pager.writeLoop)
		defer d.pager.Close()
		content, peak, queued := make([]byte, bigBodyBytes), int64(0), int64(0)
		for seq := uint64(1); seq <= messages; seq++ {
			d.folder.WaitForPageOut()
			d.fake.Lock()
			d.Put(1, seq, 0, 0, 0, content)
			if sparse && seq%16 == 0 {
				d.Put(2, seq, 0, 0, 0, content)
			}
			if seq > depth {
				d.Drop(1, seq-depth, seq-depth)
			}
			queued = d.Total()
			d.fake.Unlock()
			peak = max(peak, d.folder.Bytes())
		}
		if peak > 2*queued {
			t.Errorf("files take %d MiB for %d MiB of messages", peak>>20, queued>>20)
		}
	})
}
