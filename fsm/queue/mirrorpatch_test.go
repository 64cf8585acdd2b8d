package queue

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"

	"warren/mq"
)

// largeList adds item i to a list of queue 1, and removes or changes it.
type largeList struct {
	name        string
	add, change func(p *mirrorPair, i int)
}

func largeLists() []largeList {
	write := func(p *mirrorPair, action Action, i int) {
		p.batch(AppendWrite(mirrorEnqueue(1), &Write{Action: action, Key: fmt.Sprint("topic/", i), Content: mq.Content{}}, nil))
	}
	settle := func(p *mirrorPair, i int) { p.batch(AppendSettle(nil, 1, mq.Seq(i), mq.Seq(i))) }
	keyIn := func(window uint64, capacity uint32) func(*mirrorPair, int) {
		return func(p *mirrorPair, _ int) {
			sum := sha256.Sum256(fmt.Append(nil, p.batches))
			w := Window{ID: window, Keys: capacity, Key: Key(sum[:KeyBytes])}
			p.batch(AppendEnqueueOnce(nil, 0, []Window{w}, []mq.QueueID{1}, 0, 0, 0, mq.NewContent("", "", nil, 0)))
		}
	}
	return []largeList{
		{"replaced entries", func(p *mirrorPair, i int) { write(p, Put, i) }, func(p *mirrorPair, i int) { write(p, Put, i) }},
		{"deleted entries", func(p *mirrorPair, i int) { write(p, Put, i) }, func(p *mirrorPair, i int) { write(p, Delete, i) }},
		{"keys of messages", keyIn(OwnWindow, 0), settle},
		{"keys of a full window", keyIn(5, 1000), keyIn(5, 1000)},
		{"holes", func(p *mirrorPair, i int) {
			p.batch(AppendSettle(bytes.Repeat(mirrorEnqueue(1), 20), 1, mq.Seq(20*i-18), mq.Seq(20*i-i%3)))
		}, func(p *mirrorPair, i int) { settle(p, 20*i+1) }},
		{"delivery counts", func(p *mirrorPair, i int) {
			p.batch(mirrorEnqueue(1))
			p.apply(p.primary, AppendReturnDelayed(nil, 1, []Returned{{Seq: mq.Seq(i), Acquired: 1, DueMs: int64(i)}}))
		}, settle},
		{"waiting messages", func(p *mirrorPair, i int) { p.batch(AppendReject(mirrorEnqueue(1), 1, mq.Seq(i), mq.Seq(i))) }, settle},
	}
}

const largeListItems = 2000

func newPairWithList(t *testing.T, list largeList) *mirrorPair {
	p := newMirrorPair(t)
	p.base = &Baseline{}
	for i := range largeListItems {
		list.add(p, i+1)
	}
	p.stage()()
	return p
}

func (p *mirrorPair) checkResumedQueue(id mq.QueueID) {
	p.t.Helper()
	p.activate(MirrorResume)
	if p.standby.Queue(id).digest() != p.primary.Queue(id).digest() || !slices.Equal(describeMessages(p.standby), describeMessages(p.primary)) {
		p.t.Error("the standby's queue differs")
	}
}

func TestImagesOfLargeListsFollowTheChanges(t *testing.T) {
	for _, list := range largeLists() {
		t.Run(list.name, func(t *testing.T) {
			p := newPairWithList(t, list)
			whole := p.imageBytes
			for round := 1; round <= 4; round++ {
				list.change(p, round)
				list.change(p, 400*round)
				list.add(p, largeListItems+round)
				commit := p.stage()
				if round != 2 { // a failed round keeps the base
					commit()
				}
				if p.imageBytes > 500 || whole < 5000 {
					t.Errorf("round %d has %d bytes, and the first had %d", round, p.imageBytes, whole)
				}
			}
			p.checkResumedQueue(1)
			if len(p.standby.mirror.bases) > 0 {
				t.Error("an active group keeps bases")
			}
		})
	}
}

func TestPatchOfAnotherBaseFailsItsRound(t *testing.T) {
	for _, list := range largeLists()[:4] {
		t.Run(list.name, func(t *testing.T) {
			p := newPairWithList(t, list)
			list.change(p, 500)
			_, commit := p.beginRound()
			held := p.committed
			commit() // only for the primary
			list.change(p, 1500)
			images, _ := p.beginRound()
			step := MirrorStep{Action: MirrorAppend, Round: p.round, Committed: held, Piece: images}
			p.apply(p.standby, AppendMirrorStep(nil, &step))
			if p.standby.CheckMirrorStep(&step) == nil {
				t.Fatal("the patch was accepted")
			}
			p.base = &Baseline{}
			p.stage()()
			p.checkResumedQueue(1)
		})
	}
}

// The pair's steps restore a snapshot, which builds the index, so this test applies its own.
func TestPatchedKeysAreIndexedAtTheActivation(t *testing.T) {
	p := newPairWithList(t, largeLists()[2])
	p.batch(AppendSettle(nil, 1, 2, largeListItems-1))
	images, _ := p.beginRound()
	for _, step := range []MirrorStep{
		{Action: MirrorAppend, Round: p.round, Committed: p.committed, Piece: images},
		{Action: MirrorPruneCommitted, Round: p.round},
		{Action: MirrorSalvage, Round: p.round + 1},
	} {
		p.apply(p.standby, AppendMirrorStep(nil, &step))
		restored := New()
		if err := restored.Restore(p.standby.AppendTo(nil)); err != nil || restored.Digest() != p.standby.Digest() {
			t.Fatalf("after action %d, the snapshot differs: %v", step.Action, err)
		}
	}
	w := p.standby.Queue(1).window(OwnWindow)
	for _, e := range p.primary.Queue(1).window(OwnWindow).entries {
		if !w.has(e.key, 0) || len(w.byKey) != 2 {
			t.Errorf("%d keys are indexed, want 2 including that of message %d", len(w.byKey), e.seq)
		}
	}
}
