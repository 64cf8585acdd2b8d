package history

import (
	"bytes"
	"slices"

	"warren/broker/route/loss"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/management/timeline"
)

// The bounds of one look at an exchange's losses. Where many exchanges lose messages, they share examinedPerFlushMax.
const (
	examinedMax         = 1000 // bindings
	examinedPerFlushMax = 50_000
	keysMax             = 200
	comparisonsMax      = 20_000 // of a key with a word or a pattern
	exchangesMax        = 8      // that are bound to each other
)

// findLostRoute returns why an exchange's unroutable messages were meant for a queue, if they were. Its evidence is the
// same on every node.
func (j *lossJudge) findLostRoute(e *timeline.Event, b *loss.Batch, run *lossRun) timeline.Verdict {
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
	affordable := comparisonsMax / max(1, len(start.bound.words)+len(start.bound.patterns))
	for _, key := range keys[:min(len(keys), max(1, affordable))] {
		verdict := start.judge(key, map[*routes]bool{start: true})
		if verdict.IsHarmful {
			return verdict
		}
	}

	if j.hasStopped(e, run, start.queues) {
		return timeline.Verdict{IsHarmful: true, HasStopped: true, Key: keys[0]}
	}
	return timeline.Verdict{}
}

// keysOf returns the different routing keys of a batch, without those of late replies.
func (j *lossJudge) keysOf(b *loss.Batch) (keys []string) {
	isListed := map[string]bool{}
	for m := range loss.ReadRecords(b.Records) {
		if isListed[string(m.RoutingKey)] || j.isLateReply(b, m) {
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

// isLateReply reports whether an unroutable message was meant for a requester that has left. Its address is then a
// generated name, which no developer can have misspelt, or a temporary queue that has ended.
func (j *lossJudge) isLateReply(b *loss.Batch, m loss.Record) bool {
	if b.Name != "" {
		return bytes.HasSuffix(m.Exchange, []byte(".pidbox")) && looksGenerated(string(m.RoutingKey)) // Celery's remote control
	}
	if len(m.CorrelationID) == 0 {
		return ownQueuePattern.Match(m.RoutingKey)
	}
	return looksGenerated(string(m.RoutingKey)) || j.wasTemporary(b.VHost, string(m.RoutingKey))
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

// routes has the present and the removed bindings of an exchange.
type routes struct {
	bound, lost *bindingKeys
	onward      map[*routes]*bindingKeys // the bindings to other exchanges
	queues      []*meta.Queue            // some of the lasting ones that are bound
}

// routesOf reads the bindings of an exchange, and of those behind it. known has the exchanges that were read.
func (j *lossJudge) routesOf(x *meta.Exchange, known map[string]*routes) *routes {
	if x == nil {
		return nil
	}
	if r := known[x.Name]; r != nil || len(known) == exchangesMax {
		return r
	}
	r := &routes{bound: newBindingKeys(x), lost: j.lostKeysOf(x), onward: map[*routes]*bindingKeys{}}
	known[x.Name] = r

	remaining := j.bindingsMax
	for b := range j.view.BindingsFrom(x.VHost, x.Name) {
		r.bound.add(b.Key)
		if b.ToExchange {
			r.addOnward(j.routesOf(j.view.Exchange(x.VHost, b.Destination), known), x, b.Key)
		} else if len(r.queues) < watchedQueuesMax && isLasting(j.view, b) {
			r.queues = append(r.queues, j.view.Queue(x.VHost, b.Destination))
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
}

// judge looks for a removed binding that matches a key, and for a present one that nearly does.
func (r *routes) judge(key string, visited map[*routes]bool) timeline.Verdict {
	// A key does not tell which binding of a headers exchange, for example, would have matched.
	isDecidable := r.lost.routesByKey() || r.lost.exchangeType == "fanout" || len(r.bound.keys) == 0
	if isDecidable && r.lost.mayMatch(key) {
		return timeline.Verdict{IsHarmful: true, Key: key}
	}
	if probable := r.bound.correct(key); probable != "" {
		return timeline.Verdict{IsHarmful: true, Key: key, ProbableKey: probable}
	}

	for next, keys := range r.onward {
		if visited[next] || !keys.mayMatch(key) {
			continue
		}

		visited[next] = true
		if verdict := next.judge(key, visited); verdict.IsHarmful {
			return verdict
		}
	}
	return timeline.Verdict{}
}

func isDelayed(x *meta.Exchange) bool { return x != nil && x.Type == arguments.DelayedExchange }
