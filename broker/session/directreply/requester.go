package directreply

import (
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/mq"
)

// Replies are passed immediately to the requester's connection, which spools unread output. A requester may
// always have unread replies up to a consumer's link credit (creditMessages and creditBytes). Beyond that,
// replies are dropped if the requester has stopped reading, if its unread replies reach unreadBytesMax, or if
// its backlog is full.
const (
	creditMessages = dispatch.LinkMessages
	creditBytes    = dispatch.LinkBytes
	// unreadBytesMax bounds the disk space of one requester. Each reply counts overheadBytes more than its size.
	unreadBytesMax = 256 << 20
	overheadBytes  = 256
	// stallTimeout is how long a socket may accept no reply while its requester exceeds its credit.
	stallTimeout = 30 * time.Second
)

// requester consumes direct replies for one channel.
type requester struct {
	hub         *Hub
	addr        address
	vhost, user string
	sink        mq.Sink

	messages, bytes atomic.Int64 // in the backlog and the sink

	mu       sync.Mutex // held around Deliver: replies come from several nodes at once
	backlog  backlog
	fetching bool        // the first body of the backlog is being fetched
	stall    *time.Timer // set while the requester is beyond its credit
	stalled  bool        // the socket has taken nothing for stallTimeout
	ended    bool
}

// deliver passes a reply to the sink, behind the backlog. Either c or body is nil.
func (r *requester) deliver(c mq.Content, body *peer.Body) {
	d, bytes := mq.Delivery{Consumer: r.addr.consumer, Content: c}, len(c)
	if body != nil {
		bytes = body.Size()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	within := r.messages.Load() < creditMessages && r.bytes.Load() < creditBytes
	if r.ended || r.stalled || !within && r.backlog.isFull() || r.bytes.Load()+r.messages.Load()*overheadBytes >= unreadBytesMax {
		r.hub.drop(body)
		return
	}
	if !within {
		r.startStallTimerLocked()
	}
	r.countLocked(1, bytes)
	if body == nil && r.backlog.isEmpty() {
		r.sink.Deliver(d)
		return
	}
	r.backlog.add(peer.NewInboundDelivery(d, body, r.hub.peers))
	r.advanceLocked()
}

// countLocked changes the count of unread replies.
func (r *requester) countLocked(messages, bytes int) {
	r.messages.Add(int64(messages))
	r.bytes.Add(int64(bytes))
}

// advanceLocked passes replies on until a body has to be fetched.
func (r *requester) advanceLocked() {
	for !r.backlog.isEmpty() && !r.fetching {
		if d := r.backlog.first(); d.Body != nil {
			r.fetching = true
			go r.fetch(d) // ends with the requester, or after peer.PieceTimeout without progress
		} else {
			r.sink.Deliver(r.backlog.shift().Delivery)
		}
	}
}

func (r *requester) dropFirstLocked() {
	d := r.backlog.shift()
	d.Discard()
	r.countLocked(-1, -d.Bytes())
	r.hub.dropped.Add(1)
}

// fetch completes the first reply. It drops the reply if the publisher's node is lost.
func (r *requester) fetch(d *peer.InboundDelivery) {
	err := d.Fetch(func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if !r.ended {
			r.sink.Deliver(r.backlog.shift().Delivery)
		}
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil && !r.ended {
		r.dropFirstLocked()
		r.hub.slog.Warn("dropped a large direct reply that could not be fetched", "peer", d.Body.Lender, "bytes", d.Bytes(), "err", err)
	}
	r.fetching = false
	r.advanceLocked()
}

// startStallTimerLocked drops further replies unless the socket takes one within stallTimeout.
func (r *requester) startStallTimerLocked() {
	if r.stall != nil {
		return
	}
	var stall *time.Timer
	stall = time.AfterFunc(stallTimeout, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.stall == stall {
			r.hub.slog.Warn("dropping direct replies because the requesting client is not reading them", "vhost", r.vhost, "user", r.user)
			r.stalled = true
		}
	})
	r.stall = stall
}

func (r *requester) stopStallTimerLocked() {
	if r.stall != nil {
		r.stall.Stop()
		r.stall = nil
	}
}

// drained counts replies that the socket has taken.
func (r *requester) drained(messages, bytes int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.ended {
		r.countLocked(-messages, -bytes)
		r.stalled = false
		r.stopStallTimerLocked()
	}
}

func (r *requester) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended = true
	r.stopStallTimerLocked()
	for !r.backlog.isEmpty() {
		r.dropFirstLocked()
	}
}
