// Package keyorder decides which messages of a keyed queue may be delivered, and lets their keys take turns.
//
// An Index has a line for each key. It admits the first messages of a line, up to the key's concurrency, and the others
// wait. The lines take turns, and each turn is for the first admitted message that is ready.
//
// What is admitted depends only on the messages in the queue, so a new leader rebuilds the Index by examining them. It knows
// nothing of consumers, and has no locks.
package keyorder

import (
	"warren/internal/ordered"
	"warren/mq"
)

// Key is the hash of a message's key. If two keys have the same hash, they share a line, which keeps the order of both.
type Key uint64

// NoKey is the Key of the messages without one. They share their turns, but have no limit.
const NoKey Key = 0

// KeyOf returns the FNV-1a hash of a key.
func KeyOf(text []byte) Key {
	k := Key(14695981039346656037)
	for _, b := range text {
		k = (k ^ Key(b)) * 1099511628211
	}
	return max(k, NoKey+1)
}

// The memory of the parts of an Index, with their entries in maps.
const lineBytes, admittedBytes, backlogBytes = 96, 24, 80

// Messages are those of a queue that hold back others. Next returns from if that is one, and otherwise a later
// seq with none before it.
type Messages interface {
	Next(from mq.Seq) (mq.Seq, bool)
}

// Index holds the examined messages of a queue. A message that waits costs a few bytes, or none if it directly follows
// another of its key.
type Index struct {
	messages    Messages
	concurrency int // 0 is unlimited

	lines    map[Key]*line // never ranged over
	admitted ordered.Map[mq.Seq, *line]
	pinned   map[mq.Seq]bool

	// The two rotas alternate. A message that returns thus neither waits for all keys, nor holds them up if it fails again.
	rotas  [2]rota
	next   rotaKind // whose turn it is
	parked []*line

	nBacklogs    int
	encodedBytes int // of all backlogs
}

// line exists while it has an admitted message. It admits the next only when that can start at once.
type line struct {
	key       Key
	offered   mq.Seq   // the admitted message that has not started, or 0
	returned  seqHeap  // those that have, and may be ready again
	backlog   *backlog // nil if no message waits
	nAdmitted int32
	nFreed    int32   // up to the concurrency
	hasTurn   [2]bool // in each rota
}

// New returns an empty Index.
func New(messages Messages, concurrency int) *Index {
	return &Index{messages: messages, concurrency: concurrency, lines: map[Key]*line{}, pinned: map[mq.Seq]bool{}}
}

// Len returns the number of keys.
func (x *Index) Len() int {
	if x.lines[NoKey] != nil {
		return len(x.lines) - 1
	}
	return len(x.lines)
}

// Bytes estimates the memory of the Index.
func (x *Index) Bytes() int64 {
	return int64(len(x.lines)*lineBytes + x.admitted.Len()*admittedBytes + x.nBacklogs*backlogBytes + x.encodedBytes*3/2)
}

// HoldsBack reports whether the removal of a message may admit another.
func (x *Index) HoldsBack() bool { return x.nBacklogs > 0 && x.concurrency > 0 }

// IsAdmitted reports whether seq may be delivered.
func (x *Index) IsAdmitted(seq mq.Seq) bool {
	_, isAdmitted := x.admitted.Get(seq)
	return isAdmitted
}

// SetConcurrency changes the limit. The messages that have started stay admitted.
func (x *Index) SetConcurrency(concurrency int) {
	if concurrency == x.concurrency {
		return
	}
	x.concurrency = concurrency

	for _, l := range x.admittedLines() {
		if l.offered != 0 && l.nAdmitted > 1 && !x.hasPlace(l, l.nAdmitted-1) {
			x.withdrawOffer(l)
		}
		x.advance(l)
	}
}

// admittedLines has a line once for each of its admitted messages.
func (x *Index) admittedLines() (lines []*line) {
	x.admitted.Ascend(0, func(_ mq.Seq, l *line) bool {
		lines = append(lines, l)
		return true
	})
	return lines
}

