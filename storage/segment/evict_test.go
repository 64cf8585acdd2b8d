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

// fillMany puts about 50 KiB of expiring messages into each queue, and pages them out.
func (d *fixture) fillMany(queues uint64) {
	for q := uint64(1); q <= queues; q++ {
		d.fill(q, 50, 1000)
	}
	d.pageAllOut()
}

func TestReadsForManyQueuesStayWithinBudget(t *testing.T) {
	const budget, queues = 512 << 10, 100
	d := newFixture(t, vfs.NewMem(), budget)
	d.fillMany(queues)
	for q := uint64(1); q <= queues; q++ {
		d.ResidentOrPrefetch(q, 1)
	}
	for turns := 0; len(d.pager.reads) > 0; turns++ {
		if turns > 2*queues {
			t.Fatal("requested chunks were not loaded")
		}
		if !d.pager.freeMemoryForRead() {
			t.Fatal("a chunk that its requester has not read blocks other reads")
		}
		d.pager.readNext()
		if got := d.pager.residentBytes.Load(); got > budget {
			t.Fatalf("%d bytes in memory", got)
		}
	}
	if len(d.fake.arrived) != queues {
		t.Errorf("Arrived called for only %d queues", len(d.fake.arrived))
	}
}

func TestPrefetchDoesNotEvict(t *testing.T) {
	d := newFixture(t, vfs.NewMem(), 2<<20)
	d.fill(1, 10_000, 1000)
	d.pageAllOut()
	d.ResidentOrPrefetch(1, 1)
	for d.pager.freeMemoryForRead() && d.pager.readNext() {
	}
	if read := d.pager.stats.chunksIn.Load(); read != 1 || d.pager.residentBytes.Load() > 2<<20 {
		t.Fatalf("loaded %d chunks (%d bytes), want 1", read, d.pager.residentBytes.Load())
	}
	if d.ResidentOrPrefetch(1, 1025) || !d.pager.freeMemoryForRead() || !d.pager.readNext() || !d.ResidentOrPrefetch(1, 1025) {
		t.Error("chunk not loaded on request after its prefetch was canceled")
	}
}

func TestOneChunkLoadsDespiteUnwrittenData(t *testing.T) {
	d := newFixture(t, vfs.NewMem(), 256<<10)
	d.fill(1, 2000, 1000)
	d.pageAllOut()
	d.fill(2, 2000, 1000)
	for seq := uint64(1); seq <= 2000; seq += 500 {
		if d.ResidentOrPrefetch(1, seq) {
			continue
		}
		if !d.pager.freeMemoryForRead() || !d.pager.readNext() || !d.ResidentOrPrefetch(1, seq) {
			t.Fatalf("message %d was not loaded", seq)
		}
	}
}

func TestPrefetchedChunkIsEvictable(t *testing.T) {
	d := newFixture(t, vfs.NewMem(), 1100<<10)
	d.fill(1, 3000, 1000)
	d.pageAllOut()
	d.ResidentOrPrefetch(1, 1)
	ahead := d.pager.reads[0].queue.chunks[1]
	d.pager.dropReads()
	ahead.loadState = loadNone
	d.requestChunk(d.queue(1), ahead, loadAhead)
	if !d.pager.readNext() || ahead.mem == nil {
		t.Fatal("chunk was not prefetched")
	}
	d.requestChunk(d.queue(1), d.queue(1).chunks[2], loadRequested)
	if !d.pager.freeMemoryForRead() {
		t.Error("prefetched chunk was not evicted")
	}
}

func TestHeadExpiryKnownWhilePagedOut(t *testing.T) {
	d := newFixture(t, vfs.NewMem(), 1<<20)
	d.fillMany(3)
	d.Drop(2, 1, 4)
	for q, want := range map[uint64]struct {
		ms    int64
		known bool
	}{1: {1, true}, 2: {0, false}, 3: {1, true}} {
		first := uint64(1)
		if q == 2 {
			first = 5
		}
		if ms, known := d.Expiry(q, first); known != want.known || ms != want.ms {
			t.Errorf("queue %d: %d, %v", q, ms, known)
		}
	}
	if len(d.pager.reads) != 1 {
		t.Errorf("pending reads = %d, want 1", len(d.pager.reads))
	}
	if ms, known := d.Expiry(1, 2); known {
		t.Errorf("Expiry of the second message = %d, want unknown", ms)
	}
}

// After every read, a priority queue needs the expiry of the first message of each priority. These messages
// may be in different chunks.
func TestRequestedExpiriesSurviveEviction(t *testing.T) {
	d := newFixture(t, vfs.NewMem(), 1<<20)
	d.fill(1, 3000, 1000)
	d.pageAllOut()
	heads := []uint64{5, 1500, 2500}
	for reads := 0; ; reads++ {
		for _, seq := range heads {
			if ms, known := d.Expiry(1, seq); known && ms != int64(seq) {
				t.Fatalf("message %d expires at %d", seq, ms)
			}
		}
		if len(d.pager.reads) == 0 {
			return
		}
		if reads == len(heads) {
			t.Fatalf("chunks are still requested after %d reads", reads)
		}
		if !d.pager.freeMemoryForRead() || !d.pager.readNext() {
			t.Fatal("a requested chunk is not read")
		}
	}
}

