package queue

import (
	"encoding/binary"
	"errors"
	"slices"
	"sort"

	"warren/mq"
)

// KeyBytes is the size of a Key.
const KeyBytes = 16

// Key identifies a message for deduplication. The source of a Window chooses it, as a value or a hash.
type Key [KeyBytes]byte

// Limits on a queue's deduplication state.
const (
	// KeysMax is the maximum number of keys in a window. That many keys use 64 MiB.
	KeysMax = 1 << 20
	// windowsMax is the maximum number of windows of a queue. A new one evicts the oldest.
	windowsMax = 64
)

// Window selects the set of deduplication keys that a queue keeps for one source, such as a group that sends
// dead letters or an exchange that filters duplicates.
type Window struct {
	// ID identifies the source. OwnWindow holds only the keys of messages in the queue.
	ID uint64
	// Keys is the window's capacity. A new key evicts the oldest. For OwnWindow, 0 means unlimited.
	Keys uint32
	// ExpiresMs is when this message's key expires, by the home nodes' clocks; 0 means never.
	ExpiresMs int64
	Key       Key // of the message
	// Term is the term in which the source's leader sent the message, or 0. A window refuses terms below the
	// highest that it has seen, because a deposed leader's message may arrive after its key was evicted. If
	// Keys is 0, the window also refuses a second message with the highest term. Restoring a backup relies on
	// that rule, by using each message's position as its Term. No build sent such windows before
	// there were restores, so older logs replay unchanged.
	Term uint64
}

// onePerTerm reports whether the window accepts only one message per term.
func (w *Window) onePerTerm() bool { return w.Keys == 0 && w.Term != 0 }

// OwnWindow is the ID of the window that holds the keys of the messages currently in a queue.
const OwnWindow uint64 = 0

// RestoreWindowBit is set in the ID of a window whose Term is a position in a backup.
const RestoreWindowBit = 1 << 63

// window holds a queue's deduplication keys for one source. Its results depend only on the keys and their
// order, not on their layout in memory, so all replicas agree.
type window struct {
	id             uint64
	byKey          map[Key]uint64 // each key's arrival number; never iterated. See indexLater
	entries        []keyEntry     // in arrival order; entries[0] has number base
	base           uint64
	forgottenCount int    // entries that are no longer in byKey
	sum            uint64 // sum of the digests of the keys in byKey
	term           uint64 // the source's highest term; see Window.Term
	peakKeys       int    // the most keys that shrink has seen since it last reallocated; not part of the state
}

type keyEntry struct {
	key       Key
	expiresMs int64
	seq       mq.Seq // the message's seq, in OwnWindow
	forgotten bool
}

// keyIndexing says when a decoded queue's windows get their maps, which take most of the time and memory.
type keyIndexing uint8

const (
	indexNow keyIndexing = iota
	// indexLater leaves window.byKey nil until ensureIndex. A passive group only counts, encodes and forgets keys.
	indexLater
)

func (w *window) keyCount() int { return len(w.entries) - w.forgottenCount }

func (w *window) ensureIndex() {
	if w.byKey != nil {
		return
	}
	w.byKey = make(map[Key]uint64, w.keyCount())
	for i, s := range w.entries {
		if !s.forgotten {
			w.byKey[s.key] = w.base + uint64(i)
		}
	}
}

// has reports whether k is present and unexpired at nowMs.
func (w *window) has(k Key, nowMs int64) bool {
	n, ok := w.byKey[k]
	if !ok {
		return false
	}
	expiresMs := &w.entries[n-w.base].expiresMs
	return *expiresMs == 0 || *expiresMs > nowMs
}

