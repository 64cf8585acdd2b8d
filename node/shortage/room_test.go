package shortage

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"warren/broker/admin/trash"
	"warren/internal/simtime"
)

// fakeDisk frees the space of erased messages only in reclaim.
type fakeDisk struct {
	*RoomMaker
	size, limit, foreign  int64
	queued, kept, garbage int64
	removedAtMs           int64
}

func withDisk(t *testing.T, sizeMiB int64, test func(t *testing.T, d *fakeDisk)) {
	simtime.Test(t, func(t *testing.T) {
		d := &fakeDisk{size: (sizeMiB + 50) * mib, limit: 50 * mib}
		d.RoomMaker = NewRoomMaker(RoomSources{
			Disk:            func() (int64, int64, int64) { return d.free(), d.limit, d.size },
			MessageBytes:    func() int64 { return d.queued + d.kept },
			KeptBytes:       func() int64 { return d.kept },
			SurplusLogBytes: func() int64 { return 0 },
			NowMs:           func() int64 { return time.Now().UnixMilli() },
			RequestReclaim:  func() {},
		}, slog.New(slog.DiscardHandler))
		test(t, d)
	})
}

func (d *fakeDisk) free() int64 { return d.size - d.foreign - d.queued - d.kept - d.garbage }

// pass lets some time pass, and returns what the RoomMaker has erased after it.
func (d *fakeDisk) pass(duration time.Duration) (erased int64) {
	time.Sleep(duration)
	d.SetHeadroom(max(0, d.free()-d.limit))
	if goal, mustErase := d.check(); mustErase && goal.SinceMs <= d.removedAtMs {
		erased = d.kept - goal.BytesMax
	}
	d.kept, d.garbage = d.kept-erased, d.garbage+erased
	return erased
}

func (d *fakeDisk) reclaim(retained int64) {
	if d.BeginReclaim() {
		d.garbage = retained
		d.EndReclaim(retained)
	}
}

func TestNothingGivesWayOnADiskWithRoom(t *testing.T) {
	for sizeMiB, percent := range map[int64]int64{500: 78, 10_000: 88, 1_000_000: 99} {
		withDisk(t, sizeMiB, func(t *testing.T, d *fakeDisk) {
			d.kept = sizeMiB * mib / 100 * percent
			if erased := d.pass(time.Second); erased != 0 || d.NeedsReclaim() {
				t.Errorf("erased %d MiB of %d MiB", erased/mib, sizeMiB)
			}
		})
	}
}

func TestOnlyWhatIsNeededGivesWay(t *testing.T) {
	withDisk(t, 1000, func(t *testing.T, d *fakeDisk) {
		d.kept = 850 * mib
		if erased := d.pass(time.Second); erased < 45*mib || erased > 80*mib {
			t.Fatalf("erased %d MiB", erased/mib)
		}

		// Neither a slow reclaim nor a backup that keeps the files is a reason to erase more.
		erased := d.pass(time.Second) + d.pass(time.Minute)
		for _, retained := range []int64{d.garbage, d.garbage, 0} {
			if !d.NeedsReclaim() {
				t.Fatal("no reclaim follows the erasure")
			}
			d.reclaim(retained)
			erased += d.pass(time.Second)
		}
		if erased != 0 || d.NeedsReclaim() {
			t.Errorf("erased %d MiB more; needs a reclaim: %t", erased/mib, d.NeedsReclaim())
		}
	})
}

func TestAFastPublisherNeverMeetsAShortage(t *testing.T) {
	withDisk(t, 500, func(t *testing.T, d *fakeDisk) {
		for step := range 2000 { // 200 MiB a second, with a reclaim twice a second
			d.kept += 2 * mib
			d.pass(10 * time.Millisecond)
			if step%50 == 0 {
				d.reclaim(0)
			}

			if headroom := d.free() - d.limit; headroom < nearlyShort.bytes(500*mib) {
				t.Fatalf("the headroom is %d MiB after %d steps", headroom/mib, step)
			}
		}
		if d.kept < 250*mib {
			t.Errorf("only %d MiB are kept", d.kept/mib)
		}
	})
}