// Many queues are read concurrently, with memory for only a few chunks.
func TestManyReadersShareLittleMemory(t *testing.T) {
	const queues, count, budget = 60, 200, 512 << 10
	p := NewPager(vfs.NewMem(), budget, 1<<30, testIndexOpts, slog.New(slog.DiscardHandler))
	defer p.Close()
	f, err := p.Folder(pagedDir)
	if err != nil {
		t.Fatal(err)
	}
	e := &signalingOwner{fakeOwner: newFakeOwner()}
	e.cond = sync.NewCond(&e.fakeOwner.Mutex)
	s := f.NewStore(e)
	for seq := uint64(1); seq <= count; seq++ {
		for q := uint64(1); q <= queues; q++ {
			e.Lock()
			s.Put(q, seq, 0, 0, 0, body(q, seq, 1000))
			e.Unlock()
			f.WaitForPageOut()
		}
	}
	var wg sync.WaitGroup
	for q := uint64(1); q <= queues; q++ {
		wg.Go(func() {
			e.Lock()
			defer e.Unlock()
			for seq := uint64(1); seq <= count; seq++ {
				for !s.ResidentOrPrefetch(q, seq) {
					e.cond.Wait()
				}
				if r, ok := s.Get(q, seq); !ok || !bytes.Equal(r.Body, body(q, seq, 1000)) {
					t.Errorf("queue %d: message %d is missing or differs: %v", q, seq, e.damaged)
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
	d := newFixture(t, fs, 1<<20)
	d.fill(1, 3000, 300)
	d.pageAllOut()
	for _, seq := range []uint64{2, 1, 1024, 1025, 3000, 1500} {
		var got Record
		bodyBytes, pagedOut := d.PagedOutSize(1, seq)
		d.Fetch(1, seq, func(r Record) { got = r })
		d.Drop(1, 2, 2)
		for d.pager.readNext() {
		}
		if !pagedOut || bodyBytes != 300 || !bytes.Equal(got.Body, body(1, seq, 300)) || got.ExpiryMs != int64(seq) || got.Priority != uint8(seq) || got.Flags != 3 {
			t.Errorf("message %d: paged out %v, %d bytes, %+v", seq, pagedOut, bodyBytes, got)
		}
	}
	if d.pager.residentBytes.Load() != 0 {
		t.Errorf("%d bytes stay in memory", d.pager.residentBytes.Load())
	}
	for _, seq := range []uint64{2, 3001} { // one was dropped, the other never put
		if _, pagedOut := d.PagedOutSize(1, seq); pagedOut {
			t.Errorf("missing message %d reported as paged out", seq)
		}
		d.Fetch(1, seq, func(Record) { t.Errorf("Fetch returned missing message %d", seq) })
	}
	for d.pager.readNext() {
	}
	d.Fetch(1, 1, func(Record) { t.Error("Fetch returned a corrupt message") })
	f, err := fs.Edit(filepath.Join(pagedDir, d.queues[1].chunks[0].file.name))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte("rubbish"), fileHeaderBytes+extentHeaderBytes+1024*indexEntryBytes); err != nil {
		t.Fatal(err)
	}
	for d.pager.readNext() {
	}
	if !errors.Is(d.fake.damaged, ErrDamaged) {
		t.Errorf("damaged: %v", d.fake.damaged)
	}
}

// stalledOwner is an Owner whose consumers cannot take the first message yet, so each dispatch requests it
// again.
type stalledOwner struct {
	*fakeOwner
	store *Store
}

func (e *stalledOwner) Arrived(q uint64) { e.store.ResidentOrPrefetch(q, 1) }

// The first chunks of the two queues do not fit in memory together. The Pager must not alternate between
// loading and evicting them forever.
func TestPrefetchDoesNotCauseEvictionLivelock(t *testing.T) {
	d := newFixture(t, vfs.NewMem(), 7000)
	d.owner = &stalledOwner{d.fake, d.Store}
	for i, sizes := range [][2]int{{4000, 3000}, {3000, 4000}, {3000, 1000}} {
		seq := uint64(i + 1)
		d.Put(1, seq, 0, 0, 0, body(1, seq, sizes[0]))
		d.Put(2, seq, 0, 0, 0, body(2, seq, sizes[1]))
		d.pageAllOut() // seals the chunks
	}
	d.ResidentOrPrefetch(1, 1)
	d.ResidentOrPrefetch(2, 1)
	for reads := 0; d.pager.freeMemoryForRead() && d.pager.readNext(); reads++ {
		if reads == 100 {
			t.Fatalf("the pager still reads after %d chunks", reads)
		}
	}
}