// add adds a key. It then evicts from the front while the oldest key has expired or the number of keys
// exceeds capacity.
func (w *window) add(k keyEntry, capacity uint32, nowMs int64) {
	if n, ok := w.byKey[k.key]; ok { // the old entry has expired, or its message is being handed over
		w.forget(n)
	}
	w.byKey[k.key] = w.base + uint64(len(w.entries))
	w.entries = append(w.entries, k)
	w.sum += k.digest()
	for w.id != OwnWindow || capacity > 0 {
		w.trim()
		first := &w.entries[0]
		if uint32(len(w.byKey)) <= capacity && (first.expiresMs == 0 || first.expiresMs > nowMs) {
			break
		}
		if len(w.byKey) == 1 { // only the new key is left
			break
		}
		w.forget(w.base)
	}
}

func (w *window) forget(n uint64) {
	s := &w.entries[n-w.base]
	delete(w.byKey, s.key)
	s.forgotten = true
	w.sum -= s.digest()
	w.forgottenCount++
	w.trim()
}

// trim drops forgotten entries at the front, and compacts the entries once half of them are forgotten.
func (w *window) trim() {
	n := 0
	for n < len(w.entries) && w.entries[n].forgotten {
		n++
	}
	w.entries, w.base, w.forgottenCount = w.entries[n:], w.base+uint64(n), w.forgottenCount-n
	if len(w.entries) == 0 {
		w.entries = nil
	}
	if w.forgottenCount < 64 || w.forgottenCount < len(w.entries)/2 || w.byKey == nil {
		return
	}
	kept := make([]keyEntry, 0, len(w.entries)-w.forgottenCount)
	for _, s := range w.entries {
		if !s.forgotten {
			w.byKey[s.key] = uint64(len(kept))
			kept = append(kept, s)
		}
	}
	w.entries, w.base, w.forgottenCount = kept, 0, 0
}

// shrink reallocates a window that has lost half of its keys, because a map never returns memory.
func (w *window) shrink() {
	if w.peakKeys = max(w.peakKeys, len(w.byKey)); w.peakKeys <= 2*len(w.byKey)+windowWeight {
		return
	}
	w.byKey, w.entries, w.peakKeys = nil, slices.Clone(w.entries), len(w.byKey)
	w.ensureIndex()
}

// forgetRange forgets the keys of messages first..last, which are being removed from the queue.
func (w *window) forgetRange(first, last mq.Seq) {
	i := sort.Search(len(w.entries), func(i int) bool { return w.entries[i].seq >= first })
	for n := w.base + uint64(i); n-w.base < uint64(len(w.entries)) && w.entries[n-w.base].seq <= last; n++ {
		if s := &w.entries[n-w.base]; !s.forgotten {
			delete(w.byKey, s.key)
			s.forgotten = true
			w.sum -= s.digest()
			w.forgottenCount++
		}
	}
	w.trim()
}

// windows returns the queue's windows, oldest first.
func (q *Queue) windows() []*window {
	if q.extra == nil {
		return nil
	}
	return q.extra.windows
}

// window returns the window of a source, or nil.
func (q *Queue) window(id uint64) *window {
	for _, w := range q.windows() {
		if w.id == id {
			return w
		}
	}
	return nil
}

// admit reports whether a deduplicated message may enter the queue as seq, and if so records its keys. bury
// means that the message is enqueued only to be dead-lettered. It then bypasses OwnWindow, but the other
// windows still apply, so that a second copy is not dead-lettered again. stale means that the message is
// refused because of an outdated term; whether the queue accepted it earlier is then unknown.
func (q *Queue) admit(guard *enqueueGuard, seq mq.Seq, bury bool) (admitted, stale bool) {
	for b := guard.windows; len(b) > 0; {
		var spec Window
		spec, b = guard.nextWindow(b)
		if bury && spec.ID == OwnWindow {
			continue
		}
		w := q.window(spec.ID)
		if w != nil && spec.onePerTerm() && spec.Term == w.term {
			stale = true
			continue
		}
		if w != nil && w.has(spec.Key, guard.nowMs) && !q.isKeyReleased(w, spec.Key) {
			return false, false
		}
		stale = stale || w != nil && spec.Term != 0 && spec.Term < w.term
	}
	if stale {
		return false, true
	}
	for b := guard.windows; len(b) > 0; {
		var spec Window
		spec, b = guard.nextWindow(b)
		if bury && !guard.keepsKeyOfBuried(&spec) {
			continue
		}
		w := q.window(spec.ID)
		if w == nil {
			w = &window{id: spec.ID, byKey: map[Key]uint64{}}
			q.addWindow(w)
		}
		k := keyEntry{key: spec.Key, expiresMs: spec.ExpiresMs}
		if spec.ID == OwnWindow {
			k.seq, k.expiresMs = seq, 0
		}
		w.term = max(w.term, spec.Term)
		w.add(k, min(spec.Keys, KeysMax), guard.nowMs)
	}
	return true, false
}

