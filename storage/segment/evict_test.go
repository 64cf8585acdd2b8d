package segment

import (
	"bytes"
	"errors"
	"log/slog"
	"path/filepath"
	"sync"
	"testing"

	"warren/storage/vfs"
)

// fillAndPageOut puts about 50 KiB of expiring messages into each queue, and pages them out.
func (fx *fixture) fillAndPageOut(queues uint64) {
	for q := uint64(1); q <= queues; q++ {
		fx.fill(q, 50, 1000)
	}
	fx.pageAllOut()
}

func TestReadsForManyQueuesStayWithinBudget(t *testing.T) {
	const budget, queues = 512 << 10, 100
	fx := newFixture(t, vfs.NewMem(), budget)
	fx.fillAndPageOut(queues)
	for q := uint64(1); q <= queues; q++ {
		fx.ResidentOrPrefetch(q, 1)
	}
	for reads := 0; len(fx.pager.reads) > 0; reads++ {
		if reads > 2*queues {
			t.Fatal("requested chunks were not loaded")
		}
		if !fx.pager.freeMemoryForRead() {
			t.Fatal("a chunk that its requester has not read blocks other reads")
		}
		fx.pager.readNext()
		if got := fx.pager.residentBytes.Load(); got > budget {
			t.Fatalf("%d bytes in memory, which exceeds the budget", got)
		}
	}
	if len(fx.fake.arrived) != queues {
		t.Errorf("Arrived called for only %d queues", len(fx.fake.arrived))
	}
}

func TestPrefetchDoesNotEvict(t *testing.T) {
	fx := newFixture(t, vfs.NewMem(), 2<<20)
	fx.fill(1, 10_000, 1000)
	fx.pageAllOut()
	fx.ResidentOrPrefetch(1, 1)
	for fx.pager.freeMemoryForRead() && fx.pager.readNext() {
	}
	if read := fx.pager.stats.chunksIn.Load(); read != 1 || fx.pager.residentBytes.Load() > 2<<20 {
		t.Fatalf("loaded %d chunks (%d bytes), want 1", read, fx.pager.residentBytes.Load())
	}
	if fx.ResidentOrPrefetch(1, 1025) || !fx.pager.freeMemoryForRead() || !fx.pager.readNext() || !fx.ResidentOrPrefetch(1, 1025) {
		t.Error("chunk not loaded on request after its prefetch was canceled")
	}
}

func TestOneChunkLoadsDespiteUnwrittenData(t *testing.T) {
	fx := newFixture(t, vfs.NewMem(), 256<<10)
	fx.fill(1, 2000, 1000)
	fx.pageAllOut()
	fx.fill(2, 2000, 1000)
	for seq := uint64(1); seq <= 2000; seq += 500 {
		if fx.ResidentOrPrefetch(1, seq) {
			continue
		}
		if !fx.pager.freeMemoryForRead() || !fx.pager.readNext() || !fx.ResidentOrPrefetch(1, seq) {
			t.Fatalf("message %d was not loaded", seq)
		}
	}
}

func TestPrefetchedChunkIsEvictable(t *testing.T) {
	fx := newFixture(t, vfs.NewMem(), 1100<<10)
	fx.fill(1, 3000, 1000)
	fx.pageAllOut()
	fx.ResidentOrPrefetch(1, 1)
	nextChunk := fx.pager.reads[0].queue.chunks[1]
	fx.pager.dropReads()
	nextChunk.loadState = loadNone
	fx.requestChunk(fx.queue(1), nextChunk, loadAhead)
	if !fx.pager.readNext() || nextChunk.mem == nil {
		t.Fatal("chunk was not prefetched")
	}
	fx.requestChunk(fx.queue(1), fx.queue(1).chunks[2], loadRequested)
	if !fx.pager.freeMemoryForRead() {
		t.Error("prefetched chunk was not evicted")
	}
}

func TestHeadExpiryKnownWhilePagedOut(t *testing.T) {
	fx := newFixture(t, vfs.NewMem(), 1<<20)
	fx.fillAndPageOut(3)
	fx.Drop(2, 1, 4)
	for q, want := range map[uint64]struct {
		ms    int64
		known bool
	}{1: {1, true}, 2: {0, false}, 3: {1, true}} {
		first := uint64(1)
		if q == 2 {
			first = 5
		}
		if ms, known := fx.Expiry(q, first); known != want.known || ms != want.ms {
			t.Errorf("queue %d: Expiry = %d, %v; want %+v", q, ms, known, want)
		}
	}
	if len(fx.pager.reads) != 1 {
		t.Errorf("pending reads = %d, want 1", len(fx.pager.reads))
	}
	if ms, known := fx.Expiry(1, 2); known {
		t.Errorf("Expiry of the second message = %d, want unknown", ms)
	}
}

// After every read, a priority queue needs the expiry of the first message of each priority. These messages
// may be in different chunks.
func TestRequestedExpiriesSurviveEviction(t *testing.T) {
	fx := newFixture(t, vfs.NewMem(), 1<<20)
	fx.fill(1, 3000, 1000)
	fx.pageAllOut()
	heads := []uint64{5, 1500, 2500}
	for reads := 0; ; reads++ {
		for _, seq := range heads {
			if ms, known := fx.Expiry(1, seq); known && ms != int64(seq) {
				t.Fatalf("message %d expires at %d", seq, ms)
			}
		}
		if len(fx.pager.reads) == 0 {
			return
		}
		if reads == len(heads) {
			t.Fatalf("chunks are still requested after %d reads", reads)
		}
		if !fx.pager.freeMemoryForRead() || !fx.pager.readNext() {
			t.Fatal("a requested chunk is not read")
		}
	}
}

