package shortage

import (
	"log/slog"
	"slices"
	"testing"

	"warren/broker/outbox/blocking"
	"warren/broker/shard"
	"warren/mq"
)

const mib = 1 << 20

const transientQueue, firstDurableQueue = 1, 2

// fakeNode has one transient queue, and durable ones of equal size.
type fakeNode struct {
	*Watcher
	durableQueues, trash                             int64
	durable, transient, paged, surplusLog, watermark int64
	report                                           blocking.DiskReport
	scans, reclaimRequests                           int
}

func newFakeNode() *fakeNode {
	n := &fakeNode{durableQueues: 1, watermark: 150 * mib}
	n.Watcher = New(Sources{
		ReplicatedBytes: func() int64 { return n.durable + n.trash },
		DueBytes:        func() int64 { return n.trash },
		YieldingBytes:   func() int64 { return n.trash },
		PagedBytes:      func() int64 { return n.paged },
		SurplusLogBytes: func() int64 { return n.surplusLog },
		UsualLogBytes:   func() int64 { return 0 },
		HasLimit:        func(mq.QueueID) bool { return false },
		Watermark:       func() int64 { return n.watermark },
		RequestReclaim:  func() { n.reclaimRequests++ },
		Report:          func(r blocking.DiskReport) { n.report = r },
		Sizes: func() (sizes []shard.QueueSize) {
			n.scans++
			for i := int64(0); i < n.durableQueues && n.durable > 0; i++ {
				sizes = append(sizes, shard.QueueSize{Queue: mq.QueueID(firstDurableQueue + i), Group: 1, Bytes: n.durable / n.durableQueues})
			}
			if n.transient > 0 {
				sizes = append(sizes, shard.QueueSize{Queue: transientQueue, Group: mq.LocalGroup(1), Bytes: n.transient})
			}
			return sizes
		},
	}, slog.New(slog.DiscardHandler))
	return n
}

func (n *fakeNode) blocksAt(headroom int64) bool {
	n.headroom.Store(headroom)
	n.check(headroom)
	return len(n.report.Largest) > 0
}

func (n *fakeNode) blocks(id mq.QueueID) bool {
	return slices.Contains(n.report.Largest, blocking.LargeQueue{ID: id})
}

func TestOneQueueTakesNineTenthsOfAnyDisk(t *testing.T) {
	const scansMax = 25 // one for each 128 MiB of the 3 GiB in which a large disk is nearly short, and the judgement
	for _, space := range []int64{100 * mib, 1000 * mib, 50 << 30, 10 << 40} {
		n := newFakeNode()
		for !n.blocksAt(space - n.durable) {
			n.durable += min(space/1000, 256*mib)
		}
		if n.durable < space/100*92 || n.durable >= space || n.scans > scansMax {
			t.Errorf("blocked at %d of %d bytes, after %d scans of the queues", n.durable, space, n.scans)
		}
	}
}

func TestShortageEndsAboveWhereItBegan(t *testing.T) {
	n := newFakeNode()
	n.durable = 950 * mib
	for _, c := range []struct {
		headroomMiB int64
		blocks      bool
	}{{80, false}, {70, true}, {80, true}, {90, false}, {80, false}} {
		if got := n.blocksAt(c.headroomMiB * mib); got != c.blocks {
			t.Errorf("blocks at %d MiB = %t", c.headroomMiB, got)
		}
	}
}

func TestAnAlarmAloneBlocksNoQueue(t *testing.T) {
	n := newFakeNode()
	n.durable = mib
	if n.blocksAt(0) || !n.report.NearlyShort {
		t.Errorf("report during the alarm = %+v", n.report)
	}
	if n.blocksAt(100<<30) || n.report.NearlyShort {
		t.Errorf("report after the alarm = %+v", n.report)
	}
}

func TestALongLogIsReportedAsFreeing(t *testing.T) {
	n := newFakeNode()
	n.durable, n.surplusLog = 300*mib, 200*mib
	if !n.blocksAt(20*mib) || !n.report.IsFreeing || !n.TakeUrgency() {
		t.Errorf("report = %+v", n.report)
	}
}

