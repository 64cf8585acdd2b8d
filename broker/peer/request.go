package peer

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"warren/internal/fields"
	"warren/mq"
)

// Kinds of requests. They go to a group's leader, unless marked "any node".
const (
	CallAttach        = 1 + iota // start a consumer
	CallDetach                   // end a consumer
	CallGet                      // take one message
	CallStat                     // return a queue's counts
	CallPurge                    // drop a queue's ready messages
	CallPropose                  // metadata: commit operations
	CallReadIndex                // metadata: return the leader's read index
	CallDelayed                  // list the messages of a delayed exchange
	CallCancelDelayed            // delete a delayed message
	CallRecent                   // return the recent history of an exchange
	CallRequester                // any node: check that a consumer of direct replies exists
	CallRemove                   // delete a queue if it is unused, or empty
	CallDigests                  // any node: return the digests of its replicas
	CallCount                    // any node: count the connections or channels of a vhost or user
	CallFetch                    // any node: return a piece of a referenced body
	CallBrowse                   // read messages without changing the queue
	CallNextDue                  // list the messages of a delayed exchange by due time
	CallSendDelayed              // route a delayed message before it is due
	CallMove                     // move, copy or delete messages
	CallBackup                   // capture a group's queues, or read a capture
	CallHold                     // any node: hold back traffic for a queue that is about to move
	CallRelocate                 // move a queue to another group
	CallBarrier                  // respond after all earlier frames, in both directions
	CallStep                     // apply one step of a queue's move to this group
	CallWithdraw                 // cancel an earlier CallGet that is still waiting
	CallDemand                   // respond when a queue's demand for federated messages changes
	CallStream                   // return a stream's statistics, a publishing ID and a stored offset
	CallStreamRead               // any replica: seek or read in a stream's files
	CallStreamActive             // report or list single active consumers of streams; any node: ask for a report
	CallStreamBackup             // read the capture of a stream group
	CallWindow                   // any node: respond when it has memory for more deliveries; see Flow
	CallVerify                   // respond once a majority of the replicas has confirmed the leader
	CallResigned                 // any node: the sender has stopped leading the group; there is no response
	CallArrival                  // respond when the messages of a committed transaction are in their queues
	CallRequireView              // commit the metadata index below which no leader may deliver from a queue
	CallReadKeys                 // read a page of a compacted queue
	CallKeyArrival               // respond when a message of a compacted queue is in the queues that it was handed over to
	CallMQTTClose                // any node: close an MQTT connection, and release its session
	CallCapacity                 // report whether a queue would accept a message now
	CallListWaiting              // list the handovers of a vhost that wait for their destinations
	CallDropWaiting              // drop some of the handovers that wait for certain queues
	CallStandby                  // any node: capture or read a group for a standby, or wait for the end of the clients
	CallMirror                   // commit a queue.MirrorStep
	CallUndelivered              // list the messages of an arriving queue that no client has received; there is no response
	CallStored                   // respond with the group's position, at once or when its responsive replicas have stored it
	CallNeed                     // name an entry of another group on which the next batches rely; there is no response
	CallChecked                  // any node: report on the check of the groups after a stop of all nodes
	CallTrash                    // list, inspect, recall or erase kept messages
	CallDiscard                  // like a CallMove that deletes, but a queue.Trashing precedes the arguments
)

// The first byte of a response.
const (
	ResponseOK        = iota
	responseError     // an mq.Error follows
	responseNotLeader // not the leader: the caller waits for an announcement
	ResponseTryAgain  // the outcome is unknown; the request may be repeated
)

// The outcome of each message in a response to CallMove.
const (
	MessageMoved   = iota // or copied, or deleted
	MessageGone           // the message had already left the queue
	MessageHeld           // not moved: a consumer holds the message, or it is already being transferred
	MessageRefused        // not moved: a destination queue is full
	MessageLost           // not moved: there is no destination queue
	MessageWaits          // the message is moved once a full destination queue accepts it
)

// ErrGroupGone is the client error for a transient queue whose node's incarnation has ended.
var ErrGroupGone = mq.Errorf(mq.NotFound, "the node that hosted this queue is down")

var errRetry = errors.New("ask again")

