package disk

import (
	"slices"
	"testing"
	"time"

	"warren/mq"
)

func queueID(index int) mq.QueueID { return mq.QueueID(index + 1) }

func (n *fakeNode) wantBlocked(t *testing.T, when string, ids ...mq.QueueID) {
	t.Helper()
	if got := n.blocked(); !slices.Equal(got, ids) {
		t.Fatalf("%s, the queues %v are blocked, want %v", when, got, ids)
	}
}

// shortDisk has 950 MiB for messages, and a headroom of 100 MiB.
var shortDisk = contents{size: 1000 * mib, queues: [4]int64{750 * mib, 100 * mib}}

func TestOneQueueTakesMostOfAnyDisk(t *testing.T) {
	for size, percent := range map[int64]int64{100 * mib: 84, 1000 * mib: 84, 50 << 30: 97, 10 << 40: 99} {
		withNode(t, contents{size: size}, func(t *testing.T, n *fakeNode) {
			space := n.Account().Headroom()
			n.change(2*measureIntervalMax, func(d *contents) { d.queues[0] = space / 100 * percent })
			n.wantBlocked(t, "before the shortage")

			n.change(2*measureIntervalMax, func(d *contents) { d.queues[0] = space - min(space/10, 900*mib) })
			n.wantBlocked(t, "during the shortage", 1)
		})
	}
}

func TestShortageEndsAboveWhereItBegan(t *testing.T) {
	withNode(t, shortDisk, func(t *testing.T, n *fakeNode) {
		n.change(restTime, func(d *contents) { d.queues[0] -= 40 * mib })
		n.wantBlocked(t, "just above the beginning", 1)

		n.change(restTime, func(d *contents) { d.queues[0] -= 20 * mib })
		n.wantBlocked(t, "above the end")
	})
}

func TestAnAlarmAloneBlocksNoQueueAndErasesNothing(t *testing.T) {
	withNode(t, contents{size: 1000 * mib, queues: [4]int64{100 * mib}, kept: 300 * mib}, func(t *testing.T, n *fakeNode) {
		n.meter.SetLimit(1 << 40)
		pass(restTime)

		n.wantBlocked(t, "during the alarm")
		if !n.plan.Load().Alarm || n.contents().kept != 300*mib {
			t.Errorf("plan = %+v, with %d MiB kept", n.plan.Load(), n.contents().kept/mib)
		}
	})
}

func TestOtherProgramsFilesCountAsNoRoom(t *testing.T) {
	withNode(t, contents{size: 100 << 30, kept: 1 << 30}, func(t *testing.T, n *fakeNode) {
		n.change(2*freeingMax, func(d *contents) { d.foreign = 30 << 30 })
		if room := n.Account().Room(); room > 70<<30 {
			t.Errorf("a copy may take %d GiB", room>>30)
		}

		n.change(0, func(d *contents) { d.foreign = 60 << 30 })
		n.meter.SetLimit(50 << 30)
		pass(restTime)
		if kept := n.contents().kept; kept != 1<<30 {
			t.Errorf("an alarm that no erasure could end leaves %d MiB kept", kept/mib)
		}
	})
}

// The publishes that have waited arrive at once, and a short disk may have no room for them.
func TestAPurgedQueueWaitsAloneUntilItsSpaceIsFree(t *testing.T) {
	withNode(t, shortDisk, func(t *testing.T, n *fakeNode) {
		n.change(0, func(d *contents) { d.queues[0], d.kept = 0, d.queues[0] })
		for n.contents().free() < 200*mib {
			n.wantBlocked(t, "before the space is free", 1)
			pass(10 * time.Millisecond)
		}

		pass(time.Second)
		n.wantBlocked(t, "afterwards")
	})
}

func TestAFewRemovedBytesAreFreedAtOnceIfAQueueWaitsForThem(t *testing.T) {
	withNode(t, contents{size: 2 * mib, queues: [4]int64{mib * 7 / 4}}, func(t *testing.T, n *fakeNode) {
		n.wantBlocked(t, "before the purge", 1)
		n.change(time.Second, func(d *contents) { d.queues[0], d.garbage = 0, d.queues[0] })
		n.wantBlocked(t, "after it")
	})
}

func TestAPurgedQueueDoesNotWaitForABackup(t *testing.T) {
	withNode(t, shortDisk, func(t *testing.T, n *fakeNode) {
		n.change(restTime, func(d *contents) { d.queues[0], d.garbage, d.isPinned = 0, d.queues[0], true })
		n.wantBlocked(t, "while the backup keeps the files")
	})
}

func TestUnusedSpaceIsFreedBeforeAnythingGivesWay(t *testing.T) {
	withNode(t, contents{size: 1000 * mib, kept: 300 * mib}, func(t *testing.T, n *fakeNode) {
		n.change(restTime, func(d *contents) { d.garbage = 450 * mib })
		if d := n.contents(); d.garbage != 0 || d.kept != 300*mib {
			t.Errorf("disk = %+v", d)
		}
	})
}

func TestCopiesWaitForFreedSpaceBeforePublishersDo(t *testing.T) {
	withNode(t, contents{size: 1000 * mib, queues: [4]int64{300 * mib}}, func(t *testing.T, n *fakeNode) {
		n.change(0, func(d *contents) { d.garbage = 480 * mib })
		if p := Decide(n.Account(), n.plan.Load()); !p.Block.IsFreeing || p.isShort {
			t.Errorf("before a shortage: %+v", p)
		}

		n.change(restTime, func(d *contents) { d.isPinned = true })
		if p := n.plan.Load(); p.Block.IsFreeing {
			t.Errorf("while nothing can be freed: %+v", p)
		}
	})
}

func TestKeptMessagesGiveWayToAFastPublisher(t *testing.T) {
	withNode(t, contents{size: 512 * mib}, func(t *testing.T, n *fakeNode) {
		for step := range 2000 { // 100 MiB a second
			n.change(10*time.Millisecond, func(d *contents) { d.kept += mib })
			if d := n.contents(); d.free() < d.size/pagedDivisor && step > 1000 {
				t.Fatalf("after %d steps, the disk is %+v", step, d)
			}
		}
		if kept := n.contents().kept; kept < 200*mib {
			t.Errorf("only %d MiB are kept", kept/mib)
		}
	})
}

func TestKeptMax(t *testing.T) {
	for name, c := range map[string]struct{ sizeGiB, freeGiB, reservedGiB, wantGiB int64 }{
		"an empty disk":          {sizeGiB: 100, freeGiB: 100, wantGiB: 59},
		"beside a move":          {sizeGiB: 100, freeGiB: 100, reservedGiB: 40, wantGiB: 29},
		"a disk that is at 85 %": {sizeGiB: 1000, freeGiB: 150, wantGiB: 18},
	} {
		a := Account{Space: Space{Size: c.sizeGiB << 30, Free: c.freeGiB << 30, Limit: 2 << 30}, Reserved: c.reservedGiB << 30}
		if got := a.KeptMax() >> 30; got != c.wantGiB {
			t.Errorf("%s: %d GiB, want %d", name, got, c.wantGiB)
		}
	}
}

func TestTransientQueuesLeaveASmallDiskToDurableOnes(t *testing.T) {
	for watermark, want := range map[int64]bool{150 * mib: true, 300 * mib: false} {
		a := Account{Space: Space{Free: 180 * mib}, Paged: 10 * mib, Watermark: watermark}
		if a.mayPage() != want {
			t.Errorf("with a watermark of %d MiB: may page = %t", watermark/mib, !want)
		}
	}
}
