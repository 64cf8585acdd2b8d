package dispatch

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"warren/mq"
)

func TestQueueMatchesModel(t *testing.T) { checkAgainstModel(t, 1) }

func TestRankedQueueMatchesModel(t *testing.T) {
	for _, ranks := range []int{3, 5, 70, RanksMax} {
		checkAgainstModel(t, ranks)
	}
}

func checkAgainstModel(t *testing.T, ranks int) {
	rapid.Check(t, func(t *rapid.T) {
		m := newModel(rapid.Bool().Draw(t, "single active"), ranks)
		m.inheritedHighWater = mq.Seq(rapid.IntRange(0, 20).Draw(t, "inherited high-water mark"))
		m.q.InheritHighWater(m.inheritedHighWater)
		limit := mq.Seq(20)
		k := rapid.Custom(func(t *rapid.T) Key {
			return key(rapid.IntRange(1, 2).Draw(t, "incarnation"), rapid.IntRange(0, 2).Draw(t, "consumer"))
		})
		seq := rapid.Custom(func(t *rapid.T) mq.Seq { return mq.Seq(rapid.IntRange(1, int(m.live.last)+1).Draw(t, "seq")) })
		seqList := rapid.SliceOfN(seq, 0, 8)
		changes := rapid.Bool().Draw(t, "arguments change")
		t.Repeat(map[string]func(*rapid.T){
			"": m.check,
			"rerank": func(t *rapid.T) {
				if changes {
					m.rerank(t)
				}
			},
			"switch single active": func(*rapid.T) {
				m.singleActive = m.singleActive != changes
				m.q.SetSingleActive(m.singleActive)
			},
			"publish": func(t *rapid.T) {
				rank := rapid.SampledFrom([]int{modelDefaultRank, modelDefaultRank, 0, 1, m.ranks - 1})
				for range rapid.IntRange(1, 30).Draw(t, "n") {
					m.live.last++
					if m.ranks > 1 {
						m.rank[m.live.last] = uint16(rank.Draw(t, "rank"))
						m.q.Enqueued(m.live.last, m.rank[m.live.last])
					}
				}
				limit = max(limit, min(m.live.last, limit+mq.Seq(rapid.IntRange(0, 40).Draw(t, "reserved"))))
			},
			"next":    func(t *rapid.T) { m.checkNext(t, limit) },
			"next 20": func(t *rapid.T) { repeat(20, func() { m.checkNext(t, limit) }) },
			"take": func(t *rapid.T) {
				k, noAck := k.Draw(t, "key"), rapid.Bool().Draw(t, "no ack")
				want, wantOK := m.firstReady()
				wantOK = wantOK && want <= limit
				seq, redelivered, ok := m.q.Take(m.live, limit, k, noAck)
				if ok != wantOK || ok && seq != want {
					t.Fatalf("Take = %d %v, want %d %v", seq, ok, want, wantOK)
				}
				if ok {
					m.checkOut(t, seq, k, noAck, redelivered)
					m.updateRing()
				}
			},
			"withdraw first": func(t *rapid.T) {
				want, wantOK := m.firstReady()
				seq, ok := m.q.First(m.live)
				if ok != wantOK || ok && seq != want {
					t.Fatalf("First = %d %v, want %d %v", seq, ok, want, wantOK)
				}
				if ok && rapid.Bool().Draw(t, "withdraw") {
					m.q.Withdraw(seq)
					m.withdraw(seq, leaderKey())
				}
			},
			"withdraw first of each rank": func(t *rapid.T) {
				for from := 0; ; {
					want, wantOK := m.firstReadyFrom(from)
					seq, rank, ok := m.q.FirstFrom(m.live, from)
					if ok != wantOK || ok && (seq != want || rank != int(m.rank[seq])) {
						t.Fatalf("from %d, FirstFrom = %d of rank %d %v, want %d %v", from, seq, rank, ok, want, wantOK)
					}
					if !ok {
						break
					}
					from = rank + 1
					if rapid.Bool().Draw(t, "withdraw") {
						m.q.Expire(seq)
						m.withdraw(seq, expiredKey())
						from = rank
					}
				}
			},
			"trim":          func(*rapid.T) { m.q.Trim(m.live) },
			"leader change": func(t *rapid.T) { m.newLeader(limit) },
			"withdraw held": func(t *rapid.T) {
				k, seqs := k.Draw(t, "key"), seqList.Draw(t, "seqs")
				var got []mq.Seq
				m.q.WithdrawFrom(k, seqs, func(seq mq.Seq) { got = append(got, seq) })
				var want []mq.Seq
				for _, seq := range seqs {
					if h := m.held[seq]; h != nil && h.k == k && !h.settling {
						want = append(want, seq)
						m.withdraw(seq, leaderKey())
					}
				}
				if !slices.Equal(got, want) {
					t.Fatalf("withdrew %v, want %v", got, want)
				}
			},
			"defer": func(t *rapid.T) {
				for _, seq := range seqList.Draw(t, "seqs") {
					h := m.held[seq]
					if m.live.removed[seq] || seq > m.live.last {
						continue
					}
					m.q.Defer(seq)
					if h == nil || h.k.isLeader() {
						delete(m.held, seq)
						delete(m.unsent, seq)
						m.deferred[seq], m.handedOut[seq] = true, true
					}
				}
				m.updateRing()
			},
			"restore": func(t *rapid.T) {
				for _, seq := range seqList.Draw(t, "seqs") {
					m.q.Restore(seq)
					delete(m.deferred, seq)
					if h := m.held[seq]; h != nil && h.k.isLeader() {
						delete(m.held, seq)
						m.handedOut[seq] = true
					}
				}
				m.updateRing()
			},
			"attach": func(t *rapid.T) {
				c := Consumer{Key: k.Draw(t, "key"), Prefetch: uint32(rapid.IntRange(0, 4).Draw(t, "prefetch")),
					NoAck: rapid.Bool().Draw(t, "no ack"), Priority: int32(rapid.IntRange(-1, 1).Draw(t, "priority")),
					Timeout: rapid.SampledFrom([]uint32{0, 1, 10}).Draw(t, "timeout")}
				attach(t, m.q, c)
				// Reattaching moves the consumer to the end of the ring.
				m.ring = slices.DeleteFunc(m.ring, func(k Key) bool { return k == c.Key })
				age := m.attachCount
				if old := m.consumers[c.Key]; old != nil {
					age = old.attachOrder
				}
				m.attachCount++
				m.consumers[c.Key] = &modelConsumer{c, LinkMessages, LinkBytes, age}
				m.timeouts[c.Key] = c.Timeout
				m.updateRing()
			},
			"set prefetch": func(t *rapid.T) {
				k, prefetch := k.Draw(t, "key"), rapid.SampledFrom([]uint32{0, 1, 2, 3, 4, mq.NoCredit}).Draw(t, "prefetch")
				m.q.SetPrefetch(k, prefetch)
				if c := m.consumers[k]; c != nil {
					c.Prefetch = prefetch
				}
				m.ring = slices.DeleteFunc(m.ring, func(k Key) bool { return !m.canReceive(k) })
				m.updateRing()
			},
			"detach": func(t *rapid.T) {
				k, requeue := k.Draw(t, "key"), rapid.Bool().Draw(t, "requeue")
				if got, want := m.q.Detach(k, requeue), m.consumers[k] != nil; got != want {
					t.Fatalf("Detach = %v, but the model disagrees", got)
				}
				delete(m.consumers, k)
				if requeue {
					m.requeue(k, false)
				}
				m.updateRing()
			},
			"drop incarnation": func(t *rapid.T) { m.dropIncarnation(rapid.IntRange(1, 2).Draw(t, "incarnation")) },
			"rename incarnation": func(t *rapid.T) {
				s := rapid.IntRange(1, 2).Draw(t, "incarnation")
				m.dropIncarnation(3 - s)
				m.renameIncarnation(s, 3-s)
			},
			"advance time": func(t *rapid.T) {
				m.now += uint32(rapid.IntRange(1, 5).Draw(t, "time"))
				m.q.SetTime(m.now)
				if !m.clockStarted {
					m.clockStarted = true
					for _, h := range m.held {
						h.checkoutTime = m.now
					}
				}
			},
			"requeue timed out": func(t *rapid.T) {
				var got []mq.Seq
				holders := map[mq.Seq]Key{}
				for seq, h := range m.held {
					holders[seq] = h.k
				}
				next, pending := m.q.RequeueTimedOut(func(k Key, seq mq.Seq) {
					if holders[seq] != k {
						t.Fatalf("seq %d was requeued from the wrong holder %v", seq, k)
					}
					got = append(got, seq)
				})
				want, wantNext, wantPending := m.requeueTimedOut()
				if !slices.Equal(got, want) || next != wantNext || pending != wantPending {
					t.Fatalf("requeued %v (next %d, %v), want %v (%d, %v)", got, next, pending, want, wantNext, wantPending)
				}
			},
			"suspend": func(t *rapid.T) {
				s, on := mq.IncarnationID(rapid.IntRange(1, 2).Draw(t, "incarnation")), rapid.Bool().Draw(t, "on")
				m.q.Suspend(s, on)
				m.suspended[s] = on
				m.ring = slices.DeleteFunc(m.ring, func(k Key) bool { return !m.canReceive(k) })
				m.updateRing()
			},
			"add link credit": func(t *rapid.T) {
				k, bytes := k.Draw(t, "key"), rapid.IntRange(0, 9<<20).Draw(t, "bytes")
				m.q.AddLinkCredit(k, 1, bytes)
				if c := m.consumers[k]; c != nil {
					c.messages, c.bytes = min(LinkMessages, c.messages+1), min(LinkBytes, c.bytes+bytes)
				}
				m.updateRing()
			},
			"deduct unread": func(t *rapid.T) {
				k, bytes := k.Draw(t, "key"), rapid.IntRange(0, 9<<20).Draw(t, "bytes")
				m.q.DeductUnread(k, 1, bytes)
				if c := m.consumers[k]; c != nil {
					c.messages, c.bytes = c.messages-1, c.bytes-bytes
				}
				m.ring = slices.DeleteFunc(m.ring, func(k Key) bool { return !m.canReceive(k) })
				m.updateRing()
			},
			"mark settling": func(t *rapid.T) {
				for _, seq := range seqList.Draw(t, "seqs") {
					m.q.MarkSettling(seq)
					if h := m.held[seq]; h != nil {
						h.settling = true
					}
					m.updateRing()
				}
			},
			"settled": func(t *rapid.T) {
				first := seq.Draw(t, "first")
				last := min(m.live.last, first+mq.Seq(rapid.SampledFrom([]int{0, 0, 3, 50}).Draw(t, "span")))
				if first > last {
					return
				}
				notified := rapid.IntRange(0, 9).Draw(t, "notified") > 0
				for seq := first; seq <= last; seq++ {
					if notified || m.held[seq] == nil { // a seq that is not held may be removed before Settled is called
						m.live.removed[seq] = true
					}
				}
				if notified {
					m.q.Settled(first, last)
					maps.DeleteFunc(m.held, func(seq mq.Seq, _ *modelHeld) bool { return seq >= first && seq <= last })
					maps.DeleteFunc(m.deferred, func(seq mq.Seq, _ bool) bool { return seq >= first && seq <= last })
				}
				m.updateRing()
			},
			"return": func(t *rapid.T) {
				k, seqs := k.Draw(t, "key"), seqList.Draw(t, "seqs")
				for _, seq := range seqs {
					m.q.Return(k, []mq.Seq{seq})
					if h := m.held[seq]; h != nil && h.k == k {
						delete(m.held, seq)
					}
					m.updateRing()
				}
			},
			"return unsent": func(t *rapid.T) {
				k, seqs := k.Draw(t, "key"), seqList.Draw(t, "seqs")
				for _, seq := range seqs {
					m.q.ReturnUnsent(k, []mq.Seq{seq})
					if h := m.held[seq]; h != nil && h.k == k {
						delete(m.held, seq)
						m.unsent[seq] = !h.maybeDelivered && !h.settling
					}
					m.updateRing()
				}
			},
			"claim": func(t *rapid.T) {
				k, seqs := k.Draw(t, "key"), seqList.Draw(t, "seqs")
				want := 0
				for _, seq := range seqs {
					h := m.held[seq]
					if h == nil && seq <= m.live.last && !m.live.removed[seq] {
						c := m.consumers[k]
						h = &modelHeld{k, c != nil && c.NoAck, m.now, true}
						delete(m.unsent, seq)
						m.held[seq], m.handedOut[seq] = h, true
						delete(m.deferred, seq)
					}
					if h != nil && h.k == k {
						want++
					}
				}
				if got := m.q.Claim(k, seqs, m.live); got != want {
					t.Fatalf("claimed %d, want %d", got, want)
				}
				m.updateRing()
			},
			"reconcile": func(t *rapid.T) {
				k, seqs := k.Draw(t, "key"), seqList.Draw(t, "seqs")
				m.q.Reconcile(k, seqs)
				maps.DeleteFunc(m.held, func(seq mq.Seq, h *modelHeld) bool {
					return h.k == k && !h.settling && !slices.Contains(seqs, seq)
				})
				m.updateRing()
			},
		})
	})
}

