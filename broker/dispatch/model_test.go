package dispatch

import (
	"maps"
	"math"
	"slices"

	"pgregory.net/rapid"

	"warren/mq"
)

// model is a simple reference implementation of Queue. It applies each operation to a real Queue too.
type model struct {
	q                  *Queue
	singleActive       bool
	live               *liveSet
	ranks              int // 1 for a queue without priorities
	hadRanks           bool
	rank               map[mq.Seq]uint16
	inheritedHighWater mq.Seq
	held               map[mq.Seq]*modelHeld
	onHoldSeqs         map[mq.Seq]bool // as reported by OnHold
	deferred           map[mq.Seq]bool
	handedOut          map[mq.Seq]bool // handed out by this leader, or claimed
	unsent             map[mq.Seq]bool // ready again, but never reached a client
	fresh              map[mq.Seq]bool // handed out with redelivered=false
	highestFresh       mq.Seq
	consumers          map[Key]*modelConsumer
	ring               []Key // consumers that can receive, in round-robin order
	suspended          map[mq.IncarnationID]bool
	attachCount        int
	clockStarted       bool // SetTime has been called
	now                uint32
	timeouts           map[Key]uint32 // of all holders
}

type modelHeld struct {
	k              Key
	settling       bool
	checkoutTime   uint32
	maybeDelivered bool // a client may have received it before
}

type modelConsumer struct {
	Consumer
	messages, bytes, attachOrder int
}

const modelDefaultRank = 2

func newModel(singleActive bool, ranks int) *model {
	m := &model{
		singleActive: singleActive, live: newLiveSet(0), ranks: ranks, hadRanks: ranks > 1, rank: map[mq.Seq]uint16{},
		held: map[mq.Seq]*modelHeld{}, deferred: map[mq.Seq]bool{}, handedOut: map[mq.Seq]bool{}, unsent: map[mq.Seq]bool{}, fresh: map[mq.Seq]bool{},
		consumers: map[Key]*modelConsumer{}, suspended: map[mq.IncarnationID]bool{}, timeouts: map[Key]uint32{},
	}
	m.q = m.trackHolds(m.newQueue())
	return m
}

func (m *model) trackHolds(q *Queue) *Queue {
	m.onHoldSeqs = map[mq.Seq]bool{}
	q.OnHold = func(seq mq.Seq, held bool) {
		if m.onHoldSeqs[seq] == held {
			panic("duplicate OnHold call")
		}
		m.onHoldSeqs[seq] = held
		if !held {
			delete(m.onHoldSeqs, seq)
		}
	}
	return q
}

// newQueue returns the Queue of a new leader.
func (m *model) newQueue() *Queue {
	if m.ranks == 1 {
		return New(m.singleActive)
	}
	q := NewRanked(m.singleActive, Ranks{N: m.ranks, Default: modelDefaultRank, Of: func(seq mq.Seq) uint16 { return m.rank[seq] }})
	for seq := mq.Seq(1); seq <= m.live.last; seq++ {
		if !m.live.removed[seq] {
			q.Enqueued(seq, m.rank[seq])
		}
	}
	return q
}

// rerank gives the messages other ranks.
func (m *model) rerank(t *rapid.T) {
	m.ranks = rapid.SampledFrom([]int{1, 3, 70}).Draw(t, "ranks")
	m.hadRanks = m.hadRanks || m.ranks > 1
	clear(m.rank)
	if m.ranks == 1 {
		m.q.Rerank(Ranks{}, func() {})
		return
	}

	rank := rapid.SampledFrom([]int{modelDefaultRank, modelDefaultRank, 0, m.ranks - 1})
	m.q.Rerank(Ranks{N: m.ranks, Default: modelDefaultRank, Of: func(seq mq.Seq) uint16 { return m.rank[seq] }}, func() {
		for seq := mq.Seq(1); seq <= m.live.last; seq++ {
			m.rank[seq] = uint16(rank.Draw(t, "rank"))
			if !m.live.removed[seq] {
				m.q.Enqueued(seq, m.rank[seq])
			}
		}
	})

	marks := m.q.WantedMarks(m.live, m.live.last, 0)
	for seq := range m.fresh {
		if !m.live.removed[seq] && m.handedOut[seq] && !m.q.Covers(marks, seq) {
			t.Fatalf("the marks %v lack the delivered seq %d", marks, seq)
		}
	}
}

// newLeader simulates a leader change. Only the messages and the delivered high-water mark survive.
func (m *model) newLeader(mark mq.Seq) {
	m.q, m.inheritedHighWater = m.trackHolds(m.newQueue()), mark
	m.q.InheritHighWater(mark)
	clear(m.held)
	clear(m.deferred)
	clear(m.handedOut)
	clear(m.unsent)
	clear(m.consumers)
	clear(m.suspended)
	clear(m.timeouts)
	m.ring, m.clockStarted, m.now = nil, false, 0
}

