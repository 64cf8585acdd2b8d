package segment

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"warren/internal/simtime"
	"warren/storage/vfs"
)

func TestPagingStoreMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		fs := vfs.NewMem()
		fx, m, highest := newFixture(t, fs, 1<<20), model{}, map[uint64]uint64{}
		fx.pager.fileBytes = 1 << 20
		fx.pager.backlogBytesMax.Store(rapid.SampledFrom([]int64{0, 1, 300 << 10}).Draw(t, "backlog"))
		type captured struct {
			view *View
			want model
		}
		var views []captured
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			q := rapid.Uint64Range(1, shareQueuesMin+1).Draw(t, "queue")
			switch rapid.IntRange(0, 19).Draw(t, "step") {
			case 17, 18, 19:
				seq := rapid.Uint64Range(1, highest[q]+1).Draw(t, "scattered")
				got, ok := fx.await(fx.ResidentOrFetch, q, seq)
				want, wantOK := m[q][seq]
				if ok != wantOK || !bytes.Equal(got.Body, want.Body) {
					t.Fatalf("queue %d seq %d: found = %v, want %v, or the message differs", q, seq, ok, wantOK)
				}
			case 14, 15, 16:
				fx.putRandomFanout(t, m, highest)
			case 13:
				if len(views) > 0 {
					p := views[rapid.IntRange(0, len(views)-1).Draw(t, "view")]
					fx.checkSaved(t, fs, p.view, p.want)
				}
			case 0, 1, 2:
				highest[q] = fx.putRandomRun(t, m, q, highest[q])
			case 3, 4, 5:
				first := rapid.Uint64Range(0, highest[q]+2).Draw(t, "first")
				last := first + uint64(rapid.SampledFrom([]int{0, 1, 5, 900, 5000}).Draw(t, "length"))
				fx.Drop(q, first, last)
				for seq := range m[q] {
					if seq >= first && seq <= last {
						delete(m[q], seq)
					}
				}
			case 6, 7:
				fx.pager.pageOutToLimits()
			case 8:
				fx.pageAllOut()
			case 9:
				views = append(views, captured{fx.View(), m.clone()})
			case 10:
				seq := rapid.Uint64Range(1, highest[q]+1).Draw(t, "get")
				got, ok := fx.fetch(q, seq)
				ms, known := fx.Expiry(q, seq)
				if want, wantOK := m[q][seq]; ok != wantOK || !bytes.Equal(got.Body, want.Body) || !known || ms != want.ExpiryMs {
					t.Fatalf("queue %d seq %d: found = %v, want %v, or the message differs", q, seq, ok, wantOK)
				}
			case 11:
				fx.pager.compactOneFile()
				fx.pager.removeUnusedFiles()
			case 12:
				fx.DropQueue(q)
				delete(m, q)
				highest[q] = 0
			}
		}
		fx.checkAttrs(t, m)
		fx.checkScan(t, m)
		for _, p := range views {
			p.want.checkView(t, p.view)
			p.view.Release()
		}
		fx.checkAll(t, m, highest)
		fx.checkEmptied(t, fs, highest)
	})
}

// putRandomRun puts a run of messages above last, and returns the new last one.
func (fx *fixture) putRandomRun(t *rapid.T, m model, q, last uint64) uint64 {
	n := rapid.IntRange(1, 700).Draw(t, "run")
	size := rapid.SampledFrom([]int{0, 1, 30, 1000, 3000, bigBodyBytes, 3 * ioBytesMax}).Draw(t, "size")
	if size >= bigBodyBytes {
		n = min(n, 2)
	}
	seq := last + rapid.Uint64Range(1, 3).Draw(t, "gap")
	attrMask := rapid.SampledFrom([]uint8{0, 0xff}).Draw(t, "mixed")
	for range n {
		r := Record{Flags: uint8(seq) & attrMask, Priority: uint8(seq) & attrMask, ExpiryMs: int64(seq % 2), Body: testBody(q, seq, size)}
		fx.Put(q, seq, r.Flags, r.Priority, r.ExpiryMs, r.Body)
		m.put(q, seq, r)
		seq++
	}
	return seq - 1
}

