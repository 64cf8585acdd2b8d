package loss

import (
	"hash/maphash"
	"maps"
	"time"

	"warren/mq"
)

// The bounds of recentSubjects. Subjects beyond them count as new.
const (
	recentTime = time.Hour
	recentMax  = 50_000
)

// rank orders losses by how much they are likely to matter. Each rank has its own places in a Buffer, and may use more
// bytes and reads than those below it. Thousands of caches therefore cannot displace a new or a harmful loss.
type rank int

// A rank is the sum of these.
const (
	rankNew        rank = 1
	rankUnintended rank = 2
)

func rankOf(s Subject, isRecurring bool) (r rank) {
	if !isRecurring {
		r += rankNew
	}
	if !s.isRoutine() {
		r += rankUnintended
	}
	return r
}

// isRoutine reports whether an application has asked for the loss.
func (s Subject) isRoutine() bool {
	switch WithoutCause(s.Reason) {
	case mq.Expired.String(), mq.OverLength.String(), mq.DeadLettered.String(), mq.Duplicate.String(), Refused:
		return !s.ByNewPolicy
	}
	return false
}

// recentSubjects has the time of the latest loss of the subjects that have had a batch, by their hash.
type recentSubjects map[uint64]int64

var subjectSeed = maphash.MakeSeed()

// renew reports whether a subject is recent, and keeps it so.
func (r recentSubjects) renew(s Subject, nowMs int64) bool {
	hash := maphash.Comparable(subjectSeed, s)
	lastMs, isKnown := r[hash]
	if !isKnown || nowMs-lastMs > recentTime.Milliseconds() {
		return false
	}

	r[hash] = nowMs
	return true
}

func (r recentSubjects) add(s Subject, nowMs int64) {
	if s.Kind == Messages && len(r) < recentMax {
		r[maphash.Comparable(subjectSeed, s)] = nowMs
	}
}

func (r recentSubjects) prune(nowMs int64) {
	maps.DeleteFunc(r, func(_ uint64, lastMs int64) bool { return nowMs-lastMs > recentTime.Milliseconds() })
}

// Prefer gives the next loss of a subject the rank of a new one.
func (b *Buffer) Prefer(s Subject) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.recent, maphash.Comparable(subjectSeed, s))
}
