package dispatch

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"warren/broker/dispatch/keyorder"
	"warren/mq"
)

// keyedModel drives a keyed Queue as a leader does, and knows the state of each message.
type keyedModel struct {
	q        *Queue
	live     *liveSet
	keys     []int // by seq; 0 means no key
	limit    int
	held     map[mq.Seq]bool
	setAside map[mq.Seq]bool // withdrawn or deferred
	seen     map[mq.Seq]bool
}

var keyedClient = Key{Incarnation: 1, Consumer: 1}

func (m *keyedModel) seqs(match func(mq.Seq) bool) (all []mq.Seq) {
	for seq, ok := m.live.Next(1); ok; seq, ok = m.live.Next(seq + 1) {
		if match(seq) {
			all = append(all, seq)
		}
	}
	return all
}

func (m *keyedModel) isReady(seq mq.Seq) bool { return !m.held[seq] && !m.setAside[seq] }

func (m *keyedModel) isDeliverable(seq mq.Seq) bool {
	key := m.keys[seq]
	place := slices.Index(m.seqs(func(x mq.Seq) bool { return m.keys[x] == key }), seq)
	return m.isReady(seq) && (key == 0 || m.limit == 0 || place < m.limit)
}

func (m *keyedModel) draw(t *rapid.T, match func(mq.Seq) bool) mq.Seq {
	all := m.seqs(match)
	if len(all) == 0 {
		t.Skip()
	}
	return rapid.SampledFrom(all).Draw(t, "seq")
}

func (m *keyedModel) take(t *rapid.T) {
	for seq, ok := m.q.FirstUnexamined(m.live); ok; seq, ok = m.q.FirstUnexamined(m.live) {
		m.q.AddKeyed(seq, keyorder.Key(m.keys[seq]))
	}

	allowed := m.seqs(m.isDeliverable)
	seq, redelivered, ok := m.q.Take(m.live, m.q.WantedMarks(m.live, m.live.last, 1).Highest(), keyedClient, false)
	isFirstOfKey := ok && slices.IndexFunc(allowed, func(x mq.Seq) bool { return m.keys[x] == m.keys[seq] }) == slices.Index(allowed, seq)
	if ok != (len(allowed) > 0) || ok && (!slices.Contains(allowed, seq) || !isFirstOfKey || m.seen[seq] && !redelivered) {
		t.Fatalf("Take = %d, redelivered %v; want one of %v, seen %v", seq, redelivered, allowed, m.seen[seq])
	}
	m.held[seq], m.seen[seq] = true, true
}

// failOver replaces the Queue. The client reports only some of its messages.
func (m *keyedModel) failOver(t *rapid.T) {
	reported := m.seqs(func(seq mq.Seq) bool { return m.held[seq] && rapid.Bool().Draw(t, "reported") })
	m.q, m.held, m.setAside = NewKeyed(m.live, m.limit), map[mq.Seq]bool{}, map[mq.Seq]bool{}
	m.q.InheritHighWater(m.live.last)
	m.q.Claim(keyedClient, reported, m.live)
	for _, seq := range reported {
		m.held[seq] = true
	}
}