func TestPagedOutChunkRetainsNoMemory(t *testing.T) {
	fx := newFixture(t, vfs.NewMem(), 1<<20)
	fx.fill(1, 100_000, 100)
	fx.pageAllOut()
	if got := fx.pager.residentBytes.Load(); got != 0 {
		t.Errorf("%d bytes are still in memory", got)
	}
	q := fx.queues[1]
	for _, c := range q.chunks {
		if c.mem != nil || c.deadSlots != nil {
			t.Fatalf("chunk at %d retains memory", c.first)
		}
	}
	if got := testing.AllocsPerRun(1000, func() { fx.ResidentOrPrefetch(1, 1) }); got != 0 {
		t.Errorf("a repeated request allocates %v times", got)
	}
}

func TestMemoryStaysWithinTheBudget(t *testing.T) {
	const budget = 4 << 20
	fx := newFixture(t, vfs.NewMem(), budget)
	for seq := uint64(1); seq <= 50_000; seq++ {
		fx.Put(seq%7, seq, 0, 0, 0, testBody(1, seq, 1000))
		if fx.pager.residentBytes.Load() > budget {
			fx.pager.pageOutToLimits()
		}
		if got := fx.pager.residentBytes.Load(); got > budget {
			t.Fatalf("%d bytes in memory after message %d", got, seq)
		}
	}
	for seq := uint64(1); seq <= 50_000; seq++ {
		r, ok := fx.fetch(seq%7, seq)
		if !ok || !bytes.Equal(r.Body, testBody(1, seq, 1000)) {
			t.Fatalf("message %d is not there or differs: %v", seq, fx.fake.damaged)
		}
		fx.pager.pageOutToLimits()
	}
}

func TestFollowingChunksArePrefetched(t *testing.T) {
	fx := newFixture(t, vfs.NewMem(), 8<<20)
	fx.fill(1, 10_000, 1000)
	fx.pageAllOut()
	if fx.ResidentOrPrefetch(1, 1) {
		t.Fatal("paged-out message reported as resident")
	}
	for fx.pager.readNext() {
	}
	if read := fx.pager.stats.chunksIn.Load(); read != 1+prefetchChunks || fx.fake.arrived[1] != 1 {
		t.Errorf("chunks read = %d, Arrived calls = %d", read, fx.fake.arrived[1])
	}
	for seq := uint64(1); seq <= 3000; seq++ {
		if !fx.ResidentOrPrefetch(1, seq) {
			t.Fatalf("message %d is not resident", seq)
		}
	}
}

func TestReaderChunksPagedOutLast(t *testing.T) {
	fx := newFixture(t, vfs.NewMem(), 4<<20)
	fx.fill(1, 20_000, 1000)
	fx.Get(1, 1)
	fx.pager.pageOutToLimits()
	if !fx.Paged(1) {
		t.Fatal("nothing was paged out")
	}
	for _, seq := range []uint64{1, 1500} {
		if _, ok := fx.Get(1, seq); !ok {
			t.Errorf("message %d, near the reader, was paged out", seq)
		}
	}
	if _, ok := fx.Get(1, 5000); ok {
		t.Error("message 5000 was not paged out")
	}
}

// Each byte of an extent is corrupted in turn, and no wrong message is ever returned.
func TestExtentBitFlipIsDetected(t *testing.T) {
	fs := vfs.NewMem()
	fx := newFixture(t, fs, 1<<20)
	fx.fill(1, 5, 40)
	fx.pageAllOut()
	name := filepath.Join(pagedDir, fx.folder.pageWriter.current.name)
	f, err := fs.Edit(name)
	if err != nil {
		t.Fatal(err)
	}
	original := make([]byte, fx.folder.pageWriter.current.size.Load())
	if _, err := f.ReadAt(original, 0); err != nil {
		t.Fatal(err)
	}
	c := fx.queues[1].chunks[0]
	detected, scratch := 0, []byte(nil)
	for offset := fileHeaderBytes; offset < len(original); offset++ {
		flipped := []byte{original[offset] ^ 0x10}
		if _, err := f.WriteAt(flipped, int64(offset)); err != nil {
			t.Fatal(err)
		}
		v := c.capture()
		l, err := v.load(1)
		if err == nil {
			for i := range l.recs {
				if r := l.recs[i].record(l.blocks); !bytes.Equal(r.Body, testBody(1, uint64(i)+1, 40)) || r.ExpiryMs != int64(i)+1 {
					t.Fatalf("byte %d: a wrong message was served", offset)
				}
			}
		} else if detected++; !errors.Is(err, ErrDamaged) {
			t.Fatalf("byte %d: %v", offset, err)
		}
		for seq := uint64(1); seq <= 5; seq++ {
			r, err := v.readMessage(1, seq, &scratch)
			if err == nil && (!bytes.Equal(r.Body, testBody(1, seq, 40)) || r.ExpiryMs != int64(seq)) || err != nil && !errors.Is(err, ErrDamaged) {
				t.Fatalf("byte %d: readMessage(%d): wrong message or error %v", offset, seq, err)
			}
		}
		v.releaseExtent()
		if _, err := f.WriteAt(original[offset:offset+1], int64(offset)); err != nil {
			t.Fatal(err)
		}
	}
	if used := extentHeaderBytes + 5*(indexEntryBytes+40); detected < used {
		t.Errorf("corruption was detected in only %d of %d bytes", detected, used)
	}
}

