package segment

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"warren/storage/vfs"
)

// keptModel has the sizes of the messages of queue 1, by class.
type keptModel struct{ queued, kept map[uint64]int }

func sumSizes(sizes map[uint64]int) (sum int64) {
	for _, size := range sizes {
		sum += int64(size)
	}
	return sum
}

func (fx *fixture) readClass(t *testing.T, class Class) map[uint64]int {
	sizes := map[uint64]int{}
	for from := uint64(1); ; {
		read, seq, ok := fx.UncachedReadOf(class, 1, from, false)
		if !ok {
			return sizes
		}
		if err := read.Load(); err != nil {
			t.Fatal(err)
		}

		_, last := read.Span()
		for ; seq <= last; seq++ {
			if read.Has(seq) {
				sizes[seq] = len(read.Record(seq).Body)
			}
		}
		read.Release()
		from = last + 1
	}
}

func (fx *fixture) checkClasses(t *testing.T, m keptModel) {
	t.Helper()
	if !maps.Equal(fx.readClass(t, QueuedMessages), m.queued) || !maps.Equal(fx.readClass(t, KeptMessages), m.kept) {
		t.Fatal("a read returns other messages than its class has")
	}

	var scanned []uint64
	fx.Scan(1, func(seq uint64, _ Record) { scanned = append(scanned, seq) }, func() {})
	for fx.pager.readNext() {
	}
	if !slices.Equal(scanned, slices.Sorted(maps.Keys(m.queued))) {
		t.Fatalf("the scan has visited %v", scanned)
	}

	// Sizes may be estimates, but those of an empty class are exact.
	if (fx.KeptTotal() == 0) != (len(m.kept) == 0) || fx.Bytes(1) < 0 || len(m.queued) == 0 && fx.Bytes(1) != 0 {
		t.Fatalf("%d queued messages have %d bytes, and %d kept ones %d", len(m.queued), fx.Bytes(1), len(m.kept), fx.KeptTotal())
	}
}

func TestKeptMessagesSurviveDropsAndPaging(t *testing.T) {
	for seed := range uint64(100) {
		fx, random := newFixture(t, vfs.NewMem(), 0), rand.New(rand.NewPCG(seed, 0))
		fx.chunkBytes = 600
		m, lastSeq := keptModel{map[uint64]int{}, map[uint64]int{}}, uint64(0)

		for range 150 {
			first := 1 + random.Uint64N(lastSeq+1)
			last := first + random.Uint64N(1+random.Uint64N(30))
			isInRange := func(seq uint64, _ int) bool { return first <= seq && seq <= last }

			switch random.IntN(8) {
			case 0, 1:
				fx.Keep(1, first, last)
				for seq, size := range m.queued {
					if isInRange(seq, size) {
						m.kept[seq] = size
					}
				}
				maps.DeleteFunc(m.queued, isInRange)
			case 2:
				fx.Drop(1, first, last)
				maps.DeleteFunc(m.queued, isInRange)
			case 3:
				fx.Erase(1, first, last)
				maps.DeleteFunc(m.kept, isInRange)
			case 4:
				fx.pageAllOut()
			case 5:
				fx.fetch(1, first)
			default:
				for range 1 + random.IntN(8) {
					lastSeq++
					m.queued[lastSeq] = 10 + random.IntN(100)
					fx.Put(1, lastSeq, 0, 0, 0, testBody(1, lastSeq, m.queued[lastSeq]))
				}
			}
			fx.checkClasses(t, m)
		}

		fx.pageAllOut()
		for seq := range lastSeq {
			fx.fetch(1, seq+1)
		}
		if fx.Bytes(1) != sumSizes(m.queued) || fx.Total() != sumSizes(m.queued)+sumSizes(m.kept) {
			t.Fatalf("seed %d: the loaded messages have %d of %d bytes in their queue, want %d", seed, fx.Bytes(1), fx.Total(), sumSizes(m.queued))
		}
	}
}

// A backup may write its view to disk, and the store then uses that extent.
func TestQueuedViewHidesKeptMessagesWithoutLosingThem(t *testing.T) {
	fx := newFixture(t, vfs.NewMem(), 0)
	fx.fill(1, 4, 40)
	fx.Keep(1, 2, 3)

	v := fx.QueuedView()
	defer v.Release()
	var seen []uint64
	err := v.Unload()
	if err == nil {
		err = v.Each(func(_, seq uint64, _ Record) error { seen = append(seen, seq); return nil })
	}
	if err != nil || !slices.Equal(seen, []uint64{1, 4}) {
		t.Fatalf("the view has %v, %v", seen, err)
	}

	fx.pageAllOut()
	if r, ok := fx.fetch(1, 2); !ok || !bytes.Equal(r.Body, testBody(1, 2, 40)) {
		t.Errorf("the kept message is lost: %v", fx.fake.damaged)
	}
}

func TestChunksOfKeptMessagesNeedNoMask(t *testing.T) {
	fx := newFixture(t, vfs.NewMem(), 0)
	for seq := uint64(1); seq <= 3*chunkSlots; seq++ {
		fx.Put(1, seq, 0, 0, 0, testBody(1, seq, 10))
		fx.Keep(1, seq, seq)
	}

	fx.pageAllOut()
	if slices.ContainsFunc(fx.queue(1).chunks, func(c *chunk) bool { return c.kept != nil }) {
		t.Error("a chunk takes more memory than one of a backlog")
	}
}