func TestKeyedQueueHandsOutOnlyTheFirstOfEachKey(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := &keyedModel{live: newLiveSet(0), keys: []int{0}, held: map[mq.Seq]bool{}, setAside: map[mq.Seq]bool{}, seen: map[mq.Seq]bool{}}
		m.limit = rapid.IntRange(0, 3).Draw(t, "limit")
		m.q = NewKeyed(m.live, m.limit)
		isHeld := func(seq mq.Seq) bool { return m.held[seq] }
		t.Repeat(map[string]func(*rapid.T){
			"publish": func(t *rapid.T) {
				m.keys = append(m.keys, rapid.SliceOfN(rapid.IntRange(0, 3), 1, 5).Draw(t, "keys")...)
				m.live.last = mq.Seq(len(m.keys) - 1)
			},
			"take": m.take, "take again": m.take, "fail over": m.failOver,
			"settle without a commit": func(t *rapid.T) { m.q.MarkSettling(m.draw(t, isHeld)) },
			"acknowledge":             func(t *rapid.T) { m.live.settle(m.q, m.draw(t, isHeld)) },
			"remove any":              func(t *rapid.T) { m.live.settle(m.q, m.draw(t, func(mq.Seq) bool { return true })) },
			"requeue": func(t *rapid.T) {
				seq := m.draw(t, isHeld)
				m.q.Return(keyedClient, []mq.Seq{seq})
				m.held[seq] = false
			},
			"set aside": func(t *rapid.T) {
				seq := m.draw(t, func(seq mq.Seq) bool { return !m.setAside[seq] })
				if m.q.Withdraw(seq); rapid.Bool().Draw(t, "deferred") {
					m.q.Defer(seq)
				}
				m.held[seq], m.setAside[seq] = false, true
			},
			"restore": func(t *rapid.T) {
				seq := m.draw(t, func(seq mq.Seq) bool { return m.setAside[seq] })
				if m.q.IsDeferred(seq) {
					m.q.Restore(seq)
				} else {
					m.q.CancelWithdrawal(seq)
				}
				m.setAside[seq] = false
			},
			"find the head": func(t *rapid.T) {
				ready := m.seqs(m.isReady)
				if seq, ok := m.q.First(m.live); ok != (len(ready) > 0) || ok && slices.Index(ready, seq) != 0 {
					t.Fatalf("First = %d, %v, want the first of %v", seq, ok, ready)
				}
			},
		})
	})
}

func newKeyedWith(concurrency int, keys ...keyorder.Key) (*Queue, *liveSet) {
	live := newLiveSet(len(keys))
	q := NewKeyed(live, concurrency)
	for i, key := range keys {
		q.AddKeyed(mq.Seq(i+1), key)
	}
	return q, live
}

func wantTaken(t *testing.T, q *Queue, live Live, want ...mq.Seq) {
	t.Helper()
	var got []mq.Seq
	for seq, _, ok := q.Take(live, noLimit, keyedClient, false); ok; seq, _, ok = q.Take(live, noLimit, keyedClient, false) {
		got = append(got, seq)
	}
	if !slices.Equal(got, want) {
		t.Fatalf("took %v, want %v", got, want)
	}
}

func TestKeysTakeTurns(t *testing.T) {
	q, live := newKeyedWith(0, 1, 1, 1, 1, keyorder.NoKey, keyorder.NoKey, 2, 2)
	wantTaken(t, q, live, 1, 5, 7, 2, 6, 8, 3, 4)
}

func TestAFailingJobNeitherWaitsForAllKeysNorHoldsThemUp(t *testing.T) {
	q, live := newKeyedWith(1, 1, 2, 3, 4)
	for _, want := range []mq.Seq{1, 1, 2, 1, 3, 1, 4} {
		seq, _, _ := q.Take(live, noLimit, keyedClient, false)
		if seq != want {
			t.Fatalf("took %d, want %d", seq, want)
		}
		if seq == 1 {
			q.Return(keyedClient, []mq.Seq{seq})
		}
	}
}

func TestAKeyWhoseHolderIsKnownIsNotWithheld(t *testing.T) {
	q, live := newKeyedWith(1, 1, 1, 2)
	q.InheritHighWater(3)
	q.WithholdInherited(true)
	q.Claim(keyedClient, []mq.Seq{1}, live)
	wantTaken(t, q, live)

	live.settle(q, 1)
	wantTaken(t, q, live, 2)
}

func TestTheConcurrencyOfKeysChanges(t *testing.T) {
	q, live := newKeyedWith(1, 1, 1, 1, 1, 1, 1)
	wantTaken(t, q, live, 1)

	q.SetConcurrency(3)
	wantTaken(t, q, live, 2, 3)

	live.settle(q, 1) // which offers the next
	q.SetConcurrency(1)
	live.settle(q, 2)
	wantTaken(t, q, live)

	live.settle(q, 3)
	wantTaken(t, q, live, 4)
}
