package route

import (
	"sync"
	"sync/atomic"

	"warren/broker/topology/exchange"
	"warren/fsm/meta"
)

const (
	// costlyVisits is how much a match looks at whose result is kept.
	costlyVisits = 256
	// costlyMax is how many destinations and bytes of keys are kept.
	costlyMax = 1 << 18
)

// costlyMatches keeps where keys led that took long to match: a message may have
// hundreds of them, and come again as a dead letter.
type costlyMatches struct {
	some atomic.Bool
	mu   sync.RWMutex
	kept map[string][]*meta.Binding
	size int
}

// matchKeys is match, but what took long is not searched for again.
func (r *router) matchKeys(m exchange.Message[*meta.Binding], hit func(*meta.Binding)) {
	patterns, ok := r.match.(exchange.Patterns[*meta.Binding])
	if !ok {
		r.match.Match(m, hit)
		return
	}
	for _, key := range m.Keys() {
		if !r.costly.hit(key, hit) && patterns.MatchKey(key, hit) >= costlyVisits {
			var dests []*meta.Binding
			patterns.MatchKey(key, func(b *meta.Binding) { dests = append(dests, b) })
			r.costly.keep(key, dests)
		}
	}
}

// hit calls hit for the destinations of a key, if they are kept.
func (c *costlyMatches) hit(key []byte, hit func(*meta.Binding)) bool {
	if !c.some.Load() {
		return false
	}
	c.mu.RLock()
	dests, ok := c.kept[string(key)]
	c.mu.RUnlock()
	for _, dest := range dests {
		hit(dest)
	}
	return ok
}

func (c *costlyMatches) keep(key []byte, dests []*meta.Binding) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.size += len(key) + len(dests); c.size > costlyMax || c.kept == nil {
		c.kept, c.size = map[string][]*meta.Binding{}, len(key)+len(dests)
	}
	c.kept[string(key)] = dests
	c.some.Store(true)
}