// keepsKeyOfBuried reports whether w records the key of a message that is enqueued only to be dead-lettered.
// The publisher is told that the message was refused, so a window for the user's deduplication must accept
// the retry. The window of a source group, which has a term, does record the key, because a repeated message
// would be dead-lettered twice.
func (guard *enqueueGuard) keepsKeyOfBuried(w *Window) bool {
	return w.ID != OwnWindow && !guard.hasClaim() && (w.Term != 0 || !guard.omitBuriedKeys)
}

// HasClaim reports whether the operation's message was published by a link with an mq.Claim.
func (op *Op) HasClaim() bool { return op.guard != nil && op.guard.hasClaim() }

// RestoredUpTo returns the last position that the queue has received from the source of a restore, or 0.
func (q *Queue) RestoredUpTo(sourceID uint64) mq.Seq {
	w := q.window(sourceID | RestoreWindowBit)
	if w == nil {
		return 0
	}
	return mq.Seq(w.term)
}

// AlreadyAccepted reports whether the queue has accepted the message of op before, from another group or from
// a link.
func (q *Queue) AlreadyAccepted(op *Op) bool { return op.guard != nil && q.alreadyAccepted(op.guard) }

func (q *Queue) alreadyAccepted(guard *enqueueGuard) bool {
	if guard.identity != nil {
		return q.hasReceived(guard.identity)
	}
	if guard.hasClaim() {
		accepted, _ := q.checkClaim(&guard.claim)
		return accepted
	}
	for b := guard.windows; len(b) > 0; {
		var spec Window
		spec, b = guard.nextWindow(b)
		if w := q.window(spec.ID); w != nil && spec.Term != 0 && w.has(spec.Key, guard.nowMs) {
			return true
		}
	}
	return false
}

// addWindow adds a window. At windowsMax it evicts the oldest one other than OwnWindow.
func (q *Queue) addWindow(w *window) {
	windows := q.windows()
	if len(windows) == windowsMax {
		oldest := 0
		if windows[0].id == OwnWindow {
			oldest = 1
		}
		windows = slices.Delete(windows, oldest, oldest+1)
	}
	windows = append(windows, w)
	q.ensureExtra().windows = windows
}

// enqueueGuard is the deduplication header of an EnqueueOnce, EnqueueFenced, EnqueueHandover or EnqueueClaimed.
type enqueueGuard struct {
	nowMs          int64
	windows        []byte    // encoded and validated
	hasTerms       bool      // the windows include terms
	identity       *Identity // of an EnqueueHandover
	claim          mq.Claim  // of an EnqueueClaimed
	omitBuriedKeys bool      // its batch is a partRefusalBatchNoKeys
}

func (guard *enqueueGuard) hasClaim() bool { return guard.claim.Keys > 0 }

// isRestore reports whether the message comes from a backup. guard may be nil.
func (guard *enqueueGuard) isRestore() bool {
	if guard == nil || len(guard.windows) == 0 {
		return false
	}
	w, _ := guard.nextWindow(guard.windows)
	return w.Term != 0 && w.ID&RestoreWindowBit != 0
}

// nextWindow decodes the first window in b and returns the rest.
func (guard *enqueueGuard) nextWindow(b []byte) (Window, []byte) {
	w, rest := parseWindow(b, guard.hasTerms)
	if w.ID == OwnWindow && !guard.hasTerms {
		w.Keys = 0 // EnqueueOnce ignores this limit
	}
	return w, rest
}