func TestAReplicaThatOpensIsNoGrowth(t *testing.T) {
	withDisk(t, 1000, func(t *testing.T, d *fakeDisk) {
		d.kept, d.foreign = 10*mib, 700*mib
		d.pass(time.Second)

		d.kept, d.foreign = 710*mib, 0
		if erased := d.pass(10 * time.Millisecond); erased != 0 {
			t.Errorf("erased %d MiB", erased/mib)
		}
	})
}

func TestKeptMessagesGiveWayOnlyIfThatHelps(t *testing.T) {
	for name, c := range map[string]struct {
		kept, queued, foreign, limit int64
		erases                       bool
	}{
		"it ends the alarm":          {kept: 40 * mib, foreign: 980 * mib, limit: 50 * mib, erases: true},
		"the disk is all but full":   {kept: 20 * mib, foreign: 1020 * mib, limit: 50 * mib, erases: true},
		"the disk is full":           {kept: 10_000, foreign: 1049 * mib, limit: 50 * mib, erases: true},
		"the alarm would stay":       {kept: 5 * mib, foreign: 1020 * mib, limit: 50 * mib},
		"an alarm raised on purpose": {kept: 300 * mib, limit: 1 << 40},
		"it delays a shortage":       {kept: 5 * mib, queued: 900 * mib, limit: 50 * mib, erases: true},
		"a few bytes":                {kept: 10_000, queued: 950 * mib, limit: 50 * mib},
	} {
		withDisk(t, 1000, func(t *testing.T, d *fakeDisk) {
			d.kept, d.queued, d.foreign, d.limit = c.kept, c.queued, c.foreign, c.limit
			if erased := d.pass(time.Second); erased > 0 != c.erases {
				t.Errorf("%s: erased %d bytes", name, erased)
			}
		})
	}
}

func TestARemovalDuringAnyAlarmFreesItsSpace(t *testing.T) {
	withDisk(t, 1000, func(t *testing.T, d *fakeDisk) {
		d.queued, d.limit = 100*mib, 1<<40
		d.pass(time.Second)

		d.queued, d.kept, d.removedAtMs = 0, 100*mib, time.Now().UnixMilli()
		if erased := d.pass(time.Second); erased != 100*mib {
			t.Errorf("erased %d MiB", erased/mib)
		}
	})
}

func TestNoQueueIsBlockedForTheSizeOfKeptMessages(t *testing.T) {
	for yielding, blocks := range map[int64]bool{mib: true, 100 * mib: false} {
		n := newFakeNode()
		n.durable, n.sources.YieldingBytes = 950*mib, func() int64 { return yielding }
		if n.blocksAt(60*mib) != blocks {
			t.Errorf("with %d MiB that give way: %+v", yielding/mib, n.report)
		}
	}
}

func TestKeptMessagesAreDueOnlyUntilEnoughAreErased(t *testing.T) {
	withDisk(t, 1000, func(t *testing.T, d *fakeDisk) {
		d.kept = 950 * mib
		if due := d.DueBytes(); due != d.kept {
			t.Fatalf("before the erasure, %d MiB are due", due/mib)
		}

		d.pass(time.Second)
		if due := d.DueBytes(); due != 0 || d.kept == 0 {
			t.Errorf("after the erasure, %d of %d MiB are due", due/mib, d.kept/mib)
		}
	})
}

func TestKeptMessagesThatCannotBeErasedAreNotDue(t *testing.T) {
	for name, err := range map[string]error{"a failure": context.DeadlineExceeded, "an undo that waits": nil} {
		withDisk(t, 1000, func(t *testing.T, d *fakeDisk) {
			d.kept = 950 * mib
			d.sources.GiveWay = func(context.Context, trash.Goal) (bool, error) { return false, err }
			d.step(t.Context())
			if due := d.DueBytes(); due != 0 {
				t.Errorf("after %s, %d MiB are due", name, due/mib)
			}

			d.queued, d.kept = d.kept, 0
			d.step(t.Context())
			d.erased = erasedSpace{}
			d.queued, d.kept = 0, d.queued
			if due := d.DueBytes(); due != d.kept {
				t.Errorf("after %s and a new purge, %d MiB are due", name, due/mib)
			}
		})
	}
}
