package peer

import (
	"context"
	"math/rand/v2"
	"sync"

	"warren/internal/fields"
	"warren/mq"
)

// A large body does not travel between nodes in one frame: it would hold up all
// that comes behind it. The node that has it sends the rest of the message and
// lends the body, under a number; the other one fetches it in pieces, and says
// when it is done. Nodes know of this from LevelParts on.

const (
	// LendAbove is the longest message, in bytes, that is sent in one frame; a
	// longer one is lent.
	LendAbove = 256 << 10
	// PieceBytes is how much of a body is fetched at once.
	PieceBytes = 256 << 10
)

var errNoSuchLoan = mq.Errorf(mq.NotFound, "no such body is lent to this node")

// Bodies are the bodies that this node lends. A loan holds its body in memory,
// whatever becomes of the message, until its borrower is done or is lost. A Window,
// or the credit of direct replies, bounds what a borrower can have.
type Bodies struct {
	mu    sync.Mutex
	last  uint64
	loans map[uint64]loan
	idle  sync.Cond // on mu: open has become empty
}

type loan struct {
	borrower mq.NodeID
	content  mq.Content // nobody changes it
	window   *Window    // counts the loan; may be nil
}

// newBodies begins with a number of its own, so that nobody who still asks for
// what an earlier run of this node has lent gets another body.
func newBodies() *Bodies {
	l := &Bodies{last: rand.Uint64() >> 1, loans: map[uint64]loan{}}
	l.idle.L = &l.mu
	return l
}

// Lend keeps a message's body for a node.
func (l *Bodies) Lend(to mq.NodeID, c mq.Content) (number uint64) { return l.LendWithin(nil, to, c) }

// LendWithin is Lend for a loan that counts in a window while it lasts. w may be nil.
func (l *Bodies) LendWithin(w *Window, to mq.NodeID, c mq.Content) (number uint64) {
	if w != nil {
		w.add(len(c))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last++
	l.loans[l.last] = loan{to, c, w}
	return l.last
}

// Count is how many bodies are lent.
func (l *Bodies) Count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.loans)
}

// content is the message of a loan.
func (l *Bodies) content(to mq.NodeID, number uint64) (mq.Content, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	x, ok := l.loans[number]
	if !ok || x.borrower != to {
		return nil, errNoSuchLoan
	}
	return x.content, nil
}

// piece is a part of a loan's body, not empty.
func (l *Bodies) piece(to mq.NodeID, number, from, bytes uint64) ([]byte, error) {
	c, err := l.content(to, number)
	if err != nil {
		return nil, err
	}
	body := c.Body()
	if n := uint64(len(body)); bytes == 0 || bytes > PieceBytes || from > n || bytes > n-from {
		return nil, ErrFrame
	}
	return body[from : from+bytes], nil
}

// Release ends a loan. It may be said twice.
func (l *Bodies) Release(by mq.NodeID, number uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.loans[number].borrower == by {
		l.endLoanLocked(number)
	}
}

// Lost ends what was lent to a node: it forgets what it borrowed as well when a
// connection is gone.
func (l *Bodies) Lost(by mq.NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for number, x := range l.loans {
		if x.borrower == by {
			l.endLoanLocked(number)
		}
	}
}

// endLoanLocked runs with mu held.
func (l *Bodies) endLoanLocked(number uint64) {
	if x := l.loans[number]; x.window != nil {
		x.window.add(-len(x.content))
	}
	if delete(l.loans, number); len(l.loans) == 0 {
		l.idle.Broadcast()
	}
}

// Await returns when no body is lent, or ctx ends.
func (l *Bodies) Await(ctx context.Context) {
	defer context.AfterFunc(ctx, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.idle.Broadcast()
	})()
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.loans) > 0 && ctx.Err() == nil {
		l.idle.Wait()
	}
}

// Serve answers who fetches a piece.
func (l *Bodies) Serve(a Request, p *fields.Reader) {
	number, from, bytes := p.Uint(), p.Uint(), p.Uint()
	if p.Err() != nil {
		a.Fail(ErrFrame)
		return
	}
	piece, err := l.piece(a.From, number, from, bytes)
	if err != nil {
		a.Fail(err)
		return
	}
	a.OK(piece)
}