func TestASmallDiskDoesNotLimitATransientQueue(t *testing.T) {
	n := newFakeNode()
	n.watermark, n.transient, n.paged = 8<<30, 950*mib, 950*mib
	if n.blocksAt(50*mib) || n.MayPageTransient() {
		t.Errorf("the queue does not stay in memory: %+v", n.report)
	}

	n.transient = 8 << 30
	if !n.blocksAt(50 * mib) {
		t.Error("the queue is not blocked at the size of the memory")
	}
}

func TestADipOfTheHeadroomBlocksNoSmallQueue(t *testing.T) {
	n := newFakeNode()
	n.durable, n.watermark = 950*mib, 0
	n.blocksAt(60 * mib)

	n.transient = mib
	if n.blocksAt(mib); len(n.report.Largest) != 1 {
		t.Errorf("report = %+v", n.report)
	}
}

func TestTransientQueuesLeaveASmallDiskToDurableOnes(t *testing.T) {
	n := newFakeNode()
	n.paged = 10 * mib
	for watermark, want := range map[int64]bool{150 * mib: true, 300 * mib: false} {
		n.watermark = watermark
		if n.blocksAt(180 * mib); n.MayPageTransient() != want {
			t.Errorf("with a watermark of %d MiB: may page = %t", watermark/mib, !want)
		}
	}
}

func TestAShortageIsFreeingUntilTheNodeHasReclaimed(t *testing.T) {
	n := newFakeNode()
	n.durable = 950 * mib
	for _, headroom := range []int64{65 * mib, 45 * mib} {
		if n.blocksAt(headroom); !n.report.IsFreeing || !n.TakeUrgency() {
			t.Fatalf("before the reclaim at %d MiB: %+v", headroom/mib, n.report)
		}

		n.NoteReclaimed(headroom)
		if n.blocksAt(headroom - mib); n.report.IsFreeing {
			t.Fatalf("after the reclaim at %d MiB: %+v", headroom/mib, n.report)
		}
	}
}

// newReclaimedShortNode returns a node whose durable queue is blocked, and which has no unused space.
func newReclaimedShortNode() *fakeNode {
	n := newFakeNode()
	n.durable, n.watermark = 950*mib, 0
	n.blocksAt(60 * mib)
	n.TakeUrgency()
	n.NoteReclaimed(60 * mib)
	return n
}

func TestConsumedMessagesEndAShortageOnlyWhenTheirSpaceIsFree(t *testing.T) {
	n := newReclaimedShortNode()
	n.durable = 600 * mib
	if !n.blocksAt(60*mib) || n.reclaimRequests == 0 || !n.TakeUrgency() {
		t.Fatalf("before the reclaim: %d requests, report = %+v", n.reclaimRequests, n.report)
	}

	n.NoteReclaimed(410 * mib)
	if n.blocksAt(410 * mib) {
		t.Errorf("after the reclaim: %+v", n.report)
	}
}

func TestMessagesThatAreConsumedDuringAReclaimNeedAnother(t *testing.T) {
	n := newReclaimedShortNode()
	n.durable = 920 * mib
	n.blocksAt(60 * mib)
	n.TakeUrgency()
	n.durable = 600 * mib
	n.NoteReclaimed(70 * mib)

	n.reclaimRequests = 0
	if !n.blocksAt(70*mib) || n.reclaimRequests == 0 {
		t.Errorf("%d requests, report = %+v", n.reclaimRequests, n.report)
	}
}

func TestAReclaimThatFreesNothingIsNotRepeated(t *testing.T) {
	n := newReclaimedShortNode()
	n.durable = 900 * mib
	n.blocksAt(60 * mib)
	n.TakeUrgency()
	n.NoteReclaimed(60 * mib)

	n.reclaimRequests = 0
	if n.blocksAt(60 * mib); n.reclaimRequests != 0 {
		t.Errorf("%d requests", n.reclaimRequests)
	}
}

func TestTheSpaceOfAPurgedQueueBlocksNoNeighbour(t *testing.T) {
	n := newFakeNode()
	n.durable, n.watermark = 850*mib, 0
	n.transient, n.paged = 100*mib, 100*mib
	n.blocksAt(60 * mib)

	n.durable = 0
	if n.blocksAt(60 * mib); n.blocks(transientQueue) {
		t.Errorf("report = %+v", n.report)
	}
}

