package handover

import (
	"iter"
	"math"
	"time"
)

// An ordinary dead letter must not make its queue grow without bound. It is overdue once it has waited RefusedWait for
// a full queue, unless it is among the first, and is then dropped. RabbitMQ drops it at once.
//
// No dead letter is dropped for a publisher, whose nack can be retried. Publishers share the queue's places only while
// none is overdue (broker/shard/publishershare.go). Without that share, the list would at best have been empty when the
// first became overdue. So if they have had one, the limits begin behind as many entries as the list had at that time.
// That still bounds the list, because the number stays fixed for as long as a dead letter is overdue.

const (
	// RefusedWait is how long an at-most-once dead letter waits for a full destination, at least.
	RefusedWait = time.Minute
	// RefusedMax is how many of a queue's dead letters may wait longer for one destination.
	RefusedMax = 512
	// RefusedSourcesMax times RefusedMax is the same limit for a whole list. Dead letters outlive their queue, so
	// short-lived queues would otherwise accumulate them while the destination stays full.
	RefusedSourcesMax = 32
)

// overdueStage is how far a list has come towards dropping dead letters.
type overdueStage uint8

const (
	notOverdue overdueStage = iota
	// announced lasts for one checkInterval. The queue stops the publishers' share meanwhile, and reports whether
	// they have had one.
	announced
	dropping
)

// overdueLetters is what a list knows about its overdue dead letters.
type overdueLetters struct {
	stage         overdueStage
	backlog       int    // the length of the list when the first became overdue
	shared        bool   // the queue has left places to publishers while the list waited
	firstUnspared uint64 // the order of the first entry behind the spared ones at the last check, while dropping
}

// countSpared returns how many of the list's first entries may be there only because of publishers.
func (o *overdueLetters) countSpared() int {
	if !o.shared {
		return 0
	}
	return o.backlog
}

// sparedUntil returns the order below which the list's entries may still be waiting only because of publishers.
func (o *overdueLetters) sparedUntil() uint64 {
	switch {
	case !o.shared:
		return 0
	case o.stage != dropping:
		return math.MaxUint64
	}
	return o.firstUnspared
}

// sparedUntil returns the highest such order of the lists that hold an entry. An entry that is dropped leaves all its
// lists, so each binds the others.
func (e entry) sparedUntil() (order uint64) {
	for l := range e.path.lists {
		if l.holds(e) {
			order = max(order, l.overdue.sparedUntil())
		}
	}
	return order
}

// updateOverdue is called at each check of a blocked list.
func (c *Sender) updateOverdue(l *list) {
	o := &l.overdue
	switch {
	case o.stage == notOverdue && c.hasDroppable(l):
		o.stage, o.backlog = announced, l.entries.count
	case o.stage != notOverdue && c.hasOverdueLetters(l):
		o.stage, o.firstUnspared = dropping, math.MaxUint64
		for e := range l.entries.after(o.countSpared()).onPaths(l.selectPaths((*path).mayBeDropped)) {
			o.firstUnspared = e.order
			break
		}
	default:
		o.stage = notOverdue
	}
}

func (c *Sender) hasOverdueLetters(l *list) bool {
	for range c.overdueAmong(&l.entries, l.selectPaths((*path).mayBeDropped)) {
		return true
	}
	return false
}

// hasDroppable reports whether a list would drop a dead letter if none were spared.
func (c *Sender) hasDroppable(l *list) bool {
	sparesNone := func(entry) uint64 { return 0 }
	return len(c.findDroppableAmong(l, &l.entries, sparesNone, 1)) > 0
}

// findDroppable returns the first dead letters of a list that are to be dropped.
func (c *Sender) findDroppable(l *list) []entry {
	return c.findDroppableAmong(l, l.entries.after(l.overdue.countSpared()), entry.sparedUntil, sliceMax)
}

// findDroppableAmong returns up to limit overdue dead letters that wait only for queues which are still full.
func (c *Sender) findDroppableAmong(l *list, entries *entryList, sparedUntil func(entry) uint64, limit int) (droppable []entry) {
	if !c.isStillFull(l) || c.since(l.fullSinceMs) < c.limits.refusedWait {
		return nil
	}

	paths, spared := l.selectPaths((*path).mayBeDropped), map[*path]uint64{}
	for e := range c.overdueAmong(entries, paths) {
		if e.order < spared[e.path] {
			continue
		}
		spared[e.path] = sparedUntil(e)

		switch {
		case len(droppable) == limit:
			return droppable
		case spared[e.path] == math.MaxUint64, !e.waitsOnlyFor(c.isStillFull):
			delete(paths, e.path) // the same holds for its later entries
		case e.order >= spared[e.path] && !e.isBeingSent():
			droppable = append(droppable, e)
		}
	}
	return droppable
}

func (p *path) mayBeDropped() bool { return p.IsDeadLetter() && !p.AtLeastOnce }

// overdueAmong iterates over the overdue entries on some paths. The caller may delete paths from the set meanwhile.
func (c *Sender) overdueAmong(entries *entryList, paths map[*path]bool) iter.Seq[entry] {
	return func(yield func(entry) bool) {
		if entries.count <= c.limits.refused {
			return
		}

		kept, keptBySource := 0, map[*source]int{}
		for e := range entries.onPaths(paths) {
			switch {
			case c.since(e.sinceMs) < c.limits.refusedWait:
				return
			case keptBySource[e.path.source] < c.limits.refused && kept < RefusedSourcesMax*c.limits.refused:
				kept++
				keptBySource[e.path.source]++
			case !yield(e):
				return
			}
		}
	}
}
