package session

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"warren/broker/route"
	"warren/fsm/meta"
	"warren/mq"
)

// ExchangeStats are the counts of one exchange.
type ExchangeStats struct {
	VHost, Name       string
	In                uint64 // messages published to the exchange
	Out               uint64 // copies routed to queues
	Dropped, Returned uint64 // unroutable messages, without and with the mandatory flag
	First             bool   // EachExchange has not returned this exchange before
}

type exchangeKey struct{ vhost, exchange string }

type exchangeCounter struct {
	in, out           atomic.Uint64
	dropped, returned atomic.Uint64
	removed           atomic.Bool // the counter was deleted from ExchangeCounters
	listed            bool        // EachExchange has returned it; guarded by ExchangeCounters.mu
}

// ExchangeCounters counts the messages that this node's clients publish to each exchange. It does not include
// other nodes' counts.
type ExchangeCounters struct {
	mu     sync.Mutex
	byName map[exchangeKey]*exchangeCounter
}

func newExchangeCounters() *ExchangeCounters {
	return &ExchangeCounters{byName: map[exchangeKey]*exchangeCounter{}}
}

func (cs *ExchangeCounters) getOrCreate(key exchangeKey) *exchangeCounter {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.byName[key] == nil {
		cs.byName[key] = &exchangeCounter{}
	}
	return cs.byName[key]
}

// ExchangeStats returns the counts of one exchange.
func (cs *ExchangeCounters) ExchangeStats(vhost, exchange string) (in, out uint64) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c := cs.byName[exchangeKey{vhost, exchange}]; c != nil {
		in, out = c.in.Load(), c.out.Load()
	}
	return in, out
}

// ExchangeUnroutable returns the counts of one exchange's unroutable messages.
func (cs *ExchangeCounters) ExchangeUnroutable(vhost, exchange string) (dropped, returned uint64) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c := cs.byName[exchangeKey{vhost, exchange}]; c != nil {
		dropped, returned = c.dropped.Load(), c.returned.Load()
	}
	return dropped, returned
}

// EachExchange returns the counts of the exchanges that exist in v, and removes all others.
func (cs *ExchangeCounters) EachExchange(v *meta.View) (all []ExchangeStats) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for key, c := range cs.byName {
		if v.Exchange(key.vhost, key.exchange) == nil {
			delete(cs.byName, key)
			c.removed.Store(true)
			continue
		}
		all = append(all, ExchangeStats{
			VHost: key.vhost, Name: key.exchange, In: c.in.Load(), Out: c.out.Load(), Dropped: c.dropped.Load(), Returned: c.returned.Load(), First: !c.listed,
		})
		c.listed = true
	}
	return all
}

const maxCachedExchanges = 64

// exchangeCounterCache lets one session count without a lock. Most clients publish to few exchanges.
type exchangeCounterCache struct {
	counters atomic.Pointer[map[string]*exchangeCounter] // by exchange name; the map is immutable
}

// Names returns the cached exchanges, sorted. It does not block Count.
func (k *exchangeCounterCache) Names() []string {
	if cached := k.counters.Load(); cached != nil {
		return slices.Sorted(maps.Keys(*cached))
	}
	return nil
}

// Count adds a routed message to cs. All calls on one cache must use the same vhost.
func (k *exchangeCounterCache) Count(cs *ExchangeCounters, vhost string, exchange []byte, targets []route.Target) {
	var c *exchangeCounter
	cached := k.counters.Load()
	if cached != nil {
		c = (*cached)[string(exchange)]
	}
	if c == nil || c.removed.Load() {
		key := exchangeKey{vhost, string(exchange)}
		c = cs.getOrCreate(key)
		next := map[string]*exchangeCounter{}
		if cached != nil && len(*cached) < maxCachedExchanges {
			maps.Copy(next, *cached)
		}
		next[key.exchange] = c
		k.counters.Store(&next) // a concurrent store costs one more lookup
	}
	c.in.Add(1)
	out := 0
	for i := range targets {
		if targets[i].KeepMs == 0 { // otherwise the target is an exchange's internal queue
			out += len(targets[i].Queues)
		}
	}
	c.out.Add(uint64(out))
}

// CountUnroutable records that the message just passed to Count reached no queue. It misses the message if a
// concurrent Count has evicted the exchange.
func (k *exchangeCounterCache) CountUnroutable(p *mq.Publish) {
	c := (*k.counters.Load())[string(exchangeOf(p))]
	if c == nil {
		return
	}
	if p.Mandatory {
		c.returned.Add(1)
	} else {
		c.dropped.Add(1)
	}
}
