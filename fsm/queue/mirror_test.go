package queue

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"warren/mq"
)

// mirrorPair is a primary's group and its mirror. The mirror is restored from a snapshot after each step.
type mirrorPair struct {
	t                *testing.T
	primary, standby *State
	batches          uint64
	since            uint64
	round, committed uint64
	pieces           uint64
	pieceBytes       int
	copied           map[Want]bool
	base             *Baseline // nil for a primary that sends whole images
	prunes           bool
	imageBytes       int // of the last round
	nowMs            int64
	onApply          func(*State, *Effects) // may be nil
}

func newMirrorPair(t *testing.T) *mirrorPair {
	p := &mirrorPair{t: t, primary: New(), standby: New(), pieceBytes: 1 << 20, copied: map[Want]bool{}}
	p.apply(p.primary, appendStartCounting(nil))
	return p
}

func (p *mirrorPair) apply(s *State, parts []byte) (fx Effects) {
	p.t.Helper()
	if err := s.Apply(1, append(AppendEntry(nil, 1, p.nowMs), parts...), &fx); err != nil {
		p.t.Fatal(err)
	}
	if p.onApply != nil {
		p.onApply(s, &fx)
	}
	return fx
}

func (p *mirrorPair) batch(ops []byte) {
	p.batches++
	p.apply(p.primary, AppendBatch(nil, Origin{1, 1, p.batches}, ops))
}

func mirrorEnqueue(id mq.QueueID) []byte {
	return AppendEnqueue(nil, []mq.QueueID{id}, 0, 0, 0, mq.NewContent("", "", nil, 0))
}

// step applies a step twice.
func (p *mirrorPair) step(x MirrorStep) {
	p.t.Helper()
	x.Round, x.Committed = p.round, p.committed
	for range 2 {
		p.apply(p.standby, AppendMirrorStep(nil, &x))
	}
	digest := p.standby.Digest()
	if err := errors.Join(p.standby.CheckMirrorStep(&x), p.standby.Audit(), p.standby.Restore(p.standby.AppendTo(nil))); err != nil {
		p.t.Fatal(err)
	}
	if p.standby.Digest() != digest {
		p.t.Fatal("the snapshot has another digest")
	}
}

func (p *mirrorPair) send(records []byte) {
	for piece := range slices.Chunk(records, p.pieceBytes) {
		p.step(MirrorStep{Action: MirrorAppend, Number: p.pieces, Piece: piece})
		p.pieces++
	}
}

// beginRound returns the images of the next round, and the function that commits it.
func (p *mirrorPair) beginRound() (records []byte, commit func()) {
	p.round, p.pieces = p.round+1, 0
	changes := p.primary.Changes(p.since)
	images := p.primary.NewImages(changes.Complete)
	for _, id := range changes.Deleted {
		images.AddDeleted(id)
	}
	for _, q := range changes.Queues {
		images.Add(q, nil)
	}
	var next *Baseline
	if p.base == nil {
		records = images.Encode()
	} else {
		next = new(Baseline)
		records, *next, _ = images.EncodeChanges(*p.base)
	}
	p.imageBytes = len(records)
	return records, func() { p.committed, p.since, p.base = p.round, changes.Next, next }
}

// stage sends a round, and returns the function that commits it.
func (p *mirrorPair) stage() (commit func()) {
	images, commit := p.beginRound()
	p.send(images)
	if p.prunes {
		p.step(MirrorStep{Action: MirrorPrune})
	}
	var records []byte
	for _, w := range p.standby.Wants(nil) {
		for _, seq := range listSeqs(p.primary.Queue(w.Queue).StoredRuns()) {
			if uint64(seq) < w.From {
				continue
			}
			if p.copied[Want{w.Queue, uint64(seq)}] {
				p.t.Fatalf("message %d of queue %d is sent again", seq, w.Queue)
			}
			p.copied[Want{w.Queue, uint64(seq)}] = true
			m := Enqueued{Queue: w.Queue, Seq: seq, Content: mq.NewContent("", "", nil, 0)}
			records = append(AppendMessageHead(records, &m), m.Content...)
		}
	}
	p.send(records)
	if wants := p.standby.Wants(nil); len(wants) > 0 {
		p.t.Fatalf("still wanted: %v", wants)
	}
	return commit
}

func (p *mirrorPair) activate(action MirrorAction) {
	p.round++
	p.step(MirrorStep{Action: action, Fence: 10})
}

func describeMessages(s *State) (lines []string) {
	for _, q := range s.sortedQueues {
		lines = append(lines, fmt.Sprint("queue ", q.id, q.Index().Len()))
		for seq, ok := q.Next(1); ok; seq, ok = q.Next(seq + 1) {
			_, rejected := q.Handover(seq)
			lines = append(lines, fmt.Sprint(seq, q.Note(seq), q.DueTime(seq), rejected))
		}
	}
	return lines
}

