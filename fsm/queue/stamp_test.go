package queue

import (
	"slices"
	"testing"

	"warren/mq"
)

func (p *mirrorPair) enqueueStamped(stamp uint32) {
	p.batches++
	p.apply(p.primary, AppendBatch(AppendStamp(nil, stamp), Origin{1, 1, p.batches}, mirrorEnqueue(1)))
}

func TestStampAppliesOnlyToItsEntry(t *testing.T) {
	p := newMirrorPair(t)
	p.enqueueStamped(7)
	p.enqueueStamped(7)
	p.batch(mirrorEnqueue(1))
	p.enqueueStamped(7)
	p.enqueueStamped(8)
	for i, want := range []uint32{0, 7, 7, 0, 7, 8, 0} {
		if got := p.primary.Queue(1).Stamps().Of(mq.Seq(i)); got != want {
			t.Errorf("seq %d has stamp %d, want %d", i, got, want)
		}
	}
}

func TestQueueKeepsOnlyLiveAndRecentStamps(t *testing.T) {
	p := newMirrorPair(t)
	for i := range uint32(100) {
		p.enqueueStamped(1 + i)
		p.apply(p.primary, appendDrop(nil, 1, 2, 100))
	}
	if got := p.primary.Queue(1).Stamps(); len(got) != 1+recentStamps || got.Of(1) != 1 {
		t.Errorf("stamps: %v", got)
	}
}

func TestStampsSurviveAPromotionAMoveAndASnapshot(t *testing.T) {
	p, other := newMirrorPair(t), New()
	p.enqueueStamped(7)
	p.stage()()
	p.activate(MirrorPromote)
	p.apply(other, AppendStep(nil, StepPrepare, 1, 1, nil))
	p.apply(other, AppendStep(nil, StepCopy, 1, 1, AppendCopiedMessage(nil, 0, 1, 0, 0, 0, mq.NewContent("", "", nil, 0))))
	p.apply(other, AppendStep(nil, StepActivate, 1, 1, p.standby.AppendQueue(nil, 1, 1)))
	if err := other.Restore(other.AppendTo(nil)); err != nil {
		t.Fatal(err)
	}
	if got := other.Queue(1).Stamps(); !slices.Equal(got, Stamps{{1, 1, 7}}) {
		t.Errorf("stamps: %v", got)
	}
}
