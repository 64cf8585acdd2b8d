package peer

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"warren/internal/fields"
	"warren/internal/remote"
	"warren/mq"
)

// The first byte of a response.
const (
	ResponseOK        = iota
	responseError     // an mq.Error follows
	responseNotLeader // not the leader: the caller waits for an announcement
	ResponseTryAgain  // the outcome is unknown; the request may be repeated
)

var errRetry = errors.New("ask again")

// Timeouts for a leader that does not respond.
const (
	// ResponseTimeout is how long a publish waits for a leader. It is longer than any election. Its sum with
	// DeadlineCheckInterval is less than three heartbeats of 10 s, because the Go AMQP client closes a
	// connection to which it cannot write for that long, and a node stops reading from a connection while a
	// large message waits.
	ResponseTimeout = 20 * time.Second
	// DeadlineCheckInterval is how often an outbox checks its deadlines, and so how late a timeout can be.
	DeadlineCheckInterval = 5 * time.Second
)

// calls holds this node's requests that await a response.
type calls struct {
	lane Lane

	mu      sync.Mutex
	lastID  uint64
	pending map[uint64]pendingCall
}

type pendingCall struct {
	to        mq.NodeID
	group     mq.GroupID
	toLeader  bool                             // any leader of the group may respond instead
	reply     chan []byte                      // cap 1; receives nil if the connection is lost. nil once the caller has timed out
	callbacks *OnReply                         // may be nil
	done      func(response []byte, err error) // set by callAsync instead of reply
}

// OnReply holds callbacks for a successful response. They run before the peer's next frame is handled.
type OnReply struct {
	Accept func(from mq.NodeID, response []byte) bool // false discards a stale response, and repeats the request
	Late   func(from mq.NodeID, response []byte)      // runs instead of Accept once the caller has timed out
	// Withdraw names the queue of a request whose effect cannot be undone; it is 0 for other requests. When
	// the caller times out, such a request is withdrawn with a CallWithdraw. A response that arrives before
	// the withdrawal completes is still returned to the caller.
	Withdraw mq.QueueID
}

// withdrawTimeout is how long a node may take to respond to CallWithdraw.
const withdrawTimeout = 2 * time.Second

// newCalls starts at a random request ID. A peer may respond long after a request, even to a later process of
// this node, which must not mistake that response for one to its own request.
func newCalls(lane Lane) *calls {
	return &calls{lane: lane, lastID: rand.Uint64() >> 16, pending: map[uint64]pendingCall{}}
}

// toReplica returns the route to one node's part of a group. It waits for the response or the loss of the peer.
func (c *calls) toReplica(to mq.NodeID, g mq.GroupID) remote.Route {
	return func(ctx context.Context, number uint8, appendBody func([]byte) []byte) ([]byte, error) {
		call := c.start(pendingCall{to: to, group: g}, number, appendBody)
		return call.wait(ctx)
	}
}

// callAsync sends a node an empty request, and calls done once: with the response, or when the peer is
// lost. done must not block.
func (c *calls) callAsync(to mq.NodeID, number uint8, done func(response []byte, err error)) {
	id, sent := c.send(pendingCall{to: to, group: mq.MetadataGroup, done: done}, number, func(f []byte) []byte { return f })
	if !sent && c.removeUnsent(id) {
		done(nil, errRetry)
	}
}

func (c *calls) send(call pendingCall, number uint8, appendBody func([]byte) []byte) (id uint64, sent bool) {
	c.mu.Lock()
	c.lastID++
	id = c.lastID
	c.pending[id] = call
	c.mu.Unlock()

	head := appendCall(make([]byte, 0, smallFrameBytes), id, number, call.group)
	return id, c.lane.Send(call.to, appendBody(head))
}

// noCaller is the ID of a request that has no response.
const noCaller = 0

// appendCall appends a FrameCall without its body.
func appendCall(f []byte, id uint64, number uint8, g mq.GroupID) []byte {
	f = fields.AppendUint(append(f, FrameCall), id)
	return fields.AppendUint(append(f, number), uint64(g))
}

// withdraw cancels request id. It returns when any response to that request has arrived, or after
// withdrawTimeout.
func (c *calls) withdraw(to mq.NodeID, g mq.GroupID, q mq.QueueID, id uint64) {
	ctx, cancel := context.WithTimeout(context.Background(), withdrawTimeout)
	defer cancel()
	_, _ = CallWithdraw.Send(ctx, aboutQueue(q, c.toReplica(to, g)), id)
}

// abandon ends the wait for a response. It returns false if the response is already being delivered.
func (c *calls) abandon(id uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	w, ok := c.pending[id]
	delete(c.pending, id)
	if ok && w.callbacks != nil {
		c.pending[id] = pendingCall{to: w.to, callbacks: w.callbacks}
	}
	return ok
}

// removeUnsent drops a request that was not sent. It returns false if the loss of the peer has failed it already.
func (c *calls) removeUnsent(id uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, pending := c.pending[id]
	delete(c.pending, id)
	return pending
}

func decodeReply(b []byte) ([]byte, error) {
	if len(b) == 0 {
		return nil, errRetry // connection lost
	}
	switch b[0] {
	case ResponseOK:
		return b[1:], nil
	case responseError:
		e := &mq.Error{}
		if err := fields.Decode(b[1:], errorLayout(e)); err != nil {
			return nil, fmt.Errorf("error in a reply: %w", err)
		}
		return nil, e
	default:
		return nil, errRetry
	}
}

func (c *calls) handleReply(p *fields.Reader) {
	id := p.Uint()
	if p.Err() != nil {
		return
	}
	c.mu.Lock()
	w, ok := c.pending[id]
	delete(c.pending, id)
	c.mu.Unlock()
	switch {
	case !ok:
	case w.done != nil:
		w.done(decodeReply(p.Rest()))
	case w.reply != nil:
		w.reply <- w.accept(p.Rest())
	default:
		if r, err := decodeReply(p.Rest()); err == nil {
			w.callbacks.Late(w.to, r)
		}
	}
}

// accept runs the Accept callback. It turns a stale response into nil, like a lost connection.
func (w *pendingCall) accept(reply []byte) []byte {
	if w.callbacks != nil && len(reply) > 0 && reply[0] == ResponseOK && !w.callbacks.Accept(w.to, reply[1:]) {
		return nil
	}
	return reply
}

// failIf ends the matching requests as if their connection was lost.
func (c *calls) failIf(matches func(pendingCall) bool) {
	var failed []pendingCall
	c.mu.Lock()
	for id, w := range c.pending {
		if matches(w) {
			delete(c.pending, id)
			failed = append(failed, w)
		}
	}
	c.mu.Unlock()
	for _, w := range failed {
		if w.done != nil {
			w.done(nil, errRetry)
		} else if w.reply != nil {
			w.reply <- nil
		}
	}
}

// ChangeWait is how long a client waits for a topology change when no
// metadata leader can be reached.
const ChangeWait = 15 * time.Second