var errWindowTwice = errors.New("enqueue once names a window twice")

// hasDuplicateWindow reports whether a window is named twice. Two keys for one message in OwnWindow would
// produce a snapshot that cannot be restored.
func (guard *enqueueGuard) hasDuplicateWindow() bool {
	for b := guard.windows; len(b) > 0; {
		var w, other Window
		w, b = guard.nextWindow(b)
		for rest := b; len(rest) > 0; {
			if other, rest = guard.nextWindow(rest); other.ID == w.ID {
				return true
			}
		}
	}
	return false
}

// AppendEnqueueOnce appends an enqueue that skips each queue that has the key of any of windows. windows must
// be non-empty, with distinct IDs. nowMs is the home node's clock; keys that have expired by then are
// ignored. If a window has a Term, or OwnWindow has a limit, the operation is an EnqueueFenced.
//
//	uvarint len | ...: varint NowMs | uvarint n | n x (uvarint id | uvarint keys | varint ExpiresMs | key) | enqueue
//	EnqueueFenced: the same, with uvarint term before each key
func AppendEnqueueOnce(dst []byte, nowMs int64, windows []Window, queues []mq.QueueID, flags, priority uint8, expiryMs int64, content []byte) []byte {
	kind := EnqueueOnce
	if slices.ContainsFunc(windows, func(w Window) bool { return w.Term != 0 || w.ID == OwnWindow && w.Keys != 0 }) {
		kind = EnqueueFenced
	}
	return appendGuarded(dst, kind, appendWindows(nil, nowMs, windows, kind == EnqueueFenced), queues, flags, priority, expiryMs, content)
}

func appendWindows(dst []byte, nowMs int64, windows []Window, withTerms bool) []byte {
	dst = binary.AppendUvarint(binary.AppendVarint(dst, nowMs), uint64(len(windows)))
	for _, w := range windows {
		dst = binary.AppendUvarint(dst, w.ID)
		dst = binary.AppendUvarint(dst, uint64(w.Keys))
		dst = binary.AppendVarint(dst, w.ExpiresMs)
		if withTerms {
			dst = binary.AppendUvarint(dst, w.Term)
		}
		dst = append(dst, w.Key[:]...)
	}
	return dst
}

// appendGuarded appends an operation whose payload is the deduplication header guard, followed by an Enqueue
// payload.
func appendGuarded(dst []byte, kind OpKind, guard []byte, queues []mq.QueueID, flags, priority uint8, expiryMs int64, content []byte) []byte {
	_, head, _, _ := nextPart(AppendEnqueue(make([]byte, 0, 64), queues, flags, priority, expiryMs, nil))
	dst = binary.AppendUvarint(append(dst, byte(kind)), uint64(len(guard)+len(head)+len(content)))
	return append(append(append(dst, guard...), head...), content...)
}

var errGuard = errors.New("enqueue once is malformed")

// parseGuard parses the guard and returns the Enqueue payload that follows it.
func parseGuard(b []byte, kind OpKind) (guard enqueueGuard, rest []byte, err error) {
	guard.hasTerms = kind != EnqueueOnce
	switch kind {
	case EnqueueHandover, EnqueueInOrder:
		guard.identity, b = parseIdentity(b, kind)
	case EnqueueClaimed:
		b = parseClaim(b, &guard.claim)
	}
	nowMs, size := binary.Varint(b)
	if size <= 0 {
		return guard, nil, errGuard
	}
	guard.nowMs = nowMs
	n, b := uvarint(b[size:])
	if b == nil || n == 0 && guard.identity == nil && !guard.hasClaim() || n > windowsMax {
		return guard, nil, errGuard
	}
	guard.windows = b
	for range n {
		if _, b = guard.nextWindow(b); b == nil {
			return guard, nil, errGuard
		}
	}
	guard.windows = guard.windows[:len(guard.windows)-len(b)]
	return guard, b, nil
}

