package queue

import (
	"encoding/binary"
	"slices"

	"warren/mq"
)

// A link publishes a message again if it does not know whether the first attempt arrived. Each message of a
// link carries an mq.Claim with a key, a sequence number and a sender, which identifies the link's channel. A
// queue accepts the message only once, because it keeps the key in the link's claim window for as long as the
// link may repeat the message:
//   - A key of the current sender is kept until the sequence numbers of later claims show that the sender has
//     acknowledged the message at its source.
//   - The keys of earlier senders are kept regardless of how many messages follow. The source may redeliver
//     their messages much later, for example when it notices that a connection is dead.
//   - A message that arrives from an earlier (outdated) sender is refused, because its key may have been
//     forgotten.
//
// Forgetting a key can cause a duplicate, but never a loss. evidence.go has the rules for a cluster that was
// restored from an older copy.

const (
	// claimsWeightMax limits the total weight of a queue's claim windows. Weight measures memory in units of
	// one key, so the limit is about 80 MiB.
	claimsWeightMax = 1 << 20
	// windowWeight is the weight of a window without its keys, and the number of keys that one eviction removes.
	windowWeight = 1 << 10
	// referenceWeight replaces windowWeight for the windows of ReferenceOwner, which have only one or two
	// keys. With this weight, a stream can keep a window for every named publisher whose publishing ID it
	// stores.
	referenceWeight = 14
	// claimKeyListID is the window.id of the key lists in a claimWindow. It only has to differ from
	// OwnWindow.
	claimKeyListID = 1
)

// ReferenceOwner is the mq.Claim.Owner of a stream's named publishers. For a link,
// the owner is a hash of the user name.
const ReferenceOwner = 1

type claims struct {
	windows []*claimWindow // the most recently used is last
	weight  int            // of all windows
	byKey   map[claimWindowKey]*claimWindow
}

type claimWindowKey struct{ owner, id uint64 }

// add adds a window as the most recently used.
func (cs *claims) add(w *claimWindow) {
	if cs.byKey == nil {
		cs.byKey = map[claimWindowKey]*claimWindow{}
	}
	cs.windows, cs.byKey[claimWindowKey{w.owner, w.id}] = append(cs.windows, w), w
	cs.weight += w.weight()
}

func (cs *claims) remove(w *claimWindow) {
	i := len(cs.windows) - 1
	for cs.windows[i] != w {
		i--
	}
	cs.windows = slices.Delete(cs.windows, i, i+1)
	delete(cs.byKey, claimWindowKey{w.owner, w.id})
	cs.weight -= w.weight()
}

// claimWindow holds the keys of one link. In its lists, keyEntry.seq is the claim's number.
type claimWindow struct {
	owner, id   uint64
	sender      mq.Sender
	currentKeys window // the keys that the current sender has published
	earlierKeys window // the keys of earlier senders that the current sender has not published again
}

func newClaimWindow(owner, id uint64) *claimWindow {
	return &claimWindow{owner: owner, id: id, currentKeys: newKeyList(), earlierKeys: newKeyList()}
}

func newKeyList() window { return window{id: claimKeyListID, byKey: map[Key]uint64{}} }

func (w *claimWindow) weight() int {
	keys := len(w.currentKeys.byKey) + len(w.earlierKeys.byKey)
	if w.owner == ReferenceOwner {
		return referenceWeight + keys
	}
	return windowWeight + keys
}

func (q *Queue) claimWindows() []*claimWindow {
	if q.extra == nil {
		return nil
	}
	return q.extra.claims.windows
}

func (q *Queue) hasClaims() bool { return len(q.claimWindows()) > 0 }

func (q *Queue) findClaimWindow(c *mq.Claim) *claimWindow {
	if q.extra == nil {
		return nil
	}
	return q.extra.claims.byKey[claimWindowKey{c.Owner, c.Window}]
}

// checkClaim reports whether the queue has already accepted the message, or whether the sender is outdated.
func (q *Queue) checkClaim(c *mq.Claim) (accepted, senderOutdated bool) {
	w := q.findClaimWindow(c)
	if w == nil {
		return false, false
	}
	if c.Sender.Before(w.sender) && !w.allowsTakeover(c) {
		return false, true
	}
	_, accepted = w.findKey(c)
	return accepted, false
}

// recordClaim records the key of a message that the queue has accepted, in this operation or an earlier one.
func (q *Queue) recordClaim(c *mq.Claim) { q.changeClaimWindow(c, (*claimWindow).recordKey) }

// changeClaimWindow applies a change to a claim's window, which it creates if necessary.
func (q *Queue) changeClaimWindow(c *mq.Claim, change func(*claimWindow, *mq.Claim)) {
	cs, w := &q.ensureExtra().claims, q.findClaimWindow(c)
	if w == nil {
		w = newClaimWindow(c.Owner, c.Window)
	} else {
		cs.remove(w)
	}
	change(w, c)
	cs.add(w)
	for cs.weight > claimsWeightMax {
		cs.evict()
	}
}

