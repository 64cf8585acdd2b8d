package route

import (
	"sync"
	"sync/atomic"

	"warren/broker/topology/exchange"
	"warren/fsm/meta"
)

const (
	// costlyVisits is the number of visited trie nodes at or above which a match result is cached.
	costlyVisits = 256
	// maxCostlyCacheSize limits the sum of cached destinations and key bytes.
	maxCostlyCacheSize = 1 << 18
)

// costlyMatchCache caches the results of keys that were expensive to match. A message may have hundreds of
// keys, and may be routed again as a dead letter.
type costlyMatchCache struct {
	nonEmpty atomic.Bool
	mu       sync.RWMutex
	entries  map[string][]*meta.Binding
	size     int
}

// matchKeys calls onMatch for each binding that matches a key of m. It caches the results of expensive keys.
func (r *router) matchKeys(m exchange.Message[*meta.Binding], onMatch func(*meta.Binding)) {
	patterns, ok := r.matcher.(exchange.Patterns[*meta.Binding])
	if !ok {
		r.matcher.Match(m, onMatch)
		return
	}
	for _, key := range m.Keys() {
		if !r.costlyMatches.lookup(key, onMatch) && patterns.MatchKey(key, onMatch) >= costlyVisits {
			var dests []*meta.Binding
			patterns.MatchKey(key, func(b *meta.Binding) { dests = append(dests, b) })
			r.costlyMatches.store(key, dests)
		}
	}
}

// lookup calls onMatch for the cached destinations of key, and reports whether key was cached.
func (c *costlyMatchCache) lookup(key []byte, onMatch func(*meta.Binding)) bool {
	if !c.nonEmpty.Load() {
		return false
	}
	c.mu.RLock()
	dests, ok := c.entries[string(key)]
	c.mu.RUnlock()
	for _, dest := range dests {
		onMatch(dest)
	}
	return ok
}

func (c *costlyMatchCache) store(key []byte, dests []*meta.Binding) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.size += len(key) + len(dests)
	if c.size > maxCostlyCacheSize || c.entries == nil {
		c.entries, c.size = map[string][]*meta.Binding{}, len(key)+len(dests)
	}
	c.entries[string(key)] = dests
	c.nonEmpty.Store(true)
}
