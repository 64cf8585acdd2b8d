package statistics

import "math"

// key names one of the objects whose past a store has.
type key struct {
	Kind        byte
	ID          uint64
	VHost, Name string
}

// store has a series of each object that changes, in a bound of bytes. While they do not
// fit, it remembers less far back. It belongs to one goroutine at a time.
type store struct {
	byKey           map[key]*series
	bytes, bytesMax int
	ticks, ticksMax int64 // how far back it remembers now, and at most
	prunedAt        int64 // the tick for which there was room made last
	// since is the tick from which on it has every change: an object without a row has had none.
	since int64
}

// keyBytes is about what an object takes in the map.
const keyBytes = 96

// headroomBytes is more than one row takes, of an object that is new.
const headroomBytes = 1 << 10

// newStore returns a store that remembers ticks and takes at most about some bytes.
func newStore(ticks int64, bytes int) *store {
	return &store{byKey: map[key]*series{}, bytesMax: bytes, ticks: ticks, ticksMax: ticks}
}

// add notes a row of an object. before is what counted until then, for the first row of a
// object that is new; nil if nobody knows. If there is no room even for the latest rows of
// all, those that come later in a tick are left out.
func (s *store) add(k key, tick int64, before, row []int64) {
	if s.bytes > s.bytesMax-headroomBytes && s.prunedAt != tick {
		s.prunedAt = tick
		s.prune(tick)
	}
	x := s.byKey[k]
	if s.bytes > s.bytesMax-headroomBytes {
		s.since = max(s.since, tick+1)
		s.remove(k) // it would seem to stand still
		return
	}
	if x == nil {
		x = &series{}
		s.byKey[k] = x
		s.bytes += keyBytes
		if before != nil {
			x.add(tick-1, before)
		}
	} else {
		s.bytes -= x.bytes()
	}
	x.add(tick, row)
	s.bytes += x.bytes()
}

// remove discards the past of an object.
func (s *store) remove(k key) {
	if x := s.byKey[k]; x != nil {
		s.bytes -= x.bytes() + keyBytes
		delete(s.byKey, k)
	}
}

// get is the past of an object, nil if nothing is known.
func (s *store) get(k key) *series { return s.byKey[k] }

// extendedFrom is the past of an object from a tick on, or from as early as the store knows. Before its
// first row an object was as that row says. One without a row has been as still says.
func (s *store) extendedFrom(k key, from int64, idleRow []int64) *series {
	var x series
	if known := s.byKey[k]; known != nil {
		x = *known
	} else {
		x.add(math.MaxInt64, idleRow)
	}
	x.since = max(from, s.since)
	return &x
}

// each tells of all objects of a kind.
func (s *store) each(kind byte, visit func(key, *series)) {
	for k, x := range s.byKey {
		if k.Kind == kind {
			visit(k, x)
		}
	}
}

// prune forgets what is older than the store remembers, and objects that have not changed
// since then.
func (s *store) prune(now int64) {
	if s.bytes < s.bytesMax/4 {
		s.ticks = min(2*s.ticks, s.ticksMax)
	}
	for {
		s.since = max(s.since, now-s.ticks)
		for k, x := range s.byKey {
			s.bytes -= x.bytes()
			if x.last < now-s.ticks {
				s.bytes -= keyBytes
				delete(s.byKey, k)
				continue
			}
			x.trim(now - s.ticks)
			s.bytes += x.bytes()
		}
		if s.bytes <= s.bytesMax/4*3 || s.ticks <= 2 {
			return
		}
		s.ticks = max(s.ticks/2, 2)
	}
}
