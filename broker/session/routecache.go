package session

import (
	"sync"
	"sync/atomic"
	"weak"

	"warren/broker/route"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
	"warren/mq/mqtt"
)

const (
	maxCachedRoutes = 1024
	// maxRouteKeyBytes excludes long MQTT topics from the cache.
	maxRouteKeyBytes = 1024
)

// routeCache holds the routes of a session's recent messages. A change of permissions or policies clears it. After
// a change of queues or bindings, each route is checked at its next use, and dropped only if it passes an exchange
// or names a queue that has changed.
type routeCache struct {
	resets atomic.Uint64 // the calls of reset; written with mu held

	mu         sync.Mutex
	view       weak.Pointer[meta.View] // an idle or blocked publisher must not keep deleted objects in memory
	rulesIndex uint64                  // of view
	generation uint64                  // incremented with each change of view
	results    map[string]*cachedRoute // by keyOf
	key        []byte                  // scratch
}

type cachedRoute struct {
	route.Result
	generation uint64 // the last one in which the route was known to hold
}

func (c *routeCache) get(v *meta.View, p *mq.Publish) (route.Result, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.view.Value() != v {
		if v.RulesIndex() != c.rulesIndex {
			c.results = nil
		}
		c.view, c.rulesIndex = weak.Make(v), v.RulesIndex()
		c.generation++
	}
	r := c.results[string(c.keyOf(p))]
	if r == nil || r.Trail.FiltersChanged() || r.generation != c.generation && !r.Trail.Holds(v, routingKeyOf(p)) {
		return route.Result{}, false
	}
	r.generation = c.generation
	return r.Result, true
}

// keyOf returns the cache key of a message: the queue name of a direct publish, the exchange, the routing
// key, and what MQTT routes by in addition. Each may contain any byte, so it has a length prefix. It runs with mu
// held, and the result is valid until the next call.
func (c *routeCache) keyOf(p *mq.Publish) []byte {
	direct := ""
	if p.Mark != nil {
		direct = p.Mark.Queue
	}
	c.key = fields.AppendBytes(fields.AppendBytes(fields.AppendString(c.key[:0], direct), p.Content.Exchange()), p.Content.RoutingKey())
	if p.MQTT && mqtt.HasExactTopic(p.Content) {
		topic, publisher := mqtt.Origin(p.Content)
		c.key = append(fields.AppendString(c.key, topic), publisher...)
	}
	return c.key
}

// reset clears the cache, so that routes and their permissions are checked again.
func (c *routeCache) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.view, c.results = weak.Pointer[meta.View]{}, nil
	c.resets.Add(1)
}

// put caches a route. resets is the value of c.resets before the message's permissions were checked, so that a
// check that a renewal has overtaken is not reused.
func (c *routeCache) put(v *meta.View, resets uint64, p *mq.Publish, t route.Result) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := c.keyOf(p)
	if c.view.Value() != v || c.resets.Load() != resets || len(key) > maxRouteKeyBytes {
		return
	}
	if len(c.results) >= maxCachedRoutes || c.results == nil {
		c.results = map[string]*cachedRoute{}
	}
	c.results[string(key)] = &cachedRoute{t, c.generation}
}