// Delays before a request is repeated: after a response that asks for a retry,
// and while no leader is known (an announcement ends the wait at once).
const (
	CallRetryMin = 20 * time.Millisecond
	callRetryMax = time.Second
)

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

// HoldWait is how long a node may take to respond to CallHold. The queue's clients wait meanwhile.
const HoldWait = 2 * time.Second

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

// call sends one request and waits for its response or the loss of the peer. callbacks may be nil.
func (c *calls) call(ctx context.Context, to mq.NodeID, kind byte, g mq.GroupID, body []byte, callbacks *OnReply) ([]byte, error) {
	call := c.start(pendingCall{to: to, group: g, callbacks: callbacks}, kind, body)
	return call.wait(ctx)
}

// callAsync sends a request without a body, and calls done once: with the response, or when the peer is
// lost. done must not block.
func (c *calls) callAsync(to mq.NodeID, kind byte, g mq.GroupID, done func(response []byte, err error)) {
	if id, sent := c.send(pendingCall{to: to, group: g, done: done}, kind, nil); !sent && c.removeUnsent(id) {
		done(nil, errRetry)
	}
}

func (c *calls) send(call pendingCall, kind byte, body []byte) (id uint64, sent bool) {
	c.mu.Lock()
	c.lastID++
	id = c.lastID
	c.pending[id] = call
	c.mu.Unlock()
	f := appendCall(make([]byte, 0, 24+len(body)), id, kind, call.group)
	return id, c.lane.Send(call.to, append(f, body...))
}

// appendCall appends a FrameCall without its body.
func appendCall(f []byte, id uint64, kind byte, g mq.GroupID) []byte {
	f = fields.AppendUint(append(f, FrameCall), id)
	return fields.AppendUint(append(f, kind), uint64(g))
}

// withdraw cancels request id. It returns when any response to that request has arrived, or after
// withdrawTimeout.
func (c *calls) withdraw(to mq.NodeID, g mq.GroupID, q mq.QueueID, id uint64) {
	ctx, cancel := context.WithTimeout(context.Background(), withdrawTimeout)
	defer cancel()
	_, _ = c.call(ctx, to, CallWithdraw, g, fields.AppendUint(fields.AppendUint(nil, uint64(q)), id), nil)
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
		p := fields.Read(b[1:])
		e := &mq.Error{Code: mq.Code(p.Uint()), ChannelOnly: p.Bool(), Text: p.Text()}
		if p.Err() != nil {
			return nil, fmt.Errorf("error in a reply: %w", p.Err())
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

// Request is a request at the node that serves it. Exactly one of its methods
// is called, once, from any goroutine.
type Request struct {
	Lane Lane
	From mq.NodeID
	ID   uint64
}

func (a Request) respond(kind byte, body []byte) (sent bool) { return a.respondJoined(kind, body, nil) }

func (a Request) respondJoined(kind byte, head, body []byte) (sent bool) {
	f := append(make([]byte, 0, 16+len(head)+len(body)), FrameReply)
	f = fields.AppendUint(f, a.ID)
	f = append(f, kind)
	f = append(f, head...)
	return a.Lane.Send(a.From, append(f, body...)) // a disconnected peer retries
}

func (a Request) OK(body []byte) (sent bool) { return a.respond(ResponseOK, body) }
func (a Request) NotLeader()                 { a.respond(responseNotLeader, nil) }
func (a Request) TryAgain()                  { a.respond(ResponseTryAgain, nil) }

// OKJoined is like OK, for a body in two parts.
func (a Request) OKJoined(head, rest []byte) (sent bool) {
	return a.respondJoined(ResponseOK, head, rest)
}

// Fail responds with an error. An *mq.Error keeps its code; any other becomes an internal error.
func (a Request) Fail(err error) {
	var e *mq.Error
	if !errors.As(err, &e) {
		e = mq.Errorf(mq.InternalError, "%v", err)
	}
	b := fields.AppendUint(nil, uint64(e.Code))
	b = fields.AppendBool(b, e.ChannelOnly)
	a.respond(responseError, fields.AppendString(b, e.Text))
}

// ChangeWait is how long a client waits for a topology change when no
// metadata leader can be reached.
const ChangeWait = 15 * time.Second
