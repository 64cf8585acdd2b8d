package queue

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"warren/mq"
)

func listSeqs(runs []Range) (seqs []mq.Seq) {
	for _, r := range runs {
		for seq := r.First; seq <= r.Last; seq++ {
			seqs = append(seqs, seq)
		}
	}
	return seqs
}

// bodyModel follows the effects as a replica's store does. Its values say whether a message is kept.
type bodyModel map[mq.QueueID]map[mq.Seq]bool

func (m bodyModel) apply(fx *Effects) {
	for _, id := range fx.Mirror.Emptied {
		delete(m, id)
	}
	for _, e := range slices.Concat(fx.Enqueued, fx.Placed, fx.Mirror.Appended) {
		if m[e.Queue] == nil {
			m[e.Queue] = map[mq.Seq]bool{}
		}
		m[e.Queue][e.Seq] = false
	}

	m.update(fx.Kept, func(bodies map[mq.Seq]bool, seq mq.Seq) { bodies[seq] = true })
	m.update(fx.Settled, func(bodies map[mq.Seq]bool, seq mq.Seq) {
		if !bodies[seq] {
			delete(bodies, seq)
		}
	})
	m.update(fx.Erased, func(bodies map[mq.Seq]bool, seq mq.Seq) {
		if bodies[seq] {
			delete(bodies, seq)
		}
	})
	for _, id := range fx.Deleted {
		delete(m, id)
	}
}

func (m bodyModel) update(runs []Range, change func(map[mq.Seq]bool, mq.Seq)) {
	for _, r := range runs {
		for seq := r.First; seq <= r.Last; seq++ {
			if _, exists := m[r.Queue][seq]; exists {
				change(m[r.Queue], seq)
			}
		}
	}
}

// check requires a body for each stored message and no other, and that each message is in one place.
func (m bodyModel) check(t *testing.T, s *State) {
	t.Helper()
	for _, id := range slices.Concat(s.Queues(), slices.Collect(maps.Keys(m))) {
		want := map[mq.Seq]bool{}
		if q := s.Queue(id); q != nil {
			for _, seq := range listSeqs(q.liveRuns()) {
				want[seq] = false
			}

			inSets := q.AckedSeqs(Since(0)).Count()
			for set := range q.TrashedSets() {
				inSets += q.TrashedSeqs(set.Entry).Count()
			}
			for _, seq := range listSeqs(q.KeptRuns()) {
				want[seq] = true
			}
			if uint64(len(want)) != q.Count()+inSets {
				t.Fatalf("queue %d stores %d messages, but has %d live ones and %d in sets", id, len(want), q.Count(), inSets)
			}
		}

		if !maps.Equal(m[id], want) {
			t.Fatalf("queue %d has the bodies %v, want %v", id, m[id], want)
		}
	}
}

func trashedPurge(id mq.QueueID, entry mq.TrashID, upTo mq.Seq) []byte {
	return AppendPurgeReady(AppendTrash(nil, id, &Trashing{Entry: entry, Cause: ByPurge}), id, upTo, nil, 1)
}

const recurringEntry = 5

func giveUp(id mq.QueueID, entry mq.TrashID, first, last mq.Seq) []byte {
	return AppendRemove(AppendTrash(nil, id, &Trashing{Entry: entry, Cause: ByNoRoom, Address: "to"}), id, first, last, mq.DestinationFull)
}

// sendRecalled takes one message of a recall through its handover.
func sendRecalled(id mq.QueueID, seq mq.Seq, address []byte) []byte {
	op := HandoverOp{Stage: Begin, Queue: id.RecallQueue(), Seqs: []mq.Seq{seq}, Address: address, Source: 7}
	parts := AppendHandover(nil, &op)
	op.Stage = Route
	return AppendHandover(parts, &op)
}

// applyRandomKept applies one random operation to a queue of the primary.
func (p *mirrorPair) applyRandomKept(random *rand.Rand, id mq.QueueID) {
	seq, entry := mq.Seq(1+random.IntN(40)), mq.TrashID(random.IntN(recurringEntry+1))
	if q := p.primary.Queue(id.RecallQueue()); q != nil {
		seq, _ = q.Next(1)
	}

	var parts []byte
	switch random.IntN(23) {
	case 20, 21:
		parts = giveUp(id, recurringEntry, seq, seq+1)
	case 22:
		parts = AppendEraseOldest(nil, id, recurringEntry, p.nowMs-20)
	case 0, 1:
		parts = trashedPurge(id, 1+entry%(recurringEntry-1), seq)
	case 2:
		parts = AppendErase(nil, id, entry, random.IntN(2) == 0)
	case 3:
		parts = AppendKeepAcks(nil, id, AckKeeping(min(2, random.IntN(4))))
	case 4:
		parts = AppendEraseAcks(nil, id, p.nowMs-20)
	case 5, 6:
		parts = AppendRecall(nil, id, &Recall{ID: uint64(p.nowMs), IsReplay: random.IntN(2) == 0, Entry: entry, Period: Since(0), Address: []byte("to")})
	case 7, 8:
		parts = sendRecalled(id, seq, []byte("to"))
	case 9, 10:
		parts = AppendRemove(nil, id.RecallQueue(), seq, seq+1, mq.Moved)
	case 11:
		if q := p.primary.Queue(id); q != nil && q.IsRecalling() {
			parts = AppendCancelRecall(nil, id, q.LatestRecall().ID)
		}
	case 12, 13, 14:
		p.batch(slices.Concat(AppendSettle(nil, id, seq+2, seq+3), mirrorEnqueue(id), AppendSettle(nil, id, seq, seq)))
	default:
		p.batch(mirrorEnqueue(id))
	}
	p.apply(p.primary, parts)
}

