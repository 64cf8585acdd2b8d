package segment

import (
	"bytes"
	"testing"

	"warren/storage/vfs"
)

const testChunkBytes = 4 << 10

// newBacklogDesk returns a desk whose budget is never reached, with a backlog of a thousand chunks.
func newBacklogDesk(t *testing.T, limited bool) *desk {
	d := newDesk(t, vfs.NewMem(), 1<<30)
	d.pager.chunkBytes, d.chunkBytes = testChunkBytes, testChunkBytes
	if limited {
		d.pager.LimitBacklog()
	}
	d.fill(1, 4000, testChunkBytes/4)
	return d
}

func TestBacklogIsPagedOutWithinTheBudget(t *testing.T) {
	d := newBacklogDesk(t, true)
	d.pager.shrink()
	if hot := d.pager.hot.Load(); hot > (backlogChunks+2)*testChunkBytes {
		t.Errorf("%d bytes are in memory", hot)
	}
	for seq := uint64(1); seq <= 4000; seq++ {
		if r, _ := d.fetch(1, seq); !bytes.Equal(r.Body, body(1, seq, testChunkBytes/4)) {
			t.Fatalf("message %d is missing or differs", seq)
		}
	}
}

func TestBacklogStaysInMemoryWithoutALimit(t *testing.T) {
	d := newBacklogDesk(t, false)
	if d.pager.shrink(); d.Paged(1) {
		t.Error("messages are paged out within the budget")
	}
}

func TestBacklogLimitSparesReadersAndShortQueues(t *testing.T) {
	d := newBacklogDesk(t, true)
	for q := uint64(2); q < 200; q++ {
		d.fill(q, 3, testChunkBytes/4)
	}
	d.Get(1, 1)
	d.pager.shrink()
	if _, here := d.Get(1, 5); !here {
		t.Error("the reader's next chunk is paged out")
	}
	for q := uint64(2); q < 200; q++ {
		if d.Paged(q) {
			t.Fatalf("queue %d has one chunk, which is paged out", q)
		}
	}
}

// backlogVictims visits this ring under the owner's lock, so its length must not depend on the number of queues.
func TestBacklogRingHasOnlyTheBacklog(t *testing.T) {
	d := newBacklogDesk(t, true)
	for q := uint64(2); q < 200; q++ {
		d.fill(q, 1, 16)
	}
	d.Get(1, 1)
	d.backlogVictims(1) // the reader's two chunks leave the ring
	var inRing int64
	for h := d.backlog.root.next; h != &d.backlog.root; h = h.next {
		if inRing += h.bytes; !h.backlog {
			t.Fatalf("the ring has a chunk of queue %d that is no backlog", h.queue.id)
		}
	}
	if counted := d.pager.backlog.Load(); inRing != counted || counted == 0 {
		t.Errorf("the ring has %d bytes, and the pager counts %d", inRing, counted)
	}
}