func (m *model) canReceive(k Key) bool {
	c := m.consumers[k]
	if c == nil || m.suspended[k.Incarnation] || c.messages <= 0 || c.bytes <= 0 {
		return false
	}
	unsettled := 0
	for _, h := range m.held {
		if h.k == k && !h.settling {
			unsettled++
		}
	}
	return c.Prefetch != mq.NoCredit && (c.NoAck || c.Prefetch == 0 || unsettled < int(c.Prefetch))
}

// updateRing recomputes ring. A consumer that regains credit goes to the end.
func (m *model) updateRing() {
	m.ring = slices.DeleteFunc(m.ring, func(k Key) bool { return !m.canReceive(k) })
	ks := slices.SortedFunc(maps.Keys(m.consumers), func(a, b Key) int { return m.consumers[a].attachOrder - m.consumers[b].attachOrder })
	for _, k := range ks {
		if m.canReceive(k) && !slices.Contains(m.ring, k) {
			m.ring = append(m.ring, k)
		}
	}
	maps.DeleteFunc(m.timeouts, func(k Key, _ uint32) bool { return m.consumers[k] == nil && !m.holdsMessages(k) })
}

func (m *model) holdsMessages(k Key) bool {
	for _, h := range m.held {
		if h.k == k {
			return true
		}
	}
	return false
}

func (m *model) requeueTimedOut() (requeued []mq.Seq, next uint32, pending bool) {
	for _, seq := range slices.Sorted(maps.Keys(m.held)) {
		h := m.held[seq]
		if h.settling || m.timeouts[h.k] == 0 || !m.clockStarted {
			continue
		}
		due := h.checkoutTime + m.timeouts[h.k] + 1
		if due <= m.now && !m.suspended[h.k.Incarnation] {
			requeued = append(requeued, seq)
			delete(m.held, seq)
			continue
		}
		due = max(due, m.now+1)
		if !pending || due < next {
			next, pending = due, true
		}
	}
	m.updateRing()
	return requeued, next, pending
}

func (m *model) firstReady() (mq.Seq, bool) { return m.firstReadyFrom(0) }

func (m *model) firstReadyFrom(from int) (first mq.Seq, found bool) {
	for seq := mq.Seq(1); seq <= m.live.last; seq++ {
		if !m.live.removed[seq] && m.held[seq] == nil && !m.deferred[seq] && int(m.rank[seq]) >= from && (!found || m.rank[seq] < m.rank[first]) {
			first, found = seq, true
		}
	}
	return first, found
}

func (m *model) checkNext(t *rapid.T, limit mq.Seq) {
	top := int32(-1 << 31)
	for _, k := range m.ring {
		top = max(top, m.consumers[k].Priority)
	}
	candidates := slices.DeleteFunc(slices.Clone(m.ring), func(k Key) bool {
		if !m.singleActive {
			return m.consumers[k].Priority != top
		}
		a, ok := m.q.Active()
		for _, h := range m.held {
			_, consumes := m.consumers[h.k]
			ok = ok && (h.k == a || !consumes)
		}
		return !ok || k != a
	})
	want, wantOK := m.firstReady()
	wantOK = wantOK && len(candidates) > 0 && want <= limit
	seq, k, noAck, redelivered, ok := m.q.Next(m.live, limit)
	if ok != wantOK {
		t.Fatalf("Next = %v (%d to %v), want %v (%d)", ok, seq, k, wantOK, want)
	}
	if !ok {
		return
	}
	if seq != want || !slices.Contains(candidates, k) || noAck != m.consumers[k].NoAck {
		t.Fatalf("got %d for %v, want %d for one of %v", seq, k, want, candidates)
	}
	m.checkOut(t, seq, k, noAck, redelivered)
	m.consumers[k].messages--
	bytes := rapid.SampledFrom([]int{0, 100, 3 << 20}).Draw(t, "bytes")
	m.q.Sent(k, bytes, LinkBytes)
	m.consumers[k].bytes -= bytes
	i := slices.Index(m.ring, k)
	m.ring = append(slices.Delete(m.ring, i, i+1), k)
	m.updateRing()
}

func (m *model) checkOut(t *rapid.T, seq mq.Seq, k Key, noAck, redelivered bool) {
	outOfOrder := redelivered && m.unsent[seq] && seq < slices.Max(slices.Collect(maps.Keys(m.handedOut)))
	if want := outOfOrder || !m.unsent[seq] && (m.handedOut[seq] || seq <= m.inheritedHighWater); redelivered != want {
		t.Fatalf("seq %d: redelivered = %v, but the model disagrees", seq, redelivered)
	}
	if !redelivered && !m.unsent[seq] {
		if m.fresh[seq] || seq < m.highestFresh && !m.hadRanks {
			t.Fatalf("seq %d was delivered as a first delivery after seq %d", seq, m.highestFresh)
		}
		m.fresh[seq], m.highestFresh = true, seq
	}
	m.handedOut[seq] = true
	delete(m.unsent, seq)
	m.held[seq] = &modelHeld{k, noAck, m.now, redelivered}
}

