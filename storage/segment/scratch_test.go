package segment

import (
	"bytes"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"warren/internal/simtime"
	"warren/internal/tuning"
	"warren/storage/vfs"
)

const (
	scratchDir    = "/transient"
	scratchBudget = 1 << 20
	scratchBody   = 1000
)

// scratchFixture is a store of a running scratch Pager, in simulated time.
type scratchFixture struct {
	*fixture
	t        *testing.T
	fs       *vfs.Mem
	noRoom   atomic.Bool
	lastSeqs map[uint64]uint64
}

func withScratch(t *testing.T, test func(t *testing.T, fx *scratchFixture)) {
	simtime.Test(t, func(t *testing.T) {
		fx := &scratchFixture{t: t, fs: vfs.NewMem(), lastSeqs: map[uint64]uint64{}}
		disk := Scratch{Dir: scratchDir, CheckWrite: fx.checkWrite}
		p := NewScratchPager(fx.fs, disk, Limits{CacheBytes: scratchBudget}, testIndexOpts, slog.New(slog.DiscardHandler))
		defer p.Close()
		p.Tune(tuning.Limits{ChunkBytes: 32 << 10})
		folder, owner := p.ScratchFolder(), newFakeOwner()
		fx.fixture = &fixture{Store: folder.NewStore(owner), fake: owner, pager: p, folder: folder}
		test(t, fx)
	})
}

func (fx *scratchFixture) checkWrite() error {
	if fx.noRoom.Load() {
		return syscall.ENOSPC
	}
	return nil
}

// publish adds a message to the queues as Apply does, and returns how long it has waited for the disk.
func (fx *scratchFixture) publish(size int, queues ...uint64) time.Duration {
	start := time.Now()
	fx.folder.WaitForPageOut()

	fx.fake.Lock()
	defer fx.fake.Unlock()
	var targets []Target
	for _, q := range queues {
		fx.lastSeqs[q]++
		targets = append(targets, Target{q, fx.lastSeqs[q]})
	}
	fx.PutAll(Source{}, targets, Record{Body: testBody(queues[0], targets[0].Seq, size)})
	return time.Since(start)
}

func (fx *scratchFixture) publishBytes(q uint64, total int) (waited time.Duration) {
	for range total / scratchBody {
		waited += fx.publish(scratchBody, q)
	}
	synctest.Wait()
	return waited
}

func (fx *scratchFixture) locked(f func()) {
	fx.fake.Lock()
	defer fx.fake.Unlock()
	f()
}

// read returns a body, or nil if it cannot be loaded.
func (fx *scratchFixture) read(q, seq uint64) (body []byte) {
	fx.locked(func() { fx.ResidentOrPrefetch(q, seq) })
	synctest.Wait()
	fx.locked(func() {
		r, _ := fx.Get(q, seq)
		body = r.Body
	})
	return body
}

func (fx *scratchFixture) isPaged(q uint64) (paged bool) {
	fx.locked(func() { paged = fx.Paged(q) })
	return paged
}

func (fx *scratchFixture) wantWithinBudget() {
	fx.t.Helper()
	if used := fx.pager.Stats().HotBytes; used > scratchBudget {
		fx.t.Errorf("%d bytes are in memory, want at most %d", used, scratchBudget)
	}
}

func TestScratchFilesAreNeverSynced(t *testing.T) {
	withScratch(t, func(t *testing.T, fx *scratchFixture) {
		fx.fs.Inject(func(op vfs.Op, name string) error {
			if op == vfs.OpSync || op == vfs.OpSyncDir || op == vfs.OpWriteOut {
				t.Errorf("%s of %s", op, name)
			}
			return nil
		})
		fx.publish(3*ioBytesMax, 1)
		fx.publishBytes(1, 4*scratchBudget)

		fx.wantWithinBudget()
		if unsaved := fx.pager.Unsaved(); unsaved != 0 {
			t.Errorf("%d bytes count as unsaved", unsaved)
		}
		if !bytes.Equal(fx.read(1, 1), testBody(1, 1, 3*ioBytesMax)) {
			t.Error("the large message has changed")
		}
	})
}

func TestScratchWriteErrorIsLoggedAfterARefusal(t *testing.T) {
	var logged strings.Builder
	p := newPager(vfs.NewMem(), scratchBudget, testIndexOpts, slog.New(slog.NewTextHandler(&logged, nil)))
	for range 2 {
		p.noteRefusedWrite(syscall.ENOSPC)
	}
	for range 2 {
		p.logWriteResult(syscall.EIO, 1)
	}

	if text := logged.String(); strings.Count(text, "level=INFO") != 1 || strings.Count(text, "level=ERROR") != 1 {
		t.Errorf("want one line for the refusal and one for the error, got:\n%s", text)
	}
}

