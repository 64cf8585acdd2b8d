package segment

import (
	"bytes"
	"log/slog"
	"testing"

	"warren/internal/buffer"
	"warren/internal/costtest"
	"warren/storage/vfs"
)

func (s *Store) reuseAllBlocks() {
	s.ShareBlocks(new(buffer.Pool))
	s.ReuseEvictedBlocks()
}

func TestPagingManyQueuesLeavesLittleGarbage(t *testing.T) {
	const queues, rounds, bodyBytes = 40, 20, 60_000
	p := newPager(vfs.OS{}, 1<<20, testIndexOpts, slog.New(slog.DiscardHandler))
	folder, err := p.Folder(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	s := folder.NewStore(newFakeOwner())
	s.reuseAllBlocks()
	defer p.removeUnusedFiles()
	defer folder.Close()
	defer s.Close()

	allocatedForEach := func(step func(q, seq uint64)) int64 {
		return costtest.AllocatedBytes(func() {
			for i := range uint64(queues * rounds) {
				step(1+i%queues, 1+i/queues)
			}
		}) / (queues * rounds)
	}
	body := make([]byte, bodyBytes)
	written := allocatedForEach(func(q, seq uint64) {
		s.Put(q, seq, 0, 0, 0, body)
		p.pageOutToLimits()
	})
	read := allocatedForEach(func(q, seq uint64) {
		for !s.ResidentOrPrefetch(q, seq) {
			p.readNext()
		}
		s.Drop(q, seq, seq)
	})

	// Without reuse, these are two bodies and one. With the race detector, a pool loses a quarter of its buffers.
	if written > bodyBytes*5/4 || read > bodyBytes*2/3 {
		t.Errorf("paging out a body of %d bytes allocates %d, and loading it %d", bodyBytes, written, read)
	}
}

func TestReusedBlocksAreNotThoseOfReaders(t *testing.T) {
	const bodyBytes = 10_000
	readers := map[string]func(fx *fixture) (body func() []byte){
		"Get": func(fx *fixture) func() []byte {
			r, _ := fx.Get(1, 1)
			return func() []byte { return r.Body }
		},
		"UncachedRead": func(fx *fixture) func() []byte {
			read, _, _ := fx.UncachedRead(1, 1, false)
			return func() []byte { return read.Record(1).Body }
		},
	}
	for name, startReading := range readers {
		for _, wasPagedOut := range []bool{false, true} {
			fx := newFixture(t, vfs.NewMem(), 1<<20)
			fx.reuseAllBlocks()
			fx.fill(1, 1, bodyBytes)
			if wasPagedOut {
				fx.pageAllOut()
				fx.ResidentOrPrefetch(1, 1)
				fx.pager.readNext()
			}

			body := startReading(fx)
			fx.pageAllOut()
			fx.fill(2, 1, bodyBytes*2/5)
			fx.fill(3, 1, bodyBytes)
			if !bytes.Equal(body(), testBody(1, 1, bodyBytes)) {
				t.Errorf("%s: the body has changed; loaded from disk = %v", name, wasPagedOut)
			}
		}
	}
}