func TestCorruptionIsReported(t *testing.T) {
	fs := vfs.NewMem()
	fx := newFixture(t, fs, 1<<20)
	fx.fill(1, 5, 40)
	fx.pageAllOut()
	f, err := fs.Edit(filepath.Join(pagedDir, fx.folder.pageWriter.current.name))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte("rubbish"), fileHeaderBytes+extentHeaderBytes+5*indexEntryBytes); err != nil {
		t.Fatal(err)
	}
	if _, ok := fx.fetch(1, 1); ok || !errors.Is(fx.fake.damaged, ErrDamaged) {
		t.Errorf("found = %v, reported error = %v; want false and ErrDamaged", ok, fx.fake.damaged)
	}
	v := fx.View()
	defer v.Release()
	if err := v.Each(func(uint64, uint64, Record) error { return nil }); !errors.Is(err, ErrDamaged) {
		t.Errorf("View.Each = %v, want ErrDamaged", err)
	}
}

// Each file system call fails once. Chunks that cannot be written stay in memory, and read errors are
// reported as corruption.
func TestPagingIOErrorLosesNoMessage(t *testing.T) {
	for failAt, injected := 0, true; injected; failAt++ {
		injected = false
		fs, calls := vfs.NewMem(), 0
		p := newPager(fs, 1<<20, testIndexOpts, slog.New(slog.DiscardHandler))
		fs.Inject(func(op vfs.Op, _ string) error {
			if calls++; calls-1 != failAt {
				return nil
			}
			injected = true
			return fmt.Errorf("broken %s", op)
		})
		folder, err := p.Folder(pagedDir)
		if err != nil {
			continue
		}
		owner := newFakeOwner()
		fx := &fixture{Store: folder.NewStore(owner), fake: owner, pager: p, folder: folder}
		fx.fill(1, 3000, 1000)
		fx.pageAllOut()
		fx.pageAllOut()
		for seq := uint64(1); seq <= 3000; seq++ {
			if seq%3 != 0 {
				fx.Drop(1, seq, seq)
			}
		}
		fx.pager.compactOneFile()
		fx.pager.removeUnusedFiles()
		for seq := uint64(3); seq <= 3000; seq += 3 {
			r, ok := fx.fetch(1, seq)
			if !ok && owner.damaged == nil || ok && !bytes.Equal(r.Body, testBody(1, seq, 1000)) {
				t.Fatalf("call %d failed: message %d is lost or differs", failAt, seq)
			}
		}
	}
}

// A crash leaves arbitrary data in the folder. The next start removes all of it.
func TestFolderEmptiedAfterCrash(t *testing.T) {
	fs := vfs.NewMem()
	fx := newFixture(t, fs, 1<<20)
	r := rand.New(rand.NewPCG(1, 2))
	fs.Inject(func(op vfs.Op, _ string) error {
		if op != vfs.OpWrite && op != vfs.OpRemove {
			return nil
		}
		for _, crashed := range []*vfs.Mem{fs.Crash(vfs.LoseAll), fs.Crash(vfs.LoseHalf), fs.Crash(vfs.LoseNothing), fs.CrashTorn(r)} {
			restarted := newFixture(t, crashed, 1<<20)
			if names, err := crashed.List(pagedDir); err != nil || len(names) != 0 {
				t.Fatalf("leftover files = %v, error = %v; want none", names, err)
			}
			restarted.fill(1, 10, 10)
			restarted.pageAllOut()
			if got, ok := restarted.fetch(1, 10); !ok || !bytes.Equal(got.Body, testBody(1, 10, 10)) {
				t.Fatal("message missing or different after a restart")
			}
		}
		return nil
	})
	fx.fill(1, 4000, 1000)
	fx.pageAllOut()
	fx.Drop(1, 1, 4000)
	fx.pager.removeUnusedFiles()
}