func TestScratchFilesEndWithTheirMessages(t *testing.T) {
	withScratch(t, func(t *testing.T, fx *scratchFixture) {
		fx.publishBytes(1, 4*scratchBudget)
		if got, want := fx.pager.ScratchBytes(), fx.folder.Bytes(); got != want || got < 3*scratchBudget {
			t.Errorf("ScratchBytes = %d, and the files have %d", got, want)
		}

		fx.locked(func() { fx.DropQueue(1) })
		time.Sleep(2 * compactInterval)
		if names, _ := fx.fs.List(scratchDir); len(names) > 0 || fx.pager.ScratchBytes() != 0 {
			t.Errorf("files = %v, ScratchBytes = %d, want none", names, fx.pager.ScratchBytes())
		}
	})
}

func TestScratchQueueThatKeepsUpNeedsNoDisk(t *testing.T) {
	const busyQueue, unacknowledged = 1000, 5
	for name, stalledQueues := range map[string]uint64{"one backlog": 1, "many short backlogs": 200} {
		t.Run(name, func(t *testing.T) {
			withScratch(t, func(t *testing.T, fx *scratchFixture) {
				for seq := uint64(1); seq <= 10*scratchBudget/scratchBody; seq++ {
					fx.publish(scratchBody, 1+seq%stalledQueues)
					synctest.Wait()

					fx.locked(func() {
						fx.Put(busyQueue, seq, 0, 0, 0, []byte("message"))
						fx.Peek(busyQueue, seq)
						fx.Drop(busyQueue, 0, seq-min(seq, unacknowledged))
						for _, c := range fx.queue(busyQueue).chunks {
							if c.file != nil {
								t.Fatalf("the busy queue was written to disk before its message %d", seq)
							}
						}
					})
				}
				synctest.Wait()
				fx.wantWithinBudget()
			})
		})
	}
}

func TestScratchKeepsWidelySharedBodiesInMemory(t *testing.T) {
	withScratch(t, func(t *testing.T, fx *scratchFixture) {
		var subscribers []uint64
		for q := range uint64(20) {
			subscribers = append(subscribers, 100+q)
		}
		for range scratchBudget / 4 / scratchBody {
			fx.publish(scratchBody, subscribers...)
		}
		fx.publishBytes(1, 4*scratchBudget)

		fx.wantWithinBudget()
		if slices.ContainsFunc(subscribers, fx.isPaged) {
			t.Error("the shared bodies were written for each queue, although another backlog could be paged out")
		}
	})
}

func TestScratchStaysInMemoryWithoutDisk(t *testing.T) {
	for _, cause := range []string{"no room", "failing writes"} {
		t.Run(cause, func(t *testing.T) {
			withScratch(t, func(t *testing.T, fx *scratchFixture) {
				fx.noRoom.Store(cause == "no room")
				fx.fs.Inject(func(op vfs.Op, _ string) error {
					if op == vfs.OpWrite && cause == "failing writes" {
						return syscall.ENOSPC
					}
					return nil
				})
				if waited := fx.publishBytes(1, 8*scratchBudget); waited > 0 || fx.isPaged(1) {
					t.Errorf("waited for %v, paged = %v; want neither", waited, fx.isPaged(1))
				}

				fx.noRoom.Store(false)
				fx.fs.Inject(nil)
				time.Sleep(2 * retryAfter)
				fx.wantWithinBudget()
			})
		})
	}
}

func TestScratchDiskThatHangsCausesFewPauses(t *testing.T) {
	withScratch(t, func(t *testing.T, fx *scratchFixture) {
		hang := make(chan struct{})
		fx.fs.Inject(func(vfs.Op, string) error { <-hang; return nil })
		if waited := fx.publishBytes(1, 8*scratchBudget); waited == 0 || waited > 5*scratchWaitMax {
			t.Errorf("the growing backlog waited for %v, want a few times %v", waited, scratchWaitMax)
		}
		for seq := uint64(1); seq <= 10_000; seq++ {
			if waited := fx.publish(scratchBody, 2); waited > 0 {
				t.Fatalf("a queue that keeps up waited for %v", waited)
			}
			fx.locked(func() { fx.Drop(2, seq, seq) })
		}

		close(hang)
		synctest.Wait()
		fx.wantWithinBudget()
	})
}

func TestScratchMemoryReturnsToItsLimitOnSlowDisk(t *testing.T) {
	withScratch(t, func(t *testing.T, fx *scratchFixture) {
		hangsUntil := time.Now().Add(3 * scratchWaitMax)
		fx.fs.Inject(func(vfs.Op, string) error {
			time.Sleep(max(time.Until(hangsUntil), 10*time.Millisecond))
			return nil
		})
		fx.publishBytes(1, 30*scratchBudget)

		if used := fx.pager.Stats().HotBytes; used > 2*scratchBudget {
			t.Errorf("%d bytes are in memory, want about %d", used, LimitOfCache(scratchBudget))
		}
	})
}