func repeat(n int, f func()) {
	for range n {
		f()
	}
}

func TestRoundRobinIsFair(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		consumers := rapid.IntRange(1, 9).Draw(t, "consumers")
		n := rapid.IntRange(0, 200).Draw(t, "messages")
		q, l := New(false), newLiveSet(n)
		for i := range consumers {
			attach(t, q, Consumer{Key: key(1+i%2, i)})
		}
		deliveryCounts := map[Key]int{}
		for i, d := range drain(q, l, noLimit) {
			if d.seq != mq.Seq(i+1) || d.redelivered {
				t.Fatalf("delivery %d = %v, want the next seq, not redelivered", i, d)
			}
			deliveryCounts[d.k]++
		}
		least, most := n, 0
		for i := range consumers {
			c := deliveryCounts[key(1+i%2, i)]
			least, most = min(least, c), max(most, c)
		}
		if most-least > 1 {
			t.Fatalf("deliveries per consumer: max %d, min %d; want a difference of at most 1", most, least)
		}
	})
}

func TestSlotTableMatchesMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var o slotTable
		want := map[mq.Seq]slot{}
		near := mq.Seq(1)
		seq := rapid.Custom(func(t *rapid.T) mq.Seq {
			if len(want) > 0 && rapid.Bool().Draw(t, "known") {
				return rapid.SampledFrom(slices.Sorted(maps.Keys(want))).Draw(t, "seq")
			}
			near += mq.Seq(rapid.SampledFrom([]int{0, 1, 1, 1, 30, 5000, slotsMax, 10 * slotsMax}).Draw(t, "step"))
			return near - min(near, mq.Seq(rapid.IntRange(0, 40).Draw(t, "back")))
		})
		for range rapid.IntRange(0, 200).Draw(t, "steps") {
			at := seq.Draw(t, "seq")
			s := rapid.SampledFrom([]slot{slotNone, slotNone, slotReturned, holderBase, holderBase + 1, holderBase | flagSettling}).Draw(t, "slot")
			o.set(at, s)
			want[at] = s
			if s == slotNone {
				delete(want, at)
			}
			if o.get(at) != s {
				t.Fatalf("%d: got %d, want %d", at, o.get(at), s)
			}
		}
		first := seq.Draw(t, "first")
		drop := rapid.Bool().Draw(t, "drop")
		var got []mq.Seq
		o.each(first, near, func(seq mq.Seq, s slot) bool {
			if s != want[seq] {
				t.Fatalf("%d: got %d, want %d", seq, s, want[seq])
			}
			got = append(got, seq)
			if drop {
				o.set(seq, slotNone)
			}
			return true
		})
		var all []mq.Seq
		for _, seq := range slices.Sorted(maps.Keys(want)) {
			if seq >= first && seq <= near {
				all = append(all, seq)
			}
			if s := o.get(seq); s != want[seq] && !(drop && seq >= first && s == slotNone) {
				t.Fatalf("%d: got %d, want %d", seq, s, want[seq])
			}
		}
		if !slices.Equal(got, all) {
			t.Fatalf("each visited %v, want %v", got, all)
		}
		if len(o.ring) > slotsMax {
			t.Fatalf("ring has %d slots, want at most slotsMax", len(o.ring))
		}
	})
}
