package segment

import (
	"errors"
	"log/slog"
	"sync"

	"warren/storage/vfs"
)

const pagedDir = "/groups/1/segments"

// fakeOwner is an Owner that records its callbacks.
type fakeOwner struct {
	sync.Mutex
	arrived map[uint64]int
	damaged error
}

func newFakeOwner() *fakeOwner { return &fakeOwner{arrived: map[uint64]int{}} }

func (o *fakeOwner) Arrived(q uint64)  { o.arrived[q]++ }
func (o *fakeOwner) Damaged(err error) { o.damaged = errors.Join(o.damaged, err) }

func weigh(body []byte) uint32 { return uint32(len(body)) + 1 }

var testIndexOpts = IndexOptions{Weigh: weigh, Flags: 5}

// fixture is a store whose Pager has no goroutines: the test drives it.
type fixture struct {
	*Store
	fake   *fakeOwner
	pager  *Pager
	folder *Folder
}

func newFixture(t fataler, fs vfs.FS, budget int64) *fixture {
	p := newPager(fs, budget, testIndexOpts, slog.New(slog.DiscardHandler))
	f, err := p.Folder(pagedDir)
	if err != nil {
		t.Fatalf("folder: %v", err)
	}
	owner := newFakeOwner()
	return &fixture{Store: f.NewStore(owner), fake: owner, pager: p, folder: f}
}

type fataler interface{ Fatalf(string, ...any) }

func (fx *fixture) pageAllOut() {
	for fx.pager.pageOutStore(fx.Store, (*Store).selectVictims) {
	}
}

// fetch returns a message, reading it from disk if necessary.
func (fx *fixture) fetch(q, seq uint64) (Record, bool) {
	if !fx.ResidentOrPrefetch(q, seq) {
		for fx.pager.readNext() {
		}
	}
	return fx.Get(q, seq)
}

func (fx *fixture) fill(q uint64, count, size int) {
	for seq := uint64(1); seq <= uint64(count); seq++ {
		fx.Put(q, seq, 3, uint8(seq), int64(seq), testBody(q, seq, size))
	}
}

// checkAttrs compares the flags and priority of every message with the model.
func (fx *fixture) checkAttrs(t fataler, m model) {
	for q, msgs := range m {
		for seq, want := range msgs {
			if flags, prio, ok := fx.FlagsAndPriority(q, seq); !ok || flags != want.Flags&testIndexOpts.Flags || prio != want.Priority {
				t.Fatalf("queue %d seq %d has flags %d, priority %d (found = %v)", q, seq, flags, prio, ok)
			}
		}
	}
}

// checkScan compares the results of Scan with the model.
func (fx *fixture) checkScan(t fataler, m model) {
	for q, want := range m {
		seen, done := map[uint64]bool{}, 0
		fx.Scan(q, func(seq uint64, r Record) {
			w, ok := want[seq]
			weight := r.Weight
			if r.Body != nil || len(w.Body) == 0 {
				weight = weigh(r.Body)
			}
			if !ok || seen[seq] || r.Flags != w.Flags || r.Priority != w.Priority || r.ExpiryMs != w.ExpiryMs || weight != weigh(w.Body) {
				t.Fatalf("scan of queue %d: %d is %+v", q, seq, r)
			}
			seen[seq] = true
		}, func() { done++ })
		for fx.pager.readNext() {
		}
		if len(seen) != len(want) || done != 1 {
			t.Fatalf("scan of queue %d: %d of %d messages, done %d times", q, len(seen), len(want), done)
		}
	}
}

// checkAll loads all messages and compares them with the model.
func (fx *fixture) checkAll(t fataler, m model, highest map[uint64]uint64) {
	for q := range highest {
		for seq := range m[q] {
			if _, ok := fx.fetch(q, seq); !ok {
				t.Fatalf("queue %d seq %d cannot be read: %v", q, seq, fx.fake.damaged)
			}
		}
	}
	m.check(t, fx.Store, highest)
	if fx.fake.damaged != nil {
		t.Fatalf("damaged: %v", fx.fake.damaged)
	}
	fx.checkMemory(t)
}

// checkMemory compares the memory counters with the chunks' actual memory.
func (fx *fixture) checkMemory(t fataler) {
	unsaved := int64(0)
	memory, shares := int64(0), map[*share]bool{nil: true}
	for _, r := range []*ring{&fx.ring, &fx.backlog} {
		for mem := r.root.next; mem != &r.root; mem = mem.next {
			memory += mem.bytes
			if c := mem.chunk; c.file == nil {
				unsaved += c.usage.bytes + int64(c.liveCount)*indexEntryBytes
			}
			for _, use := range mem.refs {
				if !shares[use.share] {
					shares[use.share] = true
					memory += use.share.bytes
				}
			}
		}
	}
	if got := fx.unsavedBytes.Load(); got != unsaved {
		t.Fatalf("the store counts %d unsaved bytes, its chunks %d", got, unsaved)
	}
	for _, x := range fx.excerpts {
		memory += x.countedBytes
	}
	if got := fx.pager.residentBytes.Load(); got != memory || fx.bytes.Load() != memory {
		t.Fatalf("the pager counts %d bytes, the store %d, its chunks %d", got, fx.bytes.Load(), memory)
	}
}

// checkEmptied drops all queues, and checks that only the writers' current files remain and no memory is
// counted.
func (fx *fixture) checkEmptied(t fataler, fs vfs.FS, highest map[uint64]uint64) {
	for q := range highest {
		fx.DropQueue(q)
	}
	fx.pager.removeUnusedFiles()
	names, err := fs.List(pagedDir)
	if err != nil || len(names) > 2 { // one for the Pager, one for snapshots
		t.Fatalf("leftover files = %v, error = %v; want at most 2 files", names, err)
	}
	if fx.pager.residentBytes.Load() != 0 || fx.Total() != 0 {
		t.Fatalf("%d bytes of memory and %d of bodies are left", fx.pager.residentBytes.Load(), fx.Total())
	}
	if left := fx.pager.backlogBytes.Load(); left != 0 {
		t.Fatalf("%d bytes are counted as backlog", left)
	}
	if left := fx.pager.Unwritten(); left != 0 || len(fx.runs) > 0 {
		t.Fatalf("%d bytes are counted as unwritten, and %d runs are left", left, len(fx.runs))
	}
}

// signalingOwner broadcasts on cond when messages arrive.
type signalingOwner struct {
	*fakeOwner
	cond *sync.Cond
}

func (o *signalingOwner) Arrived(q uint64) {
	o.fakeOwner.Arrived(q)
	o.cond.Broadcast()
}