func TestKeptMessagesMatchTheirBodiesOnReplicasAndStandbys(t *testing.T) {
	for seed := range uint64(60) {
		p, random := newMirrorPair(t), rand.New(rand.NewPCG(seed, 0))
		if seed%2 == 0 {
			p.base, p.prunes = &Baseline{}, true
		}
		bodies := map[*State]bodyModel{p.primary: {}, p.standby: {}}
		p.onApply = func(s *State, fx *Effects) {
			bodies[s].apply(fx)
			bodies[s].check(t, s)
		}

		ids := []mq.QueueID{10, 11}
		for range 250 {
			p.nowMs += int64(random.IntN(3))
			switch i := random.IntN(len(ids)); random.IntN(100) {
			case 0:
				p.apply(p.primary, AppendTrashQueue(nil, ids[i], 0))
			case 1:
				p.apply(p.primary, AppendDelete(nil, ids[i]))
				ids[i] += 2
			case 2, 3, 4:
				p.stage()
			case 5, 6, 7:
				p.stage()()
			default:
				p.applyRandomKept(random, ids[i])
			}
			wantSameAfterRestore(t, p.primary)
		}

		p.stage()()
		p.activate(MirrorResume)
		for _, id := range p.primary.Queues() {
			if want := bodies[p.primary][id]; !maps.Equal(bodies[p.standby][id], want) {
				t.Fatalf("seed %d: the standby has %v in queue %d, want %v", seed, bodies[p.standby][id], id, want)
			}
		}
	}
}

func wantSameAfterRestore(t *testing.T, s *State) {
	t.Helper()
	restored := New()
	if err := restored.Restore(s.AppendTo(nil)); err != nil {
		t.Fatal(err)
	}
	if err := s.Audit(); err != nil {
		t.Fatal(err)
	}
	if restored.Digest() != s.Digest() || restored.Hash() != s.Hash() {
		t.Fatal("the restored state differs")
	}
}

func (p *mirrorPair) enqueue(id mq.QueueID, n int) { p.batch(slices.Repeat(mirrorEnqueue(id), n)) }

func TestSalvageDeliversNothingThatThePrimaryHasKept(t *testing.T) {
	p := newMirrorPair(t)
	p.enqueue(10, 5)
	p.apply(p.primary, trashedPurge(10, 1, 3))
	p.stage()

	p.round++
	p.step(MirrorStep{Action: MirrorSuspend}) // the next round fails before its images arrive
	p.activate(MirrorSalvage)

	if got := listSeqs(p.standby.Queue(10).liveRuns()); !slices.Equal(got, []mq.Seq{4, 5}) {
		t.Errorf("the live messages are %v", got)
	}
}

// A standby may capture the state during a flush. It could never catch up on a message that was missing then.
func TestAcknowledgedMessageIsStoredDuringAFlush(t *testing.T) {
	p := newMirrorPair(t)
	p.apply(p.primary, AppendKeepAcks(nil, 10, KeepAcksExactly))
	p.enqueue(10, 1)

	flushes := 0
	fx := Effects{Flush: func() {
		flushes++
		if kept := listSeqs(p.primary.Queue(10).KeptRuns()); !slices.Equal(kept, []mq.Seq{1}) {
			t.Errorf("the kept messages are %v", kept)
		}
	}}
	ops := slices.Concat(AppendSettle(nil, 10, 1, 1), slices.Repeat(mirrorEnqueue(10), flushMessages+1))
	if err := p.primary.Apply(1, AppendBatch(AppendEntry(nil, 1, 0), Origin{1, 1, 2}, ops), &fx); err != nil || flushes == 0 {
		t.Fatalf("%d flushes, %v", flushes, err)
	}
}

