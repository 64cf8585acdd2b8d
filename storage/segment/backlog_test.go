package segment

import (
	"bytes"
	"cmp"
	"testing"
	"time"

	"warren/internal/simtime"
	"warren/storage/vfs"
)

const testChunkBytes = 4 << 10

// newBacklogFixture returns a fixture whose budget is never reached, with a backlog of a thousand chunks.
func newBacklogFixture(t *testing.T, limited bool) *fixture {
	fx := newFixture(t, vfs.NewMem(), 1<<30)
	fx.pager.chunkBytes, fx.chunkBytes = testChunkBytes, testChunkBytes
	if limited {
		fx.pager.LimitBacklog()
	}
	fx.fill(1, 4000, testChunkBytes/4)
	return fx
}

func TestBacklogIsPagedOutWithinTheBudget(t *testing.T) {
	fx := newBacklogFixture(t, true)
	fx.pager.pageOutToLimits()
	if used := fx.pager.residentBytes.Load(); used > (backlogChunks+2)*testChunkBytes {
		t.Errorf("%d bytes are in memory, want at most the backlog limit", used)
	}
	for seq := uint64(1); seq <= 4000; seq++ {
		if r, _ := fx.fetch(1, seq); !bytes.Equal(r.Body, testBody(1, seq, testChunkBytes/4)) {
			t.Fatalf("message %d is missing or differs", seq)
		}
	}
}

func TestBacklogStaysInMemoryWithoutALimit(t *testing.T) {
	fx := newBacklogFixture(t, false)
	if fx.pager.pageOutToLimits(); fx.Paged(1) {
		t.Error("messages are paged out within the budget")
	}
}

func TestBacklogLimitSkipsReadersAndShortQueues(t *testing.T) {
	fx := newBacklogFixture(t, true)
	for q := uint64(2); q < 200; q++ {
		fx.fill(q, 3, testChunkBytes/4)
	}
	fx.Get(1, 1)
	fx.pager.pageOutToLimits()
	if _, ok := fx.Get(1, 5); !ok {
		t.Error("the reader's next chunk is paged out")
	}
	for q := uint64(2); q < 200; q++ {
		if fx.Paged(q) {
			t.Fatalf("the only chunk of queue %d was paged out", q)
		}
	}
}

// selectBacklogVictims walks the backlog ring under the owner's lock, so the ring's length must not depend on
// the number of queues.
func TestBacklogRingHasOnlyTheBacklog(t *testing.T) {
	fx := newBacklogFixture(t, true)
	for q := uint64(2); q < 200; q++ {
		fx.fill(q, 1, 16)
	}
	fx.Get(1, 1)
	fx.selectBacklogVictims(1) // the reader's two chunks leave the ring
	var inRing int64
	for h := fx.backlog.root.next; h != &fx.backlog.root; h = h.next {
		if inRing += h.bytes; !h.inBacklog {
			t.Fatalf("the ring has a chunk of queue %d that is not backlog", h.queue.id)
		}
	}
	if counted := fx.pager.backlogBytes.Load(); inRing != counted || counted == 0 {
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
	simtime.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		fs.Inject(func(op vfs.Op, _ string) error {
			if op == vfs.OpWrite {
				time.Sleep(time.Second / 2)
			}
			return nil
		})
		fx := newFixture(t, fs, cmp.Or(budget, 1<<30))
		fx.pager.chunkBytes, fx.chunkBytes, fx.pager.fileBytes = 256<<10, 256<<10, 8<<20
		if budget == 0 { // no budget is configured
			fx.pager.LimitBacklog()
		}
		fx.pager.wg.Go(fx.pager.writeLoop)
		defer fx.pager.Close()
		content, peak, queued := make([]byte, bigBodyBytes), int64(0), int64(0)
		for seq := uint64(1); seq <= messages; seq++ {
			fx.folder.WaitForPageOut()
			fx.fake.Lock()
			fx.Put(1, seq, 0, 0, 0, content)
			if sparse && seq%16 == 0 {
				fx.Put(2, seq, 0, 0, 0, content)
			}
			if seq > depth {
				fx.Drop(1, seq-depth, seq-depth)
			}
			queued = fx.Total()
			fx.fake.Unlock()
			peak = max(peak, fx.folder.Bytes())
		}
		if peak > 2*queued {
			t.Errorf("files take %d MiB for %d MiB of messages", peak>>20, queued>>20)
		}
	})
}

func TestGroupWithoutABacklogDoesNotWait(t *testing.T) {
	fx := newBacklogFixture(t, true)
	other, err := fx.pager.Folder("/groups/2/segments")
	if err != nil {
		t.Fatal(err)
	}
	other.NewStore(newFakeOwner()).Put(2, 1, 0, 0, 0, testBody(2, 1, 16))

	if !fx.folder.OverLimit() || other.OverLimit() {
		t.Errorf("OverLimit = %v for the group with the backlog, and %v for the other", fx.folder.OverLimit(), other.OverLimit())
	}
}
