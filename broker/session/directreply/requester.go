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

	unreadMessages, unreadBytes atomic.Int64 // in the backlog and the sink

	mu         sync.Mutex // held around Deliver: replies come from several nodes at once
	backlog    backlog
	fetching   bool        // the first body of the backlog is being fetched
	stallTimer *time.Timer // set while the requester is beyond its credit
	stalled    bool        // no reply has been written to the socket for stallTimeout
	ended      bool
}

// deliver passes a reply to the sink, behind the backlog. Either c or body is nil.
func (r *requester) deliver(c mq.Content, body *peer.Body) {
	d, bytes := mq.Delivery{Consumer: r.addr.consumer, Content: c}, len(c)
	if body != nil {
		bytes = body.Size()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	withinCredit := r.unreadMessages.Load() < creditMessages && r.unreadBytes.Load() < creditBytes
	if r.ended || r.stalled || !withinCredit && r.backlog.isFull() || r.unreadBytes.Load()+r.unreadMessages.Load()*overheadBytes >= unreadBytesMax {
		r.hub.dropReply(body)
		return
	}
	if !withinCredit {
		r.startStallTimerLocked()
	}
	r.addUnreadLocked(1, bytes)
	if body == nil && r.backlog.isEmpty() {
		r.sink.Deliver(d)
		return
	}
	r.backlog.add(peer.NewInboundDelivery(d, body, r.hub.peers))
	r.deliverBacklogLocked()
}

func (r *requester) addUnreadLocked(messages, bytes int) {
	r.unreadMessages.Add(int64(messages))
	r.unreadBytes.Add(int64(bytes))
}

// deliverBacklogLocked passes replies on until a body has to be fetched.
func (r *requester) deliverBacklogLocked() {
	for !r.backlog.isEmpty() && !r.fetching {
		if d := r.backlog.first(); d.Body != nil {
			r.fetching = true
			go r.fetchFirst(d) // ends with the requester, or after peer.PieceTimeout without progress
		} else {
			r.sink.Deliver(r.backlog.shift().Delivery)
		}
	}
}

func (r *requester) dropFirstLocked() {
	d := r.backlog.shift()
	d.Discard()
	r.addUnreadLocked(-1, -d.Bytes())
	r.hub.droppedReplies.Add(1)
}

// fetchFirst fetches the body of the first reply, and delivers it. It drops the reply if the publisher's node
// is lost.
func (r *requester) fetchFirst(d *peer.InboundDelivery) {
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
	r.deliverBacklogLocked()
}

// startStallTimerLocked starts a timer that marks the requester as stalled, unless a reply is written to its
// socket within stallTimeout.
func (r *requester) startStallTimerLocked() {
	if r.stallTimer != nil {
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(stallTimeout, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.stallTimer == timer {
			r.hub.slog.Warn("dropping direct replies because the requesting client is not reading them", "vhost", r.vhost, "user", r.user)
			r.stalled = true
		}
	})
	r.stallTimer = timer
}

func (r *requester) stopStallTimerLocked() {
	if r.stallTimer != nil {
		r.stallTimer.Stop()
		r.stallTimer = nil
	}
}

func (r *requester) markWritten(messages, bytes int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.ended {
		r.addUnreadLocked(-messages, -bytes)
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
