package segment

import (
	"bytes"
	"fmt"
	"log/slog"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"warren/internal/budget"
	"warren/internal/buffer"
	"warren/internal/simtime"
	"warren/storage/vfs"
)

// fanOut puts message seq into the queues 1 to queues.
func fanOut(s *Store, from Source, queues, seq uint64, body []byte) {
	targets := make([]Target, queues)
	for i := range targets {
		targets[i] = Target{uint64(i + 1), seq}
	}
	s.PutAll(from, targets, Record{Body: body})
}

func TestFanoutStoresBodyOnce(t *testing.T) {
	const queues = 100
	for _, c := range []struct{ size, count int }{{100, 20_000}, {10_000, 300}, {bigBodyBytes, 50}, {4 << 20, 1}} {
		t.Run(fmt.Sprint(c.size), func(t *testing.T) {
			s, memory := NewStore(weigh), budget.NewAccount(math.MaxInt64)
			s.SetAccount(memory)
			for seq := uint64(1); seq <= uint64(c.count); seq++ {
				fanOut(s, Source{}, queues, seq, testBody(0, seq, c.size))
			}
			if used, oneCopyBytes := memory.Used(), int64(c.size*c.count); used < oneCopyBytes || used > 2*oneCopyBytes {
				t.Errorf("%d bytes of bodies use %d bytes of memory, want one copy", oneCopyBytes, used)
			}
			for q := uint64(1); q < queues; q++ {
				s.DropQueue(q)
			}
			for seq := uint64(1); seq <= uint64(c.count); seq++ {
				if r, _ := s.Peek(queues, seq); !bytes.Equal(r.Body, testBody(0, seq, c.size)) {
					t.Fatalf("message %d of the last queue differs", seq)
				}
				s.Drop(queues, seq, seq)
			}
			if s.Close(); memory.Used() != 0 {
				t.Errorf("%d bytes are counted after Close", memory.Used())
			}
		})
	}
}

func TestQueueDoesNotRetainOtherQueuesMessages(t *testing.T) {
	const slow = shareQueuesMin + 1
	s := NewStore(weigh)
	for seq := uint64(1); seq <= 2000; seq++ {
		queues := uint64(shareQueuesMin)
		if seq%100 == 0 {
			queues = slow
		}
		fanOut(s, Source{}, queues, seq, testBody(0, seq, 1000))
	}
	for q := uint64(1); q < slow; q++ {
		s.DropQueue(q)
	}
	if s.sharedBytes > 2*s.Total() {
		t.Errorf("%d bytes of bodies use %d bytes of memory, want at most twice that", s.Total(), s.sharedBytes)
	}
}

func TestSharedBigBodyReleasedByLastDrop(t *testing.T) {
	pool, s := new(buffer.Pool), NewStore(weigh)
	memory := pool.Share(testBody(0, 1, bigBodyBytes))
	fanOut(s, Source{Memory: memory}, 2, 1, testBody(0, 1, bigBodyBytes))
	s.Drop(1, 1, 1)
	if s.sharedBytes != bigBodyBytes {
		t.Errorf("sharedBytes = %d after one drop, want bigBodyBytes", s.sharedBytes)
	}
	if s.Drop(2, 1, 1); s.sharedBytes != 0 {
		t.Errorf("sharedBytes = %d after both drops, want 0", s.sharedBytes)
	}
}

func TestSharedBodiesUnwrittenUntilSaved(t *testing.T) {
	fx := newFixture(t, vfs.NewMem(), 1<<30)
	fanOut(fx.Store, Source{}, 10, 1, testBody(0, 1, 10_000))
	if got := fx.pager.Unwritten(); got != 90_000 {
		t.Errorf("Unwritten() = %d, want 90000 for nine more copies", got)
	}
	v := fx.View()
	defer v.Release()
	if err := v.Save(); err != nil || fx.pager.Unwritten() != 0 {
		t.Errorf("Save() = %v, and Unwritten() = %d afterwards", err, fx.pager.Unwritten())
	}
}

func TestCacheFollowsAccountLimit(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		memory := budget.NewAccount(30 << 20)
		p := NewPagerWithin(vfs.NewMem(), Limits{Account: memory}, testIndexOpts, slog.New(slog.DiscardHandler))
		defer p.Close()
		f, err := p.Folder(pagedDir)
		if err != nil {
			t.Fatal(err)
		}
		owner := newFakeOwner()
		fx := fixture{Store: f.NewStore(owner)}
		owner.Lock()
		fx.fill(1, 8000, 1000)
		owner.Unlock()
		if synctest.Wait(); memory.Used() < 8_000_000 {
			t.Errorf("used = %d bytes below the limit, want all bodies in memory", memory.Used())
		}
		memory.SetLimit(3 << 20)
		if synctest.Wait(); memory.Used() > 2<<20 {
			t.Errorf("used = %d bytes after the limit was lowered, want at most 2 MiB", memory.Used())
		}
	})
}

// Only one chunk fits in memory, and the reader of the first queue is so slow that the second queue's request
// evicts its chunk. The reservation must grow until the slow reader gets its message.
func TestReservationGrowsForLateReader(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		fx := newFixture(t, vfs.NewMem(), 64<<10)
		fx.pager.initialReservation = initialReservation
		fx.fillAndPageOut(2)
		for tries := 0; ; tries++ {
			if tries > missedReservationsMax {
				t.Fatal("the chunk is always evicted before it is read")
			}
			fx.ResidentOrPrefetch(1, 1)
			fx.pager.freeMemoryForRead()
			fx.pager.readNext()
			fx.ResidentOrPrefetch(2, 1)
			time.Sleep(10 * initialReservation)
			if !fx.pager.freeMemoryForRead() {
				break
			}
			fx.pager.readNext()
			fx.Get(2, 1)
		}
		if _, ok := fx.Get(1, 1); !ok || !fx.pager.freeMemoryForRead() {
			t.Errorf("found = %v; want the message resident, and its chunk evictable after the read", ok)
		}
	})
}
