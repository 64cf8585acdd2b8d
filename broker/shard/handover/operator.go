package handover

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"warren/broker/route/address"
	"warren/broker/topology/arguments"
	"warren/mq"
)

// This file lets an operator see and drop the messages that wait.

// Waiting describes some messages of one source that do not reach their destination.
type Waiting struct {
	Source   mq.QueueID
	Address  *address.Address // of one of them
	Targets  []mq.QueueID     // the queues that they wait for; empty if they are unroutable
	Messages int
	For      time.Duration // the longest wait under this leader
}

// Waiting returns the queues whose handovers have waited for at least limit: none has ended for that long, or one
// has been blocked for that long while others passed it. It counts all their handovers, and omits the Targets.
func (c *Sender) Waiting(limit time.Duration) (all []Waiting) {
	oldest := c.findOldestBlocked()
	for _, s := range c.sources {
		w := Waiting{Source: s.id, Messages: c.countHandovers(s), For: c.since(s.progressMs)}
		include := func(p *path, sinceMs int64) {
			if w.Address == nil || c.since(sinceMs) >= w.For {
				w.Address, w.For = p.Address, max(w.For, c.since(sinceMs))
			}
		}
		if s.pending.count > 0 {
			include(s.pending.at(0).path, s.progressMs)
		}
		if s.unroutable.entries.count > 0 {
			include(s.unroutable.entries.at(0).path, s.unroutable.entries.at(0).sinceMs)
		}
		for _, p := range s.paths {
			include(p, cmp.Or(oldest[p], c.nowMs()))
		}
		if w.Address != nil && w.For >= limit {
			all = append(all, w)
		}
	}
	return all
}

// findOldestBlocked returns the lowest entry.sinceMs of each path in the blocked lists.
func (c *Sender) findOldestBlocked() map[*path]int64 {
	oldest := map[*path]int64{}
	for _, l := range c.lists {
		if !l.isBlocked() {
			continue
		}
		paths := maps.Clone(l.paths)
		for e := range l.entries.onPaths(paths) {
			oldest[e.path] = min(e.sinceMs, cmp.Or(oldest[e.path], e.sinceMs))
			delete(paths, e.path)
		}
	}
	return oldest
}

// ListWaiting returns the blocked messages of a vhost by source and targets, longest wait first.
func (c *Sender) ListWaiting(vhost string) (all []Waiting) {
	v, positions := c.node.View(), map[string]int{}
	add := func(p *path, targets []mq.QueueID, messages int, sinceMs int64) {
		s := p.source
		if p.VHost != vhost || c.sources[s.id] != s || v.VHostIsNewer(vhost, s.id.Source()) {
			return
		}
		key := fmt.Sprint(s.id, targets, p.To != nil)
		at, ok := positions[key]
		if !ok {
			at, positions[key] = len(all), len(all)
			all = append(all, Waiting{Source: s.id, Address: p.Address, Targets: targets})
		}
		all[at].Messages += messages
		all[at].For = max(all[at].For, c.since(sinceMs))
	}
	for p, sinceMs := range c.findOldestBlocked() {
		p.eachTargetSet(func(targets []mq.QueueID, messages int) { add(p, targets, messages, sinceMs) })
	}
	for _, s := range c.sources {
		entries := &s.unroutable.entries
		if entries.count > 0 {
			add(entries.at(0).path, nil, entries.count, entries.at(0).sinceMs)
		}
	}
	slices.SortFunc(all, func(a, b Waiting) int { return cmp.Compare(b.For, a.For) })
	return all
}

// eachTargetSet divides the messages of a path by the blocked queues that they wait for. Each list holds the path's
// latest messages, so a longer one holds all that a shorter one does.
func (p *path) eachTargetSet(visit func(targets []mq.QueueID, messages int)) {
	lists := slices.DeleteFunc(slices.Collect(maps.Keys(p.lists)), func(l *list) bool { return !l.isBlocked() })
	slices.SortFunc(lists, func(a, b *list) int { return cmp.Compare(p.lists[b], p.lists[a]) })
	var targets []mq.QueueID
	for i, l := range lists {
		targets = append(targets, l.queue)
		messages := p.lists[l]
		if i+1 < len(lists) {
			messages -= p.lists[lists[i+1]]
		}
		if messages > 0 {
			visit(slices.Sorted(slices.Values(targets)), messages)
		}
	}
}

// LastOrder returns a bound for DropWaiting that covers as many messages as have begun so far.
func (c *Sender) LastOrder() uint64 {
	last := c.lastOrder
	for _, s := range c.sources {
		last += uint64(s.pending.count + len(s.routing))
	}
	return last
}

// DropWaiting ends some of the messages up to lastOrder that wait only for the given full queues, except moves and recalls. more is
// set if others may remain: some were dropped, are being routed or sent, or the Sender is suspended.
func (c *Sender) DropWaiting(queues map[mq.QueueID]bool, lastOrder uint64) (dropped int, more bool) {
	isNamed := func(l *list) bool { return queues[l.queue] && l.isFull() || c.node.View().IsDeleted(l.queue) }
	for id := range queues {
		l := c.lists[id]
		if l == nil || l.entries.count == 0 {
			continue
		}
		if !l.isFull() { // its first refusal may be on the way
			more = more || !l.stalled && l.entries.at(0).order <= lastOrder && c.mayBeFull(id)
			continue
		}
		var selected []entry
		paths := l.selectPaths(func(p *path) bool { return p.To == nil && !p.IsRecall() })
		for e := range l.entries.onPaths(paths) {
			switch {
			case e.order > lastOrder || len(selected) == sliceMax:
				clear(paths)
			case !e.waitsOnlyFor(isNamed):
				more = more || e.waitsOnlyFor(func(l *list) bool { return isNamed(l) || !l.isBlocked() })
				delete(paths, e.path)
			case c.suspended:
				return 0, true
			case e.isBeingSent():
				more = true
			default:
				selected, e.path.source.hadDrop = append(selected, e), true
			}
		}
		if len(selected) > 0 {
			c.giveUp(selected, Dropped)
			return len(selected), true
		}
	}
	return 0, more || c.lastOrder < lastOrder && c.isRouting()
}

func (c *Sender) mayBeFull(id mq.QueueID) bool {
	q := c.node.View().QueueByID(id)
	return q != nil && arguments.RulesOf(q).Refuse
}

// isRouting reports whether more messages are about to join the lists, from sources whose messages have waited.
func (c *Sender) isRouting() bool {
	for _, s := range c.sources {
		if s.pending.count+len(s.routing) > 0 && (s.hadDrop || s.hasBlockedList()) {
			return true
		}
	}
	return false
}