// withdrawOffer lets the offered message of a line wait again.
func (x *Index) withdrawOffer(l *line) {
	x.admitted.Delete(l.offered)
	x.changeBacklog(l, func(b *backlog) { b.pushFront(l.offered) })
	l.offered, l.nAdmitted = 0, l.nAdmitted-1
}

// Add appends a message to the line of its key.
func (x *Index) Add(seq mq.Seq, key Key) {
	l := x.lines[key]
	if l == nil {
		l = &line{key: key}
		x.lines[key] = l
	}

	if l.backlog == nil && x.mayOffer(l) {
		x.admit(l, seq)
		return
	}

	// A line whose first message stays must not grow with the messages that expire behind it.
	x.changeBacklog(l, func(b *backlog) {
		b.skipRemoved(x.messages)
		b.push(seq)
	})
}

// SetPinned sets whether Remove skips a message.
func (x *Index) SetPinned(seq mq.Seq, isPinned bool) {
	if isPinned {
		x.pinned[seq] = true
	} else {
		delete(x.pinned, seq)
	}
}

// Remove frees the places of the messages first..last, which Messages must no longer have.
func (x *Index) Remove(first, last mq.Seq) {
	for ; first <= last; first++ {
		var l *line
		x.admitted.Ascend(first, func(seq mq.Seq, of *line) bool {
			first, l = seq, of
			return false
		})
		if l == nil || first > last {
			return
		}
		if !x.pinned[first] {
			x.free(l, first)
		}
	}
}

func (x *Index) free(l *line, seq mq.Seq) {
	x.admitted.Delete(seq)
	l.nAdmitted, l.nFreed = l.nAdmitted-1, int32(min(int(l.nFreed)+1, x.concurrency))
	if l.offered == seq {
		l.offered = 0
	}

	if x.advance(l); l.nAdmitted == 0 {
		delete(x.lines, l.key)
		x.compactTurns()
	}
}

// advance admits the next message of a line, if that may be offered.
func (x *Index) advance(l *line) {
	if l.backlog == nil || !x.mayOffer(l) {
		return
	}

	x.changeBacklog(l, func(b *backlog) {
		if b.skipRemoved(x.messages); b.count > 0 {
			x.admit(l, b.pop())
		}
	})
}

func (x *Index) isLimited(l *line) bool { return x.concurrency > 0 && l.key != NoKey }

func (x *Index) hasPlace(l *line, taken int32) bool {
	return !x.isLimited(l) || int(taken) < x.concurrency
}

func (x *Index) mayOffer(l *line) bool { return l.offered == 0 && x.hasPlace(l, l.nAdmitted) }

func (x *Index) admit(l *line, seq mq.Seq) {
	l.offered, l.nAdmitted = seq, l.nAdmitted+1
	x.admitted.Set(seq, l)
	x.giveTurn(starts, l)
}

// changeBacklog keeps the totals, and drops a backlog that has become empty.
func (x *Index) changeBacklog(l *line, change func(*backlog)) {
	if l.backlog == nil {
		l.backlog, x.nBacklogs = &backlog{}, x.nBacklogs+1
	}

	b := l.backlog
	x.encodedBytes -= len(b.middle)
	change(b)
	x.encodedBytes += len(b.middle)

	if b.count == 0 {
		l.backlog, x.nBacklogs = nil, x.nBacklogs-1
	}
}

// Blocker is the oldest admitted message of a key that has waiting ones. The zero value means that no message waits.
type Blocker struct {
	Head    mq.Seq
	Waiting int
}

// Blockers returns the oldest blocker, and the one for which the most messages wait. It visits every admitted message.
func (x *Index) Blockers() (oldest, largest Blocker) {
	x.admitted.Ascend(0, func(seq mq.Seq, l *line) bool {
		if l.backlog == nil {
			return true
		}

		x.changeBacklog(l, func(b *backlog) { b.skipRemoved(x.messages) })
		if l.backlog == nil || !x.isLimited(l) {
			return true
		}

		b := Blocker{Head: seq, Waiting: l.backlog.count}
		if oldest.Head == 0 {
			oldest = b
		}
		if b.Waiting > largest.Waiting {
			largest = b
		}
		return true
	})
	return oldest, largest
}