func TestRepeatedOperationsOfAnEarlierReplayDoNotAffectTheNext(t *testing.T) {
	p := newMirrorPair(t)
	p.apply(p.primary, AppendKeepAcks(nil, 10, KeepAcksExactly))
	p.enqueue(10, 1)
	p.batch(AppendSettle(nil, 10, 1, 1))

	hidden := mq.QueueID(10).RecallQueue()
	start := func(id uint64, address string) []byte {
		return AppendRecall(nil, 10, &Recall{ID: id, IsReplay: true, Period: Since(0), Address: []byte(address)})
	}
	first := slices.Concat(sendRecalled(10, 1, []byte("first")), AppendRemove(nil, hidden, 1, 1, mq.Moved))

	p.apply(p.primary, slices.Concat(start(1, "first"), first, start(1, "first")))
	if p.primary.Queue(10).IsRecalling() {
		t.Fatal("a repeated request has started the replay again")
	}

	p.apply(p.primary, slices.Concat(start(2, "second"), first))
	if q := p.primary.Queue(hidden); q == nil || q.HasHandovers() {
		t.Error("the second replay has lost its message, or sends it to the destination of the first")
	}
}

func TestPartialReplayTakesOnlyAcknowledgedMessagesOfItsSelection(t *testing.T) {
	p := newMirrorPair(t)
	p.apply(p.primary, AppendKeepAcks(nil, 10, KeepAcksExactly))
	p.enqueue(10, 6)
	p.batch(AppendSettle(nil, 10, 1, 4))

	replay := &Recall{ID: 1, IsReplay: true, Period: Since(0), Address: []byte("to")}
	p.apply(p.primary, AppendPartialReplay(nil, 10, replay, SeqSetOf([]mq.Seq{2, 4, 5, 9})))

	q := p.primary.Queue(10)
	if got, want := q.recalledSeqs(), SeqSetOf([]mq.Seq{2, 4}); got.digest() != want.digest() || q.LatestRecall().Total != 2 {
		t.Errorf("the replay has %v of %d messages, want 2 and 4", got.appendRuns(nil, 10), q.LatestRecall().Total)
	}
}

func TestExpiryDoesNotEraseASetThatIsBeingUndone(t *testing.T) {
	p := newMirrorPair(t)
	p.enqueue(10, 3)
	p.apply(p.primary, trashedPurge(10, 1, 3))
	p.apply(p.primary, AppendRecall(nil, 10, &Recall{ID: 1, Entry: 1, Address: []byte("to")}))

	if fx := p.apply(p.primary, AppendErase(nil, 10, 1, false)); len(fx.Erased) > 0 {
		t.Errorf("erased %v", fx.Erased)
	}
}

func TestTimesOfAcknowledgementsTakeBoundedSpaceAndKeepTheirPauses(t *testing.T) {
	const burst = 30_000
	p := newMirrorPair(t)
	p.apply(p.primary, AppendKeepAcks(nil, 10, KeepAcksExactly))
	p.enqueue(10, 3*burst)

	var pausesMs []int64
	for seq := mq.Seq(1); seq <= 3*burst; seq++ {
		p.nowMs++
		p.batch(AppendSettle(nil, 10, seq, seq))
		if seq%burst == 0 {
			pausesMs, p.nowMs = append(pausesMs, p.nowMs+500), p.nowMs+1000
		}
	}

	q := p.primary.Queue(10)
	if n := len(q.AckedSets(Since(0))); n > timedSetsMax {
		t.Errorf("the queue has %d sets", n)
	}
	if got := q.AckedSeqs(Period{pausesMs[0], pausesMs[1]}).appendRuns(nil, 10); !slices.Equal(got, []Range{{10, burst + 1, 2 * burst}}) {
		t.Errorf("the second burst is %v", got)
	}
	if n := q.AckedSeqs(Period{1000, 1000}).Count(); n > 4 {
		t.Errorf("one millisecond has %d messages", n)
	}
	for _, set := range q.AckedSets(Since(0)) {
		if len(set.moments) > momentBytesMax {
			t.Fatalf("a set has %d bytes of moments", len(set.moments))
		}
	}
}

func TestRecurringSetsPushOutNoOthers(t *testing.T) {
	const sets = trashedSetsMax + 10
	p := newMirrorPair(t)
	p.enqueue(10, 1+2*sets)
	p.apply(p.primary, trashedPurge(10, 1, 1))

	for i := range mq.Seq(sets) {
		p.apply(p.primary, giveUp(10, mq.TrashID(100+i), 2+2*i, 3+2*i))
	}

	q := p.primary.Queue(10)
	if n := len(slices.Collect(q.TrashedSets())); q.TrashedSet(1) == nil || n != 1+trashedSetsMax {
		t.Errorf("the queue has %d sets, and that of the purge is %v", n, q.TrashedSet(1))
	}
}
