package queue

import (
	"bytes"
	"slices"
	"testing"

	"warren/mq"
)

// pruneNextRound sends the images of a round, and prunes instead of sending its messages.
func (p *mirrorPair) pruneNextRound(action MirrorAction) {
	images, _ := p.beginRound()
	p.send(images)
	p.step(MirrorStep{Action: action})
}

func (p *mirrorPair) checkSeqs(id mq.QueueID, want ...mq.Seq) {
	p.t.Helper()
	var got []mq.Seq
	if q := p.standby.Queue(id); q != nil {
		for seq, ok := q.Next(1); ok; seq, ok = q.Next(seq + 1) {
			got = append(got, seq)
		}
	}
	if !slices.Equal(got, want) {
		p.t.Errorf("queue %d has %v, want %v", id, got, want)
	}
}

func TestPruningDropsOnlyWhatThePrimaryHasRemoved(t *testing.T) {
	p := newMirrorPair(t)
	put := AppendWrite(mirrorEnqueue(3), &Write{Key: "k", Content: mq.Content{}}, nil)
	p.batch(slices.Concat(mirrorEnqueue(1), mirrorEnqueue(1), mirrorEnqueue(2), put))
	p.stage()()
	p.batch(slices.Concat(mirrorEnqueue(1), mirrorEnqueue(1), mirrorEnqueue(4), put))
	p.stage()
	p.batch(AppendSettle(nil, 1, 2, 3))
	p.apply(p.primary, AppendDelete(AppendDelete(nil, 2), 4))

	p.pruneNextRound(MirrorPrune)
	p.checkSeqs(1, 1, 2, 4)
	p.checkSeqs(2, 1)
	p.checkSeqs(4)

	p.pruneNextRound(MirrorPruneCommitted)
	p.round++
	p.step(MirrorStep{Action: MirrorSalvage, Unusable: []mq.QueueID{3}})
	p.checkSeqs(1, 1, 4)
	p.checkSeqs(2)
	p.checkSeqs(3, 1) // its index still names that message
}

func TestPrunedQueueCanReturnToItsGroup(t *testing.T) {
	for _, action := range []MirrorAction{MirrorPrune, MirrorPruneCommitted} {
		p := newMirrorPair(t)
		p.batch(mirrorEnqueue(1))
		p.stage()()
		p.batch(bytes.Repeat(mirrorEnqueue(1), 2))
		p.stage()
		resident := p.primary.AppendTo(nil)
		p.apply(p.primary, AppendStep(AppendStep(nil, StepFreeze, 1, 1, nil), StepDiscard, 1, 1, nil))
		p.pruneNextRound(action)

		if err := p.primary.Restore(resident); err != nil {
			t.Fatal(err)
		}
		p.since = 0
		clear(p.copied)
		p.stage()()
		p.checkResumedQueue(1)
	}
}
