package peer

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"warren/internal/fields"
	"warren/mq"
)

// Calls are the questions that one node asks the leader of a group.
const (
	CallAttach        = 1 + iota // start a consumer
	CallDetach                   // end it
	CallGet                      // one message
	CallStat                     // counts of a queue
	CallPurge                    // drop what is ready
	CallPropose                  // metadata: commit these operations
	CallReadIndex                // metadata: how far is the leader
	CallDelayed                  // messages of a delayed exchange
	CallCancelDelayed            // take one of them out
	CallRecent                   // what an exchange has kept of late
	CallRequester                // any node: whether a consumer of direct replies is there
	CallRemove                   // delete a queue if it is unused, or empty
	CallDigests                  // any node: what its replicas have come to
	CallTally                    // any node: how many connections or channels a vhost or user has there
	CallFetch                    // any node: a piece of a body that it has lent
	CallBrowse                   // messages of a queue, which stay as they are
	CallNextDue                  // messages of a delayed exchange, in the order in which they are due
	CallSendDelayed              // send one of them before it is due
	CallMove                     // move, copy or delete some of them
	CallBackup                   // hold on to what is in a group's queues, and read it
	CallHold                     // any node: keep back what is for a queue that is about to go to another group
	CallRegroup                  // take a queue to another group
	CallBarrier                  // answered behind all that came before, and all that was sent
	CallStep                     // take a step of a queue's way to this group
	CallWithdraw                 // refuse an earlier CallGet that still waits
)

// Answers to a call.
const (
	AnswerOK       = iota
	answerError    // an mq.Error follows
	answerNotLead  // ask the leader: the caller waits for its announcement
	AnswerTryAgain // outcome unknown; the question may be asked again
)

// What a leader answers for each message that somebody wants moved, copied or deleted.
const (
	MessageMoved   = iota // or copied, or deleted
	MessageGone           // it was not there any more
	MessageHeld           // it stays: a consumer has it, or it is on its way out
	MessageRefused        // it stays: a queue where it should go is full
	MessageLost           // it stays: there is no queue where it should go
	MessageWaits          // it leaves when there is room: a queue that is full may have it
)

// ErrGroupGone is what a client hears of a queue that was in the memory of a node that
// has ended.
var ErrGroupGone = mq.Errorf(mq.NotFound, "the node that held this queue has ended")

var errRetry = errors.New("ask again")

// How long a caller waits before it asks again: after an answer that was none,
// and while no leader is known (an announcement ends the wait at once).
const (
	CallRetryMin = 20 * time.Millisecond
	callRetryMax = time.Second
)

// How long somebody waits for a leader that does not answer.
const (
	// AnswerDeadline is longer than any election takes. With LookEvery it is less
	// than three heartbeats of 10 s: Go's client gives a connection up that it has
	// not been able to write to for so long, and a node does not read on while a
	// large message waits.
	AnswerDeadline = 20 * time.Second
	// LookEvery is how often an outbox looks; a waiter waits up to that much longer.
	LookEvery = 5 * time.Second
)

// HoldWait is how long a node may take to keep back what is for a queue: its clients wait.
const HoldWait = 2 * time.Second

// calls is this node's half of calls: the questions that await an answer.
type calls struct {
	lane Lane

	mu      sync.Mutex
	next    uint64
	pending map[uint64]pendingCall
}

type pendingCall struct {
	to    mq.NodeID
	reply chan []byte // cap 1; nil means the connection was lost. No chan once the caller has given up
	ears  *OnReply    // may be nil
}

// OnReply hear an answer that says yes where frames are taken: ahead of every later
// frame of the node that gave it.
type OnReply struct {
	Heard func(from mq.NodeID, answer []byte) bool // false if it is none any more: to be asked again
	Late  func(from mq.NodeID, answer []byte)      // instead, once the caller has given up
	// Withdraw names the queue of a request whose response cannot be undone; 0 for other requests. When
	// the caller's time is over, such a request is withdrawn, and a response ahead of that still counts.
	Withdraw mq.QueueID
}

// withdrawWait is how long a node may take to respond to CallWithdraw.
const withdrawWait = 2 * time.Second

func newCalls(lane Lane) *calls { return &calls{lane: lane, pending: map[uint64]pendingCall{}} }

