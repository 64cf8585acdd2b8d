// Package tail copies the messages that enter a queue or pass an exchange on this node, for live tails. A
// tail has one tap on each node. Taps are bounded, exist only in memory, and expire unless they are read. The
// caller checks permissions and contacts other nodes.
package tail

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/route"
	"warren/fsm/queue"
	"warren/mq"
)

// Lease is how long a tap stays open without a read.
const Lease = 10 * time.Second

// Limits on a node's open taps.
const (
	tapsMax        = 32
	tapsPerUserMax = 8
)

// Subject is the queue or the exchange of a tail.
type Subject struct {
	Queue    mq.QueueID `json:"queue,omitempty"` // 0 for an exchange
	VHost    string     `json:"vhost,omitempty"`
	Exchange string     `json:"exchange,omitempty"`
	// Type is the exchange's type, which decides whether topic permissions apply. It is part of the subject
	// so that a tap's messages cannot be read after the exchange is redeclared with another type.
	Type string `json:"type,omitempty"`
}

// Owner identifies a tail. It includes the user, so that a user cannot read another user's tap.
type Owner struct {
	User string `json:"user"`
	ID   uint64 `json:"id"`
}

// Request is one read. The caller has checked that the user may read the subject.
type Request struct {
	Owner
	Subject
	Filter
	Token uint64 `json:"token,omitempty"` // the Token of the previous Batch; 0 if there is none
	Close bool   `json:"close,omitempty"` // this is the last read
}

// Hub holds the taps of a node. It is safe for concurrent use. A nil Hub observes nothing.
type Hub struct {
	nowMs    func() int64
	snapshot atomic.Pointer[[]*tap] // the open taps, for the message path; immutable; nil without taps

	mu   sync.Mutex // never taken on the message path
	taps map[Owner]*tap
}

// New returns a Hub without taps.
func New(nowMs func() int64) *Hub { return &Hub{nowMs: nowMs, taps: map[Owner]*tap{}} }

// Active reports whether any tap is open. While none is, this check is the only cost that tails add to a
// message.
func (h *Hub) Active() bool { return h != nil && h.snapshot.Load() != nil }

func (h *Hub) openTaps() []*tap {
	if open := h.snapshot.Load(); open != nil {
		return *open
	}
	return nil
}

// OfferRouted offers a routed message to the taps of the exchanges that it has passed.
func (h *Hub) OfferRouted(r *route.Result, c mq.Content) {
	for _, t := range h.openTaps() {
		if t.subject.Queue != 0 {
			continue
		}
		if why, passed := r.Trail.At(t.subject.VHost, t.subject.Exchange); passed {
			t.offer(c, 0, stateOf(why, r.Targets), h.nowMs)
		}
	}
}

func stateOf(why route.Why, targets []route.Target) State {
	switch {
	case why == route.HeldForDelay:
		return Delayed
	case why == route.NoMatch || why == route.NoAlternate || route.HistoryOnly(targets):
		return Unroutable
	case why == route.ByAlternate:
		return Alternate
	}
	return Routed
}

// OfferEnqueued offers committed messages to the taps of their queues. It skips messages that a queue has
// refused and stores only in order to dead-letter them.
func (h *Hub) OfferEnqueued(messages []queue.Enqueued) {
	for _, t := range h.openTaps() {
		if t.subject.Queue == 0 {
			continue
		}
		for i := range messages {
			if m := &messages[i]; m.Queue == t.subject.Queue && !m.Buried {
				t.offer(m.Content, m.Seq, Enqueued, h.nowMs)
			}
		}
	}
}

// Read returns the messages of a tap and renews its lease. It opens the tap if the owner has none
// for the request's subject and filter.
func (h *Hub) Read(r Request) (Batch, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	t := h.taps[r.Owner]
	if t != nil && (t.subject != r.Subject || t.filter != r.Filter) {
		h.closeTap(r.Owner)
		t = nil
	}
	switch {
	case t == nil && r.Close:
		return Batch{}, nil
	case t == nil:
		return h.openTap(r)
	case r.Close:
		h.closeTap(r.Owner)
	default:
		t.expiresAt = time.Now().Add(Lease)
		t.leaseTimer.Reset(Lease)
	}
	return t.read(r.Token), nil
}

func (h *Hub) openTap(r Request) (Batch, error) {
	matcher, err := r.Compile()
	if err != nil {
		return Batch{}, err
	}
	if err := h.checkLimits(r.User); err != nil {
		return Batch{}, err
	}
	// Tokens start at a random value, so that a token from an expired tap is not mistaken for one of this
	// tap.
	t := &tap{subject: r.Subject, filter: r.Filter, matcher: matcher, lastToken: r.Token, lastBatch: Batch{Token: rand.Uint64()>>1 + 1}}
	t.expiresAt, t.leaseTimer = time.Now().Add(Lease), time.AfterFunc(Lease, func() { h.closeIfExpired(r.Owner) })
	h.taps[r.Owner] = t
	h.publishSnapshot()
	return t.lastBatch, nil
}

func (h *Hub) checkLimits(user string) error {
	userTaps := 0
	for o := range h.taps {
		if o.User == user {
			userTaps++
		}
	}
	switch {
	case userTaps >= tapsPerUserMax:
		return mq.Errorf(mq.PreconditionFailed, "user '%s' has reached the limit of %d live tails: close one, and try again", user, tapsPerUserMax)
	case len(h.taps) >= tapsMax:
		return mq.Errorf(mq.PreconditionFailed, "the node has reached the limit of %d live tails: close one, and try again", tapsMax)
	}
	return nil
}

func (h *Hub) closeIfExpired(o Owner) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if t := h.taps[o]; t != nil && !time.Now().Before(t.expiresAt) { // a read may have renewed the lease after the timer fired
		h.closeTap(o)
	}
}

func (h *Hub) closeTap(o Owner) {
	h.taps[o].leaseTimer.Stop()
	delete(h.taps, o)
	h.publishSnapshot()
}

// publishSnapshot makes the current taps visible to the message path.
func (h *Hub) publishSnapshot() {
	if len(h.taps) == 0 {
		h.snapshot.Store(nil)
		return
	}
	open := make([]*tap, 0, len(h.taps))
	for _, t := range h.taps {
		open = append(open, t)
	}
	h.snapshot.Store(&open)
}