// parseWindow reads one window; the rest is nil if it is malformed.
func parseWindow(b []byte, withTerms bool) (w Window, rest []byte) {
	id, b := uvarint(b)
	keys, b := uvarint(b)
	if b == nil || keys > 1<<32-1 {
		return w, nil
	}
	expiresMs, size := binary.Varint(b)
	if size <= 0 {
		return w, nil
	}
	w = Window{ID: id, Keys: uint32(keys), ExpiresMs: expiresMs}
	b = b[size:]
	if withTerms {
		w.Term, b = uvarint(b)
	}
	if len(b) < KeyBytes {
		return w, nil
	}
	copy(w.Key[:], b)
	return w, b[KeyBytes:]
}

// appendWindows appends the queue's windows:
//
//	uvarint windows, each: uvarint id | uvarint term | uvarint keys, each: key | varint ExpiresMs | uvarint seq
func (q *Queue) appendWindows(dst []byte) []byte {
	windows := q.windows()
	dst = binary.AppendUvarint(dst, uint64(len(windows)))
	for _, w := range windows {
		dst = binary.AppendUvarint(dst, w.id)
		dst = binary.AppendUvarint(dst, w.term)
		dst = w.appendKeys(dst)
	}
	return dst
}

func (w *window) appendKeys(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(w.keyCount()))
	for i := range w.entries {
		s := &w.entries[i]
		if s.forgotten {
			continue
		}
		dst = append(dst, s.key[:]...)
		dst = binary.AppendVarint(dst, s.expiresMs)
		dst = binary.AppendUvarint(dst, uint64(s.seq))
	}
	return dst
}

// restoreWindows reads the output of appendWindows. It returns nil if b is malformed.
func (q *Queue) restoreWindows(b []byte, hasTerms bool, indexing keyIndexing) []byte {
	n, b := uvarint(b)
	if b == nil || n > windowsMax {
		return nil
	}
	for range n {
		id, rest := uvarint(b)
		term := uint64(0)
		if hasTerms {
			term, rest = uvarint(rest)
		}
		w := &window{id: id, term: term}
		if b = w.restoreKeys(rest, q, indexing); b == nil || q.window(id) != nil {
			return nil
		}
		q.addWindow(w)
	}
	return b
}

// restoreKeys reads what appendKeys wrote. It returns nil if b is malformed.
func (w *window) restoreKeys(b []byte, q *Queue, indexing keyIndexing) []byte {
	keys, b := uvarint(b)
	if keys > uint64(len(b))/(KeyBytes+2) {
		return nil
	}
	w.entries = slices.Grow(w.entries, int(keys))
	if indexing == indexNow {
		w.byKey = make(map[Key]uint64, keys)
	}
	for range keys {
		if b = w.restoreKey(b, q); b == nil {
			return nil
		}
	}
	return b
}

// restoreKey reads one key. It returns nil if b is malformed.
func (w *window) restoreKey(b []byte, q *Queue) []byte {
	var s keyEntry
	if len(b) < KeyBytes {
		return nil
	}
	copy(s.key[:], b)
	expiresMs, size := binary.Varint(b[KeyBytes:])
	if size <= 0 {
		return nil
	}
	seq, b := uvarint(b[KeyBytes+size:])
	s.expiresMs, s.seq = expiresMs, mq.Seq(seq)
	if _, duplicate := w.byKey[s.key]; b == nil || duplicate || w.id == OwnWindow && !w.isValidNextKey(&s, q) {
		return nil
	}
	if w.byKey != nil {
		w.byKey[s.key] = uint64(len(w.entries))
	}
	w.entries = append(w.entries, s)
	return b
}

// isValidNextKey reports whether s can be the next key of OwnWindow.
func (w *window) isValidNextKey(s *keyEntry, q *Queue) bool {
	n := len(w.entries)
	return q.Live(s.seq) && (n == 0 || w.entries[n-1].seq < s.seq)
}
