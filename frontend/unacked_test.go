package frontend

import (
	"math/rand/v2"
	"slices"
	"testing"

	"warren/internal/costtest"
	"warren/mq"
)

// The test compares UnackedSet with a map under random additions, settlements, revokes and rollbacks. Gaps in
// the tags simulate no-ack deliveries.
func TestUnackedSetMatchesModel(t *testing.T) {
	for seed := range uint64(50) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		var u UnackedSet[uint64]
		liveByTag, markedByTag := map[uint64]mq.Held{}, map[uint64]mq.Held{}
		tag, maxRevokedTag := uint64(0), uint64(0)
		for range 2000 {
			switch rnd.IntN(7) {
			case 0, 1:
				tag += uint64(1 + rnd.IntN(2)*rnd.IntN(3))
				h := mq.Held{Consumer: mq.ConsumerID(tag % 3), Seq: mq.Seq(tag)}
				liveByTag[tag] = h
				u.Add(tag, h, tag%2 == 0, tag)
			case 2:
				target, multiple := rnd.Uint64N(tag+2), rnd.IntN(20) == 0
				got, ok := u.Mark(target, multiple, nil)
				_, want := liveByTag[target]
				if _, found := markedByTag[target]; target == 0 && multiple || target > 0 && target <= maxRevokedTag && !found {
					want = true
				}
				if ok != want {
					t.Fatalf("seed %d: Mark(%d, %v) = %v", seed, target, multiple, ok)
				}
				for _, h := range got {
					k := uint64(h.Seq)
					if _, found := liveByTag[k]; !found || k > target && target != 0 || k != target && !multiple {
						t.Fatalf("seed %d: Mark(%d, %v) wrongly marked %d", seed, target, multiple, k)
					}
					markedByTag[k] = liveByTag[k]
					delete(liveByTag, k)
				}
				if ok && multiple {
					for k := range liveByTag {
						if k <= target || target == 0 {
							t.Fatalf("seed %d: Mark(%d, true) did not mark %d", seed, target, k)
						}
					}
				}
			case 3:
				u.RemoveMarked(len(markedByTag))
				clear(markedByTag)
			case 5:
				maxRevokedTag = max(maxRevokedTag, revokeRandomEntries(rnd, &u, liveByTag, tag))
			case 6:
				target := rnd.Uint64N(tag + 2)
				h, want := liveByTag[target]
				value, ok := u.Get(target)
				if taken := u.Take(target, nil); ok != want || ok != (len(taken) == 1) || ok && (value != target || taken[0] != h) {
					t.Fatalf("seed %d: Get(%d) = %d, %v and Take = %v, want found = %v", seed, target, value, ok, taken, want)
				}
				delete(liveByTag, target)
			case 4:
				if rnd.IntN(4) == 0 {
					u.Unmark()
					for k, h := range markedByTag {
						liveByTag[k] = h
					}
					clear(markedByTag)
				}
			}
			wantPrefetchCount := 0
			for k := range liveByTag {
				wantPrefetchCount += int(1 - k%2)
			}
			for k := range markedByTag {
				wantPrefetchCount += int(1 - k%2)
			}
			if u.prefetchCount != wantPrefetchCount || u.CountFor(0)+u.CountFor(1)+u.CountFor(2) != wantPrefetchCount || u.Len() != len(liveByTag)+len(markedByTag) {
				t.Fatalf("seed %d: prefetchCount = %d, want %d; Len = %d, want %d", seed, u.prefetchCount, wantPrefetchCount, u.Len(), len(liveByTag)+len(markedByTag))
			}
		}
		var rest []mq.Held
		u.Drain(func(h mq.Held, _ uint64) { rest = append(rest, h) })
		if len(rest) != len(liveByTag)+len(markedByTag) || !slices.IsSortedFunc(rest, func(a, b mq.Held) int { return int(a.Seq) - int(b.Seq) }) {
			t.Fatalf("seed %d: Drain returned %d entries, want %d in tag order", seed, len(rest), len(liveByTag)+len(markedByTag))
		}
	}
}