func TestAPurgeJustBeforeAShortageBlocksNoNeighbour(t *testing.T) {
	n := newFakeNode()
	n.durable, n.watermark = 850*mib, 0
	n.transient, n.paged = 100*mib, 100*mib
	n.blocksAt(90 * mib)

	n.durable = 0
	if n.blocksAt(60 * mib) {
		t.Errorf("report = %+v", n.report)
	}
}

func TestAPurgeOfAQueueThatGrewOnANearlyShortDiskBlocksNoNeighbour(t *testing.T) {
	n := newFakeNode()
	n.watermark = 0
	n.blocksAt(0) // the node has not opened its replicas yet

	n.durable, n.transient, n.paged = 850*mib, 100*mib, 100*mib
	n.blocksAt(0)

	n.durable = 0
	if n.blocksAt(30 * mib) {
		t.Errorf("report = %+v", n.report)
	}
}

func TestAReclaimThatEndsDuringAJudgementBlocksNoNeighbour(t *testing.T) {
	n := newFakeNode()
	n.durable, n.watermark = 850*mib, 0
	n.transient, n.paged = 100*mib, 100*mib
	n.blocksAt(60 * mib)

	n.durable = 0
	n.TakeUrgency()
	sizes := n.sources.Sizes
	n.sources.Sizes = func() []shard.QueueSize {
		n.NoteReclaimed(910 * mib)
		return sizes()
	}
	if n.blocksAt(60 * mib) {
		t.Errorf("report = %+v", n.report)
	}
}

// Their files are dense, so a publisher would fill the disk faster than compaction frees it.
func TestManyQueuesThatShrinkTogetherRemainTheLargest(t *testing.T) {
	for name, firstHeadroom := range map[string]int64{"during a shortage": 60 * mib, "just before a shortage": 90 * mib} {
		n := newFakeNode()
		n.durable, n.durableQueues = 950*mib, 1000
		n.blocksAt(firstHeadroom)

		n.durable = 800 * mib
		if n.blocksAt(60 * mib); len(n.report.Largest) != 1000 {
			t.Errorf("%s: %d queues are blocked", name, len(n.report.Largest))
		}
	}
}

func TestAQueueWhoseSpaceIsFreedDoesNotCountAsTheLargest(t *testing.T) {
	n := newFakeNode()
	n.durable, n.durableQueues = 950*mib, 1000
	n.transient, n.paged = 10*mib, 10*mib
	n.blocksAt(60 * mib)

	n.transient, n.paged = 0, 0
	n.blocksAt(60 * mib)
	n.TakeUrgency()
	n.NoteReclaimed(60 * mib)

	n.durable = 800 * mib
	if n.blocksAt(60 * mib); len(n.report.Largest) != 1000 {
		t.Errorf("%d queues are blocked", len(n.report.Largest))
	}
}

// The publishes that have waited arrive at once, and a short disk may have no room for them.
func TestAPurgedQueueStaysBlockedUntilTheNodeHasReclaimed(t *testing.T) {
	n := newReclaimedShortNode()
	n.durable, n.trash = 0, n.durable
	if n.blocksAt(60 * mib); !n.blocks(firstDurableQueue) || !n.report.IsFreeing {
		t.Fatalf("before the erasure: %+v", n.report)
	}

	n.trash = 0
	if n.blocksAt(60 * mib); !n.blocks(firstDurableQueue) || !n.report.IsFreeing {
		t.Fatalf("before the reclaim: %+v", n.report)
	}

	n.TakeUrgency()
	n.NoteReclaimed(60 * mib) // a backup keeps the files
	if n.blocksAt(60*mib) || n.report.IsFreeing {
		t.Errorf("after the reclaim: %+v", n.report)
	}
}

func TestAQueueThatIsPurgedDuringAJudgementStaysBlocked(t *testing.T) {
	n := newReclaimedShortNode()
	sizes := n.sources.Sizes
	n.sources.Sizes = func() []shard.QueueSize {
		n.durable = 0
		return sizes()
	}
	if n.blocksAt(60 * mib); !n.blocks(firstDurableQueue) {
		t.Errorf("report = %+v", n.report)
	}
}

// A group goes on without a node that has an alarm.
func TestANodeWithAnAlarmIsNotFreeing(t *testing.T) {
	n := newReclaimedShortNode()
	n.durable -= 30 * mib
	n.blocksAt(60 * mib)

	if n.blocksAt(0); n.report.IsFreeing {
		t.Errorf("report = %+v", n.report)
	}
}