func (m *model) withdraw(seq mq.Seq, k Key) {
	m.held[seq] = &modelHeld{k, true, m.now, true}
	delete(m.deferred, seq)
	delete(m.unsent, seq)
	m.updateRing()
}

func (m *model) requeue(k Key, settling bool) {
	maps.DeleteFunc(m.held, func(_ mq.Seq, h *modelHeld) bool { return h.k == k && (settling || !h.settling) })
}

func (m *model) dropIncarnation(s int) {
	m.q.DropIncarnation(mq.IncarnationID(s))
	delete(m.suspended, mq.IncarnationID(s))
	for c := range 3 {
		delete(m.consumers, key(s, c))
		m.requeue(key(s, c), true)
	}
	m.updateRing()
}

func (m *model) renameIncarnation(from, to int) {
	m.q.RenameIncarnation(mq.IncarnationID(from), mq.IncarnationID(to))
	if m.suspended[mq.IncarnationID(from)] {
		delete(m.suspended, mq.IncarnationID(from))
		m.suspended[mq.IncarnationID(to)] = true
	}
	for c := range 3 {
		old, next := key(from, c), key(to, c)
		if x := m.consumers[old]; x != nil {
			delete(m.consumers, old)
			x.Key, m.consumers[next] = next, x
		}
		if p, ok := m.timeouts[old]; ok {
			delete(m.timeouts, old)
			m.timeouts[next] = p
		}
		for _, h := range m.held {
			if h.k == old {
				h.k = next
			}
		}
		if i := slices.Index(m.ring, old); i >= 0 {
			m.ring[i] = next
		}
	}
}

func (m *model) check(t *rapid.T) {
	want := slices.Sorted(maps.Keys(m.held))
	nSettling := 0
	m.q.slots.each(0, math.MaxUint64, func(_ mq.Seq, s slot) bool {
		if i, held := s.holderIndex(); held && s&flagSettling != 0 && !m.q.holders[i].isLeader() {
			nSettling++
		}
		return true
	})
	if got := m.q.SettlingCount(); got != nSettling {
		t.Fatalf("SettlingCount = %d, want %d", got, nSettling)
	}
	if got := m.q.HeldSeqs(); !slices.Equal(got, want) || m.q.Unacked() != len(want) {
		t.Fatalf("checked out: %v (%d), want %v", got, m.q.Unacked(), want)
	}
	if got := slices.Sorted(maps.Keys(m.onHoldSeqs)); !slices.Equal(got, want) {
		t.Fatalf("OnHold reported %v, want %v", got, want)
	}
	for seq := range m.live.last + 2 {
		if m.q.IsHeld(seq) != (m.held[seq] != nil) || m.q.IsDeferred(seq) != m.deferred[seq] {
			t.Fatalf("IsHeld or IsDeferred differs from the model for seq %d", seq)
		}
	}
	if m.q.Deferred() != len(m.deferred) {
		t.Fatalf("%d deferred, want %d", m.q.Deferred(), len(m.deferred))
	}
	if m.q.Consumers() != len(m.consumers) {
		t.Fatalf("%d consumers, want %d", m.q.Consumers(), len(m.consumers))
	}
	withdrawn, expired := 0, 0
	for _, h := range m.held {
		if h.k.isLeader() {
			withdrawn++
		}
		if h.k == expiredKey() {
			expired++
		}
	}
	if m.q.Withdrawn() != withdrawn || m.q.Expired() != expired {
		t.Fatalf("%d withdrawn, %d expired, want %d, %d", m.q.Withdrawn(), m.q.Expired(), withdrawn, expired)
	}
	if a, ok := m.q.Active(); m.singleActive {
		if ok != (len(m.consumers) > 0) {
			t.Fatalf("Active reports %v with %d consumers", ok, len(m.consumers))
		}
		for _, c := range m.consumers {
			if c.Priority > m.consumers[a].Priority {
				t.Fatalf("%v is active despite the higher priority of %v", a, c)
			}
		}
	}
	holders := map[Key]bool{}
	for _, h := range m.held {
		holders[h.k] = true
	}
	for k := range m.consumers {
		holders[k] = true
	}
	if len(m.q.byKey) != len(holders) || m.q.nReturned > m.q.nHeapEntries {
		t.Fatalf("%d holders, want %d; %d requeued seqs, %d heap entries", len(m.q.byKey), len(holders), m.q.nReturned, m.q.nHeapEntries)
	}
	m.checkWantedMarks(t)
}

func (m *model) checkWantedMarks(t *rapid.T) {
	first, found := m.firstReady()
	if found && !m.q.Covers(m.q.WantedMarks(m.live, m.live.last, 1), first) {
		t.Fatalf("the marks for one delivery do not cover the next ready seq %d", first)
	}
}