func TestActivatedMirrorHasTheLastCommittedRound(t *testing.T) {
	for seed := range uint64(40) {
		p, random := newMirrorPair(t), rand.New(rand.NewPCG(seed, 0))
		p.pieceBytes = 3 + random.IntN(200)
		if seed%2 == 0 {
			p.base, p.prunes = &Baseline{}, true
		}
		ids := []mq.QueueID{10, 11, 12}
		var want []string
		for range 150 {
			i, seq := random.IntN(len(ids)), mq.Seq(1+random.IntN(20))
			switch random.IntN(16) {
			case 0:
				p.stage()
			case 1:
				p.stage()()
				want = describeMessages(p.primary)
			case 2:
				p.apply(p.primary, AppendDelete(nil, ids[i]))
				ids[i] = slices.Max(ids) + 1
			case 3, 4, 5:
				p.batch(AppendSettle(nil, ids[i], seq/2, seq))
			case 6:
				p.batch(AppendReject(nil, ids[i], seq, seq))
			case 7:
				p.apply(p.primary, AppendReturnDelayed(nil, ids[i], []Returned{{Seq: seq, Failed: 1, Acquired: 2, DueMs: 3}}))
			case 8:
				p.batch(AppendWrite(mirrorEnqueue(1), &Write{Key: fmt.Sprint(i), Content: mq.Content{}}, nil))
			case 9:
				p.since = 0 // as after a change of the leader
			default:
				p.batch(bytes.Repeat(mirrorEnqueue(ids[i]), 3))
			}
		}
		p.activate(MirrorResume)
		if got := describeMessages(p.standby); !slices.Equal(got, want) {
			t.Fatalf("seed %d: got %q, want %q", seed, got, want)
		}
	}
}

func TestMirrorIgnoresBatchesFromBeforeItsPromotion(t *testing.T) {
	p := newMirrorPair(t)
	p.batch(mirrorEnqueue(1))
	p.stage()()
	settles := func(incarnation mq.IncarnationID) bool {
		fx := p.apply(p.standby, AppendBatch(nil, Origin{1, incarnation, 1}, AppendSettle(nil, 1, 1, 1)))
		return len(fx.Results)+len(fx.Settled) > 0
	}
	if settles(11) {
		t.Error("a passive group has applied a batch")
	}
	p.activate(MirrorPromote)
	p.apply(p.standby, AppendMirrorStep(nil, &MirrorStep{Action: MirrorClear, Round: 1}))
	if settles(9) || p.standby.Queue(1).Count() != 1 {
		t.Error("a late batch or step has had an effect")
	}
	if !settles(11) {
		t.Error("a new incarnation is ignored")
	}
}

func TestPromotedMirrorAcceptsLowerTerms(t *testing.T) {
	p := newMirrorPair(t)
	copyInTerm := func(term uint64) []byte {
		w := Window{ID: 5, Keys: 8, Key: Key{byte(term)}, Term: term}
		return AppendEnqueueOnce(nil, 0, []Window{w}, []mq.QueueID{1}, 0, 0, 0, mq.NewContent("", "", nil, 0))
	}
	p.batch(copyInTerm(9))
	p.stage()()
	p.activate(MirrorResume)
	if fx := p.apply(p.standby, AppendBatch(nil, Origin{1, 11, 1}, copyInTerm(2))); len(fx.Enqueued) != 1 {
		t.Errorf("results: %v", fx.Results)
	}
}

func TestSalvageKeepsAnIncompleteFirstCopy(t *testing.T) {
	p := newMirrorPair(t)
	p.batch(slices.Concat(mirrorEnqueue(1), mirrorEnqueue(2), mirrorEnqueue(mq.QueueID(1).TransactionQueue())))
	p.stage()
	p.round++
	p.step(MirrorStep{Action: MirrorSalvage, Unusable: []mq.QueueID{2}})
	if ids := p.standby.Queues(); !slices.Equal(ids, []mq.QueueID{1}) || p.standby.Queue(1).HighWater() != 1 {
		t.Errorf("queues: %v", ids)
	}
}

func TestChangesAreCompleteAfterTooManyDeletions(t *testing.T) {
	p := newMirrorPair(t)
	since := p.primary.Changes(0).Next
	if p.primary.HasChanges(since) {
		t.Error("an idle group has changes")
	}
	for id := range mq.QueueID(deletionsKept + 1) {
		p.apply(p.primary, AppendDelete(AppendReserve(nil, id, 1), id))
	}
	if !p.primary.Changes(since).Complete {
		t.Error("a deletion is missing")
	}
}

func TestDamagedRecordsLeaveAMirrorRestorable(t *testing.T) {
	p := newMirrorPair(t)
	p.batch(AppendReject(mirrorEnqueue(1), 1, 1, 1))
	images, m := p.primary.NewImages(true), Enqueued{Queue: 1, Seq: 1, Content: mq.NewContent("", "", nil, 0)}
	images.Add(p.primary.Queue(1), nil)
	records := append(AppendMessageHead(images.Encode(), &m), m.Content...)
	for i := range records {
		damaged := bytes.Clone(records)
		damaged[i] ^= 0x81
		p.standby, p.round, p.committed = New(), 1, 1
		p.apply(p.standby, AppendMirrorStep(nil, &MirrorStep{Action: MirrorAppend, Round: 1, Piece: damaged}))
		p.activate(MirrorPromote)
	}
}

func TestPromotionMarkMovesWithItsQueue(t *testing.T) {
	p, other := newMirrorPair(t), New()
	p.batch(mirrorEnqueue(1))
	p.stage()()
	p.activate(MirrorPromote)
	p.apply(other, AppendStep(nil, StepPrepare, 1, 1, nil))
	p.apply(other, AppendStep(nil, StepCopy, 1, 1, AppendCopiedMessage(nil, 0, 1, 0, 0, 0, mq.NewContent("", "", nil, 0))))
	p.apply(other, AppendStep(nil, StepActivate, 1, 1, p.standby.AppendQueue(nil, 1, 1)))
	if err := other.Restore(other.AppendTo(nil)); err != nil {
		t.Fatal(err)
	}
	if q := other.Queue(1); !q.PredatesPromotion(1) || q.PredatesPromotion(2) {
		t.Errorf("promoted at %d", q.promotedAt())
	}
}