// ask sends one question and waits for its answer or the loss of the peer. The
// ears may be nil.
func (c *calls) ask(ctx context.Context, to mq.NodeID, kind byte, g mq.GroupID, body []byte, e *OnReply) ([]byte, error) {
	reply := make(chan []byte, 1)
	c.mu.Lock()
	c.next++
	id := c.next
	c.pending[id] = pendingCall{to: to, reply: reply, ears: e}
	c.mu.Unlock()
	f := append(make([]byte, 0, 24+len(body)), FrameCall)
	f = fields.AppendUint(f, id)
	f = append(f, kind)
	f = fields.AppendUint(f, uint64(g))
	f = append(f, body...)
	if !c.lane.Send(to, f) {
		c.forget(id)
		return nil, errRetry
	}
	select {
	case b := <-reply:
		return openReply(b)
	case <-ctx.Done():
		if e != nil && e.Withdraw != 0 {
			c.withdraw(to, g, e.Withdraw, id)
		}
		if !c.giveUp(id) {
			return openReply(<-reply) // it came in the same moment
		}
		return nil, ctx.Err()
	}
}

// withdraw returns when a request has its response, or its node is silent. An older build refuses the
// call, but that too comes behind the responses that it has sent.
func (c *calls) withdraw(to mq.NodeID, g mq.GroupID, q mq.QueueID, id uint64) {
	ctx, cancel := context.WithTimeout(context.Background(), withdrawWait)
	defer cancel()
	_, _ = c.ask(ctx, to, CallWithdraw, g, fields.AppendUint(fields.AppendUint(nil, uint64(q)), id), nil)
}

// giveUp ends the wait for an answer; false if that is here or coming now.
func (c *calls) giveUp(id uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	w, waits := c.pending[id]
	if delete(c.pending, id); waits && w.ears != nil {
		c.pending[id] = pendingCall{to: w.to, ears: w.ears}
	}
	return waits
}

// forget drops a question that was not sent.
func (c *calls) forget(id uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.pending, id)
}

// openReply takes an answer apart: its bytes, or the error that it is.
func openReply(b []byte) ([]byte, error) {
	if len(b) == 0 {
		return nil, errRetry // connection lost
	}
	switch b[0] {
	case AnswerOK:
		return b[1:], nil
	case answerError:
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

// replied hears an answer.
func (c *calls) replied(p *fields.Reader) {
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
	case w.reply != nil:
		w.reply <- w.hear(p.Rest())
	default:
		if r, err := openReply(p.Rest()); err == nil {
			w.ears.Late(w.to, r)
		}
	}
}

// hear is the reply that the caller gets: as if the connection were lost if the
// answer is none any more.
func (w *pendingCall) hear(reply []byte) []byte {
	if w.ears != nil && len(reply) > 0 && reply[0] == AnswerOK && !w.ears.Heard(w.to, reply[1:]) {
		return nil
	}
	return reply
}

// lost fails every question to a peer whose connection is gone.
func (c *calls) lost(peer mq.NodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, w := range c.pending {
		if w.to == peer {
			delete(c.pending, id)
			if w.reply != nil {
				w.reply <- nil
			}
		}
	}
}

// Request is a question at the node that answers it; exactly one of its methods
// is called, once, from any goroutine.
type Request struct {
	Lane Lane
	From mq.NodeID
	ID   uint64
}

func (a Request) answer(kind byte, body []byte) (sent bool) {
	f := append(make([]byte, 0, 16+len(body)), FrameReply)
	f = fields.AppendUint(f, a.ID)
	f = append(f, kind)
	return a.Lane.Send(a.From, append(f, body...)) // a lost peer asks again
}

func (a Request) OK(body []byte) (sent bool) { return a.answer(AnswerOK, body) }
func (a Request) NotLead()                   { a.answer(answerNotLead, nil) }
func (a Request) TryAgain()                  { a.answer(AnswerTryAgain, nil) }

// Fail answers with an error, one for clients as it is.
func (a Request) Fail(err error) {
	var e *mq.Error
	if !errors.As(err, &e) {
		e = mq.Errorf(mq.InternalError, "%v", err)
	}
	b := fields.AppendUint(nil, uint64(e.Code))
	b = fields.AppendBool(b, e.ChannelOnly)
	a.answer(answerError, fields.AppendString(b, e.Text))
}

// ChangeWait is how long a client waits for a topology change when no
// metadata leader can be reached.
const ChangeWait = 15 * time.Second
