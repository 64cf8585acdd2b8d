package statistics

import (
	"slices"

	"warren/management/api"
)

// coarseBytes holds the memory limits of the low-resolution stores, which serve the charts for an hour, 8
// hours and a day. The store at level i has the interval and the retention of totalSpans[i+1].
var coarseBytes = [...]int{2 << 20, 2 << 20, 2 << 20}

// coarseLevels returns the number of coarse stores that keep a kind of object.
func coarseLevels(kind byte) int {
	switch api.ObjectKind(kind) {
	case api.ObjectVHost, api.ObjectQueue, objectStreamReads:
		return len(coarseBytes)
	case api.ObjectExchange:
		return 1
	}
	return 0
}

func (s *Sampler) resetCoarse(level int, tick int64) {
	s.coarse[level] = newStore(totalSpans[level+1].keep, coarseBytes[level])
	s.coarse[level].completeSince = tick
}

// recordCoarse copies rows from each store to the next coarser one, if an interval of the coarser store has
// ended since the previous tick. A row holds an object's metric values at one tick.
func (s *Sampler) recordCoarse(previous int64) {
	finer := s.objects
	for level, st := range s.coarse {
		span := totalSpans[level+1].ticks
		end := s.tick / span * span
		if end <= previous || end < st.completeSince {
			return
		}
		if finer.completeSince > max(end-span, st.completeSince) { // changes were dropped for lack of memory
			s.resetCoarse(level, end)
			st = s.coarse[level]
		}
		for k, x := range finer.byKey {
			if level >= coarseLevels(k.Kind) {
				continue
			}
			if row := x.rowAt(end); st.get(k) != nil {
				st.add(k, end, nil, row)
			} else if before := x.rowAt(end - span); !slices.Equal(before, row) {
				st.add(k, end, before, row)
			}
		}
		st.prune(s.tick)
		finer = st
	}
}

// storeFor returns the store for an object's samples that start at tick from and are step ticks apart. It
// also returns the row to use if the object has not changed in that store, and so has no series there. The
// argument idleRow is the corresponding row for the full-resolution store.
func (s *Sampler) storeFor(k key, from, step int64, idleRow []int64) (*store, []int64) {
	st := s.objects
	if from >= s.tick-objectTicks {
		return st, idleRow
	}
	for level := range coarseLevels(k.Kind) {
		span := totalSpans[level+1].ticks
		if step%span != 0 {
			break
		}
		if x := st.get(k); x != nil {
			idleRow = x.rowAt(s.tick / span * span)
		}
		st = s.coarse[level]
	}
	return st, idleRow
}