func TestPagerGoroutinesPageOutAndIn(t *testing.T) {
	p := NewPager(vfs.NewMem(), 256<<10, 1<<30, testIndexOpts, slog.New(slog.DiscardHandler))
	defer p.Close()
	f, err := p.Folder(pagedDir)
	if err != nil {
		t.Fatal(err)
	}
	owner := &signalingOwner{fakeOwner: newFakeOwner()}
	owner.cond = sync.NewCond(&owner.fakeOwner.Mutex)
	s := f.NewStore(owner)
	const count = 20_000
	for seq := uint64(1); seq <= count; seq++ {
		owner.Lock()
		s.Put(1, seq, 0, 0, 0, testBody(1, seq, 200))
		owner.Unlock()
		f.WaitForPageOut()
	}
	owner.Lock()
	defer owner.Unlock()
	for seq := uint64(1); seq <= count; seq++ {
		for !s.ResidentOrPrefetch(1, seq) {
			owner.cond.Wait()
		}
		r, ok := s.Get(1, seq)
		if !ok || !bytes.Equal(r.Body, testBody(1, seq, 200)) {
			t.Fatalf("message %d is not there or differs: %v", seq, owner.damaged)
		}
		s.Drop(1, seq, seq)
	}
	if st := p.Stats(); st.ChunksOut == 0 || st.ChunksIn == 0 {
		t.Errorf("nothing was paged: %+v", st)
	}
}

func TestFileNamesDifferAcrossFolders(t *testing.T) {
	fs := vfs.NewMem()
	a := newFixture(t, fs, 1<<20)
	a.fill(1, 10, 10)
	a.pageAllOut()
	b := newFixture(t, fs, 1<<20)
	b.fill(1, 10, 10)
	b.pageAllOut()
	if a.folder.pageWriter.current.name == b.folder.pageWriter.current.name || !strings.HasSuffix(a.folder.pageWriter.current.name, ".seg") {
		t.Errorf("names = %s and %s, want distinct .seg files", a.folder.pageWriter.current.name, b.folder.pageWriter.current.name)
	}
}

// slowFS limits writes to 32 MiB/s.
type slowFS struct{ vfs.FS }

type slowFile struct{ vfs.File }

func (s slowFS) Create(name string) (vfs.File, error) {
	f, err := s.FS.Create(name)
	return slowFile{f}, err
}

func (f slowFile) WriteAt(b []byte, off int64) (int, error) {
	time.Sleep(time.Duration(len(b)) * time.Second / (32 << 20))
	return f.File.WriteAt(b, off)
}

func TestWaitForPageOutReturnsAtLimit(t *testing.T) {
	simtime.Test(t, func(t *testing.T) { // with fake time, writes progress only while the test waits
		p := NewPager(slowFS{vfs.NewMem()}, 32<<20, 1<<30, testIndexOpts, slog.New(slog.DiscardHandler))
		defer p.Close()
		f, err := p.Folder(pagedDir)
		if err != nil {
			t.Fatal(err)
		}
		owner := newFakeOwner()
		s := f.NewStore(owner)
		owner.Lock()
		for seq := uint64(1); p.residentBytes.Load() < 52<<20; seq++ {
			s.Put(1, seq, 0, 0, 0, testBody(1, seq, 4000))
		}
		owner.Unlock()
		f.WaitForPageOut()
		if used := p.residentBytes.Load(); used > 48<<20 || used < 36<<20 {
			t.Errorf("%d MiB are in memory after the wait, want 36 to 48", used>>20)
		}
	})
}

// putRandomFanout puts a run of messages into several queues, with sets of queues that may alternate.
func (fx *fixture) putRandomFanout(t *rapid.T, m model, highest map[uint64]uint64) {
	n := rapid.IntRange(1, 1200).Draw(t, "run")
	size := rapid.SampledFrom([]int{0, 600, 20_000, bigBodyBytes}).Draw(t, "size")
	n = min(n, 2<<20/(size+1))
	smallFanoutInterval := rapid.SampledFrom([]int{2, 500, 5000}).Draw(t, "interval of smaller fanouts")
	for i := 1; i <= n; i++ {
		r := Record{Flags: uint8(i), Priority: uint8(i), ExpiryMs: int64(i % 2), Body: testBody(0, highest[1]+uint64(i), size)}
		var targets []Target
		for q := uint64(1); q <= shareQueuesMin || q == shareQueuesMin+1 && i%smallFanoutInterval != 0; q++ {
			highest[q]++
			targets = append(targets, Target{q, highest[q]})
			m.put(q, highest[q], r)
		}
		fx.PutAll(Source{}, targets, r)
	}
}
