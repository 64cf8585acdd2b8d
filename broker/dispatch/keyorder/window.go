// Package keyorder tracks which messages of a queue wait for an earlier message with the same key.
//
// A Window holds the keyed messages that a leader has examined and that are still in the queue. The first
// message of each key is that key's head, and the others wait. A Window depends only on the messages in it,
// so a new leader rebuilds it by examining the queue from its start. It knows nothing of consumers, and has
// no locks.
package keyorder

import (
	"slices"

	"warren/mq"
)

// Key is the hash of a message's key. If two keys have the same hash, their messages wait for each other,
// which keeps the order of both.
type Key uint64

// KeyOf returns the FNV-1a hash of a key.
func KeyOf(text []byte) Key {
	k := Key(14695981039346656037)
	for _, b := range text {
		k = (k ^ Key(b)) * 1099511628211
	}
	return k
}

// EntryBytes is the memory that a Window uses for each message, averaged over its compactions.
const EntryBytes = 128

// compactMin is the number of removed entries below which a Window is compacted only if it is empty.
const compactMin = 32

// Window is a set of messages, each linked to its neighbours with the same key. The zero value is empty.
type Window struct {
	entries      []entry // entries[:split] and entries[split:] are each by ascending seq
	split        int
	tails        map[Key]mq.Seq // the newest message of each key; never ranged over
	nRemoved     int
	nWaiting     int
	waitingBytes int64
}

type entry struct {
	seq        mq.Seq
	key        Key
	prev, next mq.Seq // 0 if there is none
	bytes      uint32
	removed    bool
	pinned     bool
}

// Len returns the number of messages.
func (w *Window) Len() int { return len(w.entries) - w.nRemoved }

// Waiting returns the number and the total size of the messages that wait.
func (w *Window) Waiting() (messages int, bytes int64) { return w.nWaiting, w.waitingBytes }

// Add adds a message, and reports whether it is the head of its key. seq must exceed all earlier ones,
// except that the seqs may start again once.
func (w *Window) Add(seq mq.Seq, key Key, bytes int) (isHead bool) {
	if w.tails == nil {
		w.tails = map[Key]mq.Seq{}
	}
	if n := len(w.entries); n > 0 && seq < w.entries[n-1].seq {
		w.split = n
	}

	prev := w.tails[key]
	w.tails[key] = seq
	if prev != 0 {
		w.find(prev).next = seq
		w.nWaiting++
		w.waitingBytes += int64(bytes)
	}
	w.entries = append(w.entries, entry{seq: seq, key: key, prev: prev, bytes: uint32(bytes)})
	return prev == 0
}

// Waits reports whether seq is in the window, behind another message of its key.
func (w *Window) Waits(seq mq.Seq) bool {
	e := w.find(seq)
	return e != nil && e.prev != 0
}

// SetPinned sets whether Remove skips a message. It ignores a seq that is not in the window.
func (w *Window) SetPinned(seq mq.Seq, pinned bool) {
	if e := w.find(seq); e != nil {
		e.pinned = pinned
	}
}

// Remove removes the messages first..last that are not pinned, and calls onHead for each later message that becomes
// a head.
func (w *Window) Remove(first, last mq.Seq, onHead func(mq.Seq)) {
	for _, part := range w.parts() {
		for i := search(part, first); i < len(part) && part[i].seq <= last; i++ {
			if part[i].removed || part[i].pinned {
				continue
			}
			if head := w.unlink(&part[i]); head > last || head != 0 && head < first {
				onHead(head)
			}
		}
	}
	if n := w.Len(); w.nRemoved > n/4 && (w.nRemoved >= compactMin || n == 0) {
		w.compact()
	}
}

// unlink removes an entry from its key's list. It returns the message that becomes a head, or 0.
func (w *Window) unlink(e *entry) (head mq.Seq) {
	if e.prev != 0 {
		w.find(e.prev).next = e.next
		w.uncountWaiting(e)
	}
	switch {
	case e.next != 0:
		next := w.find(e.next)
		if next.prev = e.prev; e.prev == 0 {
			w.uncountWaiting(next)
			head = next.seq
		}
	case e.prev != 0:
		w.tails[e.key] = e.prev
	default:
		delete(w.tails, e.key)
	}
	*e = entry{seq: e.seq, removed: true}
	w.nRemoved++
	return head
}

func (w *Window) uncountWaiting(e *entry) {
	w.nWaiting--
	w.waitingBytes -= int64(e.bytes)
}

// compact drops the removed entries, and frees the memory of a window that has shrunk.
func (w *Window) compact() {
	for _, e := range w.entries[:w.split] {
		if e.removed {
			w.split--
		}
	}
	w.entries, w.nRemoved = slices.DeleteFunc(w.entries, func(e entry) bool { return e.removed }), 0
	if cap(w.entries) <= 4*max(len(w.entries), compactMin) {
		return
	}
	w.entries = append([]entry(nil), w.entries...)
	w.tails = map[Key]mq.Seq{} // a map does not shrink
	for i := range w.entries {
		w.tails[w.entries[i].key] = w.entries[i].seq
	}
}

func (w *Window) parts() [2][]entry { return [2][]entry{w.entries[:w.split], w.entries[w.split:]} }

// find returns the entry of seq, or nil.
func (w *Window) find(seq mq.Seq) *entry {
	for _, part := range w.parts() {
		if i := search(part, seq); i < len(part) && part[i].seq == seq {
			return &part[i]
		}
	}
	return nil
}

// search returns the index of the first entry at or after seq.
func search(entries []entry, seq mq.Seq) int {
	low, high := 0, len(entries)
	for low < high {
		if mid := int(uint(low+high) >> 1); entries[mid].seq < seq {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low
}

// Blocker is a head for which other messages wait. The zero value means that no message waits.
type Blocker struct {
	Head    mq.Seq
	Waiting int
}

// Blockers returns the oldest blocker, and the one for which the most messages wait. It visits every message.
func (w *Window) Blockers() (oldest, largest Blocker) {
	for i := range w.entries {
		e := &w.entries[i]
		if e.prev != 0 || e.next == 0 {
			continue
		}
		b := Blocker{Head: e.seq}
		for ; e.next != 0; e = w.find(e.next) {
			b.Waiting++
		}
		if oldest.Head == 0 {
			oldest = b
		}
		if b.Waiting > largest.Waiting {
			largest = b
		}
	}
	return oldest, largest
}