func TestManyReadersShareLittleMemory(t *testing.T) {
	const queues, count, budget = 60, 200, 512 << 10
	p := NewPager(vfs.NewMem(), budget, 1<<30, testIndexOpts, slog.New(slog.DiscardHandler))
	defer p.Close()
	f, err := p.Folder(pagedDir)
	if err != nil {
		t.Fatal(err)
	}
	owner := &signalingOwner{fakeOwner: newFakeOwner()}
	owner.cond = sync.NewCond(&owner.fakeOwner.Mutex)
	s := f.NewStore(owner)
	for seq := uint64(1); seq <= count; seq++ {
		for q := uint64(1); q <= queues; q++ {
			owner.Lock()
			s.Put(q, seq, 0, 0, 0, testBody(q, seq, 1000))
			owner.Unlock()
			f.WaitForPageOut()
		}
	}
	var wg sync.WaitGroup
	for q := uint64(1); q <= queues; q++ {
		wg.Go(func() {
			owner.Lock()
			defer owner.Unlock()
			for seq := uint64(1); seq <= count; seq++ {
				for !s.ResidentOrPrefetch(q, seq) {
					owner.cond.Wait()
				}
				if r, ok := s.Get(q, seq); !ok || !bytes.Equal(r.Body, testBody(q, seq, 1000)) {
					t.Errorf("queue %d: message %d is missing or differs: %v", q, seq, owner.damaged)
					return
				}
				s.Drop(q, seq, seq)
			}
		})
	}
	wg.Wait()
	if st := p.Stats(); st.ChunksIn == 0 {
		t.Errorf("nothing was paged in: %+v", st)
	}
}

func TestFetchDoesNotLoadChunk(t *testing.T) {
	fs := vfs.NewMem()
	fx := newFixture(t, fs, 1<<20)
	fx.fill(1, 3000, 300)
	fx.pageAllOut()
	for _, seq := range []uint64{2, 1, 1024, 1025, 3000, 1500} {
		var got Record
		bodyBytes, pagedOut := fx.PagedOutSize(1, seq)
		fx.Fetch(1, seq, func(r Record) { got = r })
		fx.Drop(1, 2, 2)
		for fx.pager.readNext() {
		}
		if !pagedOut || bodyBytes != 300 || !bytes.Equal(got.Body, testBody(1, seq, 300)) || got.ExpiryMs != int64(seq) || got.Priority != uint8(seq) || got.Flags != 3 {
			t.Errorf("message %d: paged out %v, %d bytes, %+v", seq, pagedOut, bodyBytes, got)
		}
	}
	if fx.pager.residentBytes.Load() != 0 {
		t.Errorf("%d bytes stay in memory", fx.pager.residentBytes.Load())
	}
	for _, seq := range []uint64{2, 3001} { // one was dropped, the other never put
		if _, pagedOut := fx.PagedOutSize(1, seq); pagedOut {
			t.Errorf("missing message %d reported as paged out", seq)
		}
		fx.Fetch(1, seq, func(Record) { t.Errorf("Fetch returned missing message %d", seq) })
	}
	for fx.pager.readNext() {
	}
	fx.Fetch(1, 1, func(Record) { t.Error("Fetch returned a corrupt message") })
	f, err := fs.Edit(filepath.Join(pagedDir, fx.queues[1].chunks[0].file.name))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte("rubbish"), fileHeaderBytes+extentHeaderBytes+1024*indexEntryBytes); err != nil {
		t.Fatal(err)
	}
	for fx.pager.readNext() {
	}
	if !errors.Is(fx.fake.damaged, ErrDamaged) {
		t.Errorf("reported error = %v, want ErrDamaged", fx.fake.damaged)
	}
}

// stalledOwner is an Owner whose consumers cannot take the first message yet, so each dispatch requests it
// again.
type stalledOwner struct {
	*fakeOwner
	store *Store
}

func (o *stalledOwner) Arrived(q uint64) { o.store.ResidentOrPrefetch(q, 1) }

// The first chunks of the two queues do not fit in memory together. The Pager must not alternate between
// loading and evicting them forever.
func TestPrefetchDoesNotCauseEvictionLivelock(t *testing.T) {
	fx := newFixture(t, vfs.NewMem(), 7000)
	fx.owner = &stalledOwner{fx.fake, fx.Store}
	for i, sizes := range [][2]int{{4000, 3000}, {3000, 4000}, {3000, 1000}} {
		seq := uint64(i + 1)
		fx.Put(1, seq, 0, 0, 0, testBody(1, seq, sizes[0]))
		fx.Put(2, seq, 0, 0, 0, testBody(2, seq, sizes[1]))
		fx.pageAllOut() // seals the chunks
	}
	fx.ResidentOrPrefetch(1, 1)
	fx.ResidentOrPrefetch(2, 1)
	for reads := 0; fx.pager.freeMemoryForRead() && fx.pager.readNext(); reads++ {
		if reads == 100 {
			t.Fatalf("the pager still reads after %d chunks", reads)
		}
	}
}
