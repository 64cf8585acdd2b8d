package shard

import (
	"slices"
	"time"

	"warren/broker/peer"
)

// A publisher cannot wait in line: it gets a nack unless a place is free at that instant. A line that took every free
// place would refuse all publishes until its backlog has drained. Once a publish is refused, the line therefore leaves
// one place free for each that it uses.
//
// The share must cost no dead letter its place, because a nack can be retried and a drop cannot. It therefore pauses
// while a source has overdue dead letters, and the sources keep those that it has delayed (handover/overdue.go).

const (
	// keptPlacesWait is how long places that no publisher uses may hold up a line.
	keptPlacesWait = time.Second
	// publisherTerm is how long a refused publisher is expected to try again.
	publisherTerm = 5 * time.Second
)

// publisherShare holds the places that a line leaves to publishers.
type publisherShare struct {
	wanted    int64 // the limit of kept; it grows with each refusal
	kept      int64 // earned and not used yet
	bodyBytes int64 // the size of a place
	refusedAt time.Time
	holdsUpAt time.Time // since when only the kept places hold up the line, or zero
}

func (line *line) hasOverdue() bool {
	return slices.ContainsFunc(line.entries, func(e *lineEntry) bool { return e.Overdue })
}

// reserveShare takes the publishers' places from free. The line must not be empty.
func (line *line) reserveShare(free *capacity) {
	if line.hasOverdue() {
		line.publishers = publisherShare{}
		return
	}

	line.shared = line.shared || line.publishers.kept > 0
	line.publishers.reserve(free, free.limits.handoverBytes(line.entries[0].FirstBytes))
}

// notePublish is called when a publisher takes a place.
func (line *line) notePublish() {
	line.shared = len(line.entries) > 0
	line.publishers.usePlace()
}

// noteRefusal asks for one more place, up to half of the queue, so that the line can continue in the other half.
func (s *publisherShare) noteRefusal(l limits, bodyBytes int64) {
	places := int64(peer.PlacesMax)
	if l.messages >= 0 {
		places = min(places, l.messages/2)
	}
	if l.bytes >= 0 {
		places = min(places, l.bytes/2/max(1, bodyBytes))
	}
	canFit := l.bytes < 0 || bodyBytes <= l.bytes
	if canFit {
		s.wanted, s.bodyBytes = max(1, min(s.wanted+1, places)), bodyBytes
		s.kept, s.refusedAt = min(s.kept, s.wanted), time.Now()
	}
}

func (s *publisherShare) isWanted() bool { return time.Since(s.refusedAt) < publisherTerm }

func (s *publisherShare) earnPlace() { s.kept, s.holdsUpAt = min(s.kept+1, s.wanted), time.Time{} }

func (s *publisherShare) usePlace() { s.kept, s.holdsUpAt = max(0, s.kept-1), time.Time{} }

// reserve takes the kept places from free. nextBytes is the size of the line's first message. The share ends when it
// has held up that message for keptPlacesWait, because the publishers may have gone.
func (s *publisherShare) reserve(free *capacity, nextBytes int64) {
	rest := *free
	reserved := rest.reserveUpTo(s.kept, free.limits.handoverBytes(s.bodyBytes)) // the limit may have fallen
	if reserved < s.kept {                                                       // smaller messages must not take the start of a place
		rest.bytes = min(rest.bytes, 0)
	}
	isBeingFreed := reserved == 0 && s.isWanted()
	switch {
	case isBeingFreed || rest.fits(nextBytes) || !free.fits(nextBytes):
		s.holdsUpAt = time.Time{}
	case s.holdsUpAt.IsZero():
		s.holdsUpAt = time.Now()
	case time.Since(s.holdsUpAt) >= keptPlacesWait:
		*s = publisherShare{}
		return
	}
	*free = rest
}