func TestScratchLosesOnlyDamagedMessages(t *testing.T) {
	const damaged = 3
	reads := map[string]func(fx *scratchFixture, done func()){
		"chunk":   func(fx *scratchFixture, done func()) { fx.ResidentOrPrefetch(1, 1); done() },
		"excerpt": func(fx *scratchFixture, done func()) { fx.ResidentOrFetch(1, damaged); done() },
		"fetch":   func(fx *scratchFixture, done func()) { fx.Fetch(1, damaged, func(Record) { done() }) },
	}
	for name, read := range reads {
		t.Run(name, func(t *testing.T) {
			withScratch(t, func(t *testing.T, fx *scratchFixture) {
				fx.publishBytes(1, 4*scratchBudget)
				fx.locked(func() {
					c := fx.queue(1).chunks[0]
					bodies := int64(c.extentAt)*extentAlign + extentHeaderBytes + int64(c.slots)*indexEntryBytes
					if _, err := c.file.f.WriteAt([]byte("damage"), bodies+(damaged-1)*scratchBody); err != nil {
						t.Fatal(err)
					}
				})

				var finished atomic.Bool
				fx.locked(func() { read(fx, func() { finished.Store(true) }) })
				synctest.Wait()
				fx.locked(func() {
					var lost *LostError
					if !errors.As(fx.fake.damaged, &lost) || !slices.Equal(lost.Seqs, []uint64{damaged}) {
						t.Fatalf("error = %v, %+v; want the loss of message %d", fx.fake.damaged, lost, damaged)
					}
					fx.Drop(1, damaged, damaged)
				})
				time.Sleep(2 * rereadDelay)

				if !finished.Load() {
					t.Error("the read has not finished")
				}
				if !bytes.Equal(fx.read(1, damaged+1), testBody(1, damaged+1, scratchBody)) {
					t.Error("the next message cannot be read")
				}
			})
		})
	}
}

func TestScratchScanSurvivesOneFailedRead(t *testing.T) {
	withScratch(t, func(t *testing.T, fx *scratchFixture) {
		fx.publishBytes(1, 4*scratchBudget)
		var hasFailed atomic.Bool
		fx.fs.Inject(func(op vfs.Op, _ string) error {
			if op == vfs.OpRead && !hasFailed.Swap(true) {
				return syscall.EIO
			}
			return nil
		})

		visited, done := uint64(0), false
		fx.locked(func() { fx.Scan(1, func(uint64, Record) { visited++ }, func() { done = true }) })
		time.Sleep(2 * rereadDelay)

		fx.locked(func() {
			var lost *LostError
			if !errors.As(fx.fake.damaged, &lost) || len(lost.Seqs) > 0 {
				t.Errorf("error = %v, %+v; want one without lost messages", fx.fake.damaged, lost)
			}
			if !done || visited != fx.lastSeqs[1] {
				t.Errorf("done = %v after %d of %d messages", done, visited, fx.lastSeqs[1])
			}
		})
	})
}

func TestScratchMergesTheSmallChunksOfManyQueues(t *testing.T) {
	const queues, count, size = 1000, 200, 100
	withScratch(t, func(t *testing.T, fx *scratchFixture) {
		fx.chunkBytes = chunkBytes / 8
		for seq := uint64(1); seq <= count; seq++ {
			fx.locked(func() {
				for q := range uint64(queues) {
					fx.Put(q, seq, 1, uint8(seq%3), int64(seq), testBody(q, seq, size))
				}
			})
			synctest.Wait()
		}
		if written := int(fx.pager.Stats().ChunksOut); fx.pagedOutChunks > written/2 {
			t.Errorf("%d of %d chunks are left", fx.pagedOutChunks, written)
		}

		for q := uint64(0); q < queues; q += 100 {
			for seq := uint64(1); seq <= count; seq++ {
				var priority uint8
				fx.locked(func() { _, priority, _ = fx.FlagsAndPriority(q, seq) })
				if body := fx.read(q, seq); !bytes.Equal(body, testBody(q, seq, size)) || priority != uint8(seq%3) {
					t.Fatalf("message %d of queue %d has %d bytes and priority %d", seq, q, len(body), priority)
				}
			}
		}

		fx.locked(fx.Close)
		fx.folder.Close()
		synctest.Wait()
		if fx.Total() != 0 || fx.pagedOutChunks != 0 || fx.pager.ScratchBytes() != 0 {
			t.Errorf("%d bytes of bodies, %d chunks and %d bytes of files are left", fx.Total(), fx.pagedOutChunks, fx.pager.ScratchBytes())
		}
	})
}