func (w *claimWindow) recordKey(c *mq.Claim) {
	key, _ := w.findKey(c)
	if w.sender != c.Sender {
		w.forgetRefusal(c)
		for _, k := range w.currentKeys.entries {
			if !k.forgotten {
				w.earlierKeys.add(k, mq.ClaimKeysMax, 0)
			}
		}
		w.sender, w.currentKeys = c.Sender, newKeyList()
	}
	if n, ok := w.earlierKeys.byKey[key]; ok {
		w.earlierKeys.forget(n)
	}
	current, number := &w.currentKeys, mq.Seq(c.Number)
	if n, ok := current.byKey[key]; ok {
		number = max(number, current.entries[n-current.base].seq)
	}
	current.add(keyEntry{key: key, seq: number}, mq.ClaimKeysMax, 0)
	for current.entries[0].seq < number && number-current.entries[0].seq >= mq.Seq(c.Keys) {
		current.forget(current.base)
	}
	current.shrink()
	w.earlierKeys.shrink()
}

// evict frees memory of the owner that uses the most, so that a user cannot displace the keys of a user who
// has fewer. It removes the oldest keys of earlier senders or, if the owner has no such keys, the owner's
// least recently used window.
func (cs *claims) evict() {
	owner := cs.heaviestOwner()
	at := slices.IndexFunc(cs.windows, func(w *claimWindow) bool { return w.owner == owner })
	victim := cs.windows[at]
	for _, w := range cs.windows[at:] {
		if w.owner == owner && len(w.earlierKeys.byKey) > len(victim.earlierKeys.byKey) {
			victim = w
		}
	}
	if len(victim.earlierKeys.byKey) == 0 {
		cs.remove(victim)
		return
	}
	for range min(windowWeight, len(victim.earlierKeys.byKey)) {
		victim.earlierKeys.forget(victim.earlierKeys.base)
		cs.weight--
	}
	victim.earlierKeys.shrink()
}

func (cs *claims) heaviestOwner() uint64 {
	weights, heaviest := map[uint64]int{}, cs.windows[0].owner
	for _, w := range cs.windows {
		if weights[w.owner] += w.weight(); weights[w.owner] > weights[heaviest] {
			heaviest = w.owner
		}
	}
	return heaviest
}

func (w *claimWindow) digest() uint64 {
	h := mix(mix(mix(mix(seedWindow, w.owner), w.id), w.sender.Epoch), w.sender.Run)
	return mix(mix(h, w.currentKeys.digest()), w.earlierKeys.digest())
}

// appendClaims appends the queue's claim windows:
//
//	uvarint windows, each: uvarint owner | uvarint id | uvarint epoch | uvarint run | current keys | earlier keys
func (q *Queue) appendClaims(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(q.claimWindows())))
	for _, w := range q.claimWindows() {
		dst = w.earlierKeys.appendKeys(w.currentKeys.appendKeys(appendClaimSender(dst, w.owner, w.id, w.sender)))
	}
	return dst
}

// restoreClaims reads the output of appendClaims. It returns the rest of b, or nil if b is malformed.
func (q *Queue) restoreClaims(b []byte) []byte {
	n, b := uvarint(b)
	for range n {
		var c mq.Claim
		b = parseClaimSender(b, &c)
		w := newClaimWindow(c.Owner, c.Window)
		if b = w.earlierKeys.restoreKeys(w.currentKeys.restoreKeys(b, q, indexNow), q, indexNow); b == nil || q.findClaimWindow(&c) != nil {
			return nil
		}
		w.sender, w.currentKeys.sum, w.earlierKeys.sum = c.Sender, w.currentKeys.computeKeySum(), w.earlierKeys.computeKeySum()
		cs := &q.ensureExtra().claims
		cs.add(w)
		if cs.weight > claimsWeightMax {
			return nil
		}
	}
	return b
}

func appendClaimSender(dst []byte, owner, window uint64, s mq.Sender) []byte {
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, owner), window)
	return binary.AppendUvarint(binary.AppendUvarint(dst, s.Epoch), s.Run)
}

func parseClaimSender(b []byte, c *mq.Claim) []byte {
	c.Owner, b = uvarint(b)
	c.Window, b = uvarint(b)
	c.Sender.Epoch, b = uvarint(b)
	c.Sender.Run, b = uvarint(b)
	return b
}

// AppendEnqueueClaimed appends an operation that enqueues a link's message. The deduplication windows, which
// may be empty, are the same as for AppendEnqueueOnce.
//
//	uvarint len | ...: uvarint owner | uvarint window | uvarint epoch | uvarint run | [evidence] |
//	  uvarint keys | uvarint number | key | the payload of an EnqueueFenced
func AppendEnqueueClaimed(dst []byte, c *mq.Claim, nowMs int64, windows []Window, queues []mq.QueueID, flags, priority uint8, expiryMs int64, content []byte) []byte {
	head := appendEvidence(appendClaimSender(make([]byte, 0, 96), c.Owner, c.Window, c.Sender), c.Evidence)
	head = append(binary.AppendUvarint(binary.AppendUvarint(head, uint64(c.Keys)), c.Number), c.Key[:]...)
	return appendGuarded(dst, EnqueueClaimed, appendWindows(head, nowMs, windows, true), queues, flags, priority, expiryMs, content)
}

// parseClaim decodes a claim into c. It returns the rest of b, or nil if b is malformed.
func parseClaim(b []byte, c *mq.Claim) []byte {
	keys, b := uvarint(parseEvidence(parseClaimSender(b, c), &c.Evidence))
	if c.Number, b = uvarint(b); len(b) < KeyBytes || keys == 0 || keys > mq.ClaimKeysMax {
		return nil
	}
	c.Keys, c.Key = uint32(keys), Key(b)
	return b[KeyBytes:]
}
