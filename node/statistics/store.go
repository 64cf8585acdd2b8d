package statistics

import "math"

// key identifies an object in a store.
type key struct {
	Kind        byte
	ID          uint64
	VHost, Name string
}

// store holds a series for each object that changes, within a memory limit. It shortens its retention while
// the series do not fit. It is not safe for concurrent use.
type store struct {
	byKey                   map[key]*series
	bytes, bytesMax         int
	retention, retentionMax int64 // in ticks
	prunedAt                int64 // the last tick at which add pruned the store
	// completeSince is the tick from which the store has every change. An object without a row has not changed since
	// then.
	completeSince int64
}

// keyBytes is the approximate size of a map entry.
const keyBytes = 96

// headroomBytes is an upper bound on the size of a new object's row.
const headroomBytes = 1 << 10

// retentionMin is the number of ticks that a rate needs.
const retentionMin = 2

// newStore returns a store with a retention of ticks and an approximate memory limit of bytes.
func newStore(ticks int64, bytes int) *store {
	return &store{byKey: map[key]*series{}, bytesMax: bytes, retention: ticks, retentionMax: ticks}
}

// add records a row for an object. For a new object, before is the row that was in effect until then, or nil
// if that is unknown. If the store is still full after pruning, add drops the row and the object's history.
func (s *store) add(k key, tick int64, before, row []int64) {
	if s.bytes > s.bytesMax-headroomBytes && s.prunedAt != tick {
		s.prunedAt = tick
		s.prune(tick)
	}
	x := s.byKey[k]
	if s.bytes > s.bytesMax-headroomBytes {
		s.completeSince = max(s.completeSince, tick+1)
		s.remove(k) // a stale series would look idle
		return
	}
	if x == nil {
		x = &series{}
		s.byKey[k] = x
		s.bytes += keyBytes
	} else {
		s.bytes -= x.bytes()
	}
	if x.empty() && before != nil {
		x.add(tick-1, before)
	}
	x.add(tick, row)
	s.bytes += x.bytes()
}

func (s *store) remove(k key) {
	if x := s.byKey[k]; x != nil {
		s.bytes -= x.bytes() + keyBytes
		delete(s.byKey, k)
	}
}

func (s *store) get(k key) *series { return s.byKey[k] }

// extendedSeries returns the history of an object, extended back to tick from or as far as the store is
// complete. Before its first row an object has the values of that row. An object without a row has the values
// of idleRow.
func (s *store) extendedSeries(k key, from int64, idleRow []int64) *series {
	var x series
	if stored := s.byKey[k]; stored != nil {
		x = *stored
	} else {
		x.add(math.MaxInt64, idleRow)
	}
	x.validFrom = max(from, s.completeSince)
	return &x
}

func (s *store) each(kind byte, visit func(key, *series)) {
	for k, x := range s.byKey {
		if k.Kind == kind {
			visit(k, x)
		}
	}
}

// prune drops rows that are older than the retention, and objects that have not changed within it.
func (s *store) prune(now int64) {
	if s.bytes < s.bytesMax/4 {
		s.retention = min(2*s.retention, s.retentionMax)
	}
	for {
		s.completeSince = max(s.completeSince, now-s.retention)
		for k, x := range s.byKey {
			s.bytes -= x.bytes()
			if x.lastTick < now-s.retention {
				s.bytes -= keyBytes
				delete(s.byKey, k)
				continue
			}
			x.trim(now - s.retention)
			s.bytes += x.bytes()
		}
		if s.bytes <= s.bytesMax/4*3 || s.retention <= retentionMin {
			return
		}
		s.retention = max(s.retention/2, retentionMin)
	}
}
