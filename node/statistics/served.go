package statistics

import (
	"maps"
	"math"
	"slices"
	"sync"

	"warren/management/api"
)

const (
	// servedBytes limits the memory of the servedCache.
	servedBytes = 2 << 20
	// servedObjectsMax is the size of the largest request whose samples are cached: one page of a list.
	servedObjectsMax = 128
	// noSample marks a sample for which no response has had the data of all nodes.
	noSample = math.MinInt64
)

// servedCache holds the complete samples that this node has returned, so that they survive the loss of a node
// that contributed to them. It is empty while no client requests samples. It is safe for concurrent use.
type servedCache struct {
	mu          sync.Mutex // guards the fields below
	entries     map[servedKey]*servedSamples
	bytes       int
	accessCount uint64
}

type servedKey struct {
	api.ObjectRef
	metric string
	step   int64 // ticks
}

// servedSamples holds samples in the layout of api.Trend.Past.
type servedSamples struct {
	lastTick, step int64
	values         []int64
	lastAccess     uint64 // servedCache.accessCount at the latest request
}

func (x *servedSamples) bytes() int { return 2*keyBytes + 8*cap(x.values) }

// expired reports whether the latest sample has left the range that was requested.
func (x *servedSamples) expired(tick int64) bool {
	return x.lastTick+int64(len(x.values))*x.step < tick
}

// reconcile replaces an object's samples in all with the cached ones, and caches the new complete samples.
func (s *servedCache) reconcile(ref api.ObjectRef, all api.Trends, r *api.Ranges) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, t := range all {
		if len(t.Doubt.Past) == 0 { // Doubt.Past marks incomplete samples; it is empty unless the samples are sums over nodes
			continue
		}
		until, step, n := ticksOf(r, r.Of(name))
		x := s.extendEntry(servedKey{ref, name, step}, until, n)
		offset := int((x.lastTick - until) / step) // a concurrent request may be ahead
		for i := range min(len(t.Past), len(x.values)-offset) {
			if v := &x.values[offset+i]; *v != noSample {
				t.Past[i], t.Doubt.Past[i] = *v, 0
			} else if t.Doubt.Past[i] == 0 {
				*v = t.Past[i]
			}
		}
	}
	if s.bytes > servedBytes {
		s.evict()
	}
}

// extendEntry returns the entry for k, extended to hold n samples that end at tick until.
func (s *servedCache) extendEntry(k servedKey, until int64, n int) *servedSamples {
	x := s.entries[k]
	if x == nil {
		if s.entries == nil {
			s.entries = map[servedKey]*servedSamples{}
		}
		x = &servedSamples{lastTick: until, step: k.step}
		s.entries[k], s.bytes = x, s.bytes+x.bytes()
	}
	if until > x.lastTick || n > len(x.values) {
		values := slices.Repeat([]int64{noSample}, max(n, len(x.values)))
		shift := min(max(until-x.lastTick, 0)/k.step, int64(len(values)))
		copy(values[shift:], x.values)
		s.bytes -= x.bytes()
		x.lastTick, x.values = max(until, x.lastTick), values
		s.bytes += x.bytes()
	}
	s.accessCount++
	x.lastAccess = s.accessCount
	return x
}

// evict discards the least recently used half of the entries.
func (s *servedCache) evict() {
	var accesses []uint64
	for _, x := range s.entries {
		accesses = append(accesses, x.lastAccess)
	}
	slices.Sort(accesses)
	s.removeLocked(func(_ servedKey, x *servedSamples) bool { return x.lastAccess < accesses[len(accesses)/2] })
}

func (s *servedCache) remove(match func(servedKey, *servedSamples) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removeLocked(match)
}

func (s *servedCache) removeLocked(match func(servedKey, *servedSamples) bool) {
	maps.DeleteFunc(s.entries, func(k servedKey, x *servedSamples) bool {
		if !match(k, x) {
			return false
		}
		s.bytes -= x.bytes()
		return true
	})
}
