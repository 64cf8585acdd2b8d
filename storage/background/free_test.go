package background

import (
	"sync"
	"testing"
	"time"

	"warren/storage/vfs"
)

// fakeDisk pretends that each removed file has fileBytes.
type fakeDisk struct {
	*vfs.Mem
	fileBytes int64
	isInUse   bool

	mu                    sync.Mutex
	keptBytes, largestCut int64
	hasUnalignedCut       bool
}

type fakeUnlinked struct {
	disk *fakeDisk
	size int64
}

func (d *fakeDisk) Unlink(name string, _ int64, countMax int) ([]vfs.Unlinked, error) {
	if countMax == 0 {
		return nil, d.Remove(name)
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.keptBytes += d.fileBytes
	return []vfs.Unlinked{&fakeUnlinked{d, d.fileBytes}}, d.Remove(name)
}

func (d *fakeDisk) measure() (keptBytes, largestCut int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.keptBytes, d.largestCut
}

func (f *fakeUnlinked) Size() int64 { return f.size }
func (f *fakeUnlinked) Close()      { f.cut(0) }

func (f *fakeUnlinked) Truncate(size int64) error {
	if f.disk.isInUse {
		return errInjected
	}
	f.cut(size)
	return nil
}

func (f *fakeUnlinked) cut(size int64) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	f.disk.keptBytes -= f.size - size
	f.disk.largestCut = max(f.disk.largestCut, f.size-size)
	f.disk.hasUnalignedCut = f.disk.hasUnalignedCut || size%freeStepBytes != 0
	f.size = size
}

func runWithDisk(t *testing.T, test func(*testing.T, *fixture, *fakeDisk)) {
	t.Helper()
	disk := &fakeDisk{fileBytes: 128 << 20}
	wrap := func(mem *vfs.Mem) vfs.FS {
		disk.Mem = mem
		return disk
	}
	runFixtureOn(t, wrap, func(s *Scheduler) { s.removed.countMax = 50 }, func(t *testing.T, fx *fixture) { test(t, fx, disk) })
}

func (fx *fixture) removeFiles(count int) {
	for range count {
		fx.must(fx.LogFiles().Remove("/old"))
	}
}

func TestSpaceIsFreedInStepsAndInTime(t *testing.T) {
	runWithDisk(t, func(t *testing.T, fx *fixture, disk *fakeDisk) {
		fx.removeFiles(40)
		keepLogSlow := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); fx.sleep(10 * time.Millisecond) {
				fx.logLatency.slowCount.Add(1)
			}
		}

		keepLogSlow(freeWithin / 2)
		if kept, _ := disk.measure(); kept < 10*disk.fileBytes {
			t.Errorf("only %d MiB are left at half time", kept>>20)
		}

		keepLogSlow(freeWithin/2 + time.Second)
		if kept, cut := disk.measure(); kept != 0 || cut != freeStepBytes || fx.Stats().FreedBytes != 40*disk.fileBytes {
			t.Errorf("%d bytes are left, %d count as freed, and the largest step had %d", kept, fx.Stats().FreedBytes, cut)
		}
	})
}

func TestFilesAreCutBetweenFolios(t *testing.T) {
	runWithDisk(t, func(t *testing.T, fx *fixture, disk *fakeDisk) {
		disk.fileBytes = 3*freeStepBytes + 64
		fx.removeFiles(1)
		fx.sleep(freeWithin)

		if kept, _ := disk.measure(); kept != 0 || disk.hasUnalignedCut {
			t.Errorf("%d bytes are left, and hasUnalignedCut = %v", kept, disk.hasUnalignedCut)
		}
	})
}

func TestSpaceIsFreedAtOnce(t *testing.T) {
	for name, hurry := range map[string]func(*fixture){
		"near a limit": func(fx *fixture) { fx.SetUrgent(true) },
		"at shutdown":  func(fx *fixture) { fx.stop() },
	} {
		t.Run(name, func(t *testing.T) {
			runWithDisk(t, func(t *testing.T, fx *fixture, disk *fakeDisk) {
				fx.removeFiles(10)
				fx.sleep(time.Second)
				hurry(fx)
				fx.sleep(time.Second / slowestRate)

				fx.removeFiles(1)
				if kept, _ := disk.measure(); kept != 0 || fx.UnfreedBytes() != 0 {
					t.Errorf("%d bytes are left, and UnfreedBytes = %d", kept, fx.UnfreedBytes())
				}
			})
		})
	}
}

func TestRemovedFilesTakeFewDescriptors(t *testing.T) {
	runWithDisk(t, func(t *testing.T, fx *fixture, disk *fakeDisk) {
		fx.removeFiles(1000)
		if kept, _ := disk.measure(); kept > 51*disk.fileBytes {
			t.Errorf("%d files are open, want at most 51", kept/disk.fileBytes)
		}
	})
}

func TestFileInUseDoesNotHoldUpTheOthers(t *testing.T) {
	runWithDisk(t, func(t *testing.T, fx *fixture, disk *fakeDisk) {
		disk.isInUse = true
		fx.removeFiles(3)
		fx.sleep(time.Second)
		if kept, _ := disk.measure(); kept != 0 {
			t.Errorf("%d bytes are left", kept)
		}
	})
}

// The kernel would write the file while it waits.
func TestUnflushedFileIsRemovedAtOnce(t *testing.T) {
	runWithDisk(t, func(t *testing.T, fx *fixture, disk *fakeDisk) {
		fx.create("/unflushed", 4)
		fx.must(fx.create("/synced", 4).Sync())
		fx.must(fx.files.Remove("/unflushed"))
		fx.must(fx.files.Remove("/synced"))

		if kept, _ := disk.measure(); kept != disk.fileBytes {
			t.Errorf("%d files wait, want only the synced one", kept/disk.fileBytes)
		}
	})
}