// revokeRandomEntries occasionally revokes some live entries, and returns the highest revoked tag.
func revokeRandomEntries(rnd *rand.Rand, u *UnackedSet[uint64], live map[uint64]mq.Held, lastTag uint64) (highest uint64) {
	if rnd.IntN(10) > 0 {
		return 0
	}
	consumerID := mq.ConsumerID(rnd.IntN(3))
	seqs := []mq.Seq{mq.Seq(rnd.Uint64N(lastTag + 2)), mq.Seq(lastTag), mq.Seq(lastTag + 1)}
	slices.Sort(seqs)
	u.Revoke(consumerID, seqs, func(uint64, uint64) {})
	for k, h := range live {
		if h.Consumer == consumerID && slices.Contains(seqs, h.Seq) {
			highest = max(highest, k)
			delete(live, k)
		}
	}
	return highest
}

// One delivery that is never settled does not keep the others in memory.
func TestUnackedSetCompactsBehindOldTag(t *testing.T) {
	var u UnackedSet[uint64]
	for tag := uint64(1); tag <= 200_000; tag++ {
		u.Add(tag, mq.Held{}, true, tag)
		if tag == 1 {
			continue
		}
		if _, ok := u.Mark(tag, false, nil); !ok {
			t.Fatalf("tag %d not found", tag)
		}
		u.RemoveMarked(1)
	}
	if cap(u.entries) > 4096 || u.prefetchCount != 1 {
		t.Errorf("capacity = %d, prefetchCount = %d, want at most 4096 and 1", cap(u.entries), u.prefetchCount)
	}
}

func TestSettlementCostIsLinear(t *testing.T) {
	ack := func(u *UnackedSet[uint64], tag uint64) {
		u.Mark(tag, false, nil)
		u.RemoveMarked(1)
	}
	for name, settle := range map[string]func(u *UnackedSet[uint64], i, n uint64){
		"in reverse":                         func(u *UnackedSet[uint64], i, n uint64) { ack(u, n+1-i) },
		"multiple in a transaction":          func(u *UnackedSet[uint64], i, _ uint64) { u.Mark(i, true, nil) },
		"with a channel-wide prefetch limit": func(u *UnackedSet[uint64], i, _ uint64) { ack(u, i); u.CountFor(1) },
		"taken in reverse":                   func(u *UnackedSet[uint64], i, n uint64) { u.Take(n+1-i, nil) },
		"revoked":                            func(u *UnackedSet[uint64], i, _ uint64) { u.Revoke(1, []mq.Seq{mq.Seq(i)}, func(uint64, uint64) {}) },
	} {
		t.Run(name, func(t *testing.T) {
			costtest.Linear(t, 32_000, func(n int) func() {
				var u UnackedSet[uint64]
				for tag := range uint64(n) {
					u.Add(tag+1, mq.Held{Consumer: 1, Seq: mq.Seq(tag + 1)}, true, tag)
				}
				return func() {
					for i := range uint64(n) {
						settle(&u, i+1, uint64(n))
					}
				}
			})
		})
	}
}

func TestTakeFuncCoversOnlyItsRange(t *testing.T) {
	var u UnackedSet[struct{}]
	for tag := uint64(10); tag < 20; tag += 2 {
		u.Add(tag, mq.Held{}, false, struct{}{})
	}
	for _, c := range []struct {
		first, last uint64
		want        []uint64
	}{{0, 9, nil}, {11, 16, []uint64{12, 14, 16}}, {19, 1 << 63, nil}, {0, 1 << 63, []uint64{10, 14, 18}}, {0, 1 << 63, []uint64{14}}} {
		var got []uint64
		u.TakeFunc(c.first, c.last, func(tag uint64, _ mq.Held, _ struct{}) bool {
			got = append(got, tag)
			return tag != 14
		})
		if !slices.Equal(got, c.want) {
			t.Errorf("%d..%d: got %v, want %v", c.first, c.last, got, c.want)
		}
	}
}
