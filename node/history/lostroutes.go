package history

import (
	"slices"
	"strings"

	"warren/broker/route/loss"
	"warren/broker/topology/arguments"
	"warren/broker/topology/exchange"
	"warren/fsm/meta"
	"warren/management/timeline"
)

// The bounds of one look at an exchange's losses. Where many exchanges lose messages, they share examinedPerFlushMax.
const (
	examinedMax         = 1000 // bindings
	examinedPerFlushMax = 50_000
	keysMax             = 200
	comparisonsMax      = 20_000 // of a key with a pattern
	exchangesMax        = 8      // that are bound to each other
)

// findLostRoute reports whether an exchange's unroutable messages were meant for a queue: they name one that is missing,
// or a removed binding would have matched them. That evidence is the same on every node.
func (j *lossJudge) findLostRoute(b *loss.Batch) timeline.Verdict {
	x := j.view.Exchange(b.VHost, b.Name)
	if isDelayed(x) { // it has confirmed the messages, so no publisher can know
		return timeline.Verdict{IsHarmful: true}
	}

	keys := j.keysOf(b)
	if x == nil || len(keys) == 0 {
		return timeline.Verdict{}
	}

	// The key of the default exchange names a queue, so it is no event for optional subscribers.
	if b.Name == "" {
		return timeline.Verdict{IsHarmful: true, Key: keys[0]}
	}

	start := j.routesOf(x, map[string]*routes{})
	affordable := max(1, comparisonsMax/max(1, start.patterns))
	for _, key := range keys[:min(len(keys), affordable)] {
		if start.hasLost(key, map[*routes]bool{start: true}) {
			return timeline.Verdict{IsHarmful: true, Key: key}
		}
	}
	return timeline.Verdict{}
}

// keysOf returns the different routing keys of a batch, without those of late replies.
func (j *lossJudge) keysOf(b *loss.Batch) (keys []string) {
	isListed := map[string]bool{}
	for m := range loss.ReadRecords(b.Records) {
		if isListed[string(m.RoutingKey)] || b.Name == "" && j.isLateReply(b.VHost, m) {
			continue
		}

		key := string(m.RoutingKey)
		isListed[key], keys = true, append(keys, key)
		if len(keys) == keysMax {
			break
		}
	}
	return keys
}

// isLateReply reports whether a message for a missing queue was meant for a requester that has left. Its address is then a
// generated name, or a temporary queue that has ended.
func (j *lossJudge) isLateReply(vhost string, m loss.Record) bool {
	queue := string(m.RoutingKey)
	if len(m.CorrelationID) == 0 {
		return brokersNamePattern.MatchString(queue)
	}
	return looksGenerated(queue) || j.wasTemporary(vhost, queue)
}

func (j *lossJudge) wasTemporary(vhost, queue string) bool {
	// The event of its end may be on its way.
	if q := j.previous.Queue(vhost, queue); q != nil {
		_, expires := q.EffectiveArgs().Get("x-expires")
		return q.Exclusive || q.AutoDelete || expires
	}

	return slices.ContainsFunc([]string{loss.Exclusive, loss.AutoDeleted, loss.Unused}, func(reason string) bool {
		return j.eventsAbout(timeline.QueueDeleted, reason, vhost, queue) != nil
	})
}

// routes has the removed bindings of an exchange, and its present ones to other exchanges.
type routes struct {
	lost     *bindingKeys
	onward   map[*routes]*bindingKeys
	isBound  bool
	patterns int // among both
}

// routesOf reads the bindings of an exchange, and of those behind it. known has the exchanges that were read.
func (j *lossJudge) routesOf(x *meta.Exchange, known map[string]*routes) *routes {
	if x == nil {
		return nil
	}
	if r := known[x.Name]; r != nil || len(known) == exchangesMax {
		return r
	}
	r := &routes{lost: j.lostKeysOf(x), onward: map[*routes]*bindingKeys{}}
	known[x.Name], r.patterns = r, len(r.lost.patterns)

	remaining := j.bindingsMax
	for b := range j.view.BindingsFrom(x.VHost, x.Name) {
		r.isBound = true
		if b.ToExchange {
			r.addOnward(j.routesOf(j.view.Exchange(x.VHost, b.Destination), known), x, b.Key)
		}

		if remaining--; remaining == 0 {
			break
		}
	}
	return r
}

// addOnward adds a binding of x to another exchange. next is nil if that was not read.
func (r *routes) addOnward(next *routes, x *meta.Exchange, key string) {
	if next == nil {
		return
	}
	if r.onward[next] == nil {
		r.onward[next] = newBindingKeys(x)
	}
	r.onward[next].add(key)
	r.patterns++
}

// hasLost reports whether a removed binding matches a key, here or in an exchange that the key leads to.
func (r *routes) hasLost(key string, visited map[*routes]bool) bool {
	// A key does not tell which binding of a headers exchange, for example, would have matched.
	isDecidable := r.lost.routesByKey() || r.lost.exchangeType == "fanout" || !r.isBound
	if isDecidable && r.lost.mayMatch(key) {
		return true
	}

	for next, keys := range r.onward {
		if visited[next] || !keys.mayMatch(key) {
			continue
		}

		visited[next] = true
		if next.hasLost(key, visited) {
			return true
		}
	}
	return false
}

// bindingKeys compares routing keys with the keys of some bindings of one exchange.
type bindingKeys struct {
	exchangeType string
	keys         map[string]bool
	patterns     []*exchange.Pattern
}

func newBindingKeys(x *meta.Exchange) *bindingKeys {
	return &bindingKeys{exchangeType: x.Type, keys: map[string]bool{}}
}

func (k *bindingKeys) routesByKey() bool {
	return k.exchangeType == "direct" || k.exchangeType == "topic"
}

func (k *bindingKeys) add(key string) {
	if !k.keys[key] && k.exchangeType == "topic" && strings.ContainsAny(key, "*#") {
		k.patterns = append(k.patterns, exchange.NewPattern(key))
	}
	k.keys[key] = true
}

// mayMatch reports whether one of the bindings matches a key, or could if the exchange does not route by keys.
func (k *bindingKeys) mayMatch(key string) bool {
	if !k.routesByKey() {
		return len(k.keys) > 0
	}
	return k.keys[key] || slices.ContainsFunc(k.patterns, func(p *exchange.Pattern) bool { return p.Matches([]byte(key)) })
}

func isDelayed(x *meta.Exchange) bool { return x != nil && x.Type == arguments.DelayedExchange }
